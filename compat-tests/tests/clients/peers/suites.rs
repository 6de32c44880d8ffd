//! How each suite is run, and how its output is read.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};
use std::thread;
use std::time::Duration;

use compat_tests::apache::ApacheVersion;
use compat_tests::comparison::{SuiteInfo, TestOutcome, TestOutcomes};
use compat_tests::faults::namespaces::private_network_prefix;
use compat_tests::ports::ReservedPort;
use compat_tests::programs::{command_with_timeout, compile_java_sources, driver_source_path};
use compat_tests::server::{ServerKind, ServerSetup, oxkeeper_binary};
use compat_tests::suite::SkipReason;
use compat_tests::{cache, jvm};
use rustix::process::{Pid, Signal, kill_process_group};
use serde_json::Value;

use super::excuses::EXCUSES;

/// The timeout for a suite.
const WAIT_TIMEOUT: Duration = Duration::from_secs(3600);

/// The test suite of a client library.
pub(crate) struct ClientTestSuite {
    /// The client library's name and the suite's expected results.
    pub(crate) subject: SuiteInfo,
    /// Whether the suite spends most of its time waiting, so that it can run against both server
    /// implementations concurrently.
    pub(crate) waits: bool,
    /// Runs the suite against a server implementation, and writes its output to the directory.
    /// Given the name of a test, it may omit the others.
    pub(crate) run: fn(ServerKind, &Path, Option<&str>) -> Result<TestOutcomes, SkipReason>,
}

pub(crate) fn all_suites() -> Vec<ClientTestSuite> {
    let suite = |name, version, from, passing, waits, run| ClientTestSuite {
        subject: SuiteInfo {
            suite: "peers",
            name,
            version,
            from,
            passing,
            excuses: EXCUSES,
        },
        waits,
        run,
    };
    vec![
        suite(
            "Apache's reconfiguration tests",
            "3.10.0",
            "Maven Central",
            18,
            false,
            run_apache_suite,
        ),
        suite("kazoo", "2.11.0", "PyPI", 485, false, run_kazoo_suite),
        suite(
            "Curator's recipes",
            "5.9.0",
            "Maven Central",
            280,
            true,
            |kind, dir, only| run_curator_suite("recipes", kind, dir, only),
        ),
        suite(
            "Curator's framework",
            "5.9.0",
            "Maven Central",
            255,
            true,
            |kind, dir, only| run_curator_suite("framework", kind, dir, only),
        ),
        suite(
            "go-zookeeper/zk",
            "1.0.4",
            "Go proxy",
            77,
            false,
            run_go_zk_suite,
        ),
        suite(
            "zookeeper-client",
            "0.11.3",
            "crates.io",
            49,
            false,
            |kind, dir, _| run_zookeeper_client_suite(kind, dir),
        ),
        suite(
            "tokio-zookeeper",
            "0.4.0",
            "crates.io",
            7,
            false,
            |kind, dir, _| run_tokio_zookeeper_suite(kind, dir),
        ),
        suite(
            "zookeeper-async",
            "5.0.0",
            "crates.io",
            23,
            false,
            |kind, dir, _| run_zookeeper_async_suite(kind, dir),
        ),
        suite(
            "zookeeper",
            "0.8.0",
            "crates.io",
            21,
            false,
            |kind, dir, _| run_zookeeper_crate_suite(kind, dir),
        ),
    ]
}

