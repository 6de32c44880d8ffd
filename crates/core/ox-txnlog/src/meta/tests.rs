use std::any::Any;
use std::ffi::OsString;
use std::sync::Arc;
use std::sync::atomic::{AtomicIsize, Ordering};
use std::{fs, io};

use ox_proto::{DataLossKind, RecoveryCommand};

use super::*;
use crate::testing::TestDir;
use crate::{DiskFile, RealDisk};

fn build_metadata_record(state: DataState) -> MetadataRecord {
    let tip = LastZxidAndDigest {
        zxid: Zxid::new(2, 9),
        digest: -3,
    };
    let lineage = DataLineage {
        cluster: ClusterId::new(u64::MAX),
        restored_at: 77,
        terms: [3, 2, 1].map(Zxid),
        fork: Some(UnreplicatedRange {
            since: Zxid::new(2, 5),
            tip,
        }),
    };
    MetadataRecord {
        metadata: DataDirMetadata {
            lineage,
            state,
            proposed_cluster: ClusterId::new(9),
            joined_voters: [1, 2, 255].map(ServerId).into_iter().collect(),
            uses_uri_identities: true,
        },
        epoch: 4,
        stopped_at: Some(tip.zxid),
    }
}

fn read_data_state(test_dir: &TestDir) -> DataState {
    read(&test_dir.dirs).unwrap().record.metadata.state
}

fn list_files(test_dir: &TestDir) -> Vec<OsString> {
    test_dir.dirs.disk().list(&test_dir.dirs.snap).unwrap()
}

const LEGACY_CLUSTER_FILE_CONTENT: &str = "ensemble=00000000000000aa\nbranch=0000000000000000\n";

/// The copy of the cluster ID that Oxkeeper 0.2 to 0.7 write.
const SIGNED_CLUSTER_FILE: &str =
    "ensemble=00000000000000bb\nbranch=0000000000000000\nrefused=false\nmirror=healthy none\n";

#[test]
fn shutdown_is_recorded_without_adding_a_name_to_the_directory() {
    let metadata = DataDirMetadata::default();
    let both = [METADATA_FILE_NAME, SHUTDOWN_FILE_NAME];
    for deleted in [&[][..], &both[..1], &both[1..], &both] {
        let TestDir { dirs, .. } = &TestDir::new();
        write(dirs, metadata, None).unwrap();
        prepare_shutdown_record(dirs).unwrap();
        for name in deleted {
            fs::remove_file(dirs.snap.join(name)).unwrap();
        }
        let before = dirs.disk().list(&dirs.snap).unwrap();
        record_shutdown(dirs, metadata, Some(Zxid(7))).unwrap();
        let after = dirs.disk().list(&dirs.snap).unwrap();
        assert!(after.iter().all(|name| before.contains(name)), "{after:?}");
        let stopped_at = read(dirs).unwrap().record.stopped_at;
        assert_eq!(stopped_at, deleted.is_empty().then_some(Zxid(7)));
    }
}

#[test]
fn every_state_round_trips_in_one_file() {
    for state in DataState::ALL.into_iter().filter(|&it| it != CORRUPT_STATE) {
        let test_dir = TestDir::new();
        write_record(&test_dir.dirs, &build_metadata_record(state)).unwrap();
        assert_eq!(
            read(&test_dir.dirs).unwrap().record,
            build_metadata_record(state)
        );
        assert_eq!(list_files(&test_dir), [METADATA_FILE_NAME]);
    }
}

#[test]
fn any_truncation_or_changed_byte_is_rejected() {
    let text = build_metadata_record(DataState::Forked).to_file_content();
    for at in 0..text.len() - 1 {
        assert!(
            MetadataRecord::parse(&text[..at]).is_err(),
            "truncated at {at}"
        );
        let mut bytes = text.clone().into_bytes();
        bytes[at] ^= 1;
        assert!(
            MetadataRecord::parse(str::from_utf8(&bytes).unwrap()).is_err(),
            "byte {at}"
        );
    }
    let windows = format!("\u{feff}{}", text.replace('\n', "\r\n"));
    assert_eq!(
        MetadataRecord::parse(&windows),
        Ok(build_metadata_record(DataState::Forked))
    );
}

#[test]
fn corrupt_metadata_file_is_kept_and_fences_the_server() {
    let later = "oxkeeper-meta 2\n";
    let later = format!(
        "{later}checksum={:08x}\n",
        compute_checksum(later.as_bytes())
    );
    for (name, text, problem) in [
        (METADATA_FILE_NAME, "", "truncated"),
        (METADATA_FILE_NAME, &later, "later release"),
        (
            "oxkeeper.ensemble",
            &LEGACY_CLUSTER_FILE_CONTENT[..40],
            "no valid cluster ID",
        ),
    ] {
        let test_dir = TestDir::new();
        let path = test_dir.dirs.snap.join(name);
        fs::write(&path, text).unwrap();
        let stored = read(&test_dir.dirs).unwrap();
        assert!(stored.corruption.unwrap().contains(problem));
        write_record(&test_dir.dirs, &stored.record).unwrap();
        assert_eq!(
            (
                read_data_state(&test_dir),
                &*fs::read_to_string(path).unwrap()
            ),
            (CORRUPT_STATE, text)
        );
    }
}

