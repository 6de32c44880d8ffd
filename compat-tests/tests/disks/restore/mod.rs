//! Tests that `oxkeeper restore` recreates the state at any zxid, in a form that Apache ZooKeeper
//! loads.
//!
//! A server records a few thousand transactions of every type, with fuzzy snapshots. For random
//! zxids, the restored directory, loaded by Apache, must have exactly the znodes, stats, ACLs and
//! sessions of a model that has applied the log up to that zxid. Further tests restore a subtree
//! into a running server, and print the history of a znode.

mod load;
mod model;
mod sessions;
mod undo;
mod writers;

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::Duration;

use compat_tests::cache;
use compat_tests::ensemble::EnsembleBuilder;
use compat_tests::faults;
use compat_tests::programs::{expect_exit, expect_failure, expect_success, run_oxkeeper};
use compat_tests::server::{Server, ServerKind, ServerSetup};
use compat_tests::state::read_session_dump;
use compat_tests::suite::{self, SkipReason, TestCase, print_line};
use compat_tests::test_cases;
use compat_tests::tree::{self, ZnodeState};
use compat_tests::txnlog;
use compat_tests::wire::{Client, SEQUENTIAL, connect_request, op, set_data_body, version_body};
use rand::RngExt;

use model::StateModel;
use sessions::{
    apache_members_agree_if_only_some_end_sessions, members_agree_if_only_some_end_sessions,
    recovery_ends_sessions_on_apache_members, recovery_ends_sessions_on_every_member,
    running_clients_expire_after_restore, standalone_recovery_keeps_sessions_only_on_request,
};
use undo::guards::{
    only_a_restore_into_a_server_is_limited_to_half_the_memory,
    purged_deletion_is_undone_with_a_backup, undo_refuses_another_history,
    undo_warns_of_an_applications_values, undo_works_through_a_lagging_follower,
};
use undo::random::random_undos_keep_unselected_changes;
use undo::repeated_deletion_is_attributed_and_undone;
use undo::scenarios::{
    bad_deployment_is_reverted_except_for_a_fix, ephemeral_znodes_get_no_undo_advice,
    low_version_of_a_recreated_znode_is_named, outdated_logs_recreate_no_znode,
    replaced_znode_gets_no_undo_command, undo_refuses_bad_ranges_and_missing_permissions,
    undone_deletion_keeps_versions_and_counters, versions_beyond_a_limit_are_named,
};
use writers::writer_of_large_temporary_values_is_in_the_table;

pub(crate) fn tests() -> Vec<TestCase> {
    let mut tests = test_cases![
        apache_opens_every_earlier_state,
        subtree_is_restored_into_a_running_server,
        protected_queue_keeps_its_order,
        restored_files_are_private,
        clients_reconnect_after_ensemble_restore,
        logs_from_a_diverged_history_are_detected,
        usage_errors_are_explained,
        running_clients_expire_after_restore,
        members_agree_if_only_some_end_sessions,
        apache_members_agree_if_only_some_end_sessions,
        recovery_ends_sessions_on_every_member,
        recovery_ends_sessions_on_apache_members,
        standalone_recovery_keeps_sessions_only_on_request,
        repeated_deletion_is_attributed_and_undone,
        undone_deletion_keeps_versions_and_counters,
        bad_deployment_is_reverted_except_for_a_fix,
        versions_beyond_a_limit_are_named,
        undo_refuses_bad_ranges_and_missing_permissions,
        outdated_logs_recreate_no_znode,
        low_version_of_a_recreated_znode_is_named,
        replaced_znode_gets_no_undo_command,
        random_undos_keep_unselected_changes,
        writer_of_large_temporary_values_is_in_the_table,
        ephemeral_znodes_get_no_undo_advice,
        only_a_restore_into_a_server_is_limited_to_half_the_memory,
        purged_deletion_is_undone_with_a_backup,
        undo_refuses_another_history,
        undo_warns_of_an_applications_values,
    ];
    let on_network = test_cases![undo_works_through_a_lagging_follower];
    tests.extend(suite::with_setup(
        faults::namespaces::reexec_in_namespaces,
        on_network,
    ));
    tests
}

