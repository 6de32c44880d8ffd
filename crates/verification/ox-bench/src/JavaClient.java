import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collections;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.Semaphore;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.atomic.AtomicIntegerArray;
import java.util.concurrent.locks.LockSupport;
import java.util.function.IntFunction;
import org.apache.zookeeper.CreateMode;
import org.apache.zookeeper.KeeperException;
import org.apache.zookeeper.KeeperException.Code;
import org.apache.zookeeper.Op;
import org.apache.zookeeper.ZooDefs.Ids;
import org.apache.zookeeper.ZooKeeper;

/**
 * Drives servers with Apache's Java client, with one session for each server and load.
 *
 * <p>Each input line is {@code ADDRESS MILLISECONDS LOAD}. The answer is one line with the elapsed time, and
 * {@code LATENCY:COUNT} for the completed operations, in microseconds. A round of 0 ms only prepares the tree.
 */
public final class JavaClient {
    private static final int KEYS = 100_000;
    private static final double ZIPF_EXPONENT = 0.99;
    private static final byte[] VALUE = new byte[64];
    private static final int OPS_PER_MULTI = 1000;
    private static final int MAX_LATENCY_MICROS = 1 << 22;
    private static final int SIGNIFICANT_BITS = 10;
    private static final int MAX_PACED_IN_FLIGHT = 10_000;

    /** Paths in which each key occurs with its Zipf probability. */
    private static final String[] PATHS = zipfPaths(1 << 20);

    /** The current round's number of operations for each latency. */
    private static final AtomicIntegerArray LATENCIES = new AtomicIntegerArray(MAX_LATENCY_MICROS);

    private final ZooKeeper session;
    private final Semaphore window = new Semaphore(0);
    private int inserted;

    private JavaClient(String address) throws IOException {
        session = new ZooKeeper(address, 40_000, _ -> {});
    }