#[test]
fn files_of_the_previous_release_override_older_metadata() {
    let with = |line: &str| format!("{LEGACY_CLUSTER_FILE_CONTENT}{line}\n");
    for (name, text, expected) in [
        ("ensemble", with("diverged=false"), DataState::Healthy),
        (
            "ensemble",
            with("diverged=true"),
            DataState::Fenced(FenceReason::Diverged),
        ),
        ("ensemble", with("refused=true"), DataState::Unverified),
        (
            "ensemble",
            with("alone=0000000100000005"),
            DataState::Forked,
        ),
        (
            "incomplete",
            "log.100000001\n".into(),
            DataState::Recovering(DataLossKind::Log),
        ),
        (
            "repairing",
            String::new(),
            DataState::Recovering(DataLossKind::All),
        ),
        (
            "restored",
            "0x5\n".into(),
            DataState::Authoritative(RecoveryCommand::Restore),
        ),
        ("stopped", "0000000100000005\n".into(), DataState::Healthy),
    ] {
        let test_dir = TestDir::new();
        let stale = DataState::Authoritative(RecoveryCommand::Recover);
        write_record(&test_dir.dirs, &build_metadata_record(stale)).unwrap();
        fs::write(
            test_dir.dirs.snap.join("oxkeeper.ensemble"),
            SIGNED_CLUSTER_FILE,
        )
        .unwrap();
        fs::write(test_dir.dirs.snap.join(format!("oxkeeper.{name}")), &text).unwrap();
        let migrated = read(&test_dir.dirs).unwrap().record;
        assert_eq!(migrated.metadata.state, expected, "{name}: {text}");
        let cluster = if name == "ensemble" { 0xaa } else { 0xbb };
        assert_eq!(migrated.metadata.lineage.cluster, ClusterId::new(cluster));
        // Once the result is stored, the old files no longer count.
        write_record(&test_dir.dirs, &build_metadata_record(stale)).unwrap();
        assert_eq!(
            read(&test_dir.dirs).unwrap().record,
            build_metadata_record(stale)
        );
    }
}

/// A disk that fails after a number of renames and deletions.
#[derive(Debug)]
struct FailingDisk {
    changes_left: AtomicIsize,
}

impl FailingDisk {
    fn count_change(&self) -> io::Result<()> {
        if self.changes_left.fetch_sub(1, Ordering::Relaxed) > 0 {
            Ok(())
        } else {
            Err(io::Error::other("crashed"))
        }
    }
}

impl Disk for FailingDisk {
    fn list(&self, dir: &Path) -> io::Result<Vec<OsString>> {
        RealDisk.list(dir)
    }

    fn is_dir(&self, path: &Path) -> bool {
        RealDisk.is_dir(path)
    }

    fn create_dirs(&self, dir: &Path) -> io::Result<()> {
        RealDisk.create_dirs(dir)
    }

    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Box<dyn DiskFile>> {
        RealDisk.open(path, mode)
    }

    fn length(&self, path: &Path) -> io::Result<u64> {
        RealDisk.length(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.count_change()?;
        RealDisk.rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.count_change()?;
        RealDisk.remove(path)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        RealDisk.sync_dir(dir)
    }

    fn lock(&self, path: &Path) -> io::Result<Option<Box<dyn Any + Send + Sync>>> {
        RealDisk.lock(path)
    }
}

#[test]
fn crash_while_legacy_files_are_deleted_leaves_the_old_or_the_new_metadata() {
    let forked = format!("{LEGACY_CLUSTER_FILE_CONTENT}alone=0000000100000005\n");
    let fenced = "mirror=fenced digest_mismatch\n";
    let directories: [&[(&str, &str)]; 5] = [
        &[("ensemble", &forked), ("stopped", "0000000100000007\n")],
        &[("ensemble", &forked), ("incomplete", "log.100000001")],
        &[("ensemble", &forked), ("incomplete", ""), ("repairing", "")],
        &[
            ("ensemble", LEGACY_CLUSTER_FILE_CONTENT),
            ("restored", "0x5\n"),
        ],
        &[("ensemble", SIGNED_CLUSTER_FILE), ("repairing", fenced)],
    ];
    let record = build_metadata_record(DataState::Unverified);
    for files in directories {
        for changes in 0.. {
            let test_dir = TestDir::new();
            for (name, text) in files {
                fs::write(test_dir.dirs.snap.join(format!("oxkeeper.{name}")), text).unwrap();
            }
            let old = read(&test_dir.dirs).unwrap().record.metadata;
            let disk = Arc::new(FailingDisk {
                changes_left: AtomicIsize::new(changes),
            });
            let root = test_dir.dirs.snap.parent().unwrap();
            let failing = DataDirs::open_on_disk(disk, root, root, false).unwrap();
            let has_crashed = write(&failing, record.metadata, None).is_err();
            let found = read(&test_dir.dirs).unwrap().record.metadata;
            assert!(
                found == record.metadata || has_crashed && found == old,
                "{files:?} after {changes} changes: {found:?}"
            );
            write(&test_dir.dirs, record.metadata, None).unwrap();
            assert_eq!(list_files(&test_dir), [METADATA_FILE_NAME], "{files:?}");
            if !has_crashed {
                break;
            }
        }
    }
}
