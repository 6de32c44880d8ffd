//! The input events of an ensemble member, and its disk requests.
//!
//! The disk processes requests and log entries in order, and reports each once it is durable.
//! Source: quorum.md 3 to 9.

use std::sync::Arc;

use ox_proto::{
    DataDirMetadata, EnsembleConfig, Notification, PacketType, QuorumPacket, ServerId, Zxid,
};

use crate::relay_message::RelayMessage;
use crate::term_history::TermHistory;

/// Identifies a leader-learner connection. IDs are never reused within a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LinkId(pub u64);

/// An input event. Every write moves several of these, so large and rare payloads are boxed.
#[derive(Clone, Debug, Hash)]
pub enum PeerInput {
    /// A vote from another server.
    Notification {
        /// The sender, as identified by the connection.
        from: ServerId,
        notification: Box<Notification>,
    },
    /// A message that followed a vote from another server.
    Relay {
        from: ServerId,
        message: Box<RelayMessage>,
    },
    /// A server has closed its only election connection.
    PeerDisconnected {
        server: ServerId,
    },
    /// A connection was accepted on the quorum port.
    Accepted {
        link: LinkId,
    },
    /// A connection was accepted on the observer master port.
    AcceptedObserver {
        link: LinkId,
    },
    /// A connection attempt requested by [`NetworkAction::Dial`](crate::NetworkAction::Dial) or
    /// [`NetworkAction::DialMaster`](crate::NetworkAction::DialMaster) has finished.
    Dialed {
        server: ServerId,
        /// The new connection, or `None` if the server was unreachable.
        link: Option<LinkId>,
    },
    /// A connection was closed.
    Closed {
        link: LinkId,
    },
    Received {
        link: LinkId,
        packet: QuorumPacket,
    },
    /// A part of a packet has arrived, which shows that the sender is alive.
    Receiving {
        link: LinkId,
    },
    /// The connection has accepted another part of a snapshot or of the on-disk log.
    Sending {
        link: LinkId,
    },
    /// The connection's read timeout has expired, or a write has been blocked for as long.
    /// [`Self::Closed`] follows.
    TimedOut {
        link: LinkId,
    },
    /// The snapshot after a SNAP packet has been fully received and has replaced the in-memory
    /// database.
    SnapshotReceived {
        /// The connection on which the snapshot was received.
        link: LinkId,
        /// The zxid of the last local transaction that the received snapshot is known to include,
        /// or `None` if the snapshot contradicts the local history.
        shared: Option<Zxid>,
    },
    /// The log is durable up to and including this zxid.
    Flushed(Zxid),
    /// A disk request has completed and is durable.
    Done(DiskCompletion),
    /// The result of [`NetworkAction::Search`](crate::NetworkAction::Search).
    LogSearched {
        /// The connection of the learner being synchronized.
        link: LinkId,
        found: LogSearchResult,
    },
    /// The deadline returned by `poll_timeout` has passed.
    Timeout {
        /// Whether the last vote has been sent to at least one peer.
        delivered: bool,
    },
}

/// A disk operation other than a log append. Requests and appends must be performed in order.
#[derive(Clone, Debug, Hash, PartialEq, Eq)]
pub enum DiskRequest {
    AcceptEpoch(u32),
    /// Write the upcoming epoch to `currentEpoch.tmp`, so that the data directory is recoverable
    /// after a crash during synchronization.
    AnnounceEpoch(u32),
    StoreCurrentEpoch(u32),
    /// Remove everything after this zxid from the logs and snapshots. With `reload`, also reload
    /// the database from the remaining files.
    Truncate {
        to: Zxid,
        /// Whether the database has applied any of the removed transactions.
        reload: bool,
        /// Whether no leader has committed them, so that they are not quarantined.
        is_unacknowledged: bool,
    },
    /// Write the database as a snapshot, and remove all later snapshots and log entries.
    Install(QuarantinePolicy),
    /// Reload the database from disk.
    Reload,
    /// Persist a proposed configuration.
    StorePendingConfig(Arc<EnsembleConfig>),
    /// Persist the active configuration, and remove the proposed one unless it is newer.
    StoreActiveConfig(Arc<EnsembleConfig>),
    StoreMetadata(DataDirMetadata),
    /// Write the term history. It is not synced, because losing it is safe. Completes with
    /// [`DiskCompletion::MetadataStored`].
    StoreTermHistory(TermHistory),
    /// Reset the current epoch of a member that has no data to 0.
    ResetEpoch,
    /// Persist the metadata, move all snapshots and transaction logs to the quarantine directory,
    /// and load an empty database.
    Quarantine {
        metadata: DataDirMetadata,
        /// Whether to reset the accepted epoch too, because it belongs to another cluster.
        is_foreign: bool,
    },
}

