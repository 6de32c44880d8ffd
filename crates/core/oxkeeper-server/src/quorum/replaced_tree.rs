//! Logs the command that compares a quarantined tree with the leader's snapshot that replaced it.

use ox_proto::Zxid;
use ox_txnlog::quarantine::{self, QuarantineReason};
use ox_txnlog::{DataDirs, LogSpan, list_snapshots, shell_quote};

/// Logs the command for the newest `snap` entry and the snapshot at `zxid`. This reads the disk.
pub(crate) fn log_comparison(dirs: &DataDirs, zxid: Zxid) {
    if let Some(command) = build_command(dirs, zxid) {
        tracing::warn!(
            "the leader's snapshot has replaced this member's tree, which is kept in quarantine \
             (oxkeeper doctor explain DIR-4). To list the differences, run: {command}"
        );
    }
}

fn build_command(dirs: &DataDirs, zxid: Zxid) -> Option<String> {
    let entries = quarantine::list_entries(dirs).ok()?;
    let entry = entries
        .iter()
        .rfind(|it| it.reason == QuarantineReason::Snap)?;
    let quote = |path| Some(shell_quote(&std::path::absolute(path).ok()?));
    // Unlike the data directory, the snapshot has none of the later writes.
    let snapshots = list_snapshots(dirs).ok()?;
    let new = quote(snapshots.into_iter().find(|it| it.zxid == zxid)?.path)?;
    if LogSpan::from_dirs(&entry.dirs).ok()?.is_none() {
        let snapshots = list_snapshots(&entry.dirs).ok()?;
        let old = quote(snapshots.into_iter().max_by_key(|it| it.zxid)?.path)?;
        return Some(format!("oxkeeper compare {old} {new}"));
    }
    let mut command = format!("oxkeeper compare {} {new}", quote(entry.path())?);
    if entry.dirs.log != entry.dirs.snap {
        command += " --data-log-dir ";
        command += &quote(entry.dirs.log.clone())?;
    }
    Some(command)
}
