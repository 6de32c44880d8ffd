import java.util.concurrent.atomic.AtomicInteger;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.api.CuratorEventType;
import org.apache.curator.framework.recipes.leader.LeaderLatch;
import org.apache.curator.framework.recipes.leader.LeaderLatchListener;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.framework.state.ConnectionState;
import org.apache.curator.retry.RetryForever;
import org.apache.zookeeper.Watcher.Event.KeeperState;

/** Holds a LeaderLatch, and repeatedly acquires and releases an InterProcessMutex. */
final class CuratorLoad extends Load implements LeaderLatchListener {
    private final AtomicInteger suspensions = new AtomicInteger();
    private final AtomicInteger lostLeaderships = new AtomicInteger();
    private CuratorFramework client;
    private LeaderLatch latch;
    private InterProcessMutex mutex;

    public static void main(String[] arguments) throws Exception {
        run(CuratorLoad::new);
    }

    @Override
    void connect(String servers) throws Exception {
        // The ensemble tracker would add the leader to the connect string.
        client = CuratorFrameworkFactory.builder().connectString(servers).ensembleTracker(false)
            .sessionTimeoutMs(SESSION_TIMEOUT_MS).retryPolicy(new RetryForever(5)).build();
        client.getCuratorListenable().addListener((source, event) -> {
            if (event.getType() == CuratorEventType.WATCHED
                && event.getWatchedEvent().getState() == KeeperState.Disconnected) {
                disconnects.incrementAndGet();
            }
        });
        client.getConnectionStateListenable().addListener((source, state) -> {
            if (state == ConnectionState.SUSPENDED) {
                suspensions.incrementAndGet();
            }
        });
        client.start();
        mutex = new InterProcessMutex(client, "/mutex");
        latch = new LeaderLatch(client, "/latch");
        latch.addListener(this);
        latch.start();
        latch.await();
    }

    @Override
    public void isLeader() {
    }

    @Override
    public void notLeader() {
        lostLeaderships.incrementAndGet();
    }

    @Override
    void write() throws Exception {
        mutex.acquire();
        mutex.release();
    }

    @Override
    String recipeEvents() {
        return suspensions + " " + lostLeaderships;
    }

    @Override
    public void close() throws Exception {
        latch.close();
        client.close();
    }
}
