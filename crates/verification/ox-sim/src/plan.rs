//! The plan of a run: the ensemble, the client operations and the faults.
//!
//! A plan is explicit, so parts can be removed without affecting the rest, and a stored plan stays
//! valid when the generator changes.

use serde::{Deserialize, Serialize};

use crate::disk::{CorruptionKind, DiskFault, SkippedSyncs};
use crate::preset::Preset;

/// A client operation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "named after the operations")]
pub enum ClientOp {
    Create {
        path: String,
        data: String,
        mode: ZnodeMode,
    },
    /// Creates a znode on which everyone has the permissions `perms`.
    CreateWithAcl {
        path: String,
        data: String,
        mode: ZnodeMode,
        perms: i32,
    },
    Delete {
        path: String,
        version: i32,
    },
    Set {
        path: String,
        data: String,
        version: i32,
    },
    SetAcl {
        path: String,
        perms: i32,
    },
    Check {
        path: String,
        version: i32,
    },
    Multi {
        ops: Vec<Self>,
    },
    Get {
        path: String,
        watch: bool,
    },
    Exists {
        path: String,
        watch: bool,
    },
    Children {
        path: String,
        watch: bool,
    },
    GetAcl {
        path: String,
    },
    Sync {
        path: String,
    },
    AddWatch {
        path: String,
        recursive: bool,
    },
    /// An operation on the given path. It is skipped if the server lacks ClickHouse's extensions.
    ClickHouse(String, ClickHouseOp),
    /// ClickHouse's form of multiRead, which is skipped in the same way.
    MultiRead {
        ops: Vec<Self>,
    },
    /// A malformed write. It is skipped unless the server is the leader of a small run, because a
    /// learner rejects it without a transaction.
    Undecodable,
    Ping,
    Close,
    /// The client drops its connection without closing its session.
    Reconnect,
    /// The client reconnects, and tries this server first.
    MoveTo {
        server: usize,
    },
    /// The client neither pings nor reconnects for this many virtual microseconds.
    Idle {
        micros: i64,
    },
}

/// An operation from ClickHouse's extensions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "named after the operations")]
pub enum ClickHouseOp {
    CheckNotExists {
        version: i32,
    },
    CreateIfNotExists {
        data: String,
        mode: ZnodeMode,
        perms: i32,
    },
    RemoveRecursive {
        limit: usize,
    },
    /// The other fields of the stat are -1, which matches any value.
    CheckStat {
        version: i32,
        stat_version: i32,
        cversion: i32,
        ephemeral_owner: i64,
        num_children: i32,
    },
    TryRemove {
        version: i32,
    },
    FilteredList {
        watch: bool,
        ephemeral: Option<bool>,
        stats: bool,
        data: bool,
    },
    ListRecursive {
        limit: usize,
    },
}

/// The create mode of a znode.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "named after ZooKeeper's modes")]
pub enum ZnodeMode {
    Persistent,
    Ephemeral,
    PersistentSequential,
    EphemeralSequential,
}

/// The machine that a fault affects.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FaultTarget {
    /// The machine with this index.
    #[serde(rename = "Place")]
    Node(usize),
    /// The server that is the leader when the fault is injected, if there is one.
    Leader,
    /// A server in the LEADING state, even if it does not serve yet, or else the given machine.
    LeaderOr(usize),
    /// One of the servers that are followers when the fault is injected.
    Follower,
    /// The server that the client with this index last connected to.
    ServerOf(usize),
    /// The follower that the last [`InjectedFault::SlowDisksExceptFollower`] spared.
    Spared,
}

