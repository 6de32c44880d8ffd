//! A rotating log file: `name`, with backups `name.1` (newest) to `name.10`.
//!
//! Invariant: each file contains only complete lines, and at most slightly more than [`MAX_FILE_SIZE`]
//! bytes unless it may not be renamed. If another program renames or deletes the file, the next write
//! creates a new one.

use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

/// The file size in bytes at which a log is rotated. It matches Apache ZooKeeper's
/// `logback.xml`.
const MAX_FILE_SIZE: u64 = 10 << 20;
const MAX_BACKUPS: usize = 10;

/// A log file that is rotated by size.
#[derive(Debug)]
pub struct RollingFile {
    path: PathBuf,
    max_size: u64,
    /// The open log file, or `None` after a failure, in which case the next write reopens the file.
    open: Option<OpenFile>,
}

#[derive(Debug)]
struct OpenFile {
    file: File,
    /// The device and inode number.
    identity: (u64, u64),
    length: u64,
}

impl RollingFile {
    /// Opens the file for appending, creating it and its directory if necessary.
    pub fn open(path: &Path) -> io::Result<Self> {
        Ok(Self {
            path: path.to_owned(),
            max_size: MAX_FILE_SIZE,
            open: Some(OpenFile::new(path)?),
        })
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Appends complete lines to the file. If the write fails, none of the lines remain in the
    /// file.
    pub fn append_lines(&mut self, lines: &[u8]) -> io::Result<()> {
        let mut open = match self
            .open
            .take()
            .and_then(|open| open.if_still_at(&self.path))
        {
            Some(open) => open,
            None => OpenFile::new(&self.path)?,
        };
        let added = u64::try_from(lines.len()).unwrap_or(u64::MAX);
        if open.length > 0 && open.length.saturating_add(added) > self.max_size {
            match self.rotate_files() {
                Ok(()) => open = OpenFile::new(&self.path)?,
                // The file is a mount point, or in a directory where only logrotate may rename it.
                Err(error)
                    if matches!(
                        error.kind(),
                        ErrorKind::PermissionDenied
                            | ErrorKind::ResourceBusy
                            | ErrorKind::ReadOnlyFilesystem
                    ) =>
                {
                    self.max_size = u64::MAX
                }
                Err(error) => return Err(error),
            }
        }
        if let Err(error) = open.file.write_all(lines) {
            // Remove any partial line. A file that cannot be truncated has accepted no data.
            let _ = open.file.set_len(open.length);
            return Err(error);
        }
        open.length += added;
        self.open = Some(open);
        Ok(())
    }

    fn rotate_files(&self) -> io::Result<()> {
        // The server log and the audit log may share a file. Interleaved renames would overwrite
        // its newest backup.
        static ROTATION: parking_lot::Mutex<()> = parking_lot::Mutex::new(());
        let _rotating = ROTATION.lock();
        for number in (0..MAX_BACKUPS).rev() {
            match fs::rename(self.backup_path(number), self.backup_path(number + 1)) {
                Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
                Ok(()) | Err(_) => {}
            }
        }
        Ok(())
    }

    /// Returns the path of the rotated log file `name.<number>`.
    fn backup_path(&self, number: usize) -> PathBuf {
        let mut name = OsString::from(&self.path);
        if number > 0 {
            name.push(format!(".{number}"));
        }
        name.into()
    }
}

impl OpenFile {
    fn new(path: &Path) -> io::Result<Self> {
        if let Some(directory) = path.parent() {
            fs::create_dir_all(directory)?;
        }
        let file = File::options().create(true).append(true).open(path)?;
        let metadata = file.metadata()?;
        Ok(Self {
            file,
            identity: (metadata.dev(), metadata.ino()),
            length: metadata.len(),
        })
    }

    /// Returns the file with its current length, unless it is a regular file that `path` no longer
    /// names.
    fn if_still_at(self, path: &Path) -> Option<Self> {
        let is_rotated = match fs::metadata(path) {
            Ok(named) => (named.dev(), named.ino()) != self.identity,
            Err(error) => error.kind() == ErrorKind::NotFound,
        };
        let metadata = self.file.metadata().ok()?;
        let length = metadata.len();
        (!is_rotated || !metadata.is_file()).then_some(Self { length, ..self })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rotation_deletes_oldest_backup() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("made/audit.log");
        let mut log = RollingFile::open(&path).unwrap();
        log.max_size = 10;
        for number in 10..40 {
            log.append_lines(format!("line {number}\n").as_bytes())
                .unwrap();
        }
        let read = |name: &str| fs::read_to_string(path.with_file_name(name));
        assert_eq!(read("audit.log").unwrap(), "line 39\n");
        assert_eq!(read("audit.log.1").unwrap(), "line 38\n");
        assert_eq!(read("audit.log.10").unwrap(), "line 29\n");
        assert!(read("audit.log.11").is_err());
        drop(log);
        let mut log = RollingFile::open(&path).unwrap();
        log.append_lines(b"more\n").unwrap();
        assert_eq!(read("audit.log").unwrap(), "line 39\nmore\n");
    }

    #[test]
    #[cfg_attr(not(target_os = "linux"), ignore = "needs /dev/full")]
    fn file_is_reopened_after_external_rotation() {
        let directory = tempfile::tempdir().unwrap();
        let (path, old) = (directory.path().join("log"), directory.path().join("old"));
        let mut log = RollingFile::open(&path).unwrap();
        log.append_lines(b"one\n").unwrap();
        for (creates_file, line) in [(false, "two\n"), (true, "three\n")] {
            fs::rename(&path, &old).unwrap();
            if creates_file {
                fs::write(&path, "").unwrap();
            }
            log.append_lines(line.as_bytes()).unwrap();
            assert_eq!(fs::read_to_string(&path).unwrap(), line);
        }
    }

    #[test]
    fn file_is_reopened_after_failure() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("audit.log");
        std::os::unix::fs::symlink("/dev/full", &path).unwrap();
        let mut log = RollingFile::open(&path).unwrap();
        let error = log.append_lines(b"lost\n").unwrap_err();
        assert_eq!(error.kind(), ErrorKind::StorageFull);
        fs::remove_file(&path).unwrap();
        log.append_lines(b"there\n").unwrap();
        assert_eq!(fs::read_to_string(&path).unwrap(), "there\n");
    }
}
