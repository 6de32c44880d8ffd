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

    /** Ends all servers, and removes their folder. */
    @Override
    public void close() {
        supervisor.close();
    }
}
