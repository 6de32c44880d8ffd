package oxkeeper.test;

import java.util.ArrayList;
import java.util.Collections;
import java.util.List;

/** Several servers that serve as one. */
public final class TestEnsemble implements AutoCloseable {
    private final Supervisor supervisor;
    private final List<Server> servers = new ArrayList<>();

    /** Starts {@code size} servers, and returns when all serve. */
    public TestEnsemble(int size, String... settings) {
        supervisor = new Supervisor(size, settings);
        for (int id = 1; id <= size; id++) {
            servers.add(new Server(supervisor, id));
        }
    }

    /** The addresses of all servers. */
    public String getConnectString() {
        return supervisor.connectString;
    }

    /** The members, in the order of their ids. */
    public List<Server> getServers() {
        return Collections.unmodifiableList(servers);
    }

    /** The server that leads. Throws if there is no quorum. */
    public Server leader() {
        return servers.get(Integer.parseInt(supervisor.ask("leader")) - 1);
    }

    /** Cuts these servers off from the others, in place of an earlier partition. */
    public void partition(Server... side) {
        StringBuilder command = new StringBuilder("partition");
        for (Server server : side) {
            if (!servers.contains(server)) {
                throw new IllegalArgumentException(server + " is none of this ensemble's servers");
            }
            command.append(' ').append(server.getId());
        }
        supervisor.ask(command.toString());
    }

    /** Ends the partition. */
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

    /** Ends all servers, and removes their folder. */
    @Override
    public void close() {
        supervisor.close();
    }
}
