//! Checks what a start knows about its data: their ensemble, and whether their end is missing.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

mod support;

use std::fs;

use ox_proto::{DataId, Zxid};
use ox_replica::Database;
use ox_store::{Done, StartError, Started, Store, StoreSettings, start};
use ox_txnlog::{Compression, DataDirs};
use ox_zab::{DiskDone, DiskRequest, KnownData};

use support::settings;

const FIRST: Zxid = Zxid(1 << 32 | 1);

struct Server {
    root: tempfile::TempDir,
    settings: StoreSettings,
}

impl Server {
    /// A server with one write in its log, and with a separate folder for logs.
    fn new(is_member: bool) -> Self {
        Self::with(is_member, &record(1))
    }

    fn with(is_member: bool, record: &[u8]) -> Self {
        let mut settings = settings();
        settings.member = settings.member.filter(|_| is_member);
        let root = tempfile::tempdir().unwrap();
        let server = Self { root, settings };
        server.snapshot();
        server.perform(&[DiskRequest::AcceptEpoch(1), DiskRequest::EnterEpoch(1)]);
        let mut store = server.store();
        store.append(FIRST, record).unwrap();
        store.sync().unwrap();
        store.close().unwrap();
        server
    }

    fn snapshot(&self) {
        let database = Database::new(self.start().unwrap().state, 1);
        let dirs = self.dirs();
        let mut image = ox_store::SnapshotImage::begin(&dirs, Compression::None, &database);
        image.read(&database, usize::MAX);
        image.finish().unwrap();
    }

    fn dirs(&self) -> DataDirs {
        let root = self.root.path();
        DataDirs::open(&root.join("data"), &root.join("logs"), true).unwrap()
    }

    fn start(&self) -> Result<Started, StartError> {
        let dirs = self.dirs();
        let _lock = dirs.lock().unwrap();
        start(&dirs, &self.settings)
    }

    fn store(&self) -> Store {
        Store::new(&self.dirs(), self.settings.clone(), 1)
    }

    fn perform(&self, requests: &[DiskRequest]) {
        let database = Database::new(self.start().unwrap().state, 1);
        let mut store = self.store();
        for request in requests {
            store.perform(request.clone(), &&database).unwrap();
        }
        store.close().unwrap();
    }
}

fn record(cxid: i32) -> Vec<u8> {
    record_at(FIRST, cxid)
}

fn record_at(zxid: Zxid, cxid: i32) -> Vec<u8> {
    let record = ox_proto::TxnRecord {
        header: ox_proto::TxnHeader {
            client_id: ox_proto::SessionId(1),
            cxid,
            zxid,
            time: 1,
            op: ox_proto::OpCode::Error,
        },
        txn: ox_proto::Txn::Error(ox_proto::ErrorTxn { err: -101 }),
        digest: None,
    };
    let mut payload = Vec::new();
    record.encode(&mut payload);
    payload
}

#[test]
fn a_member_without_its_newest_log_says_so_until_a_leader_has_sent_the_rest() {
    let server = Server::new(true);
    let log = server.dirs().log.join("log.100000001");
    let kept = server.root.path().join("kept");
    fs::rename(&log, &kept).unwrap();
    // Another start must not change the answer.
    for _ in 0..2 {
        assert_eq!(server.start().unwrap().data.lost, Some(FIRST));
    }
    // The volume is mounted again.
    fs::rename(&kept, &log).unwrap();
    for _ in 0..2 {
        assert_eq!(server.start().unwrap().data.lost, None);
    }
    fs::rename(&log, &kept).unwrap();
    assert_eq!(server.start().unwrap().data.lost, Some(FIRST));
    // Records that are logged after the gap do not replace the missing log, even if their log has
    // its name.
    let mut store = server.store();
    store.append(Zxid(1), &record(1)).unwrap();
    store.close().unwrap();
    fs::remove_file(server.dirs().log.join("log.1")).unwrap();
    assert_eq!(server.start().unwrap().data.lost, Some(FIRST));
    server.perform(&[DiskRequest::EnterEpoch(1)]);
    fs::remove_file(server.dirs().log.join("oxkeeper.synced")).ok();
    fs::remove_file(server.dirs().snap.join("oxkeeper.synced")).ok();
    assert_eq!(server.start().unwrap().data.lost, None);
}

