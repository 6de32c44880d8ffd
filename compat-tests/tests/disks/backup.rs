//! Tests `oxkeeper backup` against running servers and ensembles, and restoring from the backup.
//!
//! Clients write throughout. The tree in the backup must have the digest that the source logged for
//! that transaction, and three new servers must start from it.

mod scheduled;
mod streams;

use std::fs;
use std::net::TcpListener;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use compat_tests::cache;
use compat_tests::cluster_command::wait_for_run;
use compat_tests::ensemble::{Ensemble, EnsembleBuilder, ServerId, wait_for};
use compat_tests::load::WriteLoad;
use compat_tests::output::Capture as _;
use compat_tests::ports::ReservedPort;
use compat_tests::programs::{expect_failure, expect_success, oxkeeper_command, run_oxkeeper};
use compat_tests::server::{ServerKind, ServerSetup};
use compat_tests::suite::{SkipReason, TestCase, print_line};
use compat_tests::test_cases;
use compat_tests::tree;
use compat_tests::txnlog;
use compat_tests::wire::{Client, connect_request, session_password};
use rustix::process::{Pid, Signal, kill_process};

/// The number of writers, each with 32 requests in flight.
const WRITER_COUNT: usize = 16;

pub(crate) fn tests() -> Vec<TestCase> {
    test_cases![
        backup_of_directory_under_load,
        backup_of_ensemble_under_load,
        backup_of_apache_ensemble_under_load,
        incremental_backup,
        incremental_backup_of_apache,
        backup_with_quorum_tls_and_sasl,
        unrestored_member_is_fenced,
        restores_from_different_and_repeated_backups,
        streams::backups_stream_through_pipes,
        streams::broken_streams_are_errors,
        scheduled::systemd_unit_keeps_verified_backups,
        usage_errors_are_explained,
    ]
}

/// The metadata in a backup.
#[derive(Debug)]
struct BackupManifest {
    zxid: i64,
    digest: String,
}

impl BackupManifest {
    #[track_caller]
    fn read_from_backup(backup: &str) -> Self {
        let text = Command::new("tar")
            .args(["-xOf", backup, "oxkeeper-backup.json"])
            .capture()
            .stdout;
        let json: serde_json::Value = serde_json::from_str(&text).expect("parse the JSON");
        let text = |key: &str| json[key].as_str().expect("a string").to_owned();
        let zxid = i64::from_str_radix(&text("zxid")[2..], 16);
        Self {
            zxid: zxid.expect("a hexadecimal zxid"),
            digest: text("digest"),
        }
    }

    /// Asserts that the backup's digest equals the digest that the source server logged for the
    /// backup's last transaction.
    #[track_caller]
    fn assert_digest_matches_log(&self, data_dir: &Path) {
        let zxid = format!("{:#x}", self.zxid);
        let data_dir = data_dir.to_str().expect("the path is valid UTF-8");
        let logged = wait_for("the last transaction in the log", || {
            let args = [
                "log", "dump", data_dir, "--json", "--from", &zxid, "--to", &zxid,
            ];
            let lines = run_oxkeeper(&args).stdout;
            let mut lines = lines.lines().map(|line| {
                serde_json::from_str::<serde_json::Value>(line).expect("one JSON object per line")
            });
            lines.find_map(|line| Some(line["digest"].as_str()?.to_owned()))
        });
        assert_eq!(logged, self.digest, "after {zxid}");
    }
}

/// Restores a backup on three new servers, and returns their ensemble.
fn restore_ensemble(
    work_dir: &Path,
    backups: &[&str],
    expected: &BackupManifest,
) -> Result<Ensemble, SkipReason> {
    let mut ensemble =
        EnsembleBuilder::with_voters(&[ServerKind::Oxkeeper; 3]).write_configs(work_dir);
    for sid in ensemble.server_ids() {
        // Ending the sessions would change the zxid and the digest.
        restore_member(
            &ensemble,
            sid,
            &[backups, &["--end-sessions=false"]].concat(),
        );
    }
    ensemble.start_all()?;
    for sid in ensemble.server_ids() {
        let found = format!("highest zxid is {:#x}, digest is ", expected.zxid);
        let log = ensemble.wait_for_log(sid, &found);
        assert!(log.contains(&format!("({})", expected.digest)), "{log}");
    }
    ensemble.assert_members_consistent();
    Ok(ensemble)
}

