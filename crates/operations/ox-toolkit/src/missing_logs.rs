//! Detects that a server's current transaction logs are not in the directories that were named.
//!
//! Apache ZooKeeper does not record where its logs are, so an old state can look complete.

use std::path::{Path, PathBuf};

use ox_command::layout::is_locked;
use ox_proto::Zxid;
use ox_txnlog::{DataDirs, IoFailure, detect_missing_log, meta};

use crate::apache_process::contains_running_server_logs;
use crate::directory::DataDirListing;
use crate::records::RecordCursor;

/// Returns the reason why `directory` may lack the latest transactions, if there is one. `log_dir`
/// is where the logs are expected.
///
/// # Errors
/// Fails if a log cannot be read.
pub fn describe_missing_logs(
    directory: &DataDirListing,
    log_dir: &Path,
) -> Result<Option<String>, IoFailure> {
    let dir = log_dir.display();
    match contains_running_server_logs(&directory.version_dirs) {
        Some(false) => {
            return Ok(Some(format!(
                "the running server does not write its transaction logs to {dir}"
            )));
        }
        None if !directory.is_unused_since_restore() => {}
        _ => return Ok(None),
    }
    // Logs from before `dataLogDir` was set may remain in `dataDir`, so they do not count.
    if !DataDirListing::open(log_dir, None).is_ok_and(|it| !it.logs.is_empty()) {
        let is_missing = !awaits_first_log(directory)?;
        return Ok(is_missing.then(|| format!("{dir} contains no transaction logs")));
    }
    // The start of an epoch is in no log.
    let mut snapshots = directory.snapshots.iter().map(|file| file.zxid);
    let Some(zxid) = snapshots.find(|zxid| zxid.counter() > 0) else {
        return Ok(None);
    };
    let is_continued = directory.logs.iter().any(|(_, first)| *first > zxid)
        || RecordCursor::starting_after(directory, Some(Zxid(zxid.0 - 1)))
            .next_entry()?
            .is_some();
    Ok((!is_continued)
        .then(|| format!("the transaction logs in {dir} end before the snapshot at zxid {zxid}")))
}

/// Returns whether Oxkeeper is running on these directories, and has logged nothing since its only
/// snapshot, as after receiving it from a leader. It records its newest log next to the snapshots. The
/// absence of that record proves nothing in a copy, or after Apache ZooKeeper has used the directories.
fn awaits_first_log(directory: &DataDirListing) -> Result<bool, IoFailure> {
    let (found, parent) = (&directory.version_dirs, |dir: Option<&PathBuf>| {
        Some(dir?.parent()?.to_owned())
    });
    let is_used = found.iter().all(|dir| is_locked(dir));
    let dirs = parent(found.first()).zip(parent(found.last()));
    match dirs.and_then(|(data, logs)| DataDirs::open(&data, &logs, false).ok()) {
        Some(dirs) if is_used && directory.snapshots.len() == 1 => Ok(detect_missing_log(&dirs)?
            .is_none()
            && meta::read(&dirs)?.record.metadata.state.is_complete()),
        _ => Ok(false),
    }
}
