//! Tests for digest mismatches found while loading a directory.

use std::cell::RefCell;
use std::fs;
use std::io;
use std::ops::Range;
use std::sync::Once;

use ox_proto::{CreateTxn, SessionId, Txn, TxnDigest, TxnHeader, TxnRecord, Zxid};
use ox_store::{LoadError, StoreSettings, load_database};
use ox_tree::image::SnapshotTreeWriter;
use ox_tree::{DataTree, TreeOptions};
use ox_txnlog::{
    DataDirs, LogConfig, ReplayError, SnapshotCompression, SnapshotWriter, TxnLog, log_name,
    push_entry,
};

use crate::support::member_store_settings;

const TREE_OPTIONS: TreeOptions = TreeOptions {
    extended_types: false,
    emulate_353_ttl: false,
    digest: true,
};

/// The index of the first record of epoch 2.
const EPOCH_2_START_INDEX: usize = 4;

#[derive(Clone, Copy)]
enum LogAuthor {
    Oxkeeper,
    Apache,
}

/// Builds four create transactions in each of two epochs, all with correct digests.
fn build_history() -> Vec<TxnRecord> {
    build_modified_history(|_, _| {})
}

fn build_modified_history(change: impl Fn(usize, &mut CreateTxn)) -> Vec<TxnRecord> {
    let mut tree = DataTree::new(1, TREE_OPTIONS);
    let zxids = (1..=2).flat_map(|epoch| (1..=4).map(move |counter| Zxid::new(epoch, counter)));
    let records = zxids.enumerate().map(|(index, zxid)| {
        let mut create = CreateTxn {
            path: format!("/{index}"),
            parent_cversion: i32::try_from(index).unwrap() + 1,
            ..CreateTxn::default()
        };
        change(index, &mut create);
        let txn = Txn::Create(create);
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
        TxnRecord {
            header,
            txn,
            digest,
        }
    });
    records.collect()
}

fn corrupt_digests(records: &mut [TxnRecord]) {
    for record in records {
        record.digest.as_mut().unwrap().tree_digest += 1;
    }
}

/// Writes a fuzzy snapshot and one transaction log, and then loads the database from them. The
/// snapshot begins after the first `snapshot_range.start` records have been applied, and ends after
/// the first `snapshot_range.end` records have been applied.
fn write_and_load_history(
    records: &[TxnRecord],
    snapshot_range: Range<usize>,
    logged_records: &[TxnRecord],
    writer: LogAuthor,
) -> Result<Option<Zxid>, LoadError> {
    let root = tempfile::tempdir().unwrap();
    let dirs = DataDirs::open(root.path(), root.path(), true).unwrap();
    write_snapshot(&dirs, records, snapshot_range, false);
    write_log(&dirs, logged_records, writer);
    load(&dirs, StoreSettings::standalone_defaults(1))
}

/// Writes a fuzzy snapshot. One that was received from a leader does not record where it ends.
fn write_snapshot(
    dirs: &DataDirs,
    records: &[TxnRecord],
    snapshot_range: Range<usize>,
    is_received: bool,
) {
    let mut tree = DataTree::new(1, TREE_OPTIONS);
    for record in &records[..snapshot_range.end] {
        tree.apply_txn(&record.header, &record.txn, &mut |_| {});
    }
    let mut bytes = Vec::new();
    let mut image = SnapshotTreeWriter::begin(&tree, std::iter::empty(), &mut bytes);
    while image.write_chunk(&tree, 100, &mut bytes) {}
    let name = records[snapshot_range.start - 1].header.zxid;
    let mut file = SnapshotWriter::create(dirs, name, SnapshotCompression::None).unwrap();
    file.write(&bytes).unwrap();
    let last = tree.last_zxid();
    if is_received {
        file.install(Zxid::ZERO, 0, name).unwrap()
    } else {
        file.finish(last, tree.digest(), last).unwrap()
    };
}

fn write_log(dirs: &DataDirs, logged_records: &[TxnRecord], writer: LogAuthor) {
    let payloads = logged_records.iter().map(|record| {
        let mut payload = Vec::new();
        record.encode(&mut payload);
        (record.header.zxid, payload)
    });
    match writer {
        LogAuthor::Oxkeeper => {
            let mut log = TxnLog::create(dirs, LogConfig::default());
            payloads.for_each(|(zxid, payload)| log.append_record(zxid, &payload).unwrap());
            log.sync().unwrap();
        }
        LogAuthor::Apache => {
            let mut bytes = b"ZKLG\0\0\0\x02\0\0\0\0\0\0\0\0".to_vec();
            payloads.for_each(|(_, payload)| push_entry(&payload, &mut bytes));
            fs::write(
                dirs.log.join(log_name(logged_records[0].header.zxid)),
                bytes,
            )
            .unwrap();
        }
    }
}

fn load(dirs: &DataDirs, mut settings: StoreSettings) -> Result<Option<Zxid>, LoadError> {
    settings.tree = TREE_OPTIONS;
    load_database(dirs, &settings).map(|found| found.digest_mismatch)
}

