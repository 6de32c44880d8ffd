//! Decides whether a learner can catch up from the on-disk log to the leader's in-memory history.
//!
//! Source: `ZKDatabase.getProposalsFromTxnLog`; quorum.md 6.4.

use ox_proto::Zxid;
use ox_txnlog::{DataDirs, IoFailure, LogCursor};
use ox_zab::LogSearchResult;

use crate::settings::StoreSettings;

/// The memory that a learner needs for each record of a DIFF besides its payload, until NEWLEADER.
const LEARNER_BYTES_PER_RECORD: u64 = 512;

/// A DIFF may take this much of a learner's memory, or the size of the tree if that is more.
const MIN_LEARNER_BUDGET_BYTES: u64 = 64 << 20;

/// Searches the log for `zxid` and all later records up to `end_zxid`. They are unusable if
/// they are too large in relation to `snapshot_bytes`, the size of a snapshot of the current tree.
pub fn search_log(
    dirs: &DataDirs,
    settings: &StoreSettings,
    zxid: Zxid,
    end_zxid: Zxid,
    snapshot_bytes: u64,
) -> LogSearchResult {
    let found =
        find_log_range(dirs, settings, zxid, end_zxid, snapshot_bytes).inspect_err(|error| {
            tracing::warn!(
                "cannot read the transaction log to synchronize a learner; sending a snapshot \
         instead: {error}"
            );
        });
    found.ok().flatten().unwrap_or(LogSearchResult::Unusable)
}

fn find_log_range(
    dirs: &DataDirs,
    settings: &StoreSettings,
    zxid: Zxid,
    end_zxid: Zxid,
    snapshot_bytes: u64,
) -> Result<Option<LogSearchResult>, IoFailure> {
    let member = settings.member.as_ref();
    let Some(factor) = member.and_then(|member| member.snapshot_size_factor) else {
        return Ok(None);
    };
    let Some(mut cursor) = LogCursor::open_for_learner(dirs, zxid, settings.max_record)? else {
        return Ok(None);
    };
    let Some((before, _)) = cursor.next_record()? else {
        return Ok(None);
    };
    // The records to send start here, and must reach the in-memory history.
    let (mut first, mut records, mut log_bytes) = (None, 0, 0);
    while let Some((next, payload)) = cursor.next_record()? {
        let after = *first.get_or_insert(next);
        records += 1;
        log_bytes += payload.len() as u64;
        if !is_cheaper_than_snapshot(records, log_bytes, snapshot_bytes, factor) {
            break;
        }
        if end_zxid <= next {
            return Ok(Some(if before == zxid {
                LogSearchResult::Found
            } else {
                LogSearchResult::Between { before, after }
            }));
        }
    }
    Ok(None)
}

/// As in Apache ZooKeeper, a factor of 0 allows any amount of log.
#[expect(
    clippy::cast_precision_loss,
    reason = "sizes are compared approximately"
)]
fn is_cheaper_than_snapshot(
    records: u64,
    log_bytes: u64,
    snapshot_bytes: u64,
    size_factor: f64,
) -> bool {
    let memory = log_bytes + records * LEARNER_BYTES_PER_RECORD;
    let fits = memory <= snapshot_bytes.max(MIN_LEARNER_BUDGET_BYTES);
    size_factor == 0.0 || fits && log_bytes as f64 <= snapshot_bytes as f64 * size_factor
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn log_is_used_up_to_a_fraction_of_the_snapshot_size() {
        assert!(is_cheaper_than_snapshot(1, 33, 100, 0.33));
        assert!(!is_cheaper_than_snapshot(1, 34, 100, 0.33));
        assert!(is_cheaper_than_snapshot(1, 1 << 40, 100, 0.0));
    }

    #[test]
    fn many_small_records_must_fit_in_the_memory_of_the_learner() {
        assert!(is_cheaper_than_snapshot(100_000, 6_000_000, 40 << 20, 0.33));
        assert!(!is_cheaper_than_snapshot(
            200_000,
            12_000_000,
            40 << 20,
            0.33
        ));
        assert!(is_cheaper_than_snapshot(
            200_000,
            12_000_000,
            400 << 20,
            0.33
        ));
    }
}
