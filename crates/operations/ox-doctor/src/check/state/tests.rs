//! Compares the doctor and `oxkeeper recover` with the server, over a table of mutated directories.

use std::fs;
use std::path::PathBuf;

use ox_command::target::{CheckTarget, ServerDirs};
use ox_proto::{ClusterId, DataDirMetadata, DataLossKind, DataState, FenceReason, Zxid};
use ox_store::{MemberSettings, StoreSettings, start_store};
use ox_tree::{DataTree, TreeOptions};
use ox_txnlog::quarantine::{QuarantineEntry, QuarantineReason};
use ox_txnlog::{DataDirs, EpochFiles, EpochKind, LogConfig, TxnLog, log_name, meta, push_entry};
use tempfile::TempDir;

use crate::check::check_offline_targets;
use crate::finding::Severity;
use crate::history::tests::{encode_error_txn, write_empty_snapshot, write_fuzzy_snapshot};
use crate::id::Id;
use crate::recover;
use crate::repair::{DirectoryLock, RepairPlan};
use crate::report::DiagnosticReport;

#[derive(Clone, Copy, Debug)]
struct DataDirLayout {
    epoch: u32,
    is_split: bool,
    is_stopped_cleanly: bool,
}

const MEMBER_LAYOUT: DataDirLayout = DataDirLayout {
    epoch: 1,
    is_split: true,
    is_stopped_cleanly: true,
};

/// A test data directory with transactions 1 to 9 in three log files, and snapshots at transactions
/// 0 and 4.
struct DataDirFixture {
    _root: TempDir,
    layout: DataDirLayout,
    place: ServerDirs,
    dirs: DataDirs,
}

