package oxkeeper.test.hook;

import org.junit.platform.launcher.TestExecutionListener;

/** Fails a JUnit Platform run in which fixtures would start Apache ZooKeeper. */
public final class ClassPathCheck implements TestExecutionListener {
    /** Performs the check, because JUnit only logs the exceptions of a listener's methods. */
    public ClassPathCheck() {
        Class<?> factory;
        try {
            load("ServerCnxn$DisconnectReason");
            factory = load("NIOServerCnxnFactory");
        } catch (ClassNotFoundException error) {
            throw failure("oxkeeper-zookeeper-test needs org.apache.zookeeper:zookeeper 3.6 or later");
        }
        if (!factory.getSuperclass().getSimpleName().equals("OxkeeperCnxnFactory")) {
            throw failure(
                "the tests would run on Apache ZooKeeper, because "
                    + factory.getProtectionDomain().getCodeSource().getLocation()
                    + " precedes oxkeeper-zookeeper-test on the class path; "
                    + "declare oxkeeper-zookeeper-test first, or pass its jar to -javaagent");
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
