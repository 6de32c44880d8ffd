//! Tests that `restore --to` and `recover` end the sessions.

use std::fs;
use std::process::Command;
use std::time::Duration;

use compat_tests::ensemble::{ENSEMBLE_TIMEOUT, Ensemble, EnsembleBuilder, ServerId, wait_for};
use compat_tests::programs::{
    ClientProgram, driver_source_path, expect_exit, expect_success, java_command, kazoo_command,
};
use compat_tests::server::{ServerKind, ServerSetup};
use compat_tests::suite::SkipReason;
use compat_tests::wire::{Client, PERSISTENT_WITH_TTL, create_ttl_body, op};
use compat_tests::{cache, jvm, txnlog};

/// No session times out during a test, on the server or in the client.
const TIMEOUT_MS: i32 = 900_000;

fn start_ensemble(kind: ServerKind) -> Result<(Ensemble, Client), SkipReason> {
    let ensemble = EnsembleBuilder::with_voters(&[kind; 3])
        .with_config("maxSessionTimeout", &TIMEOUT_MS.to_string())
        .with_property("zookeeper.extendedTypesEnabled", "true")
        .start()?;
    let address = ensemble.client_address(ensemble.wait_for_leader());
    let client = Client::open_session(address, TIMEOUT_MS).expect("open a session");
    Ok((ensemble, client))
}

/// Returns the commands that run the lock holders of Curator and kazoo.
fn lock_holder_commands() -> Result<[Command; 2], SkipReason> {
    const RUN_TIMEOUT: Duration = Duration::from_secs(600);
    let curator = cache::client_suite_dir("curator")?;
    let jars = format!("{}:{}/*", cache::reference_class_path()?, curator.display());
    let source = driver_source_path("degraded/Holders.java");
    let classes = jvm::compile_once(&["--release", "11", "-cp", &jars], &[source])?;
    let class_path = format!("{jars}:{}", classes.display());
    Ok([
        java_command(RUN_TIMEOUT, &class_path, "Holders"),
        kazoo_command(RUN_TIMEOUT, "../degraded/holders.py")?,
    ])
}

fn back_up(ensemble: &Ensemble) -> String {
    let file = ensemble.scratch_path("backup.tar").display().to_string();
    expect_success(&["backup", &ensemble.client_address(1).to_string(), &file]);
    file
}

/// Stops and restores all members, and keeps the sessions on those that are not in `ending`.
fn restore(ensemble: &mut Ensemble, backup: &str, ending: &[ServerId]) {
    for sid in ensemble.active_members() {
        ensemble.kill(sid);
    }
    for sid in ensemble.server_ids() {
        let files = ensemble.data_dir(sid);
        fs::remove_dir_all(&files).expect("remove the directory");
        let to = files.parent().expect("the dataDir").display().to_string();
        let mut command = vec!["restore", backup, "--to", &to];
        command.extend((!ending.contains(&sid)).then_some("--end-sessions=false"));
        let text = expect_exit(&command, 0, &[]);
        assert_eq!(text.contains("Ended "), ending.contains(&sid), "{text}");
    }
}

pub(super) fn running_clients_expire_after_restore() -> Result<(), SkipReason> {
    let commands = lock_holder_commands()?;
    let (mut ensemble, mut client) = start_ensemble(ServerKind::under_test())?;
    client.create("/sessions", b"", 0);
    client.create("/locks", b"", 0);
    let ttl = create_ttl_body("/ttl", None, PERSISTENT_WITH_TTL, 90_000_000);
    client.call_expecting_success(op::CREATE_TTL, &ttl);
    let mut holders = commands.map(|mut command| ClientProgram::start(&mut command));
    for (id, (program, _)) in holders.iter_mut().enumerate() {
        program.send_line(&format!(
            "open {id} {TIMEOUT_MS} {}",
            ensemble.connect_string()
        ));
    }
    let wait_for_all = |event: &str| {
        for (_, lines) in &holders {
            while !lines
                .recv_timeout(ENSEMBLE_TIMEOUT)
                .expect(event)
                .ends_with(event)
            {}
        }
    };
    wait_for_all("acquired");
    let backup = back_up(&ensemble);
    client.create("/later", b"", 0);

    restore(&mut ensemble, &backup, &[1, 2, 3]);
    ensemble.start_all()?;
    wait_for_all("ended");
    // Curator takes its lock again in a new session.
    while !holders[0]
        .1
        .recv_timeout(ENSEMBLE_TIMEOUT)
        .expect("the lock")
        .ends_with("acquired")
    {}
    let mut client = Client::connect(ensemble.client_address(1));
    assert!(client.get_children("/sessions").is_empty());
    assert!(client.get_children("/locks/1").is_empty());
    assert!(client.get("/ttl").is_some() && client.get("/later").is_none());
    Ok(())
}

