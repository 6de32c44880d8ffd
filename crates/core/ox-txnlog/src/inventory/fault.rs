//! Describes what is wrong with a file that a restart needs.

use std::fmt;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use rustix::io::Errno;

/// A file that a restart needs, and what has happened to it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FileFault {
    path: PathBuf,
    pub(super) kind: FaultKind,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum FaultKind {
    Missing,
    Replaced,
    Damaged,
    Unreadable(String),
    /// The process lacks the descriptors or the memory to check the file.
    Unknown,
}

impl FaultKind {
    pub(super) fn at(self, path: &Path) -> FileFault {
        FileFault {
            path: path.to_path_buf(),
            kind: self,
        }
    }
}

impl From<io::Error> for FaultKind {
    fn from(error: io::Error) -> Self {
        match (error.kind(), Errno::from_io_error(&error)) {
            (ErrorKind::NotFound | ErrorKind::NotADirectory, _) => Self::Missing,
            (_, Some(Errno::MFILE | Errno::NFILE | Errno::NOMEM | Errno::INTR)) => Self::Unknown,
            _ => Self::Unreadable(error.to_string()),
        }
    }
}

impl fmt::Display for FileFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let path = self.path.display();
        match &self.kind {
            FaultKind::Missing => write!(f, "{path} is missing"),
            FaultKind::Replaced => write!(f, "{path} was replaced"),
            FaultKind::Damaged => write!(f, "{path} was truncated or overwritten"),
            FaultKind::Unreadable(error) => write!(f, "{path} cannot be read: {error}"),
            FaultKind::Unknown => write!(f, "{path} cannot be checked"),
        }
    }
}
