//! Tests `oxkeeper export` and `oxkeeper import`, which convert between a subtree and a text file.

mod counter_limits;
mod inputs;

use std::fs;
use std::path::Path;

use compat_tests::programs::{
    expect_failure, expect_success_with_stderr, oxkeeper_command, run_oxkeeper,
};
use compat_tests::server::{Server, ServerKind, ServerSetup};
use compat_tests::suite::{SkipReason, TestCase};
use compat_tests::test_cases;
use compat_tests::tree::{self, ZnodeState};
use compat_tests::wire::{
    AclEntry, Client, EPHEMERAL_SEQUENTIAL, OPEN_ACL, create_body_with_acl, create_request_body, op,
};

pub(crate) fn tests() -> Vec<TestCase> {
    let mut tests = test_cases![
        subtree_round_trips_between_apache_and_oxkeeper,
        directory_export_matches_live_export,
        many_and_large_znodes_round_trip,
        sequence_counters_survive_or_are_reported,
        json_summary_is_separate_from_the_export,
        invalid_input_changes_nothing,
    ];
    tests.extend(counter_limits::tests());
    tests.extend(inputs::tests());
    tests
}

fn start(kind: ServerKind, work_dir: &Path) -> Result<Server, SkipReason> {
    server_setup(kind, work_dir).start()
}

fn server_setup(kind: ServerKind, work_dir: &Path) -> ServerSetup {
    ServerSetup::new(kind, work_dir)
        .with_property("zookeeper.extendedTypesEnabled", "true")
        .with_property("zookeeper.forceSync", "no")
        .with_property("znode.container.checkIntervalMs", "600000")
}

/// Creates znodes whose names and data need escaping.
fn create_test_znodes(server: &Server) {
    let mut client = Client::connect(server.address());
    for (path, data) in [
        ("/app", &b""[..]),
        ("/app/a b\u{fc}\\ ", b"no line end"),
        ("/app/a", b"trailing \r\n\n\tlines\n"),
        ("/app/a/b", &[0xff, 0, 1]),
        ("/app/a-b", "\u{feff}# \u{1b}[2J \u{2028}".as_bytes()),
        ("/other", b"elsewhere"),
    ] {
        client.create(path, data, 0);
    }
    client.call_expecting_success(
        op::CREATE,
        &create_body_with_acl("/app/null", None, OPEN_ACL, 0),
    );
    let list: &[AclEntry<'_>] = &[(1, "world", "anyone"), (31, "ip", "127.0.0.1")];
    client.set_acl("/app/a", list);
    client.close();
}

/// Returns the znodes whose path contains `/app`, with their data and ACLs.
fn read_app_znodes(server: &Server) -> Vec<(String, ZnodeState)> {
    let mut client = Client::connect(server.address());
    let nodes = tree::read(&mut client);
    client.close();
    let app = nodes.into_iter().filter(|(path, _)| path.contains("/app"));
    app.collect()
}

#[track_caller]
fn assert_znodes_equal(
    left: &[(String, ZnodeState)],
    right: &[(String, ZnodeState)],
    prefix: &str,
) {
    let strip = |nodes: &[(String, ZnodeState)], prefix: &str| -> Vec<_> {
        let each = nodes.iter().map(|(path, node)| {
            let path = path
                .strip_prefix(prefix)
                .expect("the path has the prefix")
                .to_owned();
            (path, node.data.clone(), node.acl.clone())
        });
        each.collect()
    };
    assert_eq!(strip(left, ""), strip(right, prefix));
}

fn subtree_round_trips_between_apache_and_oxkeeper() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let apache = start(ServerKind::reference(), &home.path().join("apache"))?;
    let ours = start(ServerKind::under_test(), &home.path().join("ours"))?;
    create_test_znodes(&apache);
    let mut owner = Client::connect(apache.address());
    owner.create("/app/lock", b"", 1);
    let (from, to) = (apache.address().to_string(), ours.address().to_string());
    let (text, printed) = expect_success_with_stderr(&["export", &from, "/app"]);
    assert!(printed.contains("skipped 1 ephemeral znode,"), "{printed}");
    owner.close();

    // Use Windows text file conventions.
    let file = home.path().join("app.txt");
    fs::write(&file, format!("\u{feff}{}", text.replace('\n', "\r\n"))).expect("write the file");
    let file = file.to_str().expect("the path is valid UTF-8");
    let (shown, _) = expect_success_with_stderr(&["import", file, &to]);
    assert!(
        shown.contains("Planned 7 changes in 2 transactions."),
        "{shown}"
    );
    assert_eq!(
        read_app_znodes(&ours),
        [],
        "nothing may change without --yes"
    );
    let (done, _) = expect_success_with_stderr(&["import", file, &to, "--yes"]);
    assert!(done.contains("Applied 7 changes"), "{done}");
    assert_znodes_equal(&read_app_znodes(&apache), &read_app_znodes(&ours), "");
    assert_eq!(expect_success_with_stderr(&["export", &to, "/app"]).0, text);

    // Import under another path of the first server, and then import a modified file.
    expect_success_with_stderr(&["import", file, &from, "--under", "/copy/of", "--yes"]);
    let copied = read_app_znodes(&apache);
    let (copy, app): (Vec<_>, Vec<_>) = copied
        .into_iter()
        .partition(|(path, _)| path.starts_with("/copy"));
    assert_znodes_equal(&app, &copy, "/copy/of");
    let changed = text.replace("no line end", "another text");
    fs::write(file, changed.replace("/app/null\nnull\n", "/app/new\n")).expect("write the file");
    let (done, _) = expect_success_with_stderr(&["import", file, &from, "--yes"]);
    for line in [
        "set    /app/a bü\\\\  \"another text\", currently \"no line end\"\n",
        "create /app/new \"\"\n",
        "delete /app/null\n",
        "Applied 3 changes in 1 transaction.",
    ] {
        assert!(done.contains(line), "{line} is not in:\n{done}");
    }
    let (again, _) = expect_success_with_stderr(&["import", file, &from]);
    assert_eq!(again, "No changes are needed.\n");
    apache.kill();
    ours.kill();
    Ok(())
}