impl DataDirFixture {
    fn new(layout: DataDirLayout, mutations: &[DataDirMutation]) -> Self {
        // The table needs thousands of fsyncs, which are free on tmpfs.
        let root = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir());
        let root = root.unwrap();
        let place = ServerDirs {
            data_dir: root.path().join("data"),
            data_log_dir: root
                .path()
                .join(if layout.is_split { "logs" } else { "data" }),
            is_log_dir_known: true,
        };
        let dirs = DataDirs::open(&place.data_dir, &place.data_log_dir, true).unwrap();
        let data = Self {
            _root: root,
            layout,
            place,
            dirs,
        };
        write_empty_snapshot(&data.dirs, 0);
        write_empty_snapshot(&data.dirs, data.zxid(4).0);
        for first in [1, 4, 7] {
            data.write_log(&data.dirs, first, 0);
        }
        if layout.epoch > 0 {
            data.set_epochs(layout.epoch);
        }
        data.set_state(DataState::Healthy);
        mutations.iter().for_each(|(_, mutate)| mutate(&data));
        data
    }

    fn zxid(&self, counter: u32) -> Zxid {
        Zxid::new(self.layout.epoch, counter)
    }

    fn log_path(&self, first_counter: u32) -> PathBuf {
        self.dirs.log.join(log_name(self.zxid(first_counter)))
    }

    fn snapshot_path(&self, counter: u32) -> PathBuf {
        self.dirs
            .snap
            .join(format!("snapshot.{:x}", self.zxid(counter).0))
    }

    /// Writes a log file with three records, starting at zxid counter `first_counter`. Different `session`
    /// values produce different records.
    fn write_log(&self, dirs: &DataDirs, first_counter: u32, session: u8) {
        let config = LogConfig {
            preallocate: 4096,
            ..LogConfig::default()
        };
        let mut log = TxnLog::create(dirs, config);
        for zxid in (first_counter..first_counter + 3).map(|counter| self.zxid(counter)) {
            let mut payload = encode_error_txn(zxid.0);
            payload[0] = session;
            log.append_record(zxid, &payload).unwrap();
        }
        log.close().unwrap();
    }

    /// Replaces the snapshots with one that starts at transaction 4 and ends at `end`.
    fn keep_only_fuzzy_snapshot(&self, end: Zxid) {
        self.remove_files_with_prefix("snapshot.");
        let tree = DataTree::new(0, TreeOptions::default());
        write_fuzzy_snapshot(&self.dirs, &tree, self.zxid(4), end);
    }

    fn set_epochs(&self, epoch: u32) {
        for name in [EpochKind::Accepted, EpochKind::Current] {
            EpochFiles::open(&self.dirs)
                .store_epoch(name, epoch)
                .unwrap();
        }
    }

    fn set_metadata(&self, state: DataState, cluster: u64) {
        let mut metadata = DataDirMetadata {
            state,
            ..DataDirMetadata::default()
        };
        metadata.lineage.cluster = ClusterId::new(cluster);
        let stopped_at = self.layout.is_stopped_cleanly.then(|| self.zxid(9));
        meta::write(&self.dirs, metadata, stopped_at).unwrap();
    }

    fn set_state(&self, state: DataState) {
        self.set_metadata(state, self.layout.epoch.into());
    }

    fn write_file(&self, name: &str, text: &str) {
        fs::write(self.dirs.snap.join(name), text).unwrap();
    }

    fn remove_files_with_prefix(&self, prefix: &str) {
        for file in self
            .dirs
            .distinct_dirs()
            .flat_map(|dir| fs::read_dir(dir).unwrap())
        {
            let file = file.unwrap();
            if file.file_name().to_string_lossy().starts_with(prefix) {
                fs::remove_file(file.path()).unwrap();
            }
        }
    }

    fn run_doctor(&self) -> DiagnosticReport {
        check_offline_targets(&[CheckTarget::Directory(self.place.clone())], false, 0)
    }

    /// Runs the server's startup code on the data directory. Returns the resulting data state and
    /// last zxid, or `None` if startup fails.
    fn run_server_startup(&self, is_member: bool) -> Option<(DataState, Zxid)> {
        let settings = StoreSettings {
            member: is_member.then(MemberSettings::default),
            ..StoreSettings::standalone_defaults(1)
        };
        let dirs = DataDirs::open(&self.place.data_dir, &self.place.data_log_dir, true).ok()?;
        let _lock = dirs.lock_and_clean_up().unwrap();
        let started = start_store(&dirs, &settings).ok()?;
        Some((started.data.metadata.state, started.state.tree.last_zxid()))
    }

    fn run_recover(&self) -> Result<String, String> {
        let mut shown = String::new();
        let settings = recover::recovery_store_settings(1, 1);
        let applied = recover::apply_recovery(
            &self.place,
            recover::ServerKind::Member,
            &settings,
            true,
            &mut |it| shown += &it.to_string(),
        );
        applied.map(|_| shown).map_err(|it| it.to_string())
    }
}

/// Modifies a file's contents, unless an earlier test mutation has removed the file.
fn edit_file(path: PathBuf, change: fn(&mut Vec<u8>)) {
    if let Ok(mut bytes) = fs::read(&path) {
        change(&mut bytes);
        fs::write(path, bytes).unwrap();
    }
}

fn corrupt_file(path: PathBuf) {
    edit_file(path, |bytes| {
        bytes.iter_mut().skip(90).take(1).for_each(|it| *it ^= 1)
    });
}

fn delete_file(path: PathBuf) {
    let _ = fs::remove_file(path);
}

