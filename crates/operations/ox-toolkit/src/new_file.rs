//! Atomic creation of output files.
//!
//! Invariant: a file gets its final name only when it is complete and durable, and it replaces an
//! existing file only if that is of the same type. Until then it has no name that a server would
//! recognize.

use std::fs::File;
use std::io::{self, BufWriter, ErrorKind, Read, Write};
use std::os::unix::fs::{FileExt, MetadataExt as _};
use std::path::{Path, PathBuf};

use ox_command::files::record_bytes_written;
use ox_txnlog::{Disk, IoContext, IoFailure, RealDisk, set_mode_if_supported};
use tempfile::TempPath;

/// The number of bytes written between syncs. Syncing incrementally avoids one large flush, which
/// could stall a server on the same volume.
const SYNC_INTERVAL_BYTES: usize = 8 << 20;

/// A writer that creates a file atomically. The file is discarded if the writer is dropped or the
/// process exits before [`AtomicFileWriter::finish`] is called.
pub struct AtomicFileWriter {
    path: PathBuf,
    dir: PathBuf,
    file: BufWriter<File>,
    /// The path of the temporary file, which is used when replacing a file or when the file system
    /// does not support `O_TMPFILE`. The file is left behind if the process is killed.
    temporary: Option<TempPath>,
    /// Whether an existing file is to be replaced.
    replaces: bool,
    unsynced: usize,
}

impl AtomicFileWriter {
    /// Creates a temporary file that is moved to `path` when it is finished. Fails if `path`
    /// already exists.
    pub fn create(path: &Path) -> Result<Self, IoFailure> {
        if path.symlink_metadata().is_ok() {
            return Err(io::Error::from(ErrorKind::AlreadyExists)).io_context("create", path);
        }
        Self::open_temporary(path, |dir| ox_platform::current().create_unnamed_file(dir))
    }

    /// Creates a temporary file that is moved to `path` when it is finished, replacing any existing
    /// file. The existing file must start with `expected_prefix`, so that a mistyped path cannot
    /// destroy an unrelated file.
    pub fn create_or_replace(path: &Path, expected_prefix: &[u8]) -> Result<Self, IoFailure> {
        let mut start = Vec::new();
        let older = match File::open(path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Self::create(path),
            older => older.io_context("replace", path)?,
        };
        let length = expected_prefix.len() as u64;
        (&older)
            .take(length)
            .read_to_end(&mut start)
            .io_context("replace", path)?;
        if start != expected_prefix {
            let why = "the file exists and is of a different type";
            let error = io::Error::new(ErrorKind::AlreadyExists, why);
            return Err(error).io_context("replace", path);
        }
        // Replace the target of a symbolic link, not the link itself.
        let path = path.canonicalize().io_context("replace", path)?;
        // Atomic replacement needs `rename`, and therefore a temporary name.
        let mut new = Self::open_temporary(&path, |_| None)?;
        let mode = older.metadata().io_context("replace", &path)?.mode();
        set_mode_if_supported(new.file.get_ref(), mode).io_context("create", &path)?;
        new.replaces = true;
        Ok(new)
    }

    fn open_temporary(
        path: &Path,
        anonymous_file: fn(&Path) -> Option<File>,
    ) -> Result<Self, IoFailure> {
        let dir = match path.parent() {
            Some(parent) if !parent.as_os_str().is_empty() => parent,
            _ => Path::new("."),
        };
        let (file, temporary) = match anonymous_file(dir) {
            Some(file) => (file, None),
            None => {
                let file = tempfile::Builder::new().prefix("tmp.").tempfile_in(dir);
                let (file, path) = file.io_context("create a file in", dir)?.into_parts();
                (file, Some(path))
            }
        };
        Ok(Self {
            path: path.to_path_buf(),
            dir: dir.to_path_buf(),
            file: BufWriter::with_capacity(256 << 10, file),
            temporary,
            replaces: false,
            unsynced: 0,
        })
    }

    /// Returns the final path of the file.
    pub fn path(&self) -> &Path {
        &self.path
    }

