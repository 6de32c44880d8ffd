//! Fuzzes server startup from a transaction log.
//!
//! If the first byte is odd, the checksums are fixed up so that the records are parsed. A second
//! startup must yield the same result as the first.

use ox_store::{StoreSettings, load_database};
use ox_txnlog::DataDirs;
use simd_adler32::adler32;

use super::{HASH_SEED, MAX_RECORD_BYTES, TREE_OPTIONS, split_mode_byte};
use crate::disk::data_dirs_with_files;
use crate::harness::FuzzTarget;

pub(super) const FUZZ_TARGET: FuzzTarget = FuzzTarget {
    name: "log",
    run,
    memory: (4 << 20, 256),
    max_len: 16 << 10,
    dictionary: &[
        b"ZKLG\0\0\0\x02\0\0\0\0\0\0\0\0",
        b"B",
        b"\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0",
        b"\0\0\0\x01/",
        b"\xff\xff\xff\xff",
        b"\0\0\0\x01\0\0\0\x01",
    ],
    short_run_inputs: 1500,
};

const LOG_HEADER_LEN: usize = 16;

/// The snapshot of a newly initialized server.
const INITIAL_SNAPSHOT: &[u8] = include_bytes!("../../corpus/snapshot/fresh");

fn run(bytes: &[u8]) {
    let (mode, file) = split_mode_byte(bytes);
    let mut file = file.to_vec();
    if mode & 1 == 1 {
        fix_checksums(&mut file);
    }
    // The first byte of this corpus file selects the compression.
    let snapshot = INITIAL_SNAPSHOT[1..].to_vec();
    let dirs = data_dirs_with_files(&[("snapshot.0", snapshot), ("log.1", file)]);
    let first = load_data_dirs(&dirs);
    assert_eq!(
        load_data_dirs(&dirs),
        first,
        "the second startup returned a different result"
    );
}

/// Loads the data directories as a starting server would. Returns the last zxid, the tree digest
/// and the znode count, or the error message.
fn load_data_dirs(dirs: &DataDirs) -> Result<(i64, i64, usize), String> {
    let found = load_database(dirs, &store_settings()).map_err(|error| format!("{error:?}"))?;
    let tree = found.state.tree;
    Ok((tree.last_zxid().0, tree.digest(), tree.node_count()))
}

pub(super) fn store_settings() -> StoreSettings {
    StoreSettings {
        tree: TREE_OPTIONS,
        max_record: MAX_RECORD_BYTES,
        ..StoreSettings::standalone_defaults(HASH_SEED)
    }
}

/// Recomputes the checksum of each complete record.
fn fix_checksums(file: &mut [u8]) {
    let mut at = LOG_HEADER_LEN;
    while let Some(length) = file.get(at + 8..at + 12) {
        let length = i32::from_be_bytes(length.try_into().expect("four bytes"));
        let Some(end) = usize::try_from(length).ok().map(|length| at + 12 + length) else {
            return;
        };
        let Some(payload) = file.get(at + 12..end) else {
            return;
        };
        let sum = u64::from(adler32(&payload));
        file[at..at + 8].copy_from_slice(&sum.to_be_bytes());
        at = end + 1;
    }
}
