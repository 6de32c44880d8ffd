//! The timing and synchronization settings of an ensemble member.

use ox_proto::{ReconfigRules, ServerId};

use crate::uri_identities::UriIdentitySupport;

/// The validated settings of a member.
#[derive(Clone, Debug, Hash)]
pub struct ZabSettings {
    pub own: ServerId,
    /// The length of a tick, in milliseconds (`tickTime`).
    pub tick_ms: i64,
    /// The timeout, in ticks, for a learner's synchronization and for each step of establishing an
    /// epoch (`initLimit`).
    pub init_limit: i64,
    /// The number of ticks after which an unresponsive server is considered down (`syncLimit`).
    pub sync_limit: i64,
    /// Whether to always synchronize learners with a snapshot (`zookeeper.forceSnapshotSync`).
    pub force_snapshot_sync: bool,
    /// Whether client connections may survive a leader change (`keepConnectionsOnLeaderChange`).
    pub keeps_connections: bool,
    /// The silence after which a learner suspects its leader, in milliseconds
    /// (`leader.failureTimeoutMs`). If it is `None`, the learner waits for `syncLimit`.
    pub failure_timeout_ms: Option<i64>,
    /// Whether the transport implements [`NetworkAction::Overtaking`](crate::NetworkAction::Overtaking).
    pub supports_overtaking: bool,
    pub uri_identities: UriIdentitySupport,
    pub leader: LeaderSettings,
    /// Settings for observers and observer masters.
    pub observers: ObserverSettings,
    /// The rules for dynamic reconfiguration; `None` unless `reconfigEnabled` is set.
    pub reconfig: Option<ReconfigRules>,
    /// The maximum length of a string or buffer in a transaction, in bytes.
    pub max_record: usize,
}

/// Settings that apply while this server is the leader.
#[derive(Clone, Debug, Hash)]
pub struct LeaderSettings {
    /// The time in milliseconds for which a new leader waits for a quorum to report its epochs
    /// (`leader.maxTimeToWaitForEpoch`). After this time, the leader steps down when it sees a
    /// LOOKING voter. If it is `None`, the leader waits for `initLimit`.
    pub max_wait_for_epoch_ms: Option<i64>,
    /// The maximum number of concurrent snapshot synchronizations
    /// (`leader.maxConcurrentSnapSyncs`). Once it is reached, further observers are rejected. It
    /// also applies to observer masters.
    pub max_concurrent_snap_syncs: usize,
    /// The maximum number of concurrent DIFF and TRUNC synchronizations
    /// (`leader.maxConcurrentDiffSyncs`). Once it is reached, further observers are rejected.
    pub max_concurrent_diff_syncs: usize,
    /// The zxid counter at which the leader transfers leadership to start a new epoch.
    pub transfer_at_counter: u32,
    /// The maximum number of bytes that are buffered for a learner until UPTODATE is sent. The
    /// connection's send queue must be able to hold this much.
    pub max_buffered_bytes: usize,
}

impl Default for LeaderSettings {
    /// Returns Apache ZooKeeper's defaults.
    fn default() -> Self {
        Self {
            max_wait_for_epoch_ms: None,
            max_concurrent_snap_syncs: 10,
            max_concurrent_diff_syncs: 100,
            transfer_at_counter: u32::MAX - (1 << 24),
            max_buffered_bytes: 256 << 20,
        }
    }
}

/// Settings for observers, and for followers that act as observer masters.
#[derive(Clone, Debug, Hash)]
pub struct ObserverSettings {
    /// The maximum number of bytes that a follower buffers for a lagging observer
    /// (`observerMaster.sizeLimit`). If this is set, observers connect to followers instead of the
    /// leader (`observerMasterPort`).
    pub master_limit: Option<usize>,
    /// The maximum random delay, in milliseconds, before an observer connects to the leader or
    /// starts again from the beginning of its list of observer masters
    /// (`observer.reconnectDelayMs`).
    pub reconnect_delay_ms: i64,
    /// The maximum random delay before an observer starts another election
    /// (`observer.election.DelayMs`).
    pub election_delay_ms: i64,
    /// Whether an observer writes logs and snapshots (`syncEnabled`). If not, it stores only the
    /// snapshots that it receives, and reverts to the latest one when it disconnects from its
    /// leader.
    pub keep_log: bool,
    /// The seed for an observer's random choices, which should differ between servers.
    pub seed: u64,
}

impl Default for ObserverSettings {
    /// Returns Apache ZooKeeper's defaults.
    fn default() -> Self {
        Self {
            master_limit: None,
            reconnect_delay_ms: 0,
            election_delay_ms: 200,
            keep_log: true,
            seed: 0,
        }
    }
}

impl ZabSettings {
    /// Returns whether observers behind an observer master should keep their client connections.
    pub(crate) fn keeps_relayed_connections(&self) -> bool {
        self.keeps_connections && self.observers.master_limit.is_some()
    }

    /// Returns default settings for the given tick length: `initLimit` 10, `syncLimit` 5, and
    /// neither reconfiguration nor kept connections.
    pub fn with_tick_ms(own_id: ServerId, tick_ms: i64) -> Self {
        Self {
            own: own_id,
            tick_ms,
            init_limit: 10,
            sync_limit: 5,
            force_snapshot_sync: false,
            keeps_connections: false,
            failure_timeout_ms: None,
            supports_overtaking: false,
            uri_identities: UriIdentitySupport::Unsupported,
            leader: LeaderSettings::default(),
            observers: ObserverSettings::default(),
            reconfig: None,
            max_record: 1 << 20,
        }
    }

    /// Returns `initLimit` in milliseconds.
    pub(crate) fn init_timeout_ms(&self) -> i64 {
        self.tick_ms.saturating_mul(self.init_limit)
    }

    /// Returns the longest interval between two packets of a leader that sends beacons.
    pub(crate) fn beacon_interval_ms(&self) -> i64 {
        (self.tick_ms / 12).max(250)
    }

    /// Returns `syncLimit` in milliseconds.
    pub fn sync_timeout_ms(&self) -> i64 {
        self.tick_ms.saturating_mul(self.sync_limit)
    }
}
