import java.io.PrintStream;
import java.util.function.LongSupplier;
import org.apache.zookeeper.server.RequestCounter;
import org.junit.platform.engine.TestExecutionResult;
import org.junit.platform.engine.discovery.DiscoverySelectors;
import org.junit.platform.launcher.TestExecutionListener;
import org.junit.platform.launcher.TestIdentifier;
import org.junit.platform.launcher.core.LauncherDiscoveryRequestBuilder;
import org.junit.platform.launcher.core.LauncherFactory;

/** Runs tests, and prints their results for run.py. Arguments: oxkeeper or apache, and a class or a JUnit ID. */
public final class RunSuite implements TestExecutionListener {
    /** Some tests replace System.out. */
    private final PrintStream output = System.out;
    private final LongSupplier packets;
    private long packetsBefore;

    private RunSuite(LongSupplier packets) {
        this.packets = packets;
    }

    @SuppressWarnings("removal") // HBase's tests install a security manager.
    public static void main(String[] arguments) {
        RunSuite listener = new RunSuite(arguments[0].equals("oxkeeper") ? RequestCounter.install() : () -> 0);
        String test = arguments[1];
        LauncherDiscoveryRequestBuilder request = LauncherDiscoveryRequestBuilder.request().selectors(
            test.startsWith("[") ? DiscoverySelectors.selectUniqueId(test) : DiscoverySelectors.selectClass(test));
        LauncherFactory.create().execute(request.build(), listener);
        listener.output.println("\n@finished");
        // Tests leave threads running, and some of them forbid System.exit.
        System.setSecurityManager(null);
        Runtime.getRuntime().halt(0);
    }

    @Override
    public void executionStarted(TestIdentifier test) {
        packetsBefore = packets.getAsLong();
    }

    @Override
    public void executionSkipped(TestIdentifier test, String reason) {
        report(test, "ABORTED", "disabled: " + reason);
    }

    @Override
    public void executionFinished(TestIdentifier test, TestExecutionResult result) {
        if (test.isTest() || result.getStatus() != TestExecutionResult.Status.SUCCESSFUL) {
            result.getThrowable().ifPresent(error -> error.printStackTrace(output));
            report(test, result.getStatus().name(), result.getThrowable().map(Object::toString).orElse(""));
        }
    }

    private void report(TestIdentifier test, String status, String reason) {
        output.println(String.join("\t", "\n@result", status, String.valueOf(packets.getAsLong() - packetsBefore),
            test.getUniqueId(), test.getLegacyReportingName(), reason.replaceAll("\\s+", " ")));
    }
}