fn directory_export_matches_live_export() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let setup = server_setup(ServerKind::under_test(), home.path());
    let server = setup.start()?;
    create_test_znodes(&server);
    let address = server.address().to_string();
    let (text, _) = expect_success_with_stderr(&["export", &address, "/app"]);
    let data = setup.config_value("dataDir").expect("dataDir is set");
    assert_eq!(
        expect_success_with_stderr(&["export", data, "/app"]),
        (text, String::new())
    );

    // These znode types are visible only in the data directory.
    let mut client = Client::connect(server.address());
    let fields = create_request_body("/app/c", b"", 4);
    client.call_expecting_success(op::CREATE_CONTAINER, &fields);
    client.call_expecting_success(
        op::CREATE_TTL,
        &create_request_body("/app/t", b"", 5).write_long(90_000_000),
    );
    client.close();
    let file = home.path().join("app.txt").display().to_string();
    expect_success_with_stderr(&["export", data, "/app", "--to", &file]);
    let text = fs::read_to_string(&file).expect("read the file");
    assert!(text.contains("/app/c\ncontainer\n") && text.contains("/app/t\nttl 90000000\n"));
    expect_success_with_stderr(&["import", &file, &address, "--under", "/copy", "--yes"]);
    let (copy, _) = expect_success_with_stderr(&["export", data, "/copy/app", "--to", &file]);
    assert_eq!(copy, "");
    let copy = fs::read_to_string(&file).expect("read the file");
    assert_eq!(copy.replace("/copy", ""), text);
    server.kill();
    Ok(())
}

