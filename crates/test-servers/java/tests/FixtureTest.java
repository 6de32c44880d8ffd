import static java.nio.charset.StandardCharsets.UTF_8;
import static org.apache.zookeeper.client.FourLetterWordMain.send4LetterWord;
import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTimeoutPreemptively;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.File;
import java.io.IOException;
import java.io.OutputStream;
import java.lang.management.ManagementFactory;
import java.lang.management.ThreadInfo;
import java.net.BindException;
import java.net.InetSocketAddress;
import java.nio.file.Files;
import java.nio.file.Paths;
import java.security.KeyStore;
import java.time.Duration;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.Callable;
import java.util.concurrent.FutureTask;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import java.util.regex.Pattern;
import javax.security.auth.login.AppConfigurationEntry;
import javax.security.auth.login.Configuration;
import org.apache.zookeeper.CreateMode;
import org.apache.zookeeper.KeeperException;
import org.apache.zookeeper.KeeperException.NoNodeException;
import org.apache.zookeeper.Watcher.Event.KeeperState;
import org.apache.zookeeper.ZooDefs;
import org.apache.zookeeper.ZooKeeper;
import org.apache.zookeeper.data.ACL;
import org.apache.zookeeper.data.Id;
import org.apache.zookeeper.data.Stat;
import org.apache.zookeeper.server.ServerCnxn;
import org.apache.zookeeper.server.ServerCnxnFactory;
import org.apache.zookeeper.server.ZKDatabase;
import org.apache.zookeeper.server.ZooKeeperServer;
import org.apache.zookeeper.server.auth.DigestAuthenticationProvider;
import org.apache.zookeeper.server.command.FourLetterCommands;
import org.apache.zookeeper.server.quorum.QuorumPeer;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;
import org.junit.jupiter.api.io.TempDir;
import oxkeeper.test.TestServer;
import oxkeeper.test.internal.JvmServers;
import oxkeeper.test.internal.SpawnLock;

/** Uses ZooKeeper's server classes as the applications' fixtures do, with oxkeeper-zookeeper-test. */
class FixtureTest {
    private static final byte[] DATA = {7};
    private static final InetSocketAddress ANY_PORT = new InetSocketAddress("127.0.0.1", 0);

    private final Properties original = (Properties) System.getProperties().clone();
    private final BlockingQueue<KeeperState> states = new LinkedBlockingQueue<>();
    private File directory;
    private ZooKeeperServer server;
    private ServerCnxnFactory factory;
    private ZooKeeper client;

    @BeforeEach
    void configure(@TempDir File temporary) throws Exception {
        directory = temporary;
        server = new ZooKeeperServer(directory, directory, 4000);
        factory = ServerCnxnFactory.createFactory(ANY_PORT, 0);
    }

    @AfterEach
    void stop() throws Exception {
        if (client != null) {
            client.close();
        }
        factory.shutdown();
        System.setProperties(original);
        FourLetterCommands.resetWhiteList();
        Configuration.setConfiguration(null);
    }

    private void start() throws Exception {
        factory.startup(server);
        assertOxkeeper(factory.getLocalPort());
        client = new ZooKeeper("127.0.0.1:" + server.getClientPort(), 999_000, event -> states.add(event.getState()));
        await(KeeperState.SyncConnected);
    }

    private void await(KeeperState... expected) throws InterruptedException {
        for (KeeperState state : expected) {
            assertEquals(state, states.poll(60, TimeUnit.SECONDS));
        }
    }

    private static void assertOxkeeper(int port) throws Exception {
        String response = send4LetterWord("127.0.0.1", port, "srvr", false, 60_000);
        assertTrue(response.contains("oxkeeper"), response);
    }

    private static void assertNotInCommandLines(String secret) {
        assertFalse(ProcessHandle.current().descendants().anyMatch(child -> child.info().toString().contains(secret)));
    }

    private static void assertRefused(String name, Executable call) {
        String message = assertThrows(UnsupportedOperationException.class, call).getMessage();
        assertTrue(message.contains(name), message);
    }

    @Test
    void serverUsesTheFixturesTimeoutsAndDirectory() throws Exception {
        start();
        assertEquals(80_000, client.getSessionTimeout());
        client.create("/kept", DATA, ZooDefs.Ids.OPEN_ACL_UNSAFE, CreateMode.PERSISTENT);
        client.close();
        server.shutdown();
        assertEquals(0, ProcessHandle.current().children().count());
        configure(directory);
        factory.startup(server);
        assertArrayEquals(DATA, server.getZKDatabase().getData("/kept", new Stat(), null));
    }

    @Test
    void occupiedPortFailsInConfigure() throws Exception {
        assertThrows(BindException.class, () -> ServerCnxnFactory.createFactory(factory.getLocalAddress(), 0));
        start();
        assertThrows(BindException.class, () -> ServerCnxnFactory.createFactory(factory.getLocalAddress(), 0));
    }

    @Test
    void nullAddressSelectsAFreePort() throws Exception {
        factory.shutdown();
        factory = ServerCnxnFactory.createFactory(null, 0);
        start();
    }

