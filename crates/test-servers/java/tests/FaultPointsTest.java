import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.Optional;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.retry.RetryNTimes;
import org.apache.zookeeper.KeeperException;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;
import oxkeeper.test.Fault;
import oxkeeper.test.Faults;
import oxkeeper.test.TestEnsemble;

/** Tries Curator's recipes. {@code Manual} is the example in docs/getting-started/test-faults.md. */
class FaultPointsTest {
    private static CuratorFramework connect(String hosts) throws Exception {
        CuratorFramework client = CuratorFrameworkFactory.newClient(hosts, new RetryNTimes(100, 100));
        client.start();
        client.blockUntilConnected();
        return client;
    }

    private static long session(CuratorFramework client) throws Exception {
        return client.getZookeeperClient().getZooKeeper().getSessionId();
    }

    private static void assertReports(Executable search, String... parts) {
        String report = assertThrows(AssertionError.class, search).getMessage();
        for (String part : parts) {
            assertTrue(report.contains(part), report);
        }
    }

    @Test
    void counterIncrementsTwice() {
        assertReports(new Manual()::incrementAddsOne, "1 of 7 runs failed",
            "the response to request 2, `setData /counter`, was lost", "expected: <1> but was: <2>");
    }

    @Test
    void mutexSurvivesLostConnections() {
        Faults.tryEveryFault(run -> {
            try (CuratorFramework client = connect(run.getConnectString());
                 CuratorFramework other = connect(run.getConnectString())) {
                other.create().forPath("/lock");
                InterProcessMutex mutex = new InterProcessMutex(client, "/lock");
                InterProcessMutex contender = new InterProcessMutex(other, "/lock");
                run.startFaults(session(client), "/lock");
                mutex.acquire();
                assertFalse(contender.acquire(0, TimeUnit.SECONDS));
                mutex.release();
                assertTrue(contender.acquire(0, TimeUnit.SECONDS));
            }
        }, "--faults=lose-request,lose-response");
    }

    @Test
    void blockedOrInvalidScenarioIsReported() {
        assertReports(() -> Faults.tryEveryFault(run -> new CountDownLatch(1).await(), "--run-timeout=1"),
            "timed out after 1 s");
        assertReports(() -> Faults.tryEveryFault(run -> run.startFaults(1, "/a\nkill 1")), "line break");
    }

    @Test
    void retriedCreateFindsItsOwnZnode() throws Exception {
        try (TestEnsemble servers = new TestEnsemble(3);
             CuratorFramework client = connect(servers.getConnectString())) {
            long session = session(client);
            servers.failAt(session, 1, Fault.LOSE_RESPONSE);
            assertEquals(Optional.empty(), servers.fired(session));
            assertThrows(KeeperException.NodeExistsException.class, () -> client.create().forPath("/a"));
            assertEquals(Optional.of("create /a"), servers.fired(session));
        }
    }
}