fn many_and_large_znodes_round_trip() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let server = start(ServerKind::under_test(), home.path())?;
    let mut client = Client::connect(server.address());
    client.create("/app", b"", 0);
    for dir in 0..10 {
        client.create(&format!("/app/{dir}"), b"", 0);
        for name in 0..200 {
            client.create(&format!("/app/{dir}/{name}"), b"x", 0);
        }
        let large: Vec<u8> = (0..1_000_000_u32).map(|n| (n % 251) as u8).collect();
        client.create(&format!("/app/{dir}/large"), &large, 0);
    }
    client.close();
    let before = read_app_znodes(&server);
    let address = server.address().to_string();
    let file = home.path().join("app.txt").display().to_string();
    expect_success_with_stderr(&["export", &address, "/app", "--to", &file]);
    let (done, _) =
        expect_success_with_stderr(&["import", &file, &address, "--under", "/copy", "--yes"]);
    assert!(done.contains("Applied 2022 changes in "), "{done}");
    let after = read_app_znodes(&server);
    let copy: Vec<_> = after
        .into_iter()
        .filter(|(path, _)| path.starts_with("/copy"))
        .collect();
    assert_znodes_equal(&before, &copy, "/copy");
    // With --yes, the import completes even if stdout is closed.
    let (reader, writer) = std::io::pipe().expect("a pipe");
    drop(reader);
    let unread = oxkeeper_command(&["import", &file, &address, "--under", "/unread", "--yes"])
        .stdout(writer)
        .status();
    assert!(unread.expect("run the binary").success());
    let (left, _) = expect_success_with_stderr(&["import", &file, &address, "--under", "/unread"]);
    assert!(left.contains("No changes are needed"), "{left}");
    server.kill();
    Ok(())
}

fn sequence_counters_survive_or_are_reported() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let setup = server_setup(ServerKind::under_test(), home.path());
    let server = setup.start()?;
    let mut client = Client::connect(server.address());
    client.create("/app", b"", 0);
    for _ in 0..20 {
        client.create("/app/n-", b"", EPHEMERAL_SEQUENTIAL);
    }
    client.close();
    let address = server.address().to_string();
    let (text, _) = expect_success_with_stderr(&["export", &address, "/app"]);
    let data = setup.config_value("dataDir").expect("dataDir is set");
    assert_eq!(
        expect_success_with_stderr(&["export", data, "/app"]).0,
        text
    );

    let file = home.path().join("app.txt").display().to_string();
    let version_1 = "oxkeeper export 1\n\n/app\n\nend\n".to_owned();
    let far = text.replace("sequence 20", "sequence 20000000");
    let locked = text.replace("sequence 20", "sequence 20\nacl world:anyone:cr");
    let container = "oxkeeper export 2\n\n/lock\ncontainer\nsequence 9\n\nend\n";
    let large = text.replace("sequence 20", "sequence 1000000");
    for (text, line, is_printed) in [
        (container, "sequence counter", false),
        (
            &large,
            "MB to each member's transaction log. oxkeeper copy",
            true,
        ),
    ] {
        fs::write(&file, text).expect("write the file");
        let (plan, _) = expect_success_with_stderr(&["import", &file, &address]);
        assert_eq!(plan.contains(line), is_printed, "{plan}");
    }
    let restricted = text.replace("sequence 20", "sequence 20\nacl world:anyone:ra");
    fs::write(&file, restricted).expect("write the file");
    run_oxkeeper(&["import", &file, &address, "--under", "/relaxed", "--yes"]);
    for (under, text, code, warning, next) in [
        ("/relaxed", &text, 0, "", 20),
        ("/new", &text, 0, "", 20),
        ("/far", &far, 3, "/far/app from 0 to 20000000", 0),
        ("/locked", &locked, 3, "create and delete permissions", 0),
        ("/old", &version_1, 0, "has no sequence counters", 0),
    ] {
        fs::write(&file, text).expect("write the file");
        let output = run_oxkeeper(&["import", &file, &address, "--under", under, "--yes"]);
        let printed = &output.stderr;
        assert_eq!(output.code(), Some(code), "{under}: {printed}");
        assert!(printed.contains(warning), "{under}: {printed}");
        assert_eq!(printed.is_empty(), warning.is_empty(), "{under}: {printed}");
        let prefix = format!("{under}/app/n-");
        let created = Client::connect(server.address()).create(&prefix, b"", EPHEMERAL_SEQUENTIAL);
        assert_eq!(created, format!("{prefix}{next:010}"));
    }
    // A new export replaces one in the old format.
    expect_success_with_stderr(&["export", &address, "/app", "--to", &file]);
    assert_eq!(fs::read_to_string(&file).expect("read the file"), text);
    server.kill();
    Ok(())
}