    @Test
    void treeChangedBeforeStartupIsServed() throws Exception {
        server.startdata();
        server.getZKDatabase().getDataTree().createNode("/seed", DATA, ZooDefs.Ids.OPEN_ACL_UNSAFE, 0, -1, 0, 0);
        start();
        assertArrayEquals(DATA, client.getData("/seed", false, null));
    }

    @Test
    void databaseSubclassIsAccepted() throws Exception {
        server.setZKDatabase(new ZKDatabase(server.getTxnLogFactory()) {});
        start();
    }

    @Test
    void cachedWhitelistAppliesAfterThePropertyIsCleared() throws Exception {
        System.setProperty("zookeeper.4lw.commands.whitelist", "*");
        assertTrue(FourLetterCommands.isEnabled("ruok"));
        System.clearProperty("zookeeper.4lw.commands.whitelist");
        factory.startup(server);
        assertEquals("imok\n", send4LetterWord("127.0.0.1", factory.getLocalPort(), "ruok", false, 60_000));
    }

    @Test
    void joinReturnsAfterAFailedStart() {
        System.setProperty("zookeeper.authProvider.1", "example.CustomProvider");
        String message = assertThrows(IOException.class, () -> factory.startup(server)).getMessage();
        assertTrue(message.contains("zookeeper.authProvider.1"), message);
        assertTimeoutPreemptively(Duration.ofSeconds(60), factory::join);
    }

    @Test
    void bindingAndSpawningExcludeEachOther() throws Exception {
        assertWaitsForSpawnLock("Supervisor.<init>", TestServer::new).close();
        assertWaitsForSpawnLock("Factory.configure", () -> ServerCnxnFactory.createFactory(ANY_PORT, 0)).shutdown();
        assertWaitsForSpawnLock("Factory.startup", () -> {
            factory.startup(server);
            return null;
        });
    }

    private static <T> T assertWaitsForSpawnLock(String method, Callable<T> call) throws Exception {
        FutureTask<T> task = new FutureTask<>(call);
        Thread thread = new Thread(task);
        synchronized (SpawnLock.MONITOR) {
            thread.start();
            ThreadInfo state;
            do {
                thread.join(10);
                state = ManagementFactory.getThreadMXBean().getThreadInfo(thread.getId(), 1);
                assertFalse(task.isDone(), method + " did not wait");
            } while (!String.valueOf(state.getLockName()).startsWith("java.lang.Class@")
                || state.getLockOwnerId() != Thread.currentThread().getId());
            assertTrue(state.getStackTrace()[0].toString().contains(method), state.toString());
        }
        return task.get();
    }

    @Test
    void fourLetterWordsNeedTheWhitelist() throws Exception {
        System.clearProperty("zookeeper.4lw.commands.whitelist");
        factory.startup(server);
        String response = send4LetterWord("127.0.0.1", factory.getLocalPort(), "envi", false, 60_000);
        assertTrue(response.contains("not in the whitelist"), response);
    }

    @Test
    void closeSessionExpiresTheClient() throws Exception {
        start();
        client.create("/lock", DATA, ZooDefs.Ids.OPEN_ACL_UNSAFE, CreateMode.EPHEMERAL);
        long owner = server.getZKDatabase().statNode("/lock", null).getEphemeralOwner();
        server.closeSession(owner);
        assertThrows(NoNodeException.class, () -> server.getZKDatabase().statNode("/lock", null));
        await(KeeperState.Disconnected, KeeperState.Expired);
        assertFalse(factory.closeSession(owner, ServerCnxn.DisconnectReason.UNKNOWN));
    }

    @Test
    void closedConnectionKeepsItsSession() throws Exception {
        start();
        factory.closeAll(ServerCnxn.DisconnectReason.UNKNOWN);
        await(KeeperState.Disconnected, KeeperState.SyncConnected);
        assertTrue(factory.closeSession(client.getSessionId(), ServerCnxn.DisconnectReason.UNKNOWN));
        await(KeeperState.Disconnected, KeeperState.SyncConnected);
    }

    @Test
    void onlySuperusersReadProtectedData() throws Exception {
        String digest = DigestAuthenticationProvider.generateDigest("own:secret");
        System.setProperty("zookeeper.DigestAuthenticationProvider.superDigest", digest);
        start();
        List<ACL> acl = Arrays.asList(new ACL(ZooDefs.Perms.ALL, new Id("digest", "other:hash")));
        Stat stat = new Stat();
        client.create("/private", DATA, acl, CreateMode.PERSISTENT, stat);
        assertEquals(stat.getCzxid(), server.getLastProcessedZxid());
        assertArrayEquals(DATA, server.getZKDatabase().getData("/private", stat, null));
        assertEquals(acl, server.getZKDatabase().getACL("/private", stat));
        assertTrue(server.getZKDatabase().getChildren("/", stat, null).contains("private"));
        assertThrows(KeeperException.NoAuthException.class, () -> client.getData("/private", false, null));
        client.addAuthInfo("digest", "own:secret".getBytes(UTF_8));
        assertArrayEquals(DATA, client.getData("/private", false, null));
        assertNotInCommandLines(digest);
    }

