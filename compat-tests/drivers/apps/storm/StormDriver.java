import java.util.List;
import java.util.Map;
import java.util.spi.ToolProvider;
import org.apache.storm.StormSubmitter;
import org.apache.storm.generated.ClusterSummary;
import org.apache.storm.generated.TopologySummary;
import org.apache.storm.testing.TestWordCounter;
import org.apache.storm.testing.TestWordSpout;
import org.apache.storm.topology.TopologyBuilder;
import org.apache.storm.utils.NimbusClient;
import org.apache.storm.utils.Utils;

/** Runs a topology. A piece of work is a higher count of its tuples, which Nimbus reads in ZooKeeper. */
final class StormDriver extends Driver {
    private static final String LOAD = "load";
    private final Map<String, Object> settings = Utils.readStormConfig();
    private long counted;

    private ClusterSummary cluster() throws Exception {
        try (NimbusClient nimbus = NimbusClient.Builder.withConf(settings).build()) {
            return nimbus.getClient().getClusterInfo();
        }
    }

    @Override
    void whole() throws Exception {
        require(cluster().get_supervisors_size() == 1, "no supervisor");
    }

    @Override
    void prepare() throws Exception {
        // A topology must bring a jar, even if its classes are Storm's own.
        ToolProvider.findFirst("jar").orElseThrow().run(System.out, System.err, "cf", "load.jar", "jvm.options");
        System.setProperty("storm.jar", "load.jar");
        change(LOAD);
    }

    @Override
    void work(int number) throws Exception {
        try (NimbusClient nimbus = NimbusClient.Builder.withConf(settings).build()) {
            long count = nimbus.getClient().getTopologyInfoByName(LOAD).get_executors().stream()
                .filter(executor -> executor.get_component_id().equals("counter") && executor.is_set_stats())
                .mapToLong(executor -> executor.get_stats().get_emitted().get(":all-time").getOrDefault("default", 0L))
                .sum();
            require(counted < count, count + " tuples after " + counted);
            counted = count;
        }
    }

    /** The first topology has the only worker, and the others wait. */
    @Override
    String change(String name) throws Exception {
        TopologyBuilder topology = new TopologyBuilder();
        topology.setSpout("words", new TestWordSpout());
        topology.setBolt("counter", new TestWordCounter()).shuffleGrouping("words");
        StormSubmitter.submitTopology(name, Map.of(), topology.createTopology());
        return "another topology is submitted";
    }

    @Override
    String leader() {
        return "nimbus";
    }

    @Override
    String verify(List<Integer> works, List<String> changes) throws Exception {
        requireAll(changes, cluster().get_topologies().stream().map(TopologySummary::get_name).toList());
        return "reports of its worker";
    }
}