#[track_caller]
fn assert_log_gap_error(loaded: Result<Option<Zxid>, LoadError>) {
    match loaded {
        Err(LoadError::Replay(ReplayError::Apply { zxid, .. })) => {
            assert_eq!(zxid, Zxid::new(2, 1))
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn single_record_missing_between_snapshot_and_epoch_is_refused() {
    let records = build_history();
    let load = |snapshot| {
        write_and_load_history(
            &records,
            snapshot,
            &records[EPOCH_2_START_INDEX..],
            LogAuthor::Oxkeeper,
        )
    };
    assert_eq!(load(4..4).unwrap(), None);
    assert_log_gap_error(load(3..3));
}

#[test]
fn log_that_skips_the_end_of_a_fuzzy_snapshot_is_refused() {
    let records = build_history();
    for writer in [LogAuthor::Oxkeeper, LogAuthor::Apache] {
        assert_log_gap_error(write_and_load_history(
            &records,
            1..2,
            &records[EPOCH_2_START_INDEX..],
            writer,
        ));
    }
}

#[test]
fn wrong_digests_in_an_apache_log_are_accepted() {
    for first_wrong in [2, EPOCH_2_START_INDEX] {
        let mut records = build_history();
        corrupt_digests(&mut records[first_wrong..]);
        let loaded = write_and_load_history(&records, 1..1, &records, LogAuthor::Apache);
        assert_eq!(loaded.unwrap(), None);
    }
}

#[test]
fn wrong_digests_after_a_counter_overflow_are_accepted() {
    for overflow in [2, EPOCH_2_START_INDEX] {
        let mut records = build_modified_history(|index, create| {
            if index == overflow {
                create.parent_cversion = i32::MIN;
            }
        });
        corrupt_digests(&mut records[overflow..]);
        let loaded = write_and_load_history(&records, 1..1, &records, LogAuthor::Oxkeeper);
        assert_eq!(loaded.unwrap(), None);
    }
}

#[test]
fn digest_mismatch_is_reported_only_if_it_persists_to_the_last_record() {
    let load = |wrong: Range<usize>| {
        let mut records = build_history();
        corrupt_digests(&mut records[wrong]);
        write_and_load_history(&records, 1..1, &records, LogAuthor::Oxkeeper).unwrap()
    };
    assert_eq!(load(2..8), Some(Zxid::new(1, 3)));
    assert_eq!(load(2..7), None);
    assert_eq!(load(EPOCH_2_START_INDEX..7), None);
    // The snapshot may be a fuzzy one from a leader.
    assert_eq!(load(1..8), None);
}

thread_local! {
    static LOG_OUTPUT: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
}

/// Collects log messages separately for each test's thread.
struct ThreadLog;

impl io::Write for ThreadLog {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        LOG_OUTPUT.with_borrow_mut(|output| output.write(bytes))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Loads a snapshot that is named after the first record and includes the first four, followed by
/// `logged_records`. Returns the zxid of the digest mismatch in the server's log, if there is one.
fn logged_mismatch(
    logged_records: &[TxnRecord],
    is_received: bool,
    settings: StoreSettings,
) -> Option<Zxid> {
    static SUBSCRIBER: Once = Once::new();
    SUBSCRIBER.call_once(|| tracing_subscriber::fmt().with_writer(|| ThreadLog).init());
    let root = tempfile::tempdir().unwrap();
    let dirs = DataDirs::open(root.path(), root.path(), true).unwrap();
    write_snapshot(&dirs, &build_history(), 1..4, is_received);
    write_log(&dirs, logged_records, LogAuthor::Oxkeeper);
    load(&dirs, settings).unwrap();
    let output = String::from_utf8(LOG_OUTPUT.take()).unwrap();
    let (_, rest) = output.split_once("Digests are not matching. Value is Zxid. Value:")?;
    Some(Zxid(rest.split_once(';').unwrap().0.parse().unwrap()))
}

#[test]
fn member_logs_no_mismatch_wherever_it_stops_after_a_fuzzy_snapshot() {
    let records = build_history();
    for end in 2..=records.len() {
        assert_eq!(
            logged_mismatch(&records[1..end], true, member_store_settings()),
            None,
            "{end} records"
        );
    }
}

#[test]
fn standalone_server_logs_a_mismatch_if_its_tree_stays_fuzzy() {
    let records = build_history();
    let logged = |end| {
        logged_mismatch(
            &records[1..end],
            true,
            StoreSettings::standalone_defaults(1),
        )
    };
    assert_eq!(logged(3), Some(Zxid::new(1, 2)));
    assert_eq!(logged(4), None);
}

#[test]
fn persistent_mismatch_after_a_fuzzy_snapshot_is_logged_with_its_zxid() {
    for (is_received, first_wrong) in [(true, 5), (false, 5), (false, 3)] {
        let mut records = build_history();
        corrupt_digests(&mut records[first_wrong..]);
        let logged = logged_mismatch(&records[1..], is_received, member_store_settings());
        assert_eq!(logged, Some(records[first_wrong].header.zxid));
    }
}
