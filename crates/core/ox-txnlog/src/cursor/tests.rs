use std::fs;
use std::ops::RangeInclusive;

use ox_jute::Decoder;

use super::*;
use crate::format::LOG_DBID;
use crate::testing::{TestDir, build_payload, encode_log, error_payload};
use crate::{LogConfig, TxnLog};

impl TestDir {
    fn open_cursor(&self, from: i64) -> Option<LogCursor> {
        LogCursor::open(&self.dirs, Zxid(from), Decoder::DEFAULT_MAX_LENGTH).unwrap()
    }

    fn write_records(&self, payloads: &[Vec<u8>]) -> (PathBuf, Vec<usize>) {
        let (bytes, offsets) = encode_log(payloads);
        let first = crate::format::parse_payload_zxid(&payloads[0]).unwrap();
        (self.write_log_file(first.0, &bytes), offsets)
    }
}

fn build_payloads(zxids: &[i64]) -> Vec<Vec<u8>> {
    zxids.iter().map(|&zxid| build_payload(zxid, 150)).collect()
}

/// Reads the remaining records, and checks that each payload contains its record's zxid.
fn read_remaining(cursor: &mut LogCursor) -> Vec<i64> {
    let mut zxids = Vec::new();
    while let Some((zxid, stored)) = cursor.next_record().unwrap() {
        assert_eq!(stored, build_payload(zxid.0, 150));
        zxids.push(zxid.0);
    }
    zxids
}

#[track_caller]
fn assert_cursor_reads(test_dir: &TestDir, from: i64, expected: &[i64]) {
    let mut cursor = test_dir.open_cursor(from).unwrap();
    assert_eq!(read_remaining(&mut cursor), expected, "from {from}");
    assert_eq!(read_remaining(&mut cursor), [0; 0]);
}

#[test]
fn cursor_starts_at_the_last_record_at_or_before_the_zxid() {
    let test_dir = TestDir::new();
    let (epoch_2, epoch_4) = (Zxid::new(2, 1).0, Zxid::new(4, 1).0);
    let zxids = [3, 4, 5, 6, epoch_2, epoch_2 + 1, epoch_4];
    test_dir.write_records(&build_payloads(&zxids[..2]));
    test_dir.write_records(&build_payloads(&zxids[2..5]));
    test_dir.write_records(&build_payloads(&zxids[5..6]));
    test_dir.write_records(&build_payloads(&zxids[6..]));
    for (place, &zxid) in zxids.iter().enumerate() {
        assert_cursor_reads(&test_dir, zxid, &zxids[place..]);
    }
    assert_cursor_reads(&test_dir, 7, &zxids[3..]);
    assert_cursor_reads(&test_dir, epoch_2 - 1, &zxids[3..]);
    assert_cursor_reads(&test_dir, epoch_4 - 1, &zxids[5..]);
    assert_cursor_reads(&test_dir, i64::MAX, &zxids[6..]);
    assert!(test_dir.open_cursor(2).is_none());
    assert!(TestDir::new().open_cursor(2).is_none());
}

#[test]
fn log_without_records_is_skipped() {
    let test_dir = TestDir::new();
    test_dir.write_records(&build_payloads(&[1, 2]));
    let empty = encode_log(&[]).0;
    test_dir.write_log_file(3, &empty[..16]);
    assert_cursor_reads(&test_dir, 3, &[2]);
    test_dir.write_log_file(4, b"not a log");
    test_dir.write_records(&build_payloads(&[5]));
    assert_cursor_reads(&test_dir, 1, &[1, 2]);
    fs::remove_file(test_dir.dirs.log.join("log.5")).unwrap();
    let next_epoch = Zxid::new(1, 1).0;
    test_dir.write_records(&build_payloads(&[next_epoch]));
    assert_cursor_reads(&test_dir, 1, &[1, 2]);
    fs::remove_file(test_dir.dirs.log.join("log.4")).unwrap();
    assert_cursor_reads(&test_dir, 1, &[1, 2, next_epoch]);
}

#[test]
fn repeated_records_are_skipped() {
    let test_dir = TestDir::new();
    let mut payloads = build_payloads(&[1, 2, 3]);
    payloads.insert(2, error_payload(2));
    payloads.insert(2, build_payload(2, 150));
    test_dir.write_records(&payloads);
    assert_cursor_reads(&test_dir, 1, &[1, 2, 3]);
    assert_cursor_reads(&test_dir, 2, &[2, 3]);
}

#[test]
fn cursor_stops_at_a_gap() {
    let test_dir = TestDir::new();
    test_dir.write_records(&build_payloads(&[1, 2]));
    test_dir.write_records(&build_payloads(&[4, 5]));
    assert_cursor_reads(&test_dir, 1, &[1, 2]);
    assert_cursor_reads(&test_dir, 3, &[2]);
    assert_cursor_reads(&test_dir, 4, &[4, 5]);
}

#[test]
fn torn_record_stops_the_cursor_unless_the_next_log_is_contiguous() {
    for next_epoch in [false, true] {
        let test_dir = TestDir::new();
        let (path, offsets) = test_dir.write_records(&build_payloads(&[1, 2, 3]));
        let mut bytes = fs::read(&path).unwrap();
        bytes[offsets[3] - 1] = 0;
        fs::write(&path, bytes).unwrap();
        assert_cursor_reads(&test_dir, 1, &[1, 2]);
        let next = if next_epoch {
            // Record 3 may have been a valid one.
            Zxid::new(1, 1).0
        } else {
            3
        };
        test_dir.write_records(&build_payloads(&[next]));
        if next_epoch {
            assert_cursor_reads(&test_dir, 1, &[1, 2]);
        } else {
            let next_epoch = Zxid::new(1, 1).0;
            test_dir.write_records(&build_payloads(&[next_epoch]));
            assert_cursor_reads(&test_dir, 1, &[1, 2, 3, next_epoch]);
        }
    }
}

