package oxkeeper.test.internal;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Map;
import javax.security.auth.login.AppConfigurationEntry;
import javax.security.auth.login.Configuration;

/** A private copy of the JVM's JAAS server section, which tests may set in code or build from properties. */
public final class JaasFile implements AutoCloseable {
    private static final String SETTING = "-Djava.security.auth.login.config";

    private Path file;

    /** Writes the file, and adds its path to the settings. */
    public void addTo(Map<String, String> settings) throws IOException {
        String section = System.getProperty("zookeeper.sasl.serverconfig", "Server");
        AppConfigurationEntry[] modules;
        try {
            modules = Configuration.getConfiguration().getAppConfigurationEntry(section);
        } catch (SecurityException unreadable) {
            // The server gets the original file, if there is one, and reports what is wrong with it.
            return;
        }
        if (modules == null) {
            settings.remove(SETTING);
            settings.remove("-Dzookeeper.sasl.serverconfig");
            return;
        }
        StringBuilder text = new StringBuilder(quote(section)).append(" {\n");
        for (AppConfigurationEntry module : modules) {
            String flag = module.getControlFlag().toString().replaceAll(".*\\W", "");
            text.append(module.getLoginModuleName()).append(' ').append(flag);
            module.getOptions().forEach((key, value) -> text.append(' ' + quote(key) + '=' + quote(value)));
            text.append(";\n");
        }
        // Only the owner can read a temporary file.
        file = Files.createTempFile("oxkeeper-jaas-", ".conf");
        Files.write(file, text.append("};\n").toString().getBytes(UTF_8));
        settings.put(SETTING, file.toString());
    }

    private static String quote(Object value) {
        return "\"" + String.valueOf(value).replace("\\", "\\\\").replace("\"", "\\\"").replace("\n", "\\n") + "\"";
    }

    @Override
    public void close() throws IOException {
        if (file != null) {
            Files.deleteIfExists(file);
        }
    }
}
