import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.concurrent.Callable;
import java.util.concurrent.atomic.AtomicInteger;
import org.apache.zookeeper.KeeperException;

/** The measurement loop of the Java clients. See tests/clients/failover/driver.rs for the protocol. */
abstract class Load implements AutoCloseable {
    static final int SESSION_TIMEOUT_MS = 30_000;
    private static final int PAUSE_MS = 5;
    private static final int WARM_UP_WRITES = 10;

    final AtomicInteger disconnects = new AtomicInteger();

    /** Opens a session. */
    abstract void connect(String servers) throws Exception;

    abstract void write() throws Exception;

    /** Returns the numbers of SUSPENDED events and lost leaderships. */
    String recipeEvents() {
        return "- -";
    }

    /** Returns the microseconds until a write succeeds, and then pauses. */
    private long timeWrite() throws Exception {
        long started = System.nanoTime();
        while (true) {
            try {
                write();
                long stall = (System.nanoTime() - started) / 1000;
                Thread.sleep(PAUSE_MS);
                return stall;
            } catch (KeeperException.ConnectionLossException exception) {
                Thread.sleep(PAUSE_MS);
            }
        }
    }

    static void run(Callable<Load> factory) throws Exception {
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in));
        for (String servers = input.readLine(); servers != null; servers = input.readLine()) {
            String result;
            try (Load load = factory.call()) {
                load.connect(servers);
                for (int i = 0; i < WARM_UP_WRITES; i++) {
                    load.timeWrite();
                }
                System.out.println("ready");
                long longest = 0;
                for (boolean isLast = false; !isLast;) {
                    isLast = input.ready();
                    longest = Math.max(longest, load.timeWrite());
                }
                input.readLine();
                result = longest + " " + load.disconnects + " " + load.recipeEvents();
            }
            System.out.println(result);
        }
    }
}