/// Configures a server that expires no sessions or znodes during a test.
fn server_setup(kind: ServerKind, work_dir: &Path) -> ServerSetup {
    ServerSetup::new(kind, work_dir)
        .with_config("minSessionTimeout", "1000")
        .with_config("maxSessionTimeout", "600000")
        .with_config("snapCount", "700")
        .with_config("preAllocSize", "64")
        .with_config("autopurge.purgeInterval", "0")
        .with_property("zookeeper.extendedTypesEnabled", "true")
        .with_property("zookeeper.skipACL", "yes")
        .with_property("zookeeper.forceSync", "no")
        .with_property("znode.container.checkIntervalMs", "600000")
        .with_env_var("TZ", "UTC")
}

fn apache_opens_every_earlier_state() -> Result<(), SkipReason> {
    cache::reference_class_path()?;
    let home = tempfile::tempdir().expect("create a temporary directory");
    let source = server_setup(ServerKind::under_test(), &home.path().join("source"));
    let server = source.start()?;
    load::run(server.address(), 3000);
    let last = server.last_zxid();
    // The server keeps running, because its directory is only read.
    let txns = txnlog::read(&source.snapshot_dir(), 0, last).txns;
    assert!(txns.len() > 2500, "{} transactions", txns.len());

    let mut random = faults::seeded_rng();
    let zxids: Vec<i64> = txns.keys().copied().collect();
    let data_dir = source.config_value("dataDir").expect("dataDir is set");
    let rounds = suite::count_from_env("OX_RESTORES", 6);
    for round in 0..rounds {
        let zxid = zxids[random.random_range(0..zxids.len())];
        let mut model = StateModel::new();
        txns.range(..=zxid)
            .for_each(|(_, txn)| model.apply_txn(txn));

        let restored = home.path().join(format!("restored-{round}"));
        let at = format!("{zxid:#x}");
        let to = restored.to_str().expect("the path is valid UTF-8");
        expect_success(&[
            "restore",
            data_dir,
            "--at",
            &at,
            "--to",
            to,
            "--end-sessions=false",
        ]);
        let opened = server_setup(
            ServerKind::reference(),
            &home.path().join(format!("apache-{round}")),
        );
        let opened = opened.with_config("dataDir", to).start()?;
        assert_matches_model(&opened, &model, zxid);
        opened.kill();
        print_line(format!("   {at}: {} znodes", model.nodes().len()));
        fs::remove_dir_all(&restored).expect("remove the directory");
    }
    server.kill();
    Ok(())
}

/// Asserts that a server's state equals the model.
#[track_caller]
fn assert_matches_model(server: &Server, model: &StateModel, zxid: i64) {
    let what = format!("after {zxid:#x}");
    assert_eq!(server.last_zxid(), zxid, "{what}");
    let found = read_session_dump(server);
    let sessions: Vec<i64> = found.sessions.into_keys().collect();
    assert_eq!(sessions, model.session_ids(), "{what}: sessions");
    let log = server.read_log();
    assert!(!log.contains("Digests are not matching"), "{what}:\n{log}");
    let mut client = Client::connect(server.address());
    let mut nodes = tree::read(&mut client);
    client.close();
    nodes.retain(|path, _| !path.starts_with("/zookeeper"));
    tree::assert_trees_equal(&what, &nodes, &model.nodes());
}

/// The data and the ACL of a znode.
type ZnodeContent = (Option<Vec<u8>>, Vec<(i32, String, String)>);

/// Returns the data and ACLs of the subtree at `/app`. Stats are omitted because recreating a znode
/// changes them.
fn read_app_subtree(server: &Server) -> BTreeMap<String, ZnodeContent> {
    let mut client = Client::connect(server.address());
    let nodes = tree::read(&mut client);
    client.close();
    let below = nodes
        .into_iter()
        .filter(|(path, _)| path.starts_with("/app"));
    below
        .map(|(path, ZnodeState { data, acl, .. })| (path, (data, acl)))
        .collect()
}

