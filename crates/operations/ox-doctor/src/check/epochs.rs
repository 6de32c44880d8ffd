//! Checks `acceptedEpoch` and `currentEpoch` against the logged transactions.

use std::fs;
use std::time::UNIX_EPOCH;

use ox_proto::Zxid;
use ox_txnlog::{DataDirs, EpochError, EpochFiles, IoFailure};

use crate::finding::Finding;
use crate::id::Id;
use crate::report::DiagnosticReport;

/// Checks the `currentEpoch` and `acceptedEpoch` files against `last_zxid`. Returns whether an
/// ensemble member would accept them at startup.
pub(super) fn check_epoch_files(
    dirs: &DataDirs,
    last_zxid: Zxid,
    report: &mut DiagnosticReport,
) -> Result<bool, IoFailure> {
    let current = dirs.snap.join("currentEpoch");
    let accepted = dirs.snap.join("acceptedEpoch");
    // A standalone server has neither file.
    if !current.exists() && !accepted.exists() {
        return Ok(true);
    }
    let (path, error) = match EpochFiles::open(dirs).load(last_zxid) {
        Ok(_) => return Ok(true),
        Err(EpochError::Io(failure)) => return Err(failure),
        Err(error @ EpochError::InvalidEpoch { .. }) => match &error {
            EpochError::InvalidEpoch { path, .. } => (path.clone(), error),
            _ => (current, error),
        },
        Err(error @ EpochError::OlderThanData { .. }) => (current, error),
        Err(error @ EpochError::AcceptedBelowCurrent { .. }) => (accepted, error),
    };
    let changed = fs::metadata(&path).and_then(|found| found.modified()).ok();
    let changed = changed.and_then(|time| time.duration_since(UNIX_EPOCH).ok());
    let since = changed.and_then(|time| i64::try_from(time.as_millis()).ok());
    let what = format!("{error}. A member refuses to start");
    let found = Finding::new_problem(Id::Epoch1, what).with_path(&path);
    report
        .findings
        .push(found.with_zxid(last_zxid).with_last_healthy_time(since));
    Ok(false)
}
