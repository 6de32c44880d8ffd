//! `oxkeeper.meta`: the cluster ID and recovery state of a data directory.
//!
//! The file is text: a version line, `key=value` lines, and the Adler-32 of everything before the last
//! line. It is in the snapshot directory, so that it is copied with the data. Apache ignores it.
//!
//! Invariants: the file is replaced atomically, and content that cannot be parsed is never taken for an
//! absent file.

mod legacy;
mod terms;

use std::io::ErrorKind;
use std::path::Path;

use ox_proto::{
    ClusterId, DataDirMetadata, DataLineage, DataState, FenceReason, LastZxidAndDigest, ServerId,
    UnreplicatedRange, Zxid,
};

use crate::disk::{Disk, OpenMode, read_file};
use crate::error::{IoContext, IoFailure};
use crate::format::compute_checksum;
use crate::{DataDirs, EpochFiles};

pub use terms::{read_terms, write_terms};

pub const METADATA_FILE_NAME: &str = "oxkeeper.meta";

/// An empty file that a clean shutdown fills and renames to [`METADATA_FILE_NAME`].
const SHUTDOWN_FILE_NAME: &str = "oxkeeper.shutdown";

const METADATA_HEADER_LINE: &str = "oxkeeper-meta 1";

/// The maximum number of bytes read from a metadata or marker file.
const MAX_METADATA_FILE_BYTES: u64 = 4096;

const CORRUPT_STATE: DataState = DataState::Fenced(FenceReason::CorruptMetadata);

/// The content of `oxkeeper.meta`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MetadataRecord {
    pub metadata: DataDirMetadata,
    /// The highest epoch that this server had accepted when this record was written. A higher
    /// `currentEpoch` shows that another ZooKeeper implementation has used the directory since
    /// then.
    pub epoch: u32,
    /// The last zxid at the time of a clean shutdown. It is cleared before any new transaction is
    /// logged.
    pub stopped_at: Option<Zxid>,
}

/// The stored metadata of a data directory, as returned by [`read`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoredMetadata {
    pub record: MetadataRecord,
    /// A description of which metadata file is corrupt and why. If this is set, the state is
    /// [`FenceReason::CorruptMetadata`].
    pub corruption: Option<String>,
    /// The last zxid of a restored snapshot, if no server has started since the restore.
    pub restored: Option<Zxid>,
}

/// Returns whether the metadata file at `path` can be read, but is invalid.
pub(crate) fn is_corrupt_metadata(disk: &dyn Disk, path: &Path) -> bool {
    matches!(read_text(disk, path), Ok(Some(text)) if MetadataRecord::parse(&text).is_err())
}

/// Reads the metadata of a data directory. The legacy metadata files are read instead if Oxkeeper 0.1
/// was the last to use the directory, or if it is an unpacked backup.
pub fn read(dirs: &DataDirs) -> Result<StoredMetadata, IoFailure> {
    let path = dirs.snap.join(METADATA_FILE_NAME);
    let current = read_text(dirs.disk(), &path)?.map(|text| MetadataRecord::parse(&text));
    let files = legacy::LegacyMetadataFiles::read(dirs)?;
    let parsed = match current {
        Some(current) if !files.are_newer_than(current.as_ref().ok()) => {
            current.map_err(|problem| format!("{} {problem}", path.display()))
        }
        _ => files.to_metadata_record(dirs, EpochFiles::open(dirs).highest_stored_epoch()?),
    };
    let mut fenced = MetadataRecord::default();
    fenced.metadata.state = CORRUPT_STATE;
    Ok(StoredMetadata {
        record: parsed.clone().unwrap_or(fenced),
        corruption: parsed.err(),
        restored: files.restored_zxid(),
    })
}

/// Durably stores `metadata` and the zxid of a clean shutdown.
pub fn write(
    dirs: &DataDirs,
    metadata: DataDirMetadata,
    stopped_at: Option<Zxid>,
) -> Result<(), IoFailure> {
    let record = MetadataRecord {
        metadata,
        epoch: EpochFiles::open(dirs).highest_stored_epoch()?,
        stopped_at,
    };
    write_record(dirs, &record)
}

