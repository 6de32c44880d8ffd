//! Tests the Go package.

use std::fs;

use compat_tests::cache;
use compat_tests::programs::{assert_succeeds, driver_source_path};
use compat_tests::suite::SkipReason;

use crate::test_servers::project::{
    TestProject, library_source_path, read_docs_example, run_and_capture_stdout, tools_dir,
};

pub(crate) fn go_tests_run_with_the_archive() -> Result<(), SkipReason> {
    cache::require_command("go")?;
    let modules = tools_dir("go")?;
    let project = TestProject::new();
    project.build_and_unpack_package("go");
    for file in ["go.mod", "go.sum"] {
        fs::copy(driver_source_path("go").join(file), project.path(file)).expect("copy the file");
    }
    project.write("example_test.go", &read_docs_example("go"));
    let faults = library_source_path("go-tests/faults_test.go");
    fs::copy(faults, project.path("faults_test.go")).expect("copy the file");
    let path = std::env::var("PATH").expect("go was found");
    let path = format!("{}:{path}", project.binary_dir().display());
    let shell = |line: &str| {
        let mut shell = project.command("sh");
        shell.env("GOMODCACHE", &modules).env("PATH", &path);
        shell.envs([("GOPROXY", "off"), ("CGO_ENABLED", "0")]);
        run_and_capture_stdout(shell.args(["-c", line]))
    };
    shell(&read_docs_example("sh"));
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
