import com.fasterxml.jackson.databind.ObjectMapper;
import java.util.List;

/** Asks queries by way of the broker, and loads data by tasks. Each coordinator is an overlord too. */
final class DruidDriver extends Driver {
    private static final String LOAD = "load";
    private final ObjectMapper json = new ObjectMapper();

    @Override
    void whole() throws Exception {
        for (String name : List.of("coordinator-1", "coordinator-2", "historical", "middleManager", "broker")) {
            get(name, "/status/selfDiscovered");
        }
        leader();
        require(json.readTree(get(leaderAs("indexer"), "/druid/indexer/v1/workers")).size() == 1, "no worker");
    }

    @Override
    void prepare() throws Exception {
        change(LOAD);
    }

    private void requireRows(String source) throws Exception {
        String answer = post("broker", "/druid/v2", """
            {"queryType": "timeseries", "dataSource": "%s", "intervals": ["2020/2021"], "granularity": "all",
             "aggregations": [{"type": "count", "name": "rows"}], "context": {"useCache": false}}
            """.formatted(source));
        require(json.readTree(answer).at("/0/result/rows").asInt() == 3, source + ": " + answer);
    }

    @Override
    void work(int number) throws Exception {
        requireRows(LOAD);
    }

    @Override
    String change(String name) throws Exception {
        post(leaderAs("indexer"), "/druid/indexer/v1/task", """
            {"type": "index", "id": "%s", "spec": {
              "dataSchema": {"dataSource": "%s", "timestampSpec": {"missingValue": "2020-06-01"},
                             "dimensionsSpec": {"dimensions": ["letter"]}},
              "ioConfig": {"type": "index", "inputSource": {"type": "inline", "data": "a\\nb\\nc"},
                           "inputFormat": {"type": "csv", "columns": ["letter"]}}}}
            """.formatted(name, name));
        await(() -> {
            String status = get(leaderAs("indexer"), "/druid/indexer/v1/task/" + name + "/status");
            check(!status.contains("FAILED"), status);
            require(status.contains("SUCCESS"), status);
            requireRows(name);
        });
        return "a task loads rows, and the broker finds them";
    }

    private static String leaderAs(String role) throws Exception {
        return either("coordinator", name -> {
            require(get(name, "/druid/" + role + "/v1/isLeader").contains("true"), "no " + role + " leads");
            return name;
        });
    }

    @Override
    String leader() throws Exception {
        return leaderAs("coordinator");
    }

    @Override
    String verify(List<Integer> works, List<String> changes) throws Exception {
        for (String source : changes) {
            requireRows(source);
        }
        return "queries";
    }
}
