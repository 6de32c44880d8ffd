package oxkeeper.test;

import java.io.File;
import java.io.IOException;
import java.io.InputStream;
import java.net.URL;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.Paths;
import java.nio.file.StandardCopyOption;
import java.nio.file.attribute.PosixFilePermissions;
import java.util.Scanner;

/** Finds the program: where OXKEEPER_BIN says, or in this jar, or in PATH. */
final class Program {
    private static String found;

    private Program() {}

    static synchronized String path() {
        if (found == null) {
            String named = System.getenv().getOrDefault("OXKEEPER_BIN", "");
            found = named.isEmpty() ? carried() : named;
        }
        return found;
    }

    /** Returns whether a binary is configured, bundled for this platform, or installed. */
    static boolean isAvailable() {
        return !System.getenv().getOrDefault("OXKEEPER_BIN", "").isEmpty()
            || find(resourceName() + ".id") != null
            || isInPath();
    }

    private static boolean isInPath() {
        for (String directory : System.getenv().getOrDefault("PATH", "").split(File.pathSeparator)) {
            File program = new File(directory.isEmpty() ? "." : directory, "oxkeeper");
            if (program.isFile() && program.canExecute()) {
                return true;
            }
        }
        return false;
    }

    /** Also searches the agent's jar, which an isolated class loader cannot see. */
    private static URL find(String resource) {
        URL own = Program.class.getResource(resource);
        return own != null ? own : ClassLoader.getSystemResource("oxkeeper/test/" + resource);
    }

    private static String resourceName() {
        String machine = System.getProperty("os.arch").replace("amd64", "x86_64");
        return System.getProperty("os.name") + "-" + machine + "/oxkeeper";
    }

    private static String carried() {
        if (!isAvailable()) {
            if (find("Linux-x86_64/oxkeeper.id") == null && find("Linux-aarch64/oxkeeper.id") == null) {
                throw new IllegalStateException("this jar contains no Oxkeeper binary; set OXKEEPER_BIN to one");
            }
            throw new IllegalStateException(
                "unsupported platform " + System.getProperty("os.name") + " (" + System.getProperty("os.arch") + "): "
                    + "this jar has no Oxkeeper binary for it. On Linux or macOS (untested), build one and set "
                    + "OXKEEPER_BIN; on Windows, run the tests in WSL");
        }
        String resource = resourceName();
        URL description = find(resource + ".id");
        if (description == null) {
            return "oxkeeper";
        }
        try (Scanner words = new Scanner(description.openStream(), "UTF-8")) {
            return unpacked(resource, words.next(), Long.parseLong(words.next())).toString();
        } catch (IOException error) {
            throw new IllegalStateException(
                "cannot extract the Oxkeeper binary (" + error + "); set XDG_CACHE_HOME to a writable directory "
                    + "that is not mounted noexec, or set OXKEEPER_BIN", error);
        }
    }

    /** Once for all runs, so that a run that is killed leaves no copy of its own. */
    private static Path unpacked(String resource, String checksum, long size) throws IOException {
        try {
            Path program = cache().resolve("oxkeeper").resolve(checksum).resolve("oxkeeper");
            return Files.isExecutable(program) && Files.size(program) == size ? program : write(resource, program);
        } catch (IOException | SecurityException noCache) {
            // The user of a container often has no home.
            Path program = Files.createTempDirectory("oxkeeper-program-").resolve("oxkeeper");
            program.getParent().toFile().deleteOnExit();
            program.toFile().deleteOnExit();
            return write(resource, program);
        }
    }

    private static Path cache() throws IOException {
        Path named = Paths.get(System.getenv().getOrDefault("XDG_CACHE_HOME", ""));
        Path cache = named.isAbsolute() ? named : Paths.get(System.getProperty("user.home"), ".cache");
        if (!cache.isAbsolute()) {
            throw new IOException("the user has no home directory");
        }
        return cache;
    }

    /** It gets its name when it is whole, because several JVMs may begin at once. */
    private static Path write(String resource, Path program) throws IOException {
        Path part = Files.createTempFile(Files.createDirectories(program.getParent()), "oxkeeper", ".part");
        try (InputStream bytes = find(resource).openStream()) {
            Files.copy(bytes, part, StandardCopyOption.REPLACE_EXISTING);
            Files.setPosixFilePermissions(part, PosixFilePermissions.fromString("rwxr-xr-x"));
            if (!Files.isExecutable(part)) {
                throw new IOException("cannot execute files in " + program.getParent());
            }
            return Files.move(part, program, StandardCopyOption.ATOMIC_MOVE);
        } finally {
            Files.deleteIfExists(part);
        }
    }
}
