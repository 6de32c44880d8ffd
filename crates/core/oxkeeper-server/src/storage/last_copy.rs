//! Saves the tree of a standalone server that is stopped during a files alarm.
//!
//! Invariants: the core has stopped, so the snapshot needs no log. It is written to a quarantine
//! entry, because the directory may by now be on another volume, or belong to another server.

use std::path::Path;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use ox_store::{IncrementalSnapshot, SnapshotProgress};
use ox_txnlog::quarantine::{QuarantineEntry, QuarantineReason, list_entries};
use ox_txnlog::{
    DataDirs, DirLock, SnapshotCompression, SnapshotError, error_chain, list_snapshot_files,
    shell_quote,
};
use tokio::sync::oneshot;

use super::ServerStorage;

/// How long after the request to stop the tree must be saved. The server exits within 10 s.
pub(crate) const SAVE_TIMEOUT: Duration = Duration::from_secs(9);

const ZNODES_PER_CHUNK: usize = 1000;

#[derive(Debug, thiserror::Error)]
enum SaveError {
    #[error("dataDir no longer exists")]
    NoDataDir,
    #[error("the shutdown timeout has expired")]
    TimedOut,
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
}

/// Saves the tree if its files are lost, and logs the outcome. Returns by `deadline`, even if the disk
/// hangs. `creates_dirs` says whether a start would create a missing `version-2`.
pub(crate) async fn save_if_files_are_lost(
    storage: Arc<ServerStorage>,
    lock: Arc<DirLock>,
    creates_dirs: bool,
    deadline: Instant,
) {
    let (running, finished) = oneshot::channel::<()>();
    let run = move || {
        let (_running, _lock) = (running, lock);
        if let Some(fault) = storage.dirs.inventory().check_until_conclusive() {
            tracing::warn!("saving the tree before stopping, because {fault}");
            match save(&storage, creates_dirs, deadline) {
                Ok(entry) => {
                    let steps = describe_saved_tree(&storage.dirs, &entry);
                    tracing::error!(
                        "{}",
                        steps.unwrap_or_else(|| format!(
                            "saved the tree in {}",
                            entry.path().display()
                        ))
                    );
                }
                Err(error) => log_failure(&error),
            }
        }
    };
    let builder = thread::Builder::new().name("Tree Saver".to_owned());
    if let Err(error) = builder.spawn(run) {
        tracing::warn!("cannot check the files before stopping: {error}");
    } else if tokio::time::timeout_at(deadline.into(), finished)
        .await
        .is_err()
    {
        tracing::error!(
            "checking the files or saving the tree did not finish within the shutdown timeout \
             (oxkeeper doctor explain LOG-5)"
        );
    }
}

fn save(
    storage: &ServerStorage,
    creates_dirs: bool,
    deadline: Instant,
) -> Result<QuarantineEntry, SaveError> {
    let data_dir = data_dir(&storage.dirs);
    if !data_dir.is_dir() {
        return Err(SaveError::NoDataDir);
    }
    let mut dirs = storage.dirs.clone();
    // A new `version-2` would let the next start begin with an empty tree.
    if !creates_dirs && !dirs.snap.is_dir() {
        data_dir.clone_into(&mut dirs.snap);
    }
    dirs.log.clone_from(&dirs.snap);
    let entry = QuarantineEntry::with_next_number(&dirs, QuarantineReason::Memory);
    let entry = entry.map_err(SnapshotError::from)?;
    entry.create_directories().map_err(SnapshotError::from)?;
    let database = storage.database.read();
    let mut image = IncrementalSnapshot::begin(&entry.dirs, SnapshotCompression::None, &database);
    while image.serialize_next_chunk(&database, ZNODES_PER_CHUNK) == SnapshotProgress::More {
        if Instant::now() > deadline {
            return Err(SaveError::TimedOut);
        }
        image.write_buffered_chunk()?;
    }
    image.finish()?;
    Ok(entry)
}

fn data_dir(dirs: &DataDirs) -> &Path {
    dirs.snap.parent().unwrap_or(&dirs.snap)
}

/// Names a saved tree, and the commands that restore it. Returns `None` for any other entry of `dirs`.
pub fn describe_saved_tree(dirs: &DataDirs, entry: &QuarantineEntry) -> Option<String> {
    if entry.reason != QuarantineReason::Memory {
        return None;
    }
    let zxid = list_snapshot_files(&entry.dirs).ok()?.first()?.zxid;
    let quote = |path: &Path| shell_quote(&std::path::absolute(path).unwrap_or(path.to_owned()));
    // A restore ignores the directories with this prefix.
    let saved = quote(&data_dir(dirs).join(format!("version-2.saved-{zxid}")));
    let mut commands = vec![format!("mv {} {saved}", quote(&entry.path()))];
    for dir in dirs.distinct_dirs() {
        let old = quote(&dir.with_added_extension(format!("before-{zxid}")));
        commands.push(format!(
            "mkdir -p {0} && mv {0} {old} && mkdir {0}",
            quote(dir)
        ));
    }
    commands.push(format!(
        "oxkeeper restore {saved} --at {zxid} --to {}",
        quote(data_dir(dirs))
    ));
    Some(format!(
        "the server was stopped during a files alarm, and saved its tree in {}. A start does not load it, \
         and it may be the only copy of acknowledged writes (oxkeeper doctor explain LOG-5). To restore \
         it, stop the server, and run as its user: {}",
        entry.path().display(),
        commands.join(" && ")
    ))
}

/// Repeats the steps at a start, which may overwrite the log of the server that has saved the tree.
pub(crate) fn log_saved_trees(dirs: &DataDirs) {
    for entry in list_entries(dirs).unwrap_or_default() {
        if let Some(steps) = describe_saved_tree(dirs, &entry) {
            tracing::warn!("{steps}");
        }
    }
}

fn log_failure(error: &SaveError) {
    tracing::error!(
        "cannot save the tree, so acknowledged writes may be lost: {} (oxkeeper doctor explain LOG-5)",
        error_chain(error)
    );
}