/// Durably stores `record`, and then deletes the legacy metadata files and the restore marker. An
/// unchanged file is not rewritten, and corrupt metadata is left for the operator to inspect.
pub fn write_record(dirs: &DataDirs, record: &MetadataRecord) -> Result<(), IoFailure> {
    if record.metadata.state == CORRUPT_STATE {
        return Ok(());
    }
    write_or_delete_file(dirs, METADATA_FILE_NAME, Some(&record.to_file_content()))?;
    legacy::delete_files(dirs)
}

/// Creates the file that [`record_shutdown`] needs.
pub fn prepare_shutdown_record(dirs: &DataDirs) -> Result<(), IoFailure> {
    let path = dirs.snap.join(SHUTDOWN_FILE_NAME);
    let created = dirs.disk().open(&path, OpenMode::Replace);
    created.map(drop).io_context("create", &path)
}

/// Like [`write()`], but adds no name to the directory, which would make a concurrent `rm -r` fail.
/// Does nothing if the files that it needs have been deleted.
pub fn record_shutdown(
    dirs: &DataDirs,
    metadata: DataDirMetadata,
    stopped_at: Option<Zxid>,
) -> Result<(), IoFailure> {
    let record = MetadataRecord {
        metadata,
        epoch: EpochFiles::open(dirs).highest_stored_epoch()?,
        stopped_at,
    };
    let (disk, path) = (dirs.disk(), dirs.snap.join(METADATA_FILE_NAME));
    let prepared = dirs.snap.join(SHUTDOWN_FILE_NAME);
    let write = || {
        let file = disk.open(&prepared, OpenMode::Write)?;
        file.write_at([record.to_file_content().as_bytes(), &[]], 0)?;
        file.sync_all()?;
        // The rename must replace a file, and the sync may have taken a while.
        disk.length(&path)?;
        disk.rename(&prepared, &path)?;
        disk.sync_dir(&dirs.snap)
    };
    match write() {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        written => written.io_context("write", &path),
    }
}

impl MetadataRecord {
    fn to_file_content(self) -> String {
        let DataDirMetadata {
            lineage,
            state,
            proposed_cluster,
            joined_voters,
            uses_uri_identities,
        } = self.metadata;
        let (name, reason) = state.state_and_reason_labels();
        let ClusterId { ensemble, branch } = lineage.cluster;
        let mut text = format!(
            "{METADATA_HEADER_LINE}\ncluster={ensemble:016x} {branch:x}\nstate={name} {reason}\nepoch={:x}\n\
             restored_at={:x}\n",
            self.epoch, lineage.restored_at,
        );
        let [newest, second, third] = lineage.terms.map(|term| term.0);
        text += &format!("terms={newest:x} {second:x} {third:x}\n");
        if let Some(UnreplicatedRange { since, tip }) = lineage.fork {
            text += &format!("fork={:x} {:x} {:x}\n", since.0, tip.zxid.0, tip.digest);
        }
        if proposed_cluster.is_assigned() {
            let ClusterId { ensemble, branch } = proposed_cluster;
            text += &format!("proposed_cluster={ensemble:016x} {branch:x}\n");
        }
        if !joined_voters.is_empty() {
            let ids = Vec::from_iter(joined_voters.low_bytes().map(|id| id.to_string()));
            text += &format!("joined_voters={}\n", ids.join(" "));
        }
        if uses_uri_identities {
            text += "uri_identities=true\n";
        }
        if let Some(Zxid(zxid)) = self.stopped_at {
            text += &format!("stopped_at={zxid:x}\n");
        }
        format!("{text}checksum={:08x}\n", compute_checksum(text.as_bytes()))
    }

