package org.apache.zookeeper.server;

/** Reports calls that need a server inside the JVM. */
final class OxkeeperRefusal {
    private OxkeeperRefusal() {}

    /** Returns the exception to throw. Also prints it, because fixtures often discard their threads' exceptions. */
    static UnsupportedOperationException unsupported(String call) {
        String message = "oxkeeper: " + call + " is not supported, because the server is a separate process";
        System.err.println(message);
        return new UnsupportedOperationException(message);
    }
}
