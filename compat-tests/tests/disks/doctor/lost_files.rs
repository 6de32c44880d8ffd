//! Changes the files of running servers, and follows the advice that is then printed.

use std::collections::BTreeSet;
use std::fs;
use std::net::SocketAddr;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::time::{Duration, Instant};

use compat_tests::advice::Advice;
use compat_tests::cluster_command::wait_for_run;
use compat_tests::ensemble::{Ensemble, EnsembleBuilder, FILES_ALARM_MESSAGE, ServerId, wait_for};
use compat_tests::server::{Server, ServerKind, ServerSetup};
use compat_tests::suite::{SkipReason, TestCase, check_latency, with_prefix};
use compat_tests::test_cases;
use compat_tests::txnlog::{adler32, files_by_zxid};
use compat_tests::wire::{Client, JuteReader};
use tempfile::{TempDir, tempdir};

/// Shell commands that run next to `data`. `old` is a copy of it that lacks the latest writes, and
/// `$open` and `$closed` are its newest and its oldest log.
const FAULTS: &[(&str, &str)] = &[
    ("open_log_deleted", "rm $open"),
    ("all_logs_deleted", "rm data/version-2/log.*"),
    ("older_log_deleted", "rm $closed"),
    ("logs_compressed", "gzip data/version-2/log.*"),
    ("snapshots_deleted", "rm data/version-2/snapshot.*"),
    (
        "old_files_deleted",
        "find data -type f ! -path $open ! -name oxkeeper.synced -delete",
    ),
    ("version_2_emptied", "rm -r data/version-2/*"),
    ("version_2_deleted", "rm -r data/version-2"),
    ("data_dir_deleted", "rm -r data"),
    (
        "copied_and_linked",
        "cp -a data new && rm -r data && ln -s new data",
    ),
    (
        "replaced_by_old_copy",
        "cp -a --remove-destination old/version-2/. data/version-2",
    ),
    (
        "overwritten_by_old_copy",
        "cp old/version-2/* data/version-2",
    ),
    ("open_log_truncated", ": > $open"),
];

/// A large write rolls the log without a snapshot.
const SETTINGS: [(&str, &str); 2] = [("preAllocSize", "16"), ("txnLogSizeLimitInKb", "16")];

const LOG_HEADER_BYTES: usize = 16;
const CHECKSUM_BYTES: usize = 8;
/// The checksum and the length that precede a record.
const ENTRY_HEADER_BYTES: usize = 12;

const HEADING: &str = "LOG-5 (problem): a running server has lost files\n";

pub(super) fn tests() -> Vec<TestCase> {
    let mut tests = test_cases![
        one_member_is_repaired_alone,
        failure_is_tolerated_only_once_version_2_is_back,
        restart_loads_every_write_as_soon_as_the_alarm_clears,
        routine_maintenance_raises_no_alarm,
        backup_from_memory_is_consistent_and_needs_the_token,
        trial_check_warns_against_the_stop,
        changed_byte_gets_the_same_advice,
        log_without_records_fails_every_tool,
        corrupt_log_is_backed_up_from_memory,
        only_a_backup_of_wrong_data_is_marked,
        start_below_the_last_shutdown_is_reported,
        refused_start_changes_no_file,
        standalone_history_is_not_outvoted_by_empty_members,
        histories_are_unrelated_only_if_their_logs_differ,
        edited_log_directory_is_not_a_loss_of_the_running_server,
    ];
    for &(name, fault) in FAULTS {
        let standalone = move || standalone_server_is_saved(fault);
        tests.push(TestCase::new(format!("standalone_{name}"), standalone));
        let ensemble = move || ensemble_is_saved(fault);
        tests.push(TestCase::new(format!("ensemble_{name}"), ensemble));
    }
    with_prefix("lost_files::", tests)
}

/// The names of the znodes whose creation was acknowledged.
#[derive(Default)]
struct Writes(BTreeSet<String>);

impl Writes {
    fn add(&mut self, address: SocketAddr, count: usize, bytes: usize) {
        let mut client = Client::connect(address);
        for _ in 0..count {
            let name = format!("n{}", self.0.len());
            client.create(&format!("/{name}"), &vec![b'x'; bytes], 0);
            self.0.insert(name);
        }
        client.close();
    }