    @Test
    void jaasConfigurationInCodeReachesTheServer() throws Exception {
        System.setProperty("zookeeper.authProvider.1", "org.apache.zookeeper.server.auth.SASLAuthenticationProvider");
        System.setProperty("zookeeper.fips-mode", "false");
        String password = "a \"quoted\\ secret";
        Configuration.setConfiguration(new Configuration() {
            @Override
            public AppConfigurationEntry[] getAppConfigurationEntry(String section) {
                return new AppConfigurationEntry[] {new AppConfigurationEntry(
                    "org.apache.zookeeper.server.auth.DigestLoginModule",
                    AppConfigurationEntry.LoginModuleControlFlag.REQUIRED,
                    section.equals("Server")
                        ? Map.of("user_ann", password) : Map.of("username", "ann", "password", password))};
            }
        });
        start();
        await(KeeperState.SaslAuthenticated);
        client.create("/mine", DATA, ZooDefs.Ids.CREATOR_ALL_ACL, CreateMode.PERSISTENT);
        assertEquals(new Id("sasl", "ann"), server.getZKDatabase().getACL("/mine", new Stat()).get(0).getId());
    }

    @Test
    void everyDocumentedPropertyIsForwarded() throws Exception {
        String reference = Files.readString(Paths.get("configuration.md")).split("## Ignored keys")[0];
        String[] names = Pattern.compile("(?m)^\\| `(\\S+)` \\| `-D` ").matcher(reference).results()
            .map(row -> row.group(1)).toArray(String[]::new);
        assertTrue(Arrays.asList(names).contains("java.security.krb5.conf"));
        for (String name : names) {
            System.setProperty(name, "value");
            assertEquals("value", JvmServers.inheritedSettings().get("-D" + name), name);
        }
    }

    @Test
    void unsupportedCallsAreNamed() throws Exception {
        start();
        assertRefused("ServerCnxnFactory.getConnections", factory::getConnections);
        assertRefused("SessionTracker.removeSession", () -> server.getSessionTracker().removeSession(1));
        assertRefused("DataTree.getNode", () -> server.getZKDatabase().getNode("/"));
        assertRefused("with a watcher", () -> server.getZKDatabase().getData("/", new Stat(), event -> {}));
        client.close();
        server.setTickTime(1);
        assertRefused("ZooKeeperServer.tickTime", factory::shutdown);
    }

    @Test
    void customRequestProcessorsAreRefused() {
        assertRefused("setupRequestProcessors", () -> factory.startup(new ZooKeeperServer(directory, directory, 100) {
            @Override
            protected void setupRequestProcessors() {}
        }));
    }

    @Test
    void quorumPeerIsRefused() throws Exception {
        Map<Long, QuorumPeer.QuorumServer> members = Map.of(1L, new QuorumPeer.QuorumServer(1, ANY_PORT, ANY_PORT));
        QuorumPeer peer = new QuorumPeer(members, directory, directory, 3, 1, 100, 5, 5, 5, factory);
        assertRefused("QuorumPeer", peer::start);
    }

    @Test
    void secondFactoryAddsATlsPort() throws Exception {
        String store = new File(directory, "store.p12").getPath();
        ProcessBuilder keytool = new ProcessBuilder(System.getProperty("java.home") + "/bin/keytool", "-genkeypair",
            "-keyalg", "EC", "-dname", "CN=ann", "-ext", "san=ip:127.0.0.1,dns:localhost",
            "-keystore", store, "-storepass:env", "P");
        keytool.environment().put("P", "store=secret");
        assertEquals(0, keytool.inheritIO().start().waitFor());
        KeyStore keys = KeyStore.getInstance(new File(store), "store=secret".toCharArray());
        keys.setCertificateEntry("trusted", keys.getCertificate("mykey"));
        try (OutputStream output = Files.newOutputStream(Paths.get(store))) {
            keys.store(output, "store=secret".toCharArray());
        }
        for (String prefix : List.of("zookeeper.ssl.keyStore.", "zookeeper.ssl.trustStore.")) {
            System.setProperty(prefix + "location", store);
            System.setProperty(prefix + "password", "store=secret");
        }
        System.setProperty("zookeeper.serverCnxnFactory", "org.apache.zookeeper.server.NettyServerCnxnFactory");
        System.setProperty("zookeeper.clientCnxnSocket", "org.apache.zookeeper.ClientCnxnSocketNetty");
        System.setProperty("zookeeper.client.secure", "true");
        ServerCnxnFactory secure = ServerCnxnFactory.createFactory();
        secure.configure(ANY_PORT, 0, -1, true);
        factory.startup(server);
        secure.startup(server, false);
        client = new ZooKeeper("127.0.0.1:" + secure.getLocalPort(), 60_000, event -> {});
        client.create("/mine", DATA, ZooDefs.Ids.CREATOR_ALL_ACL, CreateMode.PERSISTENT);
        assertEquals(new Id("x509", "CN=ann"), server.getZKDatabase().getACL("/mine", new Stat()).get(0).getId());
        assertNotInCommandLines("store=secret");
    }
}
