package oxkeeper.test;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Paths;
import java.util.Optional;

/** A {@link TestServer}, or a member of a {@link TestEnsemble}. */
public class Server {
    final Supervisor supervisor;
    private final int id;

    Server(Supervisor supervisor, int id) {
        this.supervisor = supervisor;
        this.id = id;
    }

    /** Returns the server ID, as in myid. The first is 1. */
    public int getId() {
        return id;
    }

    /** Returns the client address, as host:port. */
    public String getConnectString() {
        return supervisor.connectString.split(",")[id - 1];
    }

    /** Returns the client port. */
    public int getPort() {
        return Integer.parseInt(getConnectString().split(":")[1]);
    }

    /** Stops the server with SIGTERM. It keeps its port and its data. */
    public void stop() {
        supervisor.ask("stop " + id);
    }

    /** Kills the server with SIGKILL. It keeps its port and its data. */
    public void kill() {
        supervisor.ask("kill " + id);
    }

    /** Starts the server, stopping it first if it is running. */
    public void restart() {
        supervisor.ask("restart " + id);
    }

    /** Freezes the server with SIGSTOP. Its connections stay open. Does not wait for an election. */
    public void pause() {
        supervisor.ask("pause " + id);
    }

    /** Resumes a paused server. */
    public void resume() {
        supervisor.ask("resume " + id);
    }

    /** Closes the connections of all sessions on this server. The clients can reconnect. */
    public void disconnectAll() {
        supervisor.ask("disconnect-all " + id);
    }

    /** Expires a session, and waits until its ephemeral znodes are deleted. Throws if it does not exist. */
    public void expireSession(long sessionId) {
        supervisor.ask("expire " + sessionId);
    }

    /** Closes a session's connection, on any member. The client can reconnect. Throws if the session does not exist. */
    public void disconnect(long sessionId) {
        supervisor.ask("disconnect " + sessionId);
    }

    /** Closes a session's connection, and makes all members refuse the session until {@link #restore}. */
    public void cutOff(long sessionId) {
        supervisor.ask("cut-off " + sessionId);
    }

    /** Lets a client reconnect after {@link #cutOff}. Its session may have expired in the meantime. */
    public void restore(long sessionId) {
        supervisor.ask("restore " + sessionId);
    }

    /** Sets a fault at the session's {@code n}th request from now, on any member. */
    public void failAt(long sessionId, int n, Fault fault) {
        failAt(sessionId, n, fault, "");
    }

    /** Sets a fault at the session's {@code n}th request from now that has this path prefix, on any member. */
    public void failAt(long sessionId, int n, Fault fault, String pathPrefix) {
        String point = n + " " + fault.commandWord();
        supervisor.ask("fail-at " + sessionId + " " + point + " " + Fault.checkPrefix(pathPrefix));
    }

    /** Returns the operation on which the session's fault fired, such as {@code delete /lock/x}, if it has. */
    public Optional<String> fired(long sessionId) {
        return Optional.of(supervisor.ask("fired " + sessionId)).filter(operation -> !operation.isEmpty());
    }

    /** Returns the server's log. */
    public String log() {
        try {
            return new String(Files.readAllBytes(Paths.get(supervisor.ask("log " + id))), UTF_8);
        } catch (IOException error) {
            throw new IllegalStateException("cannot read the log of " + this, error);
        }
    }

    @Override
    public String toString() {
        return "server " + id + " at " + getConnectString();
    }
}
