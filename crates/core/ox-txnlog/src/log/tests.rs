use std::time::UNIX_EPOCH;
use std::{fs, io};

use super::*;
use crate::RealDisk;
use crate::format::{HEADER_LENGTH, PREFIX_LENGTH};
use crate::testing::{TestDir, build_payload};

/// Returns a log configuration with a small preallocation size.
fn small_config() -> LogConfig {
    LogConfig {
        preallocate: 16 << 10,
        ..LogConfig::default()
    }
}

fn append_records(log: &mut TxnLog, zxids: impl IntoIterator<Item = i64>, length: usize) {
    for zxid in zxids {
        log.append_record(Zxid(zxid), &build_payload(zxid, length))
            .unwrap();
    }
}

fn list_log_names(test_dir: &TestDir) -> Vec<String> {
    let logs = crate::format::list_log_files(&RealDisk, &test_dir.dirs.log).unwrap();
    let name = |path: PathBuf| path.file_name().unwrap().to_string_lossy().into_owned();
    logs.into_iter().map(|(path, _)| name(path)).collect()
}

/// Returns the records that would be recovered if the server were killed now.
fn records_after_crash(test_dir: &TestDir) -> Vec<i64> {
    test_dir.copy_to_new_dir().replay_all_zxids()
}

#[track_caller]
fn assert_records_are_recovered(config: LogConfig, batch_sizes: &[i64], length: usize) {
    let test_dir = TestDir::new();
    let mut log = TxnLog::create(&test_dir.dirs, config);
    let mut next = 1;
    for &batch in batch_sizes {
        append_records(&mut log, next..next + batch, length);
        next += batch;
        let report = log.sync().unwrap();
        assert_eq!(report.last, Some(Zxid(next - 1)));
        assert_eq!(report.records as i64, batch);
        assert_eq!(
            records_after_crash(&test_dir),
            (1..next).collect::<Vec<_>>()
        );
    }
    log.close().unwrap();
    assert_eq!(test_dir.replay_all_zxids(), (1..next).collect::<Vec<_>>());
    assert_eq!(list_log_names(&test_dir), ["log.1"]);
}

#[test]
fn synced_records_are_recovered() {
    let batches = [1, 1, 8, 1, 64, 2, 512, 1, 1, 300, 1];
    assert_records_are_recovered(small_config(), &batches, 150);
    assert_records_are_recovered(LogConfig::default(), &batches, 150);
    let without_padding = LogConfig {
        preallocate: 0,
        ..LogConfig::default()
    };
    assert_records_are_recovered(without_padding, &batches, 150);
    let unsynced = LogConfig {
        force_sync: false,
        ..small_config()
    };
    assert_records_are_recovered(unsynced, &batches, 150);
}

/// Programs such as rsync skip a file whose size and modification time are unchanged.
#[test]
fn every_batch_updates_the_modification_time() {
    let in_memory = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir());
    for root in [tempfile::tempdir().unwrap(), in_memory.unwrap()] {
        for force_sync in [true, false] {
            let dir = root.path().join(force_sync.to_string());
            let dirs = DataDirs::open(&dir, &dir, true).unwrap();
            let config = LogConfig {
                force_sync,
                ..small_config()
            };
            let mut log = TxnLog::create(&dirs, config);
            for zxid in 1..=5 {
                append_records(&mut log, [zxid], 100);
                log.sync().unwrap();
                let file = fs::File::open(dirs.log.join("log.1")).unwrap();
                let modified = file.metadata().unwrap().modified().unwrap();
                assert_ne!(modified, UNIX_EPOCH, "{}, record {zxid}", dir.display());
                file.set_modified(UNIX_EPOCH).unwrap();
            }
        }
    }
}

/// A store through the mapping would end the process with SIGBUS.
#[test]
fn writes_continue_after_another_program_truncates_the_log() {
    let test_dir = TestDir::new();
    let mut log = TxnLog::create(&test_dir.dirs, small_config());
    let path = test_dir.dirs.log.join("log.1");
    for zxid in 1..=6 {
        if zxid == 4 {
            fs::write(&path, "").unwrap();
        }
        append_records(&mut log, [zxid], 100);
        assert_eq!(log.sync().unwrap().last, Some(Zxid(zxid)));
    }
    log.close().unwrap();
}

