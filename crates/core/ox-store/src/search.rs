//! Decides whether a learner can catch up from the on-disk log to the leader's in-memory history.
//!
//! Source: `ZKDatabase.getProposalsFromTxnLog`; quorum.md 6.4.

use ox_proto::Zxid;
use ox_txnlog::{DataDirs, LogCursor, SnapshotError, newest_snapshot_size};
use ox_zab::LogSearchResult;

use crate::settings::StoreSettings;

/// Searches the log for `zxid` and all later records up to `end_zxid`.
pub fn search_log(
    dirs: &DataDirs,
    settings: &StoreSettings,
    zxid: Zxid,
    end_zxid: Zxid,
) -> LogSearchResult {
    let found = find_log_range(dirs, settings, zxid, end_zxid).inspect_err(|error| {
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
) -> Result<Option<LogSearchResult>, SnapshotError> {
    let member = settings.member.as_ref();
    let Some(factor) = member.and_then(|member| member.snapshot_size_factor) else {
        return Ok(None);
    };
    let Some(mut cursor) = LogCursor::open(dirs, zxid, settings.max_record)? else {
        return Ok(None);
    };
    if !is_cheaper_than_snapshot(
        cursor.remaining_bytes()?,
        newest_snapshot_size(dirs)?,
        factor,
    ) {
        return Ok(None);
    }
    let Some((before, _)) = cursor.next_record()? else {
        return Ok(None);
    };
    let Some((after, _)) = cursor.next_record()? else {
        return Ok(None);
    };
    // The records to send start here, and must reach the in-memory history.
    let mut last = after;
    while last < end_zxid {
        match cursor.next_record()? {
            Some((next, _)) => last = next,
            None => return Ok(None),
        }
    }
    Ok(Some(if before == zxid {
        LogSearchResult::Found
    } else {
        LogSearchResult::Between { before, after }
    }))
}

/// Returns whether sending `log_bytes` bytes of transaction log to a learner is cheaper than
/// sending a snapshot. Returns true if the snapshot size is unknown.
fn is_cheaper_than_snapshot(log_bytes: u64, snapshot_bytes: Option<u64>, size_factor: f64) -> bool {
    #[expect(
        clippy::cast_precision_loss,
        reason = "file sizes are compared approximately"
    )]
    let limit = snapshot_bytes.unwrap_or(0) as f64 * size_factor;
    #[expect(
        clippy::cast_precision_loss,
        reason = "file sizes are compared approximately"
    )]
    let log_bytes = log_bytes as f64;
    limit == 0.0 || log_bytes <= limit
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn log_is_used_up_to_a_fraction_of_the_snapshot_size() {
        assert!(is_cheaper_than_snapshot(33, Some(100), 0.33));
        assert!(!is_cheaper_than_snapshot(34, Some(100), 0.33));
        assert!(is_cheaper_than_snapshot(34, None, 0.33));
        assert!(is_cheaper_than_snapshot(1 << 40, Some(100), 0.0));
    }
}
