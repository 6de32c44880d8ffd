package org.apache.zookeeper.server.admin;

/** Replaces ZooKeeper's class of the same name, so that Apache's AdminServer never answers for Oxkeeper's. */
public final class AdminServerFactory {
    private AdminServerFactory() {}

    public static AdminServer createAdminServer() {
        return new DummyAdminServer();
    }
}