/// A snapshot begins a moment after the new log, so its zxid is often one of that log.
#[test]
fn a_snapshot_does_not_stand_in_for_the_newest_log() {
    let server = Server::new(true);
    server.snapshot();
    let log = server.dirs().log.join("log.100000001");
    let kept = server.root.path().join("kept");
    fs::rename(&log, &kept).unwrap();
    for _ in 0..2 {
        assert_eq!(server.start().unwrap().data.lost, Some(FIRST));
    }
    fs::rename(&kept, &log).unwrap();
    assert_eq!(server.start().unwrap().data.lost, None);
}

#[test]
fn a_part_of_what_a_leader_sends_does_not_stand_in_for_the_newest_log() {
    let server = Server::new(true);
    fs::remove_file(server.dirs().log.join("log.100000001")).unwrap();
    server.perform(&[DiskRequest::AnnounceEpoch(1)]);
    let mut store = server.store();
    store.append(FIRST, &record(1)).unwrap();
    store.close().unwrap();
    for _ in 0..2 {
        assert_eq!(server.start().unwrap().data.lost, Some(FIRST));
    }
    server.perform(&[DiskRequest::EnterEpoch(1)]);
    assert_eq!(server.start().unwrap().data.lost, None);
}

#[test]
fn an_older_copy_does_not_stand_in_for_the_newest_log() {
    let server = Server::new(true);
    let log = server.dirs().log.join("log.100000002");
    let mut store = server.store();
    let [older, _] = [2, 3].map(|counter| {
        let zxid = Zxid::new(1, counter);
        store.append(zxid, &record_at(zxid, 1)).unwrap();
        store.sync().unwrap();
        fs::read(&log).unwrap()
    });
    store.close().unwrap();
    fs::remove_file(&log).unwrap();
    assert_eq!(server.start().unwrap().data.lost, Some(Zxid::new(1, 2)));
    fs::write(&log, older).unwrap();
    assert!(matches!(server.start(), Err(StartError::Load(_))));
}

#[test]
fn the_end_of_lost_logs_is_known_from_a_stop_until_the_next_leader() {
    for (since, until) in [
        (&[][..], Some(FIRST)),
        (&[DiskRequest::EnterEpoch(1)], None),
    ] {
        let server = Server::new(true);
        server.perform(since);
        fs::remove_dir_all(server.dirs().log).unwrap();
        assert_eq!(server.start().unwrap().data.lost_until, until);
    }
}

#[test]
fn a_member_that_lacks_a_log_does_not_go_on_alone() {
    let mut server = with_other_logs(true);
    server.start().unwrap();
    fs::remove_file(server.dirs().snap.join("oxkeeper.synced")).unwrap();
    server.settings.member = None;
    assert!(matches!(server.start(), Err(StartError::LogMissing(_))));
}

#[test]
fn a_server_alone_does_not_start_without_its_newest_log() {
    let server = Server::new(false);
    let dirs = server.dirs();
    fs::remove_file(dirs.log.join("log.100000001")).unwrap();
    let refused = server.start().unwrap_err();
    let StartError::LogMissing(missing) = &refused else {
        panic!("{refused}");
    };
    let text = refused.to_string();
    assert!(text.contains("log.100000001"), "{text}");
    // Following the error's advice helps.
    for note in &missing.notes {
        assert!(text.contains(note.to_str().unwrap()), "{text}");
        fs::remove_file(note).unwrap();
    }
    assert_eq!(server.start().unwrap().state.tree.last_zxid(), Zxid::ZERO);
}

/// A server with the volume of another server's logs in the place of its own.
fn with_other_logs(is_member: bool) -> Server {
    let (server, other) = (Server::new(is_member), Server::with(is_member, &record(2)));
    let logs = server.dirs().log;
    fs::remove_dir_all(&logs).unwrap();
    fs::rename(other.dirs().log, logs).unwrap();
    server
}

