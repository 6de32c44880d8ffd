//! The lifetime of `superseded` entries, the only ones that are deleted automatically.
//!
//! Invariant: an entry is kept for [`MIN_AGE`], unless it is marked as contained in the current
//! history. Nothing is deleted without a valid snapshot.

use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use ox_jute::{Decoder, Jute};
use ox_proto::{OpCode, TxnHeader, Zxid};

use super::{
    QuarantineEntry, QuarantineReason, fill_entry, link_or_copy, list_entries, list_file_names,
};
use crate::disk::OpenMode;
use crate::error::{IoContext, IoFailure};
use crate::reader::{EntryDefect, LogReader};
use crate::{DataDirs, list_snapshot_files, meta, verify_snapshot};

/// How long an operator has to notice lost writes.
const MIN_AGE: Duration = Duration::from_secs(7 * 24 * 3600);

/// An empty file that marks an entry whose transactions are all in the current history.
const CONTAINED_MARKER: &str = "oxkeeper.contained";

fn superseded_entries(dirs: &DataDirs) -> Result<Vec<QuarantineEntry>, IoFailure> {
    let mut entries = list_entries(dirs)?;
    entries.retain(|entry| entry.reason == QuarantineReason::Superseded);
    Ok(entries)
}

/// Links all logs and snapshots into a superseded entry that a purge may delete at any age. Call this
/// only on proof that their replacement contains them.
pub fn preserve_contained_files(dirs: &DataDirs) -> Result<(), IoFailure> {
    let entry = QuarantineEntry::with_next_number(dirs, QuarantineReason::Superseded)?;
    // Redundant history is not worth copying if it cannot be linked.
    fill_entry(&entry, |from, to| {
        dirs.disk().hard_link(from, to).or(Ok(()))
    })?;
    // It is not synced, because an entry without it is only kept longer.
    let marker = entry.dirs.snap.join(CONTAINED_MARKER);
    let created = dirs.disk().open(&marker, OpenMode::Replace);
    created.map(drop).io_context("create", &marker)
}

/// Deletes the entries that the current history contains, except for the newest `retain_count`.
pub(crate) fn delete_contained_entries(
    dirs: &DataDirs,
    retain_count: usize,
) -> Result<(), IoFailure> {
    let mut entries = superseded_entries(dirs)?;
    entries.retain(|entry| (dirs.disk().length(&entry.dirs.snap.join(CONTAINED_MARKER))).is_ok());
    let old = &entries[..entries.len().saturating_sub(retain_count)];
    old.iter().try_for_each(QuarantineEntry::delete)
}

/// Deletes the superseded entries that have reached the minimum age at `now`, and returns their
/// paths. A server whose own data is incomplete keeps them.
pub fn delete_expired_entries(dirs: &DataDirs, now: SystemTime) -> Result<Vec<PathBuf>, IoFailure> {
    let mut entries = superseded_entries(dirs)?;
    entries.retain(|entry| {
        let times = entry
            .dirs
            .distinct_dirs()
            .filter_map(|dir| dir.parent()?.metadata().ok()?.modified().ok());
        let age = times
            .max()
            .and_then(|created| now.duration_since(created).ok());
        Some(MIN_AGE) <= age
    });
    let is_valid = |file| verify_snapshot(dirs.disk(), file).is_ok();
    if entries.is_empty()
        || !meta::read(dirs)?.record.metadata.state.is_complete()
        || !list_snapshot_files(dirs)?.iter().any(is_valid)
    {
        return Ok(Vec::new());
    }
    entries.iter().try_for_each(QuarantineEntry::delete)?;
    Ok(entries.iter().map(QuarantineEntry::path).collect())
}

/// Turns the superseded entries into permanent ones. Call this when the snapshot that superseded
/// them may be lost or corrupt, because they may then hold the only copy.
pub fn retain_superseded_entries(dirs: &DataDirs) -> Result<(), IoFailure> {
    for old in superseded_entries(dirs)? {
        let new = QuarantineEntry::with_next_number(dirs, QuarantineReason::Snap)?;
        new.create_directories()?;
        for (from, to) in old.dirs.distinct_dirs().zip(new.dirs.distinct_dirs()) {
            for name in list_file_names(dirs.disk(), from)? {
                link_or_copy(dirs.disk(), &from.join(&name), &to.join(&name))?;
            }
        }
        new.sync_dirs_and_log_warning("the history that preceded the last snapshot transfer")?;
        old.delete()?;
    }
    Ok(())
}