/// Restores an ensemble as `docs/operating/backup.md` describes. A client that has seen later
/// transactions must be able to reconnect.
fn clients_reconnect_after_ensemble_restore() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let plan = EnsembleBuilder::with_voters(&[ServerKind::under_test(); 3]);
    let mut ensemble = plan.write_configs(&home.path().join("ensemble"));
    ensemble.start_all()?;
    let leader = ensemble.wait_for_leader();
    let mut client = Client::connect(ensemble.client_address(leader));
    client.create("/kept", b"", 0);
    let then = format!(
        "{:#x}",
        ensemble.last_zxid(leader).expect("the server is serving")
    );
    client.create("/later", b"", 0);
    client.close();
    let seen = ensemble.wait_for_same_zxid();
    ensemble.stop_all();
    let restored = home.path().join("restored");
    let (from, to) = (ensemble.data_dir(leader), restored.display().to_string());
    let from = from.display().to_string();
    expect_success(&["restore", &from, "--at", &then, "--to", &to]);
    expect_exit(&["export", &to, "/"], 0, &["\n/kept\n"]);
    for sid in ensemble.server_ids() {
        let data = ensemble.data_dir(sid);
        fs::remove_dir_all(&data).expect("remove the directory");
        fs::create_dir(&data).expect("create the directory");
        for file in fs::read_dir(restored.join("version-2")).expect("list the directory") {
            let file = file.expect("a directory entry");
            fs::copy(file.path(), data.join(file.file_name())).expect("copy the file");
        }
    }
    ensemble.start_all()?;
    let hello = connect_request(0, &[0; 16], 30_000, seen);
    let address = ensemble.client_address(ensemble.wait_for_leader());
    let client = Client::connect_with_request(address, &hello, Duration::from_secs(10));
    client
        .expect("a client with a later zxid can reconnect")
        .close();
    let tree = ensemble.assert_members_consistent();
    assert!(tree.contains_key("/kept") && !tree.contains_key("/later"));
    Ok(())
}

fn subtree_is_restored_into_a_running_server() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let setup = server_setup(ServerKind::under_test(), home.path());
    let server = setup.start()?;
    let mut client = Client::connect(server.address());
    for (path, data) in [
        ("/app", "top"),
        ("/app/a", "1"),
        ("/app/a/b", "2"),
        ("/app/c", "3"),
    ] {
        client.create(path, data.as_bytes(), 0);
    }
    let (before, then) = (
        read_app_subtree(&server),
        format!("{:#x}", server.last_zxid()),
    );
    let set = |path: &str, data: &[u8]| set_data_body(path, data, -1);
    client.call_expecting_success(op::SET_DATA, &set("/app/c", b"changed"));
    client.delete("/app/a/b");
    client.call_expecting_success(op::DELETE, &version_body("/app/a", -1));
    client.create("/app/new", b"", 0);
    client.create("/app/new/lock", b"", 1);
    client.create("/app/newer", b"", 0);
    client.set_acl("/app", &[(1, "world", "anyone")]);

    let data_dir = setup.config_value("dataDir").expect("dataDir is set");
    let address = server.address().to_string();
    let command = [
        "restore", data_dir, "--at", &then, "--path", "/app", "--into", &address,
    ];
    let changed = read_app_subtree(&server);
    let shown = expect_success(&command);
    assert_eq!(
        read_app_subtree(&server),
        changed,
        "nothing may change without --yes"
    );
    for line in [
        "create /app/a \"1\"\n",
        "create /app/a/b \"2\"\n",
        "set    /app/c \"3\", currently \"changed\"\n",
        "delete /app/newer\n",
        "setAcl /app world:anyone:cdrwa\n",
        "# /app/new is kept because",
        "Nothing was changed",
    ] {
        assert!(shown.contains(line), "{line} is not in:\n{shown}");
    }
    let done = expect_success(&[&command[..], &["--yes"]].concat());
    assert!(
        done.contains("Applied 5 changes in 2 transactions"),
        "{done}"
    );
    client.close();
    let mut expected = before;
    expected.insert("/app/new".into(), changed["/app/new"].clone());
    assert_eq!(read_app_subtree(&server), expected);

    let config = home.path().join("zoo.cfg").display().to_string();
    let reported = run_oxkeeper(&["history", &config, "/app/c"]);
    assert!(reported.status.success(), "{reported:?}");
    let reported = &reported.stdout;
    let lines: Vec<&str> = reported.lines().collect();
    assert_eq!(lines.len(), 3, "{reported}");
    assert!(lines[0].contains("created \"3\", version 0"), "{reported}");
    assert!(
        lines[2].contains("set to \"3\", version 2; previously \"changed\", version 1"),
        "{reported}"
    );
    server.kill();
    Ok(())
}