#[test]
fn records_larger_than_a_page_or_preallocation_step_are_recovered() {
    assert_records_are_recovered(small_config(), &[1, 3, 1, 1], 9_000);
    assert_records_are_recovered(small_config(), &[1, 1, 2], 100_000);
    assert_records_are_recovered(LogConfig::default(), &[7, 1], 1_000_000);
}

#[test]
fn batches_stay_within_allocated_space() {
    for preallocate in [0, 5_000] {
        let test_dir = TestDir::new();
        let config = LogConfig {
            preallocate,
            ..LogConfig::default()
        };
        let mut log = TxnLog::create(&test_dir.dirs, config);
        for (first, length) in [(1, 150), (2, 9_000), (3, 150), (4, 70_000)] {
            append_records(&mut log, [first], length);
            let size = log.sync().unwrap().file_size;
            let path = test_dir.dirs.log.join("log.1");
            assert_eq!(fs::metadata(path).unwrap().len(), size);
        }
    }
}

#[test]
fn nothing_is_written_before_sync() {
    let test_dir = TestDir::new();
    let mut log = TxnLog::create(&test_dir.dirs, small_config());
    assert_eq!(log.sync().unwrap().last, None);
    append_records(&mut log, 1..4, 150);
    assert_eq!(list_log_names(&test_dir), [""; 0]);
    log.sync().unwrap();
    append_records(&mut log, 4..6, 150);
    assert_eq!(records_after_crash(&test_dir), [1, 2, 3]);
}

/// Verifies that memory-mapped writes and regular file writes produce identical files.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs preallocation")]
fn mapped_and_regular_writes_produce_the_same_file() {
    let write = |mapped| {
        let test_dir = TestDir::new();
        let mut log = TxnLog::create(&test_dir.dirs, small_config());
        log.segment_options.mapped = mapped;
        let mut zxid = 1;
        for batch in [1, 3, 40, 1, 25, 1, 1, 200, 7] {
            append_records(&mut log, zxid..zxid + batch, 170);
            zxid += batch;
            log.sync().unwrap();
        }
        let unfinished = fs::read(test_dir.dirs.log.join("log.1")).unwrap();
        log.close().unwrap();
        (
            unfinished,
            fs::read(test_dir.dirs.log.join("log.1")).unwrap(),
        )
    };
    let (mapped, written) = (write(true), write(false));
    assert!(mapped == written);
    assert_eq!(mapped.0.len() % (16 << 10), 0);
    assert!(mapped.0.starts_with(&mapped.1));
    assert!(mapped.0[mapped.1.len()..].iter().all(|&byte| byte == 0));
}

#[test]
fn roll_creates_a_file_named_after_its_first_record() {
    let test_dir = TestDir::new();
    let mut log = TxnLog::create(&test_dir.dirs, small_config());
    log.roll().unwrap();
    append_records(&mut log, 1..3, 150);
    log.sync().unwrap();
    append_records(&mut log, 3..5, 150);
    log.roll().unwrap();
    append_records(&mut log, 5..0x1f, 150);
    log.roll().unwrap();
    append_records(&mut log, 0x1f..0x21, 150);
    let report = log.sync().unwrap();
    assert_eq!((report.last, report.records), (Some(Zxid(0x20)), 0x1e));
    assert_eq!(list_log_names(&test_dir), ["log.1", "log.5", "log.1f"]);
    assert_eq!(
        records_after_crash(&test_dir),
        (1..0x21).collect::<Vec<_>>()
    );
}

#[test]
fn new_log_never_appends_to_an_existing_file() {
    let test_dir = TestDir::new();
    let mut log = TxnLog::create(&test_dir.dirs, small_config());
    append_records(&mut log, 1..3, 150);
    log.sync().unwrap();
    drop(log);
    let before = fs::read(test_dir.dirs.log.join("log.1")).unwrap();
    let mut log = TxnLog::create(&test_dir.dirs, small_config());
    append_records(&mut log, 3..5, 150);
    log.sync().unwrap();
    assert_eq!(list_log_names(&test_dir), ["log.1", "log.3"]);
    assert!(fs::read(test_dir.dirs.log.join("log.1")).unwrap() == before);
    assert_eq!(records_after_crash(&test_dir), [1, 2, 3, 4]);
}

