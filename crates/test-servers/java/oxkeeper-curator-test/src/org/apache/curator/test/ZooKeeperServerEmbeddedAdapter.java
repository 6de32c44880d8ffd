package org.apache.curator.test;

import java.io.IOException;
import java.util.Properties;
import org.apache.zookeeper.server.quorum.QuorumPeerConfig;
import oxkeeper.test.TestServer;

/**
 * Makes Curator's TestingServer and TestingCluster start Oxkeeper, or Apache ZooKeeper on a platform without an
 * Oxkeeper binary. Curator has no way to choose a server, so this class replaces Curator's class of the same name
 * and must precede it on the classpath.
 */
public class ZooKeeperServerEmbeddedAdapter implements ZooKeeperMainFace {
    private static final boolean USES_OXKEEPER = !OxkeeperFallback.isPossible() || TestServer.isAvailable();

    private volatile ZooKeeperMainFace server;
    private QuorumConfigBuilder instances;
    private int index;

    @Override
    public void start(QuorumPeerConfigBuilder builder) {
        server = USES_OXKEEPER ? new OxkeeperMain() : newApacheServer(builder);
        server.start(builder);
    }

    /** Selects the instance to start. Only Curator 5.4 calls this method and the next two. */
    public void configure(QuorumConfigBuilder builder, int instanceIndex) {
        instances = builder;
        index = instanceIndex;
    }

    public QuorumPeerConfig getConfig() throws Exception {
        return instances == null ? null : instances.buildConfig(index);
    }

    public void start() {
        OxkeeperMain main = new OxkeeperMain();
        server = main;
        main.start(() -> instances.buildConfigProperties(index));
    }

    /** Returns the in-process server that Curator uses when ZooKeeper has no embedding API. */
    private static ZooKeeperMainFace newApacheServer(QuorumPeerConfigBuilder builder) {
        OxkeeperFallback.report(
            "no Oxkeeper binary for " + System.getProperty("os.name") + " (" + System.getProperty("os.arch") + ")");
        Properties settings;
        try {
            settings = builder.buildProperties();
        } catch (Exception error) {
            throw new FailedServerStartException(error);
        }
        // With Jetty on the classpath, all servers would compete for port 8080.
        System.setProperty("zookeeper.admin.enableServer", "false");
        boolean isCluster = settings.stringPropertyNames().stream().anyMatch(key -> key.startsWith("server."));
        return isCluster ? new TestingQuorumPeerMain() : new TestingZooKeeperMain();
    }

    @Override
    public int getClientPort() throws Exception {
        return server.getClientPort();
    }

    @Override
    public void kill() {
        if (server != null) {
            server.kill();
        }
    }

    @Override
    public void close() throws IOException {
        if (server != null) {
            server.close();
        }
    }
}
