import java.util.List;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.TimeUnit;
import org.apache.pulsar.client.admin.PulsarAdmin;
import org.apache.pulsar.client.api.Producer;
import org.apache.pulsar.client.api.PulsarClient;
import org.apache.pulsar.client.api.Schema;

/** Sends messages to four partitions, consumes them, and makes namespaces and topics. */
final class PulsarDriver extends Driver {
    private static final String LOAD = "load";
    private final Set<Integer> consumed = ConcurrentHashMap.newKeySet();
    private PulsarAdmin admin;
    private PulsarClient client;
    private Producer<Integer> producer;

    @Override
    void connect() throws Exception {
        admin = PulsarAdmin.builder().serviceHttpUrl("http://" + address("broker-1") + "," + address("broker-2")).build();
        client = PulsarClient.builder()
            .serviceUrl("pulsar://" + address("broker-1.binary") + "," + address("broker-2.binary"))
            .maxBackoffInterval(500, TimeUnit.MILLISECONDS).build();
    }

    @Override
    void whole() throws Exception {
        get("broker-1", "/admin/v2/brokers/ready");
        get("broker-2", "/admin/v2/brokers/ready");
        List<String> brokers = admin.brokers().getActiveBrokers();
        require(brokers.size() == 2, brokers);
    }

    @Override
    void prepare() throws Exception {
        if (admin.topics().getPartitionedTopicList("public/default").isEmpty()) {
            admin.topics().createPartitionedTopic(LOAD, 4);
        }
        client.newConsumer(Schema.INT32).topic(LOAD).subscriptionName(LOAD).messageListener((consumer, message) -> {
            consumed.add(message.getValue());
            consumer.acknowledgeAsync(message);
        }).subscribe();
        producer = client.newProducer(Schema.INT32).topic(LOAD).enableBatching(false).create();
    }

    @Override
    void work(int number) throws Exception {
        producer.send(number);
    }

    @Override
    String change(String name) throws Exception {
        admin.namespaces().createNamespace("public/" + name);
        admin.topics().createNonPartitionedTopic(topicOf(name));
        return "a namespace is made, with a topic";
    }

    private static String topicOf(String namespace) {
        return "persistent://public/" + namespace + "/topic";
    }

    @Override
    String leader() throws Exception {
        return nameIn(admin.brokers().getLeaderBroker().getBrokerId());
    }

    @Override
    String verify(List<Integer> works, List<String> changes) throws Exception {
        requireAll(works, consumed);
        for (String name : changes) {
            requireAll(List.of(topicOf(name)), admin.topics().getList("public/" + name));
        }
        return "messages";
    }
}
