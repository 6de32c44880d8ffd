package oxkeeper.test.internal;

/**
 * Prevents binding a port while a server process is being spawned. Until {@code ProcessBuilder.start} returns, the
 * child holds this JVM's listening sockets, including those that another thread has just closed.
 */
public final class SpawnLock {
    /** A JDK class, so that copies of this library in different class loaders share the lock. */
    public static final Object MONITOR = ProcessBuilder.class;

    private SpawnLock() {}
}