/// Runs `kazoo/tests` from kazoo's source package, on ensembles of three servers.
fn run_kazoo_suite(
    kind: ServerKind,
    work_dir: &Path,
    only: Option<&str>,
) -> Result<TestOutcomes, SkipReason> {
    let dir = cache::client_suite_dir("kazoo")?;
    let outcomes = work_dir.join("outcomes");
    let mut pytest = command_with_timeout(WAIT_TIMEOUT, dir.join("venv/bin/python"));
    pytest.current_dir(dir.join("kazoo-2.11.0"));
    pytest.args(["-m", "pytest", "-q", "-p", "outcomes"]);
    pytest.args(["-p", "no:cacheprovider", "--timeout", "180"]);
    pytest.arg(only.unwrap_or("kazoo/tests"));
    pytest.env("PYTHONPATH", driver_source_path("python"));
    pytest.env("PYTHONDONTWRITEBYTECODE", "1");
    pytest.env("OUTCOMES", &outcomes);
    // These are set in kazoo's own CI too, because some tests depend on the server's version.
    pytest
        .env("CI", "true")
        .env("ZOOKEEPER_VERSION", ApacheVersion::reference().name());
    // Apache ZooKeeper's default FIPS mode disables DIGEST-MD5, which the SASL tests use.
    pytest.env("_JAVA_OPTIONS", "-Dzookeeper.fips-mode=false");
    // kazoo uses ports from this number on, without checking whether they are free.
    pytest.env(
        "ZOOKEEPER_PORT_OFFSET",
        ReservedPort::reserve().number().to_string(),
    );
    run_suite(pytest, kind, work_dir)?;
    let text = fs::read_to_string(&outcomes).expect("read the file");
    Ok(text.lines().filter_map(TestOutcome::parse_line).collect())
}

/// The number of processes that run Curator's tests in parallel. Several are used because most
/// tests spend their time waiting.
const CURATOR_PROCESSES: usize = 3;

/// Runs the tests of a Curator module, replacing the class that embeds a ZooKeeper server with a stub.
fn run_curator_suite(
    module: &str,
    kind: ServerKind,
    work_dir: &Path,
    only: Option<&str>,
) -> Result<TestOutcomes, SkipReason> {
    let dir = cache::client_suite_dir("curator")?;
    let jars = format!("{}/*", dir.display());
    let tests = dir.join(format!("curator-{module}-5.9.0-tests.jar"));
    let sources = ["ZooKeeperServerEmbeddedAdapter", "RunTests"];
    let sources =
        sources.map(|name| driver_source_path("stand-ins/curator").join(format!("{name}.java")));
    let class_path = compile_java_sources(work_dir, &jars, &sources)?;
    if let Some(test) = only {
        return run_junit(&class_path, &tests, &[test], kind, &work_dir.join(test));
    }
    let run = |part: usize| {
        let [part, parts] = [part, CURATOR_PROCESSES].map(|number| number.to_string());
        run_junit(
            &class_path,
            &tests,
            &[&part, &parts],
            kind,
            &work_dir.join(&part),
        )
    };
    thread::scope(|scope| {
        let parts = (0..CURATOR_PROCESSES).map(|part| scope.spawn(move || run(part)));
        let parts: Vec<_> = parts.collect();
        let mut outcomes = TestOutcomes::new();
        for part in parts {
            let of_part: TestOutcomes = part.join().expect("the thread does not panic")?;
            outcomes.extend(of_part);
        }
        Ok(outcomes)
    })
}

/// Apache's tests of reconfiguration and its recovery that start each member from a `zoo.cfg`.
const APACHE_TEST_CLASSES: [&str; 5] = [
    "ReconfigBackupTest",
    "ReconfigLegacyTest",
    "ReconfigRecoveryTest",
    "ReconfigRollingRestartCompatibilityTest",
    "StandaloneDisabledTest",
];

/// Runs Apache's own tests, replacing the class that embeds a member with one that starts a process.
fn run_apache_suite(
    kind: ServerKind,
    work_dir: &Path,
    only: Option<&str>,
) -> Result<TestOutcomes, SkipReason> {
    let dir = cache::client_suite_dir("apache")?;
    let server_jars = cache::server_jars(ApacheVersion::V3_10_0)?;
    let jars = format!("{}/*:{server_jars}", dir.display());
    let tests = dir.join("zookeeper-3.10.0-tests.jar");
    let sources = [
        "apache/ExternalPeer",
        "apache/TestQPMain",
        "curator/RunTests",
    ];
    let sources = sources.map(|name| driver_source_path(&format!("stand-ins/{name}.java")));
    let class_path = compile_java_sources(work_dir, &jars, &sources)?;
    let mut outcomes = TestOutcomes::new();
    // Each class needs its own JVM, because it leaves settings in static fields.
    for name in only.map_or(APACHE_TEST_CLASSES.to_vec(), |test| vec![test]) {
        let work_dir = work_dir.join(name);
        outcomes.extend(run_junit(&class_path, &tests, &[name], kind, &work_dir)?);
    }
    Ok(outcomes)
}

