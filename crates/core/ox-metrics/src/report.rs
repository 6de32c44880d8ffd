//! A point-in-time report of the server's state.

use std::time::Duration;

use ox_proto::{PeerState, ServerId, Zxid};
use ox_replica::ServerMode;

use crate::resources::ResourceStatus;

/// The version string that `srvr`, `stat`, `envi` and `mntr` report. It starts with the version of
/// the compatible Apache ZooKeeper release, because clients parse that part. The Oxkeeper version
/// and the time of its commit follow.
pub const REPORTED_VERSION: &str = concat!(
    "3.10.0-oxkeeper-",
    env!("CARGO_PKG_VERSION"),
    ", built on ",
    env!("OX_BUILD_DATE"),
    " UTC"
);

/// The server's current state. Cumulative values are in [`Metrics`](crate::Metrics).
#[derive(Clone, Debug)]
pub struct ServerReport {
    /// The server mode reported to clients.
    pub mode: ServerMode,
    /// The ensemble state, or `None` in standalone and read-only mode.
    pub peer: Option<PeerReport>,
    /// The zxid of the last applied transaction.
    pub zxid: Zxid,
    /// The number of znodes, counting the root once.
    pub node_count: usize,
    /// The total size of all paths and data, in bytes.
    pub approximate_data_size: i64,
    /// The number of ephemeral znodes.
    pub ephemerals_count: usize,
    /// The number of data and child watches.
    pub watch_count: usize,
    /// The number of global sessions.
    pub sessions: usize,
    /// The number of local sessions.
    pub local_sessions: usize,
    /// The number of open connections, including the one that requested the report.
    pub connections: usize,
    /// The number of requests awaiting a response.
    pub outstanding: usize,
    /// The time since the server started serving in its current role.
    pub uptime: Duration,
    /// Open file descriptors of the process, if known.
    pub open_files: Option<u64>,
    /// The limit on open file descriptors, if known.
    pub max_open_files: Option<u64>,
    /// The probability that the connection throttle rejects a client, from 0 to 1.
    pub connection_drop_probability: f64,
    /// The number of client TLS handshakes in progress.
    pub tls_handshakes: usize,
    /// Memory and disk usage.
    pub resources: ResourceStatus,
}

/// The state of an ensemble member.
#[derive(Clone, Copy, Debug)]
pub struct PeerReport {
    /// The member's Zab state.
    pub state: PeerState,
    /// The number of voting members.
    pub quorum_size: usize,
    /// The server that this member follows or observes.
    pub leader: Option<ServerId>,
    /// The number of observers synchronized with this member. `None` on an observer, and on a
    /// follower that is not an observer master.
    pub synced_observers: Option<usize>,
    /// Statistics about the learners, or `None` if this member is not the leader.
    pub leading: Option<LeaderReport>,
}

/// The leader's statistics about its learners.
#[derive(Clone, Copy, Debug)]
pub struct LeaderReport {
    /// The number of connected and synchronized learners.
    pub learners: usize,
    /// The number of synchronized voting followers.
    pub synced_followers: usize,
    /// The number of synchronized non-voting followers.
    pub synced_non_voting_followers: usize,
    /// The number of learner sync requests that are waiting for a commit.
    pub pending_syncs: usize,
}

impl ServerReport {
    /// Returns the znode count as Apache ZooKeeper reports it, with the root counted twice (as `/`
    /// and as the empty path).
    pub fn apache_compatible_znode_count(&self) -> usize {
        self.node_count + 1
    }
}