#[test]
fn cursor_reads_records_appended_concurrently() {
    for preallocate in [0, 1 << 20] {
        let test_dir = TestDir::new();
        let config = LogConfig {
            preallocate,
            ..LogConfig::default()
        };
        let mut log = TxnLog::create(&test_dir.dirs, config);
        let append = |log: &mut TxnLog, zxids: RangeInclusive<i64>| {
            for zxid in zxids {
                log.append_record(Zxid(zxid), &build_payload(zxid, 150))
                    .unwrap();
            }
            log.sync().unwrap();
        };
        append(&mut log, 1..=2);
        let mut cursor = test_dir.open_cursor(1).unwrap();
        assert_eq!(read_remaining(&mut cursor), [1, 2]);
        append(&mut log, 3..=5);
        assert_eq!(read_remaining(&mut cursor), [3, 4, 5]);
        assert_eq!(read_remaining(&mut cursor), [0; 0]);
        // New records and a new log are written after the cursor has read the last record twice,
        // but before it reaches the end.
        let mut cursor = test_dir.open_cursor(5).unwrap();
        for last in [5, 8] {
            while cursor.next_record().unwrap().unwrap().0 != Zxid(last) {}
            append(&mut log, last + 1..=last + 2);
            log.roll().unwrap();
            append(&mut log, last + 3..=last + 3);
        }
        assert_eq!(read_remaining(&mut cursor), [9, 10, 11]);
    }
}

#[test]
fn cursor_stops_in_a_concurrently_truncated_log() {
    let test_dir = TestDir::new();
    let (path, offsets) =
        test_dir.write_records(&[build_payload(1, 150), build_payload(2, 400_000)]);
    let mut cursor = test_dir.open_cursor(1).unwrap();
    assert_eq!(cursor.next_record().unwrap().unwrap().0, Zxid(1));
    let file = fs::File::options().write(true).open(path).unwrap();
    file.set_len(offsets[1] as u64 + 300_000).unwrap();
    assert_eq!(cursor.next_record().unwrap(), None);
    file.set_len(offsets[1] as u64 - 1).unwrap();
    assert_eq!(cursor.next_record().unwrap(), None);
    test_dir.write_records(&build_payloads(&[2, 3]));
    assert_eq!(read_remaining(&mut cursor), [2, 3]);
}

#[test]
fn cursor_stops_at_concurrently_purged_logs() {
    for next in [5, Zxid::new(1, 1).0] {
        let test_dir = TestDir::new();
        for zxids in [[1, 2], [3, 4], [next, next + 1]] {
            test_dir.write_records(&build_payloads(&zxids));
        }
        let mut cursor = test_dir.open_cursor(1).unwrap();
        for name in ["log.1", "log.3"] {
            fs::remove_file(test_dir.dirs.log.join(name)).unwrap();
        }
        assert_eq!(read_remaining(&mut cursor), [1, 2]);
    }
}

/// Writes the records 1:1, 1:2 and 2:1, with a log and a database ID for each epoch.
fn write_two_epochs(database_ids: [i64; 2]) -> TestDir {
    let test_dir = TestDir::new();
    for (zxids, id) in [&[0x1_0000_0001, 0x1_0000_0002][..], &[0x2_0000_0001]]
        .into_iter()
        .zip(database_ids)
    {
        let (mut bytes, _) = encode_log(&build_payloads(zxids));
        bytes[8..16].copy_from_slice(&id.to_be_bytes());
        test_dir.write_log_file(zxids[0], &bytes);
    }
    test_dir
}

fn count_records_for_learner(test_dir: &TestDir) -> usize {
    let cursor = LogCursor::open_for_learner(&test_dir.dirs, Zxid::new(1, 1), 1000, &|| false);
    read_remaining(&mut cursor.unwrap().unwrap()).len()
}

#[test]
fn learner_gets_no_epoch_boundary_from_apache_logs() {
    let writers = [[0, 0], [0, LOG_DBID], [LOG_DBID, 0], [LOG_DBID; 2]];
    assert_eq!(
        writers.map(|ids| count_records_for_learner(&write_two_epochs(ids))),
        [2, 2, 2, 3]
    );
}

#[test]
fn snapshot_or_term_reveals_a_removed_log() {
    for (known, expected) in [
        (0x1_0000_0002, 3),
        (0x1_0000_0003, 2),
        (0x2_0000_0000, 3),
        (0x2_0000_0001, 3),
    ] {
        let [with_snapshot, with_term] = [[LOG_DBID; 2]; 2].map(write_two_epochs);
        fs::write(
            with_snapshot.dirs.snap.join(format!("snapshot.{known:x}")),
            "",
        )
        .unwrap();
        let terms = [[Zxid::new(1, 77), Zxid(known)]];
        crate::meta::write_terms(&with_term.dirs, terms.into_iter()).unwrap();
        assert_eq!(
            [&with_snapshot, &with_term].map(count_records_for_learner),
            [expected; 2],
            "{known:x}"
        );
    }
}
