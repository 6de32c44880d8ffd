package org.apache.zookeeper.server;

import static org.apache.zookeeper.server.OxkeeperRefusal.unsupported;

import java.io.IOException;
import java.lang.reflect.Method;
import java.lang.reflect.Proxy;
import java.util.Arrays;
import java.util.List;
import org.apache.zookeeper.ZooDefs;

/** Replaces the components of a ZooKeeperServer that was never started, so that calls on it reach the process. */
final class OxkeeperForwarding {
    /** The methods through which a subclass would change how requests are served. */
    private static final List<String> REQUEST_HOOKS = Arrays.asList(
        "checkACL", "createSessionTracker", "finishSessionInit", "processConnectRequest", "processPacket",
        "processTxn", "setupRequestProcessors", "submitRequest", "submitRequestNow");

    private OxkeeperForwarding() {}

    static void requireReplaceable(ZooKeeperServer server) {
        ZKDatabase database = server.getZKDatabase();
        if (database != null && database.getClass() != ZKDatabase.class && !(database instanceof OxkeeperDatabase)) {
            System.err.println("oxkeeper: warning: client requests bypass the ZKDatabase subclass "
                + database.getClass().getName() + ", because the server is a separate process");
        }
        for (Class<?> type = server.getClass(); type != ZooKeeperServer.class; type = type.getSuperclass()) {
            for (Method method : type.getDeclaredMethods()) {
                if (REQUEST_HOOKS.contains(method.getName())) {
                    throw unsupported("overriding ZooKeeperServer." + method.getName() + " in " + type.getName());
                }
            }
        }
    }

    /** Writes a tree that the fixture has loaded to a snapshot, because the fixture may have changed it. */
    static void saveLoadedTree(ZooKeeperServer server) throws IOException {
        ZKDatabase database = server.getZKDatabase();
        if (database == null || !database.isInitialized() || database.dataTree instanceof OxkeeperTree) {
            return;
        }
        try {
            // The return type differs between ZooKeeper's versions.
            ZooKeeperServer.class.getMethod("takeSnapshot").invoke(server);
        } catch (ReflectiveOperationException error) {
            throw new IOException("oxkeeper: cannot write the fixture's tree to a snapshot", error);
        }
    }

    static void attach(ZooKeeperServer server, OxkeeperProcess process) {
        Requests requests = new Requests(server, process);
        ZKDatabase database = new OxkeeperDatabase(server.getTxnLogFactory(), process);
        synchronized (server) {
            if (server.getZKDatabase() != null) {
                // The fixture may have kept a reference to it.
                server.getZKDatabase().dataTree = database.dataTree;
            }
            server.setZKDatabase(database);
            server.firstProcessor = requests;
            server.sessionTracker = refusingSessionTracker();
            OxkeeperFields.set(ZooKeeperServer.class, server, "requestThrottler", requests);
            OxkeeperFields.set(ZooKeeperServer.class, server, "serverStats", new OxkeeperStats(server, process));
            // getZxid cannot be intercepted. This makes it fail instead of returning 0.
            OxkeeperFields.set(ZooKeeperServer.class, server, "hzxid", null);
            server.setState(ZooKeeperServer.State.RUNNING);
            server.notifyAll();
        }
    }

    private static SessionTracker refusingSessionTracker() {
        Class<?>[] types = {SessionTracker.class};
        return (SessionTracker) Proxy.newProxyInstance(types[0].getClassLoader(), types, (proxy, method, arguments) -> {
            if (method.getName().equals("shutdown")) {
                return null;
            }
            throw unsupported("SessionTracker." + method.getName());
        });
    }

    /** Receives the results of closeSession, expire and shutdown. Its thread is never started. */
    private static final class Requests extends RequestThrottler implements RequestProcessor {
        private final OxkeeperProcess process;

        Requests(ZooKeeperServer server, OxkeeperProcess process) {
            super(server);
            this.process = process;
        }

        @Override
        public void submitRequest(Request request) {
            processRequest(request);
        }

        @Override
        public void processRequest(Request request) {
            if (request.type != ZooDefs.OpCode.closeSession) {
                throw unsupported("ZooKeeperServer.submitRequest with opcode " + request.type);
            }
            process.expire(request.sessionId);
        }

        @Override
        public void shutdown() {
            if (process.stop()) {
                process.requireUnchangedTimeouts();
            }
        }
    }
}
