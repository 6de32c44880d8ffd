import java.time.Duration;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.stream.Collectors;
import java.util.stream.IntStream;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.admin.OffsetSpec;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.IntegerDeserializer;
import org.apache.kafka.common.serialization.IntegerSerializer;

/** Produces numbers to four partitions with acks=all, consumes them in a group, and makes topics. */
final class KafkaDriver extends Driver {
    private static final String LOAD = "load";
    private static final int PARTITIONS = 4;
    /** The topic whose retention is changed, and one whose records always expire. */
    private static final String AGED = "aged", EXPIRING = "expiring";
    private static final long RECORD_AGE_MS = 3_600_000;
    private final Set<Integer> consumed = ConcurrentHashMap.newKeySet();
    private final Properties settings = new Properties();
    private Admin admin;
    private KafkaProducer<Integer, Integer> producer;

    @Override
    void connect() {
        settings.put("bootstrap.servers", address("broker-1") + "," + address("broker-2"));
        settings.put("enable.metrics.push", "false");
        settings.put("reconnect.backoff.max.ms", "200");
        settings.put("acks", "all");
        settings.put("group.id", LOAD);
        settings.put("auto.offset.reset", "earliest");
        // A client may fetch its metadata while only one broker is registered, and then know only the one that is stopped.
        settings.put("metadata.recovery.strategy", "rebootstrap");
        admin = Admin.create(settings);
    }

    @Override
    void whole() throws Exception {
        var brokers = admin.describeCluster().nodes().get();
        require(brokers.size() == 2, brokers);
        for (var topic : admin.describeTopics(admin.listTopics().names().get()).allTopicNames().get().values()) {
            topic.partitions().forEach(partition -> require(partition.isr().containsAll(partition.replicas()), topic));
        }
    }

    @Override
    void prepare() throws Exception {
        if (!admin.listTopics().names().get().contains(LOAD)) {
            admin.createTopics(List.of(new NewTopic(LOAD, PARTITIONS, (short) 2))).all().get();
        }
        producer = new KafkaProducer<>(settings, new IntegerSerializer(), new IntegerSerializer());
        begin(new Thread(this::consume));
    }

    private void consume() {
        try (var consumer = new KafkaConsumer<>(settings, new IntegerDeserializer(), new IntegerDeserializer())) {
            consumer.subscribe(List.of(LOAD));
            Map<Integer, Integer> last = new HashMap<>();
            while (true) {
                for (var record : consumer.poll(Duration.ofSeconds(1))) {
                    // What has been consumed may come again. Anything else comes as it was produced.
                    if (consumed.add(record.value())) {
                        Integer before = last.put(record.partition(), record.value());
                        check(before == null || before < record.value(), record + " after " + before);
                    }
                }
            }
        }
    }

    @Override
    void work(int number) {
        try {
            producer.send(new ProducerRecord<>(LOAD, number % PARTITIONS, number, number)).get();
        } catch (Exception exception) {
            // The producer tries again by itself, so its user sees none of these faults.
            throw new AssertionError(exception);
        }
    }

    @Override
    void workAsNewClient(int number) throws Exception {
        try (var fresh = new KafkaProducer<>(settings, new IntegerSerializer(), new IntegerSerializer())) {
            fresh.send(new ProducerRecord<>(LOAD, number % PARTITIONS, number, number)).get();
        }
    }

    @Override
    String change(String name) throws Exception {
        short replicas = (short) admin.describeCluster().nodes().get().size();
        admin.createTopics(List.of(new NewTopic(name, 1, replicas))).all().get();
        return "a topic is made";
    }

    @Override
    void configure(String retentionMs) throws Exception {
        for (String topic : List.of(AGED, EXPIRING)) {
            if (!admin.listTopics().names().get().contains(topic)) {
                var assigned = new NewTopic(topic, Map.of(0, List.of(1, 2)));
                String retention = topic.equals(AGED) ? retentionMs : "1";
                admin.createTopics(List.of(assigned.configs(Map.of("retention.ms", retention)))).all().get();
            }
        }
        var change = new AlterConfigOp(new ConfigEntry("retention.ms", retentionMs), AlterConfigOp.OpType.SET);
        admin.incrementalAlterConfigs(Map.of(new ConfigResource(ConfigResource.Type.TOPIC, AGED), List.of(change))).all().get();
    }

    /** Observes the deletion of an old record, because describeConfigs reports what ZooKeeper has. */
    @Override
    void requireInEffect(String retentionMs) throws Exception {
        long offset = sendOldRecord(AGED);
        // These deletions show that the leader has run complete retention checks since then.
        for (int round = 0; round < 3; round++) {
            long expiring = sendOldRecord(EXPIRING);
            await(() -> require(firstOffset(EXPIRING) > expiring, "no retention check yet"));
        }
        boolean isKept = firstOffset(AGED) <= offset;
        check(isKept == Long.parseLong(retentionMs) > RECORD_AGE_MS, "the old record is " + (isKept ? "kept" : "deleted"));
    }

    private long sendOldRecord(String topic) throws Exception {
        return producer.send(new ProducerRecord<>(topic, 0, System.currentTimeMillis() - RECORD_AGE_MS, 0, 0)).get().offset();
    }

    private long firstOffset(String topic) throws Exception {
        var partition = new TopicPartition(topic, 0);
        return admin.listOffsets(Map.of(partition, OffsetSpec.earliest())).partitionResult(partition).get().offset();
    }

    @Override
    String leader() throws Exception {
        return "broker-" + admin.describeCluster().controller().get().id();
    }

    /** What the brokers hold now. */
    private Set<Integer> readAgain() {
        Set<Integer> held = new HashSet<>();
        try (var consumer = new KafkaConsumer<>(withoutGroup(), new IntegerDeserializer(), new IntegerDeserializer())) {
            consumer.assign(IntStream.range(0, PARTITIONS).mapToObj(n -> new TopicPartition(LOAD, n)).collect(Collectors.toList()));
            consumer.endOffsets(consumer.assignment()).forEach((partition, end) -> {
                while (consumer.position(partition) < end) {
                    consumer.poll(Duration.ofSeconds(1)).forEach(record -> held.add(record.value()));
                }
            });
        }
        return held;
    }

    private Properties withoutGroup() {
        var alone = (Properties) settings.clone();
        alone.remove("group.id");
        return alone;
    }

    @Override
    String verify(List<Integer> works, List<String> changes) throws Exception {
        requireAll(works, consumed);
        requireAll(works, readAgain());
        requireAll(changes, admin.listTopics().names().get());
        return "records";
    }
}
