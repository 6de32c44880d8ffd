//! The [`Disk`] implementation for the operating system's file system.

use std::any::Any;
use std::ffi::OsString;
use std::fs::{self, File, Permissions, TryLockError};
use std::io::{self, ErrorKind, IoSlice};
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt, PermissionsExt, fchown};
use std::path::Path;
use std::time::UNIX_EPOCH;

use rustix::fs::{Mode, OFlags, SeekFrom, fstatvfs, openat, seek};
use rustix::io::{pwritev, retry_on_intr};

use self::unsupported::{DIRECTORY_SYNC, FILE_LOCK_SYSCALL, MODE_CHANGE, PREALLOCATION_SYSCALL};
use crate::disk::{Disk, DiskFile, LockMode, OpenMode, Window};
use crate::mapped::MappedRange;
use crate::zero_fill::DirectFile;

mod unsupported;

/// The operating system's file system.
#[derive(Clone, Copy, Debug, Default)]
pub struct RealDisk;

impl Disk for RealDisk {
    fn list(&self, dir: &Path) -> io::Result<Vec<OsString>> {
        fs::read_dir(dir)?
            .map(|entry| Ok(entry?.file_name()))
            .collect()
    }

    fn is_dir(&self, path: &Path) -> bool {
        path.is_dir()
    }

    fn create_dirs(&self, dir: &Path) -> io::Result<()> {
        fs::create_dir_all(dir)
    }

    fn open(&self, path: &Path, how: OpenMode) -> io::Result<Box<dyn DiskFile>> {
        let mut options = File::options();
        options.read(how != OpenMode::Write && how != OpenMode::WriteOrCreate);
        options.write(how != OpenMode::Read);
        options.create(matches!(how, OpenMode::WriteOrCreate | OpenMode::Replace));
        options.truncate(how == OpenMode::Replace);
        let file = match options.open(path) {
            // Another user may have left the file. Deleting it needs only access to the directory.
            Err(error) if how == OpenMode::Replace && is_denied(&error) => {
                fs::remove_file(path).map_err(|_| error)?;
                options.open(path)
            }
            opened => opened,
        };
        Ok(Box::new(file?))
    }

    fn create_with_permissions_of(
        &self,
        path: &Path,
        like: &Path,
    ) -> io::Result<Box<dyn DiskFile>> {
        let platform = ox_platform::current();
        let (acl, like) = (platform.read_posix_acl(like), fs::metadata(like)?);
        // A leftover file may be readable by others, or open in another process.
        match fs::remove_file(path) {
            Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
            Ok(()) | Err(_) => {}
        }
        let mut options = File::options();
        options.read(true).write(true).create_new(true).mode(0o600);
        let file = options.open(path)?;
        let whole = fchown(&file, Some(like.uid()), Some(like.gid()));
        // Only root can change a file's owner, but any user can change its group to one of their
        // own.
        let in_group = whole.or_else(|_| fchown(&file, None, Some(like.gid())));
        // With an ACL, the mode's group bits are the ACL mask, not the group's permissions.
        let has_acl = acl
            .is_ok_and(|acl| acl.is_none_or(|acl| platform.write_posix_acl(&file, &acl).is_ok()));
        let mode = mode_for_new_file(like.mode(), in_group.is_ok() && has_acl);
        set_mode_if_supported(&file, mode)?;
        Ok(Box::new(file))
    }

    fn inherit_permissions(&self, base: &Path, dir: &Path) {
        let inherit = || -> io::Result<()> {
            let mut current = File::open(base)?;
            let like = current.metadata()?;
            for name in dir.strip_prefix(base).map_err(io::Error::other)? {
                // The owner of `base` must not be able to point root at another directory.
                let flags = OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
                current = openat(&current, name, flags, Mode::empty())?.into();
                let _ = fchown(&current, Some(like.uid()), Some(like.gid()))
                    .or_else(|_| fchown(&current, None, Some(like.gid())));
                if current.metadata()?.gid() == like.gid() {
                    let _ = current.set_permissions(like.permissions());
                }
            }
            Ok(())
        };
        // This process can use the directories either way.
        let _ = inherit();
    }

