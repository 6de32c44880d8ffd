package org.apache.curator.test;

import java.util.concurrent.atomic.AtomicBoolean;
import org.apache.zookeeper.server.NIOServerCnxnFactory;

/** Reports that Curator will start Apache ZooKeeper. */
final class OxkeeperFallback {
    private static final String PROPERTY = "oxkeeper.required";
    private static final AtomicBoolean WARNED = new AtomicBoolean();

    private OxkeeperFallback() {}

    /** Returns false if the agent or oxkeeper-zookeeper-test has replaced Apache's server. */
    static boolean isPossible() {
        try {
            return !NIOServerCnxnFactory.class.getSuperclass().getSimpleName().equals("OxkeeperCnxnFactory");
        } catch (NoClassDefFoundError missing) {
            // A module can inherit this adapter and exclude ZooKeeper.
            return true;
        }
    }

    /** Prints a warning once, or throws if Oxkeeper is required. */
    static void report(String reason) {
        String required = System.getProperty(PROPERTY, "false");
        if (!required.equalsIgnoreCase("false")) {
            String message = "oxkeeper-curator-test: " + reason + ", and -D" + PROPERTY + "=" + required + " is set";
            System.err.println(message);
            throw new IllegalStateException(message);
        }
        if (!WARNED.getAndSet(true)) {
            System.err.println("oxkeeper-curator-test: " + reason + "; using Apache ZooKeeper's server instead");
        }
    }
}
