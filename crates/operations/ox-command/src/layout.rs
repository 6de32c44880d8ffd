//! The fixed names in a data directory, and its lock file.

use std::fs::{File, TryLockError};
use std::path::Path;

/// The subdirectory of `dataDir` and `dataLogDir` in which a server stores its files.
pub const VERSION_DIR_NAME: &str = "version-2";

/// The lock file held by a running Oxkeeper server.
pub const LOCK_FILE_NAME: &str = "oxkeeper.lock";

/// Returns whether an Oxkeeper server holds the lock on a `version-2` directory.
pub fn is_locked(dir: &Path) -> bool {
    [&dir.join(LOCK_FILE_NAME), dir].into_iter().any(|path| {
        // The lock is released immediately.
        File::open(path)
            .is_ok_and(|file| matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock)))
    })
}