    /// Leaves a closed and an open log, both of which a restart needs.
    fn fill_two_logs(&mut self, address: SocketAddr) {
        self.add(address, 1, 20_000);
        self.add(address, 3, 10);
    }

    #[track_caller]
    fn assert_served_by(&self, address: SocketAddr) {
        let mut client = Client::connect(address);
        let mut names = BTreeSet::from_iter(client.get_children("/"));
        names.remove("zookeeper");
        assert_eq!(names, self.0);
        client.close();
    }
}

/// A standalone server with the default whitelist.
struct Standalone {
    server: Server,
    setup: ServerSetup,
    writes: Writes,
    home: TempDir,
}

impl Standalone {
    fn start(settings: &[(&str, &str)]) -> Result<Self, SkipReason> {
        let home = tempdir().expect("create a directory");
        let mut setup = ServerSetup::new(ServerKind::Oxkeeper, home.path())
            .without_config("4lw.commands.whitelist");
        for (key, value) in SETTINGS.iter().chain(settings) {
            setup = setup.with_config(key, value);
        }
        let (server, mut writes) = (setup.start()?, Writes::default());
        writes.fill_two_logs(server.address());
        Ok(Self {
            server,
            setup,
            writes,
            home,
        })
    }

    fn write(&mut self, count: usize) {
        self.writes.add(self.server.address(), count, 10);
    }

    #[track_caller]
    fn shell(&self, command: &str, code: i32) -> Advice {
        shell(self.home.path(), command, code)
    }
}

#[track_caller]
fn shell(home: &Path, command: &str, code: i32) -> Advice {
    let logs = "set -- data/version-2/log.*; closed=$1; for open; do :; done";
    Advice::new("", home).execute(&format!("{logs}; {command}"), &[code])
}

/// Waits until `count` servers report the alarm, and returns the doctor's report.
#[track_caller]
fn diagnose(home: &Path, count: usize, since: Instant) -> String {
    let shell = Advice::new("", home);
    let status = wait_for("the alarm", || {
        let status = shell.execute("oxkeeper cluster status zoo.cfg", &[0, 3]);
        (status.text().matches(": files alarm: ").count() == count).then_some(status)
    });
    let report = shell.execute("oxkeeper doctor check zoo.cfg", &[3]);
    check_latency("both reports", since.elapsed(), Duration::from_secs(5));
    let report = report.text();
    assert!(report.starts_with(HEADING), "{report}");
    assert!(!report.contains("stop the server and run"), "{report}");
    // The two commands may spell an address differently.
    let (_, last_steps) = report.split_once("\n3. ").expect(report);
    status.assert_contains("Health: degraded");
    status.assert_contains(last_steps.lines().next().expect(report));
    report.to_owned()
}

fn standalone_server_is_saved(fault: &str) -> Result<(), SkipReason> {
    let mut standalone = Standalone::start(&[])?;
    standalone.shell("cp -a data old", 0);
    standalone.write(3);
    let mut owner = Client::connect(standalone.server.address());
    owner.create("/ephemeral", b"", 1);
    let since = Instant::now();
    standalone.shell(fault, 0);
    standalone.write(3);
    let home = standalone.home.path();
    let report = diagnose(home, 1, since);
    let advice = fill_in_advice(&report, home);
    advice.run("mkdir -p data/version-2");
    advice
        .run("oxkeeper backup")
        .assert_contains("Read from the server's memory");
    advice.assert_contains("stop the server. Move `version-2` out of dataDir");
    standalone.server.terminate();
    shell(home, "mv data/version-2 before", 0);
    advice
        .run("oxkeeper restore")
        .assert_contains("Ended 1 session and deleted 1 ephemeral znode");
    let server = standalone.setup.start()?;
    standalone.writes.assert_served_by(server.address());
    shell(home, "oxkeeper cluster status zoo.cfg", 0);
    Ok(())
}

fn fill_in_advice(report: &str, home: &Path) -> Advice {
    Advice::new(&report.replace("-p DIR/", "-p data/"), home)
        .with_value("FILE", "saved.tar")
        .with_value("DATADIR", "data")
}

