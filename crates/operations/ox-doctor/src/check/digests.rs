//! Replays the logs on the newest snapshot, and compares the tree's digest with the digests that
//! the leader logged. Memory: the entire tree, as in a server.
//!
//! Invariant: with a fuzzy snapshot, comparison starts only at the transaction that makes it
//! consistent. Source: storage.md 9.4.

use ox_command::target::ServerDirs;
use ox_proto::TxnDigest;
use ox_toolkit::directory::DataDirListing;
use ox_toolkit::logs::is_gap;
use ox_toolkit::records::RecordCursor;
use ox_toolkit::state::RebuiltState;
use ox_txnlog::CallerError;

use super::snapshots::ReplayBase;
use crate::finding::Finding;
use crate::id::Id;
use crate::report::DiagnosticReport;

pub(super) fn verify_tree_digests(
    server_dirs: &ServerDirs,
    base: &ReplayBase,
    report: &mut DiagnosticReport,
) -> Result<(), CallerError> {
    let Some(newest) = &base.newest else {
        return Ok(());
    };
    let RebuiltState { mut tree, .. } = RebuiltState::from_snapshot(newest)?;
    let directory = DataDirListing::open(&server_dirs.data_dir, Some(&server_dirs.data_log_dir))?;
    let mut records = RecordCursor::starting_after(&directory, Some(newest.zxid));
    while let Some(entry) = records.next_entry()? {
        // Such a gap has been reported already, unlike a loss between two epochs.
        if is_gap(Some(tree.last_zxid()), entry.record.header.zxid) {
            break;
        }
        let record = entry.record;
        tree.apply_txn(&record.header, &record.txn, &mut |_| {});
        let stored = record.digest.as_ref();
        let stored = stored.filter(|stored| stored.version == TxnDigest::FORMAT_VERSION);
        let Some(stored) = stored.filter(|_| record.header.zxid >= base.complete) else {
            continue;
        };
        if stored.tree_digest != tree.digest() {
            let zxid = record.header.zxid;
            let what = format!(
                "digest mismatch after transaction {zxid}: the tree has {:#x}, but the \
                 leader logged {:#x}",
                tree.digest(),
                stored.tree_digest
            );
            let found = Finding::new_problem(Id::Div1, what).with_path(&newest.path);
            let found = found
                .with_zxid(zxid)
                .with_last_healthy_time(Some(record.header.time));
            report.findings.push(found);
            // All later digests differ as a consequence.
            break;
        }
    }
    // Apache's snapshot may include part of the next transaction, so its own digest applies only if
    // there is none. Even then, Apache may have deleted ephemeral znodes without a transaction.
    if tree.last_zxid() == newest.zxid
        && let Some(&stored) = base.digests.get(&newest.zxid)
        && stored != tree.digest()
    {
        let what = format!(
            "the snapshot's znodes have the digest {:#x}, but it records {stored:#x}. Compare \
             this directory with another member's or with a backup",
            tree.digest()
        );
        let found = Finding::new_warning(Id::Div1, what).with_path(&newest.path);
        report.findings.push(found.with_zxid(newest.zxid));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use ox_proto::Zxid;
    use ox_tree::image::SnapshotTreeWriter;
    use ox_tree::{DataTree, TreeOptions};
    use ox_txnlog::{DataDirs, RealDisk, SnapshotCompression, SnapshotWriter};

    use super::*;
    use crate::check::check_offline_targets;
    use ox_command::target::CheckTarget;

    #[test]
    fn snapshot_without_later_records_must_match_its_own_digest() {
        let options = TreeOptions {
            digest: true,
            ..TreeOptions::default()
        };
        let tree = DataTree::new(0, options);
        let mut bytes = Vec::new();
        let mut image = SnapshotTreeWriter::begin(&tree, std::iter::empty(), &mut bytes);
        while image.write_chunk(&tree, 100, &mut bytes) {}
        for (zxid, digest, is_reported) in [
            (Zxid(5), tree.digest(), false),
            (Zxid(5), tree.digest() + 1, true),
            // A fuzzy snapshot, and one that was written with digests disabled.
            (Zxid(6), tree.digest() + 1, false),
            (Zxid(5), 0, false),
        ] {
            let home = tempfile::tempdir().unwrap();
            let root = home.path();
            let dirs = DataDirs::open_on_disk(Arc::new(RealDisk), root, root, true).unwrap();
            let mut writer =
                SnapshotWriter::create(&dirs, Zxid(5), SnapshotCompression::None).unwrap();
            writer.write(&bytes).unwrap();
            writer.finish(zxid, digest, zxid).unwrap();
            let target = CheckTarget::Directory(ServerDirs::from_paths(root, Some(root)).unwrap());
            let findings = check_offline_targets(&[target], true, 0).findings;
            let has_mismatch = findings.iter().any(|found| found.id == Id::Div1);
            assert_eq!(has_mismatch, is_reported, "{zxid} {digest}: {findings:?}");
        }
    }
}
