//! Compares directories without cluster IDs, as Apache ZooKeeper writes them.

use std::fs;
use std::path::Path;

use ox_command::target::{CheckTarget, ServerDirs};
use ox_proto::TxnRecord;
use ox_toolkit::records::testing::{
    encode_log_file, make_create_txn, make_delete_record, make_record,
};
use ox_toolkit::state::RebuiltState;
use ox_txnlog::{SnapshotCompression, SnapshotWriter, log_name};

use super::*;
use crate::check::check_offline_targets;

/// Returns the transactions of an ensemble, given as each epoch with its number of writes.
fn history(ensemble: i64, epochs: &[(u32, u32)]) -> Vec<TxnRecord> {
    let zxids = epochs
        .iter()
        .flat_map(|&(epoch, count)| (1..=count).map(move |counter| Zxid::new(epoch, counter)));
    let create = |zxid: Zxid| {
        let mut record = make_record(zxid.0, make_create_txn(&format!("/{zxid}"), ""));
        record.header.time = ensemble;
        record
    };
    zxids.map(create).collect()
}

/// Writes a member's directory, which has the first `purged` transactions only in its snapshot.
fn write_member(dir: &Path, history: &[TxnRecord], purged: usize) -> CheckTarget {
    let dirs = DataDirs::open(dir, dir, true).unwrap();
    let (old, logged) = history.split_at(purged);
    let mut state = RebuiltState::empty();
    for record in old {
        state.apply_record(record);
    }
    let zxid = state.tree.last_zxid();
    let mut file = SnapshotWriter::create(&dirs, zxid, SnapshotCompression::None).unwrap();
    state
        .serialize_snapshot(&mut |bytes| file.write(bytes))
        .unwrap();
    file.finish(zxid, state.tree.digest(), zxid).unwrap();
    let log = dirs.log.join(log_name(logged[0].header.zxid));
    fs::write(log, encode_log_file(logged)).unwrap();
    let epoch = history.last().unwrap().header.zxid.epoch().to_string();
    for name in ["acceptedEpoch", "currentEpoch"] {
        fs::write(dirs.snap.join(name), &epoch).unwrap();
    }
    CheckTarget::Directory(ServerDirs {
        data_dir: dir.to_owned(),
        data_log_dir: dir.to_owned(),
        is_log_dir_known: true,
    })
}

/// Returns whether the doctor reports one member and a majority of two as unrelated.
fn are_reported(
    one: &[TxnRecord],
    purged: usize,
    majority: &[TxnRecord],
    majority_purged: usize,
) -> bool {
    let root = tempfile::tempdir().unwrap();
    let targets = [
        write_member(&root.path().join("1"), one, purged),
        write_member(&root.path().join("2"), majority, majority_purged),
        write_member(&root.path().join("3"), majority, majority_purged),
    ];
    let mut text = Vec::new();
    check_offline_targets(&targets, false, 0)
        .print_text(&mut text)
        .unwrap();
    let text = String::from_utf8(text).unwrap();
    let is_reported = text.contains("History 2 of 2");
    assert!(!is_reported || !text.contains("Keep /"), "{text}");
    is_reported
}

#[test]
fn majority_that_restarted_empty_is_unrelated() {
    let new = history(2, &[(1, 2), (2, 2)]);
    // The logs differ at their first transaction.
    assert!(are_reported(&history(1, &[(1, 9)]), 0, &new, 0));
    // The original has been purged, so no zxid is in both logs.
    assert!(are_reported(&history(1, &[(1, 9)]), 5, &new, 0));
    assert!(are_reported(&history(1, &[(1, 9), (5, 3)]), 10, &new, 0));
}

#[test]
fn majority_whose_early_znodes_are_gone_is_unrelated() {
    let mut new = history(2, &[(1, 2), (2, 2)]);
    new[1] = make_delete_record(new[1].header.zxid.0, "/0x100000001");
    assert!(are_reported(&history(1, &[(1, 9)]), 5, &new, 0));
}

#[test]
fn members_of_one_ensemble_are_related_without_a_shared_log_record() {
    let all = history(1, &[(1, 5), (2, 5)]);
    // The member lags behind the majority's oldest log.
    assert!(!are_reported(&all[..3], 0, &all, 7));
    // A deposed leader's log has only proposals that were never committed.
    assert!(!are_reported(&history(1, &[(1, 7)]), 5, &all, 0));
    // The first record that both have was altered.
    let mut altered = all.clone();
    altered[0].header.cxid += 1;
    assert!(!are_reported(&altered, 0, &all, 0));
}
