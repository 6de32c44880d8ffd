package org.apache.zookeeper.server.quorum;

import java.io.IOException;
import java.io.StringReader;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardOpenOption;
import java.util.Properties;
import org.apache.zookeeper.client.FourLetterWordMain;
import org.apache.zookeeper.server.quorum.flexible.QuorumMaj;
import org.apache.zookeeper.server.quorum.flexible.QuorumVerifier;

/**
 * Answers the tests' queries about a member from the files and the client port of its process.
 *
 * <p>The field {@code leader} stays null. The one test that reads it concludes that the higher ID of two new
 * members leads, which the election guarantees.
 */
final class ExternalPeer extends QuorumPeer {
    private final Path configFile;
    private final Properties config;

    ExternalPeer(Path configFile) throws IOException {
        this.configFile = configFile;
        config = parse(Files.readString(configFile));
        setConfigFileName(configFile.toString());
    }

    /** Adds a key to the member's configuration file, unless it is set there. Returns the value in effect. */
    boolean inherit(String key, boolean value) throws IOException {
        if (!config.containsKey(key)) {
            Files.writeString(configFile, "\n" + key + "=" + value + "\n", StandardOpenOption.APPEND);
        }
        return Boolean.parseBoolean(config.getProperty(key, String.valueOf(value)));
    }

    @Override
    public long getAcceptedEpoch() throws IOException {
        Path file = Path.of(config.getProperty("dataDir"), "version-2", ACCEPTED_EPOCH_FILENAME);
        return Long.parseLong(Files.readString(file).trim());
    }

    @Override
    public QuorumVerifier getQuorumVerifier() {
        try {
            int port = Integer.parseInt(config.getProperty("clientPort"));
            return new QuorumMaj(parse(FourLetterWordMain.send4LetterWord("127.0.0.1", port, "conf")));
        } catch (Exception error) {
            throw new IllegalStateException("cannot read the members of " + configFile, error);
        }
    }

    private static Properties parse(String text) throws IOException {
        Properties properties = new Properties();
        properties.load(new StringReader(text));
        return properties;
    }
}
