//! Tests the Go package.

use std::fs;

use compat_tests::cache;
use compat_tests::programs::{assert_succeeds, driver_source_path};
use compat_tests::suite::SkipReason;

use super::project::{
    TestProject, library_source_path, read_docs_example, run_and_capture_stdout, tools_dir,
};

/// Creates a module that uses the package and go-zookeeper.
pub(crate) fn go_project() -> Result<TestProject, SkipReason> {
    cache::require_command("go")?;
    tools_dir("go")?;
    let project = TestProject::new();
    project.build_and_unpack_package("go");
    for file in ["go.mod", "go.sum"] {
        fs::copy(driver_source_path("go").join(file), project.path(file)).expect("copy the file");
    }
    run_go_shell(&project, &read_docs_example("sh"));
    Ok(project)
}

fn search_path(project: &TestProject) -> String {
    let path = std::env::var("PATH").expect("go was found");
    format!("{}:{path}", project.binary_dir().display())
}

pub(crate) fn run_go_shell(project: &TestProject, line: &str) -> String {
    let mut shell = project.command("sh");
    shell.env("GOMODCACHE", cache::cache_dir().join("test-servers/go"));
    shell.env("PATH", search_path(project));
    shell.envs([("GOPROXY", "off"), ("CGO_ENABLED", "0")]);
    run_and_capture_stdout(shell.args(["-c", line]))
}

pub(crate) fn go_tests_run_with_the_archive() -> Result<(), SkipReason> {
    let project = go_project()?;
    project.write("example_test.go", &read_docs_example("go"));
    let faults = library_source_path("go-tests/faults_test.go");
    fs::copy(faults, project.path("faults_test.go")).expect("copy the file");
    let path = search_path(&project);
    let shell = |line: &str| run_go_shell(&project, line);
    assert_eq!(shell(r#""$(go env GOROOT)/bin/gofmt" -d ."#), "");
    assert!(shell("go test -vet=off -count=1 -v").contains("--- PASS"));
    shell("go vet oxkeeper/zktest && go test -vet=off -c oxkeeper/zktest");
    let tests = project.path("zktest.test");
    assert_succeeds(project.command(&tests).env("PATH", &path));
    project.assert_no_leftover_processes_or_dirs();
    let mut victim = project.command_without_timeout(tests);
    victim.env("PATH", &path).env("OX_VICTIM", "yes");
    project.assert_no_leftovers_after_kill(victim.arg("-test.run=Victim"));
    Ok(())
}
