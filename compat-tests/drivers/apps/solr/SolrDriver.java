import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Optional;
import java.util.Properties;
import org.apache.solr.client.solrj.SolrQuery;
import org.apache.solr.client.solrj.impl.CloudSolrClient;
import org.apache.solr.client.solrj.request.CollectionAdminRequest;
import org.apache.solr.common.SolrInputDocument;
import org.apache.solr.common.cloud.ClusterState;
import org.apache.solr.common.cloud.ZkStateReader;
import org.apache.solr.embedded.JettyConfig;
import org.apache.solr.embedded.JettySolrRunner;

/** Adds documents to two shards of two replicas, and makes collections. The leader is the Overseer. */
final class SolrDriver extends Driver {
    private static final String LOAD = "load";
    private static final String ALIAS = "current";
    private CloudSolrClient client;

    /** A node with its home in the current folder. Argument: its port. */
    static final class Node {
        public static void main(String[] arguments) throws Exception {
            String home = System.getProperty("user.dir");
            System.setProperty("solr.install.dir", home);
            JettyConfig jetty = JettyConfig.builder().setPort(Integer.parseInt(arguments[0])).build();
            new JettySolrRunner(home, new Properties(), jetty).start();
            Thread.currentThread().join();
        }
    }

    @Override
    void connect() {
        client = new CloudSolrClient.Builder(List.of(SERVERS.split(",")), Optional.empty()).build();
    }

    @Override
    void disconnect() throws Exception {
        client.close();
    }

    @Override
    void whole() {
        ClusterState state = client.getClusterState();
        require(state.getLiveNodes().size() == 2, state.getLiveNodes());
        state.collectionStream().flatMap(collection -> collection.getReplicas().stream())
            .forEach(replica -> require(replica.isActive(state.getLiveNodes()), replica));
    }

    @Override
    void prepare() throws Exception {
        for (String file : List.of("solrconfig.xml", "schema.xml")) {
            byte[] text = Files.readAllBytes(Path.of(file));
            ZkStateReader.from(client).getZkClient().makePath("/configs/numbers/" + file, text, true);
        }
        create(LOAD, 2);
    }

    private void create(String name, int shardsAndReplicas) throws Exception {
        var request = CollectionAdminRequest.createCollection(name, "numbers", shardsAndReplicas, shardsAndReplicas);
        var response = request.process(client);
        require(response.isSuccess(), response);
    }

    @Override
    void work(int number) throws Exception {
        client.add(LOAD, new SolrInputDocument("id", String.valueOf(number)));
    }

    @Override
    String change(String name) throws Exception {
        create(name, 1);
        return "a collection is made";
    }

    @Override
    void configure(String collection) throws Exception {
        CollectionAdminRequest.createAlias(ALIAS, collection).process(client);
    }

    /** Lets each node resolve the alias. The collections differ in their number of documents. */
    @Override
    void requireInEffect(String collection) throws Exception {
        client.commit(LOAD);
        long documents = client.query(collection, new SolrQuery("*:*")).getResults().getNumFound();
        check(documents > 0 == collection.equals(LOAD), collection + " has " + documents + " documents");
        for (String node : List.of("node-1", "node-2")) {
            String response = get(node, "/solr/" + ALIAS + "/select?q=*:*&rows=0");
            require(response.contains("\"numFound\":" + documents + ","), response);
        }
    }

    @Override
    String leader() throws Exception {
        return nameIn(CollectionAdminRequest.getOverseerStatus().process(client).getResponse().get("leader"));
    }

    @Override
    String verify(List<Integer> works, List<String> changes) throws Exception {
        client.commit(LOAD);
        var found = client.query(LOAD, new SolrQuery("*:*").setRows(2 * works.size())).getResults();
        requireAll(works, found.stream().map(document -> Integer.valueOf((String) document.get("id"))).toList());
        requireAll(changes, CollectionAdminRequest.listCollections(client));
        return "documents";
    }
}
