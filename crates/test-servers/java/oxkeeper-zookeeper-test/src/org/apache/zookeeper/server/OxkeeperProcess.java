package org.apache.zookeeper.server;

import static org.apache.zookeeper.server.OxkeeperRefusal.unsupported;

import java.io.File;
import java.io.IOException;
import java.net.InetAddress;
import java.util.Map;
import java.util.Set;
import java.util.StringJoiner;
import java.util.TreeMap;
import java.util.function.Consumer;
import org.apache.zookeeper.KeeperException.NoNodeException;
import org.apache.zookeeper.server.command.FourLetterCommands;
import org.apache.zookeeper.server.persistence.FileTxnSnapLog;
import oxkeeper.test.TestServer;
import oxkeeper.test.internal.JaasFile;
import oxkeeper.test.internal.JvmServers;

/** The Oxkeeper process that runs in place of one ZooKeeperServer, with its settings and directories. */
final class OxkeeperProcess {
    /** Is notified of each server, so that the application suites can count its requests. */
    interface Observer {
        default void onStarted(TestServer server) {}

        default void onStopping(TestServer server) {}
    }

    static volatile Observer observer = new Observer() {};

    private final ZooKeeperServer replaced;
    private final Map<String, String> settings = JvmServers.inheritedSettings();
    private final OxkeeperSuperuser superuser = new OxkeeperSuperuser();
    private TestServer server;

    OxkeeperProcess(ZooKeeperServer replaced) throws IOException {
        this.replaced = replaced;
        FileTxnSnapLog files = replaced.getTxnLogFactory();
        if (files == null) {
            throw unsupported("a ZooKeeperServer without a FileTxnSnapLog");
        }
        settings.put("dataDir", directory(files, "snapDir"));
        settings.put("dataLogDir", directory(files, "dataDir"));
        settings.putAll(timeouts());
        // A test server would allow every word, and fixtures listen on all interfaces.
        settings.putIfAbsent("-Dzookeeper.4lw.commands.whitelist", cachedWhitelist());
        superuser.addTo(settings);
    }

    /**
     * Returns the default whitelist and the words that ZooKeeper has cached, after which Solr clears the property.
     * Calling isEnabled instead would fill the cache, and hide later changes to the property.
     */
    private static String cachedWhitelist() {
        StringJoiner words = new StringJoiner(",").add("srvr");
        synchronized (FourLetterCommands.class) {
            Set<?> cached = (Set<?>) OxkeeperFields.get(FourLetterCommands.class, null, "whiteListedCommands");
            cached.stream().map(String::valueOf).filter(word -> word.length() == 4).forEach(words::add);
        }
        return words.toString();
    }

    private static String directory(FileTxnSnapLog files, String field) {
        // The field names the subdirectory version-2.
        return ((File) OxkeeperFields.get(FileTxnSnapLog.class, files, field)).getAbsoluteFile().getParent();
    }

    private Map<String, String> timeouts() {
        Map<String, String> timeouts = new TreeMap<>();
        timeouts.put("tickTime", String.valueOf(replaced.getTickTime()));
        timeouts.put("minSessionTimeout", String.valueOf(replaced.getMinSessionTimeout()));
        timeouts.put("maxSessionTimeout", String.valueOf(replaced.getMaxSessionTimeout()));
        return timeouts;
    }

    /** Reports setters that had no effect. They only assign fields, so the calls cannot be intercepted. */
    void requireUnchangedTimeouts() {
        timeouts().forEach((key, value) -> {
            if (!value.equals(settings.get(key))) {
                throw unsupported("setting ZooKeeperServer." + key + " after startup");
            }
        });
    }

    /** Starts the process on the factory's port. A second factory restarts it with both ports. */
    synchronized void listen(ServerCnxnFactory factory) throws IOException {
        String key = factory.isSecure() ? "secureClientPort" : "clientPort";
        InetAddress host = factory.getLocalAddress().getAddress();
        settings.put(key, String.valueOf(factory.getLocalPort()));
        settings.put(key + "Address", host.isAnyLocalAddress() ? "0.0.0.0" : host.getHostAddress());
        settings.put("maxClientCnxns", String.valueOf(Math.max(0, factory.getMaxClientCnxnsPerHost())));
        settings.put("clientPortListenBacklog", String.valueOf(factory.getSocketListenBacklog()));
        stop();
        try (JaasFile jaas = new JaasFile()) {
            jaas.addTo(settings);
            server = JvmServers.start(settings);
        } catch (IOException | IllegalStateException | SecurityException error) {
            String message = "oxkeeper: cannot start on " + factory.getLocalAddress() + ": " + error.getMessage();
            System.err.println(message);
            throw new IOException(message, error);
        }
        observer.onStarted(server);
    }

    /** Stops the process, and returns whether it was running. Its data directories are kept. */
    synchronized boolean stop() {
        if (server == null) {
            return false;
        }
        try (TestServer stopping = server) {
            server = null;
            observer.onStopping(stopping);
        }
        return true;
    }

    synchronized void expire(long sessionId) {
        applyToSession(running -> running.expireSession(sessionId));
    }

    synchronized boolean disconnect(long sessionId) {
        return server != null && applyToSession(running -> running.disconnect(sessionId));
    }

    /** Returns false for an unknown session, which is not an error in ZooKeeper's API. */
    private boolean applyToSession(Consumer<TestServer> fault) {
        try {
            fault.accept(running());
            return true;
        } catch (IllegalStateException error) {
            if (error.getMessage().matches("session \\S+ does not exist|invalid session .*")) {
                return false;
            }
            throw error;
        }
    }

    synchronized void disconnectAll() {
        if (server != null) {
            server.disconnectAll();
        }
    }

    synchronized int countConnections() {
        // The query's own connection is not counted.
        return server == null ? 0 : Integer.parseInt(status("Connections")) - 1;
    }

    synchronized String status(String field) {
        return JvmServers.status(running(), field);
    }

    synchronized <T> T read(String path, OxkeeperSuperuser.Read<T> read) throws NoNodeException {
        return superuser.read(running(), path, read);
    }

    private TestServer running() {
        if (server == null) {
            throw unsupported("using a ZooKeeperServer after shutdown");
        }
        return server;
    }
}