/// Returns whether the history after `zxid` may have more than session records and errors, such as
/// the no-op of a leadership transfer. `logs` are the logs that hold it.
pub(super) fn may_have_writes_after(
    dirs: &DataDirs,
    logs: &[(PathBuf, Zxid)],
    zxid: Zxid,
) -> Result<bool, IoFailure> {
    if list_snapshot_files(dirs)?.iter().any(|it| zxid < it.zxid) {
        return Ok(true);
    }
    let is_write = |payload: &[u8]| {
        let op = TxnHeader::decode(&mut Decoder::new(payload)).map(|header| header.op);
        !matches!(
            op,
            Ok(OpCode::CreateSession | OpCode::CloseSession | OpCode::Error)
        )
    };
    for (path, _) in logs {
        let limit = Decoder::DEFAULT_MAX_LENGTH;
        let Ok(mut reader) = LogReader::open(dirs.disk(), path.clone(), limit)? else {
            return Ok(true);
        };
        loop {
            match reader.next()? {
                Ok(at) if at <= zxid || !is_write(&reader.payload) => {}
                Err(EntryDefect::End | EntryDefect::Zeros) => break,
                Ok(_) | Err(_) => return Ok(true),
            }
        }
    }
    Ok(false)
}

#[cfg(test)]
mod tests {
    use crate::quarantine::preserve_all_files;
    use std::fs;

    use super::*;
    use crate::purge_old_files;
    use crate::quarantine::preserve_records_after;
    use crate::quarantine::tests::create_test_history;
    use crate::testing::{TestDir, encode_log, error_payload};

    /// Creates entries 1 to 10, one for each reason, and the contained entries 11 and 12.
    fn create_entries() -> TestDir {
        let test_dir = create_test_history();
        for (reason, _) in QuarantineReason::REASON_NAMES {
            preserve_all_files(&test_dir.dirs, reason).unwrap();
        }
        preserve_contained_files(&test_dir.dirs).unwrap();
        preserve_contained_files(&test_dir.dirs).unwrap();
        let quarantine = test_dir
            .dirs
            .snap
            .join(crate::quarantine::QUARANTINE_DIR_NAME);
        fs::write(quarantine.join("notes.txt"), "").unwrap();
        test_dir
    }

    /// Returns the numbers of the superseded entries, and asserts that all others remain.
    fn remaining(dirs: &DataDirs) -> Vec<u64> {
        let numbers = Vec::from_iter(list_entries(dirs).unwrap().iter().map(|it| it.number));
        assert_eq!(numbers[..9], [1, 2, 3, 4, 5, 6, 7, 8, 9]);
        numbers[9..].to_vec()
    }

    #[test]
    fn purge_deletes_only_contained_entries_once_enough_snapshots_follow() {
        let test_dir = create_entries();
        purge_old_files(&test_dir.dirs, 4).unwrap();
        assert_eq!(remaining(&test_dir.dirs), [10, 11, 12]);
        purge_old_files(&test_dir.dirs, 3).unwrap();
        assert_eq!(remaining(&test_dir.dirs), [10, 12]);
        test_dir.write_snapshot(9, 9);
        purge_old_files(&test_dir.dirs, 3).unwrap();
        assert_eq!(remaining(&test_dir.dirs), [10]);
    }

    #[test]
    fn entries_expire_after_the_minimum_age_given_a_valid_snapshot() {
        let (test_dir, hour) = (create_entries(), Duration::from_secs(3600));
        let (dirs, due) = (&test_dir.dirs, SystemTime::now() + MIN_AGE);
        delete_expired_entries(dirs, due - hour).unwrap();
        assert_eq!(remaining(dirs), [10, 11, 12]);
        for file in list_snapshot_files(dirs).unwrap() {
            fs::write(file.path, "corrupt").unwrap();
        }
        delete_expired_entries(dirs, due + hour).unwrap();
        assert_eq!(remaining(dirs), [10, 11, 12]);
        test_dir.write_snapshot(9, 9);
        delete_expired_entries(dirs, due + hour).unwrap();
        assert!(remaining(dirs).is_empty());
    }

    #[test]
    fn tail_without_writes_is_superseded() {
        let test_dir = create_test_history();
        test_dir.write_log_file(10, &encode_log(&[error_payload(10)]).0);
        let quarantine_after = |zxid| {
            preserve_records_after(&test_dir.dirs, Zxid(zxid), QuarantineReason::Trunc).unwrap();
            list_entries(&test_dir.dirs).unwrap().pop().unwrap().reason
        };
        assert_eq!(quarantine_after(9), QuarantineReason::Superseded);
        assert_eq!(quarantine_after(8), QuarantineReason::Trunc);
        test_dir.write_snapshot(11, 11);
        assert_eq!(quarantine_after(9), QuarantineReason::Trunc);
    }
}
