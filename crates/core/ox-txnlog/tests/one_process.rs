//! Runs random sequences of a learner's disk operations: append, roll, snapshot, truncate, install
//! a leader's snapshot, and reopen the log. After each one, a restart must recover the expected
//! history.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use ox_proto::{OpCode, SessionId, SetDataTxn, Txn, TxnHeader, TxnRecord, Zxid};
use ox_txnlog::{
    CallerError, DataDirs, DirLock, ImageSink, LoadOptions, LogConfig, ReplayOptions,
    SnapshotCompression, SnapshotWriter, TxnLog, load_newest_snapshot, replay_logs,
    truncate_history,
};
use proptest::prelude::*;
use tempfile::TempDir;

#[derive(Clone, Copy, Debug)]
enum StorageOperation {
    Append {
        records: usize,
        new_epoch: bool,
    },
    Roll,
    Snapshot,
    /// Truncates the last `records` records, optionally back to the start of the epoch.
    Truncate {
        records: usize,
        epoch_begin: bool,
    },
    /// Installs a snapshot whose zxid is in the same epoch as the last zxid and differs from it by
    /// `distance`.
    Install {
        distance: i32,
    },
    /// Restarts, with or without closing the log first.
    Restart {
        closed: bool,
    },
}

fn arbitrary_operation() -> impl Strategy<Value = StorageOperation> {
    prop_oneof![
        4 => (1_usize..6, prop::bool::weighted(0.2))
            .prop_map(|(records, new_epoch)| StorageOperation::Append { records, new_epoch }),
        2 => Just(StorageOperation::Roll),
        2 => Just(StorageOperation::Snapshot),
        2 => (0_usize..12, prop::bool::weighted(0.2))
            .prop_map(|(records, epoch_begin)| StorageOperation::Truncate { records, epoch_begin }),
        1 => (-4_i32..5).prop_map(|distance| StorageOperation::Install { distance }),
        1 => any::<bool>().prop_map(|closed| StorageOperation::Restart { closed }),
    ]
}

/// A simulated learner's data directories, together with a model of their expected content.
struct TestLearner {
    _root: TempDir,
    dirs: DataDirs,
    _lock: DirLock,
    log: TxnLog,
    /// The zxids of the snapshots, in ascending order.
    snapshots: Vec<Zxid>,
    /// The records in order. Each has a unique payload.
    records: Vec<(Zxid, Vec<u8>)>,
    written: i32,
}

impl TestLearner {
    fn new() -> Self {
        let root = tempfile::tempdir().unwrap();
        let dirs = DataDirs::open(root.path(), root.path(), true).unwrap();
        let lock = dirs.lock_and_clean_up().unwrap();
        let mut learner = Self {
            _root: root,
            log: open_log(&dirs),
            _lock: lock,
            dirs,
            snapshots: Vec::new(),
            records: Vec::new(),
            written: 0,
        };
        learner.apply_operation(StorageOperation::Snapshot);
        learner
    }

    fn last_zxid(&self) -> Zxid {
        let of_snapshots = self.snapshots.last().copied().unwrap_or(Zxid::ZERO);
        self.records
            .last()
            .map_or(of_snapshots, |(last, _)| (*last).max(of_snapshots))
    }

    fn apply_operation(&mut self, operation: StorageOperation) {
        match operation {
            StorageOperation::Append { records, new_epoch } => {
                self.append_records(records, new_epoch)
            }
            StorageOperation::Roll => self.log.roll().unwrap(),
            StorageOperation::Snapshot => {
                let last = self.last_zxid();
                begin_snapshot(&self.dirs, last)
                    .finish(last, 0, last)
                    .unwrap();
                self.snapshots.retain(|&zxid| zxid != last);
                self.snapshots.push(last);
            }
            StorageOperation::Truncate {
                records,
                epoch_begin,
            } => {
                let kept = self.records.len().saturating_sub(records);
                let record = self.records[..kept].last();
                let to = record.map_or(self.snapshots[0], |(zxid, _)| *zxid);
                self.truncate_to(if epoch_begin {
                    Zxid::new(to.epoch(), 0)
                } else {
                    to
                });
            }
            StorageOperation::Install { distance } => {
                let last = self.last_zxid();
                let counter = last.counter().saturating_add_signed(distance);
                let zxid = Zxid::new(last.epoch(), counter);
                self.reopen_log();
                begin_snapshot(&self.dirs, zxid)
                    .install(zxid, 0, zxid)
                    .unwrap();
                (self.snapshots, self.records) = (vec![zxid], Vec::new());
            }
            StorageOperation::Restart { closed: true } => self.reopen_log(),
            StorageOperation::Restart { closed: false } => self.log = open_log(&self.dirs),
        }
    }

