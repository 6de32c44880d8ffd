import java.io.BufferedReader;
import java.io.InputStream;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;

/** Runs keytool for each line of arguments, which are separated by tabs. A failure ends the process. */
public final class Keytool {
    public static void main(String[] unused) throws Exception {
        BufferedReader lines = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        System.setIn(InputStream.nullInputStream());
        System.setErr(System.out);
        for (String line = lines.readLine(); line != null; line = lines.readLine()) {
            sun.security.tools.keytool.Main.main(line.split("\t"));
            System.out.println("\ndone");
        }
    }
}
