//! Tests that Apache ZooKeeper loads data directories written by Oxkeeper, and vice versa.
//!
//! For each snapshot format (plain, gz, snappy) and each kind of stop (clean shutdown, SIGKILL
//! under load), a varied tree is written and both servers load copies of the directory. They must
//! find the same last zxid, digest, znodes with data, stat and ACL, sessions, timeouts and
//! ephemerals. Apache loads the full directory, then only the newest snapshot, then only the oldest
//! (replaying the entire log and checking each transaction's digest). Finally Apache writes, and
//! Oxkeeper loads the result.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use compat_tests::cache;
use compat_tests::ensemble::wait_for;
use compat_tests::load::{WriteLoad, assert_all_writes_present};
use compat_tests::server::{Server, ServerKind, ServerSetup};
use compat_tests::state::{logged_digest, read_session_dump};
use compat_tests::suite::{SkipReason, TestCase, print_line};
use compat_tests::test_cases;
use compat_tests::tree::{self, ZnodeState};
use compat_tests::wire::{
    AclEntry, CONTAINER, Client, JuteReader, OPEN_ACL, PERSISTENT_WITH_TTL, SEQUENTIAL,
    create_body_with_acl, create_request_body, create_ttl_body, multi_body, op, path_body, request,
    set_acl_body, set_data_body, version_body,
};

