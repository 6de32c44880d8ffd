//! Recognizes a tree that differs from its logged digest only in the `pzxid` of some parents.
//!
//! Apache ZooKeeper and releases up to 0.3 can write a snapshot that lacks an ephemeral znode, but
//! has the `pzxid` from before its deletion. Replay corrects that only if the closeSession lists
//! the path. Invariant: the fault is reported only if correcting it gives the logged digest.
//! Memory: the entire tree, as in a server.

use std::collections::BTreeSet;

use ox_command::target::ServerDirs;
use ox_proto::{CloseSessionTxn, Txn, TxnDigest, Zxid, path};
use ox_toolkit::directory::DataDirListing;
use ox_toolkit::records::{LogContinuity, RecordCursor};
use ox_toolkit::state::RebuiltState;
use ox_tree::DataTree;
use ox_tree::digest::child_change_delta;
use ox_txnlog::{CallerError, DataDirs, SnapshotFile};

use crate::finding::Finding;
use crate::id::Id;

/// The number of corrections, and of their combinations, that are tried. A digest has 32 bits per
/// znode, so the chance of an accidental match stays below one in four thousand.
const MAX_ATTEMPTS: usize = 1 << 20;

/// The number of closeSession transactions that are suspected after the start of each snapshot.
const CLOSES_PER_SNAPSHOT: usize = 256;

/// A list below this size in bytes was not shortened, unless `jute.maxbuffer` was very low.
const MIN_SHORTENED_LIST_BYTES: usize = 64 << 10;

/// Setting a parent's `pzxid` to the zxid of a closeSession.
#[derive(Clone, Copy, Debug)]
struct Correction {
    /// The index of the parent's path.
    parent: usize,
    close: Zxid,
    /// The resulting change of the tree digest.
    delta: i64,
}

/// Returns a finding if only `pzxid` values differ after replaying the logs on the `newest` snapshot.
pub(super) fn find_stale_pzxids(
    server_dirs: &ServerDirs,
    dirs: &DataDirs,
    newest: &SnapshotFile,
) -> Result<Option<Finding>, CallerError> {
    let directory = DataDirListing::open(&server_dirs.data_dir, Some(&server_dirs.data_log_dir))?;
    let closes = find_suspected_closes(&directory)?;
    if closes.is_empty() {
        return Ok(None);
    }
    let RebuiltState { mut tree, .. } = RebuiltState::from_snapshot(newest)?;
    let mut records = RecordCursor::starting_after(&directory, Some(newest.zxid));
    let mut difference = 0;
    while let Some(entry) = records.next_entry()? {
        if matches!(entry.before, LogContinuity::Missing(_)) {
            return Ok(None);
        }
        let record = entry.record;
        tree.apply_txn(&record.header, &record.txn, &mut |_| {});
        if let Some(logged) = record.digest
            && logged.version == TxnDigest::FORMAT_VERSION
        {
            difference = logged.tree_digest.wrapping_sub(tree.digest());
        }
    }
    let stale = explain_difference(&tree, &closes, difference);
    let Some(first) = stale.iter().map(|(_, close)| *close).min() else {
        return Ok(None);
    };
    let parents = stale
        .iter()
        .map(|(path, close)| format!("{path} (should be {close})"));
    let what = format!(
        "only pzxid differs from the leader's tree, at {}. No znode or data is lost: a session \
         closed while Apache ZooKeeper, or Oxkeeper 0.3 or earlier, wrote a snapshot. To repair a \
         member, run: {} ; then restart it. If no leader is elected, stop all members and run on \
         one that has no such finding: oxkeeper recover. On a standalone server, create and delete \
         a child of each such znode",
        parents.collect::<Vec<_>>().join(", "),
        ox_store::repair_command(dirs),
    );
    let found = Finding::new_problem(Id::Div1, what).with_path(&newest.path);
    Ok(Some(found.with_zxid(first)))
}

/// Returns the closeSession transactions that a snapshot may include only partly, and whose lists
/// may be incomplete.
fn find_suspected_closes(directory: &DataDirListing) -> Result<Vec<Zxid>, CallerError> {
    let starts = BTreeSet::from_iter(directory.snapshots.iter().map(|file| file.zxid));
    let mut records = RecordCursor::starting_after(directory, starts.first().copied());
    let (mut closes, mut opened) = (Vec::new(), BTreeSet::new());
    let (mut snapshot, mut left) = (None, 0);
    while let Some(entry) = records.next_entry()? {
        let header = entry.record.header;
        let latest = starts.range(..header.zxid).next_back();
        if std::mem::replace(&mut snapshot, latest) != latest {
            left = CLOSES_PER_SNAPSHOT;
            opened.clear();
        }
        match &entry.record.txn {
            // Replay creates the ephemerals of a session that is newer than the snapshot.
            Txn::CreateSession(_) => _ = opened.insert(header.client_id),
            Txn::CloseSession(txn)
                if !opened.remove(&header.client_id) && 0 < left && may_be_incomplete(txn) =>
            {
                closes.push(header.zxid);
                left -= 1;
            }
            _ => {}
        }
    }
    Ok(closes)
}

