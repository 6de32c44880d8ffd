//! Fuzzes length-prefixed transactions by applying them to a tree.
//!
//! A peer may send any transaction, so the tree must tolerate all of them. Each record must
//! round-trip, and the tree digest must match its znodes.

use ox_jute::FrameSplitter;
use ox_proto::{OpCode, TxnRecord};
use ox_tree::DataTree;
use ox_tree::image::{SnapshotTreeLoader, SnapshotTreeWriter};

use super::{HASH_SEED, MAX_RECORD_BYTES, TREE_OPTIONS};
use crate::harness::FuzzTarget;

pub(super) const FUZZ_TARGET: FuzzTarget = FuzzTarget {
    name: "transactions",
    run,
    memory: (4 << 20, 512),
    max_len: 8192,
    dictionary: &[
        b"\0\0\0\x01/",
        b"\0\0\0\x02/a",
        b"\0\0\0\x04/a/b",
        b"/zookeeper/quota/a/zookeeper_limits",
        b"/zookeeper/quota/a/zookeeper_stats",
        b"\0\0\0\x0e",
        b"\xff\xff\xff\xf5",
        b"\xff\xff\xff\xff",
    ],
    short_run_inputs: 2500,
};

fn run(bytes: &[u8]) {
    let mut tree = DataTree::new(HASH_SEED, TREE_OPTIONS);
    let mut frames = FrameSplitter::new(bytes, MAX_RECORD_BYTES);
    while let Ok(Some(payload)) = frames.next_frame() {
        let Ok(record) = TxnRecord::decode(payload, MAX_RECORD_BYTES) else {
            continue;
        };
        check_codec(&record);
        tree.apply_txn(&record.header, &record.txn, &mut |_| {});
    }
    check_tree_round_trip(&tree);
}

fn check_codec(record: &TxnRecord) {
    // A closeSession without a path list is ambiguous with a digest.
    if record.header.op == OpCode::CloseSession {
        return;
    }
    let mut encoded = Vec::new();
    record.encode(&mut encoded);
    let again = TxnRecord::decode(&encoded, MAX_RECORD_BYTES).expect("an encoded record decodes");
    // Characters above U+FFFF are encoded as surrogates and do not round-trip.
    if !encoded.contains(&0xed) {
        assert_eq!(again, *record);
    }
}

/// Checks that the tree round-trips through serialization.
fn check_tree_round_trip(tree: &DataTree) {
    let mut image = Vec::new();
    let mut writer = SnapshotTreeWriter::begin(tree, [].into_iter(), &mut image);
    while writer.write_chunk(tree, 50, &mut image) {}
    let mut loader = SnapshotTreeLoader::new(HASH_SEED, TREE_OPTIONS);
    let fed = loader.feed(&image).expect("our own serialized tree loads");
    assert!(
        fed.done && fed.consumed == image.len(),
        "the serialized tree has trailing bytes"
    );
    let (again, _) = loader.finish().expect("our own serialized tree loads");
    assert_eq!(again.node_count(), tree.node_count(), "znodes");
    assert_eq!(again.digest(), tree.digest(), "digest");
}
