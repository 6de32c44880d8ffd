package oxkeeper.test;

/** A server alone. */
public final class TestServer extends Server implements AutoCloseable {
    /** Starts it, and returns when it serves. */
    public TestServer(String... settings) {
        super(new Supervisor(1, settings), 1);
    }

    /** Ends it, and removes its folder. */
    @Override
    public void close() {
        supervisor.close();
    }
}
