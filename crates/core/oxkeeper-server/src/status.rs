//! The status of a server, for four-letter words and connections.

use std::sync::Arc;

use ox_proto::{EnsembleConfig, MemberRole, PeerState, ServerId, Zxid};
use ox_replica::ServerMode;
use ox_zab::{DataStateReport, VoterWait};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::watch;

/// The status of a server. The core task writes it, and the monitoring reports and the
/// log thread read it.
#[derive(Clone, Debug, Default)]
pub struct ServerStatus {
    /// The serving mode; `None` while there is no leader and no clients are served.
    pub mode: Option<ServerMode>,
    /// Whether the server is serving clients.
    pub serves: bool,
    /// When the server last started or stopped serving clients, in microseconds since startup.
    pub since: i64,
    /// The epoch of the current leader.
    pub epoch: u32,
    /// The peer state; `None` on a standalone server.
    pub state: Option<PeerState>,
    /// The ensemble configuration and this server's role in it (participant or observer).
    pub members: Option<(Arc<EnsembleConfig>, MemberRole)>,
    /// When the current election began, in microseconds since startup.
    pub electing_since: Option<i64>,
    /// The current leader, which may be this server.
    pub leader: Option<ServerId>,
    /// The observer master of an observer that has one; otherwise the leader.
    pub upstream: Option<ServerId>,
    /// On a leader, the synchronized learners and whether each one votes.
    pub learners: Vec<(ServerId, bool)>,
    /// The number of sync requests from learners that are waiting for a commit.
    pub pending_syncs: usize,
    /// The number of local sessions.
    pub local_sessions: usize,
    /// The recovery state and cluster ID of this server's data.
    pub data: DataStateReport,
    /// Why the current election waits although it has a quorum.
    pub voter_wait: Option<VoterWait>,
}

impl ServerStatus {
    /// Returns the mode if the server is serving clients.
    pub fn serving_mode(&self) -> Option<ServerMode> {
        self.mode.filter(|_| self.serves)
    }

    /// Returns whether the server has a leader, in which case all applied transactions are known to
    /// be committed. A server without a leader may have to truncate some of them.
    pub fn has_leader(&self) -> bool {
        match self.mode {
            Some(
                ServerMode::Standalone
                | ServerMode::Leader
                | ServerMode::Follower
                | ServerMode::Observer,
            ) => true,
            Some(ServerMode::ReadOnly) | None => false,
        }
    }
}

/// Holds the current [`ServerStatus`], which the core task writes and other tasks read.
#[derive(Debug, Default)]
pub struct StatusCell {
    status: Mutex<ServerStatus>,
    /// Signalled when `ServerStatus::mode` changes.
    mode_changes: watch::Sender<()>,
    last_replicated_zxid: Option<Zxid>,
}

impl StatusCell {
    pub(crate) fn new(last_replicated_zxid: Option<Zxid>) -> Self {
        Self {
            last_replicated_zxid,
            ..Self::default()
        }
    }

    /// Returns the last zxid from its ensemble, if this server is a former member that runs standalone.
    pub fn last_replicated_zxid(&self) -> Option<Zxid> {
        self.last_replicated_zxid
    }

    pub fn lock(&self) -> MutexGuard<'_, ServerStatus> {
        self.status.lock()
    }

    pub(crate) fn notify_mode_change(&self) {
        self.mode_changes.send_replace(());
    }

    /// Waits until the server leads, or is synchronized with a leader.
    pub(crate) async fn wait_for_leader(&self) {
        let mut changes = self.mode_changes.subscribe();
        while !self.lock().has_leader() {
            changes.changed().await.expect("self holds the sender");
        }
    }

    /// Waits until the server has a role.
    pub(crate) async fn wait_for_mode(&self) -> ServerMode {
        let mut changes = self.mode_changes.subscribe();
        loop {
            if let Some(mode) = self.lock().mode {
                return mode;
            }
            changes.changed().await.expect("self holds the sender");
        }
    }
}