impl DiskRequest {
    /// Returns whether the request loads the local history into a new database. The driver may free
    /// the current one first.
    pub fn reloads_database(&self) -> bool {
        matches!(self, Self::Reload | Self::Truncate { reload: true, .. })
    }
}

/// Specifies which local snapshots and transaction logs are preserved in the quarantine directory
/// when a leader's snapshot replaces them.
#[derive(Clone, Copy, Debug, Hash, PartialEq, Eq)]
pub enum QuarantinePolicy {
    /// There is no local data to keep.
    Nothing,
    /// Quarantine only the transactions after this zxid. The leader's snapshot is known to contain
    /// the local transactions up to it.
    After(Zxid),
    /// Quarantine the old files for a minimum age, because the leader's vote or znodes indicate that
    /// its snapshot contains all local transactions.
    Temporarily,
    /// Quarantine the old files until they are purged, because the leader's terms prove it.
    UntilPurge,
    All,
}

/// The completion of a [`DiskRequest`].
#[derive(Clone, Copy, Debug, Hash, PartialEq, Eq)]
pub enum DiskCompletion {
    /// The accepted epoch is stored.
    EpochAccepted(u32),
    /// The upcoming epoch is stored.
    EpochAnnounced(u32),
    /// The current epoch is stored, and all earlier appends are durable.
    CurrentEpochStored(u32),
    /// The log now ends at `last`, as does the database if it was reloaded.
    Truncated {
        /// The last remaining zxid in the log, or the snapshot's zxid.
        last: Zxid,
    },
    /// The log was not truncated, and nothing was changed. The state at the truncation point cannot
    /// be rebuilt, for example because the only snapshot is newer.
    NotTruncated,
    /// The snapshot is stored, and all later snapshots and log entries are removed.
    Installed {
        last: Zxid,
    },
    /// The database was reloaded from disk.
    Reloaded {
        /// The zxid of the last entry in the log.
        last: Zxid,
    },
    /// A configuration write has finished. It may have failed, which is safe because the
    /// transaction log also contains the configuration.
    ConfigStored,
    MetadataStored,
    /// The current epoch has been reset to 0.
    EpochReset,
    /// The snapshots and transaction logs are in quarantine, and the database is empty.
    Quarantined {
        /// Whether the accepted epoch was reset too.
        is_foreign: bool,
    },
}

/// The result of searching the on-disk log for a learner's last zxid, when that zxid is older than
/// the entries kept in memory.
#[derive(Clone, Copy, Debug, Hash, PartialEq, Eq)]
pub enum LogSearchResult {
    /// The log contains the learner's last entry and all later ones.
    Found,
    /// The log does not contain the learner's last zxid, but contains the entries on both sides of
    /// it and all later ones.
    Between {
        /// The newest logged zxid before the learner's last zxid.
        before: Zxid,
        /// The oldest logged zxid after the learner's last zxid.
        after: Zxid,
    },
    /// The log does not go back to the learner's last zxid, or sending it would cost more than a
    /// snapshot.
    Unusable,
}

/// Returns a packet type's name as Apache ZooKeeper logs it, such as `NEWLEADER`.
pub(crate) fn packet_name(r#type: PacketType) -> String {
    format!("{type:?}").to_uppercase()
}
