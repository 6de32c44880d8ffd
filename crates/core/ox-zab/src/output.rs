//! The effects that an ensemble member emits, grouped by the component that performs them.
//!
//! All effects come from one queue. The driver must preserve their order:
//!
//! - within the core: an entry is appended before it is committed, and role changes
//!   keep their position between commits;
//! - within the disk, including the entries that the core appends;
//! - within each connection, including a snapshot that the core sends on it, except as
//!   [`NetworkAction::Overtaking`] allows.
//!
//! No other ordering is required. The driver never has to wait for the disk: an effect that depends
//! on durability is emitted only after the disk has reported it.

use std::sync::Arc;

use bytes::Bytes;
use ox_proto::{
    EnsembleConfig, Id, Notification, QuorumPacket, ServerId, SessionId, TxnRecord, Zxid,
};

use crate::event::{DiskRequest, LinkId};
use crate::expiry::{ExpiryNotice, ReportCoverage};
use crate::report::PeerReport;

/// An action that the Zab state machine asks its caller to perform. Every write moves several of
/// these, so large and rare payloads are boxed.
#[derive(Clone, Debug, Hash, PartialEq)]
pub enum PeerOutput {
    /// An action for the core, which owns the database and the client sessions.
    Core(CoreAction),
    /// A disk request, to be performed in order. Completion is reported with
    /// [`PeerInput::Done`](crate::PeerInput::Done).
    Disk(Box<DiskRequest>),
    /// An action for the network layer, which owns the connections to other members.
    Network(NetworkAction),
}

impl From<CoreAction> for PeerOutput {
    #[inline]
    fn from(output: CoreAction) -> Self {
        Self::Core(output)
    }
}

impl From<DiskRequest> for PeerOutput {
    fn from(request: DiskRequest) -> Self {
        Self::Disk(Box::new(request))
    }
}

impl From<NetworkAction> for PeerOutput {
    #[inline]
    fn from(output: NetworkAction) -> Self {
        Self::Network(output)
    }
}

/// The role of an ensemble member that is serving clients.
#[derive(Clone, Copy, Debug, Hash, PartialEq, Eq)]
pub enum ServingRole {
    Leading,
    /// A voter, or a non-voting participant that registers as a follower.
    Following,
    Observing,
}

/// An action that the Zab state machine asks the core to perform.
#[derive(Clone, Debug, Hash, PartialEq)]
pub enum CoreAction {
    /// Append this transaction to the log, then report `Flushed`.
    Append {
        record: Box<TxnRecord>,
        /// The encoded record, or `None` on an observer that does not write a transaction log and
        /// only waits for the commit.
        payload: Option<Bytes>,
    },
    /// Discard the uncommitted entries after this zxid, because they have been truncated from the
    /// log.
    Forget {
        /// The zxid of the last entry to keep.
        after: Zxid,
    },
    /// Free the database, because the leader's snapshot is about to arrive. It stays unused until
    /// that snapshot or a [`DiskRequest::Reload`] replaces it.
    DiscardDatabase,
    /// Apply the oldest pending entry, which is now committed.
    Commit(Zxid),
    /// Apply a committed transaction on top of a fuzzy snapshot that may already include it. It is
    /// not logged; the next snapshot persists it.
    Apply { record: Box<TxnRecord> },
    /// Start serving clients.
    Serve {
        role: ServingRole,
        epoch: u32,
        /// Whether the connections that were held since the last role can resume.
        resumes: bool,
    },
    /// Record an event for operators.
    Report(Box<PeerReport>),
    /// Stop serving clients.
    StopServing {
        /// Whether this server's connections may be held, because the leader tracked session moves.
        may_resume: bool,
    },
    /// Send a snapshot to a learner, without packet framing. The snapshot may be taken at any time
    /// after the preceding packets are sent, but must be taken before a later [`NetworkAction::Close`]
    /// is performed, because this server may no longer be the leader by then.
    SendSnapshot { link: LinkId },
    /// A client request forwarded by a learner.
    Request {
        link: LinkId,
        /// The session ID, cxid, opcode and body.
        data: Bytes,
        ids: Arc<[Id]>,
        /// Whether an observer master reports that the session has left the requesting connection.
        is_stale: bool,
    },
    /// A learner's request to revalidate a reconnecting client's session.
    Revalidate {
        link: LinkId,
        /// The session ID and timeout.
        data: Bytes,
    },
    /// The active sessions reported by a learner. An observer master forwards the sessions of its
    /// observers to the leader.
    Touched {
        /// Pairs of session ID and timeout.
        data: Bytes,
    },
    /// The leader has expired a session. The transaction may not have arrived yet.
    SessionExpired(ExpiryNotice),
    /// The leader has completed this server's oldest pending `sync` request.
    Synced,
    /// The leader has answered this server's oldest [probe](crate::Peer::send_probe).
    Confirmed,
    /// A session has been resumed on another server.
    SessionMoved(SessionId),
    /// This leader has answered a learner's revalidation of the session.
    RevalidationSent(SessionId),
    /// The leader's response to a session revalidation.
    Revalidated {
        /// The session ID, and whether the session is valid.
        data: Bytes,
    },
    /// A quorum of followers has [relayed](crate::Peer::relay_report) the report with this sequence
    /// number.
    Relayed(u64),
    /// The result of [`Peer::collect_reports`](crate::Peer::collect_reports).
    ReportsCollected(ReportCoverage),
    /// A ping from the leader, to be answered with the active sessions.
    Pinged {
        /// The zxid to echo in the response.
        zxid: Zxid,
    },
}

