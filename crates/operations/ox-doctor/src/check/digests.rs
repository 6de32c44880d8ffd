//! Replays the logs on the newest snapshot, and compares the tree's digest with the digests that
//! the leader logged. Memory: the entire tree, as in a server.
//!
//! Invariant: with a fuzzy snapshot, comparison starts only at the transaction that makes it
//! consistent. Source: storage.md 9.4.

use ox_proto::TxnDigest;
use ox_toolkit::directory::DataDirListing;
use ox_toolkit::logs::is_gap;
use ox_toolkit::output::ToolError;
use ox_toolkit::records::RecordCursor;
use ox_toolkit::restore::RebuiltState;

use super::snapshots::ReplayBase;
use crate::finding::Finding;
use crate::id::Id;
use crate::report::DiagnosticReport;
use crate::target::ServerDirs;

pub(super) fn verify_tree_digests(
    server_dirs: &ServerDirs,
    base: &ReplayBase,
    report: &mut DiagnosticReport,
) -> Result<(), ToolError> {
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
    Ok(())
}