fn json_summary_is_separate_from_the_export() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let server = start(ServerKind::under_test(), home.path())?;
    let mut client = Client::connect(server.address());
    client.create("/app", b"", 0);
    client.create("/app/lock", b"", 1);
    let address = server.address().to_string();
    let file = home.path().join("app.txt").display().to_string();
    let (summary, errors) =
        expect_success_with_stderr(&["export", &address, "/app", "--json", "--to", &file]);
    let (text, streamed_summary) =
        expect_success_with_stderr(&["export", &address, "/app", "--json"]);
    assert_eq!(errors, "");
    assert_eq!(fs::read_to_string(&file).expect("read the file"), text);
    for (summary, file) in [(summary, Some(&file)), (streamed_summary, None)] {
        let summary: serde_json::Value = serde_json::from_str(&summary).expect("JSON");
        let expected = serde_json::json!({
            "path": "/app", "file": file, "znodes": 1, "skipped_ephemerals": 1,
            "skipped_reserved": 0, "skipped_deleted": 0, "types_preserved": false, "warnings": [],
        });
        assert_eq!(summary, expected);
    }
    server.kill();
    Ok(())
}

fn invalid_input_changes_nothing() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let server = start(ServerKind::under_test(), &home.path().join("server"))?;
    create_test_znodes(&server);
    let before = read_app_znodes(&server);
    let address = server.address().to_string();
    let file = home.path().join("app.txt").display().to_string();
    let (text, _) = expect_success_with_stderr(&["export", &address, "/app"]);
    let import = |text: &str| {
        fs::write(&file, text).expect("write the file");
        expect_failure(&["import", &file, &address, "--yes"])
    };
    let cut = text.replace("/app/a-b\n", "/app/a-b\nstray\n");
    let quota = text.replace("/app", "/zookeeper");
    let list: &[AclEntry<'_>] = &[(31, "digest", "bob:hash"), (1, "world", "anyone")];
    let mut client = Client::connect(server.address());
    client.set_acl("/other", list);
    client.close();
    let zoo = home.path().join("server/zoo.cfg").display().to_string();
    let missing = home.path().join("missing.txt").display().to_string();
    for (printed, expected) in [
        (import(&cut), "\"stray\" is neither a path nor"),
        (import("tickTime=2000\n"), "line 1: not an export file"),
        (import(&quota), "reserved for the servers"),
        (
            expect_failure(&["export", &address, "/none"]),
            "/none does not exist",
        ),
        (
            expect_failure(&["export", &address, "/zookeeper"]),
            "reserved for the servers",
        ),
        (
            expect_failure(&["export", "nowhere", "/app"]),
            "nowhere does not exist, and is not a host:port",
        ),
        (
            expect_failure(&["export", &address, "/other"]),
            "masks digest ACL hashes",
        ),
        (
            expect_failure(&["export", &address, "/app", "--to", &zoo]),
            "of a different type",
        ),
        (expect_failure(&["import", &missing, &address]), &missing),
    ] {
        assert!(
            printed.contains(expected),
            "{expected:?} is not in {printed:?}"
        );
    }
    assert_eq!(read_app_znodes(&server), before);
    server.kill();
    Ok(())
}
