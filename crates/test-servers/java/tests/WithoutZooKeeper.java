import org.junit.platform.launcher.core.LauncherFactory;

/** Loads the JUnit Platform's listeners, as the tests of a module without ZooKeeper do. */
public final class WithoutZooKeeper {
    public static void main(String[] arguments) {
        LauncherFactory.create();
    }
}
