import org.apache.zookeeper.Watcher.Event.KeeperState;
import org.apache.zookeeper.ZooKeeper;

/** Writes through the Java client. */
final class JavaLoad extends Load {
    private ZooKeeper client;

    public static void main(String[] arguments) throws Exception {
        run(JavaLoad::new);
    }

    @Override
    void connect(String servers) throws Exception {
        client = new ZooKeeper(servers, SESSION_TIMEOUT_MS, event -> {
            if (event.getState() == KeeperState.Disconnected) {
                disconnects.incrementAndGet();
            }
        });
    }

    @Override
    void write() throws Exception {
        client.setData("/load", new byte[100], -1);
    }

    @Override
    public void close() throws Exception {
        client.close();
    }
}
