//! The identity and recovery state of a server's data.
//!
//! Apache ZooKeeper has neither: it trusts any server with a known ID and a later epoch. Oxkeeper
//! stores both in `oxkeeper.meta` and appends them to every vote, after the fields that Apache reads.

use std::fmt::{Display, Formatter, Result as FmtResult};

use ox_jute::Decoder;

use crate::{ServerSet, Zxid};

/// Identifies the cluster that a data directory belongs to.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct ClusterId {
    /// The randomly generated part of the cluster ID, or 0 if none has been assigned.
    pub ensemble: u64,
    /// A suffix of the cluster ID, which is normally 0. It exists for compatibility with
    /// release 0.1, which set it after a digest mismatch.
    pub branch: u64,
}

impl ClusterId {
    pub const UNASSIGNED: Self = Self::new(0);

    pub const fn new(ensemble: u64) -> Self {
        Self {
            ensemble,
            branch: 0,
        }
    }

    pub fn is_assigned(self) -> bool {
        self.ensemble != 0
    }

    /// Returns whether both IDs are assigned and differ.
    pub fn conflicts_with(self, other: Self) -> bool {
        self.is_assigned() && other.is_assigned() && self != other
    }
}

impl Display for ClusterId {
    fn fmt(&self, f: &mut Formatter<'_>) -> FmtResult {
        match self.ensemble {
            0 => f.write_str("none")?,
            ensemble => write!(f, "{ensemble:016x}")?,
        }
        match self.branch {
            0 => Ok(()),
            branch => write!(f, "-{branch:016x}"),
        }
    }
}

/// The last zxid of a server's data, and the tree digest at that zxid.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct LastZxidAndDigest {
    pub zxid: Zxid,
    /// The tree digest; 0 if it is unknown or digests are disabled.
    pub digest: i64,
}

impl LastZxidAndDigest {
    /// The digest of a tree that no client has changed.
    pub const NEW_TREE_DIGEST: i64 = 0x51c6_d660;

    /// Returns whether `self` and `other` have the same last zxid but different tree digests. An
    /// unknown digest never conflicts.
    pub fn has_conflicting_digest(self, other: Self) -> bool {
        let known = self.digest != 0 && other.digest != 0;
        known && self.zxid == other.zxid && self.digest != other.digest
    }

    /// Returns whether `self` and `other` have the same last zxid and, if both tree digests are
    /// known, the same digest.
    pub fn is_consistent_with(self, other: Self) -> bool {
        self.zxid == other.zxid && !self.has_conflicting_digest(other)
    }
}

/// A range of transactions that a server committed without replicating them to the ensemble, for
/// example while it ran standalone.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct UnreplicatedRange {
    /// The last zxid that the server had in common with the ensemble before the unreplicated
    /// transactions, or 0 if none is known.
    pub since: Zxid,
    pub tip: LastZxidAndDigest,
}

/// The provenance of a server's data: its cluster ID, the time of its last restore, any
/// transactions that were written without replication, and its recent leader terms. A learner
/// copies these values from its leader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct DataLineage {
    pub cluster: ClusterId,
    /// The Unix time, in milliseconds, of the last restore or `oxkeeper recover`; 0 if there was none.
    pub restored_at: i64,
    /// A range of transactions that were written without replication. In the state
    /// [`DataState::Forked`], these are transactions that this server wrote. In other states, this
    /// is the most recent unreplicated range that the cluster has adopted.
    pub fork: Option<UnreplicatedRange>,
    /// The IDs of the most recent leader terms, newest first. Each ID holds the epoch in its upper
    /// 32 bits and a random number in its lower 32 bits. The random number distinguishes two terms
    /// with the same epoch, which can occur after members are restored from older data.
    pub terms: [Zxid; 3],
}

impl DataLineage {
    /// Returns whether the data described by `self` and by `other` is known to have been written
    /// under the same leader in `epoch`.
    pub fn shares_epoch(&self, other: &Self, epoch: u32) -> bool {
        let is_shared = |term: &Zxid| term.epoch() == epoch && other.terms.contains(term);
        epoch > 0 && self.terms.iter().any(is_shared)
    }
}

/// The recovery state of a data directory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum DataState {
    /// The directory holds every transaction that this server has acknowledged, if any.
    #[default]
    Healthy,
    /// The data may be incorrect and will be replaced by a snapshot from the next leader.
    Unverified,
    /// The directory may hold acknowledged transactions that the ensemble lacks.
    Forked,
    /// The directory is missing acknowledged transactions.
    Recovering(DataLossKind),
    /// The server does not use the data until an operator intervenes, for the given reason.
    Fenced(FenceReason),
    /// An operator has designated this server's data as authoritative, and the server has not
    /// become leader since then.
    Authoritative(RecoveryCommand),
}