    fn length(&self, path: &Path) -> io::Result<u64> {
        Ok(fs::metadata(path)?.len())
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn hard_link(&self, path: &Path, second: &Path) -> io::Result<()> {
        fs::hard_link(path, second)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }

    fn remove_dir(&self, dir: &Path) -> io::Result<()> {
        fs::remove_dir(dir)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        let test_dir = File::open(dir)?;
        let synced = test_dir.sync_all();
        synced.or_else(|error| DIRECTORY_SYNC.ignore_unsupported(error, test_dir.metadata()))
    }

    fn lock(&self, path: &Path) -> io::Result<Option<Box<dyn Any + Send + Sync>>> {
        let mut options = File::options();
        let file = match options.write(true).create(true).truncate(false).open(path) {
            // Another user's file must not be replaced, because that user may hold the lock.
            Err(error) if is_denied(&error) => File::open(path).map_err(|_| error)?,
            opened => opened?,
        };
        match file.try_lock() {
            Ok(()) => Ok(Some(Box::new(file))),
            Err(TryLockError::WouldBlock) => Ok(None),
            Err(TryLockError::Error(error)) => {
                FILE_LOCK_SYSCALL.ignore_unsupported(error, file.metadata())?;
                Ok(Some(Box::new(file)))
            }
        }
    }

    fn lock_dir(&self, dir: &Path, mode: LockMode) -> Option<Box<dyn Any + Send + Sync>> {
        let Ok(file) = File::open(dir) else {
            return Some(Box::new(()));
        };
        let locked = match mode {
            LockMode::Shared => file.try_lock_shared(),
            LockMode::Exclusive => file.try_lock(),
        };
        match locked {
            Ok(()) => Some(Box::new(file)),
            Err(TryLockError::WouldBlock) => None,
            // NFS locks only what is open for writing, which a directory cannot be.
            Err(TryLockError::Error(_)) => Some(Box::new(())),
        }
    }

    fn open_direct(&self, path: &Path) -> Option<DirectFile> {
        DirectFile::open(path)
    }
}

pub(crate) fn is_denied(error: &io::Error) -> bool {
    error.kind() == ErrorKind::PermissionDenied
}

/// Sets the permissions of a file that this process has created, unless its volume has fixed
/// permissions, as an SMB share does.
pub fn set_mode_if_supported(file: &File, mode: u32) -> io::Result<()> {
    file.set_permissions(Permissions::from_mode(mode))
        .or_else(|error| MODE_CHANGE.ignore_unsupported(error, file.metadata()))
}

/// Returns the permission bits for a new file. If the original file's group could not be preserved,
/// the new group gets the same permissions as other users.
fn mode_for_new_file(mode: u32, group_preserved: bool) -> u32 {
    let mode = mode & 0o777;
    if group_preserved {
        mode
    } else {
        mode & (0o707 | (mode & 0o007) << 3)
    }
}

impl DiskFile for File {
    fn length(&self) -> io::Result<u64> {
        Ok(self.metadata()?.len())
    }

    fn seek_length(&self) -> io::Result<u64> {
        // `fstat` makes recent kernels update the timestamps at the next write. Reads and writes
        // are positional, so the file offset is unused.
        Ok(seek(self, SeekFrom::End(0))?)
    }

    fn file_id(&self) -> io::Result<u64> {
        let metadata = self.metadata()?;
        let made = metadata.created().ok();
        let made = made.and_then(|made| made.duration_since(UNIX_EPOCH).ok());
        let made = made.and_then(|made| u64::try_from(made.as_nanos()).ok());
        // Not all file systems record the creation time. The inode number at least distinguishes
        // copies on the same volume.
        Ok(made.unwrap_or_else(|| metadata.ino()))
    }

    fn inode(&self) -> io::Result<(u64, u64)> {
        let metadata = self.metadata()?;
        Ok((metadata.dev(), metadata.ino()))
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        FileExt::read_at(self, buffer, offset)
    }

    fn write_at(&self, [first, second]: [&[u8]; 2], offset: u64) -> io::Result<()> {
        let parts = [IoSlice::new(first), IoSlice::new(second)];
        let written = retry_on_intr(|| pwritev(self, &parts, offset))?;
        let left = first.get(written..).unwrap_or_default();
        self.write_all_at(left, offset + written as u64)?;
        let written = written.max(first.len());
        let left = second.get(written - first.len()..).unwrap_or_default();
        self.write_all_at(left, offset + written as u64)
    }

