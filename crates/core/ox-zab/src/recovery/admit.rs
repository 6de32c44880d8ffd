//! Decides whether a server may vote for or follow another one.

use ox_proto::{DataLossKind, DataState, DataStatus, RecoveryCommand, Zxid};

/// The election status of a peer whose data is being checked: candidate or elected leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum PeerElectionStatus {
    /// The server is a candidate that needs this server's vote.
    Candidate,
    /// A quorum has already elected the server.
    Elected,
}

/// The synchronization modes that a leader is allowed to use for this server, as determined by
/// comparing their data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum AllowedSyncModes {
    /// DIFF, TRUNC or SNAP may be used, because equal zxids refer to the same transactions on both
    /// servers.
    Any,
    /// Only SNAP may be used.
    Snapshot,
}

/// The reason why a server refuses to vote for or follow another server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, thiserror::Error)]
pub enum RefusalReason {
    #[error("this member is fenced")]
    Fenced,
    #[error("this member is being repaired and has no vote")]
    NoVote,
    #[error("the peer is not eligible to lead until its data has been resynchronized")]
    Unelectable,
    #[error("the peer holds the data of another ensemble")]
    OtherCluster,
    #[error("the peer has no data, but this member does")]
    Empty,
    #[error("the peer's data tree digest differs at the same zxid")]
    OtherTree,
    #[error(
        "this member has unreplicated writes that the peer lacks, such as those made in standalone mode"
    )]
    OurFork,
    #[error("the peer has conflicting unreplicated writes, such as those made in standalone mode")]
    TheirFork,
}

impl RefusalReason {
    /// Returns the reason as it appears in `mntr` and the metrics.
    pub fn metric_label(self) -> &'static str {
        match self {
            Self::Fenced | Self::NoVote | Self::Unelectable => "not_electable",
            Self::OtherCluster => "other_cluster",
            Self::Empty => "empty_leader",
            Self::OtherTree => "digest_mismatch",
            Self::OurFork | Self::TheirFork => "unreplicated_writes",
        }
    }
}

/// Decides whether this server may vote for or follow another server, by comparing the recovery
/// state, cluster ID and last transaction of their data. `peer_status` is `None` if the other
/// server runs Apache ZooKeeper, which does not report these values.
///
/// This check can only exclude servers. The election still compares the epochs and zxids of the
/// remaining candidates.
///
/// # Errors
/// Returns the reason if the other server is refused.
pub fn check_admission(
    local_status: &DataStatus,
    peer_status: Option<&DataStatus>,
    election_status: PeerElectionStatus,
) -> Result<AllowedSyncModes, RefusalReason> {
    let is_elected = election_status == PeerElectionStatus::Elected;
    match (local_status.state, peer_status) {
        (DataState::Fenced(_), _) => Err(RefusalReason::Fenced),
        (_, Some(peer_status)) if !peer_status.state.is_complete() => {
            Err(RefusalReason::Unelectable)
        }
        (DataState::Recovering(DataLossKind::All), _) => match peer_status {
            Some(peer_status) if has_pending_recovery(local_status, peer_status) => {
                Ok(AllowedSyncModes::Snapshot)
            }
            _ if is_elected => Ok(AllowedSyncModes::Any),
            _ => Err(RefusalReason::NoVote),
        },
        // Apache's zxids in epoch 0 can only come from a copy of the same standalone server, or from
        // another one, whose snapshot leaves our data in quarantine.
        (DataState::Forked, None) if local_status.tip.zxid.epoch() > 0 => {
            Err(RefusalReason::OurFork)
        }
        (DataState::Unverified, None) => Ok(AllowedSyncModes::Snapshot),
        (_, None) => Ok(AllowedSyncModes::Any),
        (_, Some(peer_status)) => {
            if !local_status.is_empty() {
                check_cluster_id(local_status, peer_status, is_elected)?;
                check_history(local_status, peer_status, is_elected)?;
            }
            Ok(allowed_sync_modes(local_status, peer_status))
        }
    }
}

/// Returns the minimum epoch and last zxid that a candidate must have to get this member's vote, or
/// `None` if this member cannot vote.
///
/// A member whose newest transaction log is missing votes as if it still had that log. The log is
/// assumed to end at `last_acked_zxid`, or at an unknown zxid if that is `None`. This rule is
/// unnecessary with two voters, because the other voter has every committed transaction.
pub fn min_candidate_rank(
    local_status: &DataStatus,
    epoch: u32,
    last_acked_zxid: Option<Zxid>,
    voters: usize,
) -> Option<(i64, Zxid)> {
    let zxid = match local_status.state {
        DataState::Fenced(_) | DataState::Recovering(DataLossKind::All) => return None,
        DataState::Recovering(DataLossKind::Log) if voters != 2 => {
            last_acked_zxid.unwrap_or(Zxid(i64::MAX))
        }
        _ => Zxid::ZERO,
    };
    Some((epoch.into(), zxid.max(local_status.tip.zxid)))
}

