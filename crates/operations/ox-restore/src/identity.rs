//! The metadata files of a backup or restored directory: epochs, cluster ID and restore marker.
//!
//! They use the legacy format (`meta/legacy.rs` in ox-txnlog), as in every release's backups. A server
//! treats them as "authoritative after a restore" and replaces the cluster ID on its first start.

use ox_command::files::ArchiveAwareFs;
use ox_proto::Zxid;
use ox_toolkit::directory::DataDirListing;
use ox_txnlog::{RESTORE_MARKER_FILE, SnapshotFile};
use sha2::{Digest, Sha256};

/// Maximum size of an epoch file, in bytes.
const MAX_EPOCH_FILE_BYTES: u64 = 20;

/// Returns the highest epoch that the source ensemble may have reached, or 0 for a standalone
/// server.
pub(crate) fn highest_epoch(source: &DataDirListing) -> u32 {
    let accepted = source.version_dirs.iter().filter_map(|dir| {
        let text = ArchiveAwareFs
            .read(&dir.join("acceptedEpoch"), MAX_EPOCH_FILE_BYTES)
            .ok()?;
        str::from_utf8(&text).ok()?.lines().next()?.parse().ok()
    });
    let logged = source.logs.iter().map(|(_, zxid)| zxid.epoch());
    let snapshots = source.snapshots.iter().map(|file: &SnapshotFile| file.zxid);
    let stored = snapshots.map(Zxid::epoch).chain(logged);
    accepted.chain(stored).max().unwrap_or_default()
}

/// Returns the names and contents of the metadata files for a directory restored to the zxid
/// `last_zxid`. These are the epoch files, the cluster ID file, and the marker file that identifies
/// the directory as restored.
///
/// A standalone server gets only the marker file, which it uses to recognize stale logs (`start.rs`
/// in ox-store). The marker file is written last, so any newer file must have been written by a
/// server (see [`DataDirListing::is_unused_since_restore`]).
pub(crate) fn build_metadata_files(
    last_zxid: Zxid,
    digest: i64,
    max_source_epoch: u32,
) -> Vec<(&'static str, String)> {
    let current = last_zxid.epoch();
    let accepted = max_source_epoch.max(current);
    let mark = (RESTORE_MARKER_FILE, format!("{last_zxid}\n"));
    if accepted == 0 {
        return vec![mark];
    }
    let state = [last_zxid.0.to_be_bytes(), digest.to_be_bytes()].concat();
    let drawn = Sha256::new().chain_update(b"restored").chain_update(state);
    let drawn = drawn.finalize();
    let name = drawn
        .iter()
        .take(8)
        .fold(0, |name, byte| name << 8 | u64::from(*byte));
    vec![
        ("acceptedEpoch", accepted.to_string()),
        ("currentEpoch", current.to_string()),
        (
            "oxkeeper.ensemble",
            format!("ensemble={:016x}\nbranch={:016x}\n", name.max(1), 0),
        ),
        mark,
    ]
}