    public static void main(String[] arguments) throws Exception {
        Map<String, JavaClient> clients = new HashMap<>();
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in));
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            String[] words = line.split(" ", 3);
            String key = words[0] + " " + words[2];
            if (!clients.containsKey(key)) {
                clients.put(key, new JavaClient(words[0]));
            }
            System.out.println(clients.get(key).runRound(Long.parseLong(words[1]), words[2].split(" ")));
        }
        System.exit(0);
    }

    private String runRound(long millis, String[] load) throws Exception {
        if (millis == 0) {
            prepare();
            return "0";
        }
        long started = System.nanoTime();
        long deadline = started + millis * 1_000_000;
        int count = Integer.parseInt(load[1]);
        switch (load[0]) {
            case "inserts" -> stream(deadline, count, this::insert);
            case "mix" -> {
                int readPercent = Integer.parseInt(load[2]);
                stream(deadline, count, () -> readOrUpdate(readPercent));
            }
            case "paced" -> pace(deadline, count);
            case "threads" -> runThreads(deadline, count, Long.parseLong(load[2]));
            default -> throw new IllegalArgumentException("unknown load " + load[0]);
        }
        StringBuilder result = new StringBuilder().append((System.nanoTime() - started) / 1000);
        for (int micros = 0; micros < MAX_LATENCY_MICROS; micros++) {
            if (LATENCIES.get(micros) > 0) {
                result.append(' ').append(micros).append(':').append(LATENCIES.getAndSet(micros, 0));
            }
        }
        return result.toString();
    }

    /** Creates the keys, and deletes the last round's inserts, so that every round has the same tree. */
    private void prepare() throws KeeperException, InterruptedException {
        if (session.exists("/keys", false) == null) {
            session.multi(List.of(create("/keys"), create("/inserts")));
            applyAll(KEYS, key -> create("/keys/" + key));
        }
        applyAll(session.exists("/inserts", false).getNumChildren(), key -> Op.delete("/inserts/" + key, -1));
        inserted = 0;
    }

    private void applyAll(int count, IntFunction<Op> operation) throws KeeperException, InterruptedException {
        for (int first = 0; first < count; first += OPS_PER_MULTI) {
            List<Op> operations = new ArrayList<>();
            for (int key = first; key < Math.min(count, first + OPS_PER_MULTI); key++) {
                operations.add(operation.apply(key));
            }
            session.multi(operations);
        }
    }

    private static Op create(String path) {
        return Op.create(path, VALUE, Ids.OPEN_ACL_UNSAFE, CreateMode.PERSISTENT);
    }

    private void stream(long deadline, int inFlight, Runnable send) throws InterruptedException {
        window.release(inFlight);
        while (System.nanoTime() - deadline < 0) {
            window.acquire();
            send.run();
        }
        window.acquire(inFlight);
    }

    private void pace(long deadline, int perSecond) throws InterruptedException {
        long[] due = {System.nanoTime()};
        stream(deadline, MAX_PACED_IN_FLIGHT, () -> {
            due[0] += 1_000_000_000L / perSecond;
            LockSupport.parkNanos(due[0] - System.nanoTime());
            readOrUpdate(100);
        });
    }

    private void runThreads(long deadline, int threads, long pauseMillis) throws Exception {
        Callable<Void> reader = () -> {
            while (System.nanoTime() - deadline < 0) {
                // Threads that start together would otherwise stay in step.
                LockSupport.parkNanos((long) (pauseMillis * 1e6 * ThreadLocalRandom.current().nextDouble(0.9, 1.1)));
                long started = System.nanoTime();
                session.getData(randomPath(), false, null);
                record(started);
            }
            return null;
        };
        try (ExecutorService executor = Executors.newCachedThreadPool()) {
            for (Future<Void> result : executor.invokeAll(Collections.nCopies(threads, reader))) {
                result.get();
            }
        }
    }

    private void readOrUpdate(int readPercent) {
        long started = System.nanoTime();
        if (ThreadLocalRandom.current().nextInt(100) < readPercent) {
            session.getData(randomPath(), false, (code, path, _, _, _) -> complete(started, code, path), null);
        } else {
            session.setData(randomPath(), VALUE, -1, (code, path, _, _) -> complete(started, code, path), null);
        }
    }

    private void insert() {
        long started = System.nanoTime();
        session.setData("/inserts/" + inserted++, VALUE, -1, (code, path, _, _) -> {
            expect(Code.NONODE, code, path);
            session.create(
                    path,
                    VALUE,
                    Ids.OPEN_ACL_UNSAFE,
                    CreateMode.PERSISTENT,
                    (created, _, _, _) -> complete(started, created, path),
                    null);
        }, null);
    }

    private void complete(long started, int code, String path) {
        expect(Code.OK, code, path);
        record(started);
        window.release();
    }

    /** Exits after an unexpected result, because the client only logs the exceptions of a callback. */
    private static void expect(Code expected, int code, String path) {
        if (code != expected.intValue()) {
            System.err.println(path + ": " + Code.get(code));
            System.exit(1);
        }
    }

    private void record(long started) {
        int micros = (int) Math.min((System.nanoTime() - started) / 1000, MAX_LATENCY_MICROS - 1);
        int precision = Math.max(1, Integer.highestOneBit(micros) >> SIGNIFICANT_BITS);
        LATENCIES.incrementAndGet(micros & -precision);
    }

    private static String randomPath() {
        return PATHS[ThreadLocalRandom.current().nextInt(PATHS.length)];
    }

    private static String[] zipfPaths(int count) {
        double[] cumulative = new double[KEYS];
        Arrays.setAll(cumulative, key -> Math.pow(key + 1, -ZIPF_EXPONENT));
        Arrays.parallelPrefix(cumulative, Double::sum);
        String[] paths = new String[count];
        int next = 0;
        for (int key = 0; key < KEYS; key++) {
            int end = (int) (cumulative[key] / cumulative[KEYS - 1] * count);
            Arrays.fill(paths, next, end, "/keys/" + key);
            next = end;
        }
        return paths;
    }
}