    fn append_records(&mut self, records: usize, new_epoch: bool) {
        for record in 0..records {
            let zxid = if new_epoch && record == 0 {
                self.last_zxid().next_epoch().unwrap()
            } else {
                self.last_zxid().next().unwrap()
            };
            self.written += 1;
            let payload = build_payload(zxid, self.written);
            self.log.append_record(zxid, &payload).unwrap();
            self.records.push((zxid, payload));
        }
        let report = self.log.sync().unwrap();
        assert_eq!(report.records, records);
    }

    fn truncate_to(&mut self, target_zxid: Zxid) {
        self.reopen_log();
        let kept = self
            .records
            .partition_point(|&(zxid, _)| zxid <= target_zxid);
        let snapshot = self.snapshots.iter().rfind(|&&zxid| zxid <= target_zxid);
        let truncated = truncate_history(&self.dirs, target_zxid, &ReplayOptions::default());
        let Some(&snapshot) = snapshot else {
            truncated.unwrap_err();
            return;
        };
        let record = self.records[..kept].last().map(|&(zxid, _)| zxid);
        let last = record.unwrap_or(snapshot).max(snapshot);
        assert_eq!(truncated.unwrap().last, last);
        self.records.truncate(kept);
        self.snapshots.retain(|&zxid| zxid <= target_zxid);
    }

    /// Closes the log and opens a new one.
    fn reopen_log(&mut self) {
        let log = std::mem::replace(&mut self.log, open_log(&self.dirs));
        log.close().unwrap();
    }

    /// Checks the history that would be recovered after a crash.
    fn assert_recoverable_history(&self) {
        let root = tempfile::tempdir().unwrap();
        let dirs = DataDirs::open(root.path(), root.path(), true).unwrap();
        for file in std::fs::read_dir(&self.dirs.snap).unwrap() {
            let file = file.unwrap();
            std::fs::copy(file.path(), dirs.snap.join(file.file_name())).unwrap();
        }
        let loaded = load_newest_snapshot(&dirs, LoadOptions::default(), ZxidSink::default);
        let loaded = loaded.unwrap().unwrap();
        let snapshot = *self.snapshots.last().unwrap();
        assert_eq!(
            (loaded.file.zxid, loaded.sink.0),
            (snapshot, Some(snapshot))
        );
        let after = self.records.iter().filter(|(zxid, _)| *zxid > snapshot);
        let mut expected = after.map(|(_, payload)| payload.as_slice());
        let options = ReplayOptions::default();
        let replay = replay_logs(&dirs, snapshot, &options, &mut |payload, _, _| {
            assert_eq!(Some(payload), expected.next());
            Ok(())
        });
        assert_eq!(replay.unwrap().last, self.last_zxid());
        assert_eq!(expected.next(), None);
    }
}

fn open_log(dirs: &DataDirs) -> TxnLog {
    let config = LogConfig {
        preallocate: 16 << 10,
        ..LogConfig::default()
    };
    TxnLog::create(dirs, config)
}

fn build_payload(zxid: Zxid, version: i32) -> Vec<u8> {
    let mut payload = Vec::new();
    TxnRecord {
        header: TxnHeader {
            client_id: SessionId(1),
            cxid: version,
            zxid,
            time: 0,
            op: OpCode::SetData,
        },
        txn: Txn::SetData(SetDataTxn {
            path: "/a".to_owned(),
            data: Some(vec![5; 100].into()),
            version,
        }),
        digest: None,
    }
    .encode(&mut payload);
    payload
}

/// Creates an unfinished snapshot whose only content is `zxid`.
fn begin_snapshot(dirs: &DataDirs, zxid: Zxid) -> SnapshotWriter {
    let mut writer = SnapshotWriter::create(dirs, zxid, SnapshotCompression::None).unwrap();
    writer.write(&zxid.0.to_be_bytes()).unwrap();
    writer
}

#[derive(Default)]
struct ZxidSink(Option<Zxid>);

impl ImageSink for ZxidSink {
    fn feed(&mut self, window: &[u8]) -> Result<(usize, bool), CallerError> {
        self.0 = window
            .first_chunk()
            .map(|bytes| Zxid(i64::from_be_bytes(*bytes)));
        match self.0 {
            Some(_) => Ok((8, true)),
            None => Ok((0, false)),
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn restart_always_recovers_the_expected_history(operations in proptest::collection::vec(arbitrary_operation(), 1..16)) {
        let mut learner = TestLearner::new();
        for operation in operations {
            learner.apply_operation(operation);
            learner.assert_recoverable_history();
        }
    }
}
