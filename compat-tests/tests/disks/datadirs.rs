//! Loads every data directory in the fixtures, and expects the state that Apache ZooKeeper loaded.
//!
//! Source: `fixtures/datadirs/**/expected.json`, which has the last zxid, digest, znodes with data,
//! stat and ACL, and sessions, or records a refusal to start. `FIXTURE_DEVIATIONS` lists Oxkeeper's
//! intentional differences, and `docs/reference/differences.md` explains them.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use compat_tests::fixtures;
use compat_tests::server::{Server, ServerKind, ServerSetup, StartupFailure};
use compat_tests::state::{logged_digest, read_session_dump};
use compat_tests::suite::{SkipReason, TestCase, print_line};
use compat_tests::test_cases;
use compat_tests::tree::{self, ZnodeState};
use compat_tests::wire::{Client, JuteReader, Stat, op, path_body};
use serde::{Deserialize, Deserializer};

/// How far a session's expiry time may exceed its timeout: two expiry buckets of one tick each,
/// plus the one-second resolution of `dump`. The session timer is reset up to a few seconds before
/// the check.
const SESSION_EXPIRY_TOLERANCE_MS: i64 = 2 * 2000 + 1000;
const CHECK_DELAY_MS: i64 = 10_000;

#[derive(Deserialize)]
struct ExpectedState {
    loads: bool,
    #[serde(default, deserialize_with = "deserialize_hex")]
    last_zxid: i64,
    tree_digest: Option<TreeDigest>,
    #[serde(default)]
    sessions: Vec<ExpectedSession>,
    #[serde(default)]
    same_result_from_each_snapshot_alone: bool,
    #[serde(default)]
    nodes: Vec<ExpectedNode>,
    changed: Option<ChangedFile>,
}

#[derive(Deserialize)]
struct TreeDigest {
    value: i64,
}

#[derive(Deserialize)]
struct ExpectedSession {
    #[serde(deserialize_with = "deserialize_hex")]
    id: i64,
    timeout_ms: i64,
    ephemeral_count: usize,
}

#[derive(Deserialize)]
struct ChangedFile {
    file: String,
}

#[derive(Deserialize)]
struct ExpectedNode {
    path: String,
    data_hex: Option<String>,
    persisted: PersistedStat,
    wire: WireStat,
    acl: Vec<ExpectedAcl>,
}

