//! The table of all configuration keys.
//!
//! To add a key, declare it here and add a row to `extensions.rs`. If a reload should apply it,
//! add `.on_reload(Live)`, and read it from the server's `current_config()` at each use.
//!
//! After editing the table, run `OX_BLESS=1 cargo test -p ox-config` to regenerate
//! `docs/reference/configuration.md`. Source: operations.md 1.4 to 1.9 and 1.12.

use super::definition::DefaultValue::{Derived, Unset, Value};
use super::definition::KeySource::{File, Flag, Property};
use super::definition::Reload::{Live, LiveWithSameTick, Rewritten};
use super::definition::SupportLevel::{
    Accepted, Conditional, Family, Ignored, IgnoredInEnsemble, Rejected, RejectedWithTls,
    Supported, Unimplemented,
};
use super::definition::ValueType::{Bool, Float, Int, List, Path, Port, Text};
use super::definition::{Key, KeySection, key};

const CLOSE_SESSION_REASON: &str =
    "a standalone server always lists the nodes that closeSession deletes";
const NO_KERBEROS_REASON: &str = "not used by any active Krb5LoginModule";

/// Defines a constant for each key, and lists all keys by section. A key that no code refers to is
/// named `_`.
macro_rules! key_table {
    ($($section:expr => { $($name:tt = $key:expr;)* })*) => {
        $($(pub const $name: Key = $key;)*)*
        pub(super) const KEY_SECTIONS: &[(KeySection, &[Key])] = &[$(($section, &[$($key),*])),*];
    };
}

