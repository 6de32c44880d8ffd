//! Finds where a recursive deletion began.
//!
//! `deleteall` takes many transactions, and only the last one deletes the root. They are recognized
//! as consecutive deletions by one session, or by a series of short sessions, as the console uses.

use std::collections::HashMap;

use ox_proto::path::ROOT_PATH;
use ox_proto::{SessionId, Txn, Zxid};
use ox_txnlog::IoFailure;

use super::is_error_txn;
use crate::directory::DataDirListing;
use crate::operation::{flatten_operations, is_within_subtree};
use crate::records::{LogContinuity, RecordCursor};

/// The longest pause between two transactions of one deletion. It allows for a reconnection.
const MAX_PAUSE_MS: i64 = 60_000;

/// The longest pause if the next transaction comes from a new session.
const MAX_PAUSE_BETWEEN_SESSIONS_MS: i64 = 5_000;

/// The transactions that deleted a znode and its descendants.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SubtreeDeletion {
    /// The last transaction before the deletion, which is the point to restore.
    pub before: Zxid,
    pub znodes: usize,
    pub transactions: usize,
    /// The time of the last transaction, in milliseconds since the Unix epoch.
    pub time: i64,
}

/// Returns the last deletion of `root` by a client, unless its start is missing from the logs.
pub fn find_last_deletion(
    directory: &DataDirListing,
    root: &str,
) -> Result<Option<SubtreeDeletion>, IoFailure> {
    let mut found = None;
    scan_deletions(directory, root, |_, deleted, deletion| {
        if deleted.contains(&root) {
            found = deletion;
        }
    })?;
    Ok(found)
}

/// Returns the highest ancestor that was deleted together with `path` in its last deletion, and
/// the deletion of that ancestor.
pub fn find_enclosing_deletion(
    directory: &DataDirListing,
    path: &str,
) -> Result<Option<(String, SubtreeDeletion)>, IoFailure> {
    let (mut series, mut highest) = (None, None);
    scan_deletions(directory, ROOT_PATH, |zxid, deleted, deletion| {
        let start = deletion.map(|deletion| deletion.before);
        for &other in deleted {
            if other == path {
                (series, highest) = (start, None);
            } else if series.is_some() && series == start && is_within_subtree(path, other) {
                highest = Some((other.to_owned(), zxid));
            }
        }
    })?;
    let Some((ancestor, end)) = highest else {
        return Ok(None);
    };
    let mut found = None;
    scan_deletions(directory, &ancestor, |zxid, _, deletion| {
        if zxid == end {
            found = deletion;
        }
    })?;
    Ok(found.map(|deletion| (ancestor, deletion)))
}

/// Calls `visit` for each transaction that deletes znodes within `root`, with its zxid, their paths,
/// and the deletion so far if its start is known.
fn scan_deletions(
    directory: &DataDirListing,
    root: &str,
    mut visit: impl FnMut(Zxid, &[&str], Option<SubtreeDeletion>),
) -> Result<(), IoFailure> {
    let mut records = RecordCursor::starting_after(directory, None);
    let mut in_progress: HashMap<SessionId, SubtreeDeletion> = HashMap::new();
    let (mut of_closed_session, mut previous) = (None, None);
    while let Some(entry) = records.next_entry()? {
        let (header, txn) = (entry.record.header, &entry.record.txn);
        if matches!(entry.before, LogContinuity::Missing(_)) {
            in_progress.clear();
            (of_closed_session, previous) = (None, None);
        }
        let before = previous.replace(header.zxid);
        let operations = flatten_operations(txn);
        if operations.iter().any(is_error_txn) {
            continue;
        }
        let deleted = operations.iter().filter_map(|operation| match operation {
            Txn::Delete(delete) if is_within_subtree(&delete.path, root) => Some(&*delete.path),
            _ => None,
        });
        let deleted: Vec<&str> = deleted.collect();
        let own = in_progress.remove(&header.client_id);
        if deleted.is_empty() {
            if matches!(txn, Txn::CloseSession(_)) && own.is_some() {
                of_closed_session = own;
            }
            continue;
        }
        let is_within =
            |deletion: &SubtreeDeletion, ms| header.time.saturating_sub(deletion.time) <= ms;
        let continued = own.filter(|it| is_within(it, MAX_PAUSE_MS)).or_else(|| {
            let inherited = of_closed_session.take();
            inherited.filter(|it| is_within(it, MAX_PAUSE_BETWEEN_SESSIONS_MS))
        });
        let deletion = continued.map(|it| (it.before, it.znodes, it.transactions));
        let deletion = deletion.or(before.map(|before| (before, 0, 0)));
        let deletion = deletion.map(|(before, znodes, transactions)| SubtreeDeletion {
            before,
            znodes: znodes + deleted.len(),
            transactions: transactions + 1,
            time: header.time,
        });
        visit(header.zxid, &deleted, deletion);
        if !deleted.contains(&root) {
            in_progress.extend(deletion.map(|deletion| (header.client_id, deletion)));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::restore::testing::{encode_log_file, make_delete_record};

    /// Searches a log of deletions, each given as a session, a time in seconds and a path.
    fn find(deletions: &[(i64, i64, &str)]) -> Option<(i64, usize)> {
        let record = |(zxid, &(session, seconds, path)): (i64, &(i64, i64, &str))| {
            let mut record = make_delete_record(zxid, path);
            record.header.client_id = SessionId(session);
            record.header.time = seconds * 1000;
            record
        };
        let records: Vec<_> = (1..).zip(deletions).map(record).collect();
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("log.1"), encode_log_file(&records)).unwrap();
        let directory = DataDirListing::open(dir.path(), None).unwrap();
        let found = find_last_deletion(&directory, "/app").unwrap();
        found.map(|it| (it.before.0, it.znodes))
    }

    #[test]
    fn deletion_starts_at_the_first_of_a_sessions_consecutive_deletes() {
        let log = [
            (1, 0, "/other"),
            (1, 0, "/app/earlier"),
            (2, 100, "/app/lock"),
            (1, 100, "/app/a"),
            (2, 100, "/other"),
            (1, 101, "/app/b"),
            (1, 101, "/app"),
        ];
        assert_eq!(find(&log), Some((3, 3)));
        assert_eq!(find(&log[..6]), None);
    }
}
