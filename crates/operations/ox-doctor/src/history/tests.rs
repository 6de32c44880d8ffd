//! Tests data loss accounting for corrupt logs, and interrupted repairs.

use std::fs;

use ox_command::target::{CheckTarget, ServerDirs};
use ox_proto::{Acl, CreateTxn, DeleteTxn, SessionId, Txn, TxnDigest, TxnHeader, TxnRecord, Zxid};
use ox_toolkit::snapshot::list_snapshot_files;
use ox_tree::{DataTree, TreeOptions};
use ox_txnlog::{
    DataDirs, LogConfig, SnapshotCompression, SnapshotWriter, TxnLog, list_log_files, log_name,
    push_entry,
};
use tempfile::TempDir;

use super::*;
use crate::check::check_offline_targets;
use crate::id::Id;
use crate::repair::{DirectoryLock, RepairError, RepairPlan};

/// Returns an encoded error transaction, which can be applied to any data tree.
pub(crate) fn encode_error_txn(zxid: i64) -> Vec<u8> {
    let mut payload = 7_i64.to_be_bytes().to_vec();
    payload.extend_from_slice(&1_i32.to_be_bytes());
    payload.extend_from_slice(&zxid.to_be_bytes());
    payload.extend_from_slice(&(1000 * zxid).to_be_bytes());
    // The opcode of an error transaction, and its error code.
    payload.extend_from_slice(&(-1_i32).to_be_bytes());
    payload.extend_from_slice(&(-101_i32).to_be_bytes());
    let read = TxnRecord::decode(&payload, 1000).unwrap();
    assert_eq!(read.header.zxid, Zxid(zxid));
    payload
}

/// Creates a data directory with an initial snapshot and one log file per list of zxids. A negative
/// zxid produces a corrupt record.
fn create_data_dir(files: &[&[i64]]) -> TempDir {
    let root = tempfile::tempdir().unwrap();
    let dirs = DataDirs::open(root.path(), root.path(), true).unwrap();
    write_empty_snapshot(&dirs, 0);
    for zxids in files {
        let mut bytes = b"ZKLG\0\0\0\x02\0\0\0\0\0\0\0\0".to_vec();
        for &zxid in *zxids {
            push_entry(&encode_error_txn(zxid.abs()), &mut bytes);
            if zxid < 0 {
                let changed = bytes.len() - 3;
                bytes[changed] ^= 1;
            }
        }
        fs::write(dirs.log.join(log_name(Zxid(zxids[0].abs()))), bytes).unwrap();
    }
    root
}

pub(crate) fn write_empty_snapshot(dirs: &DataDirs, zxid: i64) {
    write_tree_snapshot(dirs, &DataTree::new(0, TreeOptions::default()), zxid);
}

fn write_tree_snapshot(dirs: &DataDirs, tree: &DataTree, zxid: i64) {
    write_fuzzy_snapshot(dirs, tree, Zxid(zxid), Zxid(zxid));
}

pub(crate) fn write_fuzzy_snapshot(dirs: &DataDirs, tree: &DataTree, zxid: Zxid, end: Zxid) {
    let mut bytes = Vec::new();
    let mut image = ox_tree::image::SnapshotTreeWriter::begin(tree, std::iter::empty(), &mut bytes);
    while image.write_chunk(tree, 100, &mut bytes) {}
    let mut writer = SnapshotWriter::create(dirs, zxid, SnapshotCompression::None).unwrap();
    writer.write(&bytes).unwrap();
    writer.finish(Zxid::ZERO, 0, end).unwrap();
}

fn server_dirs(root: &TempDir) -> ServerDirs {
    ServerDirs::from_paths(root.path(), None).unwrap()
}

fn diagnose_fault_ids(root: &TempDir) -> Vec<Id> {
    let report = check_offline_targets(&[CheckTarget::Directory(server_dirs(root))], false, 0);
    assert_eq!(report.unchecked, [""; 0]);
    let ids = report.findings.iter().map(|found| found.id);
    ids.filter(|id| *id != Id::Dir4).collect()
}

/// Runs a repair, and returns the number of lost transactions and the last usable zxid.
fn run_repair(root: &TempDir, id: Id) -> (u64, Zxid) {
    let place = server_dirs(root);
    let plan = RepairPlan::new(id, &place).unwrap();
    let lost = plan.lost.count;
    plan.apply_repair(&place, &DirectoryLock::acquire(&place).unwrap())
        .unwrap();
    assert_eq!(diagnose_fault_ids(root), []);
    assert!(matches!(
        RepairPlan::new(id, &place),
        Err(RepairError::Healthy(_))
    ));
    (lost, read_log_history(root).last)
}

