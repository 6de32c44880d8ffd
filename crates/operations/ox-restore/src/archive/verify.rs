//! Verifies backups by reading them as a restore would, and reports which states can be restored.
//!
//! Invariant: a backup passes only if every byte is unchanged and the resulting trees have the
//! digests that the servers logged. Memory use is one tree.

use std::collections::BTreeMap;
use std::fmt;
use std::fs::File;
use std::io::{self, ErrorKind};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use ox_command::files::{ArchiveAwareFs, ArchiveMember, list_archive_members, record_bytes_read};
use ox_proto::Zxid;
use ox_toolkit::directory::DataDirListing;
use ox_toolkit::state::RebuiltState;
use ox_toolkit::time::format_local_time;
use ox_txnlog::{CallerError, IoContext};
use sha2::{Digest, Sha256};

use super::manifest::{BackupManifest, InvalidBackup};
use super::writer::{CHECKSUMS_FILE_NAME, encode_hex};

/// The tar block size.
const TAR_BLOCK_BYTES: u64 = 512;

/// The read buffer size.
const READ_BUFFER_BYTES: usize = 256 << 10;

/// Maximum size of the checksum file, in bytes.
const MAX_CHECKSUMS_BYTES: u64 = 1 << 20;

/// An inclusive range of zxids, each of which is a valid restore point.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RestorableRange {
    pub from: (Zxid, Option<i64>),
    pub to: (Zxid, Option<i64>),
}

/// A backup whose checksums have been verified.
#[derive(Clone, Debug)]
pub struct VerifiedBackup {
    pub path: PathBuf,
    pub manifest: BackupManifest,
}

/// Replays a sequence of backups and tracks the zxid ranges that can be restored from them.
#[derive(Default)]
pub struct BackupChainVerifier {
    past: Option<RebuiltState>,
    pub spans: Vec<RestorableRange>,
}

/// Verifies the checksums of each backup, and returns the intact ones in zxid order.
pub fn verify_checksums(
    backups: &[PathBuf],
    on_invalid: &mut dyn FnMut(InvalidBackup),
) -> Vec<VerifiedBackup> {
    let mut found = Vec::new();
    for path in backups {
        match check_backup(path) {
            Ok(manifest) => found.push(VerifiedBackup {
                path: path.clone(),
                manifest,
            }),
            Err(error) => on_invalid(error),
        }
    }
    found.sort_by_key(|backup| {
        let manifest = &backup.manifest;
        (
            manifest.base_zxid().unwrap_or(manifest.last_zxid()),
            manifest.base_zxid().is_some(),
            manifest.last_zxid(),
        )
    });
    found
}

/// Verifies the checksums of one backup, and returns its manifest.
pub fn check_backup(backup: &Path) -> Result<BackupManifest, InvalidBackup> {
    verify_archive_bytes(backup).io_context("verify", backup)?;
    BackupManifest::read(backup)
}

/// Verifies each file in the tar archive against its checksum, and checks that all padding bytes
/// are zero.
fn verify_archive_bytes(backup: &Path) -> io::Result<()> {
    let found = list_archive_members(backup)?;
    let file = File::open(backup)?;
    let length = file.metadata()?.len();
    let Ok(sums) = ArchiveAwareFs.read(&backup.join(CHECKSUMS_FILE_NAME), MAX_CHECKSUMS_BYTES)
    else {
        return Err(invalid_data(format!(
            "the archive is truncated: {CHECKSUMS_FILE_NAME} is missing"
        )));
    };
    let sums = String::from_utf8_lossy(&sums);
    let lines = sums.lines().filter_map(|line| line.split_once("  "));
    let mut sums: BTreeMap<&Path, &str> = lines
        .map(|(checksum, name)| (Path::new(name), checksum))
        .collect();
    let mut end = 0;
    for ArchiveMember {
        name,
        start,
        length,
    } in &found
    {
        let is_right = name == Path::new(CHECKSUMS_FILE_NAME)
            || sums.remove(name.as_path()) == Some(&sha256_of_range(&file, *start, *length)?);
        if !is_right {
            return Err(invalid_data(format!(
                "checksum mismatch for {}",
                name.display()
            )));
        }
        end = (start + length).next_multiple_of(TAR_BLOCK_BYTES);
        check_padding(&file, start + length, end)?;
    }
    if let Some(name) = sums.keys().next() {
        return Err(invalid_data(format!(
            "{} is missing from the archive",
            name.display()
        )));
    }
    if length < end + 2 * TAR_BLOCK_BYTES {
        return Err(invalid_data("the archive is truncated".into()));
    }
    check_padding(&file, end, length).map_err(|error| match error.kind() {
        ErrorKind::InvalidData => invalid_data(format!(
            "unexpected data after the end of the archive at offset {end}; pass each backup as a \
             separate argument"
        )),
        _ => error,
    })
}

