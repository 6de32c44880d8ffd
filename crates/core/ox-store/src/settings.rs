//! Storage settings.

use ox_tree::TreeOptions;
use ox_txnlog::{ConfigFiles, LogConfig, ReplayOptions, SnapshotCompression};

#[derive(Clone, Debug)]
pub struct StoreSettings {
    pub log: LogConfig,
    pub compression: SnapshotCompression,
    pub tree: TreeOptions,
    /// The maximum size in bytes of a record that is read from disk or from a leader's snapshot. It
    /// is far above the request size limit, because committed records must stay readable even if
    /// that limit is lowered.
    pub max_record: usize,
    /// Allows logs without a snapshot; they are replayed onto an empty tree
    /// (`snapshot.trust.empty`).
    pub trust_empty: bool,
    /// The settings of an ensemble member, or `None` on a standalone server.
    pub member: Option<MemberSettings>,
    /// The configuration files that are rewritten by a dynamic reconfiguration (`reconfigEnabled`).
    pub config_files: Option<ConfigFiles>,
    /// The approximate number of transactions between snapshots (`snapCount`).
    pub snapshot_every_txns: u32,
    /// The approximate number of logged bytes that also triggers a snapshot (`snapSizeLimitInKb`).
    pub snapshot_every_bytes: Option<u64>,
    /// A random seed, for the hash tables of the tree and for a new cluster ID.
    pub hash_seed: u64,
    /// The Unix time of startup, in milliseconds.
    pub now_ms: i64,
}

/// The storage settings of a member of an ensemble.
#[derive(Clone, Copy, Debug)]
pub struct MemberSettings {
    /// The number of log entries kept in memory for learners (`commitLogCount`).
    pub commit_log_count: usize,
    /// The maximum size of the log records that are sent to synchronize a learner, as a fraction of
    /// the snapshot size (`snapshotSizeFactor`). If it is `None`, learners are never synchronized
    /// from the on-disk log.
    pub snapshot_size_factor: Option<f64>,
    /// The most memory that such records may take on the learner, in bytes.
    pub max_diff_memory: usize,
    /// Allows a server with an empty directory to start with an empty tree (`db.autocreate`).
    pub may_start_empty: bool,
    /// Whether to quarantine unusable data and replace it with the leader's data
    /// (`--repair-from-peers`).
    pub repairs: bool,
}

impl Default for MemberSettings {
    /// Returns Apache ZooKeeper's defaults, which allow starting with an empty tree.
    fn default() -> Self {
        Self {
            commit_log_count: 500,
            snapshot_size_factor: Some(0.33),
            max_diff_memory: 64 << 20,
            may_start_empty: true,
            repairs: false,
        }
    }
}

impl StoreSettings {
    /// Returns Apache ZooKeeper's defaults for a standalone server, except that only the
    /// transaction count triggers snapshots.
    pub fn standalone_defaults(hash_seed: u64) -> Self {
        Self {
            log: LogConfig::default(),
            compression: SnapshotCompression::None,
            tree: TreeOptions::default(),
            max_record: 1 << 20,
            trust_empty: false,
            member: None,
            config_files: None,
            snapshot_every_txns: 100_000,
            snapshot_every_bytes: None,
            hash_seed,
            now_ms: 0,
        }
    }

    pub(crate) fn replay_options(&self) -> ReplayOptions {
        ReplayOptions {
            max_record: self.max_record,
            ..ReplayOptions::default()
        }
    }
}
