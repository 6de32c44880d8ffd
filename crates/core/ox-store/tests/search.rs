//! Checks when a learner gets a DIFF from the on-disk log, and what is then sent.

use std::cell::Cell;
use std::fs;
use std::time::Duration;

use ox_proto::{
    Acl, CheckVersionTxn, CloseSessionTxn, Id, MultiTxn, PacketType, QuorumPacket, SessionId,
    SetAclTxn, SetDataTxn, Txn, TxnHeader, TxnRecord, Zxid,
};
use ox_store::{
    LogMatch, LogRangeReader, SnapshotReason, StoreSettings, search_log, search_time_limit,
};
use ox_txnlog::{DataDirs, LogConfig, TxnLog, log_name};
use ox_zab::LogSearchResult;
use tempfile::TempDir;

use crate::support::member_store_settings;

const LARGE_TREE_BYTES: u64 = 10 << 30;

/// A log whose records have the counters 1 to `count`, and the same transaction.
struct TestLog {
    _root: TempDir,
    dirs: DataDirs,
    settings: StoreSettings,
    record: TxnRecord,
}

impl TestLog {
    fn write(count: u32, txn: Txn) -> Self {
        let root = tempfile::tempdir().unwrap();
        let header = TxnHeader {
            client_id: SessionId(1),
            cxid: 1,
            zxid: Zxid::ZERO,
            time: 0,
            op: txn.opcode(),
        };
        let mut log = Self {
            dirs: DataDirs::open(root.path(), root.path(), true).unwrap(),
            _root: root,
            settings: member_store_settings(),
            record: TxnRecord {
                header,
                txn,
                digest: None,
            },
        };
        let mut writer = TxnLog::create(&log.dirs, LogConfig::default());
        for counter in 1..=count {
            writer
                .append_record(zxid(counter), &log.payload(counter))
                .unwrap();
        }
        writer.sync().unwrap();
        log
    }

    fn payload(&mut self, counter: u32) -> Vec<u8> {
        let mut payload = Vec::new();
        self.record.header.zxid = zxid(counter);
        self.record.encode(&mut payload);
        payload
    }

    fn set_size_factor(&mut self, factor: Option<f64>) {
        self.settings.member.as_mut().unwrap().snapshot_size_factor = factor;
    }

    fn search(&self, last: u32, end: u32, tree_bytes: u64) -> Result<LogMatch, SnapshotReason> {
        search_log(
            &self.dirs,
            &self.settings,
            zxid(last),
            zxid(end),
            tree_bytes,
            &|| false,
        )
    }
}

fn zxid(counter: u32) -> Zxid {
    Zxid::new(1, counter)
}

fn set_data(value_bytes: usize) -> Txn {
    Txn::SetData(SetDataTxn {
        path: "/a".into(),
        data: Some(vec![1; value_bytes].into()),
        version: 1,
    })
}

#[test]
fn thousand_small_writes_are_sent_from_the_log() {
    let log = TestLog::write(3000, set_data(1));
    let found = log.search(2000, 2500, 1 << 20).unwrap();
    assert_eq!(found.result, LogSearchResult::Found);
}

#[test]
fn size_factor_limits_the_records_that_are_not_in_memory() {
    let mut log = TestLog::write(30, set_data(1));
    let ten_records = 10 * log.payload(1).len() as u64;
    log.set_size_factor(Some(0.5));
    log.search(1, 11, 2 * ten_records).unwrap();
    let too_large = log.search(1, 12, 2 * ten_records);
    assert!(matches!(too_large, Err(SnapshotReason::SizeFactor)));
    log.set_size_factor(Some(0.0));
    log.search(1, 30, 1).unwrap();
    log.set_size_factor(None);
    assert!(matches!(
        log.search(1, 2, LARGE_TREE_BYTES),
        Err(SnapshotReason::Disabled)
    ));
}

#[test]
fn log_must_reach_from_the_learner_to_the_history_in_memory() {
    let log = TestLog::write(10, set_data(1));
    for (last, end) in [(0, 5), (5, 11), (10, 11)] {
        let found = log.search(last, end, LARGE_TREE_BYTES);
        assert!(
            matches!(found, Err(SnapshotReason::Missing)),
            "{last} to {end}"
        );
    }
}

