package org.apache.zookeeper.server;

import static org.apache.zookeeper.server.OxkeeperRefusal.unsupported;

/** The statistics of an Oxkeeper process. */
final class OxkeeperStats extends ServerStats {
    private final OxkeeperProcess process;

    OxkeeperStats(ZooKeeperServer server, OxkeeperProcess process) {
        super(server);
        this.process = process;
    }

    @Override
    public long getPacketsReceived() {
        return Long.parseLong(process.status("Received"));
    }

    @Override
    public long getPacketsSent() {
        return Long.parseLong(process.status("Sent"));
    }

    @Override
    public long getMinLatency() {
        throw unsupported("ServerStats.getMinLatency");
    }

    @Override
    public double getAvgLatency() {
        throw unsupported("ServerStats.getAvgLatency");
    }

    @Override
    public long getMaxLatency() {
        throw unsupported("ServerStats.getMaxLatency");
    }

    @Override
    public long getOutstandingRequests() {
        throw unsupported("ServerStats.getOutstandingRequests");
    }

    @Override
    public long getAuthFailedCount() {
        throw unsupported("ServerStats.getAuthFailedCount");
    }

    @Override
    public void resetRequestCounters() {
        throw unsupported("ServerStats.resetRequestCounters");
    }
}
