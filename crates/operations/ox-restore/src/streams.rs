//! Backups on standard input, standard output and pipes.

use std::fs::File;
use std::io::{self, IsTerminal};
use std::os::fd::AsFd;
use std::os::unix::fs::FileTypeExt;
use std::path::{Path, PathBuf};

use ox_command::progress::ProgressIndicator;
use ox_txnlog::{CallerError, IoContext, IoFailure};

use crate::archive::{InvalidBackup, SpoolFile, check_backup};

/// Returns whether a file argument stands for standard input or output.
pub(crate) fn is_standard_stream(path: &Path) -> bool {
    path.as_os_str() == "-"
}

/// Standard output as the destination of a backup.
pub(super) struct BackupOutput(File);

impl BackupOutput {
    const NAME: &str = "standard output";

    /// Fails if standard output is a terminal.
    pub(super) fn open() -> Result<Self, CallerError> {
        if io::stdout().is_terminal() {
            return Err(
                "standard output is a terminal; redirect the backup to a file or a pipe".into(),
            );
        }
        // `Stdout` is line-buffered, and ignores writes to an invalid descriptor.
        let descriptor = io::stdout().as_fd().try_clone_to_owned();
        let descriptor = descriptor.io_context("write to", Path::new(Self::NAME))?;
        Ok(Self(descriptor.into()))
    }

    /// Writes a complete backup, and syncs it if standard output is a file.
    pub(super) fn send(&self, backup: &SpoolFile) -> Result<(), IoFailure> {
        let _progress = ProgressIndicator::show("writing");
        let name = Path::new(Self::NAME);
        backup.send(&self.0, name)?;
        if self.0.metadata().io_context("sync", name)?.is_file() {
            self.0.sync_all().io_context("sync", name)?;
        }
        Ok(())
    }
}

/// The input arguments of a command, with each stream replaced by a temporary copy.
pub(crate) struct BackupInputs {
    pub(crate) paths: Vec<PathBuf>,
    /// The copies, each with the name of its stream.
    copies: Vec<(SpoolFile, String)>,
}

impl BackupInputs {
    /// Copies the backups from `-` and from pipes. Other arguments are left unchanged.
    pub(crate) fn receive(arguments: &[PathBuf]) -> Result<Self, CallerError> {
        let standard = arguments.iter().filter(|path| is_standard_stream(path));
        match standard.count() {
            0 => {}
            1 if io::stdin().is_terminal() => {
                return Err("standard input is a terminal; pipe a backup into the command".into());
            }
            1 => {}
            _ => return Err("standard input (-) can be given only once".into()),
        }
        let (mut paths, mut copies) = (Vec::new(), Vec::new());
        for path in arguments {
            let is_pipe = || {
                path.metadata()
                    .is_ok_and(|found| found.file_type().is_fifo())
            };
            let (stream, name): (Box<dyn io::Read>, _) = if is_standard_stream(path) {
                (Box::new(io::stdin()), Path::new("standard input"))
            } else if is_pipe() {
                (Box::new(File::open(path).io_context("open", path)?), path)
            } else {
                paths.push(path.clone());
                continue;
            };
            let _progress = ProgressIndicator::show("receiving");
            let copy = SpoolFile::receive(stream, name)?;
            paths.push(copy.path());
            copies.push((copy, name.display().to_string()));
        }
        Ok(Self { paths, copies })
    }

    /// Checks that each stream was a complete and unchanged backup.
    pub(crate) fn verify_streams(&self) -> Result<(), InvalidBackup> {
        let mut copies = self.copies.iter();
        copies.try_for_each(|(copy, _)| check_backup(&copy.path()).map(drop))
    }

    /// Replaces the paths of the copies in a message with the names of their streams.
    pub(crate) fn name_streams(&self, message: &str) -> String {
        let (mut named, mut rest) = (String::new(), message);
        while let Some(first) = rest.chars().next() {
            let found = self.copies.iter().find_map(|(copy, name)| {
                let after = rest.strip_prefix(copy.path().to_str()?)?;
                let is_other_path = after.starts_with(|next: char| next.is_ascii_digit());
                (!is_other_path).then_some((name.as_str(), after))
            });
            let (text, after) = found.unwrap_or_else(|| rest.split_at(first.len_utf8()));
            named.push_str(text);
            rest = after;
        }
        named
    }

    /// Applies [`Self::name_streams`] to an error. An error that names no copy keeps its type.
    pub(crate) fn name_streams_in_error(&self, error: CallerError) -> CallerError {
        let message = error.to_string();
        match self.name_streams(&message) {
            named if named == message => error,
            named => named.into(),
        }
    }
}
