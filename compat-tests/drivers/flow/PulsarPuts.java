import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import java.util.Random;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.LockSupport;
import org.apache.pulsar.metadata.api.MetadataStoreConfig;
import org.apache.pulsar.metadata.api.extended.MetadataStoreExtended;

/**
 * Offers Pulsar's metadata store 400 puts and 400 gets per second, and reports the median put in milliseconds.
 *
 * <p>See tests/limits/flow/driver.rs for the protocol.
 */
public final class PulsarPuts {
    private static final long INTERVAL_NANOS = TimeUnit.SECONDS.toNanos(1) / 400;
    private static final int LEDGERS = 50;
    private static final String SETTINGS = "/settings";
    private static final byte[] VALUE = new byte[100];
    private static final Random OFFSETS = new Random(1);

    public static void main(String[] arguments) {
        try {
            serve(MetadataStoreExtended.create("zk:" + arguments[0], MetadataStoreConfig.builder().build()));
        } catch (Exception error) {
            exit("failed: " + error);
        }
        exit("the input has ended");
    }

    private static void serve(MetadataStoreExtended store) throws Exception {
        store.put(SETTINGS, VALUE, Optional.empty()).join();
        for (int number = 0; number < LEDGERS; number++) {
            store.put(ledger(number), VALUE, Optional.empty()).join();
        }
        store.registerSessionListener(event -> exit("session event: " + event));
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in));
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            long count = TimeUnit.MILLISECONDS.toNanos(Long.parseLong(line)) / INTERVAL_NANOS;
            System.out.println("RESULT " + medianPutNanos(store, count) / 1e6);
        }
    }

    private static long medianPutNanos(MetadataStoreExtended store, long count) {
        List<CompletableFuture<Long>> puts = new ArrayList<>();
        List<CompletableFuture<?>> gets = new ArrayList<>();
        long due = System.nanoTime();
        for (int number = 0; number < count; number++) {
            due += INTERVAL_NANOS;
            // Evenly spaced puts would keep their phase to the store's batch timer, which shifts the median.
            LockSupport.parkNanos(due - OFFSETS.nextLong(INTERVAL_NANOS) - System.nanoTime());
            long sent = System.nanoTime();
            puts.add(store.put(ledger(number), VALUE, Optional.empty()).thenApply(stat -> System.nanoTime() - sent));
            gets.add(store.get(SETTINGS).thenApply(Optional::orElseThrow));
        }
        gets.forEach(CompletableFuture::join);
        return puts.stream().map(CompletableFuture::join).sorted().toList().get(puts.size() / 2);
    }

    private static String ledger(int number) {
        return "/ledgers/" + number % LEDGERS;
    }

    /** Ends the process, which the store's threads would keep alive. */
    private static void exit(String reason) {
        System.out.println(reason);
        Runtime.getRuntime().halt(1);
    }
}
