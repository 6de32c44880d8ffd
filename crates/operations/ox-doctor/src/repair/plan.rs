//! A planned repair, and the reasons why there may be none.

use std::fmt;

use ox_proto::Zxid;
use ox_txnlog::{IoFailure, SnapshotError};

use super::changes::FileChanges;
use crate::history::LostTransactions;
use crate::id::Id;

/// A repair that has not been applied yet.
pub(crate) struct RepairPlan {
    pub(super) changes: FileChanges,
    /// The transactions that the repair discards.
    pub(crate) lost: LostTransactions,
    /// The last usable zxid after the repair, or `None` if the repair changes no snapshots or logs.
    pub(crate) last: Option<Zxid>,
    /// Warnings for the operator.
    pub(super) notes: Vec<String>,
    /// Whether the repair purges old snapshots and logs.
    pub(super) purges: bool,
}

impl fmt::Display for RepairPlan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.changes)?;
        self.notes
            .iter()
            .try_for_each(|note| writeln!(f, "# {note}"))
    }
}

/// The reason why a repair cannot be planned or applied.
#[derive(Debug)]
pub(crate) enum RepairError {
    /// The requested fault is not present in the directory, so there is nothing to repair.
    Healthy(Id),
    /// The fault needs manual intervention, which the message describes.
    Manual(String),
    Io(IoFailure),
}

impl From<IoFailure> for RepairError {
    fn from(failure: IoFailure) -> Self {
        Self::Io(failure)
    }
}

impl fmt::Display for RepairError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Healthy(id) => write!(f, "There is nothing to repair: no {id} was found."),
            Self::Manual(text) => f.write_str(text),
            Self::Io(failure) => write!(f, "{failure}"),
        }
    }
}

/// Converts a snapshot error, keeping I/O errors distinct from corruption.
pub(super) fn convert_snapshot_error(error: SnapshotError) -> RepairError {
    match error {
        SnapshotError::Io(failure) => RepairError::Io(failure),
        error => RepairError::Manual(format!(
            "{error}. Repair that first: oxkeeper doctor repair {}",
            Id::Log4
        )),
    }
}
