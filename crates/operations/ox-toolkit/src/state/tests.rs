use std::fs;
use std::path::Path;

use ox_command::layout::VERSION_DIR_NAME;

use super::*;
use crate::compare::{ComparisonScope, ZnodeDifference, compare_trees};
use crate::records::testing::{
    build_tree_after, encode_log_file, make_create_txn, make_logged_create_txn, make_record,
    sample_history, write_fuzzy_snapshot,
};
use crate::testing::create_data_dir;

fn load(dir: &Path, target_zxid: i64) -> Result<RebuiltState, RestoreError> {
    RebuiltState::load(&DataDirListing::open(dir, None).unwrap(), Zxid(target_zxid))
}

fn expect_restore_error(dir: &Path, target_zxid: i64) -> String {
    match load(dir, target_zxid) {
        Ok(past) => panic!(
            "restoring {target_zxid} succeeded at {}",
            past.tree.last_zxid()
        ),
        Err(error) => error.to_string(),
    }
}

#[test]
fn snapshot_with_later_changes_is_not_used() {
    let root = tempfile::tempdir().unwrap();
    let dir = root.path().join("version-2");
    write_fuzzy_snapshot(root.path(), 2, 5);
    fs::write(dir.join("log.3"), encode_log_file(&sample_history()[2..])).unwrap();
    let early = expect_restore_error(root.path(), 4);
    assert!(
        early.contains("0x4 is older than the available data; the oldest available state is 0x5"),
        "{early}"
    );
    assert_eq!(
        load(root.path(), 5).unwrap().tree.digest(),
        build_tree_after(5).digest()
    );
    assert_eq!(
        load(root.path(), 6).unwrap().tree.digest(),
        build_tree_after(6).digest()
    );
    fs::write(dir.join("log.1"), encode_log_file(&sample_history()[..2])).unwrap();
    assert_eq!(
        load(root.path(), 4).unwrap().tree.digest(),
        build_tree_after(4).digest()
    );
}

#[test]
fn errors_name_the_missing_data() {
    let root = tempfile::tempdir().unwrap();
    let dir = root.path().join("version-2");
    write_fuzzy_snapshot(root.path(), 4, 4);
    let alone = expect_restore_error(root.path(), 5);
    assert!(alone.contains("--data-log-dir"), "{alone}");
    assert!(load(root.path(), 4).is_ok());
    fs::write(dir.join("log.5"), encode_log_file(&sample_history()[4..5])).unwrap();
    fs::write(dir.join("log.7"), encode_log_file(&sample_history()[6..])).unwrap();
    let hole = expect_restore_error(root.path(), 7);
    assert!(hole.contains("between 0x5 and 0x7 are missing"), "{hole}");
    assert!(hole.contains("--at 0x5"), "{hole}");
    let late = expect_restore_error(&dir, 3);
    assert!(late.contains("oldest available state is 0x4"), "{late}");
    fs::remove_file(dir.join("log.7")).unwrap();
    let late = expect_restore_error(root.path(), 6);
    assert!(
        late.contains("the last transaction is 0x5, committed 1970"),
        "{late}"
    );
}

#[test]
fn digest_determines_whether_torn_log_before_new_epoch_lost_data() {
    let root = tempfile::tempdir().unwrap();
    let mut torn = encode_log_file(&sample_history()[..4]);
    torn.truncate(torn.len() - 3);
    fs::write(root.path().join("log.1"), torn).unwrap();
    let next = Zxid::new(1, 1).0;
    let write = |after: &DataTree| {
        let mut later = make_record(next, make_create_txn("/d", ""));
        let mut intact = DataTree::new(1, TREE_OPTIONS);
        for record in sample_history()
            .iter()
            .take_while(|record| record.header.zxid <= after.last_zxid())
        {
            intact.apply_txn(&record.header, &record.txn, &mut |_| {});
        }
        intact.apply_txn(&later.header, &later.txn, &mut |_| {});
        later.digest = Some(TxnDigest {
            version: TxnDigest::FORMAT_VERSION,
            tree_digest: intact.digest(),
        });
        fs::write(root.path().join("log.100000001"), encode_log_file(&[later])).unwrap();
    };
    write(&build_tree_after(3));
    assert!(load(root.path(), next).is_ok());
    write(&build_tree_after(4));
    let lost = expect_restore_error(root.path(), next);
    assert!(
        lost.contains("may be missing") && lost.contains("--at 0x3"),
        "{lost}"
    );
}