/// Runs the tests of a jar in a new directory. `selection` has the last arguments of `RunTests`.
fn run_junit(
    class_path: &str,
    jar: &Path,
    selection: &[&str],
    kind: ServerKind,
    work_dir: &Path,
) -> Result<TestOutcomes, SkipReason> {
    fs::create_dir(work_dir).expect("create the directory");
    let outcomes = work_dir.join("outcomes");
    // These tests do not reserve their ports, so JVMs that run in parallel must not share a network.
    let mut java = command_with_timeout(WAIT_TIMEOUT, "env");
    java.args(private_network_prefix()).arg(system_java_path()?);
    java.arg(format!("-Dbuild.test.dir={}", work_dir.display()));
    java.args(["-Xmx512m", "-cp", class_path, "RunTests"]);
    java.arg(jar).arg(&outcomes).args(selection);
    run_suite(java, kind, work_dir)?;
    let text = fs::read_to_string(&outcomes).expect("read the file");
    Ok(text.lines().filter_map(TestOutcome::parse_line).collect())
}

/// Returns the system's `java`, bypassing the stubs in a suite's PATH.
fn system_java_path() -> Result<PathBuf, SkipReason> {
    cache::require_command("java")?;
    let path = std::env::var_os("PATH").unwrap_or_default();
    let mut found = std::env::split_paths(&path).map(|dir| dir.join("java"));
    Ok(found.find(|java| java.exists()).expect("java is in PATH"))
}

/// Runs the tests of the module `go-zookeeper/zk`.
fn run_go_zk_suite(
    kind: ServerKind,
    work_dir: &Path,
    only: Option<&str>,
) -> Result<TestOutcomes, SkipReason> {
    let dir = cache::client_suite_dir("go")?;
    cache::require_command("go")?;
    let mut go = command_with_timeout(WAIT_TIMEOUT, "go");
    go.current_dir(dir).env("GOPROXY", "off");
    go.args(["test", "-json", "-count=1", "-timeout=25m", "-vet=off", "."]);
    go.args(only.map(|test| format!("-run=^{test}$")));
    // The suite starts `zkServer.sh` from this directory.
    go.env("ZOOKEEPER_BIN_PATH", driver_source_path("stand-ins"));
    // Without this version, some tests are skipped.
    go.env("ZK_VERSION", ApacheVersion::reference().name());
    Ok(parse_go_output(&run_suite(go, kind, work_dir)?))
}

/// Reads the output of `go test -json`.
fn parse_go_output(text: &str) -> TestOutcomes {
    let mut outcomes = TestOutcomes::new();
    let mut printed: BTreeMap<String, String> = BTreeMap::new();
    for line in text.lines() {
        let Ok(event) = serde_json::from_str::<Value>(line) else {
            continue;
        };
        let (Some(test), Some(action)) = (event["Test"].as_str(), event["Action"].as_str()) else {
            continue;
        };
        if let Some(output) = event["Output"].as_str().map(str::trim)
            && !output.is_empty()
            && !["---", "==="].iter().any(|mark| output.starts_with(mark))
        {
            printed.insert(test.to_owned(), output.to_owned());
        }
        let why = printed.get(test).cloned().unwrap_or_default();
        let outcome = match action {
            "pass" => TestOutcome::Passed,
            "fail" => TestOutcome::Failed(why),
            "skip" => TestOutcome::Skipped(why),
            _ => continue,
        };
        outcomes.insert(test.to_owned(), outcome);
    }
    outcomes
}

