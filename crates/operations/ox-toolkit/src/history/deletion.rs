//! Finds where a recursive deletion began.
//!
//! `deleteall` takes many transactions, and only the last one deletes the root. They are recognized
//! as consecutive deletions by one session, or by a series of short sessions, as the console uses.
//! On a subtree that is in use, it can fail with `NotEmpty`, and is then repeated.

use std::collections::{BTreeMap, HashMap};

use ox_proto::path::{ROOT_PATH, parent_path};
use ox_proto::{ErrorCode, SessionId, Txn, Zxid};
use ox_txnlog::IoFailure;

use super::is_error_txn;
use crate::directory::DataDirListing;
use crate::operation::{flatten_operations, is_within_subtree};
use crate::records::{LogContinuity, RecordCursor};

/// The longest pause between two transactions of one deletion. It allows for a reconnection.
const MAX_PAUSE_MS: i64 = 60_000;

/// The longest pause if the next transaction comes from a new session.
const MAX_PAUSE_BETWEEN_SESSIONS_MS: i64 = 5_000;

/// The longest time between two deletions that count as repetitions.
pub const MAX_PAUSE_BETWEEN_ATTEMPTS_MS: i64 = 3_600_000;

/// The transactions that deleted a znode and its descendants.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SubtreeDeletion {
    /// The last transaction before the deletion.
    pub before: Zxid,
    /// The last transaction that deleted a znode.
    pub last: Zxid,
    /// The time of the first transaction, in milliseconds since the Unix epoch.
    pub start_time: i64,
    /// The root of the smallest subtree that contains all deleted znodes.
    pub subtree: String,
    pub znodes: usize,
    pub transactions: usize,
    /// The time of the last transaction, in milliseconds since the Unix epoch.
    pub time: i64,
    /// The session of the last transaction.
    pub session: SessionId,
    /// Whether the deletion ended with a `NotEmpty` error.
    pub has_failed: bool,
}

/// The last deletion of a subtree, with those that it repeats.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RepeatedDeletions {
    /// The deletions that removed the root or failed, oldest first. There is at least one.
    pub attempts: Vec<SubtreeDeletion>,
    /// An earlier deletion that removed more znodes than all attempts. The log does not distinguish an
    /// interrupted `deleteall` from ordinary work, such as consuming a queue.
    pub larger: Option<SubtreeDeletion>,
}

/// Returns the last deletions of `root` by clients, unless their start is missing from the logs.
pub fn find_last_deletions(
    directory: &DataDirListing,
    root: &str,
) -> Result<Option<RepeatedDeletions>, IoFailure> {
    find_deletions_until(directory, root, Zxid(i64::MAX))
}

fn find_deletions_until(
    directory: &DataDirListing,
    root: &str,
    end: Zxid,
) -> Result<Option<RepeatedDeletions>, IoFailure> {
    let mut by_start = BTreeMap::new();
    let (mut largest, mut largest_before_attempt) = (None::<SubtreeDeletion>, None);
    scan_deletions(directory, root, |zxid, deleted, deletion| match deletion {
        _ if zxid > end => {}
        None if deleted.contains(&root) => by_start.clear(),
        None => {}
        Some(deletion) => {
            if largest
                .as_ref()
                .is_none_or(|largest| largest.znodes <= deletion.znodes)
            {
                largest = Some(deletion.clone());
            }
            // A lock recipe may delete its own znode, and then try to delete the parent.
            if deleted.contains(&root) || deletion.has_failed && deletion.znodes > 1 {
                by_start.insert(deletion.before, deletion.clone());
                largest_before_attempt.clone_from(&largest);
            } else {
                by_start.remove(&deletion.before);
            }
        }
    })?;
    let all = Vec::from_iter(by_start.into_values());
    let mut groups = all.chunk_by(|earlier, later| {
        later.time.saturating_sub(earlier.time) <= MAX_PAUSE_BETWEEN_ATTEMPTS_MS
    });
    Ok(groups.next_back().map(|attempts| {
        let znodes: usize = attempts.iter().map(|attempt| attempt.znodes).sum();
        RepeatedDeletions {
            attempts: attempts.to_vec(),
            larger: largest_before_attempt.filter(|largest| largest.znodes > znodes),
        }
    }))
}

