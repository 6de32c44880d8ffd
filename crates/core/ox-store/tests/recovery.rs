//! Tests for the recovery state derived from real directories at startup, and for `oxkeeper
//! recover`.

use std::fs;
use std::path::Path;

use ox_proto::{DataDirMetadata, DataLossKind, DataState, FenceReason, RecoveryCommand, Txn, Zxid};
use ox_state::Database;
use ox_store::{
    CompletedDiskRequest, DiskStore, RecoveryPlan, StartError, StartedStore, StoreSettings,
    start_store,
};
use ox_txnlog::quarantine::{QuarantineReason, list_entries, preserve_all_files};
use ox_txnlog::{DataDirs, SnapshotCompression, meta};
use ox_zab::{DiskCompletion, DiskRequest, QuarantinePolicy};

use crate::support::member_store_settings;

const FIRST_ZXID: Zxid = Zxid(1 << 32 | 1);
const SECOND_ZXID: Zxid = Zxid(FIRST_ZXID.0 + 1);
const MISSING_LOG_STATE: DataState = DataState::Recovering(DataLossKind::Log);

struct TestServer {
    root: tempfile::TempDir,
    settings: StoreSettings,
}

impl TestServer {
    /// Creates a server with a separate log directory and one logged write.
    fn new(is_member: bool) -> Self {
        Self::with_logged_record(is_member, &encode_first_record(1))
    }

    fn with_logged_record(is_member: bool, record: &[u8]) -> Self {
        let mut settings = member_store_settings();
        settings.member = settings.member.filter(|_| is_member);
        let root = tempfile::tempdir().unwrap();
        let server = Self { root, settings };
        server.write_snapshot();
        server.execute_requests(&[
            DiskRequest::AcceptEpoch(1),
            DiskRequest::StoreCurrentEpoch(1),
        ]);
        server.start().unwrap();
        let mut store = server.open_store();
        store.append_record(FIRST_ZXID, record).unwrap();
        store.sync().unwrap();
        store.close().unwrap();
        server
    }

    fn write_snapshot(&self) {
        let database = Database::new(self.start().unwrap().state, 1);
        let dirs = self.open_data_dirs();
        let mut image =
            ox_store::IncrementalSnapshot::begin(&dirs, SnapshotCompression::None, &database);
        image.serialize_next_chunk(&database, usize::MAX);
        image.finish().unwrap();
    }

    fn open_data_dirs(&self) -> DataDirs {
        let root = self.root.path();
        DataDirs::open(&root.join("data"), &root.join("logs"), true).unwrap()
    }

    fn start(&self) -> Result<StartedStore, StartError> {
        let dirs = self.open_data_dirs();
        let _lock = dirs.lock_and_clean_up().unwrap();
        start_store(&dirs, &self.settings)
    }

    fn load_data_state(&self) -> DataState {
        self.start().unwrap().data.metadata.state
    }

    /// Starts the server, logs a record and shuts down cleanly.
    fn log_record_and_shut_down(&self, zxid: Zxid, record: &[u8]) {
        self.start().unwrap();
        let mut store = self.open_store();
        store.append_record(zxid, record).unwrap();
        store.sync().unwrap();
        store.close().unwrap();
    }

    fn run_recovery(&self) -> Zxid {
        let (dirs, settings) = (self.open_data_dirs(), &self.settings);
        let recovery = RecoveryPlan::plan(&dirs, settings).unwrap();
        let last = recovery.tip.zxid;
        recovery.apply(&dirs, settings).unwrap();
        last
    }

    fn quarantine_reasons(&self) -> Vec<QuarantineReason> {
        let entries = list_entries(&self.open_data_dirs()).unwrap();
        entries.iter().map(|entry| entry.reason).collect()
    }

    fn open_store(&self) -> DiskStore {
        DiskStore::new(&self.open_data_dirs(), self.settings.clone(), 1)
    }

    fn execute_requests(&self, requests: &[DiskRequest]) {
        let database = Database::new(self.start().unwrap().state, 1);
        let mut store = self.open_store();
        for request in requests {
            store.execute_request(request.clone(), &&database).unwrap();
        }
        store.close().unwrap();
    }
}

fn encode_first_record(cxid: i32) -> Vec<u8> {
    encode_error_record(FIRST_ZXID, cxid)
}

