package org.apache.curator.test;

import java.util.Map;
import java.util.Properties;
import java.util.concurrent.Callable;
import oxkeeper.test.TestServer;
import oxkeeper.test.internal.JvmServers;

/** Runs one of Curator's test servers as an Oxkeeper process. */
final class OxkeeperMain implements ZooKeeperMainFace {
    private volatile TestServer server;

    @Override
    public void start(QuorumPeerConfigBuilder builder) {
        start(builder::buildProperties);
    }

    void start(Callable<Properties> configuration) {
        Map<String, String> settings = JvmServers.inheritedSettings();
        // Twenty ticks, as with Curator's own server: tests wait for sessions to expire.
        settings.put("maxSessionTimeout", "-1");
        try {
            configuration.call().forEach((key, value) -> settings.put(key.toString(), value.toString()));
            settings.put("admin.enableServer", "false");
            server = JvmServers.start(settings);
        } catch (Exception error) {
            throw new FailedServerStartException(error);
        }
    }

    @Override
    public int getClientPort() {
        return server.getPort();
    }

    @Override
    public void kill() {
        close();
    }

    /** The data stay: their folder is Curator's. */
    @Override
    public void close() {
        if (server != null) {
            server.close();
        }
    }
}
