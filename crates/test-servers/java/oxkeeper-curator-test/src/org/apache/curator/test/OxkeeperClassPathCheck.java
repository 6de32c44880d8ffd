package org.apache.curator.test;

import java.util.Arrays;
import org.junit.platform.launcher.TestExecutionListener;

/** Reports a JUnit Platform run in which Curator would not load the adapter. */
public final class OxkeeperClassPathCheck implements TestExecutionListener {
    private static final ClassLoader LOADER = OxkeeperClassPathCheck.class.getClassLoader();

    /** Performs the check, because JUnit only logs the exceptions of a listener's methods. */
    public OxkeeperClassPathCheck() {
        if (!OxkeeperFallback.isPossible()) {
            return;
        }
        if (Arrays.stream(ZooKeeperMainFace.class.getMethods()).noneMatch(method -> method.getName().equals("start"))) {
            OxkeeperFallback.report("curator-test before 5.4 needs oxkeeper-zookeeper-test");
        } else if (LOADER.getResource("org/apache/zookeeper/server/embedded/ZooKeeperServerEmbedded.class") == null) {
            OxkeeperFallback.report("ZooKeeper before 3.7 needs oxkeeper-zookeeper-test");
        } else if (!location(ZooKeeperServerEmbeddedAdapter.class).equals(location(OxkeeperFallback.class))) {
            OxkeeperFallback.report(
                location(ZooKeeperServerEmbeddedAdapter.class) + " precedes the adapter on the class path");
        }
    }

    private static String location(Class<?> type) {
        return type.getProtectionDomain().getCodeSource().getLocation().toString();
    }
}
