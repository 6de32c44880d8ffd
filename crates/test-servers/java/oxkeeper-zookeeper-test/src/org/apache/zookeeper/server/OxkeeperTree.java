package org.apache.zookeeper.server;

import static org.apache.zookeeper.server.OxkeeperRefusal.unsupported;

import java.io.PrintWriter;
import java.util.Collection;
import java.util.List;
import java.util.Map;
import java.util.Set;
import org.apache.jute.OutputArchive;
import org.apache.zookeeper.KeeperException.NoNodeException;
import org.apache.zookeeper.Watcher;
import org.apache.zookeeper.data.ACL;
import org.apache.zookeeper.data.Stat;
import org.apache.zookeeper.server.watch.WatchesPathReport;
import org.apache.zookeeper.server.watch.WatchesReport;
import org.apache.zookeeper.server.watch.WatchesSummary;

/** Reads the tree of an Oxkeeper process. Refuses the calls that would use the empty tree in this JVM. */
final class OxkeeperTree extends DataTree {
    /** Null while the superclass's constructor runs. */
    private final OxkeeperProcess process;

    OxkeeperTree(OxkeeperProcess process) {
        this.process = process;
        shutdownWatcher();
    }

    @Override
    public byte[] getData(String path, Stat stat, Watcher watcher) throws NoNodeException {
        refuseWatcher("getData", watcher);
        return process.read(path, client -> client.getData(path, false, stat));
    }

    @Override
    public Stat statNode(String path, Watcher watcher) throws NoNodeException {
        refuseWatcher("statNode", watcher);
        Stat stat = new Stat();
        getACL(path, stat);
        return stat;
    }

    @Override
    public List<String> getChildren(String path, Stat stat, Watcher watcher) throws NoNodeException {
        refuseWatcher("getChildren", watcher);
        return process.read(path, client -> client.getChildren(path, false, stat));
    }

    @Override
    public List<ACL> getACL(String path, Stat stat) throws NoNodeException {
        return process.read(path, client -> client.getACL(path, stat));
    }

    @Override
    public int getNodeCount() {
        return Integer.parseInt(process.status("Node count"));
    }

    private static void refuseWatcher(String method, Watcher watcher) {
        if (watcher != null) {
            throw unsupported("DataTree." + method + " with a watcher");
        }
    }

    @Override
    public Stat setACL(String path, List<ACL> acl, int version) throws NoNodeException {
        if (process != null) {
            throw unsupported("DataTree.setACL");
        }
        return super.setACL(path, acl, version);
    }

    @Override
    public long approximateDataSize() {
        if (process != null) {
            throw unsupported("DataTree.approximateDataSize");
        }
        return super.approximateDataSize();
    }

    @Override
    public DataNode getNode(String path) {
        throw unsupported("DataTree.getNode");
    }

    @Override
    public int getAllChildrenNumber(String path) {
        throw unsupported("DataTree.getAllChildrenNumber");
    }

    @Override
    public void createNode(String path, byte[] data, List<ACL> acl, long owner, int cv, long zxid, long ms, Stat out) {
        throw unsupported("DataTree.createNode");
    }

    @Override
    public void deleteNode(String path, long zxid) {
        throw unsupported("DataTree.deleteNode");
    }

    @Override
    public Stat setData(String path, byte[] data, int version, long zxid, long time) {
        throw unsupported("DataTree.setData");
    }

    @Override
    public Collection<Long> getSessions() {
        throw unsupported("DataTree.getSessions");
    }

    @Override
    public Set<String> getEphemerals(long sessionId) {
        throw unsupported("DataTree.getEphemerals");
    }

    @Override
    public Map<Long, Set<String>> getEphemerals() {
        throw unsupported("DataTree.getEphemerals");
    }

    @Override
    public int getEphemeralsCount() {
        throw unsupported("DataTree.getEphemeralsCount");
    }

    @Override
    public void dumpEphemerals(PrintWriter output) {
        throw unsupported("DataTree.dumpEphemerals");
    }

    @Override
    public void addWatch(String path, Watcher watcher, int mode) {
        throw unsupported("DataTree.addWatch");
    }

    @Override
    public boolean containsWatcher(String path, Watcher.WatcherType type, Watcher watcher) {
        throw unsupported("DataTree.containsWatcher");
    }

    @Override
    public int getWatchCount() {
        throw unsupported("DataTree.getWatchCount");
    }

    @Override
    public WatchesReport getWatches() {
        throw unsupported("DataTree.getWatches");
    }

    @Override
    public WatchesPathReport getWatchesByPath() {
        throw unsupported("DataTree.getWatchesByPath");
    }

    @Override
    public WatchesSummary getWatchesSummary() {
        throw unsupported("DataTree.getWatchesSummary");
    }

    @Override
    public void dumpWatches(PrintWriter output, boolean byPath) {
        throw unsupported("DataTree.dumpWatches");
    }

    @Override
    public int aclCacheSize() {
        throw unsupported("DataTree.aclCacheSize");
    }

    @Override
    public long cachedApproximateDataSize() {
        throw unsupported("DataTree.cachedApproximateDataSize");
    }

    @Override
    public long getTreeDigest() {
        throw unsupported("DataTree.getTreeDigest");
    }

    @Override
    public void serialize(OutputArchive archive, String tag) {
        throw unsupported("DataTree.serialize");
    }
}
