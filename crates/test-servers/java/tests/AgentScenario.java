import static org.apache.zookeeper.client.FourLetterWordMain.send4LetterWord;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.lang.reflect.InaccessibleObjectException;
import java.nio.file.Files;
import java.util.Properties;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.retry.RetryNTimes;
import org.apache.curator.test.InstanceSpec;
import org.apache.curator.test.TestingCluster;
import org.apache.curator.test.TestingServer;
import org.apache.zookeeper.server.ServerCnxnFactory;
import org.apache.zookeeper.server.embedded.ZooKeeperServerEmbedded;

/** Runs the named fixtures, and prints "ok" or the failure for each one. The JVM must then exit by itself. */
public final class AgentScenario {
    private static final String[] PORTS = System.getenv("RESERVED_PORTS").split(" ");

    public static void main(String[] names) throws Exception {
        for (String name : names) {
            try {
                AgentScenario.class.getDeclaredMethod(name).invoke(null);
                System.out.println("result: ok");
            } catch (ReflectiveOperationException error) {
                Throwable cause = error;
                while (cause.getCause() != null) {
                    cause = cause.getCause();
                }
                System.out.println("result: " + (Thread.interrupted() ? "interrupted" : cause));
            }
        }
    }

    static void factory() throws Exception {
        ServerCnxnFactory.createFactory();
    }

    static void server() throws Exception {
        try (TestingServer server = new TestingServer(Integer.parseInt(PORTS[0]))) {
            // Like Apache's server, it listens on all addresses.
            assertOxkeeper("127.0.0.2", server.getPort());
            String dump = send4LetterWord("127.0.0.2", server.getPort(), "dump", false, 60_000);
            assertTrue(dump.contains("not in the whitelist"), dump);
        }
    }

    /** Needs the four-letter word conf. */
    static void connectionLimit() throws Exception {
        for (int limit : new int[] {-1, 0, 7}) {
            InstanceSpec spec = new InstanceSpec(null, Integer.parseInt(PORTS[0]), -1, -1, true, -1, -1, limit);
            try (TestingServer server = new TestingServer(spec, true)) {
                String conf = send4LetterWord("127.0.0.1", server.getPort(), "conf", false, 60_000);
                assertTrue(conf.contains("maxClientCnxns=" + (limit < 0 ? 60 : limit) + "\n"), conf);
            }
        }
    }

    static void cluster() throws Exception {
        try (TestingCluster cluster = ReservedCluster.create();
                CuratorFramework client =
                    CuratorFrameworkFactory.newClient(cluster.getConnectString(), new RetryNTimes(50, 100))) {
            cluster.start();
            client.start();
            client.create().idempotent().forPath("/kept", new byte[3]);
            cluster.getServers().get(2).kill();
            assertEquals(3, client.getData().forPath("/kept").length);
        }
    }

    static void embedded() throws Exception {
        startEmbedded(new Properties());
    }

    /** Fails in the second connection factory, after the first one has started. */
    static void embeddedWithInvalidTls() throws Exception {
        Properties settings = new Properties();
        settings.put("secureClientPort", PORTS[1]);
        settings.put("ssl.keyStore.location", "missing.jks");
        startEmbedded(settings);
    }

    static void javaLangStaysClosed() {
        assertThrows(
            InaccessibleObjectException.class, () -> String.class.getDeclaredField("value").setAccessible(true));
    }

    private static void startEmbedded(Properties settings) throws Exception {
        settings.put("clientPort", PORTS[0]);
        try (ZooKeeperServerEmbedded server = ZooKeeperServerEmbedded.builder()
                .baseDir(Files.createTempDirectory("embedded")).configuration(settings).build()) {
            server.start();
            assertOxkeeper("127.0.0.1", Integer.parseInt(PORTS[0]));
        }
    }

    private static void assertOxkeeper(String host, int port) throws Exception {
        String response = send4LetterWord(host, port, "srvr", false, 60_000);
        assertTrue(response.contains("oxkeeper"), response);
    }
}