fn start_ensemble() -> Result<(Ensemble, Writes), SkipReason> {
    let mut ensemble = EnsembleBuilder::with_voters(&[ServerKind::Oxkeeper; 3]).build();
    for (key, value) in SETTINGS {
        ensemble.set_config_on_all(key, value);
    }
    for sid in ensemble.server_ids() {
        ensemble.update_setup(sid, |setup| setup.without_config("4lw.commands.whitelist"));
    }
    ensemble.expect_files_alarm();
    ensemble.start_all()?;
    let mut writes = Writes::default();
    writes.add(ensemble.client_address(1), 1, 20_000);
    // A slow member would otherwise log the later writes in the same batch.
    wait_until_logged(&ensemble);
    writes.add(ensemble.client_address(1), 3, 10);
    wait_until_logged(&ensemble);
    ensemble.wait_for_cluster_id();
    ensemble.wait_for_joined_voters();
    Ok((ensemble, writes))
}

fn wait_until_logged(ensemble: &Ensemble) {
    let zxid = ensemble.wait_for_same_zxid();
    for sid in ensemble.server_ids() {
        compat_tests::txnlog::wait_until_logged(&ensemble.data_dir(sid), zxid);
    }
}

/// Follows the advice in `report`, and returns the members in the order of their restarts.
fn rescue_ensemble(ensemble: &mut Ensemble, report: &str) -> Result<Vec<ServerId>, SkipReason> {
    let file = ensemble.scratch_path("backup.tar").display().to_string();
    let advice = Advice::new(report, ensemble.home_dir(1)).with_value("FILE", &file);
    for sid in ensemble.server_ids() {
        Advice::new(
            &report.replace("-p DIR/", "-p data/"),
            ensemble.home_dir(sid),
        )
        .run("mkdir -p data/version-2");
    }
    advice.run("oxkeeper backup");
    let (_, order) = report.split_once("\n2. Repair ").expect(report);
    let (order, _) = order.split_once('.').expect(report);
    let order = order.split([' ', ',']).filter_map(|word| word.parse().ok());
    let order: Vec<ServerId> = order.collect();
    for &sid in &order {
        let home = ensemble.home_dir(sid);
        let text = report.replace("DATADIR", "data");
        let advice = Advice::new(&text.replace("echo ID", &format!("echo {sid}")), home);
        wait_for("the ensemble to tolerate a failure", || {
            let status = advice.execute(&advice.command("oxkeeper cluster status"), &[3]);
            status
                .text()
                .contains("tolerates 1 more failure")
                .then_some(())
        });
        if !home.join("data/myid").exists() {
            advice.run("mkdir -p data &&");
        }
        advice.run("oxkeeper repair-from-peers");
        ensemble.stop(sid);
        ensemble.start_all()?;
    }
    Ok(order)
}

/// Asserts that the files of each member hold all `writes`.
fn assert_ensemble_is_durable(ensemble: &mut Ensemble, writes: &Writes) -> Result<(), SkipReason> {
    shell(ensemble.home_dir(1), "oxkeeper cluster status zoo.cfg", 0);
    for sid in ensemble.server_ids() {
        ensemble.kill(sid);
    }
    ensemble.start_all()?;
    for address in ensemble.client_addresses() {
        writes.assert_served_by(address);
    }
    Ok(())
}

fn ensemble_is_saved(fault: &str) -> Result<(), SkipReason> {
    let (mut ensemble, mut writes) = start_ensemble()?;
    let leader = ensemble.wait_for_leader();
    for sid in ensemble.server_ids() {
        shell(ensemble.home_dir(sid), "cp -a data old", 0);
    }
    writes.add(ensemble.client_address(1), 3, 10);
    wait_until_logged(&ensemble);
    let since = Instant::now();
    for sid in ensemble.server_ids() {
        shell(ensemble.home_dir(sid), fault, 0);
    }
    writes.add(ensemble.client_address(1), 3, 10);
    let report = diagnose(ensemble.home_dir(2), 3, since);
    let order = rescue_ensemble(&mut ensemble, &report)?;
    assert_eq!((order.len(), order[2]), (3, leader));
    let verified = shell(
        &ensemble.scratch_path(""),
        "oxkeeper backup verify backup.tar",
        0,
    );
    verified.assert_contains(&format!("Its tree has {} znodes", writes.0.len() + 4));
    assert_ensemble_is_durable(&mut ensemble, &writes)
}

