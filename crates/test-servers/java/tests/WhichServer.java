import static org.apache.zookeeper.client.FourLetterWordMain.send4LetterWord;

import org.apache.curator.test.TestingServer;
import org.junit.platform.launcher.core.LauncherFactory;

/** Loads the JUnit Platform's listeners, and prints the status of a TestingServer after a restart. */
public final class WhichServer {
    public static void main(String[] arguments) throws Exception {
        LauncherFactory.create();
        try (TestingServer server = new TestingServer(Integer.parseInt(arguments[0]))) {
            server.restart();
            System.out.println(send4LetterWord("127.0.0.1", server.getPort(), "srvr", false, 60_000));
        }
        // Apache ZooKeeper may leave threads running.
        System.exit(0);
    }
}