/// Runs the integration tests of the crate `zookeeper-client`, with a stub for the crate that
/// starts containers.
fn run_zookeeper_client_suite(
    kind: ServerKind,
    work_dir: &Path,
) -> Result<TestOutcomes, SkipReason> {
    let args = ["--features", "tokio", "--test", "zookeeper"];
    run_crate_tests("zookeeper-client", &args, kind, work_dir)
}

/// Runs the tests of the crate `tokio-zookeeper`, which connect to port 2181.
fn run_tokio_zookeeper_suite(
    kind: ServerKind,
    work_dir: &Path,
) -> Result<TestOutcomes, SkipReason> {
    let port = ("127.0.0.1", 2181);
    TcpListener::bind(port).map_err(|error| SkipReason(format!("port 2181: {error}")))?;
    let server = ServerSetup::new(kind, &work_dir.join("server"))
        .with_config("clientPort", "2181")
        .with_config("clientPortAddress", "127.0.0.1")
        .start()?;
    let outcomes = run_crate_tests("tokio-zookeeper", &["--lib"], kind, work_dir);
    server.terminate();
    outcomes
}

/// Runs the tests of the `zookeeper-async` crate, with a stub in place of its cluster launcher.
fn run_zookeeper_async_suite(
    kind: ServerKind,
    work_dir: &Path,
) -> Result<TestOutcomes, SkipReason> {
    // The clusters in the crate's repository have this setting too.
    let properties = "-Dzookeeper.extendedTypesEnabled=true";
    run_crate_cluster_tests("zookeeper-async", properties, kind, work_dir)
}

/// Runs the tests of the crate `zookeeper`, from which `zookeeper-async` was forked.
fn run_zookeeper_crate_suite(
    kind: ServerKind,
    work_dir: &Path,
) -> Result<TestOutcomes, SkipReason> {
    run_crate_cluster_tests("zookeeper", "", kind, work_dir)
}

/// Runs the tests of a crate that starts its cluster with `java -jar`. `properties` are passed to
/// the servers.
fn run_crate_cluster_tests(
    name: &str,
    properties: &str,
    kind: ServerKind,
    work_dir: &Path,
) -> Result<TestOutcomes, SkipReason> {
    cache::require_command("python3")?;
    let mut cargo = cargo_test_command(name, &["--no-fail-fast", "--tests"])?;
    cargo.env("CLUSTER_PROPERTIES", properties);
    // This removes its temporary directories even if it is killed.
    cargo.env("TMPDIR", work_dir);
    // Log lines would appear within the lines of the test harness.
    cargo.env("RUST_LOG", "off");
    let text = run_suite_with_stubs(&["stand-ins/cluster"], cargo, kind, work_dir)?;
    Ok(parse_libtest_output(&text))
}

/// Runs the tests of a crate, which `fetch/peers.sh` has built.
fn run_crate_tests(
    name: &str,
    args: &[&str],
    kind: ServerKind,
    work_dir: &Path,
) -> Result<TestOutcomes, SkipReason> {
    Ok(parse_libtest_output(&run_suite(
        cargo_test_command(name, args)?,
        kind,
        work_dir,
    )?))
}

/// Returns the command that runs the tests of a crate.
fn cargo_test_command(name: &str, args: &[&str]) -> Result<Command, SkipReason> {
    let dir = cache::client_suite_dir(name)?;
    let mut cargo = command_with_timeout(WAIT_TIMEOUT, "cargo");
    cargo.current_dir(&dir);
    cargo.env("CARGO_TARGET_DIR", dir.join("target"));
    cargo.env("CARGO_PROFILE_DEV_LTO", "off");
    cargo.args(["test", "--offline"]).args(args);
    // Some tests fail if more than two run at a time on two cores.
    cargo.args(["--", "--test-threads", "2"]);
    Ok(cargo)
}