#[derive(Deserialize)]
struct PersistedStat {
    #[serde(deserialize_with = "deserialize_hex")]
    czxid: i64,
    #[serde(deserialize_with = "deserialize_hex")]
    mzxid: i64,
    #[serde(deserialize_with = "deserialize_hex")]
    pzxid: i64,
    ctime: i64,
    mtime: i64,
    version: i32,
    aversion: i32,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct WireStat {
    cversion: i32,
    #[serde(deserialize_with = "deserialize_hex")]
    ephemeral_owner: i64,
    data_length: i32,
    num_children: i32,
}

#[derive(Deserialize)]
struct ExpectedAcl {
    perms: i32,
    scheme: String,
    id: String,
}

fn deserialize_hex<'de, D: Deserializer<'de>>(deserializer: D) -> Result<i64, D::Error> {
    let text = String::deserialize(deserializer)?;
    let bits = u64::from_str_radix(text.trim_start_matches("0x"), 16);
    let bits = bits.map_err(serde::de::Error::custom)?;
    Ok(i64::from_be_bytes(bits.to_be_bytes()))
}

/// How Oxkeeper's handling of a data directory fixture differs from the outcome recorded in the
/// fixture's `expected.json`.
enum FixtureDeviation {
    /// Oxkeeper refuses to start, and names the corrupt file.
    Refuses,
    /// Oxkeeper loads the same state as from the named fixture.
    LoadsAs(&'static str),
}

const FIXTURE_DEVIATIONS: &[(&str, FixtureDeviation)] = &[
    ("d-torn/flip-eor-middle", FixtureDeviation::Refuses),
    ("d-torn/flip-length-middle", FixtureDeviation::Refuses),
    (
        "d-torn/all-zeros-last-log",
        FixtureDeviation::LoadsAs("d-torn/cut-header-only"),
    ),
    (
        "d-torn/cut-mid-header",
        FixtureDeviation::LoadsAs("d-torn/cut-header-only"),
    ),
];

/// The data directory fixtures that load with a warning, each with the text that the warning must
/// contain.
const EXPECTED_WARNINGS: &[(&str, &str)] = &[
    ("d-torn/zeros-whole-record-hole", "log.f"),
    ("d-torn/digest-mismatch", "igest"),
];

pub(crate) fn tests() -> Vec<TestCase> {
    test_cases![
        each_directory_loads_or_fails_as_expected,
        each_snapshot_yields_the_same_state,
        logs_without_snapshot_load_with_trust_empty,
        every_deviation_is_documented,
    ]
}

fn load_expected_state(name: &str) -> ExpectedState {
    fixtures::read_json(&format!("datadirs/{name}/expected.json"))
}

fn each_directory_loads_or_fails_as_expected() -> Result<(), SkipReason> {
    let names = fixtures::data_dir_names();
    assert_eq!(names.len(), 50, "directories of the fixtures");
    let (mut loaded, mut refused, mut failures) = (0, 0, Vec::new());
    let only = std::env::var("OX_DATADIR").unwrap_or_default();
    for name in names.iter().filter(|name| name.contains(&only)) {
        let home = tempfile::tempdir().expect("create a temporary directory");
        let setup = setup_for_fixture(name, home.path());
        let started = setup.try_start()?;
        let result = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
            check_startup(name, started)
        }));
        match result {
            Ok(true) => loaded += 1,
            Ok(false) => refused += 1,
            Err(_) => failures.push(name),
        }
    }
    assert!(
        failures.is_empty(),
        "{} of {}: {failures:?}",
        failures.len(),
        names.len()
    );
    print_line(format!(
        "   {loaded} directories loaded as expected, {refused} refused as expected"
    ));
    Ok(())
}

/// Checks a startup result against the fixture's expectation. Returns whether the directory loaded.
#[track_caller]
fn check_startup(name: &str, startup_result: Result<Server, StartupFailure>) -> bool {
    let mut want = load_expected_state(name);
    if ServerKind::under_test() == ServerKind::Oxkeeper {
        match FIXTURE_DEVIATIONS
            .iter()
            .find(|(deviating, _)| *deviating == name)
        {
            Some((_, FixtureDeviation::Refuses)) => want.loads = false,
            Some((_, FixtureDeviation::LoadsAs(other))) => want = load_expected_state(other),
            None => {}
        }
    }
    match startup_result {
        Ok(server) => {
            assert!(want.loads, "{name} loaded, but should have been rejected");
            check_state(name, &server, &want);
            if ServerKind::under_test() == ServerKind::Oxkeeper
                && let Some((_, hint)) =
                    EXPECTED_WARNINGS.iter().find(|(warned, _)| *warned == name)
            {
                let log = server.wait_for_log(hint);
                let warned = log.lines().any(|line| {
                    (line.contains("WARN") || line.contains("ERROR")) && line.contains(hint)
                });
                assert!(warned, "{name}: missing warning:\n{log}");
            }
            true
        }
        Err(StartupFailure { code, log }) => {
            assert!(
                !want.loads,
                "{name} should load, but the server exited with {code:?}:\n{log}"
            );
            assert_eq!(code, Some(1), "{name}: exit code");
            if ServerKind::under_test() == ServerKind::Oxkeeper {
                assert!(!log.contains("panicked"), "{name}:\n{log}");
                assert!(
                    corrupt_files(name, &want)
                        .iter()
                        .any(|file| log.contains(file.as_str())),
                    "{name}: the refusal does not name the file:\n{log}"
                );
            }
            false
        }
    }
}

