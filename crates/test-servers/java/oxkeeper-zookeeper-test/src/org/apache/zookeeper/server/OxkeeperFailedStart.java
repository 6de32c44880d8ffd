package org.apache.zookeeper.server;

import java.util.Arrays;
import java.util.Map;
import java.util.concurrent.CompletableFuture;

/** Passes a startup failure to the fixtures that start their server in another thread and ignore its exceptions. */
final class OxkeeperFailedStart {
    private static final String EMBEDDED = "org.apache.zookeeper.server.embedded.ZooKeeperServerEmbeddedImpl";

    private OxkeeperFailedStart() {}

    /** Notifies the thread that waits for this one to start a server, and returns the exception to throw. */
    static <E extends Exception> E report(E error) {
        if (isCalledFrom(".TestingZooKeeperMain")) {
            interruptCurator();
        }
        return reportToEmbedded(error);
    }

    /** Makes {@code ZooKeeperServerEmbedded.start} throw. It would otherwise exit the JVM, or wait indefinitely. */
    static <E extends Exception> E reportToEmbedded(E error) {
        if (!Thread.currentThread().getClass().getName().startsWith(EMBEDDED)) {
            return error;
        }
        try {
            Object embedded = get(Thread.currentThread(), "this$0");
            OxkeeperFields.set(embedded.getClass(), embedded, "stopping", true);
            Object main = get(embedded, get(embedded, "mainsingle") == null ? "maincluster" : "mainsingle");
            ((CompletableFuture<?>) get(main, "val$started")).completeExceptionally(error);
        } catch (IllegalStateException missingField) {
            // In early versions, start does not wait for the server.
            error.addSuppressed(missingField);
        }
        return error;
    }

    static boolean isCalledFrom(String classSuffix) {
        return Arrays.stream(new Throwable().getStackTrace())
            .anyMatch(frame -> frame.getClassName().endsWith(classSuffix));
    }

    /** Ends Curator's wait for its startup timeout, unless concurrent starts make the waiting thread ambiguous. */
    private static void interruptCurator() {
        Thread[] waiting = Thread.getAllStackTraces().entrySet().stream()
            .filter(thread -> Arrays.stream(thread.getValue()).anyMatch(OxkeeperFailedStart::isCuratorStart))
            .map(Map.Entry::getKey)
            .toArray(Thread[]::new);
        if (waiting.length == 1) {
            waiting[0].interrupt();
        }
    }

    private static boolean isCuratorStart(StackTraceElement frame) {
        return frame.getClassName().endsWith(".TestingZooKeeperServer") && frame.getMethodName().equals("start");
    }

    private static Object get(Object owner, String field) {
        return OxkeeperFields.get(owner.getClass(), owner, field);
    }
}