fn read_log_history(root: &TempDir) -> LogHistory {
    let dirs = DataDirs::open(root.path(), root.path(), false).unwrap();
    let (_, snapshots) = list_snapshot_files(&dirs.snap).unwrap();
    let logs = list_log_files(dirs.disk(), &dirs.log).unwrap();
    LogHistory::read(&logs, snapshots[0].zxid, &mut |_, _| {}).unwrap()
}

#[test]
fn repair_keeps_records_before_first_corruption() {
    for (files, id, lost, last) in [
        (&[&[1, 2, -3, 4, 5][..], &[6, 7]][..], Id::Log2, 4, 2),
        (&[&[1, 2], &[-3, 4], &[5]], Id::Log2, 2, 2),
        (&[&[1, 2], &[4, 5]], Id::Log5, 2, 2),
        (&[&[1, 2, -3]], Id::Log2, 0, 2),
    ] {
        let root = create_data_dir(files);
        assert_eq!(diagnose_fault_ids(&root), [id], "{files:?}");
        assert_eq!(run_repair(&root, id), (lost, Zxid(last)), "{files:?}");
    }
}

#[test]
fn unreadable_transactions_are_reported_as_lost() {
    for (files, expected) in [
        (
            &[&[1, 2, -3, 4][..]][..],
            ", and transaction 0x3, which is unreadable",
        ),
        (
            &[&[1, 2], &[5, 6]],
            ", and transactions 0x3 to 0x4, which are unreadable",
        ),
    ] {
        let root = create_data_dir(files);
        let id = diagnose_fault_ids(&root)[0];
        let loses = RepairPlan::new(id, &server_dirs(&root))
            .unwrap()
            .describe_data_loss()
            .unwrap();
        assert!(loses.ends_with(expected), "{loses}");
    }
}

#[test]
fn corrupt_header_loses_no_transactions() {
    for fill_byte in [0, 0xff] {
        // At the start of an epoch, zxids do not show whether earlier records are missing.
        let next = Zxid::new(1, 1).0;
        let root = create_data_dir(&[&[1, 2], &[next, next + 1], &[next + 2]]);
        let dirs = DataDirs::open(root.path(), root.path(), false).unwrap();
        for first in [next, next + 2] {
            let path = dirs.log.join(log_name(Zxid(first)));
            let mut bytes = fs::read(&path).unwrap();
            bytes[..16].fill(fill_byte);
            fs::write(path, bytes).unwrap();
        }
        let id = if fill_byte == 0 { Id::Log3 } else { Id::Log2 };
        assert_eq!(diagnose_fault_ids(&root), [id]);
        assert_eq!(run_repair(&root, id), (0, Zxid(next + 2)));
    }
}

#[test]
fn corruption_covered_by_snapshot_loses_nothing() {
    let root = create_data_dir(&[&[1, 2, -3, 4, 5, 6], &[7, 8]]);
    let dirs = DataDirs::open(root.path(), root.path(), false).unwrap();
    write_empty_snapshot(&dirs, 4);
    assert_eq!(diagnose_fault_ids(&root), [Id::Log2]);
    let plan = RepairPlan::new(Id::Log2, &server_dirs(&root)).unwrap();
    assert_eq!(plan.describe_data_loss(), None);
    assert_eq!(run_repair(&root, Id::Log2), (0, Zxid(8)));
    // The records after the corruption are kept, in a log named after the first of them.
    assert!(dirs.log.join("log.4").exists() && !dirs.log.join("log.1").exists());
}

#[test]
fn interrupted_repair_can_be_resumed() {
    let corrupt = || {
        let root = create_data_dir(&[&[1, 2, -3, 4, 5, 6], &[7, -8, 9], &[10]]);
        let dirs = DataDirs::open(root.path(), root.path(), false).unwrap();
        write_empty_snapshot(&dirs, 4);
        root
    };
    let steps = RepairPlan::new(Id::Log2, &server_dirs(&corrupt()))
        .unwrap()
        .step_count();
    assert!(steps > 3);
    for done in 0..steps {
        let root = corrupt();
        let place = server_dirs(&root);
        let plan = RepairPlan::new(Id::Log2, &place).unwrap();
        plan.apply_first_steps(done);
        assert_eq!(run_repair(&root, Id::Log2).1, Zxid(7), "after {done} steps");
    }
}

