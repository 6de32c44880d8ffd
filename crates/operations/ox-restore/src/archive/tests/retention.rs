//! Tests series of backups and their retention.

use std::num::NonZeroUsize;

use super::*;

/// A data directory, and the series `zk.tar` with at most one backup per second.
struct Fixture {
    data: TempDir,
    dir: TempDir,
    series: BackupSeries,
}

impl Fixture {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        Self {
            data: create_data_dir(&["/a", "/b"]),
            series: BackupSeries::new(&dir.path().join("zk.tar")).unwrap(),
            dir,
        }
    }

    fn path(&self, second: i64) -> PathBuf {
        let name = format!("zk-20261122T1005{second:02}.000Z.tar");
        self.dir.path().join(name)
    }

    fn write(&self, file: &Path, second: i64, base: Option<&BackupManifest>) -> BackupOutcome {
        make_backup_source(self.data.path())
            .write_backup(
                BackupDestination::File(file),
                base,
                NOW_MS + second * 1000,
                OnWarnings::WriteBackup,
            )
            .unwrap()
    }

    fn write_unverified(&self, second: i64) -> (PathBuf, BackupOutcome) {
        let file = self.series.unverified_path(NOW_MS + second * 1000);
        let outcome = self.write(&file, second, None);
        (file, outcome)
    }

    fn run(&self, second: i64, keep: usize) -> Vec<RetentionEvent> {
        let newest = self.series.add(self.write_unverified(second).1).unwrap();
        let (keep, mut events) = (NonZeroUsize::new(keep).unwrap(), Vec::new());
        newest
            .delete_expired(keep, &mut |event| events.push(event))
            .unwrap();
        events
    }

    fn remaining(&self) -> Vec<i64> {
        (0..10).filter(|&at| self.path(at).exists()).collect()
    }

    fn file_count(&self) -> usize {
        fs::read_dir(&self.dir).unwrap().count()
    }
}

fn corrupt(file: &Path) {
    let mut bytes = fs::read(file).unwrap();
    bytes[600] ^= 1;
    fs::write(file, bytes).unwrap();
}

#[test]
fn newest_intact_backups_are_kept() {
    let fixture = Fixture::new();
    fixture.write_unverified(0);
    for second in 1..=3 {
        fixture.run(second, 2);
    }
    assert_eq!((fixture.remaining(), fixture.file_count()), (vec![2, 3], 2));
    corrupt(&fixture.path(3));
    let events = fixture.run(4, 2);
    assert!(matches!(events[..], [RetentionEvent::Corrupt(_)]));
    assert_eq!(fixture.remaining(), [2, 3, 4]);
    fixture.run(5, 2);
    assert_eq!(fixture.remaining(), [4, 5]);
}

#[test]
fn backup_that_started_later_is_kept() {
    let fixture = Fixture::new();
    for second in [5, 1, 2] {
        fixture.run(second, 1);
    }
    assert_eq!(fixture.remaining(), [2, 5]);
}

#[test]
fn files_outside_the_series_are_kept() {
    let fixture = Fixture::new();
    let file = |name: &str| fixture.dir.path().join(name);
    for name in ["zk.tar", "zk-2-20261122T100500.000Z.tar"] {
        fixture.write(&file(name), 0, None);
    }
    fs::copy(file("zk.tar"), fixture.path(1)).unwrap();
    fs::write(fixture.path(2), "notes").unwrap();
    fs::create_dir(fixture.path(3)).unwrap();
    std::os::unix::fs::symlink(file("zk.tar"), fixture.path(0)).unwrap();
    fixture.run(4, 1);
    fixture.run(5, 1);
    assert_eq!(fixture.remaining(), [0, 1, 2, 3, 5]);
    assert_eq!(fixture.file_count(), 7);
}

#[test]
fn base_of_an_incremental_backup_is_kept() {
    let fixture = Fixture::new();
    fixture.run(0, 2);
    fixture.run(1, 2);
    append_log(fixture.data.path(), 3, &["/c"]);
    let base = BackupManifest::read(&fixture.path(0)).unwrap();
    let incremental = fixture.dir.path().join("manual");
    fixture.write(&incremental, 2, Some(&base));
    fixture.run(3, 1);
    assert_eq!(fixture.remaining(), [1, 3], "0 and 1 have the same state");
    assert!(
        verify_backups(&[&fixture.path(1), &incremental])
            .0
            .is_empty()
    );
    fs::remove_file(incremental).unwrap();
    fixture.run(4, 1);
    assert_eq!(fixture.remaining(), [4]);
}

#[test]
fn backup_ahead_of_the_source_is_kept() {
    let mut fixture = Fixture::new();
    fixture.run(0, 1);
    fixture.data = create_data_dir(&["/a"]);
    fixture.run(1, 1);
    fixture.run(2, 1);
    assert_eq!(fixture.remaining(), [0, 2]);
}

#[test]
fn backup_that_fails_verification_is_discarded() {
    let fixture = Fixture::new();
    fixture.run(0, 1);
    let (file, corrupt_backup) = fixture.write_unverified(1);
    corrupt(&file);
    let (_, mut corrupt_source) = fixture.write_unverified(2);
    corrupt_source.warnings.push("digest mismatch".into());
    for (outcome, reason) in [(corrupt_backup, "checksum"), (corrupt_source, "digest")] {
        let error = fixture.series.add(outcome).unwrap_err().to_string();
        assert!(error.contains(reason), "{error}");
    }
    assert_eq!((fixture.remaining(), fixture.file_count()), (vec![0], 1));
}

#[test]
fn directory_is_not_a_series_name() {
    let dir = tempfile::tempdir().unwrap();
    for path in [dir.path(), &dir.path().join("missing/")] {
        let error = BackupSeries::new(path).unwrap_err().to_string();
        assert!(error.contains("is not a file name"), "{error}");
    }
}
