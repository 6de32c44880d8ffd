//! Where a backup is written.

use std::path::Path;

use ox_toolkit::new_file::AtomicFileWriter;
use ox_txnlog::IoFailure;

use super::spool::SpoolFile;

/// The destination of a backup.
#[derive(Clone, Copy, Debug)]
pub enum BackupDestination<'a> {
    /// A new file, which appears when the backup is complete.
    File(&'a Path),
    /// A spool file, whose contents are undefined unless the backup succeeds.
    Spool(&'a SpoolFile),
}

/// An open destination.
pub(super) enum ArchiveFile {
    Named(AtomicFileWriter),
    Spool(SpoolFile),
}

impl ArchiveFile {
    /// Opens the destination, discarding what an earlier attempt wrote.
    pub(super) fn create(destination: BackupDestination<'_>) -> Result<Self, IoFailure> {
        match destination {
            BackupDestination::File(path) => AtomicFileWriter::create(path).map(Self::Named),
            BackupDestination::Spool(spool) => spool.reset().map(Self::Spool),
        }
    }

    /// Appends to the file, whose current length is `length`.
    pub(super) fn append(&mut self, bytes: &[u8], length: u64) -> Result<(), IoFailure> {
        match self {
            Self::Named(file) => file.write(bytes),
            Self::Spool(file) => file.write_at(bytes, length),
        }
    }

    pub(super) fn overwrite_at(&mut self, bytes: &[u8], offset: u64) -> Result<(), IoFailure> {
        match self {
            Self::Named(file) => file.overwrite_at(bytes, offset),
            Self::Spool(file) => file.write_at(bytes, offset),
        }
    }

    pub(super) fn finish(self) -> Result<(), IoFailure> {
        match self {
            Self::Named(file) => file.finish(),
            Self::Spool(_) => Ok(()),
        }
    }
}
