//! Recognizes unrelated histories by their trees, and describes them so that the operator can choose one.
//!
//! Invariant: none is recommended. Neither a majority nor a higher zxid shows which one the clients
//! need, because empty members can form a new ensemble. Memory: the tree of one history at a time.

use std::collections::BTreeSet;
use std::sync::Arc;

use ox_command::text::format_count;
use ox_proto::{Stat, Zxid, path};
use ox_toolkit::time::format_local_time;
use ox_tree::DataTree;
use ox_txnlog::{DataDirs, DryRunDisk};

use super::summary::{DirectorySummary, LogComparison};
use crate::finding::{Cause, Finding};
use crate::id::Id;
use crate::recover::recovery_store_settings;
use crate::report::DiagnosticReport;

/// Returns whether two directories whose `logs` share no transaction have unrelated trees too.
///
/// The logs alone do not show that: a purge can remove the shared transactions of one ensemble's
/// members, and all evidence of a conflict between two ensembles.
pub(super) fn have_unrelated_trees(
    older: &DirectorySummary,
    newer: &DirectorySummary,
    logs: &LogComparison,
) -> bool {
    let has_conflict = logs.conflict.is_some();
    let (Some(older), Some(newer)) = (ZnodeOrigins::load(older), ZnodeOrigins::load(newer)) else {
        return has_conflict;
    };
    // A member that merely lags has each surviving znode that was created before its last transaction.
    let lacks_early_znode = newer.last >= older.last
        && newer
            .created
            .first()
            .is_some_and(|&(czxid, _)| czxid <= older.last);
    let has_unknown_writes = logs.overlaps && !older.created.is_empty();
    older.created.is_disjoint(&newer.created)
        && (has_conflict || lacks_early_znode || has_unknown_writes)
}

/// Identifies the transactions that created the persistent znodes of a tree.
struct ZnodeOrigins {
    /// The zxid and the time of each creation.
    created: BTreeSet<(Zxid, i64)>,
    /// The last zxid of the tree.
    last: Zxid,
}

impl ZnodeOrigins {
    fn load(summary: &DirectorySummary) -> Option<Self> {
        let tree = load_tree(summary)?;
        // Members of Apache ZooKeeper can disagree about ephemeral znodes.
        let persistent = iter_created_znodes(&tree).filter(|stat| stat.ephemeral_owner == 0);
        Some(Self {
            created: persistent
                .map(|stat| (Zxid(stat.czxid), stat.ctime))
                .collect(),
            last: tree.last_zxid(),
        })
    }
}

/// Reports each history, given as its directories with the most recent one first.
pub(super) fn report_histories(
    histories: &[Vec<&DirectorySummary>],
    report: &mut DiagnosticReport,
) {
    for (number, directories) in (1..).zip(histories) {
        let newest = directories[0];
        let places = Vec::from_iter(directories.iter().map(|one| one.place.to_string()));
        let last = newest.last.map_or(Zxid::ZERO, |(zxid, _)| zxid);
        let content = describe_content(newest);
        let what = format!(
            "History {number} of {} is in {}: {}, up to zxid {last}, cluster ID {}. To keep it, stop \
             all members and run: {} ; then run 'oxkeeper repair-from-peers zoo.cfg' on the others, \
             and start that member first",
            histories.len(),
            places.join(" and "),
            content.as_deref().unwrap_or("its tree cannot be loaded"),
            newest.metadata.lineage.cluster,
            newest.recover
        );
        let found = Finding::new_problem(Id::Id1, what).with_cause(Cause::UnrelatedHistories);
        let found = found.with_path(&newest.place.data_dir).with_zxid(last);
        report.findings.push(found);
    }
}

/// Returns the number of znodes, and the time from the oldest one's creation to the last transaction.
fn describe_content(summary: &DirectorySummary) -> Option<String> {
    let tree = load_tree(summary)?;
    let mut span = summary
        .last
        .and_then(|(_, time)| time)
        .map(|time| (time, time));
    for stat in iter_created_znodes(&tree) {
        let (first, last) = span.unwrap_or((stat.ctime, stat.mtime));
        span = Some((first.min(stat.ctime), last.max(stat.mtime)));
    }
    let znodes = format_count(tree.node_count(), "znode");
    Some(match span {
        Some((first, last)) => {
            let (first, last) = (format_local_time(first), format_local_time(last));
            format!("{znodes}, written from {first} to {last}")
        }
        None => znodes.to_string(),
    })
}

fn load_tree(summary: &DirectorySummary) -> Option<DataTree> {
    let (data, logs) = (&summary.place.data_dir, &summary.place.data_log_dir);
    let dirs = DataDirs::open_on_disk(Arc::new(DryRunDisk), data, logs, false).ok()?;
    let loaded = ox_store::load_database(&dirs, &recovery_store_settings(0, 0)).ok()?;
    Some(loaded.state.tree)
}

/// Returns the stat of each znode, except for the built-in ones, which no transaction has created.
fn iter_created_znodes(tree: &DataTree) -> impl Iterator<Item = Stat> {
    let mut pending = vec![path::ROOT_PATH.to_owned()];
    let stats = std::iter::from_fn(move || {
        let path = pending.pop()?;
        let node = tree.get_node(&path)?;
        pending.extend(node.child_names().map(|name| path::join_child(&path, name)));
        Some(node.stat())
    });
    stats.filter(|stat| stat.czxid > 0)
}

#[cfg(test)]
mod tests;
