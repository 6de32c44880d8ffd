package oxkeeper.test.internal;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.BufferedReader;
import java.io.FileOutputStream;
import java.io.IOException;
import java.io.InputStreamReader;
import java.io.OutputStream;
import java.io.UncheckedIOException;
import java.net.Socket;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.TreeMap;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import oxkeeper.test.TestServer;

/** Starts the servers that replace in-JVM ones. Shared by Oxkeeper's adapters, and not a public API. */
public final class JvmServers {
    /** The system properties that a server in this JVM would read. */
    private static final Pattern SERVER_PROPERTY = Pattern.compile(
        "(zookeeper|znode|jute|readonlymode|fsync|(java|sun)\\.security\\.krb5|com\\.sun\\.net\\.ssl)\\..*"
            + "|java\\.security\\.auth\\.login\\.config|java\\.net\\.preferIPv4Stack|javax\\.net\\.ssl\\.trustStore");
    private static final Pattern SECRET = Pattern.compile("(?:-Dzookeeper\\.)?(\\w.*(?:[pP]assword|superDigest))");
    private static final int TIMEOUT_MS = 60_000;
    private static final AtomicBoolean ANNOUNCED = new AtomicBoolean();

    private JvmServers() {}

    /** Returns this JVM's server properties, with keys of the form {@code -Dname}. */
    public static Map<String, String> inheritedSettings() {
        Map<String, String> settings = new TreeMap<>();
        for (String name : System.getProperties().stringPropertyNames()) {
            // Another thread may have cleared the property.
            String value = System.getProperty(name);
            if (value != null && SERVER_PROPERTY.matcher(name).matches()) {
                settings.put("-D" + name, value);
            }
        }
        return settings;
    }

    /** Starts a server, records it in OXKEEPER_REPORT, and reports this JVM's first one on standard error. */
    public static TestServer start(Map<String, String> settings) throws IOException {
        List<String> arguments = new ArrayList<>();
        Properties secrets = new Properties();
        settings.forEach((key, value) -> {
            Matcher secret = SECRET.matcher(key);
            if (secret.matches()) {
                secrets.put(secret.group(1), value);
            } else {
                arguments.add(key + "=" + value);
            }
        });
        TestServer server = start(arguments, secrets);
        appendToReport(server);
        if (!ANNOUNCED.getAndSet(true)) {
            System.err.println(
                "oxkeeper: started Oxkeeper instead of Apache ZooKeeper on " + server.getConnectString());
        }
        return server;
    }

    /** Appends a line with a single write, because parallel forks share the file. Closes the server on failure. */
    private static void appendToReport(TestServer server) throws IOException {
        String report = System.getenv("OXKEEPER_REPORT");
        if (report == null || report.isEmpty()) {
            return;
        }
        try (OutputStream output = new FileOutputStream(report, true)) {
            String line = "started Oxkeeper on " + server.getConnectString() + " in " + System.getProperty("user.dir");
            output.write((line + "\n").getBytes(UTF_8));
        } catch (IOException | SecurityException error) {
            server.close();
            throw new IOException("cannot write to OXKEEPER_REPORT: " + error.getMessage(), error);
        }
    }

    /** Passes secrets in a file that only this user can read, because command lines are public. */
    private static TestServer start(List<String> arguments, Properties secrets) throws IOException {
        if (secrets.isEmpty()) {
            return new TestServer(arguments.toArray(new String[0]));
        }
        Path file = Files.createTempFile("oxkeeper-settings-", ".cfg");
        try (OutputStream output = Files.newOutputStream(file)) {
            secrets.store(output, null);
            arguments.add("--settings-file=" + file);
            return new TestServer(arguments.toArray(new String[0]));
        } finally {
            Files.delete(file);
        }
    }

    /** Returns a field of the server's response to {@code srvr}, such as "Zxid". */
    public static String status(TestServer server, String field) {
        try (Socket socket = new Socket("127.0.0.1", server.getPort())) {
            socket.setSoTimeout(TIMEOUT_MS);
            socket.getOutputStream().write("srvr".getBytes(UTF_8));
            return new BufferedReader(new InputStreamReader(socket.getInputStream(), UTF_8)).lines()
                .filter(line -> line.startsWith(field + ": "))
                .findFirst()
                .orElseThrow(() -> new IOException("the response to srvr has no such field"))
                .substring(field.length() + 2);
        } catch (IOException error) {
            throw new UncheckedIOException("cannot read '" + field + "' from " + server, error);
        }
    }
}
