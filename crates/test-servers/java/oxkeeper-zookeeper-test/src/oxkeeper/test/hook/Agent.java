package oxkeeper.test.hook;

import java.io.IOException;
import java.lang.instrument.ClassFileTransformer;
import java.lang.instrument.Instrumentation;
import java.net.URISyntaxException;
import java.security.ProtectionDomain;
import java.util.Arrays;
import java.util.List;

/**
 * A Java agent that makes ZooKeeper's and Curator's test fixtures start Oxkeeper, regardless of the class path order.
 * It has no effect until the JVM loads one of the replaced classes.
 */
public final class Agent implements ClassFileTransformer {
    private static final List<String> REPLACED = Arrays.asList(
        "org/apache/curator/test/ZooKeeperServerEmbeddedAdapter",
        "org/apache/zookeeper/server/NIOServerCnxnFactory",
        "org/apache/zookeeper/server/NettyServerCnxnFactory",
        "org/apache/zookeeper/server/admin/AdminServerFactory");

    private final Instrumentation instrumentation;

    private Agent(Instrumentation instrumentation) {
        this.instrumentation = instrumentation;
    }

    public static void premain(String options, Instrumentation instrumentation) {
        if (options != null && !options.isEmpty()) {
            // An exception here would abort the JVM.
            System.err.println("oxkeeper: ignoring '" + options + "', because the agent takes no options");
        }
        instrumentation.addTransformer(new Agent(instrumentation));
    }

    @Override
    public byte[] transform(ClassLoader loader, String name, Class<?> old, ProtectionDomain domain, byte[] bytes) {
        if (name == null || old != null) {
            return null;
        }
        if (name.endsWith("/zookeeper/server/ServerCnxnFactory") && !name.startsWith("org/apache/zookeeper/")) {
            return refuse("cannot replace the shaded server " + name + "; use the unshaded artifact");
        }
        if (!REPLACED.contains(name)) {
            return null;
        }
        try {
            BundledClasses classes = new BundledClasses(instrumentation);
            classes.define(loader, domain, helper -> isHelperOf(name, helper));
            return classes.get(name);
        } catch (IOException | URISyntaxException | ReflectiveOperationException | RuntimeException error) {
            return refuse("cannot replace " + name + ": " + (error.getCause() == null ? error : error.getCause()));
        }
    }

    private static boolean isHelperOf(String replaced, String name) {
        String directory = replaced.substring(0, replaced.lastIndexOf('/'));
        return name.startsWith("oxkeeper/") || name.startsWith(directory + "/Oxkeeper");
    }

    /** Returns an invalid class file. After an exception, the JVM would silently load Apache's class. */
    private static byte[] refuse(String reason) {
        System.err.println("oxkeeper: " + reason);
        return new byte[1];
    }
}
