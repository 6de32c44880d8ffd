package org.apache.zookeeper.server;

/** Replaces ZooKeeper's class of the same name, and starts Oxkeeper. */
public class NettyServerCnxnFactory extends OxkeeperCnxnFactory {
    public static final String CLIENT_CERT_RELOAD_KEY = "zookeeper.client.certReload";
    public static final String PORT_UNIFICATION_KEY = "zookeeper.client.portUnification";
}
