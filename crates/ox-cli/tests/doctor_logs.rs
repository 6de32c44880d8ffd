//! Tests `oxkeeper doctor check` on server logs, and on files that resemble them.

use std::fs;
use std::path::Path;
use std::process::Command;

const TIME: &str = "2026-05-04 10:00:00,000 [myid:] -";

/// Runs a command line in `dir`. Returns its exit code and its output.
fn shell(dir: &Path, command: &str) -> (i32, String) {
    let output = Command::new("sh")
        .args([
            "-c",
            &format!("oxkeeper() {{ \"$0\" \"$@\"; }}; {command} 2>&1"),
        ])
        .arg(env!("CARGO_BIN_EXE_oxkeeper"))
        .current_dir(dir)
        .output()
        .unwrap();
    (
        output.status.code().unwrap(),
        String::from_utf8(output.stdout).unwrap(),
    )
}

fn check_file(name: &str, content: impl AsRef<[u8]>) -> (i32, String) {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join(name), content).unwrap();
    shell(dir.path(), &format!("oxkeeper doctor check {name}"))
}

#[test]
fn compressed_logs_and_pipes_are_read() {
    let dir = tempfile::tempdir().unwrap();
    let line = format!("{TIME} WARN  [a:B@1] - Too many connections from /192.0.2.7\n");
    fs::write(dir.path().join("a.log"), line).unwrap();
    for (command, code, expected) in [
        (
            "gzip -c a.log >a.gz; oxkeeper doctor check a.gz",
            4,
            "CONN-1",
        ),
        ("cat a.log | oxkeeper doctor check /dev/stdin", 4, "CONN-1"),
        ("cat a.gz | oxkeeper doctor check /dev/stdin", 4, "CONN-1"),
        ("true | oxkeeper doctor check /dev/stdin", 1, "is empty"),
        (
            "echo dataDir=a | oxkeeper doctor check /dev/stdin",
            1,
            "must contain a server log",
        ),
    ] {
        let (actual, text) = shell(dir.path(), command);
        assert!(
            actual == code && text.contains(expected),
            "{command}: {actual}\n{text}"
        );
    }
}

#[test]
fn only_a_configuration_is_reported_as_an_invalid_one() {
    for (name, content, code, expected) in [
        ("zookeeper.out", &b""[..], 1, "zookeeper.out is empty"),
        (
            "zookeeper.out",
            b"sh: java: not found\n",
            1,
            "not a zoo.cfg or a server log",
        ),
        ("zookeeper.out", b"\xff\xfea\0", 1, "is UTF-16"),
        (
            "zookeeper.log.1.xz",
            b"\xfd7zXZ\0\0",
            1,
            "compressed with xz",
        ),
        ("zoo.cfg", b"", 3, "CFG-2"),
        ("zoo.cfg.new", b"\xff\xfea\0", 3, "CFG-2"),
        ("settings", b"tickTime=2s\n", 3, "CFG-2"),
    ] {
        let (actual, text) = check_file(name, content);
        assert!(
            actual == code && text.contains(expected),
            "{name}: {actual}\n{text}"
        );
    }
}
