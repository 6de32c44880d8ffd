import java.util.concurrent.CountDownLatch;
import org.apache.zookeeper.Watcher.Event.KeeperState;
import org.apache.zookeeper.ZooKeeper;

/** Prints its process ID and session ID, and closes the session when it reads a line. */
public final class HoldSession {
    private HoldSession() {
    }

    /** Takes the connect string, and the session timeout in milliseconds. */
    public static void main(String[] arguments) throws Exception {
        CountDownLatch connected = new CountDownLatch(1);
        ZooKeeper client = new ZooKeeper(arguments[0], Integer.parseInt(arguments[1]), event -> {
            if (event.getState() == KeeperState.SyncConnected) {
                connected.countDown();
            }
        });
        connected.await();
        System.out.printf("@ %d 0x%x%n", ProcessHandle.current().pid(), client.getSessionId());
        System.in.read();
        client.close();
    }
}
