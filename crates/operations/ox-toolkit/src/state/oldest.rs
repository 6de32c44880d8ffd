//! Rebuilds the oldest state from which the logs continue.

use ox_proto::Zxid;

use super::{RebuiltState, RestoreError, image};
use crate::directory::DataDirListing;
use crate::records::{LogContinuity, RecordCursor};

impl RebuiltState {
    /// Rebuilds the oldest consistent state that the logs continue without a gap.
    pub fn load_oldest(directory: &DataDirListing) -> Result<Self, RestoreError> {
        if directory.starts_at_first_txn() {
            return Ok(Self::empty());
        }
        let mut reasons = Vec::new();
        for file in directory.snapshots.iter().rev() {
            let next = RecordCursor::starting_after(directory, Some(file.zxid)).next_entry()?;
            if let Some(LogContinuity::Missing(why)) = next.map(|entry| entry.before) {
                reasons.push(why);
                continue;
            }
            match image::read(file) {
                Ok((mut state, None)) => {
                    match state.replay_logs(directory, state.consistent_from) {
                        Ok(_) => return Ok(state),
                        Err(error) => reasons.push(error.to_string()),
                    }
                }
                Ok((_, Some(broken))) => reasons.push(broken.to_string()),
                Err(error) => reasons.push(error.to_string()),
            }
        }
        let first = directory.logs.first().map_or(Zxid::ZERO, |&(_, zxid)| zxid);
        Err(if reasons.is_empty() {
            RestoreError::NoSnapshot { first }
        } else {
            RestoreError::NoneContinued { reasons }
        })
    }
}
