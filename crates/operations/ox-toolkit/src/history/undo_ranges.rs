//! Finds the zxid ranges that select given changes for `restore --undo`, and no others.
//!
//! Invariant: within the subtree, the ranges contain no creation and no unwanted change by the
//! selected sessions. Changes to ephemeral znodes are ignored, because an undo skips them.

use std::collections::{BTreeSet, HashSet, VecDeque};
use std::ops::RangeInclusive;

use ox_proto::path::ZOOKEEPER_PATH;
use ox_proto::{SessionId, Txn, TxnHeader, Zxid};
use ox_txnlog::IoFailure;

use super::{ChangeKind, is_error_txn};
use crate::directory::DataDirListing;
use crate::operation::{flatten_operations, is_within_subtree};
use crate::records::RecordCursor;
use crate::restore::ZxidRange;

/// The maximum number of ranges in one command.
const MAX_RANGES: usize = 100;

/// The maximum number of other deleted subtrees that are remembered.
const MAX_OTHER_SUBTREES: usize = 1000;

/// Decides whether a change to a path should be undone.
pub type ChangeFilter<'a> = Box<dyn Fn(&TxnHeader, ChangeKind, &str) -> bool + 'a>;

/// A search for the ranges of one command.
pub struct RangeSearch<'a> {
    pub subtree: String,
    pub sessions: BTreeSet<SessionId>,
    is_wanted: ChangeFilter<'a>,
    /// The times at which the sessions' deletions outside the subtree are of interest.
    pub related_times: Option<RangeInclusive<i64>>,
    /// The last ranges, oldest first.
    pub ranges: VecDeque<ZxidRange>,
    /// The number of wanted transactions that the ranges lack, because they also make an unwanted
    /// change, or because there are too many ranges.
    pub omitted: usize,
    /// Whether another session has changed the subtree within a range.
    pub has_other_sessions: bool,
    /// The roots of the other subtrees that the sessions have deleted.
    pub other_subtrees: BTreeSet<String>,
    /// The number of wanted transactions in each range.
    sizes: VecDeque<usize>,
    /// Whether the last range can be extended, and whether another session has written since its end.
    open_range: Option<bool>,
}

impl<'a> RangeSearch<'a> {
    pub fn new(subtree: &str, sessions: BTreeSet<SessionId>, is_wanted: ChangeFilter<'a>) -> Self {
        Self {
            subtree: subtree.to_owned(),
            sessions,
            is_wanted,
            related_times: None,
            ranges: VecDeque::new(),
            omitted: 0,
            has_other_sessions: false,
            other_subtrees: BTreeSet::new(),
            sizes: VecDeque::new(),
            open_range: None,
        }
    }

    /// Returns the number of wanted transactions in the ranges.
    pub fn transaction_count(&self) -> usize {
        self.sizes.iter().sum()
    }

    fn on_transaction(&mut self, header: &TxnHeader, changes: &[(ChangeKind, &str)]) {
        let is_selected = self.sessions.contains(&header.client_id);
        let (mut has_wanted, mut has_unwanted) = (false, false);
        for &(kind, path) in changes {
            if !is_within_subtree(path, &self.subtree) {
                if is_selected && kind == ChangeKind::Deleted {
                    self.on_other_deletion(header.time, path);
                }
            } else if !is_selected {
                self.open_range = self.open_range.map(|_| true);
            } else if kind != ChangeKind::Created && (self.is_wanted)(header, kind, path) {
                has_wanted = true;
            } else {
                has_unwanted = true;
            }
        }
        if has_unwanted {
            self.open_range = None;
            self.omitted += usize::from(has_wanted);
        } else if has_wanted {
            self.add(header.zxid);
        }
    }

    fn add(&mut self, zxid: Zxid) {
        let last = self.ranges.back_mut().zip(self.sizes.back_mut());
        if let Some((has_other_sessions, (range, size))) = self.open_range.zip(last) {
            self.has_other_sessions |= has_other_sessions;
            range.last = zxid;
            *size += 1;
        } else {
            if self.ranges.len() == MAX_RANGES {
                self.ranges.pop_front();
                self.omitted += self.sizes.pop_front().unwrap_or(0);
            }
            self.ranges.push_back(ZxidRange {
                first: zxid,
                last: zxid,
            });
            self.sizes.push_back(1);
        }
        self.open_range = Some(false);
    }

    fn on_other_deletion(&mut self, time: i64, path: &str) {
        let is_related = |times: &RangeInclusive<i64>| times.contains(&time);
        if !self.related_times.as_ref().is_some_and(is_related)
            || is_within_subtree(&self.subtree, path)
        {
            return;
        }
        // '0' is the character after '/'.
        let descendants = format!("{path}/")..format!("{path}0");
        let descendants: Vec<_> = self.other_subtrees.range(descendants).cloned().collect();
        for descendant in descendants {
            self.other_subtrees.remove(&descendant);
        }
        if self.other_subtrees.len() < MAX_OTHER_SUBTREES {
            self.other_subtrees.insert(path.to_owned());
        }
    }
}

/// Completes all searches in one pass over the logs.
pub fn find_undo_ranges(
    directory: &DataDirListing,
    searches: &mut [RangeSearch<'_>],
) -> Result<(), IoFailure> {
    if searches.is_empty() {
        return Ok(());
    }
    let mut ephemerals = HashSet::new();
    let mut records = RecordCursor::starting_after(directory, None);
    while let Some(entry) = records.next_entry()? {
        let operations = flatten_operations(&entry.record.txn);
        if operations.iter().any(is_error_txn) {
            continue;
        }
        let changes = operations.iter();
        let changes = changes.filter_map(|operation| classify(operation, &mut ephemerals));
        let changes: Vec<_> = changes.collect();
        for search in &mut *searches {
            search.on_transaction(&entry.record.header, &changes);
        }
    }
    Ok(())
}

/// Returns the change that an operation makes, if an undo could revert it. Keeps the paths of the
/// `ephemerals` up to date.
fn classify<'a>(
    operation: &'a Txn,
    ephemerals: &mut HashSet<String>,
) -> Option<(ChangeKind, &'a str)> {
    if let Txn::CloseSession(close) = operation {
        for path in close.paths_to_delete.iter().flatten() {
            ephemerals.remove(path);
        }
    }
    let path = operation.path()?;
    let kind = match operation {
        Txn::Create(create) | Txn::Create2(create) if create.ephemeral => {
            ephemerals.insert(path.to_owned());
            return None;
        }
        Txn::Create(_) | Txn::Create2(_) | Txn::CreateContainer(_) | Txn::CreateTtl(_) => {
            ephemerals.remove(path);
            ChangeKind::Created
        }
        Txn::Delete(_) if ephemerals.remove(path) => return None,
        _ if ephemerals.contains(path) => return None,
        Txn::Delete(_) => ChangeKind::Deleted,
        Txn::SetData(_) => ChangeKind::DataSet,
        Txn::SetAcl(_) => ChangeKind::AclSet,
        _ => return None,
    };
    (!is_within_subtree(path, ZOOKEEPER_PATH)).then_some((kind, path))
}
