//! Checks how a member starts with corrupt, lost or quarantined data.

mod digests;

use std::error::Error;
use std::fs;
use std::path::{Path, PathBuf};

use ox_proto::{
    CreateTxn, DataLossKind, DataState, OpCode, SessionId, Txn, TxnDigest, TxnHeader, TxnRecord,
    Zxid,
};
use ox_state::Database;
use ox_store::{
    CompletedDiskRequest, DiskStore, IncrementalSnapshot, StartError, StartedStore, StoreSettings,
    start_store,
};
use ox_tree::DataTree;
use ox_txnlog::{DataDirs, SnapshotCompression};
use ox_zab::{DiskCompletion, DiskRequest, QuarantinePolicy};

use crate::support::member_store_settings;

struct TestMember {
    root: tempfile::TempDir,
    settings: StoreSettings,
}

impl TestMember {
    fn new() -> Self {
        Self {
            root: tempfile::tempdir().unwrap(),
            settings: member_store_settings(),
        }
    }

    /// Creates a member with records 1 to 9 in epoch 1.
    fn with_history() -> Self {
        let member = Self::new();
        member.append_log_records(member.start().unwrap(), 1..=9);
        member
    }

    fn set_repair_from_peers(&mut self, enabled: bool) {
        self.settings.member.as_mut().unwrap().repairs = enabled;
    }

    fn open_data_dirs(&self) -> DataDirs {
        DataDirs::open(self.root.path(), self.root.path(), true).unwrap()
    }

    fn start(&self) -> Result<StartedStore, StartError> {
        let dirs = self.open_data_dirs();
        let _lock = dirs.lock_and_clean_up().unwrap();
        start_store(&dirs, &self.settings)
    }

    /// Logs records after startup, as a follower in epoch 1 would.
    fn append_log_records(&self, started: StartedStore, zxids: std::ops::RangeInclusive<i64>) {
        let dirs = self.open_data_dirs();
        let database = Database::new(started.state, 1);
        if started.wants_snapshot {
            write_snapshot(&dirs, &database);
        }
        let mut store = DiskStore::new(&dirs, self.settings.clone(), 1);
        for request in [
            DiskRequest::AcceptEpoch(1),
            DiskRequest::StoreCurrentEpoch(1),
        ] {
            store.execute_request(request, &&database).unwrap();
        }
        for counter in zxids {
            let zxid = Zxid((1 << 32) + counter);
            store
                .append_record(zxid, &encode_create_record(zxid))
                .unwrap();
        }
        store.sync().unwrap();
        store.close().unwrap();
    }

    fn data_file_path(&self, name: &str) -> PathBuf {
        self.root.path().join("version-2").join(name)
    }

    fn first_log_path(&self) -> PathBuf {
        self.data_file_path("log.100000001")
    }

    fn list_file_names(&self) -> Vec<String> {
        let entries = fs::read_dir(self.root.path().join("version-2")).unwrap();
        let mut names: Vec<_> = entries
            .map(|entry| entry.unwrap().file_name().into_string().unwrap())
            .filter(|name| name != "oxkeeper.lock" && name != "oxkeeper.shutdown")
            .collect();
        names.sort();
        names
    }
}

fn write_snapshot(dirs: &DataDirs, database: &Database) {
    let mut image = IncrementalSnapshot::begin(dirs, SnapshotCompression::None, database);
    image.serialize_next_chunk(database, usize::MAX);
    image.finish().unwrap();
}

fn encode_create_record(zxid: Zxid) -> Vec<u8> {
    let header = TxnHeader {
        client_id: SessionId(1),
        cxid: 1,
        zxid,
        time: 1,
        op: OpCode::Create,
    };
    let txn = Txn::Create(CreateTxn {
        path: format!("/{}", zxid.counter()),
        data: None,
        acl: vec![ox_proto::Acl::world(31)],
        ephemeral: false,
        parent_cversion: i32::try_from(zxid.counter()).unwrap(),
    });
    let mut payload = Vec::new();
    TxnRecord {
        header,
        txn,
        digest: None,
    }
    .encode(&mut payload);
    payload
}