fn encode_error_record(zxid: Zxid, cxid: i32) -> Vec<u8> {
    encode_record(zxid, cxid, Txn::Error(ox_proto::ErrorTxn { err: -101 }))
}

fn encode_create_record(zxid: Zxid) -> Vec<u8> {
    let create = ox_proto::CreateTxn {
        path: "/a".into(),
        ..Default::default()
    };
    encode_record(zxid, 1, Txn::Create(create))
}

fn encode_record(zxid: Zxid, cxid: i32, txn: Txn) -> Vec<u8> {
    let record = ox_proto::TxnRecord {
        header: ox_proto::TxnHeader {
            client_id: ox_proto::SessionId(1),
            cxid,
            zxid,
            time: 1,
            op: txn.opcode(),
        },
        txn,
        digest: None,
    };
    let mut payload = Vec::new();
    record.encode(&mut payload);
    payload
}

#[test]
fn member_is_recovering_until_its_newest_log_is_restored() {
    let server = TestServer::new(true);
    let log = server.open_data_dirs().log.join("log.100000001");
    let kept = server.root.path().join("kept");
    fs::rename(&log, &kept).unwrap();
    for _ in 0..2 {
        let data = server.start().unwrap().data;
        assert_eq!(
            (data.metadata.state, data.acked_up_to),
            (MISSING_LOG_STATE, Some(FIRST_ZXID))
        );
        server
            .open_store()
            .with_last_zxid(Zxid::ZERO)
            .close()
            .unwrap();
    }
    fs::rename(&kept, &log).unwrap();
    assert_eq!(server.load_data_state(), DataState::Healthy);
}

#[test]
fn snapshot_replaces_the_newest_log_only_after_a_clean_shutdown() {
    for is_member in [true, false] {
        for is_clean in [true, false] {
            let server = TestServer::new(is_member);
            server.write_snapshot();
            if is_clean {
                server
                    .open_store()
                    .with_last_zxid(FIRST_ZXID)
                    .close()
                    .unwrap();
            }
            fs::remove_dir_all(server.open_data_dirs().log).unwrap();
            for _ in 0..2 {
                let state = server.start().map(|started| started.data.metadata.state);
                assert_eq!(state.is_ok_and(DataState::is_complete), is_clean);
            }
        }
    }
}

#[test]
fn partial_synchronization_does_not_replace_the_newest_log() {
    let server = TestServer::new(true);
    fs::remove_file(server.open_data_dirs().log.join("log.100000001")).unwrap();
    let metadata = server.start().unwrap().data.metadata;
    server.execute_requests(&[DiskRequest::StoreMetadata(metadata)]);
    server.log_record_and_shut_down(Zxid::new(1, 1), &encode_first_record(2));
    for _ in 0..2 {
        assert_eq!(server.load_data_state(), MISSING_LOG_STATE);
    }
    server.execute_requests(&[DiskRequest::StoreMetadata(DataDirMetadata::default())]);
    assert_eq!(server.load_data_state(), DataState::Healthy);
}

#[test]
fn only_a_term_is_stored_alongside_appends() {
    let server = TestServer::new(true);
    let mut metadata = server.start().unwrap().data.metadata;
    server.execute_requests(&[DiskRequest::StoreMetadata(metadata)]);
    let dirs = server.open_data_dirs();
    let store = DiskStore::new(&dirs, member_store_settings(), 0);
    let detach = |metadata| {
        let task = store.detach_term_update(&DiskRequest::StoreMetadata(metadata));
        task.unwrap()
    };
    metadata.lineage.terms[0] = Zxid::new(2, 7);
    let mut relabelled = metadata;
    relabelled.lineage.cluster.ensemble += 1;
    assert!(detach(relabelled).is_none());
    detach(metadata).expect("a task")().unwrap();
    assert_eq!(meta::read(&dirs).unwrap().record.metadata, metadata);
}

#[test]
fn older_copy_does_not_replace_the_newest_log() {
    let server = TestServer::new(true);
    let log = server.open_data_dirs().log.join("log.100000002");
    let mut store = server.open_store();
    let [older, _] = [2, 3].map(|counter| {
        let zxid = Zxid::new(1, counter);
        store
            .append_record(zxid, &encode_error_record(zxid, 1))
            .unwrap();
        store.sync().unwrap();
        fs::read(&log).unwrap()
    });
    store.close().unwrap();
    fs::remove_file(&log).unwrap();
    assert_eq!(server.load_data_state(), MISSING_LOG_STATE);
    fs::write(&log, older).unwrap();
    assert!(matches!(server.start(), Err(StartError::Load(_))));
}

