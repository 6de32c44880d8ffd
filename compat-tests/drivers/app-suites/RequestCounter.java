package org.apache.zookeeper.server;

import java.util.HashMap;
import java.util.Map;
import java.util.function.LongSupplier;
import oxkeeper.test.TestServer;
import oxkeeper.test.internal.JvmServers;

/** Counts the packets that this JVM's Oxkeeper servers have received, apart from its own queries. */
public final class RequestCounter implements OxkeeperProcess.Observer, LongSupplier {
    private final Map<TestServer, Long> lastReadings = new HashMap<>();
    private long total;

    private RequestCounter() {}

    public static LongSupplier install() {
        RequestCounter counter = new RequestCounter();
        OxkeeperProcess.observer = counter;
        return counter;
    }

    @Override
    public synchronized void onStarted(TestServer server) {
        String version = JvmServers.status(server, "Zookeeper version");
        if (!version.contains("oxkeeper")) {
            throw new IllegalStateException(server + " is not Oxkeeper: " + version);
        }
        lastReadings.put(server, received(server));
    }

    @Override
    public synchronized void onStopping(TestServer server) {
        getAsLong();
        lastReadings.remove(server);
    }

    @Override
    public synchronized long getAsLong() {
        lastReadings.replaceAll((server, last) -> {
            long reading = received(server);
            total += reading - last - 1;
            return reading;
        });
        return total;
    }

    private static long received(TestServer server) {
        return Long.parseLong(JvmServers.status(server, "Received"));
    }
}
