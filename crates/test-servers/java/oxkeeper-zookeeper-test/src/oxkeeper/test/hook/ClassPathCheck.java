package oxkeeper.test.hook;

import org.junit.platform.launcher.TestExecutionListener;

/** Fails a JUnit Platform run in which fixtures would start Apache ZooKeeper. */
public final class ClassPathCheck implements TestExecutionListener {
    /** Performs the check, because JUnit only logs the exceptions of a listener's methods. */
    public ClassPathCheck() {
        Class<?> factory;
        try {
            load("ServerCnxnFactory");
            factory = load("NIOServerCnxnFactory");
        } catch (ClassNotFoundException withoutZooKeeper) {
            return;
        }
        if (!factory.getSuperclass().getSimpleName().equals("OxkeeperCnxnFactory")) {
            throw failure(
                "the tests would run on Apache ZooKeeper, because "
                    + factory.getProtectionDomain().getCodeSource().getLocation()
                    + " precedes oxkeeper-zookeeper-test on the class path; "
                    + "pass its jar to -javaagent, or declare it first in this module's POM rather than in a parent");
        }
    }

    private static Class<?> load(String name) throws ClassNotFoundException {
        return Class.forName("org.apache.zookeeper.server." + name, false, ClassPathCheck.class.getClassLoader());
    }

    /** Also prints the message, because build tools may show only the ServiceConfigurationError that wraps it. */
    private static IllegalStateException failure(String message) {
        System.err.println("oxkeeper: " + message);
        return new IllegalStateException("oxkeeper: " + message);
    }
}
