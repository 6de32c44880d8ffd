package oxkeeper.test.hook;

import java.io.DataInputStream;
import java.io.File;
import java.io.IOException;
import java.lang.instrument.Instrumentation;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import java.net.URISyntaxException;
import java.net.URL;
import java.net.URLClassLoader;
import java.security.ProtectionDomain;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.function.Predicate;
import java.util.jar.JarEntry;
import java.util.jar.JarFile;

/**
 * The classes that the agent defines in ZooKeeper's class loader. They are stored as resources, because the agent's
 * jar is on the system class path, where ZooKeeper may not be visible.
 */
final class BundledClasses {
    private static final String PREFIX = "META-INF/oxkeeper/";
    private static final String SUFFIX = ".classdata";

    private final Map<String, byte[]> classes = new TreeMap<>();
    private final Method defineClass;

    BundledClasses(Instrumentation instrumentation)
            throws IOException, URISyntaxException, ReflectiveOperationException {
        URL location = BundledClasses.class.getProtectionDomain().getCodeSource().getLocation();
        try (JarFile jar = new JarFile(new File(location.toURI()))) {
            for (JarEntry entry : Collections.list(jar.entries())) {
                String name = entry.getName();
                if (name.startsWith(PREFIX) && name.endsWith(SUFFIX)) {
                    byte[] bytes = new byte[(int) entry.getSize()];
                    new DataInputStream(jar.getInputStream(entry)).readFully(bytes);
                    classes.put(name.substring(PREFIX.length(), name.length() - SUFFIX.length()), bytes);
                }
            }
        }
        // A separate loader has its own module, so java.lang stays closed to the code under test.
        try (URLClassLoader isolated = new URLClassLoader(new URL[] {location}, null)) {
            Method open = isolated.loadClass(DefineClassAccess.class.getName())
                .getDeclaredMethod("open", Instrumentation.class);
            open.setAccessible(true);
            defineClass = (Method) open.invoke(null, instrumentation);
        }
    }

    byte[] get(String name) throws ClassNotFoundException {
        if (!classes.containsKey(name)) {
            throw new ClassNotFoundException(PREFIX + name + SUFFIX);
        }
        return classes.get(name);
    }

    /** Defines the selected classes, except those that the project has as a dependency. */
    void define(ClassLoader loader, ProtectionDomain domain, Predicate<String> selected)
            throws ReflectiveOperationException {
        List<String> pending = new ArrayList<>(classes.keySet());
        pending.removeIf(name -> !selected.test(name) || loader.getResource(name + ".class") != null);
        // A class can be defined only after its supertypes, which may take several passes.
        int before;
        do {
            before = pending.size();
            for (String name : new ArrayList<>(pending)) {
                if (tryDefine(loader, domain, classes.get(name))) {
                    pending.remove(name);
                }
            }
        } while (pending.size() < before);
    }

    /** Returns false if the class is already defined, or if a supertype, such as one of JUnit's, is missing. */
    private boolean tryDefine(ClassLoader loader, ProtectionDomain domain, byte[] bytes)
            throws ReflectiveOperationException {
        try {
            defineClass.invoke(loader, null, bytes, 0, bytes.length, domain);
            return true;
        } catch (InvocationTargetException error) {
            if (error.getCause() instanceof LinkageError) {
                return false;
            }
            throw error;
        }
    }
}