fn one_member_is_repaired_alone() -> Result<(), SkipReason> {
    let (mut ensemble, mut writes) = start_ensemble()?;
    let (leader, follower) = (ensemble.wait_for_leader(), ensemble.learner_ids()[0]);
    let since = Instant::now();
    shell(ensemble.home_dir(leader), "rm -r data/version-2", 0);
    writes.add(ensemble.client_address(leader), 3, 10);
    let report = diagnose(ensemble.home_dir(follower), 1, since);
    assert_eq!(rescue_ensemble(&mut ensemble, &report)?, [leader]);
    assert_ensemble_is_durable(&mut ensemble, &writes)
}

fn failure_is_tolerated_only_once_version_2_is_back() -> Result<(), SkipReason> {
    let (mut ensemble, writes) = start_ensemble()?;
    let address = ensemble.client_address(1).to_string();
    for (command, outlook) in [
        (
            "rm -r data/version-2",
            "one more voter fails. These members cannot write to version-2, and would exit at the next election: 1, 2, 3.",
        ),
        ("mkdir data/version-2", "tolerates 1 more failure.\n"),
    ] {
        for sid in ensemble.server_ids() {
            shell(ensemble.home_dir(sid), command, 0);
        }
        wait_for_run(&["status", &address], 3, |run| run.stdout.contains(outlook));
    }
    ensemble.kill(ensemble.wait_for_leader());
    ensemble.wait_until_all_serving();
    writes.assert_served_by(ensemble.client_address(ensemble.wait_for_leader()));
    Ok(())
}

fn restart_loads_every_write_as_soon_as_the_alarm_clears() -> Result<(), SkipReason> {
    let replace = "rm -r data/version-2 && mkdir data/version-2";
    for fault in ["rm $open", ": > $open", "rm -r data/version-2/*", replace] {
        let settings = [("snapCount", "100"), ("4lw.commands.whitelist", "mntr")];
        let mut standalone = Standalone::start(&settings)?;
        let is_raised = |server: &Server| {
            let mntr = server.four_letter_word("mntr").expect("send mntr");
            mntr.contains("zk_ext_files_alarm\t1\n")
        };
        standalone.shell(fault, 0);
        let log = standalone.server.wait_for_log(FILES_ALARM_MESSAGE);
        assert!(log.contains("/data/version-2/") && log.contains("explain LOG-5"));
        assert!(is_raised(&standalone.server));
        wait_for("the alarm to clear", || {
            standalone.write(1);
            (!is_raised(&standalone.server)).then_some(())
        });
        let refusal = standalone.shell("oxkeeper serve zoo.cfg", 3);
        refusal.assert_contains("another server is using");
        standalone.server.kill();
        let server = standalone.setup.start()?;
        standalone.writes.assert_served_by(server.address());
    }
    Ok(())
}

fn routine_maintenance_raises_no_alarm() -> Result<(), SkipReason> {
    let mut standalone = Standalone::start(&[("snapCount", "20")])?;
    standalone.write(100);
    standalone.shell(
        "oxkeeper purge zoo.cfg -n 3 && oxkeeper backup zoo.cfg backup.tar && \
         mv data moved && ln -s moved data && \
         rm data/version-2/oxkeeper.lock $(ls -t data/version-2/snapshot.* | tail -n 1)",
        0,
    );
    // The other server's alarm shows that there has been time for two checks.
    let witness = Standalone::start(&[])?;
    witness.shell("rm $open", 0);
    witness.server.wait_for_log(FILES_ALARM_MESSAGE);
    standalone.shell("oxkeeper cluster status zoo.cfg", 0);
    assert!(!standalone.server.read_log().contains(FILES_ALARM_MESSAGE));
    Ok(())
}