fn restore_member(ensemble: &Ensemble, sid: ServerId, backups: &[&str]) {
    let data = ensemble.data_dir(sid);
    let data = data
        .parent()
        .and_then(Path::to_str)
        .expect("the path is valid UTF-8");
    assert!(Path::new(data).join("myid").exists(), "{data}");
    expect_success(&[&["restore"], backups, &["--to", data]].concat());
}

fn backup_of_ensemble_under_load() -> Result<(), SkipReason> {
    check_ensemble_backup(ServerKind::under_test())
}

fn backup_of_apache_ensemble_under_load() -> Result<(), SkipReason> {
    check_ensemble_backup(ServerKind::reference())
}

fn check_ensemble_backup(kind: ServerKind) -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let mut source =
        EnsembleBuilder::with_voters(&[kind; 3]).write_configs(&home.path().join("source"));
    source.start_all()?;
    let follower = source.learner_ids()[0];
    let load = WriteLoad::start(
        source.client_address(source.wait_for_leader()),
        1,
        WRITER_COUNT,
    );
    wait_for("some writes", || {
        (load.acknowledged_count() > 5000).then_some(())
    });

    let file = home.path().join("backup.tar").display().to_string();
    let (before, started) = (load.acknowledged_count(), Instant::now());
    expect_success(&[
        "backup",
        &source.client_address(follower).to_string(),
        &file,
    ]);
    let (writes, took) = (load.acknowledged_count() - before, started.elapsed());
    assert!(writes > 0, "no writes during the backup");
    print_line(format!(
        "   taken in {took:.2?} under {:.0} writes a second",
        writes as f64 / took.as_secs_f64()
    ));
    let manifest = BackupManifest::read_from_backup(&file);
    for sid in source.server_ids() {
        assert!(
            source.query_role(sid).is_some(),
            "server {sid} does not serve"
        );
    }
    load.stop_writers();
    // The follower may still be logging the backup's last transaction.
    manifest.assert_digest_matches_log(&source.data_dir(follower));
    for sid in source.server_ids() {
        source.kill(sid);
    }
    assert!(expect_success(&["backup", "verify", &file]).contains("can be restored"));
    restore_ensemble(&home.path().join("restored"), &[&file], &manifest)?;
    Ok(())
}

fn backup_of_directory_under_load() -> Result<(), SkipReason> {
    cache::reference_class_path()?;
    let home = tempfile::tempdir().expect("create a temporary directory");
    let logs = home.path().join("logs").display().to_string();
    // Roll and purge files frequently.
    let source = ServerSetup::new(ServerKind::under_test(), &home.path().join("source"))
        .with_config("dataLogDir", &logs)
        .with_config("snapCount", "2000")
        .with_config("preAllocSize", "64");
    let server = source.start()?;
    let load = WriteLoad::start(server.address(), 1, WRITER_COUNT);
    let data = source.config_value("dataDir").expect("dataDir is set");
    let mut backups = Vec::new();
    for name in ["1.tar", "2.tar", "3.tar"] {
        let reached = load.acknowledged_count() + 3000;
        wait_for("more writes", || {
            (load.acknowledged_count() > reached).then_some(())
        });
        let file = home.path().join(name).display().to_string();
        expect_success(&["backup", data, &file, "--data-log-dir", &logs]);
        let manifest = BackupManifest::read_from_backup(&file);
        manifest.assert_digest_matches_log(Path::new(&logs));
        backups.push((file, manifest));
    }
    server.kill();
    load.join_writers();

    // Apache starts from what tar unpacks.
    let (file, manifest) = &backups[1];
    let apache = ServerSetup::new(ServerKind::reference(), &home.path().join("apache"));
    let to = apache.config_value("dataDir").expect("dataDir is set");
    fs::create_dir_all(to).expect("create the directory");
    let unpacked = Command::new("tar").args(["-xf", file, "-C", to]).status();
    assert!(unpacked.expect("tar can be run").success());
    let opened = apache.start()?;
    assert_eq!(opened.last_zxid(), manifest.zxid);
    let log = opened.read_log();
    assert!(!log.contains("Digests are not matching"), "{log}");
    opened.kill();
    Ok(())
}

