import static org.junit.platform.engine.discovery.DiscoverySelectors.selectClasspathRoots;

import java.io.PrintStream;
import java.nio.file.Paths;
import java.util.Arrays;
import java.util.Collections;
import org.junit.platform.engine.Filter;
import org.junit.platform.engine.FilterResult;
import org.junit.platform.engine.TestExecutionResult;
import org.junit.platform.engine.discovery.ClassNameFilter;
import org.junit.platform.engine.support.descriptor.MethodSource;
import org.junit.platform.launcher.LauncherDiscoveryRequest;
import org.junit.platform.launcher.PostDiscoveryFilter;
import org.junit.platform.launcher.TestExecutionListener;
import org.junit.platform.launcher.TestIdentifier;
import org.junit.platform.launcher.core.LauncherDiscoveryRequestBuilder;
import org.junit.platform.launcher.core.LauncherFactory;

/**
 * Runs the tests of a jar, and writes of each "ok NAME", "FAILED NAME: why" or "skipped NAME: why" into a
 * file. Arguments: the jar, the file, and then either which part of the classes and of how many parts, or
 * one name of the form Class or Class.method.
 */
public final class RunTests implements TestExecutionListener {
    private final PrintStream outcomes;

    private RunTests(PrintStream outcomes) {
        this.outcomes = outcomes;
    }

    public static void main(String[] arguments) throws Exception {
        LauncherDiscoveryRequest request = LauncherDiscoveryRequestBuilder.request()
            .selectors(selectClasspathRoots(Collections.singleton(Paths.get(arguments[0]))))
            .filters(arguments.length == 3 ? named(arguments[2].split("[. ]"))
                : new Filter<?>[] {part(Integer.parseInt(arguments[2]), Integer.parseInt(arguments[3]))})
            .build();
        PrintStream outcomes = new PrintStream(arguments[1]);
        LauncherFactory.create().execute(request, new RunTests(outcomes));
        // Some of them leave threads.
        System.exit(0);
    }

    private static Filter<?>[] named(String[] names) {
        PostDiscoveryFilter method = test ->
            FilterResult.includedIf(names.length == 1 || test.getLegacyReportingName().startsWith(names[1] + "("));
        return new Filter<?>[] {ClassNameFilter.includeClassNamePatterns(".*\\." + names[0]), method};
    }

    private static ClassNameFilter part(int part, int parts) {
        return name -> FilterResult.includedIf(Math.floorMod(name.hashCode(), parts) == part);
    }

    private static String name(TestIdentifier test) {
        return test.getSource().filter(MethodSource.class::isInstance).map(MethodSource.class::cast)
            .map(source -> source.getClassName().replaceAll(".*\\.", "") + "." + source.getMethodName()
                + (test.getDisplayName().startsWith(source.getMethodName()) ? "" : " " + test.getDisplayName()))
            .orElse(test.getDisplayName());
    }

    /** Returns the innermost line of the test's own file that led to the error, if there is one. */
    private static String location(Throwable error, TestIdentifier test) {
        String file = name(test).replaceAll("\\..*", ".java");
        return Arrays.stream(error.getStackTrace()).filter(frame -> file.equals(frame.getFileName())).findFirst()
            .map(frame -> " at " + file + ":" + frame.getLineNumber()).orElse("");
    }

    @Override
    public void executionSkipped(TestIdentifier test, String reason) {
        outcomes.println("skipped " + name(test) + ": " + reason.replace('\n', ' '));
    }

    @Override
    public void executionFinished(TestIdentifier test, TestExecutionResult result) {
        if (result.getStatus() == TestExecutionResult.Status.SUCCESSFUL) {
            if (test.isTest()) {
                outcomes.println("ok " + name(test));
            }
            return;
        }
        String why = result.getThrowable().map(error -> error + location(error, test)).orElse("").replace('\n', ' ');
        String word = result.getStatus() == TestExecutionResult.Status.ABORTED ? "skipped " : "FAILED ";
        outcomes.println(word + name(test) + ": " + why);
        result.getThrowable().ifPresent(Throwable::printStackTrace);
    }
}
