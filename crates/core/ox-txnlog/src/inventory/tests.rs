use std::fs;
use std::os::unix::fs::{FileExt as _, symlink};

use super::*;
use crate::testing::{TestDir, build_payload};
use crate::{EpochFiles, LogConfig, LogCursor, ReplayOptions, TxnLog, purge_old_files};

/// A server's writers, without the server.
struct Writer {
    dir: TestDir,
    log: TxnLog,
    last: i64,
}

impl Writer {
    /// Returns a writer with `snapshot.0`, and three records in the open `log.1`.
    fn new() -> Self {
        let dir = TestDir::new();
        dir.dirs.inventory().start(Zxid::ZERO, Zxid::ZERO, None);
        dir.write_snapshot(0, 0);
        let log = Self::create_log(&dir);
        let mut writer = Self { dir, log, last: 0 };
        writer.write(3);
        assert_eq!(writer.alarm(), None);
        writer
    }

    fn create_log(dir: &TestDir) -> TxnLog {
        let config = LogConfig {
            preallocate: 16 << 10,
            ..LogConfig::default()
        };
        TxnLog::create(&dir.dirs, config)
    }

    fn write(&mut self, count: i64) {
        for _ in 0..count {
            self.last += 1;
            let payload = build_payload(self.last, 100);
            self.log.append_record(Zxid(self.last), &payload).unwrap();
            self.log.sync().unwrap();
        }
    }

    fn snapshot(&self, zxid: i64) {
        self.dir.write_snapshot(zxid, zxid);
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.dirs.snap.join(name)
    }

    fn delete(&self, name: &str) {
        fs::remove_file(self.path(name)).unwrap();
    }

    /// Checks twice, and returns the alarm without the directory.
    fn alarm(&self) -> Option<String> {
        self.dir.dirs.inventory().check();
        let fault = self.dir.dirs.inventory().check()?.to_string();
        Some(fault.rsplit('/').next().unwrap().to_owned())
    }

    #[track_caller]
    fn assert_alarm(&self, expected: &str) {
        assert_eq!(self.alarm().as_deref(), Some(expected));
    }

    #[track_caller]
    fn assert_restart_loads_everything(&self) {
        assert_eq!(self.alarm(), None);
        let copy = self.dir.copy_to_new_dir();
        let snapshot = crate::list_snapshots(&copy.dirs).unwrap()[0].zxid;
        let (replay, _) = copy.replay_with_options(snapshot.0, &ReplayOptions::default());
        assert_eq!(replay.unwrap().last, Zxid(self.last));
    }
}

#[test]
fn alarm_needs_two_consecutive_failures() {
    let writer = Writer::new();
    let inventory = writer.dir.dirs.inventory();
    let (log, away) = (writer.path("log.1"), writer.path("away"));
    for _ in 0..2 {
        fs::rename(&log, &away).unwrap();
        assert_eq!(inventory.check(), None);
        fs::rename(&away, &log).unwrap();
        assert_eq!(inventory.check(), None);
    }
    fs::rename(&log, &away).unwrap();
    writer.assert_alarm("log.1 is missing");
    fs::rename(&away, &log).unwrap();
    writer.assert_restart_loads_everything();
}

#[test]
fn truncated_metadata_file_raises_the_alarm() {
    let writer = Writer::new();
    for rest in ["oxkeeper-meta 1\n", ""] {
        fs::write(writer.path("oxkeeper.meta"), rest).unwrap();
        assert!(writer.alarm().unwrap().starts_with("oxkeeper.meta "));
    }
    writer.delete("oxkeeper.meta");
    writer.assert_restart_loads_everything();
}

#[test]
fn identical_copy_does_not_replace_the_open_log() {
    let writer = Writer::new();
    fs::copy(writer.path("log.1"), writer.path("copy")).unwrap();
    fs::rename(writer.path("copy"), writer.path("log.1")).unwrap();
    writer.assert_alarm("log.1 was replaced");
}

#[test]
fn truncation_is_noticed_although_later_writes_restore_the_length() {
    for rolls in [false, true] {
        let mut writer = Writer::new();
        fs::write(writer.path("log.1"), "").unwrap();
        writer.write(2);
        if rolls {
            writer.log.roll().unwrap();
        }
        writer.assert_alarm("log.1 was truncated or overwritten");
    }
}

#[test]
fn old_copy_is_noticed_although_it_has_the_record_of_the_previous_check() {
    let mut writer = Writer::new();
    writer.write(2);
    let old = fs::read(writer.path("log.1")).unwrap();
    writer.write(2);
    fs::write(writer.path("log.1"), old).unwrap();
    writer.write(2);
    writer.assert_alarm("log.1 was truncated or overwritten");
}

#[test]
fn damaged_log_stays_damaged() {
    let mut writer = Writer::new();
    let intact = fs::read(writer.path("log.1")).unwrap();
    let log = fs::File::options().write(true).open(writer.path("log.1"));
    let last_byte = intact.iter().rposition(|byte| *byte != 0).unwrap() as u64;
    log.unwrap().write_all_at(b"xx", last_byte - 9).unwrap();
    writer.dir.dirs.inventory().check();
    fs::write(writer.path("log.1"), intact).unwrap();
    writer.write(2);
    writer.assert_alarm("log.1 was truncated or overwritten");
}

#[test]
fn record_larger_than_the_buffer_reads_back() {
    let mut writer = Writer::new();
    let payload = build_payload(4, 200_000);
    writer.log.append_record(Zxid(4), &payload).unwrap();
    writer.log.sync().unwrap();
    assert_eq!(writer.alarm(), None);
}

