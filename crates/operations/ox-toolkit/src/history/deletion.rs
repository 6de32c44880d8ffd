//! Finds the recursive deletion that removed a znode.
//!
//! `deleteall` takes many transactions, and only the last one deletes the root. They are recognized
//! as a run of deletions by one session, or by a series of short sessions, as the console uses. On
//! a subtree that is in use, a run can fail with `NotEmpty`, and is then retried.
//!
//! Invariant: within the subtree and the range, each transaction of the selected sessions deletes a
//! znode. Ephemeral znodes are ignored, because an undo skips them.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use ox_proto::path::{ROOT_PATH, parent_path};
use ox_proto::{ErrorCode, SessionId, Txn, TxnHeader, Zxid};
use ox_txnlog::IoFailure;

use super::{ChangeKind, list_changes};
use crate::directory::DataDirListing;
use crate::filter::ZxidRange;
use crate::operation::{flatten_operations, is_within_subtree};
use crate::records::{LogContinuity, RecordCursor, RecordEntry};

/// The longest pause between two transactions of one run. It allows for a reconnection.
const MAX_PAUSE_MS: i64 = 60_000;

/// The longest pause if the next transaction comes from a new session.
const MAX_PAUSE_BETWEEN_SESSIONS_MS: i64 = 5_000;

/// The longest time between a failed run and its retry.
const MAX_PAUSE_BEFORE_RETRY_MS: i64 = 3_600_000;

/// The transactions that deleted a znode and its descendants.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SubtreeDeletion {
    pub subtree: String,
    pub range: ZxidRange,
    pub sessions: BTreeSet<SessionId>,
    /// The header of the transaction that deleted the root.
    pub last: TxnHeader,
    pub counts: DeletionCounts,
}

/// The changes within the subtree of a [`SubtreeDeletion`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DeletionCounts {
    pub znodes: usize,
    pub transactions: usize,
    /// The creations and overwrites that these transactions also contain.
    pub writes: usize,
    /// The deletions by clients in all other transactions.
    pub omitted: usize,
    /// Whether records are missing so shortly before the range that the deletion may have begun there.
    pub may_be_incomplete: bool,
}

/// Returns the largest recursive deletion that includes the deletion of `path` by the transaction
/// `deleted_by`. Other deletions are counted from the time `since`.
pub fn find_enclosing_deletion(
    directory: &DataDirListing,
    path: &str,
    deleted_by: (Zxid, SessionId),
    since: Option<i64>,
) -> Result<Option<SubtreeDeletion>, IoFailure> {
    let (zxid, session) = deleted_by;
    let roots = std::iter::successors(Some(path), |path| Some(parent_path(path)));
    let roots = roots.take_while(|root| *root != ROOT_PATH);
    let mut searches: Vec<_> = roots.map(Search::new).collect();
    let mut found: Option<SubtreeDeletion> = None;
    let mut records = RecordCursor::starting_after(directory, None);
    while !searches.is_empty()
        && let Some(entry) = records.next_entry()?
    {
        // The searches are ordered from the deepest root to the highest.
        searches.retain_mut(|search| match search.on_entry(&entry) {
            Some(deletion) if deletion.range.last >= zxid => {
                if deletion.range.first <= zxid && deletion.sessions.contains(&session) {
                    found = Some(deletion);
                }
                false
            }
            _ => true,
        });
    }
    if let Some(deletion) = &mut found {
        deletion.counts = count_changes(directory, deletion, since)?;
    }
    Ok(found)
}

fn count_changes(
    directory: &DataDirListing,
    deletion: &SubtreeDeletion,
    since: Option<i64>,
) -> Result<DeletionCounts, IoFailure> {
    let mut counts = DeletionCounts::default();
    let mut subtree = Subtree::new(&deletion.subtree);
    let mut records = RecordCursor::starting_after(directory, None);
    let mut follows_purge = !directory.starts_at_first_txn();
    let mut gap_time = None;
    while let Some(entry) = records.next_entry()? {
        let (header, effect) = (entry.record.header, subtree.apply(&entry));
        if std::mem::take(&mut follows_purge) || matches!(entry.before, LogContinuity::Missing(_)) {
            gap_time = Some(header.time);
        }
        if header.zxid == deletion.range.first {
            counts.may_be_incomplete =
                gap_time.is_some_and(|time| header.time.saturating_sub(time) <= MAX_PAUSE_MS);
        }
        if deletion.range.contains(header.zxid) && deletion.sessions.contains(&header.client_id) {
            counts.znodes += effect.deletions;
            counts.transactions += usize::from(effect.deletions > 0);
            counts.writes += effect.writes;
        } else if since.is_none_or(|since| header.time >= since) {
            counts.omitted += effect.deletions;
        }
    }
    Ok(counts)
}

/// What a client's transaction does to the znodes of a subtree that are not ephemeral.
#[derive(Default)]
struct Effect {
    deletions: usize,
    writes: usize,
    deletes_root: bool,
}

struct Subtree<'a> {
    root: &'a str,
    ephemerals: HashSet<String>,
}

impl<'a> Subtree<'a> {
    fn new(root: &'a str) -> Self {
        Self {
            root,
            ephemerals: HashSet::new(),
        }
    }