/// Changes one byte in the middle of the first record.
fn corrupt_first_record(path: &Path) {
    let mut bytes = fs::read(path).unwrap();
    bytes[60] ^= 1;
    fs::write(path, bytes).unwrap();
}

fn last_zxid_of(started: &StartedStore) -> i64 {
    started.state.tree.last_zxid().0
}

fn is_quarantined(member: &TestMember, entry: &str, name: &str) -> bool {
    member
        .data_file_path(&format!("oxkeeper.quarantine/{entry}/version-2/{name}"))
        .exists()
}

const LAST_ZXID: i64 = (1 << 32) + 9;

#[track_caller]
fn assert_cannot_vote(started: &StartedStore) {
    assert_eq!(last_zxid_of(started), 0);
    assert_eq!(started.epochs.unwrap().current, None);
    assert!(!started.wants_snapshot);
}

#[test]
fn corruption_is_reported_with_its_position_and_files_are_unchanged() {
    for (name, told) in [
        ("log.100000001", "offset"),
        ("snapshot.0", "valid snapshots"),
        ("currentEpoch", "currentEpoch"),
        ("acceptedEpoch", "acceptedEpoch"),
    ] {
        let member = TestMember::with_history();
        if name.contains("Epoch") {
            fs::write(member.data_file_path(name), "x1").unwrap()
        } else {
            corrupt_first_record(&member.data_file_path(name))
        }
        let before = (
            member.list_file_names(),
            fs::read(member.data_file_path(name)).unwrap(),
        );
        let error = member.start().unwrap_err();
        let mut text = error.to_string();
        let mut cause: Option<&dyn Error> = Error::source(&error);
        while let Some(error) = cause {
            text += &error.to_string();
            cause = error.source();
        }
        assert!(text.contains(told), "{name}: {text}");
        assert_eq!(
            before,
            (
                member.list_file_names(),
                fs::read(member.data_file_path(name)).unwrap()
            )
        );
    }
}

#[test]
fn corrupt_history_is_quarantined_and_member_cannot_vote_until_it_is_replaced() {
    let mut member = TestMember::with_history();
    corrupt_first_record(&member.first_log_path());
    member.set_repair_from_peers(true);
    let started = member.start().unwrap();
    assert_cannot_vote(&started);
    assert_eq!(
        started.epochs.unwrap().accepted,
        Some(1),
        "the accepted epoch is kept"
    );
    assert_eq!(
        member.list_file_names(),
        [
            "acceptedEpoch",
            "currentEpoch",
            "oxkeeper.meta",
            "oxkeeper.quarantine",
        ]
    );
    for name in [
        "currentEpoch",
        "log.100000001",
        "oxkeeper.meta",
        "snapshot.0",
    ] {
        assert!(is_quarantined(&member, "1-repair", name), "{name}");
    }
    // The result is the same even if the next start does not allow repairs.
    member.set_repair_from_peers(false);
    assert_cannot_vote(&member.start().unwrap());

    // The leader sends a snapshot.
    let healthy = TestMember::with_history();
    let database = Database::new(healthy.start().unwrap().state, 1);
    let dirs = member.open_data_dirs();
    let mut store = DiskStore::new(&dirs, member.settings.clone(), 1);
    let installed = store
        .execute_request(DiskRequest::Install(QuarantinePolicy::Nothing), &&database)
        .unwrap();
    let CompletedDiskRequest::Done(DiskCompletion::Installed { last: installed }) = installed
    else {
        panic!("{installed:?}");
    };
    assert_eq!(installed.0, LAST_ZXID);
    drop(store);
    assert_cannot_vote(&member.start().unwrap());

    let mut store = DiskStore::new(&dirs, member.settings.clone(), 1);
    store
        .execute_request(DiskRequest::Install(QuarantinePolicy::Nothing), &&database)
        .unwrap();
    for request in [
        DiskRequest::StoreCurrentEpoch(1),
        DiskRequest::StoreMetadata(Default::default()),
    ] {
        store.execute_request(request, &&database).unwrap();
    }
    drop(store);
    let started = member.start().unwrap();
    assert_eq!(last_zxid_of(&started), LAST_ZXID);
    assert_eq!(started.epochs.unwrap().current, Some(1));
}