#[test]
fn digest_mismatch_reports_last_verified_state() {
    let root = tempfile::tempdir().unwrap();
    let mut records = sample_history();
    for (records_before, record) in (1..).zip(&mut records) {
        let tree_digest = build_tree_after(records_before).digest();
        let version = TxnDigest::FORMAT_VERSION;
        record.digest = Some(TxnDigest {
            version,
            tree_digest,
        });
    }
    let write = |records: &[TxnRecord]| {
        fs::write(root.path().join("log.1"), encode_log_file(records)).unwrap();
        load(root.path(), 8).unwrap()
    };
    assert_eq!(write(&records).verify_digests(), Ok(()));
    // The server applied a different transaction.
    records[4].txn = make_logged_create_txn("/d", "4", 2);
    let past = write(&records);
    let mismatch = past.verify_digests().unwrap_err();
    assert!(
        past.warnings[0].contains("digest mismatch at 0x5"),
        "{mismatch}"
    );
    assert!(
        mismatch.recovery_advice().contains("--at 0x4."),
        "{}",
        mismatch.recovery_advice()
    );
    assert_eq!(load(root.path(), 4).unwrap().verify_digests(), Ok(()));

    // With this snapshot, the first replayed record is the one that does not match.
    write_fuzzy_snapshot(root.path(), 4, 4);
    let log = root.path().join(VERSION_DIR_NAME).join("log.1");
    fs::rename(root.path().join("log.1"), log).unwrap();
    let past = load(root.path(), 8).unwrap();
    assert_eq!(past.verify_digests(), Err(mismatch));

    // A fuzzy snapshot does not hold the state at the zxid in its name.
    write_fuzzy_snapshot(root.path(), 4, 6);
    let past = load(root.path(), 8).unwrap();
    assert_eq!(past.verify_digests().unwrap_err().verified, None);
}

fn list_differences(left: &Path, right: &Path) -> Vec<String> {
    let (left, right) = (
        RebuiltState::load_best_effort(left).unwrap(),
        RebuiltState::load_best_effort(right).unwrap(),
    );
    let mut found = Vec::new();
    let each = |difference: ZnodeDifference| {
        found.push(difference.to_string());
        Ok::<(), ()>(())
    };
    compare_trees(&left.tree, &right.tree, ComparisonScope::Everything, each).unwrap();
    found
}

#[test]
fn directory_comparison_uses_the_latest_state() {
    let left = create_data_dir(&["/a", "/a/x", "/a/y"]);
    let right = create_data_dir(&["/b", "/a"]);
    let snapshot = right.path().join(VERSION_DIR_NAME).join("snapshot.0");
    assert_eq!(list_differences(left.path(), left.path()), [""; 0]);
    let found = list_differences(left.path(), right.path());
    let signs: Vec<&str> = found
        .iter()
        .map(|line| line.split(':').next().unwrap())
        .collect();
    assert_eq!(signs, ["~ /", "~ /a", "- /a/x", "- /a/y", "+ /b"]);
    assert!(found[1].contains("czxid 0x1 -> 0x2"), "{found:?}");
    let found = list_differences(left.path(), &snapshot);
    assert_eq!(found[1], "- /a and 2 descendants");
}

#[test]
fn best_effort_load_stops_at_corruption() {
    let root = create_data_dir(&["/a", "/b", "/c"]);
    let log = root.path().join(VERSION_DIR_NAME).join("log.1");
    let mut bytes = fs::read(&log).unwrap();
    let second = bytes.windows(2).position(|window| window == b"/b").unwrap();
    bytes[second + 1] = b'x';
    fs::write(&log, bytes).unwrap();
    let state = RebuiltState::load_best_effort(root.path()).unwrap();
    assert!(state.tree.get_node("/a").is_some() && state.tree.get_node("/c").is_none());
    assert!(
        state.warnings[0].contains("checksum"),
        "{:?}",
        state.warnings
    );
}

#[test]
fn bad_snapshot_checksum_warns_for_a_file_and_is_skipped_in_a_directory() {
    let root = create_data_dir(&["/a"]);
    let path = root.path().join(VERSION_DIR_NAME).join("snapshot.0");
    let mut bytes = fs::read(&path).unwrap();
    let last = bytes.len() - 6;
    bytes[last] ^= 1;
    fs::write(&path, bytes).unwrap();
    let state = RebuiltState::load_best_effort(&path).unwrap();
    assert_eq!((state.tree.node_count(), state.warnings.len()), (4, 1));
    // The logs start at the first transaction, so no snapshot is needed.
    let state = RebuiltState::load_best_effort(root.path()).unwrap();
    assert!(state.tree.get_node("/a").is_some() && state.warnings.len() == 1);
    fs::remove_file(root.path().join(VERSION_DIR_NAME).join("log.1")).unwrap();
    let error_for = RebuiltState::load_best_effort(root.path())
        .err()
        .unwrap()
        .to_string();
    assert!(error_for.contains("no snapshot is readable"), "{error_for}");
}

#[test]
fn unreadable_newer_snapshot_reveals_missing_log_records() {
    let root = tempfile::tempdir().unwrap();
    let dir = root.path().join("version-2");
    write_fuzzy_snapshot(root.path(), 2, 2);
    fs::write(dir.join("log.3"), encode_log_file(&sample_history()[2..5])).unwrap();
    let newest = || RebuiltState::load_latest(&DataDirListing::open(root.path(), None).unwrap());
    for (broken, is_there) in [(5, true), (6, false)] {
        fs::write(dir.join(format!("snapshot.{broken}")), "ZKSN").unwrap();
        assert_eq!(newest().is_ok(), is_there, "{broken}");
    }
    let error_for = newest().err().unwrap().to_string();
    assert!(
        error_for.contains("snapshot.6 is unreadable, and the logs end at 0x5"),
        "{error_for}"
    );
    let left = RebuiltState::load_best_effort(root.path()).unwrap();
    assert_eq!(left.tree.digest(), build_tree_after(5).digest());
    assert!(
        left.warnings
            .iter()
            .any(|text| text.contains("the logs end at 0x5"))
    );
}
