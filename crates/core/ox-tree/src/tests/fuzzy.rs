//! Checks that replaying transactions onto a fuzzy image yields the correct tree.

use ox_proto::{CloseSessionTxn, SessionId, Txn, Zxid};
use proptest::prelude::*;

use super::model::{TREE_OPTIONS, TreeModel, TreeOperation, any_operation};
use crate::DataTree;
use crate::image::{SnapshotTreeLoader, SnapshotTreeWriter};

/// Loads a serialized tree incrementally, extending the input by `step_bytes` bytes whenever the next
/// record is incomplete.
fn load_incrementally(serialized: &[u8], step_bytes: usize) -> (DataTree, Vec<(SessionId, i32)>) {
    let mut loader = SnapshotTreeLoader::new(3, TREE_OPTIONS);
    let (mut start, mut end) = (0, 0);
    loop {
        let fed = loader.feed(&serialized[start..end]).unwrap();
        start += fed.consumed;
        if fed.done {
            assert_eq!(start, serialized.len());
            return loader.finish().unwrap();
        }
        assert!(end < serialized.len(), "the image is truncated");
        end = (end + step_bytes).min(serialized.len());
    }
}

/// Checks that a fuzzy snapshot is correct. Applies `initial_operations` first. Then serializes the
/// tree, applying a few of the `concurrent_operations` after each chunk.
fn check_fuzzy_snapshot(
    initial_operations: &[TreeOperation],
    concurrent_operations: &[TreeOperation],
    nodes_per_chunk: usize,
    operations_per_gap: usize,
    omits_lists: bool,
) {
    let mut tree = DataTree::new(7, TREE_OPTIONS);
    let mut model = TreeModel::new();
    for operation in initial_operations {
        let (header, txn) = model.execute_operation(operation);
        tree.apply_txn(&header, &txn, &mut |_| {});
    }
    let begun_at = tree.last_zxid();
    let sessions = [(SessionId(1), 4_000), (SessionId(-2), 60_000)];
    let mut image = Vec::new();
    let mut writer = SnapshotTreeWriter::begin(&tree, sessions.into_iter(), &mut image);
    let mut log = Vec::new();
    let mut gaps = concurrent_operations.chunks(operations_per_gap);
    while writer.write_chunk(&tree, nodes_per_chunk, &mut image) {
        for operation in gaps.next().unwrap_or_default() {
            let (header, txn) = model.execute_operation(operation);
            tree.apply_txn(&header, &txn, &mut |_| {});
            log.push((header, txn));
        }
    }
    let (mut loaded, loaded_sessions) = load_incrementally(&image, 1 + image.len() / 3);
    assert_eq!(loaded_sessions, sessions);
    loaded.set_last_zxid(begun_at);
    // Replay must not depend on the list in a closeSession.
    let unlisted = Txn::CloseSession(CloseSessionTxn {
        paths_to_delete: None,
    });
    for (header, txn) in &log {
        let is_unlisted = omits_lists && matches!(txn, Txn::CloseSession(_));
        let txn = if is_unlisted { &unlisted } else { txn };
        loaded.apply_txn(header, txn, &mut |_| {});
    }
    model.assert_equals(&tree);
    model.assert_equals(&loaded);
    // Replaying transactions that a consistent image already includes changes nothing.
    let mut exact = Vec::new();
    let mut writer = SnapshotTreeWriter::begin(&tree, std::iter::empty(), &mut exact);
    while writer.write_chunk(&tree, nodes_per_chunk, &mut exact) {}
    let (mut again, _) = load_incrementally(&exact, 1 << 16);
    again.set_last_zxid(Zxid(model.zxid));
    model.assert_equals(&again);
}

proptest! {
    #[test]
    fn replay_makes_a_fuzzy_snapshot_consistent(
        before in proptest::collection::vec(any_operation(), 0..80),
        between in proptest::collection::vec(any_operation(), 0..80),
        nodes_per_chunk in 1_usize..6,
        operations_per_gap in 1_usize..12,
        omits_lists: bool,
    ) {
        check_fuzzy_snapshot(&before, &between, nodes_per_chunk, operations_per_gap, omits_lists);
    }
}
