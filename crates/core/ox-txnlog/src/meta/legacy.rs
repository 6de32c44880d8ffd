//! Reads and deletes the metadata files of Oxkeeper 0.1, whose format backups also use.
//!
//! Oxkeeper 0.2 to 0.7 keep copies of `oxkeeper.meta` in these files, with a signature line that 0.1
//! never writes. An unsigned file is therefore newer than `oxkeeper.meta`, and overrides it.

use ox_proto::{
    ClusterId, DataDirMetadata, DataLossKind, DataState, FenceReason, RecoveryCommand,
    UnreplicatedRange, Zxid,
};

use super::{
    MetadataRecord, find_value_by_key, parse_hex_numbers, parse_state, read_text,
    write_or_delete_file,
};
use crate::error::IoFailure;
use crate::{DataDirs, RESTORE_MARKER_FILE};

const CLUSTER_FILE: &str = "oxkeeper.ensemble";
/// Marks a directory whose newest log is missing.
const INCOMPLETE_FILE: &str = "oxkeeper.incomplete";
/// Marks an unfinished repair from peers.
const REPAIRING_FILE: &str = "oxkeeper.repairing";
const STOPPED_FILE: &str = "oxkeeper.stopped";

/// The key of the signature line. Its value is the recovery state of the data, or empty.
const SIGNATURE_KEY: &str = "mirror";

/// The content of the metadata files used by earlier releases.
pub(super) struct LegacyMetadataFiles {
    cluster: Option<String>,
    incomplete: Option<String>,
    repairing: Option<String>,
    stopped: Option<String>,
    restored: Option<String>,
}

impl LegacyMetadataFiles {
    pub(super) fn read(dirs: &DataDirs) -> Result<Self, IoFailure> {
        let read = |name| read_text(dirs.disk(), &dirs.snap.join(name));
        Ok(Self {
            cluster: read(CLUSTER_FILE)?,
            incomplete: read(INCOMPLETE_FILE)?,
            repairing: read(REPAIRING_FILE)?,
            stopped: read(STOPPED_FILE)?,
            restored: read(RESTORE_MARKER_FILE)?,
        })
    }

    /// Returns whether the legacy metadata files are newer than the `current` metadata record. This
    /// happens if an earlier release has run, or a backup has been unpacked, since that record was
    /// written.
    pub(super) fn are_newer_than(&self, current: Option<&MetadataRecord>) -> bool {
        // Those releases replace the file atomically, so they cannot have written a corrupt one.
        let cluster = self.cluster.as_ref().filter(|it| cluster_id(it).is_some());
        let others = [&self.incomplete, &self.repairing, &self.stopped];
        let mut files = others.into_iter().flatten().chain(cluster);
        let state = current.map(|record| record.metadata.state);
        files.any(|text| find_value_by_key(text, SIGNATURE_KEY).is_none())
            || self.restored.is_some()
                && state != Some(DataState::Authoritative(RecoveryCommand::Restore))
    }

    /// Returns the zxid in the restore marker file, if there is one. If the zxid cannot be parsed,
    /// returns the maximum zxid, so that every log is treated as older than the restore.
    pub(super) fn restored_zxid(&self) -> Option<Zxid> {
        let digits = self.restored.as_ref()?.trim().trim_start_matches("0x");
        Some(Zxid(
            parse_hex_numbers(digits).map_or(i64::MAX, |[zxid]| zxid),
        ))
    }

    /// Converts the legacy files to a metadata record. On failure, the error message names the
    /// corrupt file.
    pub(super) fn to_metadata_record(
        &self,
        dirs: &DataDirs,
        epoch: u32,
    ) -> Result<MetadataRecord, String> {
        let mut metadata = DataDirMetadata::default();
        let text = self.cluster.as_deref().unwrap_or_default();
        if self.cluster.is_some() {
            let path = dirs.snap.join(CLUSTER_FILE);
            let corrupt = || format!("{} has no valid cluster ID", path.display());
            metadata.lineage.cluster = cluster_id(text).ok_or_else(corrupt)?;
        }
        let alone = find_value_by_key(text, "alone").and_then(parse_hex_numbers);
        metadata.lineage.fork = alone.map(|[since]| UnreplicatedRange {
            since: Zxid(since),
            ..UnreplicatedRange::default()
        });
        let is_incomplete = self.incomplete.as_ref().is_some_and(|text| {
            let log = dirs.log.join(text.lines().next().unwrap_or("log"));
            text.contains("refilling") || dirs.disk().length(&log).is_err()
        });
        metadata.state = match &self.repairing {
            Some(text) => find_value_by_key(text, SIGNATURE_KEY)
                .and_then(parse_state)
                .unwrap_or(DataState::Recovering(DataLossKind::All)),
            None if self.restored.is_some() => DataState::Authoritative(RecoveryCommand::Restore),
            None if find_value_by_key(text, "diverged") == Some("true") => {
                DataState::Fenced(FenceReason::Diverged)
            }
            None if is_incomplete && alone.is_some() => {
                DataState::Fenced(FenceReason::IncompleteFork)
            }
            None if is_incomplete => DataState::Recovering(DataLossKind::Log),
            None if alone.is_some() => DataState::Forked,
            None if find_value_by_key(text, "refused") == Some("true") => DataState::Unverified,
            None => DataState::Healthy,
        };
        let stopped = self.stopped.as_deref().and_then(parse_hex_numbers);
        Ok(MetadataRecord {
            metadata,
            epoch,
            stopped_at: self.restored_zxid().or(stopped.map(|[zxid]| Zxid(zxid))),
        })
    }
}

fn cluster_id(text: &str) -> Option<ClusterId> {
    // Both numbers have 16 digits, which reveals a truncated file.
    let number = |key| {
        let [number] =
            parse_hex_numbers(find_value_by_key(text, key).filter(|digits| digits.len() == 16)?)?;
        Some(number.cast_unsigned())
    };
    Some(ClusterId {
        ensemble: number("ensemble")?,
        branch: number("branch")?,
    })
}

/// Deletes the legacy files and the restore marker. `oxkeeper.meta` must be durable.
///
/// While any file overrides `oxkeeper.meta`, the metadata is derived from all of them, so a crash
/// must not leave only some. They are therefore signed first, which does not change their values.
/// The zxid of a clean shutdown is the exception: it cannot be signed, and is safe to lose.
pub(super) fn delete_files(dirs: &DataDirs) -> Result<(), IoFailure> {
    write_or_delete_file(dirs, STOPPED_FILE, None)?;
    let mut signed = Vec::new();
    for name in [CLUSTER_FILE, INCOMPLETE_FILE, REPAIRING_FILE] {
        let Some(text) = read_text(dirs.disk(), &dirs.snap.join(name))? else {
            continue;
        };
        if find_value_by_key(&text, SIGNATURE_KEY).is_none() {
            let mut text: String = text.lines().flat_map(|line| [line, "\n"]).collect();
            text += &format!("{SIGNATURE_KEY}=\n");
            write_or_delete_file(dirs, name, Some(&text))?;
        }
        signed.push(name);
    }
    write_or_delete_file(dirs, RESTORE_MARKER_FILE, None)?;
    for name in signed {
        write_or_delete_file(dirs, name, None)?;
    }
    Ok(())
}
