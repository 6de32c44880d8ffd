//! Rebuilds the state one transaction at a time, so that a caller can inspect it in between.

use ox_proto::Zxid;
use ox_txnlog::CallerError;

use super::{RebuiltState, RestoreError};
use crate::directory::DataDirListing;
use crate::records::{RecordCursor, RecordEntry};
use crate::sync_markers::DurableLogPositions;

/// A replay of the logs that fails if any record is missing, or does not match its digest.
pub(in crate::restore) struct StepwiseReplay<'a> {
    pub(in crate::restore) state: RebuiltState,
    records: RecordCursor<'a>,
    durable: DurableLogPositions,
}

impl<'a> StepwiseReplay<'a> {
    /// Starts from a state that precedes the transaction `first`.
    pub(in crate::restore) fn before(
        directory: &'a DataDirListing,
        first: Zxid,
    ) -> Result<Self, CallerError> {
        directory.require_logs()?;
        // Read the sync markers first, so that the logs cannot legitimately be shorter.
        let durable = DurableLogPositions::read(directory)?;
        let state = RebuiltState::load_base_snapshot(directory, Zxid(first.0.saturating_sub(1)))?;
        Ok(Self {
            records: RecordCursor::starting_after(directory, Some(state.tree.last_zxid())),
            state,
            durable,
        })
    }

    /// Returns the next transaction, which must be passed to [`Self::apply`].
    pub(in crate::restore) fn next_entry(&mut self) -> Result<Option<RecordEntry>, CallerError> {
        Ok(self.records.next_entry()?)
    }

    pub(in crate::restore) fn apply(&mut self, entry: RecordEntry) -> Result<(), CallerError> {
        match self.state.apply_and_verify_entry(entry) {
            Err(RestoreError::Missing { why, .. }) => Err(suggest_other_source(why)),
            applied => Ok(applied?),
        }
    }

    /// Returns the state after the last transaction.
    pub(in crate::restore) fn finish(self) -> Result<RebuiltState, CallerError> {
        self.state.verify_digests().map_err(suggest_other_source)?;
        match self.records.describe_missing_tail(&self.durable)? {
            Some(why) => Err(suggest_other_source(why)),
            None => Ok(self.state),
        }
    }
}

fn suggest_other_source(why: impl std::fmt::Display) -> CallerError {
    format!("{why}. Nothing was changed; use another member's data directory").into()
}