#[test]
fn corrupt_snapshot_beyond_logs_is_reported_as_data_loss() {
    for (corrupt_zxid, loses) in [
        (2, None),
        (5, Some("transactions 0x3 to 0x5, which are unreadable")),
    ] {
        let root = create_data_dir(&[&[1, 2]]);
        let dirs = DataDirs::open(root.path(), root.path(), false).unwrap();
        fs::write(dirs.snap.join(format!("snapshot.{corrupt_zxid}")), "ZKSN").unwrap();
        let is_reported =
            check_offline_targets(&[CheckTarget::Directory(server_dirs(&root))], false, 0)
                .exit_code()
                == 3;
        assert_eq!(is_reported, loses.is_some());
        let plan = RepairPlan::new(Id::Log4, &server_dirs(&root)).unwrap();
        assert_eq!(plan.describe_data_loss().as_deref(), loses);
        assert_eq!(run_repair(&root, Id::Log4), (0, Zxid(2)));
    }
}

#[test]
fn omitted_log_directory_produces_hint() {
    let root = tempfile::tempdir().unwrap();
    let [data, logs] = ["data", "logs"].map(|name| root.path().join(name));
    let dirs = DataDirs::open(&data, &logs, true).unwrap();
    write_empty_snapshot(&dirs, 0);
    let mut log = TxnLog::create(&dirs, LogConfig::default());
    log.append_record(Zxid(1), &encode_error_txn(1)).unwrap();
    log.close().unwrap();
    for (named, id, hint) in [
        (&data, Id::Log5, "add --data-log-dir"),
        (&logs, Id::Log4, "if this is the dataLogDir of zoo.cfg"),
    ] {
        let place = ServerDirs::from_paths(named, None).unwrap();
        let report = check_offline_targets(&[CheckTarget::Directory(place.clone())], false, 0);
        assert_eq!(report.findings[0].id, id);
        assert!(report.unchecked[0].contains(hint), "{report:?}");
        let plan = RepairPlan::new(id, &place);
        // Only a plan that discards transactions is refused.
        assert_eq!(plan.is_err(), id == Id::Log5);
        let text = plan.map_or_else(|refusal| refusal.to_string(), |plan| plan.to_string());
        assert!(text.contains(hint), "{text}");
    }
    let both = ServerDirs::from_paths(&data, Some(&logs)).unwrap();
    let report = check_offline_targets(&[CheckTarget::Directory(both)], false, 0);
    assert_eq!(report.exit_code(), 0, "{report:?}");
}

fn make_create_txn(path: &str, perms: i32, parent_cversion: i32) -> Txn {
    Txn::Create(CreateTxn {
        path: path.to_owned(),
        acl: vec![Acl::world(perms)],
        parent_cversion,
        ..CreateTxn::default()
    })
}

/// Applies the transactions, and writes them with their digests to a new log.
fn write_log(dirs: &DataDirs, tree: &mut DataTree, first_zxid: Zxid, txns: Vec<Txn>) {
    let mut log = TxnLog::create(dirs, LogConfig::default());
    for (zxid, txn) in (first_zxid.0..).map(Zxid).zip(txns) {
        let header = TxnHeader {
            client_id: SessionId(1),
            cxid: 0,
            zxid,
            time: 0,
            op: txn.opcode(),
        };
        tree.apply_txn(&header, &txn, &mut |_| {});
        let digest = Some(TxnDigest {
            version: TxnDigest::FORMAT_VERSION,
            tree_digest: tree.digest(),
        });
        let mut payload = Vec::new();
        TxnRecord {
            header,
            txn,
            digest,
        }
        .encode(&mut payload);
        log.append_record(zxid, &payload).unwrap();
    }
    log.sync().unwrap();
    log.close().unwrap();
}

fn create_test_data_dir() -> (TempDir, DataDirs, DataTree) {
    let root = create_data_dir(&[]);
    let dirs = DataDirs::open(root.path(), root.path(), false).unwrap();
    let options = TreeOptions {
        digest: true,
        ..TreeOptions::default()
    };
    (root, dirs, DataTree::new(0, options))
}