fn backup_from_memory_is_consistent_and_needs_the_token() -> Result<(), SkipReason> {
    let mut standalone = Standalone::start(&[("snapCount", "100000000")])?;
    let keep = "oxkeeper backup zoo.cfg series/zk.tar --keep 1";
    let intact = standalone.shell(
        &format!("mkdir series && {keep} && oxkeeper backup zoo.cfg base.tar"),
        0,
    );
    assert!(!intact.text().contains("memory"), "{}", intact.text());
    let address = standalone.server.address();
    standalone.writes.add(address, 8, 900_000);
    standalone.shell("rm data/version-2/snapshot.*", 0);
    standalone.server.wait_for_log(FILES_ALARM_MESSAGE);
    let home = standalone.home.path();
    let mut writer = Client::connect(address);
    let outputs = std::thread::scope(|scope| {
        let backups = scope.spawn(|| {
            let commands = [
                keep,
                "oxkeeper backup zoo.cfg next.tar --since base.tar && oxkeeper backup verify next.tar",
                "oxkeeper backup zoo.cfg - > piped.tar && oxkeeper backup verify piped.tar",
            ];
            commands.map(|command| shell(home, command, 0))
        });
        while !backups.is_finished() {
            writer.set_data("/n1", b"changing");
        }
        backups.join().expect("the backups succeed")
    });
    for output in outputs {
        output.assert_contains("Read from the server's memory");
    }
    let denied = standalone.shell(
        "head -c 32 /dev/zero > data/oxkeeper.token; oxkeeper backup zoo.cfg denied.tar",
        1,
    );
    denied.assert_contains("permission denied: the command requires the server's token");
    standalone.shell("test ! -e denied.tar", 0);
    Ok(())
}

fn trial_check_warns_against_the_stop() -> Result<(), SkipReason> {
    let mut standalone = Standalone::start(&[])?;
    standalone.shell("cp -a data new && rm -r data && ln -s new data", 0);
    standalone.write(3);
    standalone.server.wait_for_log(FILES_ALARM_MESSAGE);
    let check = Advice::new("", standalone.home.path());
    let check = check.execute("oxkeeper trial check zoo.cfg", &[3]);
    check.assert_contains("do not stop the running server");
    Ok(())
}

/// The server does not read its snapshot back, so only the doctor can find this.
fn changed_byte_gets_the_same_advice() -> Result<(), SkipReason> {
    let standalone = Standalone::start(&[])?;
    let change = "printf xx | dd of=data/version-2/snapshot.0 bs=1 seek=40 conv=notrunc";
    standalone.shell(change, 0);
    for (target, step) in [
        ("zoo.cfg", "`oxkeeper backup zoo.cfg FILE`"),
        ("data", "Run `oxkeeper doctor check zoo.cfg`"),
    ] {
        let report = standalone.shell(&format!("oxkeeper doctor check {target}"), 3);
        assert!(report.text().starts_with(HEADING), "{}", report.text());
        report.assert_contains(step);
    }
    let report = standalone.shell("oxkeeper doctor check zoo.cfg", 3);
    let advice = fill_in_advice(report.text(), standalone.home.path());
    let backup = advice.execute(&advice.command("oxkeeper backup"), &[3]);
    backup.assert_contains("Read from the server's memory");
    backup.assert_contains("snapshot.0");
    standalone
        .shell("oxkeeper backup verify saved.tar", 0)
        .assert_contains("Its tree has 8 znodes");
    Ok(())
}

fn log_without_records_fails_every_tool() -> Result<(), SkipReason> {
    let standalone = Standalone::start(&[])?;
    standalone.shell("oxkeeper backup data base.tar", 0);
    let Standalone {
        server,
        home,
        mut writes,
        ..
    } = standalone;
    writes.add(server.address(), 3, 10);
    server.terminate();
    let home = home.path();
    shell(home, "cp -a data intact", 0);
    let crashed = "touch data/version-2/log.ff";
    for (fault, is_lost) in [
        (": > $open", true),
        ("head -c 4096 /dev/zero > $open", true),
        ("echo text > $open", true),
        (&format!("truncate -s 16 $open; {crashed}"), true),
        // A server that is killed while it creates a log has lost nothing.
        (crashed, false),
    ] {
        let reset = "rm -rf data new.tar next.tar; cp -a intact data";
        shell(home, reset, 0);
        shell(home, fault, 0);
        for (command, code) in [
            ("backup data new.tar", 1),
            ("backup zoo.cfg next.tar --since base.tar", 1),
            ("export data /", 3),
            ("history data /n6", 3),
            ("snapshot compare data data", 3),
        ] {
            let output = shell(
                home,
                &format!("oxkeeper {command}"),
                if is_lost { code } else { 0 },
            );
            assert_eq!(
                output.text().contains("synced data is corrupt"),
                is_lost,
                "{fault}: {}",
                output.text()
            );
        }
    }
    Ok(())
}

