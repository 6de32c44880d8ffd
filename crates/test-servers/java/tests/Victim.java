import oxkeeper.test.TestEnsemble;

/** Has an ensemble until it is killed. The thread that has started it ends before. */
public final class Victim {
    private static TestEnsemble ensemble;

    public static void main(String[] arguments) throws Exception {
        Thread starter = new Thread(() -> ensemble = new TestEnsemble(3));
        starter.start();
        starter.join();
        ensemble.leader().restart();
        System.out.println("serving");
        System.in.read();
    }
}