fn incremental_backup() -> Result<(), SkipReason> {
    check_incremental_backup(ServerKind::under_test())
}

fn incremental_backup_of_apache() -> Result<(), SkipReason> {
    check_incremental_backup(ServerKind::reference())
}

fn check_incremental_backup(kind: ServerKind) -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let mut source =
        EnsembleBuilder::with_voters(&[kind; 3]).write_configs(&home.path().join("source"));
    source.start_all()?;
    let leader = source.wait_for_leader();
    let mut client = Client::connect(source.client_address(leader));
    let address = source.client_address(leader).to_string();
    let data = source.data_dir(leader).display().to_string();
    let file = |name: &str| home.path().join(name).display().to_string();
    let files = ["monday", "tuesday", "wednesday", "thursday"].map(file);
    client.create("/monday", b"", 0);
    expect_success(&["backup", &address, &files[0]]);
    client.create("/tuesday", b"", 0);
    let of_leader = expect_success(&["backup", &address, &files[1], "--since", &files[0]]);
    assert!(of_leader.contains("transactions after"), "{of_leader}");
    client.create("/wednesday", b"", 0);
    txnlog::wait_until_logged(&source.data_dir(leader), source.server(leader).last_zxid());
    let of_files = expect_success(&["backup", &data, &files[2], "--since", &files[1]]);
    assert!(of_files.contains(" after 0x"), "{of_files}");
    let then = format!("{:#x}", source.wait_for_same_zxid());
    client.create("/thursday", b"", 0);
    expect_success(&["backup", &address, &files[3], "--since", &files[2]]);
    client.close();

    let all: Vec<&str> = files.iter().map(String::as_str).collect();
    let reported = expect_success(&[&["backup", "verify"], &all[..]].concat());
    assert!(reported.contains("Any state from"), "{reported}");
    let manifest = BackupManifest::read_from_backup(&files[3]);
    manifest.assert_digest_matches_log(&source.data_dir(leader));
    let restored = restore_ensemble(&home.path().join("restored"), &all, &manifest)?;
    let mut client = Client::connect(restored.client_address(1));
    client.create("/thursday/and-on", b"", 0);
    client.close();

    let to = home.path().join("then").display().to_string();
    expect_success(&[&["restore"], &all[..], &["--at", &then, "--to", &to]].concat());
    let znodes = expect_success(&["snapshot", "dump", &to]);
    assert!(
        znodes.contains("/wednesday") && !znodes.contains("/thursday"),
        "{znodes}"
    );
    let torn = expect_failure(&["backup", "verify", &files[0], &files[2]]);
    assert!(
        torn.contains("the backup that ends there is missing"),
        "{torn}"
    );
    Ok(())
}