pub(super) fn members_agree_if_only_some_end_sessions() -> Result<(), SkipReason> {
    // The differing member is in the first quorum, or joins it later.
    assert_members_agree(ServerKind::under_test(), &[&[1, 3], &[1, 2], &[3]])
}

pub(super) fn apache_members_agree_if_only_some_end_sessions() -> Result<(), SkipReason> {
    assert_members_agree(ServerKind::reference(), &[&[1]])
}

/// Restores once for each list of members that end the sessions, and starts member 3 last.
fn assert_members_agree(kind: ServerKind, rounds: &[&[ServerId]]) -> Result<(), SkipReason> {
    let (mut ensemble, mut client) = start_ensemble(kind)?;
    client.create("/lock", b"", 1);
    let backup = back_up(&ensemble);
    for ending in rounds {
        restore(&mut ensemble, &backup, ending);
        ensemble.start(1)?;
        ensemble.start(2)?;
        ensemble.wait_until_all_serving();
        ensemble.start_all()?;
        let is_kept = !ending.contains(&1);
        // Check before any write, whose digest could trigger a repair.
        for sid in ensemble.server_ids() {
            let dump = ensemble.send_four_letter_word(sid, "dump");
            assert_eq!(
                dump.contains("/lock"),
                is_kept,
                "{ending:?}, server {sid}: {dump}"
            );
        }
        assert_eq!(
            ensemble.assert_members_consistent().contains_key("/lock"),
            is_kept
        );
    }
    Ok(())
}

pub(super) fn recovery_ends_sessions_on_every_member() -> Result<(), SkipReason> {
    assert_recovery_ends_sessions(ServerKind::under_test())
}

/// Apache ZooKeeper ignores the new cluster ID, and catches up from the recovered member's log.
pub(super) fn recovery_ends_sessions_on_apache_members() -> Result<(), SkipReason> {
    assert_recovery_ends_sessions(ServerKind::reference())
}

/// Recovers from member 3, which has missed the second of a client's two locks.
fn assert_recovery_ends_sessions(kind: ServerKind) -> Result<(), SkipReason> {
    let (mut ensemble, mut client) = start_ensemble(kind)?;
    client.create("/kept", b"", 0);
    client.create("/lock", b"", 1);
    let (_, stat) = client.get("/lock").expect("the lock exists");
    let session = stat.ephemeral_owner;
    let zxid = ensemble.wait_for_same_zxid();
    txnlog::wait_until_logged(&ensemble.data_dir(3), zxid);
    ensemble.stop(3);
    let mut client = wait_for("a new session", || {
        Client::open_session(ensemble.client_address(1), TIMEOUT_MS).ok()
    });
    client.create("/lost", b"", 1);
    ensemble.stop_all();

    let config = ensemble.home_dir(3).join("zoo.cfg").display().to_string();
    expect_exit(&["recover", &config], 3, &["Ends: all sessions"]);
    expect_exit(&["recover", &config, "--yes"], 0, &["Ended 1 session."]);
    expect_exit(
        &["history", &config, "/lock"],
        0,
        &["deleted on session close"],
    );
    ensemble.start(3)?;
    for sid in [1, 2] {
        ensemble.request_repair(sid);
        ensemble.start(sid)?;
        ensemble.wait_until_serving(sid);
    }
    // Check before any write, whose digest could trigger a repair.
    for sid in ensemble.server_ids() {
        ensemble.wait_until_serving(sid);
        let dump = ensemble.send_four_letter_word(sid, "dump");
        assert!(!dump.contains(&format!("{session:#x}")), "{sid}: {dump}");
    }
    let znodes = ensemble.assert_members_consistent();
    let found = ["/kept", "/lock", "/lost"].map(|path| znodes.contains_key(path));
    assert_eq!(found, [true, false, false]);
    Ok(())
}

pub(super) fn standalone_recovery_keeps_sessions_only_on_request() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let setup = ServerSetup::new(ServerKind::under_test(), home.path())
        .with_config("4lw.commands.whitelist", "srvr")
        .with_config("autopurge.purgeInterval", "1")
        .with_config("maxSessionTimeout", &TIMEOUT_MS.to_string());
    let server = setup.start()?;
    let mut client = Client::open_session(server.address(), TIMEOUT_MS).expect("open a session");
    client.create("/lock", b"", 1);
    server.kill();
    let config = home.path().join("zoo.cfg").display().to_string();
    for (options, is_kept) in [(&["--end-sessions=false"][..], true), (&[], false)] {
        let command = [&["recover", &config, "--yes", "--json"], options].concat();
        let output = expect_exit(&command, 0, &[]);
        assert_eq!(
            output.contains(r#""endedSessions":1"#),
            !is_kept,
            "{output}"
        );
        let server = setup.start()?;
        let mut client = Client::connect(server.address());
        assert_eq!(client.get("/lock").is_some(), is_kept);
        client.close();
        server.terminate();
        expect_exit(&["doctor", "check", &config, "--digests"], 0, &[]);
    }
    Ok(())
}
