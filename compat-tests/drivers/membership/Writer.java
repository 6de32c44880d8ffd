import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.retry.RetryNTimes;
import org.apache.zookeeper.CreateMode;
import org.apache.zookeeper.KeeperException;

/** Writes through Curator. See tests/ensembles/membership/writers.rs for the protocol. */
public final class Writer {
    private static final int SESSION_TIMEOUT_MS = 40_000;
    private static final int PAUSE_MS = 20;

    public static void main(String[] arguments) throws Exception {
        try (CuratorFramework client = CuratorFrameworkFactory.newClient(
                arguments[0], SESSION_TIMEOUT_MS, SESSION_TIMEOUT_MS, new RetryNTimes(0, 0))) {
            client.start();
            client.create().creatingParentsIfNeeded().withMode(CreateMode.EPHEMERAL).forPath("/curator/session");
            for (long number = 0; ; number++) {
                try {
                    client.create().forPath("/curator/" + number);
                    System.out.println(number);
                } catch (KeeperException.ConnectionLossException error) {
                    System.err.println("the outcome of write " + number + " is unknown");
                }
                Thread.sleep(PAUSE_MS);
            }
        }
    }
}