#[test]
fn end_of_a_missing_log_is_unknown_after_a_crash() {
    let server = TestServer::new(true);
    server.start().unwrap();
    fs::remove_dir_all(server.open_data_dirs().log).unwrap();
    let data = server.start().unwrap().data;
    assert_eq!(
        (data.metadata.state, data.acked_up_to),
        (MISSING_LOG_STATE, None)
    );
}

#[test]
fn standalone_server_refuses_every_incomplete_state_until_it_is_recovered() {
    for state in DataState::ALL.into_iter().filter(|it| !it.is_complete()) {
        let server = TestServer::new(false);
        match state {
            DataState::Fenced(FenceReason::CorruptMetadata) => {
                fs::write(
                    server.open_data_dirs().snap.join(meta::METADATA_FILE_NAME),
                    "",
                )
                .unwrap();
            }
            state => meta::write(
                &server.open_data_dirs(),
                DataDirMetadata {
                    state,
                    ..Default::default()
                },
                None,
            )
            .unwrap(),
        }
        assert!(matches!(server.start(), Err(StartError::Incomplete(it)) if it == state));
        assert_eq!(server.run_recovery(), FIRST_ZXID);
        assert_eq!(server.load_data_state(), DataState::Forked, "{state:?}");
    }
}

#[test]
fn corrupt_fallback_configuration_fences_the_member_until_it_is_repaired_or_recovered() {
    for repairs in [false, true] {
        let mut server = TestServer::new(true);
        let file = server.open_data_dirs().snap.join("oxkeeper.config.next");
        fs::write(&file, "server.1=\0\0").unwrap();
        assert_eq!(
            server.load_data_state(),
            DataState::Fenced(FenceReason::CorruptMetadata)
        );
        let expected = if repairs {
            let state = DataState::Recovering(DataLossKind::All);
            let metadata = DataDirMetadata {
                state,
                ..DataDirMetadata::default()
            };
            server.settings.member.as_mut().unwrap().repairs = true;
            server.execute_requests(&[DiskRequest::Quarantine {
                metadata,
                is_foreign: false,
            }]);
            state
        } else {
            assert_eq!(server.run_recovery(), FIRST_ZXID);
            DataState::Authoritative(RecoveryCommand::Recover)
        };
        assert_eq!(server.load_data_state(), expected);
        assert!(!file.exists());
        let entry = list_entries(&server.open_data_dirs()).unwrap().remove(0);
        assert!(entry.dirs.snap.join("oxkeeper.config.next").exists());
    }
}

#[test]
fn recovered_standalone_server_starts_above_every_zxid_that_clients_have_seen() {
    let mut server = TestServer::new(false);
    server.settings.now_ms = 1_798_761_600_000;
    fs::remove_file(server.open_data_dirs().log.join("log.100000001")).unwrap();
    let refused = server.start().unwrap_err().to_string();
    assert!(refused.contains("log.100000001"), "{refused}");
    assert_eq!(server.run_recovery(), Zxid::ZERO);
    for _ in 0..2 {
        let last = server.start().unwrap().state.tree.last_zxid();
        assert_eq!(last, Zxid::new(365 * 86_400, 0));
    }
}

/// Creates a test server whose log volume has been replaced with the log volume of another server.
fn create_server_with_foreign_logs(is_member: bool) -> TestServer {
    let (server, other) = (
        TestServer::new(is_member),
        TestServer::with_logged_record(is_member, &encode_first_record(2)),
    );
    let logs = server.open_data_dirs().log;
    fs::remove_dir_all(&logs).unwrap();
    fs::rename(other.open_data_dirs().log, logs).unwrap();
    server
}

#[test]
fn member_quarantines_the_logs_of_another_server() {
    let mut server = create_server_with_foreign_logs(true);
    let theirs = fs::read(server.open_data_dirs().log.join("log.100000001")).unwrap();
    for _ in 0..2 {
        let started = server.start().unwrap();
        assert_eq!(started.data.metadata.state, MISSING_LOG_STATE);
        assert_eq!(started.state.tree.last_zxid(), Zxid::ZERO);
    }
    let kept = list_entries(&server.open_data_dirs())
        .unwrap()
        .remove(0)
        .dirs
        .log;
    assert_eq!(fs::read(kept.join("log.100000001")).unwrap(), theirs);
    server.settings.member = None;
    assert!(matches!(server.start(), Err(StartError::LogMissing(_))));
}

