//! Sets damaged data aside, so that the other members can send them again.
//!
//! A member that finds a damaged log, snapshot or epoch file does not know what it has
//! acknowledged. It must not vote with what is left, and must not count for a new leader; but an
//! established leader may send it everything. So, if the operator allows it, the whole history gets
//! names that the server ignores, and the server begins empty and without a vote. Nothing is
//! deleted.
//!
//! Invariant: from the first file that is set aside until the history is whole and durable again, a
//! note in the folder says so. A server that starts there has no vote, even if repairing is no
//! longer allowed. Source: storage.md 8.3; Alagappan et al., Protocol-Aware Recovery for
//! Consensus-Based Storage, FAST 2018.

use std::ffi::{OsStr, OsString};
use std::io::ErrorKind;
use std::path::Path;

use ox_txnlog::{DataDirs, Doing as _, IoFailure, Open};

use crate::known_data::{ENSEMBLE, INCOMPLETE, STOPPED};

/// The note that the history is not whole. Java ignores a file of this name.
const NOTE: &str = "oxkeeper.repairing";

/// The note of what is durable.
const SYNCED: &str = "oxkeeper.synced";

/// Begins the names of files that were set aside, before a number and the old name.
const DAMAGED: &str = "oxkeeper.damaged.";

/// Whether the server's history is still to be made whole.
pub(crate) fn is_under_way(dirs: &DataDirs) -> Result<bool, IoFailure> {
    let names = dirs.disk().list(&dirs.snap).doing("list", &dirs.snap)?;
    Ok(names.iter().any(|name| name == NOTE))
}

/// Sets the whole history aside, or the part that an interrupted attempt has left.
pub(crate) fn set_aside(dirs: &DataDirs) -> Result<(), IoFailure> {
    let disk = dirs.disk();
    let note = dirs.snap.join(NOTE);
    let file = disk.open(&note, Open::WriteOrMake).doing("create", &note)?;
    file.sync_all().doing("sync", &note)?;
    disk.sync_dir(&dirs.snap).doing("sync", &dirs.snap)?;
    for dir in dirs.each() {
        let names = disk.list(dir).doing("list", dir)?;
        let number = next_number(&names);
        let history = names.iter().filter_map(|name| name.to_str());
        for name in history.filter(|name| is_history(name)) {
            rename(dirs, dir, name, number)?;
        }
        disk.sync_dir(dir).doing("sync", dir)?;
    }
    Ok(())
}

/// Sets aside only the logs, because they do not continue the snapshots. `evidence` is the one that
/// shows it, if it is there.
pub(crate) fn set_logs_aside(dirs: &DataDirs, evidence: &Path) -> Result<(), IoFailure> {
    let (disk, dir) = (dirs.disk(), &*dirs.log);
    let names = disk.list(dir).doing("list", dir)?;
    let number = next_number(&names);
    let mut logs: Vec<_> = names
        .iter()
        .filter_map(|name| name.to_str())
        .filter(|name| name.starts_with("log.") || *name == SYNCED)
        .collect();
    // What shows whose logs they are goes last, so that a crash leaves no log without it.
    logs.sort_by_key(|name| (evidence.ends_with(name), *name == SYNCED));
    for name in logs {
        rename(dirs, dir, name, number)?;
        disk.sync_dir(dir).doing("sync", dir)?;
    }
    Ok(())
}

fn rename(dirs: &DataDirs, dir: &Path, name: &str, number: u64) -> Result<(), IoFailure> {
    let from = dir.join(name);
    let to = dir.join(format!("{DAMAGED}{number}.{name}"));
    tracing::warn!("setting {} aside as {}", from.display(), to.display());
    dirs.disk().rename(&from, &to).doing("rename", &from)
}

/// Notes that the history is whole and durable again.
pub(crate) fn end(dirs: &DataDirs) -> Result<(), IoFailure> {
    let note = dirs.snap.join(NOTE);
    match dirs.disk().remove(&note) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        removed => removed.doing("delete", &note)?,
    }
    tracing::warn!("the history of this server is whole again: it votes from now on");
    dirs.disk().sync_dir(&dirs.snap).doing("sync", &dirs.snap)
}

/// Damaged files, and those that must not be used without them. The accepted epoch is a promise to
/// the other members and not a part of the history, so it stays if it can be read.
fn is_history(name: &str) -> bool {
    let begins = |prefix| name.starts_with(prefix);
    begins("log.")
        || begins("snapshot.")
        || begins("oxkeeper.received.")
        || ["currentEpoch", "currentEpoch.tmp", SYNCED].contains(&name)
        || [ENSEMBLE, INCOMPLETE, STOPPED].contains(&name)
}

/// The number for what is set aside now.
fn next_number(names: &[OsString]) -> u64 {
    let used = names.iter().filter_map(|name| number(name)).max();
    1 + used.unwrap_or(0)
}

/// The number in the name of a file that was set aside.
fn number(name: &OsStr) -> Option<u64> {
    let rest = name.to_str()?.strip_prefix(DAMAGED)?;
    rest.split('.').next()?.parse().ok()
}

/// Sets a single file aside that holds no history.
pub(crate) fn set_file_aside(dirs: &DataDirs, path: &Path) -> Result<(), IoFailure> {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let to = dirs.snap.join(format!("{DAMAGED}0.{name}"));
    tracing::warn!("setting {} aside as {}", path.display(), to.display());
    dirs.disk().rename(path, &to).doing("rename", path)?;
    dirs.disk().sync_dir(&dirs.snap).doing("sync", &dirs.snap)
}