fn invalid_data(text: String) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, text)
}

/// Returns the SHA-256 of a byte range of a file, in hexadecimal.
fn sha256_of_range(file: &File, start: u64, length: u64) -> io::Result<String> {
    let mut checksum = Sha256::new();
    for_each_chunk(file, start, start + length, &mut |piece| {
        checksum.update(piece);
        Ok(())
    })?;
    Ok(encode_hex(&checksum.finalize()))
}

fn check_padding(file: &File, start: u64, end: u64) -> io::Result<()> {
    for_each_chunk(file, start, end, &mut |piece| {
        if piece.iter().all(|byte| *byte == 0) {
            Ok(())
        } else {
            Err(invalid_data(format!(
                "unexpected data between offsets {start} and {end}"
            )))
        }
    })
}

fn for_each_chunk(
    file: &File,
    mut start: u64,
    end: u64,
    visit: &mut dyn FnMut(&[u8]) -> io::Result<()>,
) -> io::Result<()> {
    let mut buffer = vec![0; READ_BUFFER_BYTES];
    while start < end {
        let length = usize::try_from(end - start)
            .map_or(READ_BUFFER_BYTES, |left| left.min(READ_BUFFER_BYTES));
        let piece = &mut buffer[..length];
        file.read_exact_at(piece, start)?;
        record_bytes_read(length);
        visit(piece)?;
        start += length as u64;
    }
    Ok(())
}

impl BackupChainVerifier {
    /// Returns the number of znodes after the last replayed backup, if it could be replayed.
    pub(crate) fn znode_count(&self) -> Option<usize> {
        self.past.as_ref().map(|past| past.tree.node_count())
    }

    /// Replays the next backup, and returns the problems found in it.
    pub fn replay_backup(&mut self, backup: &VerifiedBackup) -> Result<Vec<String>, CallerError> {
        let manifest = &backup.manifest;
        let directory = DataDirListing::open(&backup.path, None);
        let mut past = match (manifest.base_zxid(), self.past.take()) {
            (None, _) => {
                let past = RebuiltState::load_latest(&directory?)?;
                self.spans.push(RestorableRange::new(&past, manifest));
                past
            }
            (Some(after), past) => {
                let from = self.spans.last().map(|span| span.from.0);
                let reaches =
                    |past: &RebuiltState| from <= Some(after) && after <= past.tree.last_zxid();
                let Some(mut past) = past.filter(reaches) else {
                    let text = format!(
                        "it continues from {after}, but the backup that ends there is missing"
                    );
                    return Ok(vec![text]);
                };
                // An incremental backup with no transactions has no log.
                if manifest.count > 0 {
                    past.apply_incremental_logs(&directory?)?;
                }
                past
            }
        };
        let mut wrong = std::mem::take(&mut past.warnings);
        let (last, digest) = (past.tree.last_zxid(), past.tree.digest());
        if last < manifest.last_zxid() {
            wrong.push(format!(
                "it ends at {last}, but its manifest ends at {}",
                manifest.last_zxid()
            ));
        } else if last == manifest.last_zxid()
            && manifest
                .tree_digest()
                .is_some_and(|wanted| wanted != digest)
        {
            wrong.push(format!(
                "digest mismatch at {last}: the tree does not match the digest in the manifest"
            ));
        }
        if let Some(span) = self.spans.last_mut() {
            span.to = (last, past.last_txn_time_ms().or(span.to.1));
        }
        self.past = Some(past);
        wrong.dedup();
        Ok(wrong)
    }
}

impl fmt::Display for RestorableRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let parse_timestamp = |(zxid, time): (Zxid, Option<i64>)| match time {
            Some(time) => format!("{zxid} ({})", format_local_time(time)),
            None => zxid.to_string(),
        };
        let (from, to) = (parse_timestamp(self.from), parse_timestamp(self.to));
        if self.from.0 == self.to.0 {
            write!(f, "The state at {to} can be restored.")
        } else {
            write!(f, "Any state from {from} to {to} can be restored.")
        }
    }
}

impl RestorableRange {
    fn new(past: &RebuiltState, manifest: &BackupManifest) -> Self {
        let state = (past.tree.last_zxid(), manifest.last_txn_time_ms());
        Self {
            from: state,
            to: state,
        }
    }
}
