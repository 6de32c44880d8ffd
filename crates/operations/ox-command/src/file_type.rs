//! Detects a file's type from its first bytes, so that a wrong path produces a helpful error.

use std::ffi::OsStr;
use std::fmt;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use flate2::read::MultiGzDecoder;
use ox_txnlog::{Disk, IoContext, IoFailure, SnapshotCompression, shell_quote};

use crate::files::{ArchiveAwareFs, GZIP_MAGIC, TAR_HEADER_BYTES, has_tar_magic};

/// The detected type of a file. A backup archive is treated as a directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileKind {
    Directory,
    Log,
    /// A snapshot file, a compressed backup, or a compressed file whose start is corrupt.
    Snapshot(SnapshotCompression),
    Empty,
    /// A file that starts with zero bytes. It is assumed to be a transaction log whose first record
    /// was never written.
    Zeros,
    Other,
}

const SNAPSHOT_MAGIC: &[u8] = b"ZKSN";

/// The magic bytes of each file type.
const MAGIC_BYTES: [(&[u8], FileKind); 4] = [
    (b"ZKLG", FileKind::Log),
    (
        SNAPSHOT_MAGIC,
        FileKind::Snapshot(SnapshotCompression::None),
    ),
    (GZIP_MAGIC, FileKind::Snapshot(SnapshotCompression::Gz)),
    (
        b"\x82SNAPPY\0",
        FileKind::Snapshot(SnapshotCompression::Snappy),
    ),
];

impl FileKind {
    /// Detects the type of the file or directory at `path`.
    pub fn detect(path: &Path) -> Result<Self, IoFailure> {
        Self::detect_from_contents(path).io_context("read", path)
    }

    fn detect_from_contents(path: &Path) -> io::Result<Self> {
        if ArchiveAwareFs.is_dir(path) {
            return Ok(Self::Directory);
        }
        let start = ArchiveAwareFs.read(path, 16)?;
        let known = MAGIC_BYTES
            .iter()
            .find(|(beginning, _)| start.starts_with(beginning));
        Ok(match known {
            Some(_) if start.starts_with(GZIP_MAGIC) && is_other_gzip_file(path)? => Self::Other,
            Some((_, kind)) => *kind,
            None if start.is_empty() => Self::Empty,
            None if start.iter().all(|byte| *byte == 0) => Self::Zeros,
            None => Self::Other,
        })
    }
}

/// Returns whether a gzip file is known to contain neither a snapshot nor a backup.
fn is_other_gzip_file(path: &Path) -> io::Result<bool> {
    const MAX_COMPRESSED_BYTES: u64 = 4 << 10;
    let compressed = ArchiveAwareFs.read(path, MAX_COMPRESSED_BYTES)?;
    let mut start = Vec::new();
    let mut decoder = MultiGzDecoder::new(&compressed[..]).take(TAR_HEADER_BYTES);
    let is_known = decoder.read_to_end(&mut start).is_ok() || start.len() >= SNAPSHOT_MAGIC.len();
    Ok(is_known && !start.starts_with(SNAPSHOT_MAGIC) && !has_tar_magic(&start))
}

/// Returns whether `path` is a regular file with the keys of a `zoo.cfg`.
pub fn is_config_file(path: &Path) -> bool {
    const MAX_CONFIG_BYTES: u64 = 1 << 20;
    const KEYS: [&str; 3] = ["dataDir", "clientPort", "secureClientPort"];
    if !path.is_file() || !matches!(FileKind::detect(path), Ok(FileKind::Other)) {
        return false;
    }
    let bytes = ArchiveAwareFs
        .read(path, MAX_CONFIG_BYTES)
        .unwrap_or_default();
    let entries = ox_proto::properties::parse(&bytes).entries;
    entries
        .iter()
        .any(|entry| KEYS.contains(&entry.key.as_str()))
}

/// Fails if `path`, which should be a `zoo.cfg`, is a backup, a snapshot or a log.
pub fn reject_data_file(path: &Path) -> Result<(), String> {
    // Detection would consume the start of a pipe.
    let kind = match path.is_file().then(|| FileKind::detect(path)) {
        None | Some(Err(_) | Ok(FileKind::Other | FileKind::Empty)) => return Ok(()),
        Some(Ok(FileKind::Directory)) => "a backup".to_owned(),
        Some(Ok(kind)) => kind.to_string(),
    };
    Err(format!("{} is {kind}, not a zoo.cfg", path.display()))
}

