import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.nio.file.Path;
import java.util.List;
import org.apache.spark.SparkConf;
import org.apache.spark.api.java.JavaSparkContext;

/** Runs jobs in one application, and submits more applications, which the master keeps in ZooKeeper. */
final class SparkDriver extends Driver {
    private final ObjectMapper json = new ObjectMapper();
    private JavaSparkContext context;

    private JsonNode inState(String state) throws Exception {
        return either("master", name -> {
            JsonNode master = json.readTree(get(name + ".web", "/json/"));
            require(master.path("status").asText().equals(state), "none is " + state);
            return master;
        });
    }

    @Override
    void whole() throws Exception {
        inState("STANDBY");
        JsonNode master = inState("ALIVE");
        require(master.path("aliveworkers").asInt() == 1, master);
        require(context == null || master.path("activeapps").size() == 1, master);
    }

    @Override
    void prepare() {
        context = new JavaSparkContext(new SparkConf().setAppName("load")
            .setMaster("spark://" + address("master-1") + "," + address("master-2"))
            .set("spark.executor.extraClassPath", Path.of("../classes").toAbsolutePath().toString())
            .set("spark.executor.memory", "512m")
            .set("spark.ui.enabled", "false"));
    }

    @Override
    void work(int number) {
        int sum = context.parallelize(List.of(number, 1), 1).reduce(Integer::sum);
        check(sum == number + 1, sum);
    }

    /** It asks for more cores than the worker has, so it waits for ever and needs no code. */
    @Override
    String change(String name) throws Exception {
        String answer = post(leader() + ".rest", "/v1/submissions/create", """
            {"action": "CreateSubmissionRequest", "clientSparkVersion": "4", "mainClass": "%s",
             "appResource": "none.jar", "appArgs": [], "environmentVariables": {},
             "sparkProperties": {"spark.app.name": "waits", "spark.driver.cores": "2", "spark.driver.supervise": "true"}}
            """.formatted(name));
        require(json.readTree(answer).path("success").asBoolean(), answer);
        return "another application is submitted";
    }

    @Override
    String leader() throws Exception {
        return nameIn(inState("ALIVE").path("url"));
    }

    @Override
    String verify(List<Integer> works, List<String> changes) throws Exception {
        requireAll(changes, inState("ALIVE").path("activedrivers").findValuesAsText("mainclass"));
        return "jobs";
    }
}