#[test]
fn existing_file_is_replaced_only_if_it_has_no_records() {
    let test_dir = TestDir::new();
    let mut log = TxnLog::create(&test_dir.dirs, small_config());
    append_records(&mut log, 1..3, 150);
    log.close().unwrap();
    let path = test_dir.dirs.log.join("log.1");
    let before = fs::read(&path).unwrap();
    let begin = || {
        let mut log = TxnLog::create(&test_dir.dirs, small_config());
        append_records(&mut log, 1..2, 170);
        log.sync().map(|report| report.records)
    };
    let text = begin().unwrap_err().to_string();
    assert!(
        text.contains("log.1: it already contains record 0x1"),
        "{text}"
    );
    assert!(fs::read(&path).unwrap() == before);
    for torn in [0, 7, HEADER_LENGTH, HEADER_LENGTH + 50] {
        fs::write(&path, &before[..torn]).unwrap();
        assert_eq!(begin().unwrap(), 1);
        assert_eq!(test_dir.replay_all_zxids(), [1]);
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs preallocation")]
fn log_rolls_at_the_size_limit() {
    let test_dir = TestDir::new();
    let config = LogConfig {
        size_limit: Some(20 << 10),
        ..small_config()
    };
    let mut log = TxnLog::create(&test_dir.dirs, config);
    append_records(&mut log, [1], 150);
    assert_eq!(log.sync().unwrap().file_size, 16 << 10);
    append_records(&mut log, [2], 13_000);
    assert_eq!(log.sync().unwrap().file_size, 32 << 10);
    append_records(&mut log, [3], 150);
    log.sync().unwrap();
    assert_eq!(list_log_names(&test_dir), ["log.1", "log.3"]);
    assert_eq!(log.total_size(), 48 << 10);
    log.reset_total_size();
    assert_eq!(log.total_size(), 16 << 10);
}

#[test]
fn large_batch_is_synced_early() {
    let test_dir = TestDir::new();
    let mut log = TxnLog::create(&test_dir.dirs, LogConfig::default());
    append_records(&mut log, 1..7, 1_000_000);
    assert_eq!(records_after_crash(&test_dir), [1, 2, 3, 4]);
    let report = log.sync().unwrap();
    assert_eq!((report.last, report.records), (Some(Zxid(6)), 6));
    assert_eq!(records_after_crash(&test_dir), [1, 2, 3, 4, 5, 6]);
}

#[test]
fn after_a_failure_every_call_fails() {
    let test_dir = TestDir::new();
    let mut log = TxnLog::create(&test_dir.dirs, small_config());
    append_records(&mut log, [1], 150);
    fs::remove_dir_all(&test_dir.dirs.log).unwrap();
    assert!(matches!(log.sync(), Err(LogError::Io(_))));
    fs::create_dir(&test_dir.dirs.log).unwrap();
    assert!(matches!(log.sync(), Err(LogError::Failed)));
    assert!(matches!(log.roll(), Err(LogError::Failed)));
    assert!(matches!(log.flush_sync_marker(), Err(LogError::Failed)));
    let taken = log.append_record(Zxid(2), &build_payload(2, 150));
    assert!(matches!(taken, Err(LogError::Failed)));
    assert_eq!(test_dir.replay_all_zxids(), [0; 0]);
}

/// Appends records until the log fails. Returns the zxids that were synced successfully, and the
/// error.
fn append_until_failure(test_dir: &TestDir, length: usize) -> (Vec<i64>, LogError) {
    let mut log = TxnLog::create(&test_dir.dirs, LogConfig::default());
    for zxid in 1.. {
        append_records(&mut log, [zxid], length);
        if let Err(error) = log.sync() {
            return ((1..zxid).collect(), error);
        }
    }
    unreachable!("the volume must fill up")
}

#[test]
fn full_volume_fails_cleanly_after_its_last_page_is_used() {
    const VOLUME_BYTES: u64 = 2 << 20;
    for (reports_free_space, allocates) in [(true, true), (false, true), (true, false)] {
        let (test_dir, volume) = TestDir::on_volume(VOLUME_BYTES, reports_free_space, allocates);
        let (kept, error) = append_until_failure(&test_dir, 13_000);
        assert!(
            VOLUME_BYTES - volume.used_bytes() < 20_000,
            "{} bytes",
            volume.used_bytes()
        );
        let LogError::Io(failure) = error else {
            panic!("{error}");
        };
        assert_eq!(failure.source.kind(), io::ErrorKind::StorageFull);
        assert_eq!(test_dir.replay_all_zxids(), kept);
    }
}

#[test]
fn preallocation_shrinks_on_low_space_and_is_freed_after_a_crash() {
    let (test_dir, volume) = TestDir::on_volume(50 << 20, true, true);
    for round in 0..20 {
        let mut log = TxnLog::create(&test_dir.dirs, LogConfig::default());
        append_records(&mut log, [round + 1], 150);
        let size = log.sync().unwrap().file_size;
        assert!((1 << 20..4 << 20).contains(&size), "{size}");
        drop(log);
        assert_eq!(test_dir.replay_all_zxids().len() as i64, round + 1);
        assert!(volume.used_bytes() < 10_000, "{}", volume.used_bytes());
    }
}

#[test]
fn volume_without_preallocation_is_not_zero_filled() {
    let (test_dir, volume) = TestDir::on_volume(1 << 30, true, false);
    let mut log = TxnLog::create(&test_dir.dirs, LogConfig::default());
    for zxid in 1..100 {
        append_records(&mut log, [zxid], 150);
        let size = log.sync().unwrap().file_size;
        let records = 163 * u64::try_from(zxid).unwrap();
        assert_eq!(size, (16 + records).next_multiple_of(4096));
        assert!(volume.used_bytes() <= size + 100, "{}", volume.used_bytes());
        assert_eq!(records_after_crash(&test_dir).len() as i64, zxid);
    }
}

#[test]
fn oversized_record_is_rejected_without_failing_the_log() {
    let test_dir = TestDir::new();
    let mut log = TxnLog::create(&test_dir.dirs, small_config());
    let long = vec![0; 1 << 31];
    let refused = log.append_record(Zxid(1), &long);
    assert!(matches!(refused, Err(LogError::TooLong { length, .. }) if length == long.len()));
    append_records(&mut log, [1], 150);
    log.sync().unwrap();
}

#[test]
fn sync_marker_tracks_each_sync_and_the_newest_file() {
    let test_dir = TestDir::new();
    let recorded = || {
        SyncMarker::read(&RealDisk, &test_dir.dirs.log)
            .unwrap()
            .unwrap()
    };
    let mut log = TxnLog::create(&test_dir.dirs, small_config());
    append_records(&mut log, [1], 150);
    log.sync().unwrap();
    let entry = build_payload(1, 150).len() + ENTRY_OVERHEAD;
    assert_eq!(recorded().offset, (HEADER_LENGTH + entry) as u64);
    append_records(&mut log, [2], 150);
    log.sync().unwrap();
    assert_eq!(recorded().log, "log.1");
    assert_eq!(recorded().offset, (HEADER_LENGTH + 2 * entry) as u64);
    assert_eq!(
        recorded().first_checksum,
        crate::format::compute_checksum(&build_payload(1, 150))
    );
    append_records(&mut log, [3], 150);
    log.roll().unwrap();
    append_records(&mut log, [4], 150);
    log.sync().unwrap();
    assert_eq!(recorded().log, "log.4");
    log.close().unwrap();
}

/// The length field of a batch's first record is written last. If the process is killed before that
/// write, readers must not see any record of the batch.
#[test]
fn batch_is_invisible_until_its_first_length_field_is_written() {
    let test_dir = TestDir::new();
    let mut log = TxnLog::create(&test_dir.dirs, small_config());
    append_records(&mut log, [1], 150);
    log.sync().unwrap();
    let at = marker_offset(&test_dir);
    append_records(&mut log, [2, 3], 150);
    log.sync().unwrap();
    drop(log);
    let path = test_dir.dirs.log.join("log.1");
    let mut bytes = fs::read(&path).unwrap();
    bytes[at + LENGTH_OFFSET..at + PREFIX_LENGTH].fill(0);
    fs::write(&path, bytes).unwrap();
    // The killed process would not have updated the marker either.
    let marker = SyncMarker {
        offset: at as u64,
        ..SyncMarker::read(&RealDisk, &test_dir.dirs.log)
            .unwrap()
            .unwrap()
    };
    MarkerFile::open(&RealDisk, &test_dir.dirs.log)
        .unwrap()
        .write_marker(&marker)
        .unwrap();
    assert_eq!(test_dir.replay_all_zxids(), [1]);
}

fn marker_offset(test_dir: &TestDir) -> usize {
    let marker = SyncMarker::read(&RealDisk, &test_dir.dirs.log)
        .unwrap()
        .unwrap();
    usize::try_from(marker.offset).unwrap()
}

#[test]
fn zero_fill_never_overwrites_records() {
    for (batch, length, batches) in [
        (1, 150, 400),
        (2, 3000, 400),
        (40, 3000, 60),
        (3, 900_000, 12),
    ] {
        let test_dir = TestDir::new();
        let config = LogConfig {
            preallocate: 4 << 20,
            ..LogConfig::default()
        };
        let mut log = TxnLog::create(&test_dir.dirs, config);
        for first in (0..batches).map(|n| n * batch + 1) {
            append_records(&mut log, first..first + batch, length);
            log.sync().unwrap();
        }
        // Keep the log open, because closing it would truncate everything after the records.
        assert_eq!(
            records_after_crash(&test_dir),
            (1..=batch * batches).collect::<Vec<_>>()
        );
        if let Some(segment) = &log.segment {
            segment.wait_until_zeroed();
        }
        assert_eq!(
            records_after_crash(&test_dir),
            (1..=batch * batches).collect::<Vec<_>>()
        );
    }
}

/// Verifies that syncing a small record dirties only a few pages. If the page cache used large
/// pages for the log, such a sync could write a whole megabyte.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
fn small_sync_dirties_few_pages() {
    let test_dir = TestDir::new();
    let mut log = TxnLog::create(&test_dir.dirs, LogConfig::default());
    append_records(&mut log, [1], 150);
    log.sync().unwrap();
    log.segment.as_ref().unwrap().wait_until_zeroed();
    let before = io_counter("write_bytes").expect("the kernel has I/O accounting");
    for zxid in 2..102 {
        append_records(&mut log, [zxid], 150);
        log.sync().unwrap();
    }
    let per_sync = (io_counter("write_bytes").unwrap() - before) / 100;
    assert!(per_sync <= 16 << 10, "{per_sync} bytes per sync");
}

#[test]
#[cfg_attr(
    not(all(target_os = "linux", target_arch = "x86_64")),
    ignore = "needs /proc and 4 KiB pages"
)]
fn record_at_the_start_of_a_page_is_written_without_reading() {
    const RECORD_BYTES: usize = 512;
    let test_dir = TestDir::new();
    let mut log = TxnLog::create(&test_dir.dirs, LogConfig::default());
    let mut append = |zxid, bytes| {
        let payload = vec![1; bytes - ENTRY_OVERHEAD];
        log.append_record(Zxid(zxid), &payload).unwrap();
        log.sync().unwrap();
    };
    append(1, RECORD_BYTES - HEADER_LENGTH);
    append(2, RECORD_BYTES);
    let read_bytes = || io_counter("read_bytes").expect("the kernel has I/O accounting");
    // The first pass may also read the code that it runs.
    let [_, read] = [3..50, 50..97].map(|zxids| {
        let before = read_bytes();
        zxids.for_each(|zxid| append(zxid, RECORD_BYTES));
        read_bytes() - before
    });
    assert_eq!(read, 0);
}

/// Returns one of this thread's I/O counters, if the kernel reports them.
fn io_counter(name: &str) -> Option<u64> {
    let counters = fs::read_to_string("/proc/thread-self/io").ok()?;
    let counter = counters
        .lines()
        .find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))?;
    counter.parse().ok()
}