/// An action that the Zab state machine asks the network layer to perform. The network layer also
/// reads the on-disk transaction log to synchronize learners.
#[derive(Clone, Debug, Hash, PartialEq)]
pub enum NetworkAction {
    /// Send a vote, replacing any unsent vote for the same server.
    Notify {
        to: ServerId,
        notification: Box<Notification>,
    },
    /// Like [`Self::Notify`], for an encoded vote that a [`RelayMessage`](crate::RelayMessage) follows.
    Relay {
        to: ServerId,
        message: Bytes,
    },
    /// Connect to the election ports of all disconnected members.
    DialPeers,
    /// Connect to a server's quorum port, and report [`PeerInput::Dialed`](crate::PeerInput::Dialed).
    Dial {
        server: ServerId,
    },
    /// Connect to a server's observer master port, and report
    /// [`PeerInput::Dialed`](crate::PeerInput::Dialed).
    DialMaster {
        server: ServerId,
    },
    Send {
        link: LinkId,
        packet: QuorumPacket,
    },
    /// Send the on-disk log entries in `(after, to]`, each as a proposal and a commit. Close the
    /// connection if any are missing, because a learner cannot detect a gap before an epoch change.
    SendLog {
        link: LinkId,
        /// The last zxid that the learner already has.
        after: Zxid,
        /// The last zxid to send.
        to: Zxid,
    },
    /// Set the connection's read timeout, and restart it.
    ReadTimeout {
        link: LinkId,
        after_ms: i64,
    },
    /// Let later [urgent packets](crate::is_urgent_packet) overtake the other packets that are queued
    /// from now on.
    Overtaking {
        link: LinkId,
        /// How long a packet can be overtaken after it was queued, or `None` to keep the order.
        max_lead_ms: Option<i64>,
    },
    /// Close a connection after sending all queued packets, or immediately if a snapshot is queued.
    Close {
        link: LinkId,
    },
    /// Search the on-disk log for a learner's last zxid, and report the result as an
    /// [`PeerInput`](crate::PeerInput).
    Search {
        link: LinkId,
        zxid: Zxid,
        /// The zxid at which the search can stop, because all later entries are in memory.
        to: Zxid,
    },
    /// Update the member addresses, including this server's, after a configuration change.
    Members {
        committed: Arc<EnsembleConfig>,
        /// The last proposed configuration; equal to `committed` if none is pending.
        last_seen: Arc<EnsembleConfig>,
    },
}