    fn allocate(&self, offset: u64, length: u64) -> io::Result<bool> {
        // Limit retries, because frequent signals, such as a profiler's, could interrupt every
        // attempt.
        const MAX_ATTEMPTS: usize = 20;
        let allocate = |_| ox_platform::current().preallocate(self, offset, length);
        let is_interrupted = |error: &io::Error| error.kind() == ErrorKind::Interrupted;
        let mut tried = (0..MAX_ATTEMPTS).map(allocate);
        match tried.find(|allocated| !allocated.as_ref().is_err_and(is_interrupted)) {
            Some(Ok(())) => Ok(true),
            Some(Err(error)) => PREALLOCATION_SYSCALL
                .ignore_unsupported(error, self.metadata())
                .map(|()| false),
            None => Ok(false),
        }
    }

    fn free_space(&self) -> Option<u64> {
        let volume = fstatvfs(self).ok()?;
        volume.f_bavail.checked_mul(volume.f_frsize)
    }

    fn set_length(&self, length: u64) -> io::Result<()> {
        self.set_len(length)
    }

    fn sync_data(&self) -> io::Result<()> {
        Self::sync_data(self)
    }

    fn sync_all(&self) -> io::Result<()> {
        Self::sync_all(self)
    }

    fn map(&self, start: u64, end: u64) -> io::Result<Box<dyn Window>> {
        if !ox_platform::current().supports_mapped_writes(self)? {
            return Err(ErrorKind::Unsupported.into());
        }
        Ok(Box::new(MappedRange::open(self, start, end)?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_file_is_no_more_accessible_than_the_template() {
        let test_dir = tempfile::tempdir().unwrap();
        let (like, new) = (test_dir.path().join("like"), test_dir.path().join("new"));
        fs::write(&like, "x").unwrap();
        for mode in [0o600, 0o640, 0o644, 0o666] {
            fs::set_permissions(&like, Permissions::from_mode(mode)).unwrap();
            // A world-readable file left by an interrupted run.
            fs::write(&new, "left over").unwrap();
            fs::set_permissions(&new, Permissions::from_mode(0o666)).unwrap();
            let file = RealDisk.create_with_permissions_of(&new, &like).unwrap();
            assert_eq!(file.length().unwrap(), 0);
            let (new, like) = (fs::metadata(&new).unwrap(), fs::metadata(&like).unwrap());
            assert_eq!(new.mode() & 0o7777, mode);
            assert_eq!((new.uid(), new.gid()), (like.uid(), like.gid()));
        }
    }

    #[test]
    #[cfg_attr(not(target_os = "linux"), ignore = "needs POSIX ACLs")]
    fn posix_acl_is_copied() {
        let test_dir = tempfile::tempdir().unwrap();
        let (like, new) = (test_dir.path().join("like"), test_dir.path().join("new"));
        fs::write(&like, "x").unwrap();
        // A version 2 ACL that grants read access to the owner, user 1234 and the mask, and none to
        // the group or others.
        let entry = |tag: u16, may: u16, id: u32| {
            let [tag, may] = [tag, may].map(u16::to_le_bytes);
            [&tag[..], &may, &id.to_le_bytes()].concat()
        };
        let acl = [
            2_u32.to_le_bytes().to_vec(),
            entry(1, 4, u32::MAX),
            entry(2, 4, 1234),
            entry(4, 0, u32::MAX),
            entry(16, 4, u32::MAX),
            entry(32, 0, u32::MAX),
        ];
        let acl = acl.concat();
        let file = File::open(&like).unwrap();
        let platform = ox_platform::current();
        let written = platform.write_posix_acl(&file, &acl);
        written.expect("the file system of TMPDIR supports ACLs");
        assert_eq!(platform.read_posix_acl(&like).unwrap().as_ref(), Some(&acl));
        RealDisk.create_with_permissions_of(&new, &like).unwrap();
        assert_eq!(platform.read_posix_acl(&new).unwrap(), Some(acl));
    }

    /// Verifies that memory mapping is refused on a file system that is not known to overwrite
    /// blocks in place.
    #[test]
    #[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
    fn mapping_requires_in_place_overwrites() {
        let file = File::open("/proc/self/stat").unwrap();
        let refused = file.map(0, 4096).err().unwrap();
        assert_eq!(refused.kind(), ErrorKind::Unsupported);
    }

    #[test]
    fn group_permissions_are_reduced_if_the_group_is_not_preserved() {
        assert_eq!(mode_for_new_file(0o640, true), 0o640);
        assert_eq!(mode_for_new_file(0o640, false), 0o600);
        assert_eq!(mode_for_new_file(0o664, false), 0o644);
        assert_eq!(mode_for_new_file(0o604, false), 0o604);
    }
}
