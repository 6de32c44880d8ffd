use std::fs;
use std::process::{Command, Stdio};

use ox_txnlog::push_entry;

use super::*;
use crate::testing::{encode_delete_record, encode_log_file, entry_length};

/// Returns a summary of the logs that lists each zxid, with `!` for corruption, `.` for the end of
/// a file and `~` for a partially written final record.
fn describe_log_items(logs: &mut LogFilesCursor) -> String {
    let mut found = Vec::new();
    while let Some(next) = logs.next_item().unwrap() {
        found.push(match next {
            LogItem::Record { record, .. } => record.header.zxid.0.to_string(),
            LogItem::Corrupt(_) => "!".into(),
            LogItem::End { torn: None, .. } => ".".into(),
            LogItem::End { torn: Some(_), .. } => "~".into(),
            LogItem::NotALog(kind) => kind.to_string(),
        });
    }
    found.join(" ")
}

#[test]
fn logs_are_read_in_order_including_new_files() {
    let root = tempfile::tempdir().unwrap();
    let dir = root.path().join(VERSION_DIR_NAME);
    fs::create_dir(&dir).unwrap();
    let mut unused = encode_log_file([1, 2]);
    unused.resize(9000, 0);
    fs::write(dir.join("log.1"), unused).unwrap();
    fs::write(dir.join("log.3"), b"").unwrap();
    fs::write(dir.join("log.a"), encode_log_file([10])).unwrap();
    fs::write(dir.join("log.old"), encode_log_file([99])).unwrap();
    let mut logs = LogFilesCursor::open(root.path()).unwrap();
    assert_eq!(describe_log_items(&mut logs), "1 2 . an empty file 10 .");
    // The server appends to the log and then starts a new one.
    fs::write(dir.join("log.a"), encode_log_file([10, 11])).unwrap();
    fs::write(dir.join("log.c"), encode_log_file([12])).unwrap();
    assert_eq!(describe_log_items(&mut logs), "11 12 .");
    assert_eq!(logs.path(), dir.join("log.c"));
}

#[test]
fn reading_resumes_after_corruption() {
    let root = tempfile::tempdir().unwrap();
    let path = root.path().join("anything");
    let mut bytes = encode_log_file([1, 2, 3]);
    let second = 16 + entry_length();
    bytes[second + 12 + 33] ^= 1;
    fs::write(&path, &bytes).unwrap();
    let mut logs = LogFilesCursor::open(&path).unwrap();
    assert!(matches!(
        logs.next_item(),
        Ok(Some(LogItem::Record { offset: 16, .. }))
    ));
    let LogItem::Corrupt(region) = logs.next_item().unwrap().unwrap() else {
        panic!("expected the second record to be corrupt");
    };
    assert_eq!(region.offset, second as u64);
    assert!(!region.payload_intact);
    assert_eq!(region.next, Some((second + entry_length()) as u64));
    assert_eq!(describe_log_items(&mut logs), "3 .");

    bytes.truncate(bytes.len() - 5);
    fs::write(&path, &bytes).unwrap();
    assert_eq!(
        describe_log_items(&mut LogFilesCursor::open(&path).unwrap()),
        "1 ! ~"
    );
}

#[test]
fn records_after_a_corrupt_header_are_read() {
    let root = tempfile::tempdir().unwrap();
    let path = root.path().join("log.1");
    for damage in [0, 0xff] {
        let mut bytes = encode_log_file([1, 2]);
        bytes[..16].fill(damage);
        fs::write(&path, &bytes).unwrap();
        for opened in [&path, &root.path().to_path_buf()] {
            assert_eq!(
                describe_log_items(&mut LogFilesCursor::open(opened).unwrap()),
                "! 1 2 ."
            );
        }
    }
    fs::write(&path, b"a letter").unwrap();
    assert!(LogFilesCursor::open(&path).is_err());
}

#[test]
fn malformed_record_is_skipped() {
    let root = tempfile::tempdir().unwrap();
    let path = root.path().join("log.1");
    let mut bytes = encode_log_file([1]);
    let mut odd = encode_delete_record(2);
    odd[31] = 99;
    push_entry(&odd, &mut bytes);
    push_entry(&encode_delete_record(3), &mut bytes);
    fs::write(&path, &bytes).unwrap();
    assert_eq!(
        describe_log_items(&mut LogFilesCursor::open(&path).unwrap()),
        "1 ! 3 ."
    );
}