/// The data that a recovering server has lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum DataLossKind {
    /// The newest transaction log file is lost.
    Log,
    /// All snapshots and transaction logs are lost. The server has moved them to its quarantine
    /// directory.
    All,
}

/// The reason why a server is fenced. A fenced server refuses to use its data until an operator
/// intervenes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum FenceReason {
    /// The server's tree digest differed from the leader's.
    Diverged,
    /// The server's metadata file cannot be parsed.
    CorruptMetadata,
    /// The server has transactions that were never replicated to the ensemble, and its newest
    /// transaction log is also missing.
    IncompleteFork,
}

/// The operator command that declared a data directory to be the authoritative copy, which the
/// other members must adopt.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum RecoveryCommand {
    Recover,
    Restore,
}

impl DataState {
    /// All states. A state's index is its wire code, so new states must be appended.
    pub const ALL: [Self; 10] = [
        Self::Healthy,
        Self::Unverified,
        Self::Forked,
        Self::Recovering(DataLossKind::Log),
        Self::Recovering(DataLossKind::All),
        Self::Fenced(FenceReason::Diverged),
        Self::Fenced(FenceReason::CorruptMetadata),
        Self::Fenced(FenceReason::IncompleteFork),
        Self::Authoritative(RecoveryCommand::Recover),
        Self::Authoritative(RecoveryCommand::Restore),
    ];

    /// Returns the state and reason as they appear in `oxkeeper.meta`, `mntr` and the metrics.
    pub fn state_and_reason_labels(self) -> (&'static str, &'static str) {
        match self {
            Self::Healthy => ("healthy", "none"),
            Self::Unverified => ("unverified", "needs_snapshot"),
            Self::Forked => ("forked", "unreplicated_writes"),
            Self::Recovering(DataLossKind::Log) => ("recovering", "missing_log"),
            Self::Recovering(DataLossKind::All) => ("recovering", "repair"),
            Self::Fenced(FenceReason::Diverged) => ("fenced", "digest_mismatch"),
            Self::Fenced(FenceReason::CorruptMetadata) => ("fenced", "corrupt_metadata"),
            Self::Fenced(FenceReason::IncompleteFork) => ("fenced", "missing_log"),
            Self::Authoritative(RecoveryCommand::Recover) => ("authoritative", "recover"),
            Self::Authoritative(RecoveryCommand::Restore) => ("authoritative", "restore"),
        }
    }

    /// Returns whether a server in this state can use its local data to serve clients or become the
    /// leader.
    pub fn is_complete(self) -> bool {
        !matches!(self, Self::Recovering(_) | Self::Fenced(_))
    }
}

/// The persistent metadata of a data directory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct DataDirMetadata {
    pub lineage: DataLineage,
    pub state: DataState,
    /// The cluster ID that this server assigns if it leads while the cluster has none. It is never
    /// a reason to refuse a peer.
    pub proposed_cluster: ClusterId,
    /// The voters that are known to have held this data.
    pub joined_voters: ServerSet,
    /// Whether the last leader had enabled URI identities.
    pub uses_uri_identities: bool,
}

/// The state of a server's stored data, which the server appends to each of its leader election
/// votes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct DataStatus {
    pub lineage: DataLineage,
    pub state: DataState,
    pub tip: LastZxidAndDigest,
    /// The voters that are known to have held this data.
    pub joined_voters: ServerSet,
    /// Whether the server has no data, and did not start with an `initialize` file.
    pub is_uninitialized: bool,
}

impl DataStatus {
    /// The length on the wire, in bytes.
    pub(crate) const ENCODED_LEN: usize = 137;

    const MAGIC_BYTES: [u8; 4] = *b"OXid";

    /// Starts the last two fields, which release 0.8 neither sends nor reads.
    const VOTERS_MAGIC_BYTES: [u8; 4] = *b"OXjv";

    /// Returns whether the server has never held a transaction.
    pub fn is_empty(&self) -> bool {
        self.state == DataState::Healthy && self.tip.zxid == Zxid::ZERO
    }

