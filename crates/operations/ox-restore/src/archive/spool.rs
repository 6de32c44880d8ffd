//! Temporary copies of backups that are written to or read from a stream.
//!
//! Both directions need random access: a tar header precedes its member, and the manifest comes
//! last. Invariant: a spool file is private. On Linux it has no name, so it disappears even if the
//! process is killed. Memory use is one buffer.

use std::fs::File;
use std::io::{self, ErrorKind, Read, Write};
use std::os::fd::AsRawFd;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use ox_command::files::{record_bytes_read, record_bytes_written};
use ox_txnlog::{IoContext, IoFailure};
use tar::Archive;
use tempfile::{NamedTempFile, TempPath};

/// The size of the copy buffer.
const BUFFER_BYTES: usize = 256 << 10;

/// The maximum number of tar entries to read from a stream. A backup has fewer than ten.
const MAX_ENTRIES: usize = 100;

/// The maximum size of a tar entry that is not a file. Readers load such entries into memory.
const MAX_METADATA_BYTES: u64 = 64 << 10;

/// How much of a stream is read after the end of the archive, where `tar` adds padding.
const MAX_TRAILER_BYTES: u64 = 1 << 20;

/// A private file in the directory for temporary files.
#[derive(Debug)]
pub struct SpoolFile {
    file: File,
    path: PathBuf,
    /// Deletes the file on drop, on a system that cannot reopen an unnamed file.
    _name: Option<TempPath>,
}

impl SpoolFile {
    /// Creates an empty spool file.
    pub fn create() -> Result<Self, IoFailure> {
        let (file, path, _name) = match ox_platform::current().descriptor_dir() {
            Some(dir) => {
                let file = tempfile::tempfile().map_err(spool_failure)?;
                let path = dir.join(file.as_raw_fd().to_string());
                (file, path, None)
            }
            None => {
                let file = NamedTempFile::with_prefix("oxkeeper-backup-");
                let (file, name) = file.map_err(spool_failure)?.into_parts();
                // Messages contain the canonical path, and callers search them for this one.
                let path = name.canonicalize().map_err(spool_failure)?;
                (file, path, Some(name))
            }
        };
        ox_txnlog::set_mode_if_supported(&file, 0o600).map_err(spool_failure)?;
        Ok(Self { file, path, _name })
    }

    /// Copies a backup from the stream called `name`. Copying stops where the stream ceases to be a
    /// plausible archive, so that endless garbage cannot fill the disk. The caller must verify the
    /// copy, which reports what is wrong with it.
    pub(crate) fn receive(stream: impl Read, name: &Path) -> Result<Self, IoFailure> {
        let spool = Self::create()?;
        let mut copy = CopyingReader {
            stream,
            name,
            file: &spool.file,
            failure: None,
        };
        // An error is either recorded in `failure`, or a defect of the archive.
        if read_archive(&mut copy).is_ok() {
            let _ = io::copy(&mut (&mut copy).take(MAX_TRAILER_BYTES), &mut io::sink());
        }
        copy.failure.map_or(Ok(()), Err)?;
        Ok(spool)
    }

    /// Copies the contents to the stream called `name`.
    pub fn send(&self, mut stream: impl Write, name: &Path) -> Result<(), IoFailure> {
        let (mut buffer, mut offset) = (vec![0; BUFFER_BYTES], 0);
        loop {
            let length = self
                .file
                .read_at(&mut buffer, offset)
                .map_err(spool_failure)?;
            if length == 0 {
                return stream.flush().io_context("write to", name);
            }
            stream
                .write_all(&buffer[..length])
                .io_context("write to", name)?;
            record_bytes_written(length);
            offset += length as u64;
        }
    }

    /// Returns a path by which this process can open the file.
    pub fn path(&self) -> PathBuf {
        self.path.clone()
    }

    /// Discards the contents, and returns another handle to the file.
    pub(super) fn reset(&self) -> Result<Self, IoFailure> {
        self.file.set_len(0).map_err(spool_failure)?;
        Ok(Self {
            file: self.file.try_clone().map_err(spool_failure)?,
            path: self.path(),
            _name: None,
        })
    }

    pub(super) fn write_at(&self, bytes: &[u8], offset: u64) -> Result<(), IoFailure> {
        self.file.write_all_at(bytes, offset).map_err(spool_failure)
    }
}

fn spool_failure(source: io::Error) -> IoFailure {
    IoFailure {
        operation: "use a temporary file in TMPDIR",
        path: std::env::temp_dir(),
        source,
    }
}

/// Reads a tar archive up to its end marker.
fn read_archive(stream: impl Read) -> io::Result<()> {
    for (index, entry) in Archive::new(stream).entries()?.raw(true).enumerate() {
        let entry = entry?;
        let is_file = entry.header().entry_type().is_file();
        if index >= MAX_ENTRIES || (!is_file && entry.size() > MAX_METADATA_BYTES) {
            return Err(ErrorKind::InvalidData.into());
        }
    }
    Ok(())
}

/// A reader that appends everything it reads to a file.
struct CopyingReader<'a, R> {
    stream: R,
    name: &'a Path,
    file: &'a File,
    /// The error with which reading or writing failed.
    failure: Option<IoFailure>,
}

impl<R: Read> Read for CopyingReader<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = loop {
            match self.stream.read(buffer) {
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                read => break read.io_context("read", self.name),
            }
        };
        let copied = read.and_then(|length| {
            record_bytes_read(length);
            let written = self.file.write_all(&buffer[..length]);
            written.map(|()| length).map_err(spool_failure)
        });
        copied.map_err(|failure| {
            self.failure = Some(failure);
            ErrorKind::Other.into()
        })
    }
}