#[test]
fn a_member_does_not_apply_the_logs_of_another_server() {
    let server = with_other_logs(true);
    let logs = server.dirs().log;
    let theirs = fs::read(logs.join("log.100000001")).unwrap();
    for _ in 0..2 {
        let started = server.start().unwrap();
        assert_eq!(started.data.lost, Some(FIRST));
        assert_eq!(started.state.tree.last_zxid(), Zxid::ZERO);
    }
    let kept = fs::read(logs.join("oxkeeper.damaged.1.log.100000001")).unwrap();
    assert_eq!(kept, theirs);
}

#[test]
fn a_server_alone_does_not_start_with_the_logs_of_another_one() {
    let server = with_other_logs(false);
    let logs = server.dirs().log;
    let refused = server.start().unwrap_err();
    let StartError::LogMissing(missing) = &refused else {
        panic!("{refused}");
    };
    let text = refused.to_string();
    for told in [
        "log.100000001 is not the one that this server wrote",
        &format!("moving the files of {} elsewhere", logs.display()),
    ] {
        assert!(text.contains(told), "{text}");
    }
    assert!(logs.join("log.100000001").exists());
    // Following the error's advice helps.
    fs::rename(&logs, server.root.path().join("elsewhere")).unwrap();
    for note in &missing.notes {
        fs::remove_file(note).unwrap();
    }
    assert_eq!(server.start().unwrap().state.tree.last_zxid(), Zxid::ZERO);
}

#[test]
fn the_name_of_the_data_goes_with_them() {
    let server = Server::new(true);
    assert_eq!(server.start().unwrap().data, KnownData::default());
    let id = DataId {
        ensemble: 0xfeed,
        branch: 7,
    };
    server.perform(&[DiskRequest::NameData {
        id,
        has_diverged: true,
        is_refused: true,
    }]);
    let known = server.start().unwrap().data;
    assert_eq!(
        (known.id, known.has_diverged, known.is_refused),
        (id, true, true)
    );
    fs::write(server.dirs().snap.join("oxkeeper.ensemble"), "ensemble=x").unwrap();
    assert_eq!(server.start().unwrap().data, KnownData::default());
}

#[test]
fn a_member_that_goes_on_alone_notes_from_where_until_a_leader_has_its_data() {
    let mut server = Server::new(true);
    let member = server.settings.member.take();
    // The second start is no new beginning.
    for _ in 0..2 {
        assert_eq!(server.start().unwrap().data.alone_after, Some(FIRST));
    }
    server.settings.member = member;
    assert_eq!(server.start().unwrap().data.alone_after, Some(FIRST));
    server.perform(&[DiskRequest::NameData {
        id: DataId::UNNAMED,
        has_diverged: false,
        is_refused: false,
    }]);
    assert_eq!(server.start().unwrap().data.alone_after, None);
}

/// Its tree bears the zxid of the epoch that it has led, and a snapshot of that name would hide all that it
/// is sent now.
#[test]
fn who_begins_again_shows_what_its_disk_has() {
    let server = Server::new(true);
    let mut database = Database::new(server.start().unwrap().state, 1);
    database.tree.set_last_zxid(Zxid::new(2, 0));
    let mut store = server.store();
    let done = store.perform(DiskRequest::BeginAgain, &&database).unwrap();
    let Done::Reloaded(DiskDone::BegunAgain, state) = done else {
        panic!("{done:?}");
    };
    assert_eq!(state.tree.last_zxid(), FIRST);
}

#[test]
fn what_is_set_aside_while_the_server_runs_stays_so_after_a_crash() {
    let server = Server::new(true);
    let database = Database::new(server.start().unwrap().state, 1);
    let mut store = server.store();
    let done = store.perform(DiskRequest::SetAside, &&database).unwrap();
    let Done::Reloaded(DiskDone::SetAside, state) = done else {
        panic!("{done:?}");
    };
    assert_eq!(state.tree.last_zxid(), Zxid::ZERO);
    drop(store);
    let started = server.start().unwrap();
    assert_eq!(started.epochs.unwrap().current, None);
    assert!(
        server
            .dirs()
            .log
            .join("oxkeeper.damaged.1.log.100000001")
            .exists()
    );
}
