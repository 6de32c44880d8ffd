package org.apache.zookeeper.server;

import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.channels.ServerSocketChannel;

/** Replaces ZooKeeper's class of the same name, and starts Oxkeeper. */
public class NIOServerCnxnFactory extends OxkeeperCnxnFactory {
    public static final String ZOOKEEPER_NIO_DIRECT_BUFFER_BYTES = "zookeeper.nio.directBufferBytes";
    public static final String ZOOKEEPER_NIO_NUM_SELECTOR_THREADS = "zookeeper.nio.numSelectorThreads";
    public static final String ZOOKEEPER_NIO_NUM_WORKER_THREADS = "zookeeper.nio.numWorkerThreads";
    public static final String ZOOKEEPER_NIO_SESSIONLESS_CNXN_TIMEOUT = "zookeeper.nio.sessionlessCnxnTimeout";
    public static final String ZOOKEEPER_NIO_SHUTDOWN_TIMEOUT = "zookeeper.nio.shutdownTimeout";

    /** A closed channel. To kill a server, Curator closes this field by reflection, and then calls shutdown. */
    final ServerSocketChannel ss;

    public NIOServerCnxnFactory() {
        try (ServerSocketChannel channel = ServerSocketChannel.open()) {
            ss = channel;
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }
}
