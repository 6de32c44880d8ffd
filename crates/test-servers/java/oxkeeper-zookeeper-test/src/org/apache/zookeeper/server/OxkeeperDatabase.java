package org.apache.zookeeper.server;

import static org.apache.zookeeper.server.OxkeeperRefusal.unsupported;

import java.util.Collection;
import java.util.concurrent.ConcurrentHashMap;
import org.apache.zookeeper.server.persistence.FileTxnSnapLog;
import org.apache.zookeeper.server.quorum.Leader;

/** The database of an Oxkeeper process. It never opens the files, which belong to that process. */
final class OxkeeperDatabase extends ZKDatabase {
    private final OxkeeperProcess process;

    OxkeeperDatabase(FileTxnSnapLog files, OxkeeperProcess process) {
        super(files);
        this.process = process;
        dataTree = new OxkeeperTree(process);
    }

    @Override
    public boolean isInitialized() {
        return true;
    }

    @Override
    public long getDataTreeLastProcessedZxid() {
        return Long.decode(process.status("Zxid"));
    }

    /** Does nothing. ZooKeeperServer calls it at shutdown, and ignores the result. */
    @Override
    public long fastForwardDataBase() {
        return 0;
    }

    /** Does nothing, because no data is held in this JVM. ZooKeeperServer calls it at shutdown. */
    @Override
    public void clear() {}

    @Override
    public long loadDataBase() {
        throw unsupported("ZKDatabase.loadDataBase");
    }

    @Override
    public boolean truncateLog(long zxid) {
        throw unsupported("ZKDatabase.truncateLog");
    }

    @Override
    public boolean append(Request request) {
        throw unsupported("ZKDatabase.append");
    }

    @Override
    public void rollLog() {
        throw unsupported("ZKDatabase.rollLog");
    }

    @Override
    public void killSession(long sessionId, long zxid) {
        throw unsupported("ZKDatabase.killSession");
    }

    @Override
    public void setlastProcessedZxid(long zxid) {
        throw unsupported("ZKDatabase.setlastProcessedZxid");
    }

    @Override
    public long getSessionCount() {
        throw unsupported("ZKDatabase.getSessionCount");
    }

    @Override
    public ConcurrentHashMap<Long, Integer> getSessionWithTimeOuts() {
        throw unsupported("ZKDatabase.getSessionWithTimeOuts");
    }

    @Override
    public Collection<Leader.Proposal> getCommittedLog() {
        throw unsupported("ZKDatabase.getCommittedLog");
    }
}
