//! Remembers the files that a restart needs, and raises an alarm if one of them is lost.
//!
//! The log and snapshot writers report what they write, and [`FileInventory::check`] compares that
//! with the directories.
//!
//! Invariants: no I/O happens under the lock, so a check that hangs delays no writer. The result of
//! a check is discarded if the server has replaced or removed files meanwhile. The alarm clears only
//! when the newest snapshot, and every log that a replay from it opens, are intact.

mod fault;
mod needed;

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};

use ox_proto::Zxid;

use crate::disk::OpenMode;
use crate::{DataDirs, EpochKind, SnapshotFile};
use fault::FaultKind;
use needed::{NeededFiles, NeededLog, NeededSnapshot};

pub use fault::FileFault;
pub(crate) use needed::LoggedRecord;

/// The number of consecutive failed checks that raise the alarm.
const FAILURES_FOR_ALARM: u32 = 2;

/// The inventory of one server's directories. It records nothing until [`Self::start`] is called.
#[derive(Clone, Copy, Debug)]
pub struct FileInventory<'a> {
    dirs: &'a DataDirs,
}

/// The state of an inventory, which all clones of a [`DataDirs`] share.
#[derive(Debug, Default)]
pub(crate) struct InventoryState {
    files: Option<NeededFiles>,
    /// The number of [`ChangeGuard`]s.
    running_changes: usize,
    finished_changes: u64,
    failures: u32,
    alarm: Option<FileFault>,
}

/// Suspends the checks while the server itself replaces or removes needed files.
#[derive(Debug)]
#[must_use]
pub struct ChangeGuard(Arc<Mutex<InventoryState>>);

impl Drop for ChangeGuard {
    fn drop(&mut self) {
        let mut state = lock(&self.0);
        state.running_changes -= 1;
        state.finished_changes += 1;
    }
}

impl DataDirs {
    pub fn inventory(&self) -> FileInventory<'_> {
        FileInventory { dirs: self }
    }
}

impl FileInventory<'_> {
    /// Starts with the files that have just been loaded: the newest snapshot up to the zxid
    /// `snapshot`, and the logs up to `last`. `my_id` is the path of a member's `myid` file.
    pub fn start(self, snapshot: Zxid, last: Zxid, my_id: Option<PathBuf>) {
        let my_id = my_id.filter(|path| self.dirs.disk.length(path).is_ok());
        self.scan(snapshot, last, my_id);
    }

    fn scan(self, snapshot: Zxid, last: Zxid, my_id: Option<PathBuf>) {
        let files = NeededFiles::scan(self.dirs, snapshot, last, my_id);
        lock(&self.dirs.inventory).files = Some(files);
    }

    /// Like [`Self::start`], after the history has been truncated, replaced or reloaded. The caller
    /// must hold a [`ChangeGuard`].
    pub fn rescan(self, snapshot: Zxid, last: Zxid) {
        if let Some(my_id) = self.update(|files| files.my_id.clone()) {
            self.scan(snapshot, last, my_id);
        }
    }

    pub fn begin_change(self) -> ChangeGuard {
        lock(&self.dirs.inventory).running_changes += 1;
        ChangeGuard(Arc::clone(&self.dirs.inventory))
    }

    /// Returns the fault that keeps the alarm raised, if there is one.
    pub fn alarm(self) -> Option<FileFault> {
        lock(&self.dirs.inventory).alarm.clone()
    }

    /// Checks the files once, and returns the resulting [alarm](Self::alarm). Blocks on the disk.
    pub fn check(self) -> Option<FileFault> {
        let (mut files, changes) = {
            let state = lock(&self.dirs.inventory);
            if state.running_changes > 0 {
                return state.alarm.clone();
            }
            (state.files.clone()?, state.finished_changes)
        };
        let fault = files.find_fault(self.dirs);
        let mut state = lock(&self.dirs.inventory);
        if state.running_changes == 0 && state.finished_changes == changes {
            state.on_checked(&files, fault);
        }
        state.alarm.clone()
    }

    /// Like [`Self::check`], but repeats the check as often as it takes to raise the alarm.
    pub fn check_until_conclusive(self) -> Option<FileFault> {
        let mut alarm = None;
        for _ in 0..FAILURES_FOR_ALARM {
            alarm = self.check();
        }
        alarm
    }

    /// Records a new value of an epoch file. The caller must hold a [`ChangeGuard`].
    pub fn on_epoch_stored(self, kind: EpochKind, epoch: u32) {
        self.update(|files| {
            files.epochs.retain(|&(known, _)| known != kind);
            files.epochs.push((kind, epoch));
        });
    }

    pub(crate) fn on_snapshot_written(self, file: &SnapshotFile, length: u64) {
        let file = file.clone();
        self.update(|files| files.add_snapshot(NeededSnapshot { file, length }));
    }

    /// Records a new log, whose first batch ends with `record`.
    pub(crate) fn on_log_created(self, path: &Path, first: Zxid, record: LoggedRecord) {
        if self.update(|_| ()).is_none() {
            return;
        }
        // Without a handle, a replaced log is still noticed after the next write.
        let handle = self.dirs.disk.open(path, OpenMode::Read).ok();
        let log = NeededLog::open(path, first, record, handle);
        self.update(|files| files.add_log(log));
    }

    /// Records a batch that has been appended to the open log, and that ends with `record`.
    pub(crate) fn on_logged(self, record: LoggedRecord) {
        self.update(|files| files.logs.last_mut().map(|log| log.append(record)));
    }

    /// Records that the open log has been cut to its final length.
    pub(crate) fn on_log_closed(self) {
        // Closing a file can block, so it must follow the release of the lock.
        let handle = self.update(|files| files.logs.last_mut().map(NeededLog::close));
        drop(handle);
    }

    fn update<T>(self, change: impl FnOnce(&mut NeededFiles) -> T) -> Option<T> {
        lock(&self.dirs.inventory).files.as_mut().map(change)
    }
}

impl InventoryState {
    fn on_checked(&mut self, checked: &NeededFiles, fault: Option<FileFault>) {
        if let Some(files) = &mut self.files {
            files.adopt_results(checked);
        }
        match fault {
            None => (self.failures, self.alarm) = (0, None),
            Some(fault) if fault.kind == FaultKind::Unknown => {}
            Some(fault) => {
                self.failures = self.failures.saturating_add(1);
                if self.failures >= FAILURES_FOR_ALARM {
                    self.alarm = Some(fault);
                }
            }
        }
    }
}

fn lock(state: &Mutex<InventoryState>) -> MutexGuard<'_, InventoryState> {
    state.lock().expect("the lock is not poisoned")
}

#[cfg(test)]
mod tests;