fn corrupt_log_is_backed_up_from_memory() -> Result<(), SkipReason> {
    let mut standalone = Standalone::start(&[])?;
    let keep = "oxkeeper backup zoo.cfg series/zk.tar --keep 1";
    standalone.shell(&format!("mkdir series && {keep}"), 0);
    standalone.write(1);
    standalone.shell("printf y | dd of=$closed bs=1 seek=2000 conv=notrunc", 0);
    for (command, file) in [
        ("oxkeeper backup zoo.cfg saved.tar", "saved.tar"),
        ("oxkeeper backup zoo.cfg - > piped.tar", "piped.tar"),
        (keep, "$(ls series/* | tail -n 1)"),
    ] {
        let output = standalone.shell(command, 3);
        output.assert_contains("the server's files are damaged");
        output.assert_contains("log.1 at offset");
        standalone
            .shell(&format!("oxkeeper backup verify {file}"), 0)
            .assert_contains("Its tree has 9 znodes");
    }
    standalone.shell("test $(ls series | wc -l) = 2", 0);
    assert!(!standalone.server.read_log().contains(FILES_ALARM_MESSAGE));

    let misplaced = standalone.shell("oxkeeper backup zoo.cfg data/version-2/b.tar", 1);
    misplaced.assert_contains("inside the source directory");
    let denied = standalone.shell(
        "head -c 32 /dev/zero > data/oxkeeper.token; oxkeeper backup zoo.cfg denied.tar",
        1,
    );
    denied.assert_contains("log.1 at offset");
    denied.assert_contains("Do not stop the server");
    standalone.shell("test ! -e denied.tar", 0);
    Ok(())
}

fn only_a_backup_of_wrong_data_is_marked() -> Result<(), SkipReason> {
    let standalone = Standalone::start(&[])?;
    let home = standalone.home.path();
    // Change a value and its record's checksum, so that only the digest reveals it.
    let log = standalone.setup.snapshot_dir().join("log.1");
    let mut bytes = fs::read(&log).expect("read the log");
    let end_of = |bytes: &[u8], start: usize| {
        let record = JuteReader(&bytes[start + CHECKSUM_BYTES..]).read_buffer();
        start + ENTRY_HEADER_BYTES + record.expect("a record").len()
    };
    let start = end_of(&bytes, LOG_HEADER_BYTES) + 1;
    let end = end_of(&bytes, start);
    bytes[start.midpoint(end)] = b'y';
    let checksum = u64::from(adler32(&bytes[start + ENTRY_HEADER_BYTES..end]));
    bytes[start..start + CHECKSUM_BYTES].copy_from_slice(&checksum.to_be_bytes());
    let file = fs::File::options()
        .write(true)
        .open(&log)
        .expect("open the log");
    file.write_all_at(&bytes[..end], 0).expect("write the log");

    shell(home, "oxkeeper backup zoo.cfg right.tar", 3).assert_contains("digest mismatch");
    shell(home, "oxkeeper backup verify right.tar", 0);
    shell(home, "! oxkeeper export right.tar /n0 | grep -q xyx", 0);
    standalone.server.kill();
    shell(home, "oxkeeper backup zoo.cfg wrong.tar", 3);
    shell(home, "oxkeeper backup verify wrong.tar", 3).assert_contains("digest mismatch");
    shell(home, "oxkeeper export wrong.tar /n0", 3).assert_contains("digest mismatch");
    Ok(())
}

fn edited_log_directory_is_not_a_loss_of_the_running_server() -> Result<(), SkipReason> {
    let standalone = Standalone::start(&[])?;
    standalone.shell("mkdir logs && echo dataLogDir=$PWD/logs >> zoo.cfg", 0);
    let report = standalone.shell("oxkeeper doctor check zoo.cfg", 3);
    assert!(!report.text().contains(HEADING), "{}", report.text());
    Ok(())
}

