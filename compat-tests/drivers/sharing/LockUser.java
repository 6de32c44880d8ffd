import java.util.concurrent.TimeUnit;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.framework.state.ConnectionState;
import org.apache.curator.retry.RetryNTimes;
import org.apache.zookeeper.KeeperException;

/**
 * Holds the lock /held, and keeps acquiring and releasing the lock /cycled. The argument is a connect string.
 *
 * <p>Prints one line for each cycle: its duration in microseconds, or the name of its error.
 * Also prints each loss of the connection.
 */
public final class LockUser {
    private static final int SESSION_TIMEOUT_MS = 15_000;
    private static final int PAUSE_MS = 5;

    public static void main(String[] arguments) throws Exception {
        try (CuratorFramework client = CuratorFrameworkFactory.newClient(
                arguments[0], SESSION_TIMEOUT_MS, SESSION_TIMEOUT_MS, new RetryNTimes(0, 0))) {
            client.getConnectionStateListenable().addListener((unused, state) -> {
                if (state != ConnectionState.CONNECTED) {
                    System.out.println(state);
                }
            });
            client.start();
            new InterProcessMutex(client, "/held").acquire();
            InterProcessMutex lock = new InterProcessMutex(client, "/cycled");
            while (true) {
                System.out.println(cycle(lock));
                Thread.sleep(PAUSE_MS);
            }
        }
    }

    private static String cycle(InterProcessMutex lock) throws Exception {
        long started = System.nanoTime();
        try {
            lock.acquire();
            lock.release();
        } catch (KeeperException error) {
            return error.code().name();
        }
        return Long.toString(TimeUnit.NANOSECONDS.toMicros(System.nanoTime() - started));
    }
}