key_table! {
    KeySection {
        title: "Basic settings",
        introduction: "",
        prefixes: &[""],
        client_only: false,
    } => {
        DATA_DIR = key("dataDir", File, Path, Derived("required"), Supported,
            "Directory for snapshots and `myid`, and for transaction logs unless `dataLogDir` is \
             set");
        DATA_LOG_DIR = key("dataLogDir", File, Path, Derived("`dataDir`"), Supported,
            "Directory for transaction logs. A dedicated device reduces write latency");
        CLIENT_PORT = key("clientPort", File, Port, Unset, Supported,
            "Plaintext client port. It can also be set in this server's `server.N` line. If \
             there is none, or it is 0, no plaintext port is opened").on_reload(Rewritten);
        CLIENT_PORT_ADDRESS = key("clientPortAddress", File, Text, Derived("all addresses"), Supported,
            "Address or host name to which `clientPort` is bound. The start waits while no name server answers").on_reload(Rewritten);
        CLIENT_PORT_LISTEN_BACKLOG = key("clientPortListenBacklog", File, Int, Value("-1"), Supported,
            "Listen backlog of the client port; -1 uses the server's default");
        TICK_TIME = key("tickTime", File, Int, Value("3000"), Supported,
            "Base time unit in milliseconds, for heartbeats, session expiry and the quorum \
             limits. 2000 if the server is started without arguments");
        MIN_SESSION_TIMEOUT = key("minSessionTimeout", File, Int, Derived("2 × `tickTime`"), Supported,
            "Minimum session timeout in milliseconds").on_reload(LiveWithSameTick);
        MAX_SESSION_TIMEOUT = key("maxSessionTimeout", File, Int, Derived("20 × `tickTime`"), Supported,
            "Maximum session timeout in milliseconds").on_reload(LiveWithSameTick);
        DATADIR_AUTOCREATE = key("datadir.autocreate", Property, Bool, Value("true"), Supported,
            "Create missing data directories at startup");
        CLIENT_TCP_KEEP_ALIVE = key("clientTcpKeepAlive", Property, Bool, Value("false"), Supported,
            "Enable TCP keepalive on client connections");
        PREFER_IPV4_STACK = key("java.net.preferIPv4Stack", Flag, Bool, Value("false"), Supported,
            "Listen on IPv4 addresses only");
    }
    KeySection {
        title: "Transaction log and snapshots",
        introduction: "",
        prefixes: &[""],
        client_only: false,
    } => {
        FORCE_SYNC = key("forceSync", Property, Text, Value("yes"), Supported,
            "`no` skips the fsync before a write is acknowledged. **Acknowledged writes can then \
             be lost**");
        FSYNC_WARNING_THRESHOLD_MS = key("fsync.warningthresholdms", Property, Int, Value("1000"), Supported,
            "Log a warning when an fsync takes longer than this many milliseconds");
        OLD_FSYNC_WARNING_THRESHOLD_MS = key("fsync.warningthresholdms", Flag, Int, Value("1000"), Supported,
            "Older name of the previous setting, used if that is not set");
        PRE_ALLOC_SIZE = key("preAllocSize", Property, Int, Value("65536"), Supported,
            "Size in KiB by which a log file is preallocated; 0 disables preallocation");
        TXN_LOG_SIZE_LIMIT_IN_KB = key("txnLogSizeLimitInKb", Property, Int, Value("-1"), Supported,
            "Roll the log when a file reaches this size in KiB; -1 is unlimited");
        SNAP_COUNT = key("snapCount", Property, Int, Value("100000"), Supported,
            "Take a snapshot after a random number of transactions between half of this and \
             this. At least 2");
        SNAP_SIZE_LIMIT_IN_KB = key("snapSizeLimitInKb", Property, Int, Value("4194304"), Supported,
            "Like `snapCount`, but in KiB written to the log; 0 or less disables it. Setting it \
             turns off [early snapshots](../operating/overload.md#early-snapshots-and-purges)");
        SNAPSHOT_COMPRESSION_METHOD = key("snapshot.compression.method", Property, Text, Derived("no compression"), Supported,
            "`gz` or `snappy`. Applies to new snapshots; all formats can be read");
        SNAPSHOT_TRUST_EMPTY = key("snapshot.trust.empty", Property, Bool, Value("false"), Supported,
            "Allow starting from transaction logs without a snapshot, as when upgrading from \
             ZooKeeper 3.4");
        AUTOPURGE_SNAP_RETAIN_COUNT = key("autopurge.snapRetainCount", File, Int, Value("3"), Supported,
            "Number of snapshots that a purge keeps, with their logs. At least 3");
        AUTOPURGE_PURGE_INTERVAL = key("autopurge.purgeInterval", File, Text, Value("0"), Supported,
            "Hours between purges, or a number with the suffix `ms`, `s`, `m`, `h` or `d`. 0 \
             disables purging");
        DIGEST_ENABLED = key("digest.enabled", Property, Bool, Value("true"), Supported,
            "Write a digest of the tree to logs and snapshots, and verify it to detect \
             divergence");
    }
    KeySection {
        title: "Znodes and quotas",
        introduction: "",
        prefixes: &[""],
        client_only: false,
    } => {
        EXTENDED_TYPES_ENABLED = key("extendedTypesEnabled", Property, Bool, Value("false"), Supported,
            "Enable TTL nodes. Server IDs must then be at most 254");
        EMULATE_353_TTL_NODES = key("emulate353TTLNodes", Property, Bool, Value("false"), Supported,
            "Use the TTL encoding of ZooKeeper 3.5.3");
        ENFORCE_QUOTA = key("enforceQuota", Property, Bool, Value("false"), Supported,
            "Reject writes that exceed a [hard quota](../operating/sharing.md#set-the-limits), and log \
             the breaches of all quotas").on_reload(Live);
        CONTAINER_CHECK_INTERVAL_MS = key("znode.container.checkIntervalMs", Flag, Int, Value("60000"), Supported,
            "Milliseconds between checks for empty containers and expired TTL nodes");
        CONTAINER_MAX_PER_MINUTE = key("znode.container.maxPerMinute", Flag, Int, Value("10000"), Supported,
            "Maximum number of such nodes deleted per minute");
        CONTAINER_MAX_NEVER_USED_INTERVAL_MS = key("znode.container.maxNeverUsedIntervalMs", Flag, Int, Value("300000"), Supported,
            "Delete a container that has never had a child after this many milliseconds; 0 keeps \
             it. `zoo.cfg` can also set the value 0");
    }
    KeySection {
        title: "Ensemble membership",
        introduction: "See [reconfiguration](../operating/reconfiguration.md) for changing the members of a \
             running ensemble.",
        prefixes: &[""],
        client_only: false,
    } => {
        ANY_SERVER = key("server.*", File, Text, Unset, Family,
            "`server.ID=host:quorumPort:electionPort[:participant|observer][;[host:]clientPort[;[host:]secureClientPort]]`. \
             Each server reads its own ID from `dataDir/myid`").on_reload(Rewritten);
        ANY_GROUP = key("group*", File, Text, Unset, Family,
            "`group.N=ID:ID:...` assigns participants to a group, for hierarchical quorums").on_reload(Rewritten);
        ANY_WEIGHT = key("weight*", File, Int, Derived("1"), Family,
            "`weight.ID=N` sets the voting weight of a participant within its group").on_reload(Rewritten);
        DYNAMIC_CONFIG_FILE = key("dynamicConfigFile", File, Path, Unset, Supported,
            "File that holds the `server.*`, `group.*` and `weight.*` lines. Reconfiguration \
             maintains it").on_reload(Rewritten);
        VERSION = key("version", File, Text, Value("0"), Supported,
            "Version of the membership, as a hexadecimal zxid. Not used with \
             `dynamicConfigFile`");
        RECONFIG_ENABLED = key("reconfigEnabled", File, Bool, Value("false"), Supported,
            "Allow membership changes with `reconfig`. Use the same value on every server");
        RECONFIG_DIGEST = key("reconfigDigest", File, Text, Unset, Supported,
            "`base64(SHA-256(password))`. If set, only a client that sends this password with the \
             `reconfig` scheme may reconfigure, even with `skipACL`. It is a superuser. The Helm \
             chart sets this key");
        STANDALONE_ENABLED = key("standaloneEnabled", File, Bool, Value("true"), Supported,
            "Run standalone if fewer than two participants are configured. If false, a single \
             server runs as an ensemble that can grow");
        PEER_TYPE = key("peerType", File, Text, Unset, Supported,
            "`participant` or `observer`. The `server.N` line takes precedence").on_reload(Rewritten);
        MULTI_ADDRESS_ENABLED = key("multiAddress.enabled", Property, Bool, Value("false"), Supported,
            "Allow several addresses per member, separated by `|`");
        DB_AUTOCREATE = key("db.autocreate", Property, Bool, Value("true"), Supported,
            "If false, a member with an empty data directory does not vote until it has \
             synchronized or finds `dataDir/initialize`");
    }
    KeySection {
        title: "Election and replication",
        introduction: "",
        prefixes: &[""],
        client_only: false,
    } => {
        INIT_LIMIT = key("initLimit", File, Int, Derived("required in an ensemble"), Supported,
            "Ticks allowed for a learner to connect and synchronize, and for a new leader to \
             gather a quorum");
        SYNC_LIMIT = key("syncLimit", File, Int, Derived("required in an ensemble"), Supported,
            "Ticks that a leader and a learner wait for each other before disconnecting");
        CONNECT_TO_LEARNER_MASTER_LIMIT = key("connectToLearnerMasterLimit", File, Int, Derived("`initLimit`"), Supported,
            "Ticks allowed for connecting to the leader");
        ELECTION_ALG = key("electionAlg", File, Int, Value("3"), Supported,
            "Election algorithm. Only 3 is supported");
        QUORUM_LISTEN_ON_ALL_IPS = key("quorumListenOnAllIPs", File, Bool, Value("false"), Supported,
            "Bind the quorum and election ports to all addresses, instead of the one in the \
             `server.N` line");
        CNX_TIMEOUT = key("cnxTimeout", Property, Int, Value("5000"), Supported,
            "Connect timeout of election connections in milliseconds; 0 is unlimited");
        QUORUM_CNXN_TIMEOUT_MS = key("quorumCnxnTimeoutMs", Property, Int, Derived("`syncLimit` × `tickTime`"), Supported,
            "Handshake timeout of election connections in milliseconds");
        ELECTION_PORT_BIND_RETRY = key("electionPortBindRetry", Property, Int, Value("3"), Supported,
            "Attempts to bind the election port, one second apart, before exiting with code 14; \
             0 retries forever");
        TCP_KEEP_ALIVE = key("tcpKeepAlive", Property, Bool, Value("false"), Supported,
            "Enable TCP keepalive on election connections");
        MIN_NOTIFICATION_INTERVAL = key("fastleader.minNotificationInterval", Property, Int, Value("200"), Supported,
            "Initial delay in milliseconds before votes are resent. It doubles each time");
        MAX_NOTIFICATION_INTERVAL = key("fastleader.maxNotificationInterval", Property, Int, Value("60000"), Supported,
            "Maximum delay in milliseconds before votes are resent");
        KEEP_CONNECTIONS_ON_LEADER_CHANGE = key("keepConnectionsOnLeaderChange", Property, Bool, Value("true"), Supported,
            "Oxkeeper extension. Keep client connections open across a leader change");
        SESSION_LEASES = key("sessionLeases", Property, Bool, Value("true"), Supported,
            "Oxkeeper extension. Stop responding to a client, and then disconnect it, when no \
             quorum confirms its session in time");
        LEADER_FAILURE_TIMEOUT_MS = key("leader.failureTimeoutMs", Property, Int, Value("0"), Supported,
            "Oxkeeper extension. Milliseconds of silence after which a quorum of followers \
             replaces its leader; 0 waits for `syncLimit`");
        LEADER_PREFERRED = key("leader.preferred", Property, Bool, Value("false"), Supported,
            "Oxkeeper extension. Make this member a [preferred \
             leader](../operating/availability.md#preferred-leader)").on_reload(Live);
        LEADER_SERVES = key("leaderServes", Property, Text, Value("yes"), Supported,
            "`no` makes the leader reject client connections");
        LEADER_MAX_TIME_TO_WAIT_FOR_EPOCH = key("leader.maxTimeToWaitForEpoch", Property, Int, Value("-1"), Supported,
            "After this many milliseconds without a quorum, a new leader steps down if one of \
             its voters has started a new election; -1 waits for `initLimit`");
        LEADER_MAX_CONCURRENT_SNAP_SYNCS = key("leader.maxConcurrentSnapSyncs", Property, Int, Value("10"), Supported,
            "Maximum number of concurrent SNAP syncs to observers");
        LEADER_MAX_CONCURRENT_DIFF_SYNCS = key("leader.maxConcurrentDiffSyncs", Property, Int, Value("100"), Supported,
            "Maximum number of concurrent DIFF syncs to observers");
        LEADER_CONNECT_DELAY_DURING_RETRY_MS = key("leaderConnectDelayDuringRetryMs", Property, Int, Value("100"), Supported,
            "Milliseconds between attempts to connect to the leader");
        COMMIT_LOG_COUNT = key("commitLogCount", Property, Int, Value("500"), Supported,
            "Committed transactions kept in memory for DIFF syncs. At least 500");
        SNAPSHOT_SIZE_FACTOR = key("snapshotSizeFactor", Property, Float, Value("0.33"), Supported,
            "Synchronize a learner from the on-disk log if the records that it lacks take at most \
             this fraction of the current tree's size. A negative value disables this");
        FORCE_SNAPSHOT_SYNC = key("forceSnapshotSync", Property, Bool, Value("false"), Supported,
            "Always synchronize learners with a snapshot");
        CLOSE_SESSION_TXN_ENABLED = key("closeSessionTxn.enabled", Property, Bool, Value("true"), Conditional(CLOSE_SESSION_REASON),
            "List the deleted ephemeral nodes in closeSession transactions. Disable it only \
             while the ensemble has servers older than 3.6");
        LOCAL_SESSIONS_ENABLED = key("localSessionsEnabled", File, Bool, Value("false"), Supported,
            "Create sessions on the local server only, without a quorum write");
        LOCAL_SESSIONS_UPGRADING_ENABLED = key("localSessionsUpgradingEnabled", File, Bool, Value("false"), Supported,
            "Upgrade a local session to a global one when it creates an ephemeral node");
        READ_ONLY_MODE = key("readonlymode.enabled", Flag, Bool, Value("false"), Supported,
            "Serve read-only clients while there is no quorum");
    }
    KeySection {
        title: "Observers",
        introduction: "",
        prefixes: &[""],
        client_only: false,
    } => {
        SYNC_ENABLED = key("syncEnabled", File, Bool, Value("true"), Supported,
            "Observers write transaction logs and snapshots");
        OBSERVER_SYNC_ENABLED = key("observer.syncEnabled", Property, Bool, Derived("`syncEnabled`"), Supported,
            "Overrides `syncEnabled`");
        OBSERVER_MASTER_PORT = key("observerMasterPort", File, Port, Value("0"), Supported,
            "Port on which followers serve observers; 0 disables it");
        OBSERVER_MASTER_SIZE_LIMIT = key("observerMaster.sizeLimit", Property, Int, Value("33554432"), Supported,
            "Bytes of committed transactions that a follower buffers for lagging observers");
        OBSERVER_RECONNECT_DELAY_MS = key("observer.reconnectDelayMs", Property, Int, Value("0"), Supported,
            "Maximum random delay in milliseconds before an observer connects");
        OBSERVER_ELECTION_DELAY_MS = key("observer.election.DelayMs", Property, Int, Value("200"), Supported,
            "Maximum random delay in milliseconds before an observer looks for a new leader");
    }
    KeySection {
        title: "Limits",
        introduction: "",
        prefixes: &[""],
        client_only: false,
    } => {
        MAX_CLIENT_CNXNS = key("maxClientCnxns", File, Int, Value("60"), Supported,
            "Maximum number of connections per IP address; 0 is unlimited. The default is 0 if \
             the server is started as `port datadir`").on_reload(Live);
        MAX_CNXNS = key("maxCnxns", Property, Int, Value("0"), Supported,
            "Maximum total number of client connections; 0 is unlimited").on_reload(Live);
        JUTE_MAX_BUFFER = key("jute.maxbuffer", Flag, Int, Value("1048575"), Supported,
            "Maximum request size in bytes. Use the same value on every server and client");
        JUTE_EXTRA_SIZE = key("jute.maxbuffer.extrasize", Property, Int, Derived("`jute.maxbuffer`"), Supported,
            "Additional bytes allowed for log and snapshot records. At least 1024");
        MULTI_READ_MAX_OPS = key("multiRead.maxOps", Property, Int, Value("0"), Supported,
            "Maximum number of operations in a multiRead; 0 is unlimited. Apache ZooKeeper 3.10 \
             defaults to 1000").on_reload(Live);
        MULTI_READ_MAX_RESPONSE_BYTES = key("multiRead.maxResponseBytes", Property, Int,
            Derived("64 MiB, not counting the last operation"), Supported,
            "Maximum size in bytes of the data and child names that a multiRead returns; 0 allows \
             the protocol's maximum of 2 GiB").on_reload(Live);
        GLOBAL_OUTSTANDING_LIMIT = key("globalOutstandingLimit", Property, Int, Value("1000"), Supported,
            "Number of outstanding requests at which the server stops reading from clients");
        NIO_SESSIONLESS_CNXN_TIMEOUT = key("nio.sessionlessCnxnTimeout", Property, Int, Value("10000"), Supported,
            "Close a connection that has no session after this many milliseconds");
        LARGE_REQUEST_THRESHOLD = key("largeRequestThreshold", Property, Int, Value("-1"), Supported,
            "Size in bytes above which a request counts as large; -1 disables the limit on large \
             requests");
        LARGE_REQUEST_MAX_BYTES = key("largeRequestMaxBytes", Property, Int, Value("104857600"), Supported,
            "Maximum total size of large requests in progress");
        MEMORY_LIMIT_IN_MB = key("memoryLimitInMb", Property, Int, Derived("40% to 75% of the available memory"), Supported,
            "Oxkeeper extension. Memory of the tree at which \
             [writes that grow it are rejected](../operating/overload.md#memory-limit); 0 is \
             unlimited").on_reload(Live);
        DISK_ALARM_THRESHOLD_IN_MB = key("diskAlarmThresholdInMb", Property, Int, Derived("10% of the volume, up to 2048"), Supported,
            "Oxkeeper extension. Free disk space below which the \
             [disk alarm](../operating/overload.md#disk-alarm) is raised; 0 disables it").on_reload(Live);
        MAX_EPHEMERALS_PER_SESSION = key("maxEphemeralsPerSession", Property, Int, Value("0"), Supported,
            "Oxkeeper extension. Maximum number of ephemeral znodes per session; 0 is unlimited").on_reload(Live);
        MAX_WATCHES_PER_SESSION = key("maxWatchesPerSession", Property, Int, Value("0"), Supported,
            "Oxkeeper extension. Maximum number of watches per session; 0 is unlimited").on_reload(Live);
    }
    KeySection {
        title: "Throttling",
        introduction: "",
        prefixes: &[""],
        client_only: false,
    } => {
        THROTTLE_TOKENS = key("connection_throttle_tokens", Property, Int, Value("0"), Supported,
            "Capacity of the token bucket for connect requests; 0 disables connection \
             throttling").on_reload(Live);
        THROTTLE_FILL_TIME = key("connection_throttle_fill_time", Property, Int, Value("1"), Supported,
            "Refill interval of the bucket in milliseconds").on_reload(Live);
        THROTTLE_FILL_COUNT = key("connection_throttle_fill_count", Property, Int, Value("1"), Supported,
            "Tokens added per refill interval").on_reload(Live);
        THROTTLE_FREEZE_TIME = key("connection_throttle_freeze_time", Property, Int, Value("-1"), Supported,
            "Milliseconds between updates of the drop probability; -1 disables probabilistic \
             dropping").on_reload(Live);
        THROTTLE_DROP_INCREASE = key("connection_throttle_drop_increase", Property, Float, Value("0.02"), Supported,
            "Increase in drop probability per update while the bucket is empty").on_reload(Live);
        THROTTLE_DROP_DECREASE = key("connection_throttle_drop_decrease", Property, Float, Value("0.002"), Supported,
            "Decrease in drop probability per update while the bucket is full enough").on_reload(Live);
        THROTTLE_DECREASE_RATIO = key("connection_throttle_decrease_ratio", Property, Float, Value("0"), Supported,
            "Fraction of tokens that may be missing for the bucket to count as full enough").on_reload(Live);
        THROTTLE_WEIGHT_ENABLED = key("connection_throttle_weight_enabled", Property, Bool, Value("false"), Supported,
            "Charge each kind of session its own weight").on_reload(Live);
        THROTTLE_GLOBAL_SESSION_WEIGHT = key("connection_throttle_global_session_weight", Property, Int, Value("3"), Supported,
            "Tokens for a new global session").on_reload(Live);
        THROTTLE_RENEW_SESSION_WEIGHT = key("connection_throttle_renew_session_weight", Property, Int, Value("2"), Supported,
            "Tokens for resuming a session").on_reload(Live);
        THROTTLE_LOCAL_SESSION_WEIGHT = key("connection_throttle_local_session_weight", Property, Int, Value("1"), Supported,
            "Tokens for a new local session").on_reload(Live);
        REQUEST_THROTTLE_MAX_REQUESTS = key("request_throttle_max_requests", Property, Int, Value("0"), Supported,
            "Number of requests in progress at which further requests wait; 0 disables request \
             throttling");
        REQUEST_THROTTLE_STALL_TIME = key("request_throttle_stall_time", Property, Int, Value("100"), Supported,
            "Milliseconds between checks on a throttled request");
        REQUEST_THROTTLE_DROP_STALE = key("request_throttle_drop_stale", Property, Bool, Value("true"), Supported,
            "Drop stale requests instead of processing them");
        REQUEST_STALE_CONNECTION_CHECK = key("request_stale_connection_check", Property, Bool, Value("true"), Supported,
            "A request is stale once its connection is closed");
        REQUEST_STALE_LATENCY_CHECK = key("request_stale_latency_check", Property, Bool, Value("false"), Supported,
            "A request is stale once it is older than its session timeout");
        THROTTLED_OP_WAIT_TIME = key("throttled_op_wait_time", Property, Int, Value("0"), Supported,
            "Reject a request that has been throttled for longer than this many milliseconds; 0 \
             is unlimited");
        ANY_REQUEST_RATE = key("requestRate.*", Property, Text, Unset, Family,
            "Oxkeeper extension. Requests per second for one user, address range or subtree, such as `100 \
             digest:bob`, `20 ip:10.0.0.0/24` or `500 /app`").on_reload(Live);
    }
    KeySection {
        title: "Authentication and ACLs",
        introduction: "",
        prefixes: &[""],
        client_only: false,
    } => {
        ANY_AUTH_PROVIDER = key("authProvider.*", Property, Text, Unset, Family,
            "Enables a provider from `org.apache.zookeeper.server.auth`, by its full class name: \
             `SASLAuthenticationProvider`, `X509AuthenticationProvider`, \
             `KeyAuthenticationProvider`, `EnsembleAuthenticationProvider`, \
             `DigestAuthenticationProvider` or `IPAuthenticationProvider`. Any other class is \
             rejected");
        SKIP_ACL = key("skipACL", Property, Text, Value("no"), Supported,
            "`yes` **disables all ACL checks**");
        ENFORCE_AUTH_ENABLED = key("enforce.auth.enabled", Property, Bool, Value("false"), Supported,
            "Require clients to authenticate with one of `enforce.auth.schemes`");
        ENFORCE_AUTH_SCHEMES = key("enforce.auth.schemes", Property, List, Unset, Supported,
            "Schemes that satisfy `enforce.auth.enabled`");
        DIGEST_AUTH_ENABLED = key("DigestAuthenticationProvider.enabled", Property, Bool, Value("true"), Supported,
            "Enable the `digest` scheme");
        DIGEST_ALG = key("DigestAuthenticationProvider.digestAlg", Property, Text, Value("SHA1"), Supported,
            "Hash algorithm of the `digest` scheme, such as `SHA-256` or `SHA3-256`");
        SUPER_DIGEST = key("DigestAuthenticationProvider.superDigest", Property, Text, Unset, Supported,
            "`user:base64(hash(user:password))` of a superuser, who bypasses ACLs. Separate several \
             with commas");
        X509_SUPER_USER = key("X509AuthenticationProvider.superUser", Property, Text, Unset, Supported,
            "Certificate subject or URI identity of a superuser");
        ENSEMBLE_AUTH_NAME = key("ensembleAuthName", Property, List, Unset, Supported,
            "Ensemble names that the `ensemble` scheme accepts");
    }
    KeySection {
        title: "SASL and Kerberos",
        introduction: "",
        prefixes: &[""],
        client_only: false,
    } => {
        JAAS_FILE = key("java.security.auth.login.config", Flag, Path, Unset, Supported,
            "JAAS file. Setting this in `zoo.cfg` is a startup error");
        SASL_SERVER_CONFIG = key("sasl.serverconfig", Property, Text, Value("Server"), Supported,
            "JAAS section for authenticating clients");
        SESSION_REQUIRE_CLIENT_SASL_AUTH = key("sessionRequireClientSASLAuth", Property, Bool, Value("false"), Supported,
            "Reject clients that have not authenticated with SASL");
        ALLOW_SASL_FAILED_CLIENTS = key("allowSaslFailedClients", Property, Bool, Value("false"), Supported,
            "Keep a client connected, unauthenticated, after its SASL authentication fails");
        SUPER_USER = key("superUser", Property, Text, Unset, Family,
            "SASL user who bypasses ACLs");
        ANY_SUPER_USER = key("superUser.*", Property, Text, Unset, Family,
            "Additional SASL superusers, one per key");
        SUPER_PASSWORD = key("SASLAuthenticationProvider.superPassword", Property, Text, Unset, Supported,
            "Overrides the password of `user_super` in the JAAS file");
        LET_ANY_SASL_USER_DO_X = key("letAnySaslUserDoX", Property, Text, Unset, Supported,
            "Permissions granted to this user apply to every SASL-authenticated client");
        QUORUM_ENABLE_SASL = key("quorum.auth.enableSasl", File, Bool, Value("false"), Supported,
            "Enable SASL between servers");
        QUORUM_LEARNER_REQUIRE_SASL = key("quorum.auth.learnerRequireSasl", File, Bool, Value("false"), Supported,
            "Authenticate outgoing quorum connections. Requires `quorum.auth.enableSasl`");
        QUORUM_SERVER_REQUIRE_SASL = key("quorum.auth.serverRequireSasl", File, Bool, Value("false"), Supported,
            "Reject unauthenticated quorum connections. Requires both previous keys");
        QUORUM_SERVER_SASL_LOGIN_CONTEXT = key("quorum.auth.server.saslLoginContext", File, Text, Value("QuorumServer"), Supported,
            "JAAS section for incoming quorum connections");
        QUORUM_LEARNER_SASL_LOGIN_CONTEXT = key("quorum.auth.learner.saslLoginContext", File, Text, Value("QuorumLearner"), Supported,
            "JAAS section for outgoing quorum connections");
        QUORUM_SERVER_LOGIN_CONTEXT = key("quorum.auth.server.loginContext", Property, Text, Unset, Supported,
            "Common misspelling of `quorum.auth.server.saslLoginContext`. Produces a warning if \
             it names the section in use, and an error otherwise");
        QUORUM_LEARNER_LOGIN_CONTEXT = key("quorum.auth.learner.loginContext", Property, Text, Unset, Supported,
            "Common misspelling of `quorum.auth.learner.saslLoginContext`, handled in the same \
             way");
        QUORUM_KERBEROS_SERVICE_PRINCIPAL = key("quorum.auth.kerberos.servicePrincipal", File, Text, Value("zkquorum/localhost"), Supported,
            "Service principal of the members. `_HOST` expands to each member's host name");
        KERBEROS_CANONICALIZE_HOST_NAMES = key("kerberos.canonicalizeHostNames", Property, Bool, Value("false"), Supported,
            "Use canonical host names in the members' principals");
        KERBEROS_REMOVE_HOST_FROM_PRINCIPAL = key("kerberos.removeHostFromPrincipal", Property, Bool, Value("false"), Supported,
            "Omit the host from a client's user name");
        KERBEROS_REMOVE_REALM_FROM_PRINCIPAL = key("kerberos.removeRealmFromPrincipal", Property, Bool, Value("false"), Supported,
            "Omit the realm from a client's user name");
        AUTH_TO_LOCAL = key("security.auth_to_local", Property, Text, Value("DEFAULT"), Conditional(NO_KERBEROS_REASON),
            "Rules that map principals to user names: `DEFAULT` or \
             `RULE:[n:format](filter)s/from/to/g`");
        REQUIRE_KERBEROS_CONFIG = key("requireKerberosConfig", Property, Bool, Value("false"), Conditional(NO_KERBEROS_REASON),
            "Fail at startup if no default realm is configured");
        KRB5_CONF = key("java.security.krb5.conf", Flag, Path, Derived("`$KRB5_CONFIG` or `/etc/krb5.conf`"), Supported,
            "Kerberos configuration file");
        KRB5_REALM = key("java.security.krb5.realm", Flag, Text, Unset, Supported,
            "Default realm. Requires `java.security.krb5.kdc`");
        KRB5_KDC = key("java.security.krb5.kdc", Flag, Text, Unset, Supported,
            "KDC of the default realm. Requires `java.security.krb5.realm`");
        KRB5_PRINCIPAL = key("sun.security.krb5.principal", Flag, Text, Unset, Supported,
            "Overrides the `principal` option in the JAAS file");
    }
    KeySection {
        title: "TLS listeners",
        introduction: "",
        prefixes: &[""],
        client_only: false,
    } => {
        SECURE_CLIENT_PORT = key("secureClientPort", File, Port, Unset, Supported,
            "TLS-only client port").on_reload(Rewritten);
        SECURE_CLIENT_PORT_ADDRESS = key("secureClientPortAddress", File, Text, Derived("all addresses"), Supported,
            "Address or host name to which `secureClientPort` is bound").on_reload(Rewritten);
        CLIENT_PORT_UNIFICATION = key("client.portUnification", Property, Bool, Value("false"), Supported,
            "Also accept TLS on `clientPort`");
        CLIENT_CERT_RELOAD = key("client.certReload", Property, Bool, Value("true"), Supported,
            "Reload the client port's stores when the files change");
        SSL_QUORUM = key("sslQuorum", File, Bool, Value("false"), Supported,
            "Use and require TLS between servers");
        PORT_UNIFICATION = key("portUnification", File, Bool, Value("false"), Supported,
            "Accept both TLS and plaintext on the quorum and election ports, for a rolling \
             upgrade to TLS");
        SSL_QUORUM_RELOAD_CERT_FILES = key("sslQuorumReloadCertFiles", Property, Bool, Value("true"), Supported,
            "Reload the quorum stores when the files change");
        FIPS_MODE = key("fips-mode", Property, Bool, Value("true"), Supported,
            "Selects the default and the matching rules of hostname verification, as in Apache \
             ZooKeeper. On a client, setting it to true rejects DIGEST-MD5");
        REFUSE_WEAK_CERTIFICATES = key("ssl.refuseWeakCertificates", Property, Bool, Value("false"), Supported,
            "Oxkeeper extension. Reject weak certificates that Apache ZooKeeper accepts, on all \
             TLS listeners");
        SSL_AUTH_PROVIDER = key("ssl.authProvider", Property, Text, Value("x509"), Supported,
            "Scheme that authenticates TLS clients. Only `x509` is supported");
        OUTSTANDING_HANDSHAKE_LIMIT = key("netty.server.outstandingHandshake.limit", Property, Int, Value("-1"), Supported,
            "Maximum number of concurrent TLS handshakes; -1 is unlimited");
        EARLY_DROP_HANDSHAKES = key("netty.server.earlyDropSecureConnectionHandshakes", Property, Bool, Value("false"), Supported,
            "Drop TLS connections before the handshake while the server is not serving");
        JVM_CHECK_REVOCATION = key("com.sun.net.ssl.checkRevocation", Flag, Bool, Value("false"), Supported,
            "Default of `ssl.crl` and `ssl.quorum.crl`");
        JVM_TRUST_STORE = key("javax.net.ssl.trustStore", Flag, Path, Unset, RejectedWithTls,
            "The JVM trust store is not supported. Rejected unless the listener has its own \
             `trustStore.location`");
    }
    KeySection {
        title: "TLS stores and protocols",
        introduction: "`ssl.*` applies to the client ports, `ssl.quorum.*` to quorum connections and the \
             AdminServer, and `metricsProvider.ssl.*` to the Prometheus endpoint.",
        prefixes: &["ssl.", "ssl.quorum.", "metricsProvider.ssl."],
        client_only: false,
    } => {
        TLS_KEY_STORE_LOCATION = key("keyStore.location", Property, Path, Unset, Supported,
            "Key store with the server's private key and certificate chain. Required for TLS");
        TLS_KEY_STORE_PASSWORD = key("keyStore.password", Property, Text, Unset, Supported,
            "Password of the key store");
        TLS_KEY_STORE_PASSWORD_PATH = key("keyStore.passwordPath", Property, Path, Unset, Supported,
            "File that contains the password. Takes precedence over `password`");
        TLS_KEY_STORE_TYPE = key("keyStore.type", Property, Text, Derived("from the file extension"), Supported,
            "`JKS`, `PKCS12` or `PEM`. `BCFKS` is not supported");
        TLS_TRUST_STORE_LOCATION = key("trustStore.location", Property, Path, Unset, Supported,
            "Trust store with the CA certificates. Without it, the client port rejects all \
             client certificates");
        TLS_TRUST_STORE_PASSWORD = key("trustStore.password", Property, Text, Unset, Supported,
            "Password of the trust store");
        TLS_TRUST_STORE_PASSWORD_PATH = key("trustStore.passwordPath", Property, Path, Unset, Supported,
            "File that contains the password");
        TLS_TRUST_STORE_TYPE = key("trustStore.type", Property, Text, Derived("from the file extension"), Supported,
            "`JKS`, `PKCS12` or `PEM`");
        TLS_CLIENT_KEY_STORE_LOCATION = key("client.keyStore.location", Property, Path, Derived("`keyStore.location`"), Supported,
            "Separate key store for outgoing connections. Used by quorum connections and \
             clients");
        TLS_CLIENT_KEY_STORE_PASSWORD = key("client.keyStore.password", Property, Text, Unset, Supported,
            "Password of that key store");
        TLS_CLIENT_KEY_STORE_PASSWORD_PATH = key("client.keyStore.passwordPath", Property, Path, Unset, Supported,
            "File that contains the password");
        TLS_CLIENT_KEY_STORE_TYPE = key("client.keyStore.type", Property, Text, Derived("from the file extension"), Supported,
            "`JKS`, `PKCS12` or `PEM`");
        TLS_SERVER_TRUST_STORE_LOCATION = key("server.trustStore.location", Property, Path, Derived("`trustStore.location`"), Supported,
            "Separate trust store for incoming connections. Not used by HTTP listeners");
        TLS_SERVER_TRUST_STORE_PASSWORD = key("server.trustStore.password", Property, Text, Unset, Supported,
            "Password of that trust store");
        TLS_SERVER_TRUST_STORE_PASSWORD_PATH = key("server.trustStore.passwordPath", Property, Path, Unset, Supported,
            "File that contains the password");
        TLS_SERVER_TRUST_STORE_TYPE = key("server.trustStore.type", Property, Text, Derived("from the file extension"), Supported,
            "`JKS`, `PKCS12` or `PEM`");
        TLS_PROTOCOL = key("protocol", Property, Text, Derived("both versions"), Supported,
            "`TLSv1.2` or `TLSv1.3`. Between servers, `TLSv1.3` also allows 1.2");
        TLS_ENABLED_PROTOCOLS = key("enabledProtocols", Property, List, Derived("from `protocol`"), Supported,
            "Enabled versions: `TLSv1.2`, `TLSv1.3` or both");
        TLS_CIPHERSUITES = key("ciphersuites", Property, List, Derived("all supported suites"), Supported,
            "Enabled cipher suites, by their Java names");
        TLS_CLIENT_AUTH = key("clientAuth", Property, Text, Value("need"), Supported,
            "Client certificate policy: `none`, `want` or `need`. HTTP listeners have their own \
             keys for this");
        TLS_HOSTNAME_VERIFICATION = key("hostnameVerification", Property, Bool, Derived("see description"), Supported,
            "Verify the host name of the server on outgoing connections. On by default in \
             clients and between servers. False also disables `clientHostnameVerification`");
        TLS_CLIENT_HOSTNAME_VERIFICATION = key("clientHostnameVerification", Property, Bool, Derived("see description"), Supported,
            "Verify the host name of the peer on incoming connections. Off by default on the \
             client port; between servers it follows `hostnameVerification`");
        TLS_ALLOW_REVERSE_DNS_LOOKUP = key("allowReverseDnsLookup", Property, Bool, Value("false"), Accepted,
            "Reverse DNS lookups are not supported; true produces a warning");
        TLS_CRL = key("crl", Property, Bool, Derived("true if `crl.location` is set"), Supported,
            "Check certificate revocation. Requires `crl.location`, because CRLs are not \
             downloaded");
        TLS_CRL_LOCATION = key("crl.location", Property, Path, Unset, Supported,
            "Oxkeeper extension. File with certificate revocation lists");
        TLS_HANDSHAKE_DETECTION_TIMEOUT_MILLIS = key("handshakeDetectionTimeoutMillis", Property, Int, Value("5000"), Supported,
            "With `portUnification`, treat a quorum connection as plaintext if it is silent for \
             this many milliseconds. Only the `ssl.quorum.` key has an effect");
        TLS_SSL_PROVIDER = key("sslProvider", Property, Text, Unset, Accepted,
            "TLS is always provided by rustls");
        TLS_OCSP = key("ocsp", Property, Bool, Value("false"), RejectedWithTls,
            "OCSP is not supported; use `crl.location`");
        TLS_CONTEXT_SUPPLIER_CLASS = key("context.supplier.class", Property, Text, Unset, RejectedWithTls,
            "Custom Java classes are not supported");
    }
    KeySection {
        title: "AdminServer and four-letter words",
        introduction: "See [monitoring](../operating/monitoring.md).",
        prefixes: &[""],
        client_only: false,
    } => {
        WHITELIST = key("4lw.commands.whitelist", Property, List, Value("srvr"), Supported,
            "Enabled four-letter words, or `*` for all. `srvr` is always enabled, and so is \
             `isro` with `readonlymode.enabled`. `*` does not include ClickHouse Keeper's `csnp`, \
             `rqld` and `ydld`").on_reload(Live);
        MNTR_DATA_STATE = key("4lw.mntr.dataState", Property, Bool, Value("true"), Supported,
            "Oxkeeper extension. Include the data state and the cluster ID, which have text values, \
             in `mntr`").on_reload(Live);
        ADMIN_ENABLE_SERVER = key("admin.enableServer", Property, Bool, Value("false"), Supported,
            "Enable the AdminServer and the web console");
        ADMIN_SERVER_ADDRESS = key("admin.serverAddress", Property, Text, Derived("all addresses"), Supported,
            "Address or host name to which the AdminServer is bound");
        ADMIN_SERVER_PORT = key("admin.serverPort", Property, Port, Value("8080"), Supported,
            "Port of the AdminServer");
        ADMIN_COMMAND_URL = key("admin.commandURL", Property, Text, Value("/commands"), Supported,
            "Path prefix of the commands");
        ADMIN_IDLE_TIMEOUT = key("admin.idleTimeout", Property, Int, Value("30000"), Supported,
            "Close idle connections after this many milliseconds");
        ADMIN_CONSOLE = key("admin.console", Property, Text, Value("read"), Supported,
            "Oxkeeper extension. Access level of the web console: `off`, `read` or `write`. ACLs \
             still apply");
        ADMIN_CONSOLE_PUBLIC_DETAILS = key("admin.consolePublicDetails", Property, Bool, Value("false"), Supported,
            "Oxkeeper extension. Show sessions, client addresses and the full status to every console \
             user, not only to superusers. ACLs still apply").on_reload(Live);
        ADMIN_FORCE_HTTPS = key("admin.forceHttps", Property, Bool, Value("false"), Supported,
            "Accept only HTTPS, using the `ssl.quorum.*` stores");
        ADMIN_PORT_UNIFICATION = key("admin.portUnification", Property, Bool, Value("false"), Supported,
            "Accept both HTTP and HTTPS");
        ADMIN_NEED_CLIENT_AUTH = key("admin.needClientAuth", Property, Bool, Value("false"), Supported,
            "Require a client certificate. Requires HTTPS");
        ADMIN_SNAPSHOT_ENABLED = key("admin.snapshot.enabled", Property, Bool, Derived("superusers only"), Supported,
            "True allows the `snapshot` command to any identity with all permissions on `/`, as in \
             Apache ZooKeeper. False disables it");
        ADMIN_RESTORE_ENABLED = key("admin.restore.enabled", Property, Bool, Derived("superusers only"), Supported,
            "True allows the `restore` command to any identity with all permissions on `/`, as in \
             Apache ZooKeeper. False disables it");
        ADMIN_RATE_LIMITER_INTERVAL_IN_MS = key("admin.rateLimiterIntervalInMS", Property, Int, Value("300000"), Supported,
            "Minimum interval between restores in milliseconds. As in Apache ZooKeeper, the same \
             number counts as microseconds for snapshots");
        USE_X_FORWARDED_FOR = key("IPAuthenticationProvider.usexforwardedfor", Property, Bool, Value("false"), Supported,
            "Take the client address of an HTTP request from `X-Forwarded-For`. Enable it only \
             behind a trusted proxy");
    }
    KeySection {
        title: "Metrics and logging",
        introduction: "",
        prefixes: &[""],
        client_only: false,
    } => {
        METRICS_CLASS_NAME = key("metricsProvider.className", File, Text, Value("org.apache.zookeeper.metrics.impl.DefaultMetricsProvider"), Supported,
            "`org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider` enables the \
             Prometheus endpoint, as does Pulsar's copy of it. `org.apache.zookeeper.metrics.impl.NullMetricsProvider` is also \
             accepted");
        METRICS_HTTP_HOST = key("metricsProvider.httpHost", File, Text, Derived("all addresses"), Supported,
            "Address or host name to which the endpoint is bound");
        METRICS_HTTP_PORT = key("metricsProvider.httpPort", File, Port, Value("7000"), Supported,
            "HTTP port; -1 disables it. Disabled by default if `httpsPort` is set");
        METRICS_HTTPS_PORT = key("metricsProvider.httpsPort", File, Port, Value("-1"), Supported,
            "HTTPS port; -1 disables it. If it equals `httpPort`, one port accepts both");
        METRICS_EXPORT_JVM_INFO = key("metricsProvider.exportJvmInfo", File, Bool, Value("true"), Supported,
            "Also export the resource usage of the process");
        METRICS_SSL_NEED_CLIENT_AUTH = key("metricsProvider.ssl.need.client.auth", File, Bool, Value("true"), Supported,
            "Require a client certificate on the HTTPS port");
        METRICS_SSL_WANT_CLIENT_AUTH = key("metricsProvider.ssl.want.client.auth", File, Bool, Value("true"), Supported,
            "Request a client certificate, if it is not required");
        AUDIT_ENABLE = key("audit.enable", Property, Bool, Value("false"), Supported,
            "Write an audit log");
        AUDIT_IMPL_CLASS = key("audit.impl.class", Property, Text, Value("org.apache.zookeeper.audit.Slf4jAuditLogger"), Supported,
            "Only the default and `org.apache.zookeeper.audit.Log4jAuditLogger` are accepted");
        AUDIT_LOG_FILE = key("auditLogFile", Property, Path, Value("zookeeper_audit.log"), Supported,
            "Oxkeeper extension. The audit log, relative to `zookeeper.log.dir`. It may be the same \
             file as `logFile`");
        LOG_DIR = key("zookeeper.log.dir", Flag, Path, Value("."), Supported,
            "Directory of the audit log and the log file. Also set by `ZOO_LOG_DIR`");
        LOG_LEVEL = key("logLevel", Property, Text, Derived("`RUST_LOG`, or `zookeeper.root.logger`"), Supported,
            "Oxkeeper extension. `TRACE`, `DEBUG`, `INFO`, `WARN`, `ERROR` or `OFF`").on_reload(Live);
        LOG_FORMAT = key("logFormat", Property, Text, Value("text"), Supported,
            "Oxkeeper extension. `text` or [`json`](../operating/logging.md#json)");
        LOG_FILE = key("logFile", Property, Path, Unset, Supported,
            "Oxkeeper extension. Write the log to this [rotating file](../operating/logging.md#log-files), \
             relative to `zookeeper.log.dir`");
        ROOT_LOGGER = key("zookeeper.root.logger", Flag, Text, Value("INFO,CONSOLE"), Supported,
            "Log level and appenders. `ROLLINGFILE` enables the log file, which replaces standard \
             output unless `CONSOLE` is listed too. Also set by `ZOO_LOG4J_PROP`");
        ROLLING_LOG_FILE = key("zookeeper.log.file", Flag, Path, Value("zookeeper.log"), Supported,
            "Name of the log file that `ROLLINGFILE` enables");
    }
    KeySection {
        title: "ClickHouse",
        introduction: "See [ClickHouse](../getting-started/clickhouse.md).",
        prefixes: &[""],
        client_only: false,
    } => {
        CLICKHOUSE_EXTENSIONS = key("clickhouse.extensions", Property, Bool, Value("false"), Supported,
            "Enable ClickHouse Keeper's operations, handshakes and four-letter words. Set it on \
             every member");
        CLICKHOUSE_AVAILABILITY_ZONE = key("clickhouse.availabilityZone", Property, Text, Unset, Supported,
            "This server's availability zone, which ClickHouse reads to prefer a nearby server");
        CLICKHOUSE_MAX_READ_BYTES = key("clickhouse.maxReadBytes", Property, Int,
            Derived("an eighth of the available memory, between 64 MiB and 1 GiB"), Supported,
            "Maximum size in bytes of the response to one of ClickHouse's reads, up to 2 GiB. A \
             multiRead request may have a quarter of this size");
    }
    KeySection {
        title: "Client properties",
        introduction: "The shell and the other client commands read these from `CLIENT_JVMFLAGS`, `JVMFLAGS`, \
             `-D` options and the `-client-configuration` file, always with the `zookeeper.` prefix. \
             They also read the `ssl.*` stores and protocols, and the JAAS and Kerberos properties.",
        prefixes: &[""],
        client_only: true,
    } => {
        CLIENT_SECURE = key("client.secure", Property, Bool, Value("false"), Supported,
            "Connect with TLS");
        CLIENT_CNXN_SOCKET = key("clientCnxnSocket", Property, Text, Unset, Supported,
            "`ClientCnxnSocketNIO` or `ClientCnxnSocketNetty`. Both support TLS; any other class \
             is rejected");
        SASL_CLIENT = key("sasl.client", Property, Bool, Value("true"), Supported,
            "Authenticate with SASL if a JAAS file is configured");
        SASL_CLIENT_CONFIG = key("sasl.clientconfig", Property, Text, Value("Client"), Supported,
            "JAAS section of the client");
        SASL_CLIENT_USERNAME = key("sasl.client.username", Property, Text, Value("zookeeper"), Supported,
            "Service name in the servers' Kerberos principal");
        SASL_CLIENT_CANONICALIZE_HOSTNAME = key("sasl.client.canonicalize.hostname", Property, Bool, Value("true"), Supported,
            "Use the canonical host name in the servers' principal");
        SERVER_PRINCIPAL = key("server.principal", Property, Text, Derived("`<username>/<host>`"), Supported,
            "Kerberos principal of the servers");
        SERVER_REALM = key("server.realm", Property, Text, Unset, Supported,
            "Realm of the servers, if the principal has none");
    }
    KeySection {
        title: "Ignored keys",
        introduction: "These keys tune parts of Apache ZooKeeper that Oxkeeper does not have. They do not \
             prevent startup, and most produce a warning.",
        prefixes: &[""],
        client_only: false,
    } => {
        SERVER_CNXN_FACTORY = key("serverCnxnFactory", Property, Text, Unset, Accepted,
            "one implementation serves both plaintext and TLS; only an unknown class produces a \
             warning");
        _ = key("flushDelay", Property, Int, Unset, Ignored,
            "the log is synced as soon as the previous sync completes");
        _ = key("maxWriteQueuePollTime", Property, Int, Unset, Ignored,
            "the log is synced as soon as the previous sync completes");
        _ = key("maxBatchSize", Property, Int, Unset, Ignored,
            "the log is synced as soon as the previous sync completes");
        _ = key("nio.numSelectorThreads", Property, Int, Unset, Ignored,
            "Oxkeeper does not have this thread pool");
        _ = key("nio.numWorkerThreads", Property, Int, Unset, Ignored,
            "Oxkeeper does not have this thread pool");
        _ = key("nio.shutdownTimeout", Property, Int, Unset, Ignored,
            "Oxkeeper does not have this thread pool");
        _ = key("nio.directBufferBytes", Property, Int, Unset, Ignored,
            "Oxkeeper does not have this thread pool");
        _ = key("commitProcessor.numWorkerThreads", Property, Int, Unset, Ignored,
            "Oxkeeper does not have this thread pool");
        _ = key("commitProcessor.maxReadBatchSize", Property, Int, Unset, Ignored,
            "Oxkeeper does not have this thread pool");
        _ = key("commitProcessor.maxCommitBatchSize", Property, Int, Unset, Ignored,
            "Oxkeeper does not have this thread pool");
        _ = key("commitProcessor.shutdownTimeout", Property, Int, Unset, Ignored,
            "Oxkeeper does not have this thread pool");
        ADVANCED_FLOW_CONTROL = key("netty.advancedFlowControl.enabled", Property, Bool, Unset, Ignored,
            "flow control is always enabled");
        _ = key("request_throttler.shutdownTimeout", Property, Int, Unset, Ignored,
            "throttled requests are dropped when their connections close");
        _ = key("intBufferStartingSizeBytes", Property, Int, Unset, Ignored,
            "the initial buffer size is not configurable");
        _ = key("maxResponseCacheSize", Property, Int, Unset, Ignored,
            "Oxkeeper shares large responses without a setting");
        _ = key("maxGetChildrenResponseCacheSize", Property, Int, Unset, Ignored,
            "Oxkeeper shares large responses without a setting");
        _ = key("watchManagerName", Property, Text, Unset, Ignored,
            "the watch manager is not configurable");
        _ = key("watcherCleanThreshold", Property, Int, Unset, Ignored,
            "the watch manager is not configurable");
        _ = key("watcherCleanIntervalInSeconds", Property, Int, Unset, Ignored,
            "the watch manager is not configurable");
        _ = key("watcherCleanThreadsNum", Property, Int, Unset, Ignored,
            "the watch manager is not configurable");
        _ = key("maxInProcessingDeadWatchers", Property, Int, Unset, Ignored,
            "the watch manager is not configurable");
        _ = key("bitHashCacheSize", Property, Int, Unset, Ignored,
            "the watch manager is not configurable");
        _ = key("serializeLastProcessedZxid.enabled", Property, Bool, Unset, Ignored,
            "snapshots always include the last processed zxid");
        _ = key("quorum.cnxn.threads.size", File, Int, Unset, IgnoredInEnsemble,
            "quorum connections do not use dedicated threads");
        _ = key("leader.closeSocketAsync", Property, Bool, Unset, IgnoredInEnsemble,
            "quorum connections do not use dedicated threads");
        _ = key("learner.closeSocketAsync", Property, Bool, Unset, IgnoredInEnsemble,
            "quorum connections do not use dedicated threads");
        _ = key("learner.asyncSending", Property, Bool, Unset, IgnoredInEnsemble,
            "quorum connections do not use dedicated threads");
        _ = key("leader.closeSocketAsync", Flag, Bool, Unset, IgnoredInEnsemble,
            "quorum connections do not use dedicated threads");
        _ = key("learner.closeSocketAsync", Flag, Bool, Unset, IgnoredInEnsemble,
            "quorum connections do not use dedicated threads");
        _ = key("learner.asyncSending", Flag, Bool, Unset, IgnoredInEnsemble,
            "quorum connections do not use dedicated threads");
        _ = key("leader.nodelay", Flag, Bool, Unset, IgnoredInEnsemble,
            "TCP_NODELAY is always enabled on quorum connections");
        _ = key("follower.nodelay", Flag, Bool, Unset, IgnoredInEnsemble,
            "TCP_NODELAY is always enabled on quorum connections");
        _ = key("multiAddress.reachabilityCheckEnabled", Property, Bool, Unset, IgnoredInEnsemble,
            "all addresses of a server are tried in parallel");
        _ = key("multiAddress.reachabilityCheckTimeoutMs", Property, Int, Unset, IgnoredInEnsemble,
            "all addresses of a server are tried in parallel");
        _ = key("oraclePath", Property, Path, Unset, IgnoredInEnsemble,
            "the quorum oracle is not supported, so two voters tolerate no failure");
        _ = key("leader.ackLoggingFrequency", Property, Int, Unset, IgnoredInEnsemble,
            "acknowledgement latency is not sampled");
        _ = key("follower.skipLearnerRequestToNextProcessor", Property, Bool, Unset, IgnoredInEnsemble,
            "Oxkeeper has no request processor chain");
        _ = key("forward_learner_requests_to_commit_processor_disabled", Property, Bool, Unset, IgnoredInEnsemble,
            "Oxkeeper has no request processor chain");
        _ = key("messageTracker.Enabled", Property, Bool, Unset, IgnoredInEnsemble,
            "quorum messages are not tracked");
        _ = key("messageTracker.BufferSize", Property, Int, Unset, IgnoredInEnsemble,
            "quorum messages are not tracked");
        _ = key("enableEagerACLCheck", Property, Bool, Unset, IgnoredInEnsemble,
            "ACLs are always checked by the leader");
        _ = key("kinit", Property, Path, Unset, Ignored,
            "Kerberos tickets are obtained on demand");
        _ = key("jaasLoginRenew", Property, Int, Unset, Ignored,
            "Kerberos tickets are obtained on demand");
        _ = key("kerberos.minReLoginTimeMs", Property, Int, Unset, Ignored,
            "Kerberos tickets are obtained on demand");
        _ = key("kerberos.*", Property, Text, Unset, Ignored,
            "not used by any active Krb5LoginModule");
        _ = key("admin.httpVersion", Property, Int, Unset, Ignored,
            "responses use the HTTP version of the request");
        _ = key("metricsProvider.numWorkerThreads", Property, Int, Unset, Ignored,
            "metrics do not use worker threads or queues");
        _ = key("metricsProvider.maxQueueSize", Property, Int, Unset, Ignored,
            "metrics do not use worker threads or queues");
        _ = key("metricsProvider.workerShutdownTimeoutMs", Property, Int, Unset, Ignored,
            "metrics do not use worker threads or queues");
        _ = key("metricsProvider.prometheusMetricsSummaryRotateIntervalSeconds", Property, Int, Unset, Ignored,
            "quantiles are computed at scrape time");
        _ = key("metricsProvider.*", Property, Text, Unset, Unimplemented,
            "the metrics endpoint does not use this setting");
        _ = key("pathStats.*", Property, Text, Unset, Unimplemented,
            "Apache ZooKeeper's path statistics are not implemented");
        _ = key("jvm.pause.monitor", File, Bool, Value("false"), Unimplemented,
            "the pause monitor is not implemented");
        _ = key("jvm.pause.sleep.time.ms", File, Int, Unset, Unimplemented,
            "the pause monitor is not implemented");
        _ = key("jvm.pause.warn-threshold.ms", File, Int, Unset, Unimplemented,
            "the pause monitor is not implemented");
        _ = key("jvm.pause.info-threshold.ms", File, Int, Unset, Unimplemented,
            "the pause monitor is not implemented");
        _ = key("jmx.*", Property, Text, Unset, Ignored,
            "JMX is not supported");
        _ = key("controllerPort", Property, Text, Unset, Ignored,
            "this is a test hook of Apache ZooKeeper");
        _ = key("test.allowDiscontinuousProposals", Property, Text, Unset, Ignored,
            "this is a test hook of Apache ZooKeeper");
        _ = key("testingonly.initialZxid", Property, Text, Unset, Ignored,
            "this is a test hook of Apache ZooKeeper");
    }
    KeySection {
        title: "Rejected keys",
        introduction: "Any key with one of these prefixes that is not listed above is a startup error, unless \
             its value is empty or `false`.",
        prefixes: &[""],
        client_only: false,
    } => {
        ANY_SSL = key("ssl.*", Property, Text, Unset, Rejected,
            "unknown TLS setting");
        ANY_QUORUM_AUTH = key("quorum.auth.*", Property, Text, Unset, Rejected,
            "unknown quorum authentication setting");
        ANY_X509 = key("X509AuthenticationProvider.*", Property, Text, Unset, Rejected,
            "unknown x509 authentication setting");
    }
}

