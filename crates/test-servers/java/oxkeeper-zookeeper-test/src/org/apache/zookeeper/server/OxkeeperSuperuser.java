package org.apache.zookeeper.server;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.IOException;
import java.security.MessageDigest;
import java.security.NoSuchAlgorithmException;
import java.util.Base64;
import java.util.Map;
import java.util.UUID;
import org.apache.zookeeper.KeeperException;
import org.apache.zookeeper.KeeperException.NoNodeException;
import org.apache.zookeeper.ZooKeeper;
import org.apache.zookeeper.client.ZKClientConfig;
import oxkeeper.test.TestServer;

/** The digest superuser of one server. Its password is random, and the server is given only the hash. */
final class OxkeeperSuperuser {
    interface Read<T> {
        T apply(ZooKeeper client) throws KeeperException, InterruptedException;
    }

    private static final String PREFIX = "-Dzookeeper.DigestAuthenticationProvider.";
    private static final String USER = "oxkeeper-fixture:";
    private static final int TIMEOUT_MS = 60_000;

    private final byte[] credentials = (USER + UUID.randomUUID()).getBytes(UTF_8);

    /** Adds this superuser to those that the test has configured. */
    void addTo(Map<String, String> settings) throws IOException {
        try {
            MessageDigest hash = MessageDigest.getInstance(settings.getOrDefault(PREFIX + "digestAlg", "SHA1"));
            String digest = USER + Base64.getEncoder().encodeToString(hash.digest(credentials));
            settings.merge(PREFIX + "superDigest", digest, (theirs, ours) -> theirs + "," + ours);
        } catch (NoSuchAlgorithmException error) {
            throw new IOException("oxkeeper: invalid " + PREFIX + "digestAlg: " + error.getMessage(), error);
        }
    }

    /** Reads in a session of its own, so that tests see no additional connection between reads. */
    <T> T read(TestServer server, String path, Read<T> read) throws NoNodeException {
        ZKClientConfig config = new ZKClientConfig();
        config.setProperty(ZKClientConfig.ENABLE_CLIENT_SASL_KEY, "false");
        config.setProperty(ZKClientConfig.SECURE_CLIENT, "false");
        try {
            ZooKeeper client = new ZooKeeper(server.getConnectString(), TIMEOUT_MS, event -> {}, config);
            try {
                client.addAuthInfo("digest", credentials);
                return read.apply(client);
            } finally {
                client.close();
            }
        } catch (NoNodeException missing) {
            throw missing;
        } catch (InterruptedException error) {
            Thread.currentThread().interrupt();
            throw new IllegalStateException("oxkeeper: interrupted while reading " + path, error);
        } catch (IOException | KeeperException error) {
            throw new IllegalStateException(
                "oxkeeper: ZKDatabase cannot read " + path + " from " + server + " as a digest superuser", error);
        }
    }
}
