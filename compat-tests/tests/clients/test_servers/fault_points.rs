//! Tests the helpers that try every fault point, on real clients' recipes and on the examples in
//! `docs/getting-started/test-faults.md`.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;

use compat_tests::cache;
use compat_tests::comparison::TestOutcome;
use compat_tests::output::Capture as _;
use compat_tests::programs::{compile_java_sources, driver_source_path};
use compat_tests::suite::SkipReason;

use super::go::{go_project, run_go_shell};
use super::java::{ClassPaths, count_tests, run_junit};
use super::project::{TestProject, library_source_path, run_and_capture_stdout, tools_dir};
use super::python::install_in_venv;

const JAVA_IMPORTS: &str = "import static org.junit.jupiter.api.Assertions.*;
    import org.apache.curator.*; import org.apache.curator.framework.*;
    import org.apache.curator.framework.recipes.atomic.*; import org.apache.curator.retry.*;
    import oxkeeper.test.Faults;";
const GO_IMPORTS: &str =
    r#"import ("testing"; "time"; "github.com/go-zookeeper/zk"; "oxkeeper/zktest")"#;

/// A program for the subprocess example. It registers again only if `RECOVERS` is set.
const WORKER: &str = r#"
import os, queue, sys
from kazoo.client import KazooClient
from kazoo.exceptions import KazooException, NodeExistsError
client, states = KazooClient(sys.argv[1]), queue.Queue()
client.add_listener(states.put)
client.start()
is_done = False
while True:
    if states.get() == "CONNECTED" and (os.environ["RECOVERS"] or not is_done):
        try:
            client.create("/worker", ephemeral=True)
            is_done = True
        except KazooException as error:
            is_done = isinstance(error, NodeExistsError)
"#;

fn examples<const N: usize>(language: &str) -> [String; N] {
    let page = cache::repository_root().join("docs/getting-started/test-faults.md");
    let page = fs::read_to_string(page).expect("read the page");
    let heading = format!("{language}\n");
    let blocks = page
        .split("```")
        .filter_map(|block| block.strip_prefix(&heading));
    let blocks: Vec<_> = blocks.map(str::to_owned).collect();
    blocks.try_into().expect("every example is tested")
}

fn pytest(project: &TestProject, python: &Path) -> Command {
    let mut command = project.command(python);
    command.args(["-B", "-m", "pytest", "-p", "no:cacheprovider"]);
    command
}

fn copy_tests(project: &TestProject, dir: &str, name: &str) {
    fs::copy(library_source_path(dir).join(name), project.path(name)).expect("copy the tests");
}

pub(crate) fn python_example_fails_as_documented_until_fixed() -> Result<(), SkipReason> {
    let project = TestProject::new();
    let python = install_in_venv(
        &project,
        &tools_dir("python")?,
        &project.build_package("python"),
    );
    let ([counter, fix, _, expiry], [report]) = (examples("python"), examples("text"));
    project.write("test_example.py", &counter);
    let (_, point) = report.rsplit_once('=').expect("the report has a setting");
    let single = report.replace("7 runs", "1 run");
    for (point, expected) in [("", &report), (point.trim(), &single)] {
        let output = pytest(&project, &python)
            .env("OXKEEPER_FAULT_POINT", point)
            .capture();
        let text = &output.stdout;
        assert!(!output.status.success(), "{text}");
        assert!(expected.lines().all(|line| text.contains(line)), "{text}");
    }
    project.write("test_example.py", &[counter, fix, expiry].concat());
    assert!(run_and_capture_stdout(&mut pytest(&project, &python)).contains("2 passed"));
    project.assert_no_leftover_processes_or_dirs();
    Ok(())
}

pub(crate) fn python_helper_finds_kazoos_deadlock() -> Result<(), SkipReason> {
    let project = TestProject::new();
    let python = install_in_venv(
        &project,
        &tools_dir("python")?,
        &project.build_package("python"),
    );
    copy_tests(&project, "python/tests", "test_fault_points.py");
    run_and_capture_stdout(&mut pytest(&project, &python));
    project.assert_no_leftover_processes_or_dirs();
    Ok(())
}

pub(crate) fn python_helper_finds_bugs_at_idle_points() -> Result<(), SkipReason> {
    let project = TestProject::new();
    let python = install_in_venv(
        &project,
        &tools_dir("python")?,
        &project.build_package("python"),
    );
    copy_tests(&project, "python/tests", "test_fault_points.py");
    copy_tests(&project, "python/tests", "test_fault_points_idle.py");
    run_and_capture_stdout(pytest(&project, &python).arg("test_fault_points_idle.py"));

    let [_, _, subprocess, _] = examples("python");
    project.write("test_example.py", &subprocess);
    let worker = project.write("worker", &format!("#!venv/bin/python{WORKER}"));
    fs::set_permissions(worker, fs::Permissions::from_mode(0o755)).expect("set the mode");
    let idle_expiry = "The scenario failed when the session expired at idle point 1";
    for (recovers, expected) in [
        ("", &["1 of 6 runs failed", idle_expiry][..]),
        ("yes", &["1 passed"]),
    ] {
        let mut example = pytest(&project, &python);
        let output = example
            .arg("test_example.py")
            .env("RECOVERS", recovers)
            .capture();
        let text = output.expect_utf8().stdout;
        assert!(expected.iter().all(|part| text.contains(part)), "{text}");
    }
    project.assert_no_leftover_processes_or_dirs();
    Ok(())
}

pub(crate) fn go_helper_finds_the_lock_deadlock() -> Result<(), SkipReason> {
    let project = go_project()?;
    copy_tests(&project, "go-tests", "fault_points_test.go");
    copy_tests(&project, "go-tests", "idle_points_test.go");
    assert_eq!(
        run_go_shell(&project, r#""$(go env GOROOT)/bin/gofmt" -d ."#),
        ""
    );
    let [example] = examples("go");
    project.write(
        "example_test.go",
        &format!("package example\n{GO_IMPORTS}\n{example}"),
    );
    let output = run_go_shell(&project, "go vet && go test -vet=off -count=1 -v");
    assert_eq!(output.matches("--- PASS").count(), 7, "{output}");
    project.assert_no_leftover_processes_or_dirs();
    Ok(())
}

pub(crate) fn java_helper_finds_curators_double_increment() -> Result<(), SkipReason> {
    let project = TestProject::new();
    let ClassPaths { ours, curator } = ClassPaths::unpack(&project)?;
    // The example is meant to fail, so another test calls it.
    let [example] = examples("java").map(|example| example.replace("@Test", ""));
    let files = [
        project.write(
            "Manual.java",
            &format!("{JAVA_IMPORTS} class Manual {{ {example} }}"),
        ),
        library_source_path("java/tests/FaultPointsTest.java"),
        library_source_path("java/tests/IdlePointsTest.java"),
        driver_source_path("stand-ins/curator/RunTests.java"),
    ];
    let class_path = compile_java_sources(&project.path(""), &format!("{ours}:{curator}"), &files)?;
    let expected =
        vec![TestOutcome::Passed; count_tests("FaultPointsTest") + count_tests("IdlePointsTest")];
    let outcomes = run_junit(&project, &class_path);
    assert!(outcomes.values().eq(&expected), "{outcomes:#?}");
    project.assert_no_leftover_processes_or_dirs();
    Ok(())
}