#[test]
fn standalone_server_leaves_the_logs_of_another_server_until_it_is_recovered() {
    let server = create_server_with_foreign_logs(false);
    let refused = server.start().unwrap_err().to_string();
    assert!(
        refused.contains("log.100000001 was not written by this server"),
        "{refused}"
    );
    assert_eq!(server.quarantine_reasons(), []);
    assert_eq!(server.run_recovery(), Zxid::ZERO);
    assert_eq!(server.quarantine_reasons(), [QuarantineReason::Logs]);
    server.start().unwrap();
}

#[test]
fn former_member_is_recognized_at_every_standalone_start_until_it_is_recovered() {
    let last_replicated = |server: &TestServer| {
        let metadata = server.start().unwrap().data.metadata;
        ox_store::last_replicated_zxid(&server.open_data_dirs(), &metadata)
    };
    let former_member = || {
        let mut server = TestServer::new(true);
        server.settings.member = None;
        server
    };
    let server = former_member();
    assert_eq!(last_replicated(&server), Some(FIRST_ZXID));
    server.log_record_and_shut_down(SECOND_ZXID, &encode_create_record(SECOND_ZXID));
    assert_eq!(last_replicated(&server), Some(FIRST_ZXID));
    server.run_recovery();
    assert_eq!(
        [last_replicated(&server), last_replicated(&server)],
        [None; 2]
    );

    // The zxid of a standalone Apache ZooKeeper server has overflowed.
    let server = former_member();
    fs::remove_file(server.open_data_dirs().snap.join("currentEpoch")).unwrap();
    assert_eq!(last_replicated(&server), None);

    // A standalone Apache ZooKeeper server has written to a restored backup.
    let server = former_member();
    let restored = DataDirMetadata {
        state: DataState::Authoritative(RecoveryCommand::Restore),
        ..Default::default()
    };
    meta::write(&server.open_data_dirs(), restored, Some(Zxid::new(1, 0))).unwrap();
    assert_eq!(
        [last_replicated(&server), last_replicated(&server)],
        [None; 2]
    );
}

#[test]
fn member_diverges_only_if_a_znode_changes_in_standalone_mode() {
    for (record, state, last) in [
        (
            encode_create_record(SECOND_ZXID),
            DataState::Forked,
            SECOND_ZXID,
        ),
        (
            encode_error_record(SECOND_ZXID, 1),
            DataState::Healthy,
            FIRST_ZXID,
        ),
    ] {
        let mut server = TestServer::new(true);
        let member = server.settings.member.take();
        server.log_record_and_shut_down(SECOND_ZXID, &record);
        server.start().unwrap();
        server.settings.member = member;
        let started = server.start().unwrap();
        assert_eq!(
            (started.data.metadata.state, started.history.last_zxid()),
            (state, last)
        );
    }
}

#[test]
fn state_is_stale_only_if_another_implementation_entered_a_later_epoch() {
    let server = TestServer::new(true);
    server.run_recovery();
    server.execute_requests(&[
        DiskRequest::AcceptEpoch(2),
        DiskRequest::StoreCurrentEpoch(2),
    ]);
    assert_eq!(
        server.load_data_state(),
        DataState::Authoritative(RecoveryCommand::Recover)
    );
    for name in ["acceptedEpoch", "currentEpoch"] {
        fs::write(server.open_data_dirs().snap.join(name), "3").unwrap();
    }
    assert_eq!(server.load_data_state(), DataState::Healthy);
}

#[test]
fn only_logs_written_before_a_restore_are_rejected() {
    for (name, is_old) in [
        ("log.1", true),
        ("log.200000010", true),
        ("log.200000015", true),
        ("log.300000007", true),
        ("log.200000011", false),
        ("log.300000001", false),
    ] {
        let root = tempfile::tempdir().unwrap();
        let dirs =
            DataDirs::open(&root.path().join("data"), &root.path().join("logs"), true).unwrap();
        fs::write(
            dirs.snap.join(ox_txnlog::RESTORE_MARKER_FILE),
            "0x200000010\n",
        )
        .unwrap();
        fs::write(dirs.log.join(name), "").unwrap();
        let refused = matches!(
            ox_store::DataDirInspection::inspect(&dirs),
            Err(StartError::LogsPredateRestore(_))
        );
        assert_eq!(refused, is_old, "{name}");
    }
}