#[test]
fn learner_memory_is_limited_for_every_kind_of_transaction() {
    let check = Txn::Check(CheckVersionTxn {
        path: "/a".into(),
        version: 1,
    });
    let multi = Txn::Multi(MultiTxn {
        txns: vec![check; 1000],
    });
    let close = Txn::CloseSession(CloseSessionTxn {
        paths_to_delete: Some(vec!["/a".into(); 10_000]),
    });
    let id = Id {
        scheme: "ip".into(),
        id: "::1".into(),
    };
    let acl = vec![Acl { perms: 1, id }; 1000];
    let set_acl = Txn::SetAcl(SetAclTxn {
        path: "/a".into(),
        acl,
        version: 1,
    });
    for (txn, fitting, excessive) in [
        (set_data(1), 50_000, 130_000),
        (set_data(1_000_000), 20, 40),
        (multi, 200, 600),
        (close, 50, 170),
        (set_acl, 200, 700),
    ] {
        let op = txn.opcode();
        let log = TestLog::write(excessive, txn);
        let last = excessive - fitting;
        let found = log.search(last, excessive, LARGE_TREE_BYTES);
        assert!(found.is_ok(), "{op:?}: {found:?}");
        // The records after the second are in memory, but the learner must hold them too.
        let found = log.search(1, 2, LARGE_TREE_BYTES);
        assert!(
            matches!(found, Err(SnapshotReason::LearnerMemory { .. })),
            "{op:?}: {found:?}"
        );
    }
}

#[test]
fn learner_memory_limit_follows_the_settings() {
    let mut log = TestLog::write(10, set_data(200_000));
    log.search(1, 10, LARGE_TREE_BYTES).unwrap();
    log.settings.member.as_mut().unwrap().max_diff_memory = 2 << 20;
    let reason = log.search(1, 10, LARGE_TREE_BYTES).unwrap_err();
    assert!(reason.to_string().contains("than 2 MiB"), "{reason}");
}

#[test]
fn cancelled_search_stops_before_and_after_the_position() {
    let log = TestLog::write(100, set_data(1));
    for allowed_checks in [0, 10, 70] {
        let checks = Cell::new(0);
        let is_cancelled = || allowed_checks <= checks.replace(checks.get() + 1);
        let found = search_log(
            &log.dirs,
            &log.settings,
            zxid(50),
            zxid(100),
            LARGE_TREE_BYTES,
            &is_cancelled,
        );
        assert!(matches!(found, Err(SnapshotReason::TimedOut)), "{found:?}");
    }
    // The position is the last record, so only the scan for it can notice the cancellation.
    let checks = Cell::new(0);
    let is_cancelled = || 10 <= checks.replace(checks.get() + 1);
    let found = search_log(
        &log.dirs,
        &log.settings,
        zxid(100),
        zxid(101),
        LARGE_TREE_BYTES,
        &is_cancelled,
    );
    assert!(matches!(found, Err(SnapshotReason::TimedOut)), "{found:?}");
}

#[test]
fn time_limit_leaves_room_for_a_snapshot_and_for_held_connections() {
    let limit_ms = |init_limit_s| search_time_limit(Duration::from_secs(init_limit_s)).as_millis();
    assert_eq!([2, 10, 20, 600].map(limit_ms), [500, 2500, 3000, 3000]);
}

#[test]
fn diff_does_not_read_the_start_of_the_log_again() {
    let mut log = TestLog::write(100, set_data(1));
    let start = log.search(97, 99, LARGE_TREE_BYTES).unwrap().start;
    let mut expected = Vec::new();
    for counter in [98, 99] {
        let payload = log.payload(counter);
        QuorumPacket::write(
            PacketType::Proposal,
            zxid(counter),
            Some(&payload),
            &mut expected,
        );
        QuorumPacket::write(PacketType::Commit, zxid(counter), None, &mut expected);
    }
    let read_after = |after| {
        let mut reader = LogRangeReader::new(&log.dirs, 1 << 20, start, zxid(after), zxid(99));
        let mut packets = Vec::new();
        reader.read_next_chunk(&mut packets).map(|_| packets)
    };

    // A scan from the start would end at the zeroed records.
    let path = log.dirs.log.join(log_name(zxid(1)));
    let mut bytes = fs::read(&path).unwrap();
    bytes[100..1000].fill(0);
    fs::write(&path, bytes).unwrap();
    assert_eq!(read_after(97).unwrap(), expected);
    assert!(read_after(96).is_err(), "a DIFF with a gap");
    fs::remove_file(path).unwrap();
    assert!(read_after(97).is_err(), "a purged log");
}
