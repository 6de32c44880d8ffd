//! Settings for sessions, znode types and authentication.

use ox_proto::ServerId;
use ox_session::LocalSessions;
use ox_tree::TreeOptions;

use crate::auth::AuthSettings;
use crate::protocol::clickhouse::ClickHouseExtensions;

/// The validated settings of the core.
#[derive(Clone, Debug)]
pub struct CoreSettings {
    /// The server ID, which is embedded in session IDs. A standalone server uses 1.
    pub server: ServerId,
    /// The width of a session expiry bucket, in milliseconds.
    pub tick_ms: i64,
    /// The minimum session timeout, in milliseconds.
    pub min_session_timeout_ms: i32,
    /// The maximum session timeout, in milliseconds.
    pub max_session_timeout_ms: i32,
    /// The options that affect how transactions are applied.
    pub tree: TreeOptions,
    /// The maximum size of a transaction record in bytes, derived from `jute.maxbuffer`.
    pub max_record: usize,
    /// Allows creating TTL nodes (`zookeeper.extendedTypesEnabled`). The `tree` options determine
    /// how existing TTL nodes are interpreted.
    pub ttl_nodes: bool,
    /// Enables dynamic reconfiguration (`reconfigEnabled`), which a standalone server does not
    /// support.
    pub reconfig_enabled: bool,
    /// The local session mode: disabled, enabled, or enabled with upgrading to global sessions.
    pub local_sessions: LocalSessions,
    /// Whether a member serves reads while it cannot find a leader (`readonlymode.enabled`).
    pub read_only: bool,
    /// Whether a member warns clients before their sessions can expire elsewhere (`sessionLeases`).
    pub session_leases: bool,
    /// Whether the leader accepts client connections (`leaderServes`).
    pub leader_serves: bool,
    /// Whether closeSession transactions list the ephemeral znodes that they delete
    /// (`closeSessionTxn.enabled`). Disable this only while the ensemble contains servers older
    /// than 3.6.
    pub close_session_lists: bool,
    /// The size in bytes above which a closeSession record lists only some of the ephemeral znodes
    /// (`jute.maxbuffer`). ZooKeeper 3.4 and 3.5 can read little more than that.
    pub max_close_record: usize,
    /// Records client writes for the audit log (`audit.enable`).
    pub audit: bool,
    /// Authentication and authorization settings.
    pub auth: AuthSettings,
    /// The cleanup schedule for containers and TTL nodes.
    pub reaper: ReaperSettings,
    /// ClickHouse Keeper's protocol extensions, if they are enabled (`clickhouse.extensions`).
    pub clickhouse: Option<ClickHouseExtensions>,
}

impl CoreSettings {
    /// Returns Apache ZooKeeper's defaults for the given tick time and tree options, with all
    /// authentication schemes disabled.
    pub fn with_tick_ms(server: ServerId, tick_ms: i64, tree: TreeOptions) -> Self {
        let ticks = |count| i32::try_from(tick_ms.saturating_mul(count)).unwrap_or(i32::MAX);
        Self {
            server,
            tick_ms,
            min_session_timeout_ms: ticks(2),
            max_session_timeout_ms: ticks(20),
            tree,
            max_record: 1 << 20,
            ttl_nodes: tree.extended_types,
            reconfig_enabled: false,
            local_sessions: LocalSessions::Off,
            read_only: false,
            session_leases: true,
            leader_serves: true,
            close_session_lists: true,
            max_close_record: 0xf_ffff,
            audit: false,
            auth: AuthSettings::default(),
            reaper: ReaperSettings::default(),
            clickhouse: None,
        }
    }
}

/// The cleanup schedule for containers and TTL nodes (`znode.container.*`).
#[derive(Clone, Copy, Debug)]
pub struct ReaperSettings {
    /// The interval between scans, in milliseconds.
    pub check_interval_ms: i64,
    /// The delay between deletions, in milliseconds.
    pub pause_ms: i64,
    /// The age in milliseconds at which a container that never had a child is deleted; 0 means
    /// never.
    pub max_never_used_ms: i64,
}

impl Default for ReaperSettings {
    /// Returns Apache ZooKeeper's defaults.
    fn default() -> Self {
        Self {
            check_interval_ms: 60_000,
            pause_ms: 6,
            max_never_used_ms: 0,
        }
    }
}
