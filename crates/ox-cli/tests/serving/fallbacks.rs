//! Runs the binary with the portable fallbacks of ox-platform, as on macOS.

use std::fs::{self, File};
use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Command, Stdio};

use rustix::process::Signal;

use super::{OXKEEPER_BINARY, ServerProcess};

/// Returns a command that runs in `home` and creates its temporary files in `home/tmp`.
fn oxkeeper(home: &Path, arguments: &str) -> Command {
    fs::create_dir_all(home.join("tmp")).unwrap();
    let mut command = Command::new(OXKEEPER_BINARY);
    command.args(arguments.split(' ')).current_dir(home);
    command.env("TMPDIR", home.join("tmp"));
    command.env("OX_TEST_FALLBACKS", "yes");
    command
}

#[track_caller]
fn stdout_of(command: &mut Command) -> Vec<u8> {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{output:?}");
    output.stdout
}

#[track_caller]
fn failure_of(command: &mut Command) -> String {
    let output = command.output().unwrap();
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
}

fn shell(home: &Path, port: u16, command: &str) -> String {
    let arguments = format!("shell -q -server 127.0.0.1:{port} {command}");
    String::from_utf8(stdout_of(&mut oxkeeper(home, &arguments))).unwrap()
}

/// Writes `/a` to a server in `home/data`, checks that it used a fallback, and kills it.
fn write_and_kill(home: &Path) {
    let server = ServerProcess::start(&mut oxkeeper(home, "serve 0 data"));
    shell(home, server.port, "create /a durable");
    // SIGKILL discards the queued log lines.
    let warning = "does not support preallocation";
    server.process.wait_for_log(warning);
    server.stop_with_signal(Signal::KILL);
}

#[test]
#[cfg_attr(not(debug_assertions), ignore = "needs debug assertions")]
fn write_survives_a_kill_and_a_streamed_backup() {
    let home = tempfile::tempdir().unwrap();
    let home = home.path();
    write_and_kill(home);
    let backup = stdout_of(&mut oxkeeper(home, "backup data -"));
    fs::write(home.join("backup"), backup).unwrap();
    let backup = File::open(home.join("backup")).unwrap();
    stdout_of(oxkeeper(home, "restore - --to restored").stdin(backup));
    for dir in ["data", "restored"] {
        let server = ServerProcess::start(&mut oxkeeper(home, &format!("serve 0 {dir}")));
        assert_eq!(shell(home, server.port, "get /a"), "durable", "{dir}");
    }
    assert_eq!(fs::read_dir(home.join("tmp")).unwrap().count(), 0);
}

#[test]
#[cfg_attr(not(debug_assertions), ignore = "needs debug assertions")]
fn server_warns_if_resident_memory_is_unknown() {
    let home = tempfile::tempdir().unwrap();
    let server = ServerProcess::start(&mut oxkeeper(home.path(), "serve 0 data"));
    let warning = "the system does not report resident memory";
    server.process.wait_for_log(warning);
}

#[test]
#[cfg_attr(not(debug_assertions), ignore = "needs debug assertions")]
fn restore_and_repair_are_refused_unless_the_directory_is_known_to_be_unused() {
    let home = tempfile::tempdir().unwrap();
    let home = home.path();
    write_and_kill(home);
    stdout_of(&mut oxkeeper(home, "backup data backup"));
    fs::write(home.join("data/version-2/log.ff"), "").unwrap();
    fs::create_dir(home.join("other")).unwrap();
    let restore = "restore backup --to other";
    for arguments in [restore, "doctor repair LOG-3 data --yes"] {
        let error = failure_of(oxkeeper(home, arguments).env("PATH", home));
        assert!(error.contains("cannot run lsof"), "{error}");
    }
    assert!(home.join("data/version-2/log.ff").exists());

    let server = ServerProcess::start(&mut oxkeeper(home, "serve 0 other"));
    shell(home, server.port, "create /b");
    // An open log is recognized even after it is deleted.
    fs::remove_dir_all(home.join("other/version-2")).unwrap();
    let error = failure_of(&mut oxkeeper(home, restore));
    let expected = match Command::new("lsof").arg("-v").output() {
        Ok(_) => format!("a server (process {}) is using", server.process.pid()),
        Err(_) => "cannot run lsof".to_owned(),
    };
    assert!(error.contains(&expected), "{error}");
}

#[test]
#[cfg_attr(not(debug_assertions), ignore = "needs debug assertions")]
fn test_server_restarts_on_its_port_and_exits_with_its_supervisor() {
    let home = tempfile::tempdir().unwrap();
    let home = home.path();
    let mut command = oxkeeper(home, "test-server");
    command.arg(format!("dataDir={}", home.join("data").display()));
    let command = command.stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut supervisor = command.spawn().unwrap();
    let mut responses = BufReader::new(supervisor.stdout.take().unwrap()).lines();
    let started = responses.next().unwrap().unwrap();
    let port = started.strip_prefix("ok 127.0.0.1:").expect(&started);
    writeln!(supervisor.stdin.as_ref().unwrap(), "restart 1").unwrap();
    assert_eq!(responses.next().unwrap().unwrap(), "ok");
    assert_eq!(shell(home, port.parse().unwrap(), "ls /"), "zookeeper\n");

    let lock = File::open(home.join("data/version-2/oxkeeper.lock")).unwrap();
    assert!(lock.try_lock().is_err());
    supervisor.kill().unwrap();
    supervisor.wait().unwrap();
    ox_launch::wait_for("the server to exit", || lock.try_lock().ok());
}
