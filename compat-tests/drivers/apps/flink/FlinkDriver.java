import java.util.List;
import org.apache.flink.api.common.JobID;
import org.apache.flink.api.common.JobStatus;
import org.apache.flink.client.program.rest.RestClusterClient;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.configuration.GlobalConfiguration;
import org.apache.flink.shaded.jackson2.com.fasterxml.jackson.databind.JsonNode;
import org.apache.flink.shaded.jackson2.com.fasterxml.jackson.databind.ObjectMapper;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;
import org.apache.flink.streaming.api.functions.sink.v2.DiscardingSink;

/** Runs an endless job. A piece of work is a checkpoint of it, which is counted and kept in ZooKeeper. */
final class FlinkDriver extends Driver {
    private final Configuration configuration = GlobalConfiguration.loadConfiguration(".");
    private final ObjectMapper json = new ObjectMapper();
    private RestClusterClient<String> client;
    private JobID job;
    private long checkpoint;
    private long restoredAt;
    private volatile int restarts;

    @Override
    void connect() throws Exception {
        client = new RestClusterClient<>(configuration, "cluster");
    }

    @Override
    void whole() throws Exception {
        for (String name : List.of("jobmanager-1", "jobmanager-2")) {
            JsonNode overview = json.readTree(get(name, "/overview"));
            require(overview.path("taskmanagers").asInt() == 1, overview);
        }
    }

    private JobID countTo(long last) throws Exception {
        var environment = new StreamExecutionEnvironment(configuration);
        environment.fromSequence(1, last).filter(number -> {
            Thread.sleep(50);
            return true;
        }).sinkTo(new DiscardingSink<>());
        return client.submitJob(environment.getStreamGraph().getJobGraph()).get();
    }

    @Override
    void prepare() throws Exception {
        job = countTo(Integer.MAX_VALUE);
    }

    @Override
    void work(int number) throws Exception {
        JsonNode latest = json.readTree(get(leader(), "/jobs/" + job + "/checkpoints")).path("latest");
        long at = latest.at("/restored/restore_timestamp").asLong();
        if (restoredAt < at) {
            restoredAt = at;
            restarts++;
            check(checkpoint <= latest.at("/restored/id").asLong(), "checkpoint " + checkpoint + " is lost: " + latest);
        }
        long completed = latest.at("/completed/id").asLong();
        require(Math.max(checkpoint, latest.at("/restored/id").asLong()) < completed, "no checkpoint after " + checkpoint);
        checkpoint = completed;
    }

    @Override
    int restarts() {
        return restarts;
    }

    @Override
    String change(String name) throws Exception {
        client.requestJobResult(countTo(3)).get().toJobExecutionResult(getClass().getClassLoader());
        return "another job runs to its end";
    }

    @Override
    String leader() {
        return nameIn(client.getWebInterfaceURL());
    }

    @Override
    String verify(List<Integer> works, List<String> changes) throws Exception {
        check(restoredAt != 0, "the job has not gone on from a checkpoint");
        require(client.getJobStatus(job).get() == JobStatus.RUNNING, "the job does not run");
        return "checkpoints";
    }
}