/// Without the reload, a former leader's tree would keep reporting a zxid from the epoch that it led.
#[test]
fn resetting_the_epoch_reloads_the_database() {
    let server = TestServer::new(true);
    let mut database = Database::new(server.start().unwrap().state, 1);
    database.tree.advance_to_epoch_start(2);
    let done = server
        .open_store()
        .execute_request(DiskRequest::ResetEpoch, &&database)
        .unwrap();
    let CompletedDiskRequest::Reloaded(DiskCompletion::EpochReset, state) = done else {
        panic!("{done:?}");
    };
    assert_eq!(state.tree.last_zxid(), FIRST_ZXID);
}

#[test]
fn snapshot_at_an_epoch_start_does_not_hide_older_records() {
    let server = TestServer::new(true);
    let mut database = Database::new(server.start().unwrap().state, 1);
    database.tree.advance_to_epoch_start(2);
    let dirs = server.open_data_dirs();
    let mut image =
        ox_store::IncrementalSnapshot::begin(&dirs, SnapshotCompression::None, &database);
    image.serialize_next_chunk(&database, usize::MAX);
    assert_eq!(image.finish().unwrap().zxid, FIRST_ZXID);

    let mut store = server.open_store();
    let record = encode_error_record(SECOND_ZXID, 1);
    store.append_record(SECOND_ZXID, &record).unwrap();
    store.sync().unwrap();
    store.close().unwrap();
    assert_eq!(server.start().unwrap().state.tree.last_zxid(), SECOND_ZXID);
}

fn begin_repair(server: &TestServer) {
    let metadata = DataDirMetadata {
        state: DataState::Recovering(DataLossKind::All),
        ..DataDirMetadata::default()
    };
    server.execute_requests(&[DiskRequest::Quarantine {
        metadata,
        is_foreign: true,
    }]);
}

#[test]
fn recover_reports_the_loss_of_quarantined_logs_and_keeps_the_snapshot() {
    let server = TestServer::with_logged_record(true, &encode_create_record(FIRST_ZXID));
    server.write_snapshot();
    server.log_record_and_shut_down(SECOND_ZXID, &encode_error_record(SECOND_ZXID, 2));
    begin_repair(&server);
    fs::remove_dir_all(server.root.path().join("logs")).unwrap();
    let plan = RecoveryPlan::plan(&server.open_data_dirs(), &server.settings).unwrap();
    assert_eq!(plan.missing.map(|log| log.first), Some(SECOND_ZXID));
    assert_eq!(server.run_recovery(), FIRST_ZXID);
    assert!(server.start().unwrap().state.tree.get_node("/a").is_some());
}

#[test]
fn recover_replays_quarantined_logs_if_their_snapshots_are_lost() {
    let server = TestServer::with_logged_record(true, &encode_create_record(FIRST_ZXID));
    begin_repair(&server);
    let entry = list_entries(&server.open_data_dirs()).unwrap().remove(0);
    fs::remove_dir_all(entry.path()).unwrap();
    assert_eq!(server.run_recovery(), FIRST_ZXID);
}

#[test]
fn superseded_history_becomes_permanent_if_the_current_snapshot_is_lost() {
    let start = |server: &TestServer| drop(server.start().unwrap());
    let recover = |server: &TestServer| _ = server.run_recovery();
    for resume in [start, recover] {
        let server = TestServer::new(true);
        let dirs = server.open_data_dirs();
        preserve_all_files(&dirs, QuarantineReason::Superseded).unwrap();
        start(&server);
        assert_eq!(server.quarantine_reasons(), [QuarantineReason::Superseded]);
        fs::remove_file(dirs.snap.join("snapshot.0")).unwrap();
        fs::remove_file(dirs.log.join("log.100000001")).unwrap();
        resume(&server);
        let kept = list_entries(&dirs).unwrap().remove(0);
        assert_eq!(kept.reason, QuarantineReason::Snap);
        let loaded = ox_store::load_database(&kept.dirs, &server.settings).unwrap();
        assert_eq!(loaded.state.tree.last_zxid(), FIRST_ZXID);
    }
}