fn may_be_incomplete(txn: &CloseSessionTxn) -> bool {
    let bytes = |paths: &Vec<String>| paths.iter().map(String::len).sum::<usize>();
    let list = txn.paths_to_delete.as_ref();
    list.is_none_or(|paths| MIN_SHORTENED_LIST_BYTES <= bytes(paths))
}

/// Returns the parents and their correct `pzxid` values, if setting those adds `difference` to the
/// tree's digest. Otherwise returns nothing.
fn explain_difference(tree: &DataTree, closes: &[Zxid], difference: i64) -> Vec<(String, Zxid)> {
    if difference == 0 {
        return Vec::new();
    }
    let (mut parents, mut corrections) = (Vec::new(), Vec::new());
    let mut unvisited = vec![path::ROOT_PATH.to_owned()];
    while corrections.len() < MAX_ATTEMPTS
        && let Some(path) = unvisited.pop()
        && let Some(node) = tree.get_node(&path)
    {
        unvisited.extend(node.child_names().map(|name| path::join_child(&path, name)));
        let (stat, digest) = (node.stat_persisted(), node.digest());
        if stat.cversion == 0 || !tree.is_in_digest(&path) {
            continue;
        }
        let later = closes.iter().filter(|close| stat.pzxid < close.0);
        corrections.extend(later.map(|&close| {
            let corrected = digest ^ child_change_delta((0, stat.pzxid), (0, close.0));
            Correction {
                parent: parents.len(),
                close,
                delta: i64::from(corrected) - i64::from(digest),
            }
        }));
        parents.push(path);
    }
    let mut attempts = MAX_ATTEMPTS;
    let found = (1..=parents.len().min(u32::BITS as usize))
        .find_map(|count| choose(&corrections, count, difference, &mut attempts));
    let found = found.into_iter().flatten();
    found
        .map(|one| (parents[one.parent].clone(), one.close))
        .collect()
}

/// Returns `count` corrections of different parents whose deltas add up to `sum`.
fn choose(
    corrections: &[Correction],
    count: usize,
    sum: i64,
    attempts: &mut usize,
) -> Option<Vec<Correction>> {
    if count == 0 {
        return (sum == 0).then(Vec::new);
    }
    for (index, first) in corrections.iter().enumerate() {
        *attempts = attempts.checked_sub(1)?;
        let rest = &corrections[index..];
        let rest = &rest[rest.partition_point(|other| other.parent == first.parent)..];
        if let Some(mut chosen) = choose(rest, count - 1, sum.wrapping_sub(first.delta), attempts) {
            chosen.push(*first);
            return Some(chosen);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use ox_proto::{CreateTxn, DeleteTxn, SessionId, TxnHeader};
    use ox_tree::TreeOptions;

    use super::*;

    /// Builds a tree whose parents each had one child, which was deleted at the given zxid.
    fn build_tree(deleted_at: [i64; 3]) -> DataTree {
        let options = TreeOptions {
            digest: true,
            ..TreeOptions::default()
        };
        let mut tree = DataTree::new(1, options);
        for (parent, deleted_at) in ["/a", "/a/b", "/c"].into_iter().zip(deleted_at) {
            let create = |path: &str| {
                Txn::Create(CreateTxn {
                    path: path.to_owned(),
                    parent_cversion: 1,
                    ..CreateTxn::default()
                })
            };
            let path = format!("{parent}/child");
            let txns = [
                create(parent),
                create(&path),
                Txn::Delete(DeleteTxn { path }),
            ];
            for (txn, zxid) in txns.iter().zip([1, 2, deleted_at]) {
                let header = TxnHeader {
                    client_id: SessionId(1),
                    cxid: 0,
                    zxid: Zxid(zxid),
                    time: 0,
                    op: txn.opcode(),
                };
                tree.apply_txn(&header, txn, &mut |_| {});
            }
        }
        tree
    }

    #[test]
    fn only_exact_corrections_explain_a_difference() {
        let (stale, closes) = (build_tree([3, 3, 3]), [Zxid(7), Zxid(8), Zxid(9)]);
        let explain = |correct| {
            let difference = build_tree(correct).digest() - stale.digest();
            let mut found = explain_difference(&stale, &closes, difference);
            found.sort();
            Vec::from_iter(
                found
                    .iter()
                    .map(|(path, close)| format!("{path}={}", close.0)),
            )
        };
        assert_eq!(explain([3, 8, 3]), ["/a/b=8"]);
        assert_eq!(explain([7, 7, 9]), ["/a=7", "/a/b=7", "/c=9"]);
        assert_eq!(explain([3, 3, 3]), [""; 0]);
        assert_eq!(explain([3, 8, 10]), [""; 0]);
    }
}
