//! The inputs of the core, and the counters that it reports besides its outputs.

use std::sync::Arc;

use ox_proto::time::{MonotonicMs, WallMs};
use ox_proto::{ConnectRequest, Id, SessionId, Zxid};
use ox_session::ClientId;
use ox_state::DatabaseState;
use ox_zab::{DiskCompletion, LinkId};

use crate::protocol::request::ClientRequest;

/// The current monotonic and wall-clock time.
#[derive(Clone, Copy, Debug)]
pub struct CurrentTime {
    /// Used for session expiry and timers.
    pub monotonic_ms: MonotonicMs,
    /// Used for transaction timestamps.
    pub wall_ms: WallMs,
}

/// An input event for the core.
#[derive(Debug)]
pub enum CoreInput {
    /// A client has sent its connect request.
    Connect {
        /// The connection ID, which must not be reused until the core outputs
        /// `Release` for it.
        client: ClientId,
        /// The ACL identities that the connection starts with.
        ids: Arc<[Id]>,
        /// The connect request.
        request: ConnectRequest,
    },
    /// A client with an established session has sent requests.
    Requests {
        /// The connection that sent the requests.
        client: ClientId,
        /// The requests in arrival order.
        requests: Vec<ClientRequest>,
    },
    /// A connection has closed. Its session stays open.
    Disconnected {
        /// The connection that has closed.
        client: ClientId,
    },
    /// A session sent a read that bypassed the core. This resets the session's
    /// timeout.
    Touched {
        /// The active session.
        session: SessionId,
        /// The time of the read on the [`CurrentTime::monotonic_ms`] clock. It must not be later than the
        /// time at which this input is handled.
        at_ms: MonotonicMs,
    },
    /// Every transaction up to and including this zxid is on stable storage.
    Flushed(Zxid),
    /// An input for the consensus state machine.
    Peer(ox_zab::PeerInput),
    /// A snapshot (SNAP) was received from the leader.
    State {
        /// The connection on which the snapshot was received.
        link: LinkId,
        /// The decoded snapshot.
        state: Box<DatabaseState>,
    },
    /// A disk request that reloads the database has completed.
    Reloaded {
        /// The disk request that has completed.
        done: DiskCompletion,
        /// The database state that was reloaded from disk.
        state: Box<DatabaseState>,
    },
    /// An operator has restored a snapshot, replacing the data on disk. This input is valid only on
    /// a leader or a standalone server. Later inputs must not refer to proposals from before the
    /// restore.
    Restored {
        /// The restored database state. Its last zxid has never been assigned to a proposal.
        state: Box<DatabaseState>,
        /// The zxid of the newest transaction that is reflected in the restored znodes.
        newest: Zxid,
    },
    /// The deadline returned by `poll_timeout` has passed.
    Timeout {
        /// Whether the queued election votes have been delivered to at least one server.
        delivered: bool,
    },
}

/// Counters for events that produce no [`CoreOutput`](crate::CoreOutput).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CoreCounters {
    /// The number of sessions that this server has expired.
    pub expired_sessions: u64,
    /// The number of transactions after which the tree digest differed from the leader's.
    pub digest_mismatches: u64,
    /// The number of connections that were kept across a leader change.
    pub kept_connections: u64,
    /// The number of connections that were closed for each reason in [`CloseReason::ALL`].
    pub closed_connections: [u64; CloseReason::ALL.len()],
}

/// The reason why a member closed a connection when it lost its leader or its quorum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CloseReason {
    /// This member or its previous leader does not keep connections.
    Unsupported,
    /// No quorum confirmed the session in time.
    NoQuorum,
    /// This member did not join the next leader in time.
    Timeout,
    /// This member missed an epoch, or rejoined a leader that does not support that.
    OtherEpoch,
    /// The database was replaced or reloaded, or failed a digest check.
    DataReplaced,
    /// The session has moved or expired.
    SessionChanged,
    /// The client had a reconfig request in flight.
    Reconfiguration,
    /// Too many responses and watch events were buffered.
    BufferFull,
    /// This member became the leader, and `leaderServes` is `no`.
    NotServing,
}

impl CloseReason {
    /// All reasons, in declaration order.
    pub const ALL: [Self; 9] = [
        Self::Unsupported,
        Self::NoQuorum,
        Self::Timeout,
        Self::OtherEpoch,
        Self::DataReplaced,
        Self::SessionChanged,
        Self::Reconfiguration,
        Self::BufferFull,
        Self::NotServing,
    ];

    /// Returns the name used in logs and as a metric label.
    pub fn label(self) -> &'static str {
        match self {
            Self::Unsupported => "unsupported",
            Self::NoQuorum => "no_quorum",
            Self::Timeout => "timeout",
            Self::OtherEpoch => "other_epoch",
            Self::DataReplaced => "data_replaced",
            Self::SessionChanged => "session_changed",
            Self::Reconfiguration => "reconfiguration",
            Self::BufferFull => "buffer_full",
            Self::NotServing => "not_serving",
        }
    }
}