#[test]
fn member_cannot_vote_after_repair_interrupted_by_the_previous_release() {
    let mut member = TestMember::with_history();
    corrupt_first_record(&member.first_log_path());
    fs::write(member.data_file_path("oxkeeper.repairing"), "").unwrap();
    // The log is gone, and the remaining files look like a complete history.
    fs::rename(
        member.first_log_path(),
        member.data_file_path("oxkeeper.damaged.1.log.100000001"),
    )
    .unwrap();
    assert_cannot_vote(&member.start().unwrap());
    member.set_repair_from_peers(true);
    assert_cannot_vote(&member.start().unwrap());
    assert!(!member.list_file_names().contains(&"snapshot.0".to_owned()));
}

#[test]
fn corrupt_accepted_epoch_prevents_voting_until_synchronized() {
    let mut member = TestMember::with_history();
    fs::write(member.data_file_path("acceptedEpoch"), "").unwrap();
    member.set_repair_from_peers(true);
    assert_cannot_vote(&member.start().unwrap());
    assert!(is_quarantined(&member, "1-repair", "acceptedEpoch"));
}

#[test]
fn unreadable_snapshot_is_skipped_only_if_the_logs_reach_it() {
    let mut member = TestMember::with_history();
    member.set_repair_from_peers(true);
    // Reading a directory fails with an operating system error, even for root.
    fs::create_dir(member.data_file_path("snapshot.100000009")).unwrap();
    assert_eq!(last_zxid_of(&member.start().unwrap()), LAST_ZXID);

    fs::create_dir(member.data_file_path("snapshot.10000000a")).unwrap();
    let files = member.list_file_names();
    let message = ox_txnlog::error_chain(&member.start().err().unwrap());
    assert!(message.contains("snapshot.10000000a"), "{message}");
    assert_eq!(member.list_file_names(), files);
}

#[test]
fn older_snapshot_with_complete_logs_needs_no_repair() {
    let mut member = TestMember::with_history();
    member.set_repair_from_peers(true);
    fs::write(
        member.data_file_path("snapshot.100000005"),
        b"ZKSN, and then nothing",
    )
    .unwrap();
    let started = member.start().unwrap();
    assert_eq!(last_zxid_of(&started), LAST_ZXID);
    assert_eq!(started.snapshot, Some(Zxid(0)));
}

/// Creates a member whose snapshot has been deleted and that is configured to start from its logs
/// alone.
fn create_member_without_snapshots() -> TestMember {
    let mut member = TestMember::with_history();
    member.append_log_records(member.start().unwrap(), 10..=12);
    fs::remove_file(member.data_file_path("snapshot.0")).unwrap();
    assert!(matches!(member.start(), Err(StartError::Load(_))));
    member.settings.trust_empty = true;
    member
}

#[test]
fn logs_starting_at_the_first_transaction_need_no_snapshot() {
    let started = create_member_without_snapshots().start().unwrap();
    assert_eq!(
        (last_zxid_of(&started), started.data.metadata.state),
        (LAST_ZXID + 3, DataState::Healthy)
    );
}

#[test]
fn member_does_not_replay_a_partial_history() {
    let member = create_member_without_snapshots();
    fs::remove_file(member.first_log_path()).unwrap();
    for _ in 0..2 {
        let started = member.start().unwrap();
        assert_eq!(last_zxid_of(&started), 0);
        assert_eq!(
            started.data.metadata.state,
            DataState::Recovering(DataLossKind::Log)
        );
        assert_eq!(started.epochs.unwrap().current, Some(1));
    }
    assert!(is_quarantined(&member, "1-logs", "log.10000000a"));
}