/// An operator error or an accident that changes a member's data directory. The member is stopped
/// first.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum OperatorError {
    /// All files are deleted.
    Wipe,
    /// The data directory is replaced with one from a different ensemble.
    Foreign {
        /// Whether the other ensemble has a cluster ID.
        has_id: bool,
        /// The other ensemble's epoch.
        epoch: u32,
        /// The number of transactions in the other ensemble's log.
        entries: u32,
    },
    /// The directory is restored from an earlier backup.
    Old,
    /// The directory is replaced with a copy of the given member's directory.
    CopyOf(usize),
    /// The directory is swapped with that of the given member.
    Swapped(usize),
    /// The newest log is deleted.
    NoNewestLog,
    /// All logs are deleted.
    NoLogs,
    /// The `dataLogDir` volume is not mounted. If there is no separate `dataLogDir`, this is
    /// equivalent to `NoLogs`.
    NoLogDir,
    /// All snapshots are deleted.
    NoSnapshots,
    /// The data of a znode created before the ensemble was formed is modified on disk.
    Edited,
    /// A file whose name has this prefix is corrupted.
    Corrupt(CorruptionKind, String),
    /// The metadata file is truncated to this percentage of its length.
    TruncatedMetadata(usize),
    /// A bit of the metadata file is flipped.
    CorruptMetadata,
    /// The metadata file is deleted.
    NoMetadata,
    /// The member is run in standalone mode, where it acknowledges the given number of writes.
    Standalone(u32),
}

/// How a process is stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the variant names are self-explanatory")]
pub enum ShutdownKind {
    Clean,
    Kill,
    PowerCut,
}

/// An operator action that the simulator performs after fault injection ends. Unlike an injected
/// fault, an action is performed even if it causes data loss or divergence.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RecoveryScenarioAction {
    /// If any member is serving, creates a uniquely named znode that is later used to detect data
    /// loss.
    Write,
    /// Stops a member.
    Stop(usize, ShutdownKind),
    /// Stops all members.
    StopAll(ShutdownKind),
    /// Starts a member unless it is running.
    Start(usize),
    /// Starts all stopped members.
    StartAll,
    /// Restarts a member with `--repair-from-peers`.
    Repair(usize),
    /// Backs up a member's data directory, so that [`OperatorError::Old`] can restore it later.
    Backup(usize),
    /// Stops a member and simulates an operator error that affects its data directory.
    #[serde(rename = "Mistake")]
    OperatorError(usize, OperatorError),
    /// Stops all members, copies the given member's data directory to the others, and restarts all
    /// members.
    CopyToAll(usize),
    /// Restarts a follower with a data directory from a different ensemble while a leader is
    /// serving. The directory has no cluster ID and has the given epoch, which is higher than the
    /// current one. The follower is repaired after a delay.
    Intrude(u32),
    /// Cuts a member's power after the given number of additional disk operations.
    CutPowerAt(usize, u32),
    /// Performs the manual recovery procedure (`oxkeeper recover`) with the given member as the
    /// data source, even if another member has more data.
    Runbook(usize),
    /// Waits for this many virtual microseconds.
    Wait(i64),
}

/// An injectable fault.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "fields are documented on their variants")]
pub enum InjectedFault {
    /// The process is killed, and starts again when the fault ends.
    Kill(FaultTarget),
    /// The process shuts down cleanly, and starts again when the fault ends.
    Stop(FaultTarget),
    /// All processes shut down cleanly.
    StopAll,
    /// The machine loses power until the fault ends.
    PowerCut(FaultTarget),
    /// All servers lose power at once.
    PowerCutAll,
    Disk(FaultTarget, DiskFault),
    /// The disk reports syncs as successful without performing them. When the fault ends, the
    /// machine loses power. If the resulting data loss would leave too few intact replicas, the
    /// skipped syncs are performed instead.
    #[serde(rename = "Lie")]
    SkippedSyncs(FaultTarget, SkippedSyncs),
    SlowDisk(FaultTarget),
    /// A machine receives only this many bytes per second on each connection. For a client's machine, this
    /// is a slow reader.
    SlowLink {
        machine: usize,
        bytes_per_second: i64,
    },
    /// A client sends only this many bytes per second.
    SlowUpload {
        client: usize,
        bytes_per_second: i64,
    },
    /// The client with this index stops reading from its socket, but keeps sending.
    StalledReader(usize),
    /// A server's memory for clients is exhausted.
    MemoryPressure(FaultTarget),
    /// The core of a server takes no requests, as when its disk stalls.
    FullQueue(FaultTarget),
    /// A rate limit delays the requests of a server's clients.
    RateLimit(FaultTarget),
    /// An operator error modifies the member's data directory, and the member restarts when the
    /// fault ends. The error is applied only if enough intact replicas of the affected data remain.
    #[serde(rename = "Mistake")]
    OperatorError(FaultTarget, OperatorError),
    /// The process is suspended until the fault ends.
    Pause(FaultTarget),
    /// One-way partitions between pairs of machines. `ports` is a bit mask: client 1, quorum 2,
    /// election 4, observer master 8.
    Cut {
        ways: Vec<(usize, usize)>,
        ports: u8,
    },
    /// One machine is partitioned from all others.
    Isolate {
        #[serde(rename = "whom")]
        target_node: FaultTarget,
        inwards: bool,
        outwards: bool,
        ports: u8,
    },
    /// The leader and one follower are partitioned from the other servers.
    IsolateLeaderWithFollower,
    /// The leader is asked to transfer its leadership, to the given server or to any follower.
    Transfer(Option<usize>),
    /// The given percentage of all connections is reset.
    Reset {
        percent: usize,
    },
    /// A server's quorum connections are reset.
    Disconnect(FaultTarget),
    /// This many of the next leaders are disconnected just as they have stored their new epoch. The
    /// last of them also crashes.
    InterruptLeaders(usize),
    /// The disks of all servers except one follower are slow.
    SlowDisksExceptFollower,
    /// The wall clock jumps by this many milliseconds.
    WallJump(FaultTarget, i64),
    /// A reconfiguration request is sent to a server.
    Reconfig {
        by: FaultTarget,
        parts: Vec<(usize, TargetRole)>,
    },
}

