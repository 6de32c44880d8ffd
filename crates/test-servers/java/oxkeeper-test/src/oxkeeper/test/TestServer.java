package oxkeeper.test;

/** A standalone test server. */
public final class TestServer extends Server implements AutoCloseable {
    /** Starts a server with the given settings, and waits until it accepts clients. */
    public TestServer(String... settings) {
        super(new Supervisor(1, settings), 1);
    }

    /**
     * Returns whether there is an Oxkeeper binary for this platform: in OXKEEPER_BIN, in this jar or in PATH.
     *
     * @return false if starting a server would fail because the platform is unsupported
     */
    public static boolean isAvailable() {
        return Program.isAvailable();
    }

    /** Stops the server, and deletes its temporary directory. */
    @Override
    public void close() {
        supervisor.close();
    }
}