/// Checks that backups work with the TLS and SASL settings from a member's zoo.cfg, while Apache
/// ZooKeeper is the leader.
fn backup_with_quorum_tls_and_sasl() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let kinds = [
        ServerKind::under_test(),
        ServerKind::under_test(),
        ServerKind::reference(),
    ];
    let plan = EnsembleBuilder::with_voters(&kinds).with_quorum_tls_and_sasl(home.path())?;
    let mut ensemble = plan.write_configs(&home.path().join("ensemble"));
    ensemble.start_all()?;
    let mut client = Client::connect(ensemble.client_address(1));
    client.create("/monday", b"", 0);
    let address = ensemble.client_address(1).to_string();
    let [monday, tuesday] =
        ["monday", "tuesday"].map(|name| home.path().join(name).display().to_string());
    let refused = expect_failure(&["backup", &address, &monday]);
    assert!(refused.contains("pass a member's zoo.cfg"), "{refused}");

    let config = ensemble.home_dir(1).join("zoo.cfg").display().to_string();
    let back_up = |args: &[&str]| {
        let run = oxkeeper_command(&["backup", &config])
            .args(args)
            .env("SERVER_JVMFLAGS", plan.property_flags())
            .capture();
        assert!(run.status.success(), "{run:?}");
        run.expect_utf8().stdout
    };
    back_up(&[&monday]);
    client.create("/tuesday", b"", 0);
    client.close();
    let later = back_up(&[&tuesday, "--since", &monday]);
    assert!(later.contains("transactions after"), "{later}");
    let to = home.path().join("restored").display().to_string();
    expect_success(&["restore", &monday, &tuesday, "--to", &to]);
    let znodes = expect_success(&["snapshot", "dump", &to]);
    assert!(
        znodes.contains("/monday") && znodes.contains("/tuesday"),
        "{znodes}"
    );
    Ok(())
}

/// Checks that a member that was not restored cannot join two members that were restored from a
/// backup, because it has newer transactions than they do.
fn unrestored_member_is_fenced() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let mut ensemble = EnsembleBuilder::with_voters(&[ServerKind::under_test(); 3])
        .write_configs(&home.path().join("ensemble"));
    ensemble.start_all()?;
    let leader = ensemble.wait_for_leader();
    let mut client = Client::connect(ensemble.client_address(leader));
    client.create("/kept", b"", 0);
    ensemble.wait_for_cluster_id();
    let file = home.path().join("backup.tar").display().to_string();
    expect_success(&[
        "backup",
        &ensemble.client_address(leader).to_string(),
        &file,
    ]);
    client.create("/harm", b"", 0);
    client.close();
    ensemble.wait_for_same_zxid();
    ensemble.stop_all();
    for sid in [1, 2] {
        let data = ensemble.data_dir(sid);
        fs::rename(&data, data.with_file_name("before")).expect("rename the file");
        restore_member(&ensemble, sid, &[&file]);
    }
    for sid in ensemble.server_ids() {
        ensemble.start(sid)?;
    }
    for sid in [1, 2] {
        ensemble.wait_until_serving(sid);
        let mut client = Client::connect(ensemble.client_address(sid));
        let znodes = tree::read(&mut client);
        client.close();
        assert!(
            znodes.contains_key("/kept") && !znodes.contains_key("/harm"),
            "server {sid}"
        );
    }
    ensemble.wait_for_log(3, "holds the data of another ensemble");
    assert_eq!(ensemble.query_role(3), None);
    let config = ensemble.home_dir(1).join("zoo.cfg").display().to_string();
    wait_for_run(&["events", &config], 0, |run| {
        run.stdout.contains("data is fenced (")
    });
    Ok(())
}