/// A fault with its start and end in virtual microseconds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScheduledFault {
    /// The time at which the fault starts, in virtual microseconds.
    pub at: i64,
    /// The time at which the fault ends, in virtual microseconds. Ignored for instantaneous faults.
    pub until: i64,
    pub fault: InjectedFault,
}

/// A client operation with its scheduled time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScheduledOp {
    /// The time at which the client sends the operation, in virtual microseconds.
    pub at: i64,
    /// Index of the client.
    pub client: usize,
    pub op: ClientOp,
}

/// The configuration of the simulated ensemble.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct EnsembleSetup {
    /// The kind of run.
    #[serde(default, skip_serializing_if = "Preset::is_full")]
    pub preset: Preset,
    /// The settings of individual servers, which override `snap_count` and `commit_log`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub servers: Vec<ServerSetup>,
    /// Number of voters.
    pub voters: usize,
    /// Number of observers.
    pub observers: usize,
    /// Number of servers that may join later.
    #[serde(default)]
    pub spares: usize,
    /// The number of transactions that the first server wrote in standalone mode before the
    /// ensemble was formed. If non-zero, the other servers have no data and are started before the
    /// first server.
    #[serde(default, rename = "grown")]
    pub standalone_txns: u32,
    /// Whether reconfiguration is enabled.
    #[serde(default)]
    pub reconfig: bool,
    /// Whether followers act as observer masters.
    pub masters: bool,
    /// The `tickTime` setting, in milliseconds.
    pub tick_ms: i64,
    /// The `syncLimit` setting, in ticks.
    pub sync_limit: i64,
    /// The `initLimit` setting, in ticks.
    pub init_limit: i64,
    /// Maximum interval between election notifications.
    pub max_notification_ms: i64,
    /// The `snapCount` setting.
    pub snap_count: u32,
    /// `preAllocSize`, in bytes.
    pub preallocate: u64,
    /// `txnLogSizeLimitInKb`, in bytes.
    pub log_limit: Option<u64>,
    /// The `commitLogCount` setting.
    pub commit_log: usize,
    /// The `snapshotSizeFactor` setting.
    pub snapshot_factor: Option<f64>,
    /// The `db.autocreate` setting.
    pub autocreate: bool,
    /// Whether the servers start with `--repair-from-peers`.
    pub repairs: bool,
    /// Minimum and maximum network latency, in microseconds.
    pub latency: (i64, i64),
    /// The fraction of packets whose latency is multiplied by 100, in parts per thousand.
    #[serde(rename = "late")]
    pub delayed_permille: usize,
    /// The fraction of packets that are split on delivery, in parts per thousand.
    #[serde(rename = "chopped")]
    pub split_permille: usize,
    /// Minimum and maximum disk latency, in microseconds.
    pub disk: (i64, i64),
    /// Clock drift of each server, in parts per million.
    pub drifts: Vec<i64>,
    /// The session timeout that each client requests, in milliseconds.
    pub clients: Vec<i32>,
    /// The interval between purges in microseconds; 0 means never.
    pub purge_every: i64,
    /// Whether `dataLogDir` differs from `dataDir`.
    #[serde(default)]
    pub log_dir: bool,
    /// The interval between writes of the marker znodes that are used to detect data loss, in
    /// microseconds. If 0, no marker znodes are written during fault injection.
    #[serde(default)]
    pub marker_every: i64,
    /// The initial `cversion` and data version of the znode that is used to test counter overflow.
    /// Both versions are incremented each time the simulator performs a write to check for data
    /// loss. Requires `standalone_txns` to be non-zero.
    #[serde(default)]
    pub counters: Option<(i32, i32)>,
    /// The `keepConnectionsOnLeaderChange` setting.
    #[serde(default)]
    pub keeps_connections: bool,
    /// The `leader.failureTimeoutMs` setting.
    #[serde(default)]
    pub failure_timeout_ms: Option<i64>,
    /// The zxid counter at which a leader starts a new epoch, as it does before a rollover.
    #[serde(default)]
    pub transfer_at_counter: Option<u32>,
    /// Whether the thresholds of backpressure and of stepped operations are so low that small requests
    /// reach them.
    #[serde(default)]
    pub low_limits: bool,
    /// The same for the admission of writes.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub low_admission_limits: bool,
    /// The memory in bytes from which each learner derives the limit for its unsynced log.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub member_memory: Option<usize>,
    /// The limits of each server's output and input accounts in bytes, instead of the smallest real ones.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub account_limits: Option<(usize, usize)>,
    /// Whether a client can send only a few hundred bytes more than its server has read.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub bounded_uploads: bool,
    /// The clients that do not read while they have bytes to send. Requires `bounded_uploads`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub blocking_clients: Vec<usize>,
    /// The clients that neither ping nor time out while they keep sending requests, like kazoo.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub untimed_clients: Vec<usize>,
    /// If set, the run ends with the AdminServer's restore of a snapshot, which takes this many
    /// microseconds to store.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore_time: Option<i64>,
}