#[test]
fn non_log_path_is_rejected_with_its_type() {
    let root = tempfile::tempdir().unwrap();
    let error_for = |path: &Path| match LogFilesCursor::open(path) {
        Ok(_) => panic!("{} was accepted as a log", path.display()),
        Err(error) => error.to_string(),
    };
    assert!(error_for(root.path()).contains("no log found in"));
    let snapshot = root.path().join("snapshot.0");
    fs::write(&snapshot, b"ZKSN\0\0\0\x02\0\0\0\0\0\0\0\0").unwrap();
    assert!(error_for(&snapshot).contains("oxkeeper snapshot dump"));
    assert!(error_for(&root.path().join("none")).contains("No such file"));
}

#[test]
fn non_consecutive_zxid_is_a_gap() {
    let gap = |before, next| is_gap(Some(Zxid(before)), Zxid(next));
    assert!(gap(1, 3) && gap(3, 1));
    assert!(!gap(1, 2) && !gap(2, 2) && !gap(2, 0x1_0000_0001));
    assert!(!is_gap(None, Zxid(7)));
}

#[test]
fn log_that_is_purged_while_reading_is_skipped() {
    let root = tempfile::tempdir().unwrap();
    let path = |zxid: i64| root.path().join(format!("log.{zxid}"));
    for zxid in 1..=4 {
        fs::write(path(zxid), encode_log_file([zxid])).unwrap();
    }
    let mut logs = LogFilesCursor::open(root.path()).unwrap();
    while logs.path() != path(2) {
        logs.next_item().unwrap().unwrap();
    }
    fs::remove_file(path(3)).unwrap();
    assert_eq!(describe_log_items(&mut logs), ". 4 .");
}

#[test]
fn record_completed_during_the_read_is_not_corrupt() {
    let root = tempfile::tempdir().unwrap();
    let path = root.path().join("log.1");
    let complete = encode_log_file([1, 2, 3]);
    let second = 16 + entry_length();
    for written in second + 1..second + entry_length() {
        for length in [written, 4096] {
            let mut partial = complete[..written].to_vec();
            partial.resize(length, 0);
            fs::write(&path, partial).unwrap();
            let mut logs = LogFilesCursor::open(&path).unwrap();
            // Reading the first record buffers the partial one.
            logs.next_item().unwrap();
            fs::write(&path, &complete).unwrap();
            assert_eq!(describe_log_items(&mut logs), "2 3 .", "{written}/{length}");
        }
    }
}

#[test]
fn header_written_after_opening_is_read() {
    let root = tempfile::tempdir().unwrap();
    let path = root.path().join("log.1");
    fs::write(&path, b"").unwrap();
    let mut logs = LogFilesCursor::open(&path).unwrap();
    fs::write(&path, encode_log_file([1])).unwrap();
    assert_eq!(describe_log_items(&mut logs), "1 .");
}

#[test]
fn only_an_unsynced_write_of_a_running_server_ends_the_log() {
    let root = tempfile::tempdir().unwrap();
    let dirs = ox_txnlog::DataDirs::open(root.path(), root.path(), true).unwrap();
    let path = dirs.log.join("log.1");
    fs::write(&path, encode_log_file([1, 2])).unwrap();
    // The replay marks both records as synced.
    let options = ox_txnlog::ReplayOptions::default();
    ox_txnlog::replay_logs(&dirs, Zxid::ZERO, &options, &mut |_, _, _| Ok(())).unwrap();
    let describe_defects = |index: usize| {
        let start = 16 + index * entry_length();
        let complete = encode_log_file([1, 2, 3, 4]);
        let (mut no_length, mut flipped) = (complete.clone(), complete.clone());
        no_length[start + 8..start + 12].fill(0);
        flipped[start + 20] ^= 1;
        [complete[..start + 20].to_vec(), no_length, flipped].map(|bytes| {
            fs::write(&path, bytes).unwrap();
            describe_log_items(&mut LogFilesCursor::open(&path).unwrap())
        })
    };
    assert_eq!(describe_defects(2), ["1 2 ~", "1 2 ! 4 .", "1 2 ! 4 ."]);

    let lock = fs::File::create(dirs.log.join(ox_command::layout::LOCK_FILE_NAME)).unwrap();
    lock.lock().unwrap();
    // This process holds the lock until its input is closed.
    let mut server = Command::new("cat")
        .stdin(Stdio::piped())
        .stdout(lock)
        .spawn()
        .unwrap();
    let (synced, unsynced) = (describe_defects(1), describe_defects(2));
    server.wait().unwrap();
    assert_eq!(synced, ["1 ~", "1 ! 3 4 .", "1 ! 3 4 ."]);
    assert_eq!(unsynced, ["1 2 .", "1 2 .", "1 2 ! 4 ."]);
}
