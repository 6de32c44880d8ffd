//! The results that the checks of single directories and their comparison share.

use ox_command::target::ServerDirs;
use ox_proto::{
    DataDirMetadata, DataState, DataStatus, FenceReason, LastZxidAndDigest, RecoveryCommand, Zxid,
};
use ox_txnlog::IoFailure;
use ox_zab::recovery::{PeerElectionStatus, RefusalReason, check_admission};

use crate::finding::Finding;
use crate::id::Id;
use crate::report::DiagnosticReport;
use crate::startup_errors;

/// The result of checking one directory.
#[derive(Debug)]
pub(super) struct DirectorySummary {
    pub(super) place: ServerDirs,
    /// Whether a server started from this directory would still have every transaction that it
    /// acknowledged.
    pub(super) is_intact: bool,
    /// The ID of the first fault that may have caused the loss of acknowledged transactions.
    pub(super) data_loss: Option<Id>,
    /// The last usable transaction and its time.
    pub(super) last: Option<(Zxid, Option<i64>)>,
    /// The metadata (recovery state and cluster ID) with which a server would start.
    pub(super) metadata: DataDirMetadata,
    /// The `oxkeeper recover` command line that makes this directory authoritative.
    pub(super) recover: String,
}

impl DirectorySummary {
    /// Returns whether the two directories belong to different clusters.
    pub(super) fn conflicts_with(&self, other: &Self) -> bool {
        // Each restored member has a distinct cluster ID until it has synchronized with a leader.
        let restored = DataState::Authoritative(RecoveryCommand::Restore);
        let (ours, theirs) = (self.metadata, other.metadata);
        let joins = |one: DataDirMetadata, other: DataDirMetadata| {
            one.state == restored
                && (other.state == restored || other.lineage.restored_at >= one.lineage.restored_at)
        };
        ours.lineage.cluster.conflicts_with(theirs.lineage.cluster)
            && !joins(ours, theirs)
            && !joins(theirs, ours)
    }

    /// Returns whether neither server would follow the other, because one has unreplicated writes.
    pub(super) fn has_conflicting_fork(&self, other: &Self) -> bool {
        let (Some(ours), Some(theirs)) = (self.data_status(), other.data_status()) else {
            return false;
        };
        let refuses = |local: &DataStatus, peer: &DataStatus| {
            let admission = check_admission(local, Some(peer), PeerElectionStatus::Elected);
            matches!(
                admission,
                Err(RefusalReason::OurFork | RefusalReason::TheirFork)
            )
        };
        refuses(&ours, &theirs) && refuses(&theirs, &ours)
    }

    /// Returns what a server would tell its peers, apart from faults that only concern itself.
    fn data_status(&self) -> Option<DataStatus> {
        let state = match self.metadata.state {
            DataState::Fenced(FenceReason::IncompleteFork) => DataState::Forked,
            DataState::Fenced(_) | DataState::Recovering(_) => DataState::Healthy,
            state => state,
        };
        let (zxid, _) = self.last?;
        Some(DataStatus {
            lineage: self.metadata.lineage,
            state,
            tip: LastZxidAndDigest { zxid, digest: 0 },
            ..DataStatus::default()
        })
    }

    /// Returns whether the data was written without this ensemble from its first transaction on.
    pub(super) fn is_forked_from_the_start(&self) -> bool {
        let status = self
            .data_status()
            .filter(|it| it.state == DataState::Forked);
        status.is_some_and(|it| it.lineage.fork.is_some_and(|fork| fork.since == Zxid::ZERO))
    }
}

/// The differences between the transaction logs of one data directory and those of the directory
/// recommended for recovery.
#[derive(Debug, Default)]
pub(super) struct LogComparison {
    /// Whether the recommended directory's logs cover a zxid that the other's logs have.
    pub(super) overlaps: bool,
    /// The last transaction that both directories have.
    pub(super) shared: Option<Zxid>,
    /// The first zxid at which the two directories have different transactions, and its timestamp.
    pub(super) conflict: Option<(Zxid, i64)>,
    /// The transactions that are missing from the directory recommended for recovery, even though
    /// that directory contains later transactions.
    pub(super) skipped: Option<ExtraTransactions>,
    /// The transactions that follow the last transaction in the directory recommended for recovery.
    pub(super) beyond: Option<ExtraTransactions>,
}

/// The transactions that exist in only one of two compared data directories.
#[derive(Clone, Copy, Debug)]
pub(super) struct ExtraTransactions {
    pub(super) first: Zxid,
    pub(super) time: i64,
    pub(super) count: u64,
}

/// Reports an I/O error: a disk failure as a finding, and anything else as a skipped check.
pub(super) fn report_io_error(report: &mut DiagnosticReport, failure: &IoFailure) {
    let IoFailure {
        operation: doing,
        path,
        source,
    } = failure;
    let text = format!("cannot {doing} {}: {source}", path.display());
    match startup_errors::io_failure_fault_id(failure) {
        Id::Disk3 => report
            .findings
            .push(Finding::new_problem(Id::Disk3, text).with_path(path)),
        Id::Dir2 => report
            .unchecked
            .push(format!("{text}; run this command as the server's user")),
        _ => report.unchecked.push(text),
    }
}
