//! Tests backups of realistic data directories.

mod retention;
mod streams;

use std::fs;
use std::path::{Path, PathBuf};

use ox_command::layout::VERSION_DIR_NAME;
use ox_proto::Zxid;
use ox_toolkit::directory::DataDirListing;
use ox_toolkit::state::RebuiltState;
use ox_txnlog::push_entry;
use tempfile::TempDir;

use super::*;
use ox_toolkit::records::testing as restore;
use ox_toolkit::testing::{create_data_dir, encode_create_record, encode_log_file};

const NOW_MS: i64 = 1_795_341_900_000;

fn make_backup_source(dir: &Path) -> BackupSource {
    BackupSource {
        data_dir: dir.to_path_buf(),
        data_log_dir: None,
    }
}

/// Writes a transaction log that creates a znode for each of `paths`, starting at zxid `first_zxid`.
fn append_log(dir: &Path, first_zxid: i64, paths: &[&str]) {
    let mut bytes = encode_log_file([]);
    for (zxid, path) in (first_zxid..).zip(paths) {
        push_entry(&encode_create_record(zxid, path), &mut bytes);
    }
    fs::write(
        dir.join(VERSION_DIR_NAME)
            .join(format!("log.{first_zxid:x}")),
        bytes,
    )
    .unwrap();
}

/// Backs up `dir` into a new temporary directory, and returns that directory and the backup.
fn create_backup(dir: &Path) -> (TempDir, PathBuf) {
    let temp = tempfile::tempdir().unwrap();
    let file = temp.path().join("monday.tar");
    let taken = make_backup_source(dir)
        .write_backup(
            BackupDestination::File(&file),
            None,
            NOW_MS,
            OnWarnings::WriteBackup,
        )
        .unwrap();
    assert_eq!((taken.instead, taken.warnings.len()), (None, 0));
    (temp, file)
}

/// Verifies backups, and returns the errors and the restorable ranges.
fn verify_backups(files: &[&Path]) -> (Vec<String>, Vec<String>) {
    let files: Vec<PathBuf> = files.iter().map(|file| file.to_path_buf()).collect();
    let mut wrong = Vec::new();
    let intact = verify_checksums(&files, &mut |error| wrong.push(error.to_string()));
    let mut chain = BackupChainVerifier::default();
    for backup in &intact {
        wrong.extend(chain.replay_backup(backup).unwrap());
    }
    (wrong, chain.spans.iter().map(ToString::to_string).collect())
}

#[test]
fn backup_opens_as_a_directory_with_the_latest_state() {
    let root = create_data_dir(&["/a", "/b"]);
    let (temp, file) = create_backup(root.path());
    let past = RebuiltState::load_latest(&DataDirListing::open(&file, None).unwrap()).unwrap();
    assert_eq!(past.tree.last_zxid(), Zxid(2));
    assert!(past.tree.get_node("/a").is_some() && past.sessions.len() == 1);
    assert!(verify_backups(&[&file]).0.is_empty());

    let unpacked = temp.path().join("unpacked");
    tar::Archive::new(fs::File::open(&file).unwrap())
        .unpack(&unpacked)
        .unwrap();
    let past = RebuiltState::load_latest(&DataDirListing::open(&unpacked, None).unwrap()).unwrap();
    assert!(past.tree.get_node("/b").is_some());
}

#[test]
fn reading_logs_from_full_backup_reports_that_it_has_none() {
    let root = create_data_dir(&["/a", "/b"]);
    let (_temp, file) = create_backup(root.path());
    let logs = DataDirListing::open(&file, None).unwrap().require_logs();
    let error_for = logs.unwrap_err().to_string();
    assert!(
        error_for.contains("monday.tar contains a snapshot but no transaction logs"),
        "{error_for}"
    );
    fs::write(&file, [0x1f, 0x8b, 8]).unwrap();
    assert!(verify_backups(&[&file]).0[0].contains("gunzip"));
}

