//! Logs a warning before a znode's sequence counter is exhausted.

use ox_proto::{Txn, path};
use ox_tree::{DataTree, SEQUENCE_WARNING_THRESHOLD};

/// The number of creates between repeated warnings that a znode is running out of sequence numbers.
/// This results in 32 warnings in total.
const CREATES_PER_WARNING: i32 = 1 << 24;

/// Logs a warning about znodes that are close to exhausting their sequence numbers. Called when the
/// server starts serving.
pub(crate) fn warn_about_high_sequence_counters(tree: &DataTree) {
    const MAX_WARNING_LINES: usize = 10;
    for (path, counter) in tree.high_sequence_counters().take(MAX_WARNING_LINES) {
        warn_sequence_exhaustion(&path, counter);
    }
}

/// Logs a warning if the transaction has advanced a znode's sequence counter to the next warning
/// threshold.
pub(crate) fn on_txn_applied(txn: &Txn) {
    if let Txn::Multi(multi) = txn {
        multi.txns.iter().for_each(on_txn_applied);
    } else if let Some(counter @ SEQUENCE_WARNING_THRESHOLD..) = txn.parent_cversion()
        && (counter % CREATES_PER_WARNING == 0 || counter == i32::MAX)
        && let Some(path) = txn.path()
    {
        warn_sequence_exhaustion(path::parent_path(path), counter);
    }
}

fn warn_sequence_exhaustion(path: &str, counter: i32) {
    tracing::warn!(
        path,
        remaining = i32::MAX - counter,
        "znode is running out of sequence numbers; move its clients to a new path \
         (oxkeeper doctor explain SEQ-1)"
    );
}
