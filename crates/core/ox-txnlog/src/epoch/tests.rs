use std::fs;

use super::*;
use crate::testing::TestDir;

const ACCEPTED_FILE: &str = "acceptedEpoch";
const CURRENT_FILE: &str = "currentEpoch";
const STAGING_FILE: &str = "currentEpoch.tmp";

impl TestDir {
    fn open_epoch_files(&self) -> EpochFiles {
        EpochFiles::open(&self.dirs)
    }

    fn read_file_content(&self, name: &str) -> Option<String> {
        fs::read_to_string(self.dirs.snap.join(name)).ok()
    }
}

/// Asserts that loading returns the expected epochs or error message, given the contents of the
/// accepted, current and staging epoch files and the last zxid. Loads twice to check that the
/// result is stable.
#[track_caller]
fn assert_loaded_epochs(
    [accepted, current, announced]: [Option<&str>; 3],
    last_zxid: Zxid,
    expected: Result<[i64; 2], &str>,
) {
    let test_dir = TestDir::new();
    let files = [
        (ACCEPTED_FILE, accepted),
        (CURRENT_FILE, current),
        (STAGING_FILE, announced),
    ];
    for (name, content) in files {
        if let Some(content) = content {
            fs::write(test_dir.dirs.snap.join(name), content).unwrap();
        }
    }
    for _ in 0..2 {
        match (test_dir.open_epoch_files().load(last_zxid), expected) {
            (Ok(found), Ok([accepted, current])) => {
                let epoch = |number: i64| u32::try_from(number).ok();
                assert_eq!(found.accepted, epoch(accepted));
                assert_eq!(found.current, epoch(current));
                assert_eq!(
                    test_dir.read_file_content(ACCEPTED_FILE),
                    Some(accepted.to_string())
                );
                assert_eq!(
                    test_dir.read_file_content(CURRENT_FILE),
                    Some(current.to_string())
                );
                assert_eq!(test_dir.read_file_content(STAGING_FILE), None);
            }
            (Err(error), Err(message)) => {
                assert!(error.to_string().contains(message), "{error}");
                for (name, content) in files {
                    assert_eq!(
                        test_dir.read_file_content(name).as_deref(),
                        content,
                        "{name}"
                    );
                }
            }
            (found, _) => panic!("{found:?}"),
        }
    }
}

fn zxid_in_epoch(epoch: u32) -> Zxid {
    Zxid::new(epoch, 0x36)
}

#[test]
fn missing_files_are_created_with_the_epoch_of_the_data() {
    assert_loaded_epochs([None, None, None], zxid_in_epoch(2), Ok([2, 2]));
    assert_loaded_epochs([None, None, None], Zxid::ZERO, Ok([0, 0]));
    assert_loaded_epochs([Some("5"), None, None], zxid_in_epoch(2), Ok([5, 2]));
    assert_loaded_epochs([None, Some("2"), None], zxid_in_epoch(2), Ok([2, 2]));
}

#[test]
fn epochs_are_minus_one_without_history() {
    assert_loaded_epochs([None, None, None], Zxid(-1), Ok([-1, -1]));
    assert_loaded_epochs([Some("-1"), Some("-1"), None], Zxid(-1), Ok([-1, -1]));
    assert_loaded_epochs([Some("4"), Some("-1"), None], Zxid(-1), Ok([4, -1]));
    let older = "The current epoch, -1, is older than the last zxid, 0x36";
    assert_loaded_epochs([Some("-1"), Some("-1"), None], zxid_in_epoch(0), Err(older));
}

#[test]
fn epoch_minus_one_is_loaded_as_zero_for_an_empty_tree() {
    assert_loaded_epochs([Some("-1"), Some("-1"), None], Zxid::ZERO, Ok([0, 0]));
    assert_loaded_epochs([Some("4"), Some("-1"), None], Zxid::ZERO, Ok([4, 0]));
}

#[test]
fn stored_epochs_may_be_ahead_of_the_data() {
    assert_loaded_epochs([Some("7"), Some("6"), None], zxid_in_epoch(2), Ok([7, 6]));
}

#[test]
fn only_the_first_line_is_parsed() {
    assert_eq!(parse(b"7\nmore"), Some(7));
    assert_eq!(parse(b"7\r\n"), Some(7));
    assert_eq!(parse(b"\n7"), None);
}

#[test]
fn data_from_a_newer_epoch_requires_a_pending_epoch_file() {
    let older = "The current epoch, 1, is older than the last zxid, 0x200000036";
    assert_loaded_epochs([Some("2"), Some("1"), None], zxid_in_epoch(2), Err(older));
    assert_loaded_epochs(
        [Some("2"), Some("1"), Some("1")],
        zxid_in_epoch(2),
        Err(older),
    );
    assert_loaded_epochs(
        [Some("2"), Some("1"), Some("2")],
        zxid_in_epoch(2),
        Ok([2, 2]),
    );
}

/// Covers the case where synchronization with the leader of epoch 5 has started, but only
/// transactions from earlier epochs have been received.
#[test]
fn pending_epoch_is_ignored_without_data_from_it() {
    assert_loaded_epochs(
        [Some("5"), Some("3"), Some("5")],
        zxid_in_epoch(4),
        Ok([5, 4]),
    );
    assert_loaded_epochs(
        [Some("5"), Some("3"), Some("5")],
        zxid_in_epoch(3),
        Ok([5, 3]),
    );
}