#[test]
fn any_changed_or_missing_byte_is_detected() {
    let root = create_data_dir(&["/a"]);
    let (_temp, file) = create_backup(root.path());
    let bytes = fs::read(&file).unwrap();
    for at in (0..bytes.len()).step_by(11) {
        let mut changed = bytes.clone();
        changed[at] ^= 1;
        fs::write(&file, &changed).unwrap();
        let (wrong, _) = verify_backups(&[&file]);
        assert!(
            wrong.len() == 1 && wrong[0].contains("monday.tar"),
            "{at}: {wrong:?}"
        );
    }
    for length in (0..bytes.len()).step_by(100) {
        fs::write(&file, &bytes[..length]).unwrap();
        let (wrong, _) = verify_backups(&[&file]);
        assert!(
            wrong.len() == 1 && wrong[0].contains("monday.tar"),
            "{length}: {wrong:?}"
        );
    }
}

#[test]
fn unreadable_backup_error_includes_the_reason() {
    let root = create_data_dir(&["/a", "/b"]);
    let (temp, file) = create_backup(root.path());
    let bytes = fs::read(&file).unwrap();
    let error_for = |name: &str, content: &[u8]| {
        let path = temp.path().join(name);
        fs::write(&path, content).unwrap();
        let opened = DataDirListing::open(&path, None);
        let past = opened.map(|directory| RebuiltState::load_latest(&directory).map(drop));
        let error_for = match past {
            Err(error) => error.to_string(),
            Ok(Err(error)) => error.to_string(),
            Ok(Ok(())) => panic!("{name} was read without an error"),
        };
        assert!(error_for.contains(name), "{error_for}");
        error_for
    };
    assert!(error_for("short.tar", &bytes[..100]).contains("its header is corrupt"));
    assert!(error_for("cut.tar", &bytes[..300]).contains("truncated or corrupt at the start"));
    assert!(error_for("half.tar", &bytes[..700]).contains("truncated in version-2/snapshot"));
    let mut changed = bytes.clone();
    changed[600] ^= 1;
    let error = error_for("damaged.tar", &changed);
    assert!(error.contains("no snapshot is readable: "), "{error}");
    let second = b"version-2/oxkeeper.restored";
    let next = bytes.windows(second.len()).position(|name| name == second);
    let next = next.expect("the restore marker follows the snapshot");
    changed.clone_from(&bytes);
    changed[next] ^= 1;
    assert!(error_for("later.tar", &changed).contains("corrupt after version-2/snapshot"));
    assert!(error_for("monday.tar.gz", &[0x1f, 0x8b, 8]).contains("gunzip"));
}

#[test]
fn incremental_backups_allow_point_in_time_restore() {
    let root = create_data_dir(&["/a", "/b"]);
    let (temp, monday) = create_backup(root.path());
    let add = |name: &str, before: &Path| {
        let file = temp.path().join(name);
        let since = BackupManifest::read(before).unwrap();
        let taken = make_backup_source(root.path())
            .write_backup(
                BackupDestination::File(&file),
                Some(&since),
                NOW_MS,
                OnWarnings::WriteBackup,
            )
            .unwrap();
        assert_eq!(taken.instead, None);
        (file, taken.manifest.count)
    };
    let (quiet, transactions) = add("quiet.tar", &monday);
    assert_eq!(transactions, 0);
    append_log(root.path(), 3, &["/c", "/d"]);
    let (tuesday, transactions) = add("tuesday.tar", &quiet);
    assert_eq!(transactions, 2);
    append_log(root.path(), 5, &["/e"]);
    let (wednesday, _) = add("wednesday.tar", &tuesday);
    let (both_days, transactions) = add("both.tar", &monday);
    assert_eq!(transactions, 3);

    let all = [&wednesday, &monday, &quiet, &tuesday, &both_days].map(PathBuf::as_path);
    let (wrong, spans) = verify_backups(&all);
    assert_eq!(wrong, [""; 0]);
    assert_eq!(spans.len(), 1);
    assert!(
        spans[0].contains("Any state from 0x2") && spans[0].contains("to 0x5"),
        "{spans:?}"
    );
    let directory = DataDirListing::open_all(all).unwrap();
    let then = RebuiltState::load(&directory, Zxid(3)).unwrap();
    assert!(then.tree.get_node("/c").is_some() && then.tree.get_node("/d").is_none());
    let newest = RebuiltState::load_latest(&directory).unwrap();
    assert!(newest.tree.get_node("/e").is_some());

    let alone = RebuiltState::load_latest(&DataDirListing::open(&tuesday, None).unwrap());
    let error_for = alone.err().unwrap().to_string();
    assert!(
        error_for.contains("the preceding full backup"),
        "{error_for}"
    );
    let (wrong, _) = verify_backups(&[&monday, &wednesday]);
    assert!(wrong[0].contains("continues from 0x4"), "{wrong:?}");
}

