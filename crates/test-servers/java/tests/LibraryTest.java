import static org.apache.zookeeper.client.FourLetterWordMain.send4LetterWord;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNotNull;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.net.ConnectException;
import java.net.Socket;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.retry.RetryNTimes;
import org.apache.curator.test.InstanceSpec;
import org.apache.curator.test.TestingCluster;
import org.apache.curator.test.TestingServer;
import org.apache.zookeeper.Watcher.Event.KeeperState;
import org.apache.zookeeper.ZooKeeper;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;
import oxkeeper.test.TestEnsemble;
import oxkeeper.test.TestServer;
import oxkeeper.test.WithZooKeeper;

/** Run by the suite test_servers, with both jars. */
@WithZooKeeper({"tickTime=300", "maxClientCnxns=7"})
class LibraryTest {
    private static TestServer ofClass;
    private static TestEnsemble ofOneTest;

    @BeforeAll
    static void share(TestServer server) {
        ofClass = server;
    }

    @AfterAll
    static void serversEndWithTheirTest() {
        refused("closed", ofOneTest::heal);
    }

    @Test
    void aServerOfTheClassIsShared(TestServer server) {
        assertSame(ofClass, server);
    }

    @Test
    @WithZooKeeper("tickTime=123")
    void settingsAddUpAndTheClosestCount(TestServer server) throws Exception {
        says(server.getPort(), "conf", "tickTime=123");
        says(server.getPort(), "conf", "maxClientCnxns=7");
    }

    @Test
    void onlyAStoppedServerSaysGoodbye() {
        try (TestServer server = new TestServer()) {
            server.kill();
            server.restart();
            assertFalse(server.log().contains("SIGTERM"));
            server.stop();
            assertTrue(server.log().contains("SIGTERM"));
        }
    }

    @Test
    void aPartitionLastsUntilItIsHealed(TestEnsemble ensemble) throws Exception {
        ofOneTest = ensemble;
        ensemble.partition(ensemble.leader());
        ensemble.leader().kill();
        refused("no leader", ensemble::leader);
        ensemble.heal();
        says(ensemble.leader().getPort(), "srvr", "Mode: leader");
    }

    @Test
    void mistakesAreNamed(TestEnsemble ensemble) {
        refused("tickTime", () -> new TestServer("tickTime=soon"));
        refused("none of this", () -> ensemble.partition(ofClass));
    }

    @Test
    void curatorsServerIsOursAndKeepsItsData() throws Exception {
        try (TestingServer server = new TestingServer(0); CuratorFramework client = client(server.getConnectString())) {
            says(server.getPort(), "srvr", "-oxkeeper-");
            // Every four-letter word is enabled, so the server must listen only on 127.0.0.1.
            assertThrows(ConnectException.class, () -> new Socket("127.0.0.2", server.getPort()).close());
            client.create().forPath("/kept");
            server.restart();
            assertNotNull(client.checkExists().forPath("/kept"));
        }
    }

    @Test
    void curatorsClusterIsOursAndOutlivesAServer() throws Exception {
        try (TestingCluster cluster = ReservedCluster.create()) {
            cluster.start();
            try (CuratorFramework client = client(cluster.getConnectString())) {
                client.create().idempotent().forPath("/kept", new byte[3]);
                InstanceSpec own = cluster.findConnectionInstance(client.getZookeeperClient().getZooKeeper());
                says(own.getPort(), "srvr", "-oxkeeper-");
                cluster.killServer(own);
                assertEquals(3, client.getData().forPath("/kept").length);
            }
        }
    }

    @Test
    void faultsReachAClientOfAServer(TestServer server) throws Exception {
        BlockingQueue<KeeperState> states = new LinkedBlockingQueue<>();
        ZooKeeper client = new ZooKeeper(server.getConnectString(), 40_000, event -> states.add(event.getState()));
        try {
            expect(states, KeeperState.SyncConnected);
            long session = client.getSessionId();
            server.disconnect(session);
            expect(states, KeeperState.Disconnected, KeeperState.SyncConnected);
            server.pause();
            refused("is paused", server::disconnectAll);
            server.resume();
            server.disconnectAll();
            expect(states, KeeperState.Disconnected, KeeperState.SyncConnected);
            server.cutOff(session);
            expect(states, KeeperState.Disconnected);
            server.expireSession(session);
            server.restore(session);
            expect(states, KeeperState.Expired);
            refused("does not exist", () -> server.expireSession(session));
        } finally {
            client.close();
        }
    }

    @Test
    void faultsReachAClientOfAnEnsemble(TestEnsemble ensemble) throws Exception {
        BlockingQueue<KeeperState> states = new LinkedBlockingQueue<>();
        ZooKeeper client = new ZooKeeper(ensemble.getConnectString(), 40_000, event -> states.add(event.getState()));
        try {
            expect(states, KeeperState.SyncConnected);
            long session = client.getSessionId();
            ensemble.disconnect(session);
            expect(states, KeeperState.Disconnected, KeeperState.SyncConnected);
            ensemble.cutOff(session);
            expect(states, KeeperState.Disconnected);
            ensemble.expireSession(session);
            ensemble.restore(session);
            expect(states, KeeperState.Expired);
            refused("does not exist", () -> ensemble.expireSession(session));
        } finally {
            client.close();
        }
    }

    private static void expect(BlockingQueue<KeeperState> states, KeeperState... expected) throws Exception {
        for (KeeperState state : expected) {
            assertEquals(state, states.poll(60, TimeUnit.SECONDS));
        }
    }

    private static CuratorFramework client(String connectString) {
        CuratorFramework client = CuratorFrameworkFactory.newClient(connectString, new RetryNTimes(50, 100));
        client.start();
        return client;
    }

    private static void says(int port, String word, String expected) throws Exception {
        String answer = send4LetterWord("127.0.0.1", port, word, false, 60_000);
        assertTrue(answer.contains(expected), answer);
    }

    private static void refused(String expected, Executable call) {
        String message = assertThrows(RuntimeException.class, call).getMessage();
        assertTrue(message.contains(expected), message);
    }
}
