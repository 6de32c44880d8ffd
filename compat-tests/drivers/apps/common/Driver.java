import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStream;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.net.HttpURLConnection;
import java.net.URI;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.Collection;
import java.util.List;
import java.util.Set;
import java.util.TreeSet;
import java.util.concurrent.TimeUnit;

/**
 * Uses an application by its own client. Argument: the class that knows the application. Each line it
 * reads names a method, and is answered by {@code ok} and the result, by {@code refused} and an exception,
 * which may pass with time, or by {@code wrong} and an error, which fails the run.
 */
public abstract class Driver {
    static final String SERVERS = System.getProperty("servers");
    static final Integer SESSION_MS = Integer.getInteger("session");

    /** The pause between two pieces of work, which is not part of a stall. */
    private static final long PAUSE_MS = 200;

    /** After so many pieces the load has gone on: every partition, region or shard has had its turn. */
    private static final int ENOUGH = 5;

    private final Thread load = new Thread(this::load);
    private final List<Integer> works = new ArrayList<>();
    private final List<String> changes = new ArrayList<>();
    private int attempts;
    private long longest;
    private volatile boolean ends;
    private volatile Exception refusal;
    private volatile Throwable wrong;

    void connect() throws Exception {
    }

    void disconnect() throws Exception {
    }

    /** Throws unless all processes of the application have their places. */
    abstract void whole() throws Exception;

    /** Makes what the load works on. */
    void prepare() throws Exception {
    }

    /** One piece of the load. It is repeated until it is acknowledged. */
    abstract void work(int number) throws Exception;

    /** Does one piece of the load without an earlier client's state, if the application has such state. */
    void workAsNewClient(int number) throws Exception {
        work(number);
    }

    /** Makes something of this name for which the application needs ZooKeeper, and says what. */
    abstract String change(String name) throws Exception;

    /** The name of the process that leads. */
    abstract String leader() throws Exception;

    /** Throws unless the others have taken over from a process that is dead. */
    void replaced(String name) throws Exception {
        require(!leader().equals(name), name + " still leads");
    }

    /** Returns how often the application has restarted the job that the load observes. */
    int restarts() {
        throw new AssertionError("this driver does not count restarts");
    }

    /** Changes a setting that the application stores in ZooKeeper, through the application's own API. */
    void configure(String value) throws Exception {
        throw new AssertionError("this driver has no setting");
    }

    /** Throws unless the application behaves as that setting's value requires. */
    void requireInEffect(String value) throws Exception {
        throw new AssertionError("this driver has no setting");
    }

    /** Throws unless all that was acknowledged is there. Returns what the pieces of work are called. */
    abstract String verify(List<Integer> works, List<String> changes) throws Exception;

    public static void main(String[] arguments) throws Exception {
        PrintStream answers = System.out;
        System.setOut(System.err);
        Driver driver = (Driver) Class.forName(arguments[0]).getDeclaredConstructor().newInstance();
        BufferedReader lines = new BufferedReader(new InputStreamReader(System.in));
        for (String line = lines.readLine(); line != null; line = lines.readLine()) {
            String answer;
            try {
                answer = "ok " + driver.answer(line.split(" "));
            } catch (Exception | Error thrown) {
                thrown.printStackTrace();
                answer = (thrown instanceof Error ? "wrong " : "refused ") + thrown;
            }
            System.err.println("driver: " + line + ": " + answer);
            answers.println(answer.replaceAll("\\s+", " "));
        }
        System.exit(0);
    }

    private Object answer(String[] words) throws Exception {
        check(wrong == null, wrong);
        switch (words[0]) {
            case "connect" -> connect();
            case "disconnect" -> disconnect();
            case "make" -> change(words[1]);
            case "work" -> {
                workAsNewClient(done());
                acknowledged(0);
            }
            case "configure" -> configure(words[1]);
            case "uses" -> requireInEffect(words[1]);
            case "whole" -> whole();
            case "prepare" -> prepare();
            case "begin" -> begin(load);
            case "replaced" -> replaced(words[1]);
            case "leader" -> {
                return leader();
            }
            case "restarts" -> {
                return restarts();
            }
            case "done" -> {
                return done();
            }
            case "stall" -> {
                return stall(Integer.parseInt(words[1]));
            }
            case "change" -> {
                // One that was refused may be half made, so each attempt has its own name.
                String name = "change" + ++attempts;
                String what = change(name);
                changes.add(name);
                return what;
            }
            case "verify" -> {
                ends = true;
                load.join();
                String pieces = verify(works, changes);
                check(wrong == null, wrong);
                return works.size() + " " + pieces;
            }
            default -> throw new AssertionError("what is " + words[0] + "?");
        }
        return "";
    }