#[test]
fn log_gap_forces_full_backup_and_foreign_data_is_rejected() {
    let root = create_data_dir(&["/a", "/b"]);
    let (temp, monday) = create_backup(root.path());
    let since = BackupManifest::read(&monday).unwrap();
    let back_up = |dir: &Path, name: &str| {
        make_backup_source(dir).write_backup(
            BackupDestination::File(&temp.path().join(name)),
            Some(&since),
            NOW_MS,
            OnWarnings::WriteBackup,
        )
    };
    let fewer = create_data_dir(&["/a"]);
    let error_for = back_up(fewer.path(), "1").unwrap_err().to_string();
    assert!(error_for.contains("the source ends at 0x1"), "{error_for}");

    let other = create_data_dir(&["/a", "/b"]);
    let log =
        restore::encode_log_file(&[1, 2, 3].map(|zxid| restore::make_delete_record(zxid, "/a")));
    fs::write(other.path().join(VERSION_DIR_NAME).join("log.1"), log).unwrap();
    let error_for = back_up(other.path(), "2").unwrap_err().to_string();
    assert!(error_for.contains("different transaction"), "{error_for}");

    // Everything up to a later snapshot was purged.
    let later = create_data_dir(&["/a", "/b", "/c", "/d"]);
    let file = temp.path().join("later.tar");
    make_backup_source(later.path())
        .write_backup(
            BackupDestination::File(&file),
            None,
            NOW_MS,
            OnWarnings::WriteBackup,
        )
        .unwrap();
    let purged = tempfile::tempdir().unwrap();
    tar::Archive::new(fs::File::open(&file).unwrap())
        .unpack(purged.path())
        .unwrap();
    append_log(purged.path(), 5, &["/e"]);
    let taken = back_up(purged.path(), "3").unwrap();
    assert!(taken.instead.unwrap().contains("0x2"));
    assert_eq!(
        (taken.manifest.last_zxid(), taken.manifest.base_zxid()),
        (Zxid(5), None)
    );
}

#[test]
fn invalid_destination_is_rejected() {
    let root = create_data_dir(&["/a"]);
    let (_temp, monday) = create_backup(root.path());
    let error_for = |file: &Path| {
        let error_for = make_backup_source(root.path()).write_backup(
            BackupDestination::File(file),
            None,
            NOW_MS,
            OnWarnings::WriteBackup,
        );
        error_for.unwrap_err().to_string()
    };
    assert!(error_for(&monday).contains("with that name exists"));
    assert!(error_for(&root.path().join("x.tar")).contains("inside the source directory"));
    assert!(error_for(&monday.with_file_name("missing/x.tar")).contains("No such file"));
    fs::remove_file(root.path().join(VERSION_DIR_NAME).join("log.1")).unwrap();
    assert!(error_for(&monday.with_extension("2")).contains("--data-log-dir"));
}
