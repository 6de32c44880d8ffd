import static org.apache.zookeeper.client.FourLetterWordMain.send4LetterWord;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNotNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.retry.RetryNTimes;
import org.apache.curator.test.TestingCluster;
import org.apache.curator.test.TestingServer;
import oxkeeper.test.TestServer;

/** Checks both jars on a platform for which they have no binary. Needs its own JVM, and no oxkeeper in PATH. */
public final class UnsupportedPlatform {
    public static void main(String[] arguments) throws Exception {
        System.setProperty("os.arch", "s390x");
        String message = assertThrows(IllegalStateException.class, TestServer::new).getMessage();
        assertTrue(message.contains("unsupported platform Linux (s390x)"), message);
        try (TestingServer server = new TestingServer(0)) {
            checkApacheServes(server.getConnectString(), server.getPort());
        }
        try (TestingCluster cluster = ReservedCluster.create()) {
            cluster.start();
            checkApacheServes(cluster.getConnectString(), cluster.getInstances().iterator().next().getPort());
        }
        System.setProperty("oxkeeper.required", "true");
        message = assertThrows(IllegalStateException.class, () -> new TestingServer(0)).getMessage();
        assertTrue(message.contains("no Oxkeeper binary for Linux (s390x)"), message);
        // Apache ZooKeeper may leave threads running.
        System.exit(0);
    }

    private static void checkApacheServes(String connectString, int port) throws Exception {
        try (CuratorFramework client = CuratorFrameworkFactory.newClient(connectString, new RetryNTimes(50, 100))) {
            client.start();
            assertNotNull(client.create().idempotent().forPath("/written"));
        }
        String response = send4LetterWord("127.0.0.1", port, "srvr", false, 60_000);
        assertFalse(response.contains("oxkeeper"), response);
    }
}