/// Maps the setting names used in the ZooKeeper manual to the keys that the server actually reads.
pub(crate) const DOCUMENTED_NAME_TO_ACTUAL_KEY: &[(&str, Key)] = &[
    ("connectionMaxTokens", THROTTLE_TOKENS),
    ("connectionTokenFillTime", THROTTLE_FILL_TIME),
    ("connectionTokenFillCount", THROTTLE_FILL_COUNT),
    ("connectionFreezeTime", THROTTLE_FREEZE_TIME),
    ("connectionDropIncrease", THROTTLE_DROP_INCREASE),
    ("connectionDropDecrease", THROTTLE_DROP_DECREASE),
    ("connectionDecreaseRatio", THROTTLE_DECREASE_RATIO),
    ("requestThrottleLimit", REQUEST_THROTTLE_MAX_REQUESTS),
    ("requestThrottleStallTime", REQUEST_THROTTLE_STALL_TIME),
    ("requestThrottleDropStale", REQUEST_THROTTLE_DROP_STALE),
    ("requestStaleLatencyCheck", REQUEST_STALE_LATENCY_CHECK),
    (
        "requestStaleConnectionCheck",
        REQUEST_STALE_CONNECTION_CHECK,
    ),
    ("throttledOpWaitTime", THROTTLED_OP_WAIT_TIME),
    ("advancedFlowControlEnabled", ADVANCED_FLOW_CONTROL),
    ("outstandingHandshake.limit", OUTSTANDING_HANDSHAKE_LIMIT),
    ("maxConcurrentSnapSyncs", LEADER_MAX_CONCURRENT_SNAP_SYNCS),
    ("maxConcurrentDiffSyncs", LEADER_MAX_CONCURRENT_DIFF_SYNCS),
    ("maxTimeToWaitForEpoch", LEADER_MAX_TIME_TO_WAIT_FOR_EPOCH),
];