type DataDirMutation = (&'static str, fn(&DataDirFixture));

const NEWEST_LOG_DELETED: DataDirMutation =
    ("newest log deleted", |it| delete_file(it.log_path(7)));
const LOG_CORRUPT: DataDirMutation = ("newest log corrupt", |it| corrupt_file(it.log_path(7)));
const LOGS_DELETED: DataDirMutation =
    ("all logs deleted", |it| it.remove_files_with_prefix("log."));
const SNAPSHOT_COVERS_ALL_LOGS: DataDirMutation = ("snapshot of everything", |it| {
    write_empty_snapshot(&it.dirs, it.zxid(9).0)
});
const DIRECTORY_WIPED: DataDirMutation = ("wiped", |it| {
    for prefix in [
        "log.",
        "snapshot.",
        "current",
        "accepted",
        "oxkeeper.meta",
        "oxkeeper.s",
        "oxkeeper.e",
    ] {
        it.remove_files_with_prefix(prefix);
    }
});
const OTHER_CLUSTER: DataDirMutation = ("other cluster", |it| {
    it.set_metadata(DataState::Healthy, 99)
});
const REPAIR_IN_PROGRESS: DataDirMutation = ("repair begun", |it| {
    it.set_state(DataState::Recovering(DataLossKind::All));
    let entry = QuarantineEntry::with_next_number(&it.dirs, QuarantineReason::Repair).unwrap();
    entry.move_history().unwrap();
});
const RECORDS_OUT_OF_ORDER: DataDirMutation = ("records out of order", |it| {
    let mut bytes = b"ZKLG\0\0\0\x02\0\0\0\0\0\0\0\0".to_vec();
    for counter in [7, 8, 6, 9] {
        let mut payload = encode_error_txn(it.zxid(counter).0);
        payload[0] = u8::from(counter == 6);
        push_entry(&payload, &mut bytes);
    }
    fs::write(it.log_path(7), bytes).unwrap();
});

const DATA_DIR_MUTATIONS: &[DataDirMutation] = &[
    SNAPSHOT_COVERS_ALL_LOGS,
    NEWEST_LOG_DELETED,
    LOGS_DELETED,
    LOG_CORRUPT,
    RECORDS_OUT_OF_ORDER,
    OTHER_CLUSTER,
    ("oldest log deleted", |it| delete_file(it.log_path(1))),
    ("middle log deleted", |it| delete_file(it.log_path(4))),
    ("oldest log corrupt", |it| corrupt_file(it.log_path(1))),
    ("newest log truncated", |it| {
        edit_file(it.log_path(7), |bytes| bytes.truncate(100))
    }),
    ("newest log empty", |it| {
        edit_file(it.log_path(7), Vec::clear)
    }),
    ("snapshot corrupt", |it| corrupt_file(it.snapshot_path(4))),
    ("snapshots deleted", |it| {
        it.remove_files_with_prefix("snapshot.")
    }),
    ("corrupt snapshot after the logs", |it| {
        fs::write(it.snapshot_path(20), "ZKSN").unwrap()
    }),
    ("fuzzy snapshot beyond the logs", |it| {
        it.keep_only_fuzzy_snapshot(it.zxid(11))
    }),
    ("synced markers deleted", |it| {
        it.remove_files_with_prefix("oxkeeper.synced")
    }),
    ("another server's logs", |it| {
        let other = DataDirFixture::new(it.layout, &[LOGS_DELETED]);
        other.write_log(&other.dirs, 7, 1);
        for name in [log_name(it.zxid(7)), "oxkeeper.synced".to_owned()] {
            fs::copy(other.dirs.log.join(&name), it.dirs.log.join(name)).unwrap();
        }
    }),
    ("log among the snapshots", |it| it.write_file("log.99", "")),
    ("diverged", |it| {
        it.set_state(DataState::Fenced(FenceReason::Diverged))
    }),
    ("recovering", |it| {
        it.set_state(DataState::Recovering(DataLossKind::Log))
    }),
    ("forked", |it| it.set_state(DataState::Forked)),
    ("unverified", |it| it.set_state(DataState::Unverified)),
    ("metadata corrupt", |it| {
        it.write_file(meta::METADATA_FILE_NAME, "oxkeeper-meta 1\n")
    }),
    ("metadata deleted", |it| {
        it.remove_files_with_prefix(meta::METADATA_FILE_NAME)
    }),
    ("old cluster file truncated", |it| {
        it.remove_files_with_prefix(meta::METADATA_FILE_NAME);
        it.write_file("oxkeeper.ensemble", "ensemble=00");
    }),
    ("old repair marker", |it| {
        it.write_file("oxkeeper.repairing", "")
    }),
    ("old incomplete marker", |it| {
        it.write_file("oxkeeper.incomplete", "log.77\n")
    }),
    ("restored over old logs", |it| {
        it.write_file("oxkeeper.restored", &it.zxid(4).to_string())
    }),
    ("later epoch by Apache", |it| it.set_epochs(5)),
    ("epoch corrupt", |it| it.write_file("currentEpoch", "x")),
    ("accepted epoch too low", |it| {
        it.write_file("acceptedEpoch", "0")
    }),
    REPAIR_IN_PROGRESS,
    DIRECTORY_WIPED,
    ("log directory deleted", |it| {
        if it.layout.is_split {
            fs::remove_dir_all(&it.dirs.log).unwrap();
        }
    }),
];

/// Returns the test cases. Each is a directory layout and the modifications to apply to it.
///
/// Every modification is tested alone in five layouts. In one layout, it is also combined with each
/// of the first five modifications.
fn test_cases() -> Vec<(DataDirLayout, Vec<DataDirMutation>)> {
    let mut table = Vec::new();
    for bits in [0, 3, 5, 6, 7] {
        let layout = DataDirLayout {
            epoch: bits & 1,
            is_split: bits & 2 != 0,
            is_stopped_cleanly: bits & 4 != 0,
        };
        table.push((layout, Vec::new()));
        for (index, &first) in DATA_DIR_MUTATIONS.iter().enumerate() {
            table.push((layout, vec![first]));
            if bits == 7 && index < 5 {
                let later = DATA_DIR_MUTATIONS[index + 1..].iter();
                table.extend(later.map(|&second| (layout, vec![first, second])));
            }
        }
    }
    table
}

fn case_name(layout: DataDirLayout, mutations: &[DataDirMutation]) -> String {
    format!(
        "{layout:?} {:?}",
        Vec::from_iter(mutations.iter().map(|it| it.0))
    )
}

fn has_problem(report: &DiagnosticReport, expected_text: &str) -> bool {
    let mut findings = report.findings.iter();
    findings.any(|it| it.severity == Severity::Problem && it.what.contains(expected_text))
}

#[test]
fn doctor_predicts_how_the_server_starts() {
    let (table, mut wrong) = (test_cases(), Vec::new());
    let mut seen = std::collections::BTreeMap::<_, usize>::new();
    for (layout, mutations) in &table {
        let data = DataDirFixture::new(*layout, mutations);
        let report = data.run_doctor();
        let refuses = |who: &str| {
            has_problem(&report, "The server refuses to start")
                || has_problem(&report, &format!("{who} refuses to start"))
        };
        let predicted = [
            refuses("A standalone server"),
            refuses("A member"),
            has_problem(&report, "A member is fenced"),
            has_problem(&report, "A member cannot be elected"),
        ];
        let member = data.run_server_startup(true).map(|(state, _)| state);
        let actual = [
            DataDirFixture::new(*layout, mutations)
                .run_server_startup(false)
                .is_none(),
            member.is_none(),
            matches!(member, Some(DataState::Fenced(_))),
            matches!(member, Some(DataState::Recovering(_))),
        ];
        *seen.entry(actual).or_default() += 1;
        if predicted != actual {
            let name = case_name(*layout, mutations);
            wrong.push(format!("{name}: {predicted:?}, but {actual:?}: {report:?}"));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    println!("{} directories: {seen:?}", table.len());
    assert!(seen.len() >= 5, "a verdict is never reached: {seen:?}");
}

#[test]
fn unreadable_snapshot_is_fatal_only_if_it_is_newer_than_the_logs() {
    // Reading a directory or a dangling link fails with an operating system error, even for root.
    for (counter, is_link, refuses) in [(9, false, false), (10, false, true), (10, true, true)] {
        let data = DataDirFixture::new(MEMBER_LAYOUT, &[]);
        if is_link {
            std::os::unix::fs::symlink("missing", data.snapshot_path(counter)).unwrap()
        } else {
            fs::create_dir(data.snapshot_path(counter)).unwrap()
        }
        let report = data.run_doctor();
        let predicted = has_problem(&report, "The server refuses to start");
        assert_eq!(predicted, refuses, "{report:?}");
        assert_eq!(data.run_server_startup(true).is_none(), refuses);
        assert_eq!(data.run_server_startup(false).is_none(), refuses);
    }
}

#[test]
fn logs_that_end_within_the_only_snapshot_are_incomplete() {
    for (end, state) in [
        (Zxid::new(1, 9), DataState::Healthy),
        (Zxid::new(1, 10), DataState::Recovering(DataLossKind::Log)),
        (Zxid::new(2, 0), DataState::Healthy),
        (Zxid::new(2, 1), DataState::Recovering(DataLossKind::Log)),
    ] {
        let data = DataDirFixture::new(MEMBER_LAYOUT, &[]);
        data.keep_only_fuzzy_snapshot(end);
        assert_eq!(data.run_server_startup(true), Some((state, data.zxid(9))));
    }
}

#[test]
fn member_that_lost_its_only_snapshot_is_reported() {
    let snapshot_lost: DataDirMutation = ("only the metadata is left", |it| {
        let mut metadata = DataDirMetadata::default();
        metadata.lineage.cluster = ClusterId::new(7);
        meta::write(&it.dirs, metadata, None).unwrap();
    });
    let initialized: DataDirMutation = ("initialized", |it| {
        fs::write(it.place.data_dir.join("initialize"), "").unwrap()
    });
    for (mutations, is_reported) in [
        (&[DIRECTORY_WIPED, snapshot_lost, initialized][..], false),
        (&[DIRECTORY_WIPED], false),
        (&[DIRECTORY_WIPED, snapshot_lost], true),
    ] {
        let data = DataDirFixture::new(MEMBER_LAYOUT, mutations);
        let repair = RepairPlan::new(Id::Log4, &data.place).err().unwrap();
        assert_eq!(
            repair.to_string().contains("no vote"),
            is_reported,
            "{repair}"
        );
        let report = check_offline_targets(&[CheckTarget::Directory(data.place)], false, 0);
        assert_eq!(has_problem(&report, "no vote"), is_reported, "{report:?}");
    }
}

#[test]
fn recover_makes_every_loadable_directory_start() {
    let mut wrong = Vec::new();
    for (layout, mutations) in test_cases() {
        let data = DataDirFixture::new(layout, &mutations);
        let has = |name| mutations.iter().any(|it| it.0 == name);
        let is_right = match data.run_recover() {
            Ok(_) => data
                .run_server_startup(true)
                .is_some_and(|(state, _)| matches!(state, DataState::Authoritative(_))),
            Err(error) if error.contains("oxkeeper restore") => has("snapshots deleted"),
            // These refusals name the command that corrects the layout.
            Err(error) => ["mkdir -p", "move the contents of", "move the logs away"]
                .iter()
                .any(|it| error.contains(it)),
        };
        if !is_right {
            wrong.push(format!(
                "{}: {:?}",
                case_name(layout, &mutations),
                DataDirFixture::new(layout, &mutations).run_recover()
            ));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn records_after_a_gap_at_the_start_of_an_epoch_are_discarded() {
    for (is_torn, has_later_gap) in [(false, false), (true, false), (false, true)] {
        let mut data = DataDirFixture::new(MEMBER_LAYOUT, &[]);
        data.layout.epoch = 2;
        data.write_log(&data.dirs, 5, 0);
        if has_later_gap {
            data.write_log(&data.dirs, 10, 0);
        }
        data.set_epochs(2);
        if is_torn {
            data.remove_files_with_prefix("oxkeeper.synced");
            edit_file(data.log_path(5), |bytes| {
                let end = bytes.iter().rposition(|&byte| byte != 0).unwrap();
                bytes.truncate(end - 2);
            });
        }
        assert!(data.run_server_startup(true).is_none());
        let report = data.run_doctor();
        assert!(
            has_problem(&report, "intact up to 0x100000009"),
            "{report:?}"
        );
        let shown = data.run_recover().unwrap();
        assert!(shown.contains("from 0x200000005"), "{shown}");
        assert!(!data.log_path(5).exists());
    }
}

#[test]
fn recover_reports_and_quarantines_discarded_data() {
    for (mutations, last, lost) in [
        (&[LOG_CORRUPT][..], 7, "Gives up: transaction 0x100000009"),
        (
            &[LOG_CORRUPT, REPAIR_IN_PROGRESS],
            7,
            "Gives up: transaction 0x100000009",
        ),
        (
            &[RECORDS_OUT_OF_ORDER],
            8,
            "Gives up: transaction 0x100000009, which",
        ),
    ] {
        let data = DataDirFixture::new(MEMBER_LAYOUT, &mutations[..1]);
        let original = fs::read(data.log_path(7)).unwrap();
        mutations[1..].iter().for_each(|(_, mutate)| mutate(&data));
        let before = data.run_doctor().findings;
        let preview = recover::preview_recovery(
            &data.place,
            recover::ServerKind::Member,
            &recover::recovery_store_settings(1, 1),
        );
        let preview = preview.unwrap().to_string();
        assert!(preview.contains(lost), "{preview}");
        assert_eq!(data.run_doctor().findings, before);
        let shown = data.run_recover().unwrap();
        let mut entries = shown
            .lines()
            .filter_map(|it| it.strip_prefix("The replaced files are in "));
        let entry = PathBuf::from(entries.next_back().unwrap().trim_end_matches('.'));
        assert_eq!(
            fs::read(entry.join("version-2/log.100000007")).unwrap(),
            original
        );
        assert_eq!(data.run_server_startup(true).unwrap().1, data.zxid(last));
    }
}

#[test]
fn missing_logs_produce_hint_about_separate_log_directory() {
    for is_split in [false, true] {
        let layout = DataDirLayout {
            is_split,
            ..MEMBER_LAYOUT
        };
        let report = DataDirFixture::new(layout, &[LOGS_DELETED]).run_doctor();
        let mentions = report
            .findings
            .iter()
            .any(|it| it.what.contains("separate dataLogDir"));
        assert_eq!(mentions, !is_split, "{:?}", report.findings);
    }
}

#[test]
fn missing_log_covered_by_snapshot_is_not_reported() {
    assert_eq!(
        DataDirFixture::new(MEMBER_LAYOUT, &[SNAPSHOT_COVERS_ALL_LOGS, LOGS_DELETED])
            .run_doctor()
            .findings,
        []
    );
}

#[test]
fn after_log_loss_standalone_starts_but_member_is_unelectable() {
    for epoch in [0, 1] {
        let data = DataDirFixture::new(
            DataDirLayout {
                epoch,
                ..MEMBER_LAYOUT
            },
            &[NEWEST_LOG_DELETED],
        );
        let plan = RepairPlan::new(Id::Log5, &data.place).unwrap();
        assert!(plan.describe_data_loss().is_some());
        plan.apply_repair(&data.place, &DirectoryLock::acquire(&data.place).unwrap())
            .unwrap();
        let state = [DataState::Forked, DataState::Recovering(DataLossKind::Log)][epoch as usize];
        assert_eq!(
            data.run_server_startup(epoch > 0),
            Some((state, data.zxid(6)))
        );
    }
}

#[test]
fn quarantined_data_is_a_warning_unless_it_is_superseded() {
    let data = DataDirFixture::new(MEMBER_LAYOUT, &[]);
    ox_txnlog::quarantine::preserve_all_files(&data.dirs, QuarantineReason::Superseded).unwrap();
    assert_eq!(data.run_doctor().findings, []);
    ox_txnlog::quarantine::preserve_all_files(&data.dirs, QuarantineReason::Snap).unwrap();
    data.write_file("oxkeeper.damaged.1.log.1", "x");
    let report = data.run_doctor();
    assert_eq!((report.exit_code(), report.findings.len()), (4, 2));
    assert!(
        report.findings[0]
            .what
            .ends_with("/logs/version-2/oxkeeper.quarantine/2-snap")
    );
    assert!(report.findings[1].what.starts_with("1 KiB"));
}

#[test]
fn advice_is_given_only_if_there_is_a_problem() {
    let lagging: DataDirMutation = ("lagging", |it| {
        delete_file(it.log_path(7));
        it.remove_files_with_prefix("oxkeeper.synced");
    });
    let forked: DataDirMutation = ("forked", |it| {
        delete_file(it.log_path(7));
        it.write_log(&it.dirs, 7, 1);
    });
    let longer: DataDirMutation = ("longer", |it| it.write_log(&it.dirs, 10, 0));
    let unreadable: DataDirMutation = ("unreadable", |it| {
        fs::create_dir(it.snapshot_path(99)).unwrap()
    });
    let cases: [([&[DataDirMutation]; 3], Option<&str>); 6] = [
        (
            [&[], &[NEWEST_LOG_DELETED], &[longer, unreadable]],
            Some("that data may be newer"),
        ),
        ([&[], &[], &[lagging]], None),
        ([&[], &[], &[DIRECTORY_WIPED]], None),
        (
            [&[], &[DIRECTORY_WIPED], &[NEWEST_LOG_DELETED]],
            Some("no readable transactions. To keep"),
        ),
        (
            [&[longer], &[], &[LOG_CORRUPT]],
            Some("A majority is intact"),
        ),
        (
            [&[longer], &[], &[forked]],
            Some("lose its transactions from 0x100000007 to 0x100000009"),
        ),
    ];
    for (mutations, advice) in cases {
        let all = mutations.map(|mutations| DataDirFixture::new(MEMBER_LAYOUT, mutations));
        let targets = all
            .each_ref()
            .map(|it| CheckTarget::Directory(it.place.clone()));
        let report = check_offline_targets(&targets, false, 0);
        let Some(advice) = advice else {
            assert_eq!(report.findings, []);
            continue;
        };
        let what = &report.findings.last().unwrap().what;
        let command = format!("run: {} ; then", ox_store::recover_command(&all[0].dirs));
        assert!(
            what.starts_with(&format!("Keep {},", all[0].place)),
            "{what}"
        );
        assert!(what.contains(advice) && what.contains(&command), "{what}");
    }
}

#[test]
fn majority_is_not_preferred_among_unrelated_histories() {
    let all = [&[][..], &[OTHER_CLUSTER], &[]].map(|it| DataDirFixture::new(MEMBER_LAYOUT, it));
    let targets = all
        .each_ref()
        .map(|it| CheckTarget::Directory(it.place.clone()));
    let report = check_offline_targets(&targets, false, 0);
    let [majority, minority] = &report.findings[..] else {
        panic!("{:?}", report.findings);
    };
    let places = format!("is in {} and {}:", all[0].place, all[2].place);
    assert!(majority.what.contains(&places), "{majority:?}");
    for (found, data) in [(majority, &all[0]), (minority, &all[1])] {
        let command = format!("run: {} ; then", ox_store::recover_command(&data.dirs));
        let what = &found.what;
        assert!(
            what.contains(&command) && what.contains(" znodes"),
            "{what}"
        );
    }
}

#[test]
fn snapshot_beyond_the_logs_needs_recover() {
    let fuzzy: DataDirMutation = ("fuzzy", |it| it.keep_only_fuzzy_snapshot(it.zxid(11)));
    let data = DataDirFixture::new(MEMBER_LAYOUT, &[fuzzy]);
    let refusal = RepairPlan::new(Id::Log5, &data.place).err().unwrap();
    assert!(refusal.to_string().contains(" recover "), "{refusal}");
    let shown = data.run_recover().unwrap();
    assert!(shown.contains("transactions up to 0x10000000b"), "{shown}");

    // Standalone writes may lie between snapshot.0 and the first log of epoch 1.
    let data = DataDirFixture::new(MEMBER_LAYOUT, &[fuzzy]);
    write_empty_snapshot(&data.dirs, 0);
    let (state, _) = data.run_server_startup(true).unwrap();
    assert_eq!(state, DataState::Recovering(DataLossKind::Log));
}