    /** Starts a thread whose failure fails the run. */
    final void begin(Thread thread) {
        thread.setUncaughtExceptionHandler((failed, thrown) -> {
            thrown.printStackTrace();
            wrong = thrown;
        });
        thread.start();
    }

    private void load() {
        long since = System.nanoTime();
        while (!ends) {
            try {
                work(done());
                acknowledged(System.nanoTime() - since);
                pause();
                since = System.nanoTime();
            } catch (Exception exception) {
                System.err.println("driver: work: " + exception);
                refusal = exception;
                pause();
            }
        }
    }

    private static void pause() {
        try {
            Thread.sleep(PAUSE_MS);
        } catch (InterruptedException exception) {
            throw new AssertionError(exception);
        }
    }

    private synchronized void acknowledged(long took) {
        works.add(works.size());
        longest = Math.max(longest, took);
    }

    private synchronized int done() {
        return works.size();
    }

    /** The milliseconds of the slowest piece since the last answer, once enough have followed these. */
    private synchronized long stall(int before) {
        require(before + ENOUGH <= done(), "the load stands; its last refusal: " + refusal);
        long stall = TimeUnit.NANOSECONDS.toMillis(longest);
        longest = 0;
        return stall;
    }

    /** For what may take a while to become true. */
    static void require(boolean condition, Object otherwise) {
        if (!condition) {
            throw new IllegalStateException(String.valueOf(otherwise));
        }
    }

    /** For what must never be false. */
    static void check(boolean condition, Object otherwise) {
        if (!condition) {
            throw new AssertionError(otherwise);
        }
    }

    static <T> void requireAll(Collection<T> acknowledged, Collection<T> found) {
        Set<T> lost = new TreeSet<>(acknowledged);
        lost.removeAll(found);
        require(lost.isEmpty(), "lost: " + lost);
    }

    interface Look {
        void run() throws Exception;
    }

    /** Repeats a look until it does not throw. The test has the time limit. */
    static void await(Look look) {
        while (true) {
            try {
                look.run();
                return;
            } catch (Exception exception) {
                System.err.println("driver: waits: " + exception);
                pause();
            }
        }
    }

    interface Question<T> {
        T ask(String name) throws Exception;
    }

    /** The answer of the first process of a role, or else that of the second. */
    static <T> T either(String role, Question<T> question) throws Exception {
        try {
            return question.ask(role + "-1");
        } catch (Exception exception) {
            return question.ask(role + "-2");
        }
    }

    /** The address of a port that the test has given this name. */
    static String address(String name) {
        return "127.0.0.1:" + System.getProperty("port." + name);
    }

    /** The name of the port in a text such as an address. */
    static String nameIn(Object text) {
        return System.getProperties().stringPropertyNames().stream()
            .filter(key -> key.startsWith("port.") && text.toString().contains(":" + System.getProperty(key)))
            .findAny().orElseThrow(() -> new IllegalStateException("no port of ours in " + text))
            .substring("port.".length());
    }

    static String get(String name, String path) throws IOException {
        return body(open(name, path));
    }

    static String post(String name, String path, String json) throws IOException {
        HttpURLConnection connection = open(name, path);
        connection.setRequestProperty("Content-Type", "application/json");
        connection.setDoOutput(true);
        connection.getOutputStream().write(json.getBytes(StandardCharsets.UTF_8));
        return body(connection);
    }

    private static HttpURLConnection open(String name, String path) throws IOException {
        var connection = (HttpURLConnection) URI.create("http://" + address(name) + path).toURL().openConnection();
        connection.setRequestProperty("Accept", "application/json");
        connection.setReadTimeout(30_000);
        return connection;
    }

    private static String body(HttpURLConnection connection) throws IOException {
        int status = connection.getResponseCode();
        try (InputStream stream = status < 400 ? connection.getInputStream() : connection.getErrorStream()) {
            String body = stream == null ? "" : new String(stream.readAllBytes(), StandardCharsets.UTF_8);
            require(status < 300, connection.getURL() + ": " + status + " " + body);
            return body;
        }
    }
}