/// Returns the highest ancestor that the last deletion of `path` removed or failed to remove, and
/// the deletions of that ancestor until then.
pub fn find_enclosing_deletion(
    directory: &DataDirListing,
    path: &str,
) -> Result<Option<(String, RepeatedDeletions)>, IoFailure> {
    let (mut series, mut highest) = (None, None);
    scan_deletions(directory, ROOT_PATH, |zxid, deleted, deletion| {
        let start = deletion.map(|deletion| deletion.before);
        if let Some(failed) = deletion.filter(|deletion| deletion.has_failed && series == start)
            && ![path, ROOT_PATH].contains(&failed.subtree.as_str())
        {
            highest = Some((failed.subtree.clone(), zxid));
        }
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
    let found = find_deletions_until(directory, &ancestor, end)?;
    Ok(found.map(|deletion| (ancestor, deletion)))
}

/// Returns the transactions of `deletions`, which were found within `root`, each with its session.
pub fn list_deletion_transactions(
    directory: &DataDirListing,
    root: &str,
    deletions: &[&SubtreeDeletion],
) -> Result<BTreeMap<Zxid, SessionId>, IoFailure> {
    let ends: HashMap<_, _> = deletions
        .iter()
        .map(|deletion| (deletion.before, deletion.last))
        .collect();
    let mut transactions = BTreeMap::new();
    scan_deletions(directory, root, |zxid, deleted, deletion| {
        if let Some(deletion) = deletion.filter(|_| !deleted.is_empty())
            && ends.get(&deletion.before).is_some_and(|end| zxid <= *end)
        {
            transactions.insert(zxid, deletion.session);
        }
    })?;
    Ok(transactions)
}

/// Calls `visit` for each transaction that deletes znodes within `root`, with its zxid, their paths,
/// and the deletion so far if its start is known. A failure is visited without paths.
fn scan_deletions(
    directory: &DataDirListing,
    root: &str,
    mut visit: impl FnMut(Zxid, &[&str], Option<&SubtreeDeletion>),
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
            if operations.iter().any(is_not_empty_error)
                && let Some(deletion) = in_progress.get(&header.client_id)
                && header.time.saturating_sub(deletion.time) <= MAX_PAUSE_MS
            {
                let failed = SubtreeDeletion {
                    has_failed: true,
                    ..deletion.clone()
                };
                visit(header.zxid, &[], Some(&failed));
            }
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
        let first = continued
            .as_ref()
            .map_or(deleted[0], |earlier| earlier.subtree.as_str());
        let subtree = common_ancestor(first, &deleted).to_owned();
        let deletion = continued.map(|it| (it.before, it.start_time, it.znodes, it.transactions));
        let deletion = deletion.or(before.map(|before| (before, header.time, 0, 0)));
        let deletion = deletion.map(
            |(before, start_time, znodes, transactions)| SubtreeDeletion {
                before,
                last: header.zxid,
                start_time,
                subtree,
                znodes: znodes + deleted.len(),
                transactions: transactions + 1,
                time: header.time,
                session: header.client_id,
                has_failed: false,
            },
        );
        visit(header.zxid, &deleted, deletion.as_ref());
        if !deleted.contains(&root) {
            in_progress.extend(deletion.map(|deletion| (header.client_id, deletion)));
        }
    }
    Ok(())
}

/// Returns the root of the smallest subtree that contains `first` and all `others`.
fn common_ancestor<'a>(first: &'a str, others: &[&str]) -> &'a str {
    let mut ancestor = first;
    for other in others {
        while ancestor != ROOT_PATH && !is_within_subtree(other, ancestor) {
            ancestor = parent_path(ancestor);
        }
    }
    ancestor
}

fn is_not_empty_error(txn: &Txn) -> bool {
    matches!(txn, Txn::Error(error) if ErrorCode::from_code(error.err) == Some(ErrorCode::NotEmpty))
}

#[cfg(test)]
mod tests {
    use ox_proto::{ErrorTxn, OpCode};

    use super::*;
    use crate::restore::testing::{encode_log_file, make_delete_record};

    /// Replaces the path of a deletion that fails.
    const NOT_EMPTY: &str = "/not-empty";

    /// Searches a log of deletions, each given as a session, a time in seconds and a path.
    fn search(deletions: &[(i64, i64, &str)]) -> Option<RepeatedDeletions> {
        let record = |(zxid, &(session, seconds, path)): (i64, &(i64, i64, &str))| {
            let mut record = make_delete_record(zxid, path);
            if path == NOT_EMPTY {
                record.header.op = OpCode::Error;
                record.txn = Txn::Error(ErrorTxn { err: -111 });
            }
            record.header.client_id = SessionId(session);
            record.header.time = seconds * 1000;
            record
        };
        let records: Vec<_> = (1..).zip(deletions).map(record).collect();
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("log.1"), encode_log_file(&records)).unwrap();
        let directory = DataDirListing::open(dir.path(), None).unwrap();
        find_last_deletions(&directory, "/app").unwrap()
    }

    /// Returns the restore point and the size of each attempt.
    fn find(deletions: &[(i64, i64, &str)]) -> Vec<(i64, usize)> {
        let attempts = search(deletions)
            .into_iter()
            .flat_map(|found| found.attempts);
        attempts
            .map(|attempt| (attempt.before.0, attempt.znodes))
            .collect()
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
        assert_eq!(find(&log), [(3, 3)]);
        assert_eq!(find(&log[..6]), []);
    }

    #[test]
    fn failed_and_repeated_deletions_are_listed() {
        let log = [
            (1, 0, "/other"),
            (1, 0, "/app/a"),
            (1, 0, "/app/b"),
            (1, 0, NOT_EMPTY),
            (2, 300, "/app"),
            (3, 600, "/app"),
            (4, 90_000, "/app"),
        ];
        assert_eq!(find(&log[..4]), [(1, 2)]);
        assert_eq!(find(&log[..6]), [(1, 2), (4, 1), (5, 1)]);
        assert_eq!(search(&log[..6]).unwrap().larger, None);
        assert_eq!(find(&log), [(6, 1)]);
    }

    #[test]
    fn ordinary_deletions_are_not_attempts() {
        let log = [
            (1, 0, "/other"),
            (1, 0, "/app/lock/1"),
            (1, 0, NOT_EMPTY),
            (2, 0, "/app/a/1"),
            (2, 0, "/app/a"),
            (2, 0, NOT_EMPTY),
            (2, 0, "/app/b/1"),
            (3, 9, "/app"),
        ];
        assert_eq!(find(&log), [(7, 1)]);
        assert_eq!(search(&log).unwrap().larger.unwrap().before, Zxid(3));
    }
}