#[test]
fn missing_log_of_an_intermediate_epoch_is_found_and_repaired() {
    let (root, dirs, mut tree) = create_test_data_dir();
    for epoch in 1..=3 {
        let txns = vec![make_create_txn(&format!("/{epoch}"), Acl::ALL, -1)];
        write_log(&dirs, &mut tree, Zxid::new(epoch, 1), txns);
    }
    assert_eq!(diagnose_fault_ids(&root), []);
    fs::remove_file(dirs.log.join(log_name(Zxid::new(2, 1)))).unwrap();
    assert_eq!(diagnose_fault_ids(&root), [Id::Log5]);
    let plan = RepairPlan::new(Id::Log5, &server_dirs(&root)).unwrap();
    assert_eq!((plan.lost.count, plan.lost.may_be_more), (1, true));
    plan.apply_repair(
        &server_dirs(&root),
        &DirectoryLock::acquire(&server_dirs(&root)).unwrap(),
    )
    .unwrap();
    assert_eq!(read_log_history(&root).last, Zxid::new(1, 1));
}

#[test]
fn high_sequence_counter_is_reported_until_its_znode_is_deleted() {
    let (root, dirs, mut tree) = create_test_data_dir();
    let txns = vec![
        make_create_txn("/q", Acl::ALL, 1),
        make_create_txn("/q/a", Acl::ALL, i32::MAX - 1000),
    ];
    write_log(&dirs, &mut tree, Zxid(1), txns);
    assert_eq!(diagnose_fault_ids(&root), [Id::Seq1]);
    write_tree_snapshot(&dirs, &tree, 2);
    assert_eq!(diagnose_fault_ids(&root), [Id::Seq1]);
    let delete = |path: &str| Txn::Delete(DeleteTxn { path: path.into() });
    write_log(
        &dirs,
        &mut tree,
        Zxid(3),
        vec![delete("/q/a"), delete("/q")],
    );
    assert_eq!(diagnose_fault_ids(&root), []);
}

#[test]
fn exhausted_sequence_counter_is_a_problem() {
    for (counter, exit_code, expected) in [
        (
            i32::MAX - 1,
            4,
            "(warning): sequence numbers are running out",
        ),
        (i32::MAX, 3, "(problem): sequence numbers are exhausted"),
    ] {
        let (root, dirs, mut tree) = create_test_data_dir();
        let txns = vec![
            make_create_txn("/q", Acl::ALL, 1),
            make_create_txn("/q/a", Acl::ALL, counter),
        ];
        write_log(&dirs, &mut tree, Zxid(1), txns);
        let report = check_offline_targets(&[CheckTarget::Directory(server_dirs(&root))], false, 0);
        let mut text = Vec::new();
        report.print_text(&mut text).unwrap();
        let text = String::from_utf8(text).unwrap();
        assert!(text.contains(expected), "{text}");
        assert_eq!(report.exit_code(), exit_code, "{text}");
    }
}

#[test]
fn acl_finding_is_marked_if_snapshot_is_outdated() {
    let (root, dirs, mut tree) = create_test_data_dir();
    let is_marked = || {
        let report = check_offline_targets(&[CheckTarget::Directory(server_dirs(&root))], false, 0);
        assert_eq!(report.findings[0].id, Id::Auth1);
        report.findings[0]
            .what
            .contains("snapshot at 0x1; transactions up to 0x2")
    };
    write_log(&dirs, &mut tree, Zxid(1), vec![make_create_txn("/a", 0, 1)]);
    write_tree_snapshot(&dirs, &tree, 1);
    assert!(!is_marked());
    write_log(
        &dirs,
        &mut tree,
        Zxid(2),
        vec![make_create_txn("/b", Acl::ALL, 2)],
    );
    assert!(is_marked());
}

#[test]
fn acl_for_the_empty_subject_is_reported_as_shared() {
    let (root, dirs, mut tree) = create_test_data_dir();
    let create = |(path, id): (&str, &str)| {
        Txn::Create(CreateTxn {
            path: path.to_owned(),
            acl: vec![Acl {
                perms: Acl::ALL,
                id: ox_proto::Id::new("x509", id),
            }],
            parent_cversion: -1,
            ..CreateTxn::default()
        })
    };
    let znodes = [("/a", "CN=a"), ("/b", ""), ("/c", "URI:spiffe://c")];
    write_log(&dirs, &mut tree, Zxid(1), znodes.map(create).into());
    write_tree_snapshot(&dirs, &tree, 3);
    let report = check_offline_targets(&[CheckTarget::Directory(server_dirs(&root))], false, 0);
    let [finding] = &report.findings[..] else {
        panic!("{report:?}");
    };
    assert_eq!(finding.id, Id::Expose1);
    assert!(finding.what.ends_with("empty subject: /b"), "{finding:?}");
}