    /// Parses the data status from the bytes that follow an election notification. Returns `None`
    /// if they are not a valid status.
    pub fn read(bytes: &[u8]) -> Option<Self> {
        let mut input = Decoder::new(bytes.strip_prefix(&Self::MAGIC_BYTES)?);
        let mut status = Self::default();
        status.lineage.cluster = ClusterId {
            ensemble: input.read_long().ok()?.cast_unsigned(),
            branch: input.read_long().ok()?.cast_unsigned(),
        };
        status.tip = decode_last_zxid_and_digest(&mut input)?;
        // An unknown state from a later release is not trusted.
        let code = usize::try_from(input.read_int().ok()?).ok();
        let state = code.and_then(|code| DataState::ALL.get(code).copied());
        status.state = state.unwrap_or(DataState::Fenced(FenceReason::CorruptMetadata));
        status.lineage.restored_at = input.read_long().ok()?;
        let has_fork = input.read_int().ok()? != 0;
        let since = Zxid(input.read_long().ok()?);
        let tip = decode_last_zxid_and_digest(&mut input)?;
        status.lineage.fork = has_fork.then_some(UnreplicatedRange { since, tip });
        for term in &mut status.lineage.terms {
            *term = Zxid(input.read_long().ok()?);
        }
        if let Some(rest) = input.remaining().strip_prefix(&Self::VOTERS_MAGIC_BYTES) {
            let (joined, rest) = rest.split_first_chunk()?;
            status.joined_voters = ServerSet(*joined);
            status.is_uninitialized = *rest.first()? != 0;
        }
        Some(status)
    }

    /// Appends the encoded status to `out`.
    pub fn write(self, out: &mut Vec<u8>) {
        self.write_without_voters(out);
        out.extend(Self::VOTERS_MAGIC_BYTES);
        out.extend(self.joined_voters.0);
        out.push(self.is_uninitialized.into());
    }

    /// Like [`Self::write`], but omits the last two fields, so that other data can follow.
    pub fn write_without_voters(self, out: &mut Vec<u8>) {
        let DataLineage {
            cluster,
            restored_at,
            fork,
            terms,
        } = self.lineage;
        let code = (0_i32..).zip(DataState::ALL).find(|it| it.1 == self.state);
        let (code, _) = code.expect("every state is listed");
        out.extend(Self::MAGIC_BYTES);
        out.extend(cluster.ensemble.to_be_bytes());
        out.extend(cluster.branch.to_be_bytes());
        encode_last_zxid_and_digest(self.tip, out);
        out.extend(code.to_be_bytes());
        out.extend(restored_at.to_be_bytes());
        out.extend(i32::from(fork.is_some()).to_be_bytes());
        let UnreplicatedRange { since, tip } = fork.unwrap_or_default();
        out.extend(since.0.to_be_bytes());
        encode_last_zxid_and_digest(tip, out);
        out.extend(terms.iter().flat_map(|term| term.0.to_be_bytes()));
    }
}

fn decode_last_zxid_and_digest(input: &mut Decoder<'_>) -> Option<LastZxidAndDigest> {
    Some(LastZxidAndDigest {
        zxid: Zxid(input.read_long().ok()?),
        digest: input.read_long().ok()?,
    })
}

fn encode_last_zxid_and_digest(tip: LastZxidAndDigest, out: &mut Vec<u8>) {
    out.extend(tip.zxid.0.to_be_bytes());
    out.extend(tip.digest.to_be_bytes());
}

#[cfg(test)]
mod tests {
    use super::*;

    fn encode_sample_status(state: DataState) -> (DataStatus, Vec<u8>) {
        let tip = |zxid, digest| LastZxidAndDigest {
            zxid: Zxid(zxid),
            digest,
        };
        let lineage = DataLineage {
            cluster: ClusterId::new(5),
            restored_at: 6,
            terms: [3, 2, 1].map(Zxid),
            fork: Some(UnreplicatedRange {
                since: Zxid(7),
                tip: tip(8, -9),
            }),
        };
        let status = DataStatus {
            lineage,
            state,
            tip: tip(10, -11),
            joined_voters: [1, 200].map(crate::ServerId).into_iter().collect(),
            is_uninitialized: true,
        };
        let mut bytes = Vec::new();
        status.write(&mut bytes);
        (status, bytes)
    }

    #[test]
    fn every_state_round_trips() {
        for state in DataState::ALL {
            let (status, bytes) = encode_sample_status(state);
            assert_eq!(bytes.len(), DataStatus::ENCODED_LEN);
            assert_eq!(DataStatus::read(&bytes), Some(status));
        }
    }

    #[test]
    fn status_of_the_previous_release_has_no_joined_voters() {
        let (status, bytes) = encode_sample_status(DataState::Healthy);
        let expected = DataStatus {
            joined_voters: ServerSet::default(),
            is_uninitialized: false,
            ..status
        };
        assert_eq!(DataStatus::read(&bytes[..100]), Some(expected));
    }

    #[test]
    fn unknown_state_is_not_electable() {
        let (_, mut bytes) = encode_sample_status(DataState::Healthy);
        bytes[39] = 200;
        assert!(!DataStatus::read(&bytes).unwrap().state.is_complete());
    }
}