#[test]
fn superseded_history_becomes_permanent_when_a_repair_begins() {
    use QuarantineReason::{Repair, Snap, Superseded};
    let server = TestServer::new(true);
    preserve_all_files(&server.open_data_dirs(), Superseded).unwrap();
    begin_repair(&server);
    assert_eq!(server.quarantine_reasons(), [Snap, Repair]);
}

#[test]
fn recover_restores_the_history_of_an_unfinished_repair() {
    let server = TestServer::with_logged_record(true, &encode_create_record(FIRST_ZXID));
    begin_repair(&server);
    let started = server.start().unwrap();
    let epochs = started.epochs.unwrap();
    assert_eq!(
        (started.history.last_zxid(), epochs.accepted, epochs.current),
        (Zxid::ZERO, None, None)
    );
    assert_eq!(server.run_recovery(), FIRST_ZXID);
    assert!(server.start().unwrap().state.tree.get_node("/a").is_some());
}

/// Returns a server and a copy taken while it ran. The logs were copied at the second zxid, and
/// `dataDir` after a fuzzy snapshot that starts at the third.
fn copy_logs_before_snapshots(is_member: bool) -> (TestServer, TestServer) {
    let server = TestServer::new(is_member);
    let copy = TestServer {
        root: tempfile::tempdir().unwrap(),
        settings: server.settings.clone(),
    };
    let (from, to) = (server.open_data_dirs(), copy.open_data_dirs());
    let copy_dir = |from: &Path, to: &Path| {
        for entry in fs::read_dir(from).unwrap().map(Result::unwrap) {
            fs::copy(entry.path(), to.join(entry.file_name())).unwrap();
        }
    };
    let mut database = Database::new(server.start().unwrap().state, 1);
    let mut store = server.open_store();
    let mut log = |counter| {
        let zxid = Zxid::new(1, counter);
        store
            .append_record(zxid, &encode_error_record(zxid, 1))
            .unwrap();
        store.sync().unwrap();
        zxid
    };
    log(2);
    copy_dir(&from.log, &to.log);
    database.tree.set_last_zxid(log(3));
    let mut image =
        ox_store::IncrementalSnapshot::begin(&from, SnapshotCompression::None, &database);
    database.tree.set_last_zxid(log(4));
    image.serialize_next_chunk(&database, usize::MAX);
    image.finish().unwrap();
    copy_dir(&from.snap, &to.snap);
    for name in ["acceptedEpoch", "currentEpoch"]
        .iter()
        .filter(|_| !is_member)
    {
        fs::remove_file(to.snap.join(name)).unwrap();
    }
    (server, copy)
}

#[test]
fn standalone_copy_with_older_logs_serves_up_to_their_end() {
    let (_server, copy) = copy_logs_before_snapshots(false);
    for _ in 0..2 {
        assert_eq!(copy.start().unwrap().state.tree.last_zxid(), SECOND_ZXID);
    }
    let entries = list_entries(&copy.open_data_dirs()).unwrap();
    assert_eq!(copy.quarantine_reasons(), [QuarantineReason::Snap]);
    assert!(entries[0].dirs.snap.join("snapshot.100000003").exists());
}

#[test]
fn member_with_older_logs_cannot_be_elected() {
    let (_server, copy) = copy_logs_before_snapshots(true);
    assert_eq!(copy.load_data_state(), MISSING_LOG_STATE);
    assert_eq!(copy.quarantine_reasons(), []);
}

#[test]
fn older_logs_are_refused_without_a_usable_snapshot_or_outside_a_copy() {
    let (_server, copy) = copy_logs_before_snapshots(false);
    fs::remove_file(copy.open_data_dirs().snap.join("snapshot.0")).unwrap();
    assert!(copy.start().is_err());
    assert_eq!(copy.quarantine_reasons(), []);
    // Only the log volume has reverted.
    let (server, copy) = copy_logs_before_snapshots(false);
    for name in ["acceptedEpoch", "currentEpoch"] {
        fs::remove_file(server.open_data_dirs().snap.join(name)).unwrap();
    }
    let logs = server.open_data_dirs().log;
    fs::remove_dir_all(&logs).unwrap();
    fs::rename(copy.open_data_dirs().log, logs).unwrap();
    assert!(server.start().is_err());
}