#[test]
fn member_with_only_a_corrupt_snapshot_does_not_start_empty() {
    let mut member = TestMember::new();
    member.settings.trust_empty = true;
    member.open_data_dirs();
    fs::write(
        member.data_file_path("snapshot.100000005"),
        b"ZKSN, and then nothing",
    )
    .unwrap();
    assert!(matches!(member.start(), Err(StartError::Load(_))));
    member.settings.member = None;
    assert_eq!(last_zxid_of(&member.start().unwrap()), 0);
}

#[test]
fn empty_member_votes_only_with_autocreate() {
    let mut member = TestMember::new();
    member.settings.member.as_mut().unwrap().may_start_empty = false;
    assert_cannot_vote(&member.start().unwrap());
    fs::write(member.root.path().join("initialize"), "").unwrap();
    let started = member.start().unwrap();
    assert!(started.wants_snapshot);
    assert_eq!(started.epochs.unwrap().current, Some(0));
}

#[test]
fn member_that_lost_its_only_snapshot_does_not_vote() {
    let member = TestMember::new();
    member.start().unwrap();
    let mut metadata = ox_proto::DataDirMetadata::default();
    metadata.lineage.cluster = ox_proto::ClusterId::new(7);
    ox_txnlog::meta::write(&member.open_data_dirs(), metadata, None).unwrap();
    assert_cannot_vote(&member.start().unwrap());
    assert_cannot_vote(&member.start().unwrap());
}

/// Checks that the tree digest detects lost records at the end of an epoch. If those records are
/// zeroed, the log appears to end normally, so nothing else reveals the loss.
#[test]
fn gap_before_a_new_epoch_is_detected_by_the_digest() {
    let mut member = TestMember::new();
    member.settings.tree.digest = true;
    let mut tree = DataTree::new(1, member.settings.tree);
    for epoch in 1..=2 {
        let started = member.start().unwrap();
        let database = Database::new(started.state, 1);
        if started.wants_snapshot {
            write_snapshot(&member.open_data_dirs(), &database);
        }
        let mut store = DiskStore::new(&member.open_data_dirs(), member.settings.clone(), 1);
        for request in [
            DiskRequest::AcceptEpoch(epoch),
            DiskRequest::StoreCurrentEpoch(epoch),
        ] {
            store.execute_request(request, &&database).unwrap();
        }
        for counter in 1..=3 {
            let zxid = Zxid::new(epoch, counter);
            let mut record = decode_record(&encode_create_record(zxid));
            if let Txn::Create(txn) = &mut record.txn {
                txn.path = format!("/{epoch}-{counter}");
            }
            tree.apply_txn(&record.header, &record.txn, &mut |_| {});
            record.digest = Some(TxnDigest {
                version: TxnDigest::FORMAT_VERSION,
                tree_digest: tree.digest(),
            });
            let mut payload = Vec::new();
            record.encode(&mut payload);
            store.append_record(zxid, &payload).unwrap();
        }
        store.sync().unwrap();
        store.close().unwrap();
    }
    assert_eq!(last_zxid_of(&member.start().unwrap()), Zxid::new(2, 3).0);

    let mut bytes = fs::read(member.first_log_path()).unwrap();
    let length = bytes.len();
    bytes[length - 100..].fill(0);
    fs::write(member.first_log_path(), bytes).unwrap();
    let text = ox_txnlog::error_chain(&member.start().err().unwrap());
    assert!(text.contains("log.200000001"), "{text}");
    assert!(text.contains("is missing or truncated"), "{text}");
}

fn decode_record(payload: &[u8]) -> TxnRecord {
    TxnRecord::decode(payload, 1 << 20).unwrap()
}
