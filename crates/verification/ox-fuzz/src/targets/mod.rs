//! The fuzz targets, one per module.

mod backup;
mod certificates;
mod clickhouse_codec;
mod clickhouse_frames;
mod client_frames;
mod cluster_commands;
mod config;
mod connect;
mod election;
mod epochs;
mod export;
mod fragments;
mod image;
mod jaas;
mod jute;
mod jvm_options;
mod kerberos;
mod key_stores;
mod krb5_conf;
mod learner_packets;
mod log;
mod peer;
mod sasl;
mod snapshot;
mod srv_records;
mod transactions;

use std::io::Write as _;

use tempfile::NamedTempFile;

use crate::harness::FuzzTarget;

pub const FUZZ_TARGETS: &[FuzzTarget] = &[
    jute::FUZZ_TARGET,
    connect::FUZZ_TARGET,
    client_frames::FUZZ_TARGET,
    clickhouse_frames::FUZZ_TARGET,
    clickhouse_codec::FUZZ_TARGET,
    election::FUZZ_TARGET,
    learner_packets::FUZZ_TARGET,
    peer::FUZZ_TARGET,
    transactions::FUZZ_TARGET,
    log::FUZZ_TARGET,
    snapshot::FUZZ_TARGET,
    image::FUZZ_TARGET,
    epochs::FUZZ_TARGET,
    config::FUZZ_TARGET,
    certificates::FUZZ_TARGET,
    sasl::FUZZ_TARGET,
    jaas::FUZZ_TARGET,
    kerberos::FUZZ_TARGET,
    krb5_conf::FUZZ_TARGET,
    srv_records::FUZZ_TARGET,
    backup::FUZZ_TARGET,
    cluster_commands::FUZZ_TARGET,
    export::FUZZ_TARGET,
    fragments::FUZZ_TARGET,
    jvm_options::FUZZ_TARGET,
    key_stores::FUZZ_TARGET,
];

/// The maximum size of a string or buffer, in bytes.
const MAX_RECORD_BYTES: usize = 1 << 20;

/// The seed for the trees' hash tables.
const HASH_SEED: u64 = 7;

const TREE_OPTIONS: ox_tree::TreeOptions = ox_tree::TreeOptions {
    extended_types: true,
    emulate_353_ttl: false,
    digest: true,
};

/// Splits the input into its first byte and the remaining bytes. The first byte selects how the
/// remaining bytes are interpreted.
fn split_mode_byte(bytes: &[u8]) -> (u8, &[u8]) {
    bytes
        .split_first()
        .map_or((0, bytes), |(mode, rest)| (*mode, rest))
}

/// Stores an input for a parser that takes a path. Prefers tmpfs, which is faster than a disk.
fn write_temp_file(bytes: &[u8]) -> NamedTempFile {
    let file = NamedTempFile::new_in("/dev/shm").or_else(|_| NamedTempFile::new());
    let mut file = file.expect("the temporary file can be created");
    file.write_all(bytes)
        .expect("the temporary file is writable");
    file
}

/// Asserts that a target has seeds, and that its parser accepts each of them.
#[cfg(test)]
fn assert_seeds_are_accepted(target: &FuzzTarget, is_accepted: fn(&[u8]) -> bool) {
    let seeds = crate::read_inputs(&crate::input_dir("corpus", target)).unwrap();
    assert!(!seeds.is_empty());
    for (index, seed) in seeds.iter().enumerate() {
        assert!(seed.len() <= target.max_len, "seed {index} is too long");
        assert!(is_accepted(seed), "seed {index} is rejected");
    }
}