#[test]
fn accepted_epoch_below_current_epoch_is_rejected() {
    let less = "The accepted epoch, 1 is less than the current epoch, 2";
    assert_loaded_epochs([Some("1"), Some("2"), None], zxid_in_epoch(1), Err(less));
    assert_loaded_epochs([None, Some("2"), None], zxid_in_epoch(1), Err(less));
    assert_loaded_epochs(
        [Some("1"), Some("1"), Some("2")],
        zxid_in_epoch(2),
        Err(less),
    );
}

#[test]
fn invalid_epoch_error_names_the_file_and_content() {
    for content in [
        "",
        "x",
        " 2",
        "2 ",
        "0x2",
        "-2",
        "4294967296",
        "99999999999999999999",
    ] {
        let message = format!("Found {content:?} in ");
        assert_loaded_epochs(
            [Some("3"), Some(content), None],
            zxid_in_epoch(2),
            Err(&message),
        );
        assert_loaded_epochs(
            [Some(content), Some("2"), None],
            zxid_in_epoch(2),
            Err(&message),
        );
        assert_loaded_epochs(
            [Some("3"), Some("1"), Some(content)],
            zxid_in_epoch(2),
            Err(&message),
        );
    }
    let test_dir = TestDir::new();
    fs::write(test_dir.dirs.snap.join(CURRENT_FILE), [0xff; 3000]).unwrap();
    let text = test_dir
        .open_epoch_files()
        .load(zxid_in_epoch(1))
        .unwrap_err()
        .to_string();
    assert!(text.contains("currentEpoch") && text.len() < 300, "{text}");
}

#[test]
fn unneeded_pending_epoch_file_is_not_read() {
    assert_loaded_epochs(
        [Some("3"), Some("2"), Some("junk")],
        zxid_in_epoch(2),
        Ok([3, 2]),
    );
}

#[test]
fn epoch_is_stored_as_a_plain_number() {
    let test_dir = TestDir::new();
    let epochs = test_dir.open_epoch_files();
    epochs.store_epoch(EpochKind::Accepted, u32::MAX).unwrap();
    epochs.store_epoch(EpochKind::Current, 12).unwrap();
    assert_eq!(
        test_dir.read_file_content(ACCEPTED_FILE).unwrap(),
        "4294967295"
    );
    assert_eq!(test_dir.read_file_content(CURRENT_FILE).unwrap(), "12");
    let found = epochs.load(zxid_in_epoch(12)).unwrap();
    assert_eq!((found.accepted, found.current), (Some(u32::MAX), Some(12)));
    assert_eq!(fs::read_dir(&test_dir.dirs.snap).unwrap().count(), 2);
}

#[test]
fn pending_epoch_survives_restart_until_the_epoch_is_stored() {
    let test_dir = TestDir::new();
    let epochs = test_dir.open_epoch_files();
    epochs.store_epoch(EpochKind::Accepted, 3).unwrap();
    epochs.store_epoch(EpochKind::Current, 2).unwrap();
    epochs.record_pending_current_epoch(3).unwrap();
    assert_eq!(test_dir.read_file_content(CURRENT_FILE).unwrap(), "2");
    drop(test_dir.dirs.lock_and_clean_up().unwrap());
    assert_eq!(test_dir.read_file_content(STAGING_FILE).unwrap(), "3");
    epochs.store_epoch(EpochKind::Current, 3).unwrap();
    assert_eq!(test_dir.read_file_content(CURRENT_FILE).unwrap(), "3");
    assert_eq!(test_dir.read_file_content(STAGING_FILE), None);
}

/// A crash while writing an epoch must leave the previous content of the temporary epoch file
/// intact.
#[test]
fn partially_written_epoch_is_never_visible() {
    let test_dir = TestDir::new();
    let epochs = test_dir.open_epoch_files();
    epochs.store_epoch(EpochKind::Accepted, 4).unwrap();
    epochs.store_epoch(EpochKind::Current, 2).unwrap();
    epochs.record_pending_current_epoch(3).unwrap();
    fs::write(test_dir.dirs.snap.join("tmp.epoch.currentEpoch"), "").unwrap();
    drop(test_dir.dirs.lock_and_clean_up().unwrap());
    assert_eq!(test_dir.read_file_content("tmp.epoch.currentEpoch"), None);
    assert_eq!(epochs.load(zxid_in_epoch(3)).unwrap().current, Some(3));
}

#[test]
fn unreadable_epoch_file_is_not_treated_as_absent() {
    let test_dir = TestDir::new();
    let (files, path) = (
        test_dir.open_epoch_files(),
        test_dir.dirs.snap.join(CURRENT_FILE),
    );
    assert_eq!(files.highest_stored_epoch().unwrap(), 0);
    fs::write(&path, "x").unwrap();
    assert_eq!(files.highest_stored_epoch().unwrap(), 0);
    fs::remove_file(&path).unwrap();
    fs::create_dir(&path).unwrap();
    let error = files.highest_stored_epoch().unwrap_err().to_string();
    assert!(error.contains(CURRENT_FILE), "{error}");
}

#[test]
fn announcement_is_kept_while_the_data_is_from_epoch_0() {
    let test_dir = TestDir::new();
    let epochs = test_dir.open_epoch_files();
    epochs.load(Zxid::ZERO).unwrap();
    epochs.store_epoch(EpochKind::Accepted, 2).unwrap();
    for (last_zxid, is_kept) in [(Zxid(12), true), (Zxid::ZERO, false)] {
        epochs.record_pending_current_epoch(2).unwrap();
        assert_eq!(epochs.load(last_zxid).unwrap().current, Some(0));
        assert_eq!(epochs.has_pending_current_epoch().unwrap(), is_kept);
    }
}