/// Returns whether the peer has been through a disaster recovery that this server has not joined
/// yet. This means that `oxkeeper recover` declared the peer's data authoritative after this
/// server's last recovery, and this server has never joined the resulting cluster.
pub(crate) fn has_pending_recovery(local_status: &DataStatus, peer_status: &DataStatus) -> bool {
    peer_status.state == DataState::Authoritative(RecoveryCommand::Recover)
        && peer_status.lineage.cluster != local_status.lineage.cluster
        && peer_status.lineage.restored_at > local_status.lineage.restored_at
}

fn check_cluster_id(
    local_status: &DataStatus,
    peer_status: &DataStatus,
    is_elected: bool,
) -> Result<(), RefusalReason> {
    use DataState::Authoritative;
    if peer_status.is_empty() {
        return Err(RefusalReason::Empty);
    }
    let (our, their) = (local_status.lineage, peer_status.lineage);
    let is_related = match (local_status.state, peer_status.state) {
        // Each member is restored separately, possibly from a different backup. Restored data holds
        // nothing that its backup lacks, so it also catches up from a running ensemble.
        (Authoritative(RecoveryCommand::Restore), state) => {
            state == local_status.state || is_elected || their.restored_at >= our.restored_at
        }
        (Authoritative(_), _) | (_, Authoritative(_)) => our.cluster == their.cluster,
        _ => !our.cluster.conflicts_with(their.cluster),
    };
    if is_related {
        Ok(())
    } else {
        Err(RefusalReason::OtherCluster)
    }
}

fn check_history(
    local_status: &DataStatus,
    peer_status: &DataStatus,
    is_elected: bool,
) -> Result<(), RefusalReason> {
    let is_identical = match local_status.state {
        // The ensemble may have used the same zxids, so an unknown digest proves nothing.
        DataState::Forked => local_status.tip == peer_status.tip,
        _ => local_status.tip.is_consistent_with(peer_status.tip),
    };
    let their_fork = peer_status.lineage.fork;
    match (local_status.state, peer_status.state) {
        (DataState::Authoritative(_), _) => Ok(()),
        _ if is_identical => Ok(()),
        (DataState::Forked, _) => match their_fork {
            Some(fork) if fork.tip.is_consistent_with(local_status.tip) => Ok(()),
            _ => Err(RefusalReason::OurFork),
        },
        (_, DataState::Forked) => match their_fork {
            Some(fork) if local_status.tip.zxid <= fork.since => Ok(()),
            _ => Err(RefusalReason::TheirFork),
        },
        (DataState::Unverified, _) => Ok(()),
        _ if is_disputed_tree(local_status, peer_status) => Ok(()),
        _ if local_status.tip.has_conflicting_digest(peer_status.tip) => {
            Err(RefusalReason::OtherTree)
        }
        (_, DataState::Unverified) if !is_elected => Err(RefusalReason::Unelectable),
        _ => Ok(()),
    }
}

/// Returns whether this server has data without a cluster ID, and the peer has another tree at the
/// same zxid. Neither is refused for that, because Apache ZooKeeper leaves such differences.
pub(crate) fn is_disputed_tree(local_status: &DataStatus, peer_status: &DataStatus) -> bool {
    let is_plain = |state| matches!(state, DataState::Healthy | DataState::Unverified);
    !local_status.lineage.cluster.is_assigned()
        && is_plain(local_status.state)
        && is_plain(peer_status.state)
        && local_status.tip.has_conflicting_digest(peer_status.tip)
        && !local_status.is_empty()
}

/// Returns whether this server has data without a cluster ID, and is at least an epoch behind a
/// peer that has an ID.
///
/// Such data may be another ensemble's. After a DIFF it would carry the leader's ID and latest
/// transactions, which other members take as proof that it contains their history.
///
/// Within one epoch, a snapshot could discard a proposal that this server has acknowledged and the
/// leader has yet to commit.
fn is_unidentified_and_behind(local_status: &DataStatus, peer_status: &DataStatus) -> bool {
    let last = local_status.tip.zxid;
    peer_status.lineage.cluster.is_assigned()
        && !local_status.lineage.cluster.is_assigned()
        && Zxid::ZERO < last
        && last.epoch() < peer_status.tip.zxid.epoch()
}

/// Returns the synchronization modes that the leader may use for this server. A snapshot is
/// required if the local zxids may refer to different transactions than the leader's, or if a crash
/// during a DIFF would leave a local log that the leader no longer accepts.
fn allowed_sync_modes(local_status: &DataStatus, peer_status: &DataStatus) -> AllowedSyncModes {
    let last = local_status.tip.zxid;
    let overlaps_fork = peer_status.lineage.fork.is_some_and(|fork| {
        fork.since < last
            && last.epoch() <= fork.tip.zxid.epoch()
            && !fork.tip.is_consistent_with(local_status.tip)
    });
    let is_special = |state| !matches!(state, DataState::Healthy | DataState::Recovering(_));
    let is_ordinary = !is_special(local_status.state)
        && !is_special(peer_status.state)
        && !overlaps_fork
        && !is_disputed_tree(local_status, peer_status)
        && !is_unidentified_and_behind(local_status, peer_status);
    if is_ordinary
        || local_status.tip.is_consistent_with(peer_status.tip)
            && local_status.state != DataState::Unverified
    {
        AllowedSyncModes::Any
    } else {
        AllowedSyncModes::Snapshot
    }
}
