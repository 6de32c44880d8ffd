import java.util.List;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.stream.IntStream;
import org.apache.pulsar.metadata.api.MetadataStoreConfig;
import org.apache.pulsar.metadata.api.MetadataStoreException.BadVersionException;
import org.apache.pulsar.metadata.api.MetadataStoreException.LockBusyException;
import org.apache.pulsar.metadata.api.coordination.CoordinationService;
import org.apache.pulsar.metadata.api.extended.MetadataStoreExtended;
import org.apache.pulsar.metadata.coordination.impl.CoordinationServiceImpl;

/** Uses Pulsar's metadata store harder than its brokers do: multi, multiRead, and a recursive watch. */
final class MetadataDriver extends Driver {
    private static final int BATCH = 1000;
    private static final Optional<Long> NEW = Optional.of(-1L);
    private final Set<String> announced = ConcurrentHashMap.newKeySet();
    private MetadataStoreExtended writer;
    private MetadataStoreExtended reader;
    private CoordinationService coordination;
    private long counter = -1;

    /** Stands for election, and holds a lock. Argument: its name. */
    static final class Member {
        public static void main(String[] arguments) throws Exception {
            String name = arguments[0];
            CoordinationService service = new CoordinationServiceImpl(open(name));
            service.getLeaderElection(String.class, "/leader", System.out::println).elect(name).get();
            var lock = service.getLockManager(String.class).acquireLock("/members/" + name, name).get();
            lock.getLockExpiredFuture().get();
            System.exit(1);
        }
    }

    private static MetadataStoreExtended open(String name) throws Exception {
        var configuration = MetadataStoreConfig.builder().sessionTimeoutMillis(SESSION_MS).metadataStoreName(name);
        return MetadataStoreExtended.create("zk:" + SERVERS, configuration.build());
    }

    @Override
    void connect() throws Exception {
        writer = open("writer");
        reader = open("reader");
        reader.registerListener(notification -> announced.add(notification.getPath()));
        coordination = new CoordinationServiceImpl(writer);
    }

    private static void requireRefused(CompletableFuture<?> attempt, Class<?> reason) {
        Throwable thrown = attempt.handle((result, failure) -> failure).join();
        check(thrown != null, "no " + reason);
        require(reason.isInstance(thrown) || reason.isInstance(thrown.getCause()), thrown);
    }

    @Override
    void whole() throws Exception {
        var locks = coordination.getLockManager(String.class);
        requireAll(List.of("member-1", "member-2"), locks.listLocks("/members").get());
        requireRefused(locks.acquireLock("/members/member-1", "driver"), LockBusyException.class);
    }

    @Override
    void work(int number) throws Exception {
        long next = coordination.getNextCounterValue("/counter").get();
        check(counter < next, next + " after " + counter);
        counter = next;
        writer.put("/load/" + number, new byte[0], Optional.empty()).get();
    }

    private static List<String> paths(String name) {
        return IntStream.range(0, BATCH).mapToObj(number -> "/" + name + "/" + number).toList();
    }

    private void read(List<String> paths) {
        var found = paths.stream().map(reader::get).toList();
        requireAll(paths, found.stream().flatMap(one -> one.join().stream()).map(one -> new String(one.getValue())).toList());
    }

    @Override
    String change(String name) throws Exception {
        // Nobody is told later what has happened while it had no connection.
        reader.sync("/").get();
        List<String> paths = paths(name);
        writer.put("/" + name, new byte[0], NEW).get();
        paths.stream().map(path -> writer.put(path, path.getBytes(), NEW)).toList().forEach(CompletableFuture::join);
        await(() -> requireAll(paths, announced));
        read(paths);
        requireRefused(reader.put(paths.get(0), new byte[0], Optional.of(7L)), BadVersionException.class);
        return BATCH + " keys are put at once, and another store hears of each and reads it";
    }

    @Override
    String leader() throws Exception {
        return new String(reader.get("/leader").get().orElseThrow().getValue()).replace("\"", "");
    }

    @Override
    String verify(List<Integer> works, List<String> changes) throws Exception {
        requireAll(works, reader.getChildren("/load").get().stream().map(Integer::valueOf).toList());
        changes.forEach(name -> read(paths(name)));
        return "keys";
    }
}