    pub fn write(&mut self, bytes: &[u8]) -> Result<(), IoFailure> {
        self.file.write_all(bytes).io_context("write", &self.path)?;
        record_bytes_written(bytes.len());
        self.unsynced += bytes.len();
        if self.unsynced >= SYNC_INTERVAL_BYTES {
            self.unsynced = 0;
            self.file.flush().io_context("write", &self.path)?;
            self.file
                .get_ref()
                .sync_data()
                .io_context("sync", &self.path)?;
        }
        Ok(())
    }

    /// Overwrites previously written bytes at `offset`.
    pub fn overwrite_at(&mut self, bytes: &[u8], offset: u64) -> Result<(), IoFailure> {
        let written = self.file.flush();
        let written = written.and_then(|()| self.file.get_ref().write_all_at(bytes, offset));
        written.io_context("write", &self.path)
    }

    /// Syncs the file to disk and moves it to its final path.
    pub fn finish(self) -> Result<(), IoFailure> {
        let file = self
            .file
            .into_inner()
            .map_err(io::IntoInnerError::into_error);
        let file = file.io_context("write", &self.path)?;
        file.sync_all().io_context("sync", &self.path)?;
        let named = match self.temporary {
            Some(temporary) if self.replaces => temporary
                .persist(&self.path)
                .map_err(|error_for| error_for.error),
            Some(temporary) => temporary
                .persist_noclobber(&self.path)
                .map_err(|error_for| error_for.error),
            None => ox_platform::current().link_unnamed_file(&file, &self.path),
        };
        named.io_context("create", &self.path)?;
        RealDisk.sync_dir(&self.dir).io_context("sync", &self.dir)
    }
}

/// Delegates to [`AtomicFileWriter::write`], so errors include the file name.
impl Write for AtomicFileWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = Self::write(self, bytes);
        written.map_err(|failure| io::Error::new(failure.source.kind(), failure))?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    /// Tests the fallback to a named temporary file. The test selects the fallback explicitly,
    /// because most test machines support `O_TMPFILE` and would never use it.
    #[test]
    fn named_temporary_file_does_not_overwrite_existing_destination() {
        let root = tempfile::tempdir().unwrap();
        let path = root.path().join("log.1");
        let begin = || AtomicFileWriter::open_temporary(&path, |_| None).unwrap();
        let (mut file, late) = (begin(), begin());
        file.write(b"abd").unwrap();
        file.overwrite_at(b"c", 2).unwrap();
        file.finish().unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"abc");
        assert!(late.finish().is_err());
        assert_eq!(fs::read_dir(root.path()).unwrap().count(), 1);
    }

    #[test]
    fn file_appears_only_when_finished_and_does_not_overwrite() {
        let root = tempfile::tempdir().unwrap();
        let path = root.path().join("log.1");
        let mut file = AtomicFileWriter::create(&path).unwrap();
        file.write(b"abc").unwrap();
        assert!(!path.exists());
        let late = AtomicFileWriter::create(&path).unwrap();
        file.finish().unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"abc");
        assert!(late.finish().unwrap_err().to_string().contains("log.1"));
        assert!(AtomicFileWriter::create(&path).is_err());
        assert_eq!(fs::read_dir(root.path()).unwrap().count(), 1);
    }

    #[test]
    fn only_a_file_of_the_same_type_is_replaced() {
        let root = tempfile::tempdir().unwrap();
        let path = root.path().join("tree");
        for text in [b"kind 1", b"kind 2"] {
            let mut file = AtomicFileWriter::create_or_replace(&path, b"kind").unwrap();
            file.write(text).unwrap();
            file.finish().unwrap();
            assert_eq!(fs::read(&path).unwrap(), text);
        }
        let error_for = AtomicFileWriter::create_or_replace(&path, b"other")
            .err()
            .unwrap();
        assert!(error_for.to_string().contains("different type"));
        assert_eq!(fs::read(&path).unwrap(), b"kind 2");
    }
}