/// Checks that a partly consumed queue protected by a digest ACL can be restored and imported after
/// it is deleted.
fn protected_queue_keeps_its_order() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let file = |name: &str| home.path().join(name).display().to_string();
    let setup = ServerSetup::new(ServerKind::under_test(), home.path());
    let server = setup.start()?;
    let mut client = Client::connect(server.address());
    client.authenticate("ann:secret");
    client.create("/q", b"", 0);
    client.set_acl("/q", &[(31, "auth", "")]);
    let delete = |client: &mut Client, paths: &[String]| {
        for path in paths {
            client.delete(path);
        }
    };
    let mut paths: Vec<_> = (0..6)
        .map(|_| client.create("/q/n-", b"", SEQUENTIAL))
        .collect();
    delete(&mut client, &paths[..4]);
    let then = format!("{:#x}", server.last_zxid());
    let (address, auth, export) = (server.address().to_string(), file("auth"), file("export"));
    fs::write(&auth, "ann:secret\n").expect("write the file");
    let with_auth = ["--digest-auth-file", &auth];
    let exported =
        run_oxkeeper(&[&["export", &address, "/q", "--to", &export], &with_auth[..]].concat());
    assert!(exported.status.success(), "{exported:?}");

    let data = setup.config_value("dataDir").expect("dataDir is set");
    let restore = [
        "restore", data, "--at", &then, "--path", "/q", "--into", &address, "--yes",
    ];
    paths.push("/q".to_owned());
    for command in [&restore[..], &["import", &export, &address, "--yes"]] {
        delete(&mut client, &paths[4..]);
        let refused = expect_failure(command);
        assert!(refused.contains("--digest-auth-file"), "{refused}");
        let command = [command, &with_auth].concat();
        let done = expect_success(&command);
        assert!(done.contains("/q sequence counter from 2 to 6"), "{done}");
        assert!(expect_success(&command).contains("No changes are needed"));
        let next = client.create("/q/n-", b"", SEQUENTIAL);
        assert_eq!(next, "/q/n-0000000006");
        delete(&mut client, &[next]);
    }
    fs::write(&auth, "\nsecret\n").expect("write the file");
    let refused = expect_failure(&[&restore[..], &with_auth].concat());
    assert!(
        refused.contains("auth:2: expected user:password"),
        "{refused}"
    );
    assert!(!refused.contains("secret"), "{refused}");
    Ok(())
}

fn restored_files_are_private() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let setup = server_setup(ServerKind::under_test(), &home.path().join("source"));
    let server = setup.start()?;
    Client::connect(server.address()).create("/a", b"", 0);
    let (data, new) = (
        setup.config_value("dataDir").expect("dataDir is set"),
        home.path().join("new"),
    );
    expect_success(&[
        "restore",
        data,
        "--at",
        "0x2",
        "--to",
        &new.display().to_string(),
    ]);
    for (name, mode) in [
        (".", 0o700),
        ("version-2", 0o700),
        ("version-2/snapshot.40000002", 0o600),
    ] {
        let found = fs::metadata(new.join(name)).expect("read the file metadata");
        assert_eq!(found.permissions().mode() & 0o777, mode, "{name}");
    }
    Ok(())
}

