package org.apache.curator.test;

import java.util.Map;
import java.util.Properties;
import java.util.concurrent.Callable;
import oxkeeper.test.TestServer;
import oxkeeper.test.internal.JaasFile;
import oxkeeper.test.internal.JvmServers;

/** Runs one of Curator's test servers as an Oxkeeper process. */
final class OxkeeperMain implements ZooKeeperMainFace {
    /** The agent defines this class without a class file. As a dependency, it keeps a test server's defaults. */
    private static final boolean IS_FROM_AGENT = OxkeeperMain.class.getResource("OxkeeperMain.class") == null;

    private volatile TestServer server;

    @Override
    public void start(QuorumPeerConfigBuilder builder) {
        start(builder::buildProperties);
    }

    void start(Callable<Properties> configuration) {
        Map<String, String> settings = JvmServers.inheritedSettings();
        // Twenty ticks, as with Curator's own server: tests wait for sessions to expire.
        settings.put("maxSessionTimeout", "-1");
        try (JaasFile jaas = new JaasFile()) {
            configuration.call().forEach((key, value) -> settings.put(key.toString(), value.toString()));
            settings.put("admin.enableServer", "false");
            if (IS_FROM_AGENT) {
                // Match the replaced connection factory, which would otherwise have started this server.
                jaas.addTo(settings);
                settings.putIfAbsent("maxClientCnxns", "60");
                if (!settings.containsKey("4lw.commands.whitelist")) {
                    settings.putIfAbsent("-Dzookeeper.4lw.commands.whitelist", "srvr");
                }
                if (settings.keySet().stream().noneMatch(key -> key.startsWith("server."))) {
                    settings.putIfAbsent("clientPortAddress", "0.0.0.0");
                }
            }
            server = JvmServers.start(settings);
        } catch (Exception error) {
            System.err.println("oxkeeper: cannot start Curator's test server: " + error.getMessage());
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

    /** Stops the server. Its data directory belongs to Curator, and is kept. */
    @Override
    public void close() {
        if (server != null) {
            server.close();
        }
    }
}