fn start_below_the_last_shutdown_is_reported() -> Result<(), SkipReason> {
    let mut standalone = Standalone::start(&[])?;
    let copied = standalone.server.last_zxid();
    standalone.shell("cp -a data new && rm -r data && ln -s new data", 0);
    standalone.write(3);
    let stopped = standalone.server.last_zxid();
    standalone.server.terminate();
    let expected = format!("stopped at zxid {stopped:#x}, but its data ends at zxid {copied:#x}");
    let server = standalone.setup.start()?;
    let log = server.read_log();
    let line = log.lines().find(|line| line.contains(&expected));
    assert!(line.is_some_and(|line| line.contains("ERROR")), "{log}");
    shell(standalone.home.path(), "oxkeeper cluster events zoo.cfg", 0).assert_contains(&expected);
    server.terminate();
    assert!(!standalone.setup.start()?.read_log().contains("ERROR"));
    Ok(())
}

fn refused_start_changes_no_file() -> Result<(), SkipReason> {
    let mut standalone = Standalone::start(&[])?;
    standalone.shell("rm data/version-2/oxkeeper.lock", 0);
    let list = "find data -type f -printf '%p %i ' -exec cksum {} \\;";
    let before = standalone.shell(list, 0);
    let refusal = standalone.shell("oxkeeper serve zoo.cfg", 3);
    refusal.assert_contains("another server is using");
    assert_eq!(standalone.shell(list, 0).text(), before.text());
    standalone.write(3);
    standalone.server.terminate();
    let server = standalone.setup.start()?;
    standalone.writes.assert_served_by(server.address());
    Ok(())
}

fn standalone_history_is_not_outvoted_by_empty_members() -> Result<(), SkipReason> {
    let standalone = Standalone::start(&[])?;
    standalone.server.terminate();
    let mut ensemble = EnsembleBuilder::with_voters(&[ServerKind::Oxkeeper; 3]).build();
    fs::rename(standalone.setup.snapshot_dir(), ensemble.data_dir(1)).expect("move the data");
    ensemble.start(2)?;
    ensemble.start(3)?;
    ensemble.wait_until_all_serving();
    Writes::default().add(ensemble.client_address(2), 1, 10);
    ensemble.start(1)?;
    let home = ensemble.home_dir(1).to_owned();
    let warning = wait_for("member 1 to be fenced", || {
        let report = Advice::new("", &home).execute("oxkeeper doctor check zoo.cfg", &[0, 3, 4]);
        report.text().contains("fenced. Reason").then_some(report)
    });
    warning.assert_contains("This member may have the only real data");
    ensemble.stop_all();

    let check = "oxkeeper doctor check zoo.cfg ../server-2/zoo.cfg ../server-3/zoo.cfg";
    let report = shell(&home, check, 3);
    report.assert_contains("server-1/data: 8 znodes, written from ");
    report.assert_contains("server-3/data: 5 znodes, written from ");
    assert!(!report.text().contains("Keep /"), "{}", report.text());
    report.run("oxkeeper recover");
    for sid in [2, 3] {
        shell(
            ensemble.home_dir(sid),
            &report.command("oxkeeper repair-from-peers"),
            0,
        );
    }
    ensemble.start_all()?;
    for address in ensemble.client_addresses() {
        standalone.writes.assert_served_by(address);
    }
    Ok(())
}

fn histories_are_unrelated_only_if_their_logs_differ() -> Result<(), SkipReason> {
    let mut standalone = Standalone::start(&[("snapCount", "20")])?;
    standalone.shell("cp -a data copy", 0);
    let copied = standalone.server.last_zxid();
    wait_for("the purge of the copied logs", || {
        standalone.write(20);
        standalone.shell("oxkeeper purge zoo.cfg -n 3", 0);
        let logs = files_by_zxid(&standalone.setup.snapshot_dir(), "log.");
        (logs[0].0 > copied).then_some(())
    });
    standalone.server.terminate();
    let home = standalone.home.path();
    for targets in ["data copy", "copy data"] {
        shell(home, &format!("oxkeeper doctor check {targets}"), 0)
            .assert_contains("do not overlap");
    }
    let mut other = Standalone::start(&[])?;
    other.write(1);
    other.server.terminate();
    let check = format!(
        "oxkeeper doctor check copy {}/data",
        other.home.path().display()
    );
    shell(home, &check, 3).assert_contains("unrelated histories");
    Ok(())
}
