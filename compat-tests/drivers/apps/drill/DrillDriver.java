import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Map;

/** Asks queries, and makes storage plugins, which lie in ZooKeeper. The Drillbit it asks counts as the leader. */
final class DrillDriver extends Driver {
    private static final List<String> DRILLBITS = List.of("drillbit-1", "drillbit-2");
    private static final String MEMBERS = "select * from sys.drillbits";
    private final ObjectMapper json = new ObjectMapper();

    private JsonNode rows(String drillbit, String query) throws Exception {
        String request = json.writeValueAsString(Map.of("queryType", "SQL", "query", query));
        JsonNode answer = json.readTree(post(drillbit, "/query.json", request));
        require(answer.path("queryState").asText().equals("COMPLETED"), answer);
        return answer.path("rows");
    }

    @Override
    void whole() throws Exception {
        for (String drillbit : DRILLBITS) {
            require(rows(drillbit, MEMBERS).size() == 2, drillbit + " is alone");
        }
    }

    @Override
    void work(int number) throws Exception {
        either("drillbit", drillbit -> rows(drillbit, MEMBERS));
    }

    @Override
    String change(String name) throws Exception {
        Files.writeString(Path.of(name + ".json"), json.writeValueAsString(Map.of("name", name)));
        String answer = post(leader(), "/storage/" + name + ".json", """
            {"name": "%s", "config": {"type": "file", "enabled": true, "connection": "file:///",
             "workspaces": {"here": {"location": "%s"}}, "formats": {"json": {"type": "json"}}}}
            """.formatted(name, Path.of("").toAbsolutePath()));
        require(answer.contains("Success"), answer);
        return "a storage plugin is made";
    }

    @Override
    String leader() throws Exception {
        return either("drillbit", drillbit -> {
            get(drillbit, "/status.json");
            return drillbit;
        });
    }

    @Override
    void replaced(String name) throws Exception {
        require(rows(leader(), MEMBERS).size() == 1, name + " is still a member");
    }

    @Override
    String verify(List<Integer> works, List<String> changes) throws Exception {
        for (String drillbit : DRILLBITS) {
            for (String name : changes) {
                JsonNode rows = rows(drillbit, "select * from %s.here.`%s.json`".formatted(name, name));
                check(rows.at("/0/name").asText().equals(name), rows);
            }
        }
        return "queries";
    }
}
