package oxkeeper.test.hook;

import java.io.DataInputStream;
import java.io.File;
import java.lang.instrument.ClassFileTransformer;
import java.lang.instrument.Instrumentation;
import java.net.URL;
import java.security.ProtectionDomain;
import java.util.HashMap;
import java.util.Map;
import java.util.jar.JarEntry;
import java.util.jar.JarFile;

/** Loads this jar's replacements for ZooKeeper's classes, regardless of the class path order. */
public final class Agent implements ClassFileTransformer {
    private static final String FACTORY = "org/apache/zookeeper/server/NIOServerCnxnFactory";
    private static final String[] REPLACED = {
        FACTORY,
        "org/apache/zookeeper/server/NettyServerCnxnFactory",
        "org/apache/zookeeper/server/admin/AdminServerFactory",
    };

    private final Map<String, byte[]> replacements = new HashMap<>();

    private Agent() {}

    public static void premain(String options, Instrumentation instrumentation) throws Exception {
        if (options != null && !options.isEmpty()) {
            throw new IllegalArgumentException("oxkeeper: the agent takes no options, but got '" + options + "'");
        }
        Agent agent = new Agent();
        URL location = Agent.class.getProtectionDomain().getCodeSource().getLocation();
        try (JarFile jar = new JarFile(new File(location.toURI()))) {
            for (String name : REPLACED) {
                JarEntry entry = jar.getJarEntry(name + ".class");
                byte[] bytes = new byte[(int) entry.getSize()];
                new DataInputStream(jar.getInputStream(entry)).readFully(bytes);
                agent.replacements.put(name, bytes);
            }
        }
        instrumentation.addTransformer(agent);
    }

    @Override
    public byte[] transform(ClassLoader loader, String name, Class<?> old, ProtectionDomain domain, byte[] bytes) {
        if (name == null || old != null) {
            return null;
        }
        if (name.endsWith("/zookeeper/server/ServerCnxnFactory") && !name.startsWith("org/apache/zookeeper/")) {
            System.err.println("oxkeeper: cannot replace the shaded server " + name + "; use the unshaded artifact");
            // The JVM ignores a transformer's exceptions, but refuses a class with the wrong name.
            return replacements.get(FACTORY);
        }
        return replacements.get(name);
    }
}
