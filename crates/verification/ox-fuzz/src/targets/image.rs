//! Fuzzes the serialized tree, as stored in snapshots and sent by leaders, without the checksums.
//!
//! The first byte determines how the input is split into reads. A tree that loads must round-trip.

use ox_tree::DataTree;
use ox_tree::image::{SnapshotTreeLoader, SnapshotTreeWriter};

use super::{HASH_SEED, MAX_RECORD_BYTES, TREE_OPTIONS, split_mode_byte};
use crate::harness::FuzzTarget;

pub(super) const FUZZ_TARGET: FuzzTarget = FuzzTarget {
    name: "image",
    run,
    memory: (4 << 20, 512),
    max_len: 8192,
    dictionary: &[
        b"\0\0\0\x01/",
        b"\0\0\0\0",
        b"\xff\xff\xff\xff",
        b"\xff\xff\xff\xff\xff\xff\xff\xff",
        b"\0\0\0\x1f",
        b"/zookeeper/quota",
        b"zookeeper_limits",
    ],
    short_run_inputs: 3000,
};

fn run(bytes: &[u8]) {
    let (chunk, image) = split_mode_byte(bytes);
    let Some((tree, sessions)) = load_serialized_tree(image, 1 + 16 * usize::from(chunk)) else {
        return;
    };
    let mut written = Vec::new();
    let mut writer = SnapshotTreeWriter::begin(&tree, sessions.into_iter(), &mut written);
    while writer.write_chunk(&tree, 7, &mut written) {}
    let (again, _) =
        load_serialized_tree(&written, written.len()).expect("our own serialized tree loads");
    assert_eq!(again.node_count(), tree.node_count(), "znodes");
    assert_eq!(again.digest(), tree.digest(), "digest");
}

type TreeAndSessions = (DataTree, Vec<(ox_proto::SessionId, i32)>);

fn load_serialized_tree(image: &[u8], chunk_size: usize) -> Option<TreeAndSessions> {
    let mut loader =
        SnapshotTreeLoader::new(HASH_SEED, TREE_OPTIONS).with_max_length(MAX_RECORD_BYTES);
    let (mut from, mut to) = (0, 0);
    loop {
        to = (to + chunk_size).min(image.len());
        let fed = loader.feed(&image[from..to]).ok()?;
        from += fed.consumed;
        assert!(
            from <= to,
            "the loader consumed more bytes than it was given"
        );
        if fed.done {
            return loader.finish().ok();
        }
        if to == image.len() {
            return None;
        }
    }
}