#[test]
fn unwritable_term_history_is_not_fatal() {
    let server = TestServer::new(true);
    fs::create_dir(server.open_data_dirs().snap.join("oxkeeper.terms.tmp")).unwrap();
    server.execute_requests(&[DiskRequest::StoreTermHistory(Default::default())]);
    assert!(!server.open_data_dirs().snap.join("oxkeeper.terms").exists());
}

#[test]
fn discarded_database_is_not_snapshotted() {
    let server = TestServer::new(true);
    let mut database = Database::new(server.start().unwrap().state, 1);
    database.mark_discarded();
    let dirs = server.open_data_dirs();
    let mut image =
        ox_store::IncrementalSnapshot::begin(&dirs, SnapshotCompression::None, &database);
    let progress = image.serialize_next_chunk(&database, usize::MAX);
    assert_eq!(progress, ox_store::SnapshotProgress::Replaced);
}

#[test]
fn unacknowledged_tail_is_not_quarantined() {
    let server = TestServer::new(true);
    server.log_record_and_shut_down(SECOND_ZXID, &encode_create_record(SECOND_ZXID));
    server.execute_requests(&[DiskRequest::Truncate {
        to: FIRST_ZXID,
        reload: false,
        is_unacknowledged: true,
    }]);
    assert_eq!(server.quarantine_reasons(), []);
}

#[test]
fn snap_and_trunc_quarantine_what_they_replace() {
    let server = TestServer::new(true);
    server.log_record_and_shut_down(SECOND_ZXID, &encode_create_record(SECOND_ZXID));
    let (to, reload) = (FIRST_ZXID, true);
    server.execute_requests(&[DiskRequest::Truncate {
        to,
        reload,
        is_unacknowledged: false,
    }]);
    server.execute_requests(
        &[
            QuarantinePolicy::All,
            QuarantinePolicy::Temporarily,
            QuarantinePolicy::Temporarily,
        ]
        .map(DiskRequest::Install),
    );
    assert_eq!(
        server.quarantine_reasons(),
        [
            QuarantineReason::Trunc,
            QuarantineReason::Snap,
            QuarantineReason::Superseded,
            QuarantineReason::Superseded
        ]
    );
    let kept = list_entries(&server.open_data_dirs()).unwrap();
    assert!(kept[0].dirs.log.join("log.100000002").exists());
    let replaced = ox_store::load_database(&kept[1].dirs, &server.settings).unwrap();
    assert_eq!(replaced.state.tree.last_zxid(), FIRST_ZXID);
}

#[test]
fn snap_keeps_the_history_before_an_uncommitted_tail() {
    let server = TestServer::new(true);
    server.log_record_and_shut_down(SECOND_ZXID, &encode_create_record(SECOND_ZXID));
    server.execute_requests(&[DiskRequest::Install(QuarantinePolicy::After(FIRST_ZXID))]);
    let expected = [QuarantineReason::Snap, QuarantineReason::Superseded];
    assert_eq!(server.quarantine_reasons(), expected);
    let kept = list_entries(&server.open_data_dirs()).unwrap();
    let replaced = ox_store::load_database(&kept[1].dirs, &server.settings).unwrap();
    assert_eq!(replaced.state.tree.last_zxid(), SECOND_ZXID);
}

#[test]
fn recover_fails_if_the_only_data_is_in_a_legacy_quarantine() {
    let server = TestServer::with_logged_record(true, &encode_create_record(FIRST_ZXID));
    let dirs = server.open_data_dirs();
    for (dir, name) in [(&dirs.snap, "snapshot.0"), (&dirs.log, "log.100000001")] {
        fs::rename(
            dir.join(name),
            dir.join(format!("oxkeeper.damaged.1.{name}")),
        )
        .unwrap();
    }
    fs::write(dirs.snap.join("oxkeeper.repairing"), "").unwrap();
    let Err(StartError::LegacyQuarantine(command)) = RecoveryPlan::plan(&dirs, &server.settings)
    else {
        panic!("recovery of an empty tree should fail");
    };
    let moved = std::process::Command::new("sh")
        .args(["-c", &command])
        .status();
    assert!(moved.unwrap().success());
    assert_eq!(server.run_recovery(), FIRST_ZXID);
}