/// Reads the output of Rust's test harness.
fn parse_libtest_output(text: &str) -> TestOutcomes {
    let line_of = |line: &str| {
        let (name, word) = line.strip_prefix("test ")?.rsplit_once(" ... ")?;
        let outcome = match word {
            "ok" => TestOutcome::Passed,
            "FAILED" => TestOutcome::Failed(panic_message(text, name)),
            "ignored" => TestOutcome::Skipped("ignored".into()),
            _ => return None,
        };
        Some((name.to_owned(), outcome))
    };
    text.lines().filter_map(line_of).collect()
}

/// Returns the source location and message of a test's panic.
fn panic_message(text: &str, name: &str) -> String {
    let section = text.split_once(&format!("---- {name} stdout ----"));
    let (_, section) = section.unwrap_or_default();
    let lines = section
        .lines()
        .skip_while(|line| !line.contains(" panicked at "));
    lines.take(4).collect::<Vec<_>>().join(" ")
}

/// Runs a suite against a server implementation, and returns its output.
fn run_suite(command: Command, kind: ServerKind, work_dir: &Path) -> Result<String, SkipReason> {
    run_suite_with_stubs(&[], command, kind, work_dir)
}

/// Runs a test suite like [`run_suite`], but prepends the given directories of stub programs to
/// PATH for both server implementations.
fn run_suite_with_stubs(
    stubs: &[&str],
    mut command: Command,
    kind: ServerKind,
    work_dir: &Path,
) -> Result<String, SkipReason> {
    cache::require_command("java")?;
    let path = std::env::var_os("PATH").unwrap_or_default();
    let own = (kind == ServerKind::Oxkeeper).then_some("stand-ins/bin");
    let dirs = stubs.iter().copied().chain(own).map(driver_source_path);
    let path = std::env::join_paths(dirs.chain(std::env::split_paths(&path)));
    command.env("PATH", path.expect("join the PATH entries"));
    match kind {
        ServerKind::Oxkeeper => {
            command.env("OXKEEPER_BIN", oxkeeper_binary());
            command.env("ZOOKEEPER_CLASSPATH", "none");
        }
        ServerKind::Apache(version) => {
            let jars = cache::server_jars(version)?;
            command.env("ZOOKEEPER_CLASSPATH", &jars);
            let options = format!(
                "-Xmx256m {} -Dlogback.configurationFile={} -Dcompat.log=INFO",
                jvm::startup_options(&jars).join(" "),
                driver_source_path("java/logback.xml").display()
            );
            command.env("JAVA_TOOL_OPTIONS", options);
        }
    }
    let path = work_dir.join("output");
    let log = File::create(&path).expect("create the file");
    command.stdin(Stdio::null());
    command
        .stdout(log.try_clone().expect("clone the file handle"))
        .stderr(log);
    let exited = run_and_kill_group(&mut command);
    // Test failures produce lower exit codes, and are reported in the output.
    let not_run = exited.code().is_none_or(|code| 124 <= code);
    let bytes = fs::read(&path).expect("read the file");
    let printed = String::from_utf8_lossy(&bytes).into_owned();
    assert!(!not_run, "{command:?}: {exited}:\n{}", last_lines(&printed));
    Ok(printed)
}

/// Runs a test suite under the `timeout` command, then kills any processes that remain in that
/// command's process group.
fn run_and_kill_group(command: &mut Command) -> ExitStatus {
    let child = command.spawn();
    let mut child = child.unwrap_or_else(|error| panic!("{command:?}: {error}"));
    let group = Pid::from_child(&child);
    let exited = child.wait().expect("wait for the child process");
    // An error means that no process is left.
    let _ = kill_process_group(group, Signal::KILL);
    exited
}

fn last_lines(output: &str) -> String {
    let lines: Vec<&str> = output.lines().collect();
    lines[lines.len().saturating_sub(40)..].join("\n")
}
