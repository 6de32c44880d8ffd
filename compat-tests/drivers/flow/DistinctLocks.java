import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.retry.RetryNTimes;

/**
 * 32 threads share one Curator session, and each acquires and releases its own lock. Reports the locks per second.
 *
 * <p>See tests/limits/flow/driver.rs for the protocol.
 */
public final class DistinctLocks {
    private static final int THREADS = 32;

    public static void main(String[] arguments) throws Exception {
        ExecutorService threads = Executors.newFixedThreadPool(THREADS);
        try (CuratorFramework client = CuratorFrameworkFactory.newClient(arguments[0], new RetryNTimes(0, 0))) {
            client.start();
            List<InterProcessMutex> locks = new ArrayList<>();
            for (int number = 0; number < THREADS; number++) {
                // The server would delete the container that the recipe creates whenever it is empty.
                locks.add(new InterProcessMutex(client, client.create().forPath("/lock-" + number)));
            }
            BufferedReader input = new BufferedReader(new InputStreamReader(System.in));
            for (String line = input.readLine(); line != null; line = input.readLine()) {
                System.out.println("RESULT " + locksPerSecond(threads, locks, Long.parseLong(line)));
            }
        } finally {
            threads.shutdownNow();
        }
    }

    private static double locksPerSecond(ExecutorService threads, List<InterProcessMutex> locks, long millis)
            throws Exception {
        long started = System.nanoTime();
        long deadline = started + TimeUnit.MILLISECONDS.toNanos(millis);
        List<Callable<Integer>> tasks = new ArrayList<>();
        locks.forEach(lock -> tasks.add(() -> cycle(lock, deadline)));
        int total = 0;
        for (Future<Integer> count : threads.invokeAll(tasks)) {
            total += count.get();
        }
        return total * 1e9 / (System.nanoTime() - started);
    }

    private static int cycle(InterProcessMutex lock, long deadline) throws Exception {
        int count = 0;
        for (; System.nanoTime() - deadline < 0; count++) {
            lock.acquire();
            lock.release();
        }
        return count;
    }
}