pub(crate) fn tests() -> Vec<TestCase> {
    test_cases![
        "plain_after_a_clean_stop" => check_data_dir_round_trip("CHECKED", StopMode::Clean),
        "plain_after_kill_9_under_load" => check_data_dir_round_trip("CHECKED", StopMode::Kill),
        "gz_after_a_clean_stop" => check_data_dir_round_trip("gz", StopMode::Clean),
        "gz_after_kill_9_under_load" => check_data_dir_round_trip("gz", StopMode::Kill),
        "snappy_after_a_clean_stop" => check_data_dir_round_trip("snappy", StopMode::Clean),
        "snappy_after_kill_9_under_load" => check_data_dir_round_trip("snappy", StopMode::Kill),
    ]
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum StopMode {
    Clean,
    Kill,
}

/// The timeouts of the two sessions that stay open after the test data is written.
const SESSION_TIMEOUTS_MS: [i32; 2] = [40_000, 123_456];

/// The observable state of a server immediately after it has loaded its data directory.
#[derive(Debug, PartialEq, Eq)]
struct LoadedState {
    last_zxid: i64,
    digest: i64,
    sessions: BTreeSet<i64>,
    ephemerals: BTreeMap<i64, BTreeSet<String>>,
    nodes: BTreeMap<String, ZnodeState>,
}

fn check_data_dir_round_trip(compression: &str, stop_mode: StopMode) -> Result<(), SkipReason> {
    cache::reference_class_path()?;
    let home = tempfile::tempdir().expect("create a temporary directory");
    let setup = apply_test_settings(ServerSetup::new(
        ServerKind::under_test(),
        &home.path().join("ours"),
    ))
    .with_property("zookeeper.snapshot.compression.method", compression);

    // Oxkeeper writes the data.
    let server = setup.start()?;
    let sessions = write_varied_tree(&server);
    let load = WriteLoad::start(server.address(), 0, 3);
    wait_for("several snapshots under load", || {
        (load.acknowledged_count() > 300 && list_snapshots(&setup).len() > 1).then_some(())
    });
    let before = match stop_mode {
        StopMode::Kill => {
            server.kill();
            load.join_writers();
            None
        }
        StopMode::Clean => {
            // After a clean shutdown, every acknowledged write must be present.
            server.terminate();
            let written = load.join_writers();
            Some(written)
        }
    };
    let ours_only = copy_server_setup(&setup, &home.path().join("oxkeeper copy")).start()?;
    let ours = read_server_state(&ours_only);
    if let Some(written) = before {
        let mut client = Client::connect(ours_only.address());
        assert_all_writes_present(&mut client, &written);
        client.close();
    }
    ours_only.kill();
    let forms = list_snapshots(&setup);
    assert!(forms.len() > 1, "expected several snapshots: {forms:?}");
    let extension = match compression {
        "gz" => Some("gz"),
        "snappy" => Some("snappy"),
        _ => None,
    };
    let newest = forms.last().expect("there are several");
    let found = newest
        .extension()
        .filter(|_| extension.is_some())
        .and_then(|text| text.to_str());
    assert_eq!(found, extension, "form of {}", newest.display());

    // Apache reads them.
    let theirs = apply_test_settings(ServerSetup::new(
        ServerKind::reference(),
        &home.path().join("theirs"),
    ))
    .with_config(
        "dataDir",
        setup.config_value("dataDir").expect("dataDir is set"),
    );
    for kept in [None, forms.last(), forms.first()] {
        let what = kept.map_or_else(|| "all".into(), |kept| kept.display().to_string());
        let setup = copy_server_setup(
            &theirs,
            &home.path().join(format!("theirs {}", dir_name(&what))),
        );
        if let Some(kept) = kept {
            for path in list_snapshots(&setup)
                .iter()
                .filter(|path| path.file_name() != kept.file_name())
            {
                fs::remove_file(path).expect("remove the file");
            }
        }
        let server = setup.start()?;
        assert_states_equal(
            &format!("Apache on {what}"),
            &read_server_state(&server),
            &ours,
        );
        let log = server.read_log();
        assert!(
            !log.contains("Digests are not matching"),
            "Apache on {what}:\n{log}"
        );
        assert!(
            !log.contains("problem reading snap file"),
            "Apache on {what}:\n{log}"
        );
        let timeouts = timeouts_in_snapshot(&setup, ours.last_zxid);
        for (session, timeout) in sessions.iter().zip(SESSION_TIMEOUTS_MS) {
            assert_eq!(
                timeouts.get(session),
                Some(&timeout),
                "timeout of {session:#x}"
            );
        }
        assert_eq!(
            timeouts.keys().copied().collect::<BTreeSet<_>>(),
            ours.sessions
        );
        server.kill();
    }

    // Apache writes, and Oxkeeper reads it.
    let theirs = copy_server_setup(&theirs, &home.path().join("theirs, written"));
    let server = theirs.start()?;
    let mut client = Client::connect(server.address());
    client.create("/from-java", b"written by Apache", 0);
    client.set_data("/", b"again");
    client.create("/from-java/child-", b"", 2);
    client.close();
    server.kill();
    let expected =
        read_server_state(&copy_server_setup(&theirs, &home.path().join("theirs again")).start()?);
    let back = apply_test_settings(ServerSetup::new(
        ServerKind::under_test(),
        &home.path().join("back"),
    ))
    .with_config(
        "dataDir",
        theirs.config_value("dataDir").expect("dataDir is set"),
    );
    let server = copy_server_setup(&back, &home.path().join("ours, back")).start()?;
    assert_states_equal(
        "Oxkeeper on what Apache wrote",
        &read_server_state(&server),
        &expected,
    );
    print_line(format!(
        "   {} nodes, zxid {:#x}",
        expected.nodes.len(),
        expected.last_zxid
    ));
    Ok(())
}

/// Returns the last component of a path, for use as a directory name.
fn dir_name(path: &str) -> String {
    path.rsplit('/').next().unwrap_or_default().to_owned()
}

fn apply_test_settings(setup: ServerSetup) -> ServerSetup {
    setup
        .with_config("minSessionTimeout", "1000")
        .with_config("maxSessionTimeout", "600000")
        .with_config("snapCount", "300")
        .with_config("preAllocSize", "64")
        .with_config("autopurge.purgeInterval", "0")
        .with_property("zookeeper.extendedTypesEnabled", "true")
        .with_property("zookeeper.skipACL", "yes")
        .with_property("znode.container.checkIntervalMs", "600000")
        .with_env_var("TZ", "UTC")
}

/// Copies a server's data into `work_dir`, and returns the same setup pointing at the copy.
fn copy_server_setup(setup: &ServerSetup, work_dir: &Path) -> ServerSetup {
    fs::create_dir_all(work_dir).expect("create the directory");
    let data = work_dir.join("data");
    let status = Command::new("cp")
        .arg("-a")
        .arg(setup.config_value("dataDir").expect("dataDir is set"))
        .arg(&data)
        .status()
        .expect("run the command");
    assert!(status.success(), "cannot copy the data");
    setup
        .with_home(work_dir)
        .with_config("dataDir", &data.display().to_string())
}

/// Returns the snapshot files, oldest first.
fn list_snapshots(setup: &ServerSetup) -> Vec<PathBuf> {
    let mut found: Vec<(i64, PathBuf)> = fs::read_dir(setup.snapshot_dir())
        .expect("list the directory")
        .map(|entry| entry.expect("readable").path())
        .filter_map(|path| {
            let name = path.file_name()?.to_str()?.strip_prefix("snapshot.")?;
            let zxid = i64::from_str_radix(name.split('.').next()?, 16).ok()?;
            Some((zxid, path))
        })
        .collect();
    found.sort();
    found.into_iter().map(|(_, path)| path).collect()
}

/// Reads the session timeouts from the uncompressed snapshot that Apache ZooKeeper writes at
/// startup.
#[track_caller]
fn timeouts_in_snapshot(setup: &ServerSetup, zxid: i64) -> BTreeMap<i64, i32> {
    let path = setup.snapshot_dir().join(format!("snapshot.{zxid:x}"));
    let bytes = fs::read(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    // The table follows the file header: magic, version, database ID.
    let mut record = JuteReader(&bytes[16..]);
    let count = record.read_int();
    (0..count)
        .map(|_| (record.read_long(), record.read_int()))
        .collect()
}

#[track_caller]
fn read_server_state(server: &Server) -> LoadedState {
    let last_zxid = server.last_zxid();
    let digest = logged_digest(server);
    let dumped = read_session_dump(server);
    let mut client = Client::connect(server.address());
    let nodes = tree::read(&mut client);
    client.close();
    LoadedState {
        last_zxid,
        digest,
        sessions: dumped.sessions.into_keys().collect(),
        ephemerals: dumped.ephemerals,
        nodes,
    }
}

#[track_caller]
fn assert_states_equal(description: &str, actual: &LoadedState, expected: &LoadedState) {
    assert_eq!(
        (actual.last_zxid, &actual.sessions, &actual.ephemerals),
        (expected.last_zxid, &expected.sessions, &expected.ephemerals),
        "{description}: zxid, sessions, ephemerals"
    );
    tree::assert_trees_equal(description, &actual.nodes, &expected.nodes);
    assert_eq!(actual.digest, expected.digest, "{description}: digest");
}

/// Writes test data that covers every znode type and state. Returns the IDs of the two sessions
/// that it leaves open.
fn write_varied_tree(server: &Server) -> [i64; 2] {
    let mut client = Client::open_session(server.address(), SESSION_TIMEOUTS_MS[0])
        .expect("complete the handshake");

    // Data: present, empty, null, binary, long, replaced, and set to null later.
    client.set_data("/", b"root data");
    client.create("/data", b"", 0);
    client.create("/data/empty", b"", 0);
    client.call_expecting_success(
        op::CREATE,
        &create_body_with_acl("/data/null", None, OPEN_ACL, 0),
    );
    client.create("/data/binary", &(0..=255).collect::<Vec<u8>>(), 0);
    client.create("/data/long", &[b'x'; 100_000], 0);
    client.create("/data/set", b"first", 0);
    for index in 0..5 {
        let data = format!("version {index}");
        let fields = set_data_body("/data/set", data.as_bytes(), index);
        client.call_expecting_success(op::SET_DATA, &fields);
    }
    client.create("/data/gone", b"soon null", 0);
    client.call_expecting_success(
        op::SET_DATA,
        &path_body("/data/gone").write_buffer(None).write_int(0),
    );

    // Names: deep, unusual, and not ASCII.
    let mut deep = String::new();
    for level in 0..13 {
        deep += &format!("/level-{level}");
        client.create(&deep, b"", 0);
    }
    client.create("/names", b"", 0);
    for name in [
        "a b",
        "..c",
        "d..",
        "%25",
        "zäöü",
        "日本",
        "Ω≈ç",
        "-_.!~*'()",
        "\u{f900}",
    ] {
        client.create(&format!("/names/{name}"), name.as_bytes(), 0);
    }

    // Znode types.
    client.create("/kinds", b"", 0);
    for flags in [2, 2] {
        client.create("/kinds/sequence-", b"s", flags);
    }
    client.create("/kinds/", b"number only", 2);
    let container = |path: &str| create_request_body(path, b"c", CONTAINER);
    client.call_expecting_success(op::CREATE_CONTAINER, &container("/kinds/container"));
    client.create("/kinds/container/child", b"", 0);
    client.call_expecting_success(op::CREATE_CONTAINER, &container("/kinds/container-empty"));
    for (path, flags, ttl) in [
        ("/kinds/ttl", 5, 3_600_000),
        ("/kinds/ttl-max", 5, (1_i64 << 40) - 1),
        ("/kinds/ttl-sequence-", 6, 7_200_000),
    ] {
        let fields = create_ttl_body(path, Some(b"t"), flags, ttl);
        client.call_expecting_success(op::CREATE_TTL, &fields);
    }

    // ACLs.
    client.authenticate("alice:secret");
    client.create("/acl", b"", 0);
    let lists: &[(&str, &[AclEntry<'_>])] = &[
        ("/acl/auth", &[(31, "auth", "")]),
        (
            "/acl/ip",
            &[
                (1, "ip", "10.0.0.0/8"),
                (31, "ip", "127.0.0.1"),
                (2, "ip", "fe80::1"),
            ],
        ),
        ("/acl/read", &[(1, "world", "anyone")]),
        (
            "/acl/mixed",
            &[
                (5, "digest", "bob:IJkq0tSKCu7Yk2SQIRyQcxXvFG8="),
                (31, "world", "anyone"),
            ],
        ),
        ("/acl/none", &[(0, "world", "anyone")]),
    ];
    for (path, acl) in lists {
        client.create_with_acl(path, b"a", acl);
    }
    client.create("/acl/changed", b"", 0);
    let fields = set_acl_body("/acl/changed", &[(9, "world", "anyone")], 0);
    client.call_expecting_success(op::SET_ACL, &fields);

    // A quota with hard and soft limits, and usage below it.
    client.create("/limited", b"12345", 0);
    client.create("/zookeeper/quota/limited", b"", 0);
    let limits = b"count=10,bytes=1000=;byteHardLimit=100000;countHardLimit=100";
    client.create("/zookeeper/quota/limited/zookeeper_limits", limits, 0);
    client.create(
        "/zookeeper/quota/limited/zookeeper_stats",
        b"count=0,bytes=0",
        0,
    );
    for index in 0..3 {
        client.create(&format!("/limited/n{index}"), b"1234567890", 0);
    }
    client.delete("/limited/n1");

    // Failed requests use a zxid too.
    for (opcode, fields, error) in [
        (op::CREATE, create_request_body("/data", b"", 0), -110),
        (
            op::CREATE,
            create_request_body("/no/such/parent", b"", 0),
            -101,
        ),
        (op::DELETE, version_body("/data", -1), -111),
        (
            op::SET_DATA,
            path_body("/data").write_buffer(None).write_int(99),
            -103,
        ),
    ] {
        assert_eq!(client.call(opcode, &fields).error, error);
    }

    // One multi succeeds, and one fails and changes nothing.
    let ttl = create_ttl_body("/multi/ttl", None, PERSISTENT_WITH_TTL, 99_000_000);
    let good = multi_body([
        request::create_with_data("/multi", b"m", 0),
        request::create("/multi/s-", SEQUENTIAL),
        request::create("/multi/s-", SEQUENTIAL),
        (op::SET_DATA, set_data_body("/multi", b"n", 0)),
        request::check("/multi", 1),
        (op::CREATE_TTL, ttl),
        (op::CREATE_CONTAINER, container("/multi/container")),
    ]);
    client.call_expecting_success(op::MULTI, &good);
    let bad = multi_body([
        request::create("/multi/never", 0),
        (op::DELETE, version_body("/multi", 77)),
    ]);
    client.call_expecting_success(op::MULTI, &bad);

    // Two sessions stay open with their ephemerals, and one is closed, which deletes its ephemeral.
    client.create("/owned", b"", 0);
    client.create("/owned/one", b"1", 1);
    client.create("/owned/s-", b"1", 3);
    let mut second = Client::open_session(server.address(), SESSION_TIMEOUTS_MS[1])
        .expect("complete the handshake");
    second.create("/owned/two", b"2", 1);
    let mut third = Client::connect(server.address());
    third.create("/owned/three", b"3", 1);
    third.close();
    let sessions = [client.session, second.session];
    // Dropping a client closes its connection, but not its session.
    drop((client, second));
    sessions
}
