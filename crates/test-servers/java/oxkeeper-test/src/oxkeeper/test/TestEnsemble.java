package oxkeeper.test;

import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Optional;

/** A test ensemble whose members can be stopped, killed and partitioned. */
public final class TestEnsemble implements AutoCloseable {
    private final Supervisor supervisor;
    private final List<Server> servers = new ArrayList<>();

    /** Starts {@code size} servers, and waits until all of them accept clients. */
    public TestEnsemble(int size, String... settings) {
        supervisor = new Supervisor(size, settings);
        for (int id = 1; id <= size; id++) {
            servers.add(new Server(supervisor, id));
        }
    }

    /** Returns the comma-separated client addresses of all members. */
    public String getConnectString() {
        return supervisor.connectString;
    }

    /** Returns the members, ordered by server ID. */
    public List<Server> getServers() {
        return Collections.unmodifiableList(servers);
    }

    /** Returns the leader. Throws if there is no quorum. */
    public Server leader() {
        return servers.get(Integer.parseInt(supervisor.ask("leader")) - 1);
    }

    /** Isolates the given servers from the others, replacing any earlier partition. */
    public void partition(Server... side) {
        StringBuilder command = new StringBuilder("partition");
        for (Server server : side) {
            if (!servers.contains(server)) {
                throw new IllegalArgumentException(server + " matches none of this ensemble's members");
            }
            command.append(' ').append(server.getId());
        }
        supervisor.ask(command.toString());
    }

    /** Removes the partition. */
    public void heal() {
        supervisor.ask("heal");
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
        servers.get(0).failAt(sessionId, n, fault, pathPrefix);
    }

    /** Returns the operation on which the session's fault fired, such as {@code delete /lock/x}, if it has. */
    public Optional<String> fired(long sessionId) {
        return servers.get(0).fired(sessionId);
    }

    /** Stops all servers, and deletes their temporary directory. */
    @Override
    public void close() {
        supervisor.close();
    }
}
