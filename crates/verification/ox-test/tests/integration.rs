//! Runs `ox-test` on shell scripts that stand in for test programs.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::fs;
use std::io::{BufRead, BufReader, Read};
use std::process::{Command, Stdio};

use tempfile::TempDir;

/// A test program. `c::hangs` starts a daemon that holds the FIFO `daemon` open.
const PROGRAM: &str = r#"
[ "$1" = --list-all ] && exec printf '%s: test\n' a::passes a::skips b::fails b::exits c::hangs
case $2 in
a::passes) echo "test result: ok. 1 passed; 0 failed; 0 ignored" ;;
a::skips) printf 'test x ... ignored, install a JDK\ntest result: ok. 0 passed; 0 failed; 1 ignored\n' ;;
b::fails) echo "test result: ok. 1 passed; 0 failed; 0 ignored"; echo "the cause"; exit 101 ;;
b::exits) ;;
c::hangs)
    echo "the server's last line" >"$TMPDIR/server.log"
    (setsid sh -c 'echo started; exec sleep 5000' 3>daemon &)
    exec sleep 5000 ;;
esac
"#;

struct Workspace(TempDir);

impl Workspace {
    fn new(schedule: &str) -> Self {
        let dir = tempfile::tempdir().unwrap();
        // A script written by this process could still be open in a concurrently forked child.
        let create = "printf '#!/bin/sh%s' \"$0\" >program && chmod +x program && mkfifo daemon";
        let mut shell = Command::new("sh");
        let status = shell
            .args(["-c", create, PROGRAM])
            .current_dir(&dir)
            .status();
        assert!(status.unwrap().success());
        let message = serde_json::json!({
            "profile": {"test": true},
            "target": {"name": "suites"},
            "executable": dir.path().join("program"),
            "manifest_path": dir.path().join("Cargo.toml"),
        });
        fs::write(dir.path().join("programs"), message.to_string()).unwrap();
        fs::write(dir.path().join("schedule"), schedule).unwrap();
        Self(dir)
    }

    fn command(&self, arguments: &str) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_ox-test"));
        command.args(["--programs=programs", "--schedule=schedule"]);
        command.args(arguments.split_whitespace());
        command.current_dir(&self.0).env_remove("CI");
        command
    }
}

#[track_caller]
fn assert_run(command: &mut Command, code: i32, expected: &[&str]) {
    let output = command.output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert_eq!(output.status.code(), Some(code), "{text}");
    for part in expected {
        assert!(text.contains(part), "no {part:?} in\n{text}");
    }
}

#[test]
fn only_a_reported_pass_counts() {
    let expected = [
        "output of b::fails",
        "the cause",
        "exited without a result",
        "install a JDK (a::skips)",
        "1 passed, 2 failed, 1 skipped",
    ];
    assert_run(
        &mut Workspace::new("").command("--skip hangs"),
        1,
        &expected,
    );
}

#[test]
fn ci_fails_on_a_skip_that_is_not_listed() {
    let (strict, lenient) = (Workspace::new(""), Workspace::new("a::skips may-skip"));
    let all_of_a = "--skip b:: --skip c::";
    let skipped = ["1 passed, 0 failed, 1 skipped"];
    assert_run(&mut strict.command("a::"), 0, &skipped);
    assert_run(lenient.command(all_of_a).env("CI", "true"), 0, &skipped);
    let failed = ["install a JDK", "1 passed, 1 failed, 0 skipped"];
    assert_run(strict.command(all_of_a).env("CI", "true"), 1, &failed);
    assert_run(lenient.command("a::").env("CI", "true"), 1, &failed);
}

#[test]
fn later_schedule_entries_take_precedence() {
    let workspace = Workspace::new("# comment\na:: test exclusive\n\na::passes check");
    let expected = ["1 passed, 0 failed, 0 skipped"];
    assert_run(&mut workspace.command("--tier check"), 0, &expected);
    let expected = ["0 passed, 0 failed, 1 skipped"];
    assert_run(&mut workspace.command("--tier test"), 1, &expected);
}

#[test]
fn filters_and_schedule_entries_must_match_a_test() {
    for (schedule, arguments, expected) in [
        ("", "passes typo", "the filter `typo`"),
        ("", "--exact passes", "the filter `passes`"),
        ("", "--suite a,z passes", "the suite `z`"),
        ("", "--tier test", "no test is selected"),
        ("a::renamed idle", "passes", "`a::renamed`"),
        ("\na:: hevy", "passes", "schedule:2: unknown attribute"),
    ] {
        let workspace = Workspace::new(schedule);
        assert_run(&mut workspace.command(arguments), 2, &[expected]);
    }
}

#[test]
fn timeout_fails_the_test_and_shows_the_server_log() {
    let expected = ["timed out after 5 s", "the server's last line"];
    let workspace = Workspace::new("");
    assert_run(&mut workspace.command("--timeout 5 hangs"), 1, &expected);
}

#[test]
fn killed_runner_leaves_no_daemon_behind() {
    let workspace = Workspace::new("");
    let mut command = workspace.command("--nocapture hangs");
    let mut runner = command.stdout(Stdio::piped()).spawn().unwrap();
    let mut daemon = fs::File::open(workspace.0.path().join("daemon")).unwrap();
    let mut lines = BufReader::new(runner.stdout.take().unwrap()).lines();
    assert_eq!(lines.next().unwrap().unwrap(), "started");
    runner.kill().unwrap();
    runner.wait().unwrap();
    // The daemon holds the other end of the FIFO until it exits.
    assert_eq!(daemon.read(&mut [0]).unwrap(), 0);
}
