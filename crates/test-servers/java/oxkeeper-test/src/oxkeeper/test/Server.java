package oxkeeper.test;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Paths;

/** A {@link TestServer}, or a member of a {@link TestEnsemble}. */
public class Server {
    final Supervisor supervisor;
    private final int id;

    Server(Supervisor supervisor, int id) {
        this.supervisor = supervisor;
        this.id = id;
    }

    /** As in myid, from 1. */
    public int getId() {
        return id;
    }

    /** Where clients connect, as host:port. */
    public String getConnectString() {
        return supervisor.connectString.split(",")[id - 1];
    }

    /** The port for clients. */
    public int getPort() {
        return Integer.parseInt(getConnectString().split(":")[1]);
    }

    /** Ends it by SIGTERM. It keeps its port and its data. */
    public void stop() {
        supervisor.ask("stop " + id);
    }

    /** Ends it by SIGKILL. It keeps its port and its data. */
    public void kill() {
        supervisor.ask("kill " + id);
    }

    /** Starts it again, after stopping it if it runs. */
    public void restart() {
        supervisor.ask("restart " + id);
    }

    /** What it has logged so far. */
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
