//! Tolerates system calls that a volume does not support, with one warning per volume.
//!
//! Network file systems and directories shared with a VM host may not support calls that Apache
//! ZooKeeper never makes. The server works without them, but the operator must know which guarantee
//! is lost.

use std::collections::BTreeSet;
use std::fs::Metadata;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::sync::{Mutex, PoisonError};

use rustix::io::Errno;

/// A system call that some volumes do not support.
pub(super) struct OptionalSyscall {
    /// The error codes that mean "unsupported". Any other error is a real failure. `ENOTSUP` and
    /// `EOPNOTSUPP` differ on macOS.
    errors: &'static [Errno],
    /// The warning to log if the system call is unsupported. It explains the consequence to the
    /// operator.
    warning: &'static str,
    /// The device numbers of the volumes for which the warning was logged.
    warned: Mutex<BTreeSet<u64>>,
}

pub(super) static DIRECTORY_SYNC: OptionalSyscall = OptionalSyscall::new(
    &[
        Errno::INVAL,
        Errno::BADF,
        Errno::OPNOTSUPP,
        Errno::NOTSUP,
        Errno::NOSYS,
    ],
    "this volume does not support fsync on directories: a power failure may lose recently \
     created files, including acknowledged writes",
);

pub(super) static FILE_LOCK_SYSCALL: OptionalSyscall = OptionalSyscall::new(
    &[Errno::NOLCK, Errno::OPNOTSUPP, Errno::NOTSUP, Errno::NOSYS],
    "this volume does not support file locks: nothing prevents a second server from using \
     the data directory and corrupting it",
);

pub(super) static PREALLOCATION_SYSCALL: OptionalSyscall = OptionalSyscall::new(
    &[Errno::OPNOTSUPP, Errno::NOTSUP, Errno::NOSYS],
    "the transaction log volume does not support preallocation: syncs will be slower",
);

pub(super) static MODE_CHANGE: OptionalSyscall = OptionalSyscall::new(
    &[
        Errno::PERM,
        Errno::ACCESS,
        Errno::OPNOTSUPP,
        Errno::NOTSUP,
        Errno::NOSYS,
    ],
    "this volume does not support chmod: its mount options decide who can read new files",
);

impl OptionalSyscall {
    const fn new(errors: &'static [Errno], warning: &'static str) -> Self {
        let warned = Mutex::new(BTreeSet::new());
        Self {
            errors,
            warning,
            warned,
        }
    }

    /// Ignores "unsupported" errors from the system call, and logs one warning per volume. Any
    /// other error is returned.
    pub(super) fn ignore_unsupported(
        &self,
        error: io::Error,
        file_metadata: io::Result<Metadata>,
    ) -> io::Result<()> {
        let errno = Errno::from_io_error(&error);
        if !errno.is_some_and(|errno| self.errors.contains(&errno)) {
            return Err(error);
        }
        let volume = file_metadata.map_or(0, |metadata| metadata.dev());
        let mut warned = self.warned.lock().unwrap_or_else(PoisonError::into_inner);
        if warned.insert(volume) {
            tracing::warn!(%error, "{}", self.warning);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_unsupported_errors_are_ignored() {
        let ignore_unsupported = |syscall: &OptionalSyscall, errno: Errno| {
            let outcome = syscall.ignore_unsupported(errno.into(), Err(Errno::NOENT.into()));
            outcome.map_err(|error| Errno::from_io_error(&error).unwrap())
        };
        assert_eq!(ignore_unsupported(&DIRECTORY_SYNC, Errno::INVAL), Ok(()));
        assert_eq!(ignore_unsupported(&FILE_LOCK_SYSCALL, Errno::NOLCK), Ok(()));
        assert_eq!(
            ignore_unsupported(&PREALLOCATION_SYSCALL, Errno::OPNOTSUPP),
            Ok(())
        );
        for syscall in [&DIRECTORY_SYNC, &FILE_LOCK_SYSCALL, &PREALLOCATION_SYSCALL] {
            for errno in [Errno::IO, Errno::NOSPC, Errno::ROFS, Errno::DQUOT] {
                assert_eq!(ignore_unsupported(syscall, errno), Err(errno));
            }
        }
    }
}
