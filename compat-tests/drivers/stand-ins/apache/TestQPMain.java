package org.apache.zookeeper.server.quorum;

import java.io.IOException;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;

/**
 * Replaces the nested class with which Apache's tests run a member in their own JVM. This one starts a process
 * with the java in PATH, which may be a stand-in, and the class path in ZOOKEEPER_CLASSPATH.
 */
class QuorumPeerTestBase$TestQPMain extends QuorumPeerMain {
    private Process server;
    private boolean isShutDown;

    /** Returns when the server has exited, as the original does. */
    @Override
    protected void initializeAndRun(String[] arguments) throws IOException {
        synchronized (this) {
            if (isShutDown) {
                return;
            }
            Path config = Path.of(arguments[0]);
            ExternalPeer peer = new ExternalPeer(config);
            // Embedded members share these settings through static fields, and the tests rely on that.
            if (peer.inherit("reconfigEnabled", QuorumPeerConfig.isReconfigEnabled())) {
                QuorumPeerConfig.setReconfigEnabled(true);
            }
            peer.inherit("standaloneEnabled", QuorumPeerConfig.isStandaloneEnabled());
            quorumPeer = peer;
            server = new ProcessBuilder(command(config)).inheritIO().start();
        }
        server.onExit().join();
    }

    public synchronized void shutdown() {
        isShutDown = true;
        if (server != null) {
            server.destroy();
            server.onExit().join();
        }
    }

    private static List<String> command(Path config) {
        List<String> command = new ArrayList<>(List.of("java", "-cp", System.getenv("ZOOKEEPER_CLASSPATH")));
        for (String name : System.getProperties().stringPropertyNames()) {
            if (name.startsWith("zookeeper.")) {
                command.add("-D" + name + "=" + System.getProperty(name));
            }
        }
        command.addAll(List.of(QuorumPeerMain.class.getName(), config.toString()));
        return command;
    }
}