/// Returns the corrupt files in a fixture. The startup error must name at least one of them.
fn corrupt_files(name: &str, expected: &ExpectedState) -> Vec<String> {
    match name {
        // A gap is between two files, so either may be named.
        "d-torn/torn-tail-of-first-log" => vec!["log.1".into(), "log.f".into()],
        "i-snapshot-fallback/logs-without-snapshot" => vec!["version-2".into()],
        _ => {
            let file = &expected.changed.as_ref().expect("a corrupt file").file;
            vec![
                Path::new(file)
                    .file_name()
                    .expect("the path has a file name")
                    .to_string_lossy()
                    .into_owned(),
            ]
        }
    }
}

/// Returns a server setup for a fixture, in which every client may read all znodes and no session
/// expires during the test.
fn setup_for_fixture(name: &str, work_dir: &Path) -> ServerSetup {
    let unpacked = fixtures::unpack_data_dir(name, work_dir);
    let setup = ServerSetup::new(ServerKind::under_test(), &work_dir.join("server"))
        .with_config("minSessionTimeout", "1000")
        .with_config("maxSessionTimeout", "600000")
        .with_property("zookeeper.extendedTypesEnabled", "true")
        .with_property("zookeeper.skipACL", "yes")
        .with_property("jute.maxbuffer", "4194304")
        .with_property("znode.container.checkIntervalMs", "600000")
        .with_env_var("TZ", "UTC");
    if unpacked.join("datalog").exists() {
        setup
            .with_config("dataDir", &unpacked.join("data").display().to_string())
            .with_config(
                "dataLogDir",
                &unpacked.join("datalog").display().to_string(),
            )
    } else {
        setup.with_config("dataDir", &unpacked.display().to_string())
    }
}

#[track_caller]
fn check_state(name: &str, server: &Server, expected: &ExpectedState) {
    // Check this first, because opening a session changes the zxid.
    assert_eq!(server.last_zxid(), expected.last_zxid, "{name}: last zxid");
    let digest = expected
        .tree_digest
        .as_ref()
        .expect("a directory that loads has one")
        .value;
    assert_eq!(logged_digest(server), digest, "{name}: tree digest");
    check_sessions(name, server, expected);
    let mut client = Client::connect(server.address());
    let (mut found, mut want) = (tree::read(&mut client), expected_nodes(expected));
    if name.starts_with("e-") {
        // Each member of an ensemble writes this znode at its start, without a log record.
        for nodes in [&mut found, &mut want] {
            nodes.remove("/zookeeper/config");
        }
    }
    tree::assert_trees_equal(name, &found, &want);
    client.close();
}

#[track_caller]
fn check_sessions(name: &str, server: &Server, expected: &ExpectedState) {
    let dumped = read_session_dump(server);
    let ids: BTreeSet<i64> = expected.sessions.iter().map(|session| session.id).collect();
    assert_eq!(
        dumped.sessions.keys().copied().collect::<BTreeSet<_>>(),
        ids,
        "{name}: sessions"
    );
    for ExpectedSession {
        id,
        timeout_ms,
        ephemeral_count,
    } in &expected.sessions
    {
        let left = dumped.sessions[id];
        assert!(
            (timeout_ms - CHECK_DELAY_MS..=timeout_ms + SESSION_EXPIRY_TOLERANCE_MS)
                .contains(&left),
            "{name}: session {id:#x} has {left} ms left of {timeout_ms}"
        );
        let owned = dumped.ephemerals.get(id).map_or(0, BTreeSet::len);
        assert_eq!(owned, *ephemeral_count, "{name}: ephemerals of {id:#x}");
        let timeout = i32::try_from(*timeout_ms).expect("the value is in range");
        let mut client =
            Client::resume_session(server.address(), *id, timeout).expect("complete the handshake");
        assert_eq!(
            (client.session, client.timeout_ms),
            (*id, timeout),
            "{name}: re-attach to {id:#x}"
        );
        let reply = client.call_expecting_success(op::GET_EPHEMERALS, &path_body("/"));
        assert_eq!(
            JuteReader(&reply.body).read_strings().len(),
            *ephemeral_count,
            "{name}: {id:#x}"
        );
    }
}