impl fmt::Display for FileKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Directory => "a directory",
            Self::Log => "a transaction log",
            Self::Snapshot(_) => "a snapshot",
            Self::Empty => "an empty file",
            Self::Zeros => "a zero-filled file that was never written to",
            Self::Other => "a file of an unknown type",
        })
    }
}

/// A path that a command cannot use.
#[derive(Debug, thiserror::Error)]
pub enum PathError {
    #[error(transparent)]
    Io(#[from] IoFailure),
    /// The file has the wrong type.
    #[error("{} is {found}, not {wanted}{}", path.display(), file_kind_hint(path, *found))]
    Kind {
        path: PathBuf,
        found: FileKind,
        /// The file type that the command expects.
        wanted: &'static str,
    },
    /// The directory contains no files of the expected type.
    #[error("no {wanted} found in {}{}", path.display(), location_hint(path, wanted))]
    NoFiles {
        path: PathBuf,
        /// The file type that the command expects.
        wanted: &'static str,
    },
}

/// Returns a hint to append to an error message. The hint suggests the right command for the file
/// or explains what the file is.
fn file_kind_hint(path: &Path, actual_kind: FileKind) -> String {
    let file = shell_quote(path);
    let name = path.file_name().and_then(OsStr::to_str);
    let is_named = |endings: &[&str]| {
        name.is_some_and(|name| endings.iter().any(|ending| name.ends_with(ending)))
    };
    match (actual_kind, name) {
        (FileKind::Snapshot(_), _) if is_named(&[".tar.gz", ".tgz"]) => {
            format!("; decompress a compressed backup first: gunzip {file}")
        }
        (FileKind::Empty | FileKind::Zeros | FileKind::Other, _) if is_named(&[".tar"]) => {
            "; if it is a backup, its header is corrupt".into()
        }
        (FileKind::Log, _) => format!("; read it with: oxkeeper log dump {file}"),
        (FileKind::Snapshot(_), _) => format!("; read it with: oxkeeper snapshot dump {file}"),
        (_, Some("myid")) => "; it contains a server ID".into(),
        (_, Some("acceptedEpoch" | "currentEpoch")) => "; it contains an epoch number".into(),
        _ => String::new(),
    }
}

fn location_hint(path: &Path, expected_kind: &str) -> String {
    match expected_kind {
        "log" => "; if zoo.cfg sets dataLogDir, use that directory".into(),
        _ if path.join("zoo.cfg").exists() => "; use the dataDir set in zoo.cfg".into(),
        _ => String::new(),
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::testing::gzip;

    #[test]
    fn file_type_is_detected_from_magic_bytes() {
        let root = tempfile::tempdir().unwrap();
        let path = root.path().join("log.1");
        let kind = |bytes: &[u8]| {
            fs::write(&path, bytes).unwrap();
            FileKind::detect(&path).unwrap()
        };
        assert_eq!(kind(b"ZKLG\0\0\0\x02"), FileKind::Log);
        assert_eq!(
            kind(b"ZKSN\0"),
            FileKind::Snapshot(SnapshotCompression::None)
        );
        assert_eq!(
            kind(&[0x1f, 0x8b, 8]),
            FileKind::Snapshot(SnapshotCompression::Gz)
        );
        assert_eq!(
            kind(&gzip(b"ZKSN\0")),
            FileKind::Snapshot(SnapshotCompression::Gz)
        );
        assert_eq!(kind(&gzip(b"2026-01-31 INFO")), FileKind::Other);
        assert_eq!(kind(b""), FileKind::Empty);
        assert_eq!(kind(&[0; 100]), FileKind::Zeros);
        assert_eq!(kind(b"ZK"), FileKind::Other);
        assert_eq!(FileKind::detect(root.path()).unwrap(), FileKind::Directory);
    }

    #[test]
    fn wrong_file_type_error_suggests_a_command() {
        let mistake = PathError::Kind {
            path: "snapshot.5".into(),
            found: FileKind::Snapshot(SnapshotCompression::None),
            wanted: "a transaction log",
        };
        assert_eq!(
            mistake.to_string(),
            "snapshot.5 is a snapshot, not a transaction log; read it with: oxkeeper snapshot \
             dump snapshot.5"
        );
    }
}