    fn apply(&mut self, entry: &RecordEntry) -> Effect {
        if entry.before != LogContinuity::Contiguous {
            self.ephemerals.clear();
        }
        if let Txn::CloseSession(close) = &entry.record.txn {
            for path in close.paths_to_delete.iter().flatten() {
                self.ephemerals.remove(path);
            }
        }
        let mut effect = Effect::default();
        for change in list_changes(&entry.record) {
            if !is_within_subtree(change.path, self.root) {
                continue;
            }
            match change.kind {
                ChangeKind::Created if change.creates_ephemeral => {
                    self.ephemerals.insert(change.path.to_owned());
                }
                ChangeKind::Created => {
                    self.ephemerals.remove(change.path);
                    effect.writes += 1;
                }
                ChangeKind::Deleted if self.ephemerals.remove(change.path) => {}
                ChangeKind::Deleted => {
                    effect.deletions += 1;
                    effect.deletes_root |= change.path == self.root;
                }
                _ => effect.writes += usize::from(!self.ephemerals.contains(change.path)),
            }
        }
        effect
    }
}

/// Consecutive deletions within a subtree.
#[derive(Clone)]
struct Run {
    first: Zxid,
    /// The time of the last deletion.
    time: i64,
    sessions: Vec<SessionId>,
    znodes: usize,
    /// The last transaction in which one of the sessions wrote to the subtree, but deleted nothing.
    last_write: Zxid,
}

impl Run {
    fn is_recent(&self, time: i64, max_pause_ms: i64) -> bool {
        time.saturating_sub(self.time) <= max_pause_ms
    }

    /// Adds another run, unless the combined range would include a write.
    fn join(&mut self, other: &Self) {
        let first = self.first.min(other.first);
        let last_write = self.last_write.max(other.last_write);
        if first > last_write {
            self.first = first;
            self.last_write = last_write;
            self.sessions.extend(&other.sessions);
            self.znodes += other.znodes;
        }
    }
}

/// Follows the runs of deletions within one subtree.
struct Search<'a> {
    subtree: Subtree<'a>,
    last_writes: HashMap<SessionId, Zxid>,
    open: HashMap<SessionId, Run>,
    /// The run of the session that closed last, which another session may continue.
    closed: Option<Run>,
    /// The runs that ended with `NotEmpty`, by their first zxid.
    failed: BTreeMap<Zxid, Run>,
}

impl<'a> Search<'a> {
    fn new(root: &'a str) -> Self {
        Self {
            subtree: Subtree::new(root),
            last_writes: HashMap::new(),
            open: HashMap::new(),
            closed: None,
            failed: BTreeMap::new(),
        }
    }

    /// Returns the deletion that this transaction completes, without its counts.
    fn on_entry(&mut self, entry: &RecordEntry) -> Option<SubtreeDeletion> {
        let (header, txn) = (&entry.record.header, &entry.record.txn);
        let session = header.client_id;
        let effect = self.subtree.apply(entry);
        if effect.deletions > 0 {
            let mut run = self.continue_run(header);
            if effect.deletes_root {
                return Some(self.complete(run, header));
            }
            run.znodes += effect.deletions;
            self.open.insert(session, run);
        } else if effect.writes > 0 {
            self.last_writes.insert(session, header.zxid);
            self.open.remove(&session);
            self.failed
                .retain(|_, run| !run.sessions.contains(&session));
        } else if matches!(txn, Txn::CloseSession(_)) {
            self.last_writes.remove(&session);
            self.closed = self.open.remove(&session).or(self.closed.take());
        } else if flatten_operations(txn).iter().any(is_not_empty_error)
            && let Some(run) = self.open.get(&session)
            && run.is_recent(header.time, MAX_PAUSE_MS)
            // A client may delete its own znode, and then try to delete the parent.
            && run.znodes > 1
        {
            self.failed
                .retain(|_, run| run.is_recent(header.time, MAX_PAUSE_BEFORE_RETRY_MS));
            self.failed.insert(run.first, run.clone());
        }
        None
    }

    fn continue_run(&mut self, header: &TxnHeader) -> Run {
        let (session, time) = (header.client_id, header.time);
        let own = self.open.remove(&session);
        if let Some(run) = own.filter(|run| run.is_recent(time, MAX_PAUSE_MS)) {
            self.failed.remove(&run.first);
            return Run { time, ..run };
        }
        let mut run = Run {
            first: header.zxid,
            time,
            sessions: vec![session],
            znodes: 0,
            last_write: *self.last_writes.get(&session).unwrap_or(&Zxid::ZERO),
        };
        if let Some(closed) = &self.closed
            && closed.is_recent(time, MAX_PAUSE_BETWEEN_SESSIONS_MS)
        {
            run.join(closed);
        }
        run
    }

    fn complete(&mut self, mut run: Run, header: &TxnHeader) -> SubtreeDeletion {
        self.open.clear();
        self.closed = None;
        for failed in std::mem::take(&mut self.failed).values().rev() {
            if failed.is_recent(header.time, MAX_PAUSE_BEFORE_RETRY_MS) {
                run.join(failed);
            }
        }
        SubtreeDeletion {
            subtree: self.subtree.root.to_owned(),
            range: ZxidRange {
                first: run.first,
                last: header.zxid,
            },
            sessions: run.sessions.into_iter().collect(),
            last: *header,
            counts: DeletionCounts::default(),
        }
    }
}

fn is_not_empty_error(txn: &Txn) -> bool {
    matches!(txn, Txn::Error(error) if ErrorCode::from_code(error.err) == Some(ErrorCode::NotEmpty))
}

#[cfg(test)]
mod tests;
