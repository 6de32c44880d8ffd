import static org.apache.zookeeper.client.FourLetterWordMain.send4LetterWord;
import static org.junit.Assert.assertTrue;

import org.apache.curator.test.TestingServer;
import org.junit.Test;

public class ServerTest {
    @Test
    public void serverIsOxkeeper() throws Exception {
        try (TestingServer server = new TestingServer(0)) {
            String response = send4LetterWord("127.0.0.1", server.getPort(), "srvr", false, 60_000);
            assertTrue(response, response.contains("oxkeeper"));
        }
    }
}