#[test]
fn missing_log_is_needed_until_a_snapshot_covers_it_and_another_log_follows() {
    let mut writer = Writer::new();
    writer.delete("log.1");
    writer.log.roll().unwrap();
    writer.snapshot(2);
    writer.assert_alarm("log.1 is missing");
    writer.snapshot(3);
    writer.assert_alarm("log.1 is missing");
    writer.write(1);
    writer.assert_restart_loads_everything();
}

#[test]
fn snapshot_that_began_before_the_end_of_a_missing_log_does_not_cover_it() {
    let mut writer = Writer::new();
    writer.delete("log.1");
    writer.log.roll().unwrap();
    writer.write(1);
    writer.snapshot(2);
    writer.assert_alarm("log.1 is missing");
}

#[test]
fn emptied_log_matters_as_long_as_a_replay_opens_it() {
    let mut writer = Writer::new();
    fs::write(writer.path("log.1"), "").unwrap();
    writer.log.roll().unwrap();
    writer.snapshot(3);
    writer.write(1);
    writer.assert_alarm("log.1 was truncated or overwritten");
    writer.snapshot(4);
    writer.assert_restart_loads_everything();
    writer.log.roll().unwrap();
    writer.write(1);
    writer.delete("log.4");
    writer.assert_alarm("log.1 was truncated or overwritten");
    writer.delete("log.1");
    writer.assert_restart_loads_everything();
}

#[test]
fn newest_snapshot_is_needed_but_may_be_compressed() {
    let writer = Writer::new();
    let intact = fs::read(writer.path("snapshot.0")).unwrap();
    fs::write(writer.path("snapshot.0"), &intact[1..]).unwrap();
    writer.assert_alarm("snapshot.0 was truncated or overwritten");
    fs::rename(writer.path("snapshot.0"), writer.path("snapshot.0.gz")).unwrap();
    assert_eq!(writer.alarm(), None);
    writer.delete("snapshot.0.gz");
    writer.assert_alarm("snapshot.0 is missing");
    writer.snapshot(3);
    writer.assert_restart_loads_everything();
}

#[test]
fn purge_raises_no_alarm() {
    let mut writer = Writer::new();
    let mut deleted = 0;
    for _ in 0..6 {
        writer.log.roll().unwrap();
        writer.snapshot(writer.last - 1);
        writer.write(3);
        deleted += purge_old_files(&writer.dir.dirs, 3).unwrap().len();
        writer.assert_restart_loads_everything();
    }
    assert!(deleted > 4);
}

#[test]
fn directory_may_be_renamed_behind_a_symlink() {
    let mut writer = Writer::new();
    let old = writer.dir.dirs.snap.clone();
    let new = old.with_file_name("moved");
    fs::rename(&old, &new).unwrap();
    symlink(&new, &old).unwrap();
    writer.write(1);
    writer.assert_restart_loads_everything();
}

#[test]
fn files_of_an_earlier_run_are_needed() {
    let mut writer = Writer::new();
    for _ in 0..2 {
        writer.log.roll().unwrap();
        writer.write(3);
    }
    writer.snapshot(5);
    let next = Writer::create_log(&writer.dir);
    std::mem::replace(&mut writer.log, next).close().unwrap();
    fs::write(writer.path("myid"), "1").unwrap();
    let inventory = writer.dir.dirs.inventory();
    inventory.start(Zxid(5), Zxid(9), Some(writer.path("myid")));
    writer.delete("snapshot.0");
    writer.delete("log.1");
    writer.assert_restart_loads_everything();
    for name in ["myid", "log.7", "log.4", "snapshot.5"] {
        writer.delete(name);
        writer.assert_alarm(&format!("{name} is missing"));
    }
}

#[test]
fn epoch_file_must_not_go_back() {
    let writer = Writer::new();
    let epochs = EpochFiles::open(&writer.dir.dirs);
    for epoch in [5, 2] {
        epochs.store_epoch(EpochKind::Current, epoch).unwrap();
        let inventory = writer.dir.dirs.inventory();
        inventory.on_epoch_stored(EpochKind::Current, epoch);
        assert_eq!(writer.alarm(), None);
    }
    fs::write(writer.path("currentEpoch"), "1").unwrap();
    writer.assert_alarm("currentEpoch was replaced");
    writer.delete("currentEpoch");
    writer.assert_alarm("currentEpoch is missing");
}

#[test]
fn checks_are_suspended_while_the_server_changes_its_files() {
    let writer = Writer::new();
    let inventory = writer.dir.dirs.inventory();
    let change = inventory.begin_change();
    writer.delete("log.1");
    assert_eq!(writer.alarm(), None);
    inventory.rescan(Zxid::ZERO, Zxid::ZERO);
    drop(change);
    assert_eq!(writer.alarm(), None);
}

#[test]
fn lack_of_descriptors_neither_raises_nor_clears_the_alarm() {
    let fault = |kind: FaultKind| Some(kind.at(Path::new("log.1")));
    let exhausted = || fault(std::io::Error::from(rustix::io::Errno::MFILE).into());
    let (mut state, files) = (InventoryState::default(), NeededFiles::default());
    for expected in [None, fault(FaultKind::Missing)] {
        (0..3).for_each(|_| state.on_checked(&files, exhausted()));
        assert_eq!(state.alarm, expected);
        (0..2).for_each(|_| state.on_checked(&files, fault(FaultKind::Missing)));
    }
}

#[test]
fn learner_gets_no_records_from_the_logs_during_the_alarm() {
    let writer = Writer::new();
    let open = || LogCursor::open_for_learner(&writer.dir.dirs, Zxid(2), 1000, &|| false).unwrap();
    assert!(open().is_some());
    writer.delete("snapshot.0");
    writer.assert_alarm("snapshot.0 is missing");
    assert!(open().is_none());
}
