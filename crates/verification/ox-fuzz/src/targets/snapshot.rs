//! Fuzzes server startup from a snapshot file.
//!
//! The first byte selects the compression: none, gzip or snappy.

use ox_store::load_database;

use super::log::store_settings;
use super::split_mode_byte;
use crate::disk::data_dirs_with_files;
use crate::harness::FuzzTarget;

pub(super) const FUZZ_TARGET: FuzzTarget = FuzzTarget {
    name: "snapshot",
    run,
    // The uncompressed content may be much longer than the file.
    memory: (16 << 20, 4096),
    max_len: 16 << 10,
    dictionary: &[
        b"ZKSN\0\0\0\x02\xff\xff\xff\xff\xff\xff\xff\xff",
        b"\x1f\x8b\x08",
        b"\x82SNAPPY\0",
        b"\0\0\0\x01/",
        b"\xff\xff\xff\xff",
    ],
    short_run_inputs: 600,
};

fn run(bytes: &[u8]) {
    let (mode, file) = split_mode_byte(bytes);
    let name = match mode % 3 {
        0 => "snapshot.5",
        1 => "snapshot.5.gz",
        _ => "snapshot.5.snappy",
    };
    let dirs = data_dirs_with_files(&[(name, file.to_vec())]);
    if let Ok(found) = load_database(&dirs, &store_settings()) {
        assert_eq!(found.state.tree.last_zxid().0, 5);
    }
}