/// Tests repeated restores: each member is restored from its own backup, and then all but one are
/// restored again from the first backup.
fn restores_from_different_and_repeated_backups() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let mut ensemble = EnsembleBuilder::with_voters(&[ServerKind::under_test(); 3])
        .write_configs(&home.path().join("ensemble"));
    ensemble.start_all()?;
    let mut client = Client::connect(ensemble.client_address(1));
    let backups = [1, 2, 3].map(|number| {
        client.create(&format!("/{number}"), b"", 0);
        let file = home.path().join(format!("{number}.tar"));
        let file = file.display().to_string();
        expect_success(&["backup", &ensemble.client_address(1).to_string(), &file]);
        file
    });
    for (round, restored) in [&[(1, 0), (2, 1), (3, 1)][..], &[(1, 0), (2, 0)]]
        .iter()
        .enumerate()
    {
        ensemble.stop_all();
        for &(sid, backup) in *restored {
            let data = ensemble.data_dir(sid);
            let before = data.with_file_name(format!("before{round}"));
            fs::rename(&data, before).expect("rename the file");
            restore_member(&ensemble, sid, &[&backups[backup]]);
        }
        for sid in ensemble.server_ids().into_iter().rev() {
            ensemble.start(sid)?;
        }
        ensemble.wait_until_serving(1);
        // The client has seen a zxid from long after the backup.
        let request = connect_request(
            client.session,
            &session_password(client.session),
            30_000,
            500 << 32,
        );
        let dial = || {
            Client::connect_with_request(
                ensemble.client_address(1),
                &request,
                Duration::from_secs(5),
            )
            .ok()
        };
        client = wait_for("a response to the handshake", dial);
        let mut reader = Client::connect(ensemble.client_address(1));
        let found = ["/1", "/2", "/3"].map(|path| reader.get(path).is_some());
        assert_eq!(found, [true, round == 0, false], "round {round}");
    }
    assert_eq!(ensemble.query_role(3), None);
    Ok(())
}

fn usage_errors_are_explained() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let logs = home.path().join("logs").display().to_string();
    let setup = ServerSetup::new(ServerKind::under_test(), &home.path().join("server"))
        .with_config("dataLogDir", &logs);
    let server = setup.start()?;
    let mut client = Client::connect(server.address());
    client.create("/a", b"", 0);
    client.close();
    let data = setup.config_value("dataDir").expect("dataDir is set");
    let file = home.path().join("backup.tar").display().to_string();
    let stderr = expect_failure(&["backup", &server.connect_string(), &file]);
    assert!(
        stderr.contains(&format!(
            "oxkeeper backup {data} {file} --data-log-dir {logs}"
        )),
        "{stderr}"
    );

    let closed = ReservedPort::reserve();
    let nobody = format!("127.0.0.1:{}", closed.number());
    let inside = format!("{data}/backup.tar");
    let with_logs = ["--data-log-dir", &logs];
    let missing = home.path().join("missing").display().to_string();
    let asked = [
        (expect_failure(&["backup", &nobody, &file]), "refused"),
        (expect_failure(&["backup", data, &file]), "--data-log-dir"),
        (
            expect_failure(&[&["backup", data, &inside], &with_logs[..]].concat()),
            "inside the source directory",
        ),
        (expect_failure(&["backup", &missing, &file]), &missing),
        (expect_failure(&["backup", "verify", data]), data),
        (expect_failure(&["restore", data, "--to", &file]), "--at"),
    ];
    for (printed, expected) in asked {
        assert!(
            printed.contains(expected),
            "{expected:?} is not in {printed:?}"
        );
    }
    assert!(
        !Path::new(&file).exists(),
        "a failed command must leave no files"
    );
    expect_success(&[&["backup", data, &file], &with_logs[..]].concat());
    let twice = expect_failure(&[&["backup", data, &file], &with_logs[..]].concat());
    assert!(twice.contains("with that name exists"), "{twice}");
    check_interrupted_backup(home.path());
    server.kill();
    Ok(())
}

/// Checks that interrupting a backup with Ctrl-C leaves no partial files.
fn check_interrupted_backup(work_dir: &Path) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("bind the socket");
    let address = listener
        .local_addr()
        .expect("get the local address")
        .to_string();
    let dir = work_dir.join("interrupted");
    fs::create_dir(&dir).expect("create the directory");
    let file = dir.join("backup.tar").display().to_string();
    let mut child = oxkeeper_command(&["backup", &address, &file])
        .spawn()
        .expect("spawn the process");
    let _connection = listener.accept().expect("accept a connection");
    kill_process(Pid::from_child(&child), Signal::INT).expect("signal the child process");
    assert!(!child.wait().expect("wait for the child process").success());
    assert_eq!(fs::read_dir(&dir).expect("list the directory").count(), 0);
}
