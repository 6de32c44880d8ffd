//! Finds the snapshot that a server would start from, and reports unreadable snapshots.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::PathBuf;

use ox_proto::Zxid;
use ox_toolkit::snapshot::{SnapshotItem, SnapshotItemParser, list_snapshot_files};
use ox_txnlog::{
    CallerError, DataDirs, IoFailure, LoadOptions, SnapshotDigest, SnapshotError, SnapshotFile,
    SnapshotTail, load_newest_snapshot, load_snapshot,
};

use super::tree::TreeChecker;
use crate::finding::{Finding, Severity};
use crate::id::Id;
use crate::report::DiagnosticReport;
use crate::startup_errors;

/// The state from which log replay starts.
#[derive(Debug, Default)]
pub(super) struct ReplayBase {
    /// The newest readable snapshot, if any.
    pub(super) newest: Option<SnapshotFile>,
    /// Whether replay can start, from a snapshot or from an empty tree.
    pub(super) is_usable: bool,
    /// The first zxid at which the tree is consistent when the log is replayed on top of the newest
    /// readable snapshot.
    pub(super) complete: Zxid,
    /// The last zxid that a fuzzy snapshot partly includes, if the logs lack that record.
    pub(super) unlogged_end: Option<Zxid>,
    /// The tree digests stored in the snapshots, by zxid.
    pub(super) digests: BTreeMap<Zxid, i64>,
    /// The nearly exhausted sequence counters in the newest readable snapshot, by path.
    pub(super) counters: BTreeMap<String, i32>,
    /// The I/O errors of the snapshots that could not be read, by path.
    pub(super) read_errors: BTreeMap<PathBuf, String>,
}

impl ReplayBase {
    pub(super) fn zxid(&self) -> Zxid {
        self.newest.as_ref().map_or(Zxid::ZERO, |file| file.zxid)
    }

    /// Updates the findings about unusable snapshots that are newer than `last`, the end of the logs.
    /// Returns whether one of them had an I/O error, in which case the last zxid is unknown.
    pub(super) fn escalate_snapshots_beyond_logs(
        &self,
        dirs: &DataDirs,
        last: Zxid,
        findings: &mut [Finding],
    ) -> bool {
        let mut is_unreadable = false;
        for finding in findings.iter_mut().filter(|it| it.zxid > Some(last)) {
            let Some(path) = &finding.path else { continue };
            if let Some(error) = self.read_errors.get(path) {
                finding.severity = Severity::Problem;
                finding.what = format!("{error}, and the logs end before this snapshot, at {last}");
                *finding = finding.clone().into_fatal();
                if matches!(finding.id, Id::Dir2 | Id::Fd1) {
                    finding.what += ", unless it runs with different permissions or limits";
                }
                is_unreadable = true;
            } else if finding.id == Id::Log4 && path.starts_with(&dirs.snap) {
                finding.severity = Severity::Problem;
                finding.what +=
                    &format!(", and the logs end at {last}, so later writes are missing");
            }
        }
        is_unreadable
    }

    fn record_digest(&mut self, tail: &SnapshotTail) {
        if let Some(digest) = tail
            .digest
            .filter(|digest| {
                digest.version == SnapshotDigest::CURRENT_VERSION && digest.zxid != Zxid::ZERO
            })
            // A server with digests disabled writes 0.
            .filter(|digest| digest.digest != 0)
        {
            self.digests.insert(digest.zxid, digest.digest);
        }
    }
}

pub(super) fn check_snapshots(
    dirs: &DataDirs,
    report: &mut DiagnosticReport,
) -> Result<ReplayBase, IoFailure> {
    let mut base = ReplayBase::default();
    let loaded = load_newest_snapshot(dirs, LoadOptions::default(), || {
        SnapshotItemParser::new(TreeChecker::default())
    });
    match loaded {
        Ok(Some(mut loaded)) => {
            base.counters = std::mem::take(&mut loaded.sink.sink.counters);
            base.record_digest(&loaded.tail);
            // The server falls back to an older snapshot in that case.
            if ox_txnlog::snapshots_ahead_of_copied_logs(dirs)?.is_empty() {
                base.unlogged_end = loaded.unlogged_end;
            }
            base.complete = first_consistent_zxid(loaded.file.zxid, &loaded.tail);
            loaded
                .sink
                .sink
                .report_findings(&loaded.file, &loaded.tail, report);
            base.newest = Some(loaded.file);
            base.is_usable = true;
        }
        Ok(None) => base.is_usable = true,
        Err(SnapshotError::Io(failure)) => return Err(failure),
        Err(error) => {
            let found =
                Finding::new_problem(startup_errors::snapshot_fault_id(&error), error.to_string());
            let mut found = found.with_path(&dirs.snap).into_fatal();
            if let SnapshotError::LogsWithoutSnapshot { .. } = error {
                found.what += " unless snapshot.trust.empty is true";
            }
            report.findings.push(found);
            return Ok(base);
        }
    }
    let newest = base.newest.as_ref().map(|file| file.path.clone());
    let Ok((_, files)) = list_snapshot_files(&dirs.snap) else {
        return Ok(base);
    };
    for file in files
        .iter()
        .filter(|file| Some(&file.path) != newest.as_ref())
    {
        match load_snapshot(
            dirs.disk(),
            file,
            &mut SnapshotItemParser::new(ignore_snapshot_item),
        ) {
            Ok(tail) => base.record_digest(&tail),
            // The snapshot may have been purged in the meantime.
            Err(_)
                if file
                    .path
                    .symlink_metadata()
                    .is_err_and(|it| it.kind() == ErrorKind::NotFound) => {}
            Err(error) => {
                if ox_store::is_os_error(&error) {
                    base.read_errors
                        .insert(file.path.clone(), error.to_string());
                }
                let from = newest.iter().map(|path| path.display().to_string());
                let from: String = from.collect();
                let what = format!("{error}. The server will start from {from}");
                let found = Finding::new_warning(startup_errors::snapshot_fault_id(&error), what);
                report
                    .findings
                    .push(found.with_path(&file.path).with_zxid(file.zxid));
            }
        }
    }
    Ok(base)
}

fn ignore_snapshot_item(_: SnapshotItem<'_>) -> Result<(), CallerError> {
    Ok(())
}

/// Returns the first zxid at which the tree is consistent when the log is replayed on top of a
/// fuzzy snapshot.
fn first_consistent_zxid(zxid: Zxid, tail: &SnapshotTail) -> Zxid {
    let digest = tail.digest.map(|digest| digest.zxid);
    zxid.max(tail.last_zxid.unwrap_or(zxid))
        .max(digest.unwrap_or(zxid))
}