impl EnsembleSetup {
    /// Returns the total number of servers, including spares.
    pub fn server_count(&self) -> usize {
        self.voters + self.observers + self.spares
    }

    pub(crate) fn server(&self, node_index: usize) -> ServerSetup {
        self.servers
            .get(node_index)
            .copied()
            .unwrap_or(ServerSetup {
                snap_count: self.snap_count,
                commit_log: self.commit_log,
                clickhouse: false,
            })
    }
}

/// The settings that can differ between the servers of an ensemble.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServerSetup {
    /// The `snapCount` setting.
    pub snap_count: u32,
    /// The `commitLogCount` setting.
    pub commit_log: usize,
    /// The `clickhouse.extensions` setting.
    pub clickhouse: bool,
}

/// The role that a reconfiguration assigns to a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "named after ZooKeeper's roles")]
pub enum TargetRole {
    Participant,
    Observer,
    /// The server is removed.
    None,
}

/// The state of the ensemble after fault injection stops.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PostFaultState {
    /// When the faults stop, in virtual microseconds.
    pub at: i64,
    /// The servers that stay healthy after fault injection stops.
    pub core: Vec<usize>,
    /// The faults that persist on the servers not listed in `core`. The three flags indicate that
    /// these servers are down, that their inbound traffic is blocked, and that their outbound
    /// traffic is blocked.
    pub others: (bool, bool, bool),
}

/// A complete description of a simulation run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SimulationPlan {
    /// The seed for all random choices that the simulation plan does not specify, such as packet
    /// latencies and which unsynced data survives a crash.
    pub seed: u64,
    /// The configuration of the ensemble.
    pub setup: EnsembleSetup,
    /// Client operations in chronological order.
    pub ops: Vec<ScheduledOp>,
    /// Faults in chronological order.
    pub faults: Vec<ScheduledFault>,
    pub healing: PostFaultState,
    /// Operator actions to perform after the ensemble has recovered from the faults.
    #[serde(default)]
    pub drill: Vec<RecoveryScenarioAction>,
}