    fn parse(text: &str) -> Result<Self, &'static str> {
        // A copy may have gone through an editor or a checkout that changes line endings.
        let text = text.trim_start_matches('\u{feff}').replace("\r\n", "\n");
        let (body, sum) = text
            .rsplit_once("checksum=")
            .ok_or("is truncated or empty")?;
        if sum.trim_end() != format!("{:08x}", compute_checksum(body.as_bytes())) {
            return Err("has a wrong checksum");
        }
        if body.lines().next() != Some(METADATA_HEADER_LINE) {
            return Err("has an unknown version and may be from a later release");
        }
        Self::parse_fields(body).ok_or("has a missing or invalid field")
    }

    fn parse_fields(body: &str) -> Option<Self> {
        let cluster = parse_cluster_id(find_value_by_key(body, "cluster")?)?;
        let proposed_cluster = find_value_by_key(body, "proposed_cluster")
            .map_or(Some(ClusterId::UNASSIGNED), parse_cluster_id)?;
        let [epoch] = parse_hex_numbers(find_value_by_key(body, "epoch")?)?;
        let [restored_at] = parse_hex_numbers(find_value_by_key(body, "restored_at")?)?;
        let fork = match find_value_by_key(body, "fork").map(parse_hex_numbers) {
            None => None,
            Some(fields) => fields.map(|[since, zxid, digest]| {
                let (since, zxid) = (Zxid(since), Zxid(zxid));
                let tip = LastZxidAndDigest { zxid, digest };
                Some(UnreplicatedRange { since, tip })
            })?,
        };
        let stopped_at = match find_value_by_key(body, "stopped_at").map(parse_hex_numbers) {
            None => None,
            Some(fields) => fields.map(|[zxid]| Some(Zxid(zxid)))?,
        };
        let joined_voters = find_value_by_key(body, "joined_voters")
            .unwrap_or_default()
            .split_whitespace()
            .map(|id| id.parse().ok().map(ServerId))
            .collect::<Option<_>>()?;
        let lineage = DataLineage {
            cluster,
            restored_at,
            fork,
            terms: parse_hex_numbers(find_value_by_key(body, "terms")?)?.map(Zxid),
        };
        let state = parse_state(find_value_by_key(body, "state")?)?;
        Some(Self {
            metadata: DataDirMetadata {
                lineage,
                state,
                proposed_cluster,
                joined_voters,
                uses_uri_identities: find_value_by_key(body, "uri_identities") == Some("true"),
            },
            epoch: epoch.try_into().ok()?,
            stopped_at,
        })
    }
}

fn parse_cluster_id(text: &str) -> Option<ClusterId> {
    let [ensemble, branch] = parse_hex_numbers(text)?.map(i64::cast_unsigned);
    Some(ClusterId { ensemble, branch })
}

fn parse_state(text: &str) -> Option<DataState> {
    let labels = text.split_once(' ')?;
    DataState::ALL
        .into_iter()
        .find(|it| it.state_and_reason_labels() == labels)
}

fn find_value_by_key<'a>(text: &'a str, key: &str) -> Option<&'a str> {
    let mut pairs = text.lines().filter_map(|line| line.split_once('='));
    pairs.find(|(name, _)| *name == key).map(|(_, value)| value)
}

/// Parses exactly `N` hexadecimal numbers.
fn parse_hex_numbers<const N: usize>(text: &str) -> Option<[i64; N]> {
    let parse = |word| u64::from_str_radix(word, 16).ok().map(u64::cast_signed);
    let words: Option<Vec<i64>> = text.split_whitespace().map(parse).collect();
    words?.try_into().ok()
}

fn read_text(disk: &dyn Disk, path: &Path) -> Result<Option<String>, IoFailure> {
    match read_file(disk, path, MAX_METADATA_FILE_BYTES) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        read => Ok(Some(
            String::from_utf8_lossy(&read.io_context("read", path)?).into_owned(),
        )),
    }
}

/// Durably replaces a file in the snapshot directory, or deletes it if `text` is `None`.
fn write_or_delete_file(dirs: &DataDirs, name: &str, text: Option<&str>) -> Result<(), IoFailure> {
    let (disk, path) = (dirs.disk(), dirs.snap.join(name));
    match text {
        _ if read_text(disk, &path)?.as_deref() == text => Ok(()),
        Some(text) => replace_file_atomically(disk, &path, text),
        None => {
            disk.remove(&path).io_context("delete", &path)?;
            disk.sync_dir(&dirs.snap).io_context("sync", &dirs.snap)
        }
    }
}

/// Atomically and durably replaces a small file.
fn replace_file_atomically(disk: &dyn Disk, path: &Path, text: &str) -> Result<(), IoFailure> {
    let temporary = path.with_added_extension("tmp");
    let write = || {
        let file = disk.open(&temporary, OpenMode::Replace)?;
        file.write_at([text.as_bytes(), &[]], 0)?;
        file.sync_all()?;
        disk.rename(&temporary, path)?;
        disk.sync_dir(path.parent().expect("the path has a parent directory"))
    };
    write().io_context("write", path)
}

#[cfg(test)]
mod tests;
