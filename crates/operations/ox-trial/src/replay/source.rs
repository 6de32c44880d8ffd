//! Determines where a replay starts and ends, and how long it will take.

use std::time::Duration;

use indicatif::HumanDuration;
use ox_command::text::format_count;
use ox_proto::{Txn, Zxid};
use ox_toolkit::directory::DataDirListing;
use ox_toolkit::records::RecordCursor;
use ox_toolkit::state::{RebuiltState, RestoreError};
use ox_toolkit::sync_markers::DurableLogPositions;
use ox_txnlog::CallerError;

use super::requests::Request;

/// The end of the logs when the command started.
pub(super) struct LogEnd {
    pub(super) zxid: Option<Zxid>,
    /// A description of the later transactions that the logs have lost.
    pub(super) missing: Option<String>,
}

impl LogEnd {
    pub(super) fn find(directory: &DataDirListing) -> Result<Self, CallerError> {
        let durable = DurableLogPositions::read(directory)?;
        let mut records = RecordCursor::starting_after(directory, None);
        let mut zxid = None;
        while let Some(entry) = records.next_entry()? {
            zxid = zxid.max(Some(entry.record.header.zxid));
        }
        let missing = records.describe_missing_tail(&durable)?;
        Ok(Self { zxid, missing })
    }
}

/// Loads the oldest state from which the logs continue.
pub(super) fn load_seed(directory: &DataDirListing) -> Result<RebuiltState, RestoreError> {
    let first = directory.logs.first().map(|&(_, zxid)| zxid);
    let later = (directory.snapshots).partition_point(|file| Some(file.zxid) >= first);
    // An ensemble's first log may follow the data of a standalone server.
    if let Some(file) = directory.snapshots.get(later)
        && directory.starts_at_first_txn()
    {
        return RebuiltState::load(directory, file.zxid);
    }
    RebuiltState::load_oldest(directory)
}

/// The extent of a replay.
#[derive(Default)]
pub(super) struct Plan {
    /// The number of logged transactions that the seed already contains.
    pub(super) before_seed: u64,
    pub(super) after_seed: u64,
    /// The time from the first write to the last.
    span: Duration,
}

impl Plan {
    pub(super) fn read(
        directory: &DataDirListing,
        seed: &RebuiltState,
        end: &LogEnd,
    ) -> Result<Self, CallerError> {
        let (mut plan, mut first_ms) = (Self::default(), None);
        let mut records = RecordCursor::starting_after(directory, None);
        while let Some(entry) = records.next_entry()? {
            let (header, txn) = (entry.record.header, &entry.record.txn);
            if Some(header.zxid) > end.zxid {
                break;
            }
            if header.zxid <= seed.tree.last_zxid() {
                plan.before_seed += 1;
                continue;
            }
            plan.after_seed += 1;
            let may_write = match txn {
                Txn::CloseSession(close) => {
                    !close.paths_to_delete.as_ref().is_some_and(Vec::is_empty)
                }
                _ => !Request::from_record(&entry.record, &seed.tree).is_empty(),
            };
            if may_write {
                let first_ms = *first_ms.get_or_insert(header.time);
                plan.span = plan.span.max(time_between(first_ms, header.time));
            }
        }
        Ok(plan)
    }

    pub(super) fn describe(&self, max_speed: bool) -> String {
        let transactions = format_count(self.after_seed, "transaction");
        let span = HumanDuration(self.span.max(Duration::from_secs(1)));
        if max_speed {
            format!(
                "Replaying {transactions} as fast as the server accepts them. They originally \
                 took about {span}."
            )
        } else {
            format!(
                "Replaying {transactions} at their original pace, which will take about {span}. \
                 Pass --max-speed to send them without pauses, or press Ctrl-C for a partial report."
            )
        }
    }
}

/// Returns the time between two transactions, or zero if the clock went back.
pub(super) fn time_between(first_ms: i64, later_ms: i64) -> Duration {
    Duration::from_millis(u64::try_from(later_ms.saturating_sub(first_ms)).unwrap_or(0))
}
