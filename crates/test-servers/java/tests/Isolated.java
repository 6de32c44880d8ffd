import java.io.File;
import java.net.URL;
import java.net.URLClassLoader;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;

/** Runs AgentScenario with a directory's jars, in a loader that cannot see the class path, as some test runners do. */
public final class Isolated {
    public static void main(String[] arguments) throws Exception {
        List<URL> path = new ArrayList<>(List.of(new File("classes").toURI().toURL()));
        for (File jar : new File(arguments[0]).listFiles()) {
            path.add(jar.toURI().toURL());
        }
        ClassLoader loader = new URLClassLoader(path.toArray(new URL[0]), ClassLoader.getPlatformClassLoader());
        Thread.currentThread().setContextClassLoader(loader);
        Object names = Arrays.copyOfRange(arguments, 1, arguments.length);
        loader.loadClass("AgentScenario").getMethod("main", String[].class).invoke(null, names);
    }
}
