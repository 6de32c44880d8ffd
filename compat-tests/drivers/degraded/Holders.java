import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.net.InetSocketAddress;
import java.nio.charset.StandardCharsets;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.atomic.AtomicBoolean;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.leader.LeaderLatch;
import org.apache.curator.framework.recipes.leader.LeaderLatchListener;
import org.apache.curator.framework.state.ConnectionState;
import org.apache.curator.retry.ExponentialBackoffRetry;
import org.apache.zookeeper.AddWatchMode;
import org.apache.zookeeper.CreateMode;
import org.apache.zookeeper.Watcher;
import org.apache.zookeeper.ZooKeeper;
import org.apache.zookeeper.client.ConnectStringParser;
import org.apache.zookeeper.client.StaticHostProvider;

/** Holds one LeaderLatch per session. See tests/faults/degraded/real/drivers.rs for the protocol. */
final class Holders {
    public static void main(String[] arguments) throws Exception {
        System.setProperty("zookeeper.sasl.client", "false");
        Map<String, Holder> holders = new HashMap<>();
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            String[] words = line.split(" ");
            String id = words[1];
            switch (words[0]) {
                case "open":
                    holders.put(id, new Holder(id, Integer.parseInt(words[2]), words[3]));
                    new Thread(holders.get(id)::acquire).start();
                    break;
                case "touch":
                    holders.get(id).client.checkExists().inBackground().forPath("/");
                    break;
                case "watch":
                    holders.get(id).client.getZookeeperClient().getZooKeeper()
                        .addWatch(words[2], event -> { }, AddWatchMode.PERSISTENT_RECURSIVE);
                    break;
                default:
                    throw new IllegalArgumentException(line);
            }
        }
        System.exit(0);
    }

    private static final class Holder implements LeaderLatchListener {
        private final String id;
        private final CuratorFramework client;
        private final AtomicBoolean isFirstSession = new AtomicBoolean(true);

        Holder(String id, int timeoutMs, String servers) {
            this.id = id;
            // The ensemble tracker would move the session to another member.
            client = CuratorFrameworkFactory.builder().connectString(servers).ensembleTracker(false)
                .sessionTimeoutMs(timeoutMs).retryPolicy(new ExponentialBackoffRetry(1000, 3))
                .zookeeperFactory(this::connect).build();
            client.getConnectionStateListenable().addListener((source, state) -> {
                if (state == ConnectionState.LOST) {
                    report("ended");
                } else {
                    report(state.isConnected() ? "connected" : "disconnected");
                }
            });
        }

        /** Advances the client's shuffled list, so that the first session starts on the first server. */
        private ZooKeeper connect(String servers, int timeoutMs, Watcher watcher, boolean readOnly) throws Exception {
            List<InetSocketAddress> addresses = new ConnectStringParser(servers).getServerAddresses();
            StaticHostProvider hosts = new StaticHostProvider(addresses);
            if (isFirstSession.getAndSet(false)) {
                String host;
                do {
                    host = hosts.next(0).getHostString();
                } while (!host.equals(addresses.get(0).getHostString()));
                for (int i = 1; i < hosts.size(); i++) {
                    hosts.next(0);
                }
                hosts.onConnected();
            }
            return new ZooKeeper(servers, timeoutMs, watcher, readOnly, hosts);
        }

        void acquire() {
            try {
                client.start();
                client.create().idempotent().withMode(CreateMode.EPHEMERAL).forPath("/sessions/" + id);
                LeaderLatch latch = new LeaderLatch(client, "/locks/" + id);
                latch.addListener(this);
                latch.start();
            } catch (Exception error) {
                error.printStackTrace();
                report("ended");
            }
        }

        @Override
        public void isLeader() {
            report("acquired");
        }

        @Override
        public void notLeader() {
            report("lost");
        }

        private void report(String event) {
            System.out.println("@ " + System.currentTimeMillis() + " " + id + " " + event);
        }
    }
}