fn expected_nodes(expected: &ExpectedState) -> BTreeMap<String, ZnodeState> {
    expected
        .nodes
        .iter()
        .map(|node| (node.path.clone(), expected_node(node)))
        .collect()
}

fn expected_node(node: &ExpectedNode) -> ZnodeState {
    let ExpectedNode {
        persisted, wire, ..
    } = node;
    ZnodeState {
        data: node
            .data_hex
            .as_ref()
            .map(|text| hex::decode(text).expect("deserialize_hex")),
        stat: Stat {
            czxid: persisted.czxid,
            mzxid: persisted.mzxid,
            ctime: persisted.ctime,
            mtime: persisted.mtime,
            version: persisted.version,
            cversion: wire.cversion,
            aversion: persisted.aversion,
            ephemeral_owner: wire.ephemeral_owner,
            data_length: wire.data_length,
            num_children: wire.num_children,
            pzxid: persisted.pzxid,
        },
        acl: node
            .acl
            .iter()
            .map(|entry| (entry.perms, entry.scheme.clone(), entry.id.clone()))
            .collect(),
    }
}

fn each_snapshot_yields_the_same_state() -> Result<(), SkipReason> {
    let mut starts = 0;
    for name in fixtures::data_dir_names() {
        let want = load_expected_state(&name);
        if !want.same_result_from_each_snapshot_alone {
            continue;
        }
        for kept in fixture_snapshot_names(&name) {
            let home = tempfile::tempdir().expect("create a temporary directory");
            let setup = setup_for_fixture(&name, home.path());
            for file in snapshot_files(&setup) {
                if file.file_name().is_some_and(|file| *file != *kept) {
                    fs::remove_file(&file).expect("remove the file");
                }
            }
            check_state(&format!("{name} from only {kept}"), &setup.start()?, &want);
            starts += 1;
        }
    }
    print_line(format!("   {starts} starts from a single snapshot"));
    assert!(starts > 0, "no directory is marked for this");
    Ok(())
}

fn fixture_snapshot_names(name: &str) -> Vec<String> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let setup = setup_for_fixture(name, home.path());
    let mut names: Vec<String> = snapshot_files(&setup)
        .iter()
        .map(|file| {
            file.file_name()
                .expect("the path has a file name")
                .to_string_lossy()
                .into_owned()
        })
        .collect();
    names.sort();
    names
}

fn snapshot_files(setup: &ServerSetup) -> Vec<std::path::PathBuf> {
    fs::read_dir(setup.snapshot_dir())
        .expect("list the directory")
        .map(|entry| entry.expect("readable").path())
        .filter(|path| {
            path.file_name()
                .is_some_and(|n| n.to_string_lossy().starts_with("snapshot."))
        })
        .collect()
}

fn logs_without_snapshot_load_with_trust_empty() -> Result<(), SkipReason> {
    let name = "i-snapshot-fallback/logs-without-snapshot";
    let home = tempfile::tempdir().expect("create a temporary directory");
    let setup = setup_for_fixture(name, home.path())
        .with_property("zookeeper.snapshot.trust.empty", "true");
    check_state(name, &setup.start()?, &load_expected_state(name));
    Ok(())
}

fn every_deviation_is_documented() -> Result<(), SkipReason> {
    let path = compat_tests::cache::repository_root().join("docs/reference/differences.md");
    let text = fs::read_to_string(&path).expect("read the file");
    for (name, _) in FIXTURE_DEVIATIONS {
        assert!(
            text.contains(&format!("`{name}`")),
            "{name} is not in {}",
            path.display()
        );
    }
    Ok(())
}