/// Checks that a restore rejects a transaction log from a diverged copy of the data directory, even
/// though its zxids are contiguous with the other logs.
fn logs_from_a_diverged_history_are_detected() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let dir = |name: &str| home.path().join(name).join("data/version-2");
    let run = |name: &str, path: &str| -> Result<i64, SkipReason> {
        let server = ServerSetup::new(ServerKind::under_test(), &home.path().join(name)).start()?;
        let mut client = Client::connect(server.address());
        client.create(path, b"", 0);
        client.close();
        let last = server.last_zxid();
        server.terminate();
        Ok(last)
    };
    run("one", "/both")?;
    fs::create_dir_all(dir("other")).expect("create the directory");
    for file in fs::read_dir(dir("one")).expect("list the directory") {
        let file = file.expect("a directory entry");
        fs::copy(file.path(), dir("other").join(file.file_name())).expect("copy the file");
    }
    let apart = run("one", "/one")?;
    assert_eq!(run("other", "/other")?, apart);
    let last = run("other", "/later")?;
    let log = format!("log.{:x}", apart + 1);
    fs::copy(dir("other").join(&log), dir("one").join(&log)).expect("copy the file");

    let data = home.path().join("one/data").display().to_string();
    let to = home.path().join("new").display().to_string();
    let refused = expect_failure(&["restore", &data, "--at", &format!("{last:#x}"), "--to", &to]);
    assert!(
        refused.contains("in the transaction log. Nothing was restored"),
        "{refused}"
    );
    assert!(
        !Path::new(&to).exists(),
        "a failed command must leave no files"
    );
    let (_, proven) = refused.split_once("--at ").expect("another state is named");
    let proven = proven.split('.').next().expect("a zxid");
    expect_success(&["restore", &data, "--at", proven, "--to", &to]);
    expect_exit(&["export", &to, "/"], 0, &["\n/one\n"]);

    for (source, code) in [(&data, 3), (&to, 0)] {
        let file = format!("{to}{code}.tar");
        expect_exit(&["backup", source, &file], code, &[]);
        let restored = format!("{file}.restored");
        let next = format!("{file}.next");
        let intact = format!(r#""intact":{}"#, code == 0);
        for (command, text) in [
            (&["backup", "verify", &file][..], " znodes."),
            (&["backup", "verify", &file, "--json"], &intact),
            (&["restore", &file, "--to", &restored], "Restored to"),
        ] {
            let output = expect_exit(command, code, &[text]);
            assert_eq!(output.contains("digest mismatch"), code == 3, "{output}");
        }
        expect_exit(&["export", &restored, "/"], 0, &["\n/one\n"]);
        // The digest of a wrong tree matches no transaction of the source.
        let since = ["backup", source, &next, "--since", &file];
        expect_exit(&since, i32::from(code != 0), &[]);
    }
    Ok(())
}

fn usage_errors_are_explained() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let logs = home.path().join("logs").display().to_string();
    let setup =
        server_setup(ServerKind::under_test(), home.path()).with_config("dataLogDir", &logs);
    let server = setup.start()?;
    let mut client = Client::connect(server.address());
    client.create("/a", b"", 0);
    client.close();
    let last = server.last_zxid();
    let data = setup.config_value("dataDir").expect("dataDir is set");
    let new = home.path().join("new").display().to_string();
    let home = home.path().to_str().expect("the path is valid UTF-8");
    let last = format!("{last:#x}");
    let separate = ["--data-log-dir", &logs, "--to", &new, "--at"];
    let with_logs =
        |rest: &[&str]| expect_failure(&[&["restore", data], &separate[..], rest].concat());
    let asked = [
        (
            expect_failure(&["restore", home, "--at", "0x1", "--to", &new]),
            "check dataDir in zoo.cfg",
        ),
        (
            expect_failure(&["restore", data, "--at", &last, "--to", &new]),
            "--data-log-dir",
        ),
        (expect_failure(&["history", data, "/a"]), "--data-log-dir"),
        (
            expect_failure(&["history", data, "a/"]),
            "such as /app/config",
        ),
        (with_logs(&["2999-01-01T00:00Z"]), "in the future"),
        (with_logs(&["1700000000"]), "--at 2023-11-14T22:13:20.000Z"),
        (
            with_logs(&["1700000000000"]),
            "--at 2023-11-14T22:13:20.000Z",
        ),
        (with_logs(&["1999-01-01T00:00Z"]), "the restore time 1999"),
        (with_logs(&["0xffff"]), "the last transaction is"),
        (with_logs(&["0x1", "--path", "/a"]), "did not exist"),
        (
            expect_failure(&[
                "restore",
                data,
                "--data-log-dir",
                &logs,
                "--at",
                &last,
                "--to",
                data,
            ]),
            "inside the source directory",
        ),
    ];
    for (printed, expected) in asked {
        assert!(
            printed.contains(expected),
            "{expected:?} is not in {printed:?}"
        );
    }
    assert!(
        !Path::new(&new).exists(),
        "a failed command must leave no files"
    );
    server.kill();
    Ok(())
}
