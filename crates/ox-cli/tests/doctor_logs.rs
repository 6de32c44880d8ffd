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

#[test]
fn failed_start_is_quoted_once_with_its_cause() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("zoo.cfg"), "dataDir=./data\ntickTime=2s\n").unwrap();
    let command = "oxkeeper serve zoo.cfg >log 2>&1; oxkeeper doctor check --json log";
    let (code, text) = shell(dir.path(), command);
    assert_eq!((code, text.lines().count()), (3, 1), "{text}");
    assert!(
        text.starts_with(r#"{"id":"CFG-2""#) && text.contains("Cause: "),
        "{text}"
    );
}

#[test]
fn exit_in_a_docker_log_is_reported_until_the_server_runs_again() {
    let wrap = |line: &str| format!("{}\n", serde_json::json!({"log": format!("{line}\n")}));
    let failure = wrap(&format!(
        "{TIME} ERROR [main:A@1] - Unexpected exception, exiting abnormally"
    )) + &wrap("a.NewException: \u{7}unknown");
    let (code, text) = check_file("container.log", &failure);
    assert_eq!(code, 3, "{text}");
    assert!(
        text.starts_with("ENV-1 (problem): the server exited with an error\n"),
        "{text}"
    );
    assert!(
        text.contains("Cause: a.NewException: \\u{7}unknown\n") && !text.contains("swap"),
        "{text}"
    );
    let restart = wrap(&format!(
        "{TIME} INFO  [main:A@1] - binding to port 0.0.0.0:2181"
    ));
    assert_eq!(check_file("container.log", failure + &restart).0, 0);
}

#[test]
fn documented_symptoms_lead_to_their_faults() {
    /// These are not messages of a server, or are also logged by a healthy one.
    const NOT_DIAGNOSED: [&str; 5] = [
        "LOOKING",
        "ConnectionLoss",
        "Packet len ... is out of range",
        "NoAuth",
        "NodeExists",
    ];
    let page =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/operating/troubleshooting.md");
    let page = fs::read_to_string(page).unwrap();
    let mut checked = 0;
    for table in page.split("| Symptom | See |\n").skip(1) {
        for row in table.lines().take_while(|line| line.starts_with('|')) {
            let (symptoms, faults) = row.split_once(" | ").unwrap();
            let Some((link, _)) = faults.split_once("](../reference/faults.md#") else {
                continue;
            };
            let heading = format!("{} (", link.rsplit('[').next().unwrap());
            let quoted = symptoms.split('`').skip(1).step_by(2);
            for symptom in quoted.filter(|symptom| !NOT_DIAGNOSED.contains(symptom)) {
                let error = format!(
                    "{TIME} ERROR [main:A@1] - Unexpected exception, exiting abnormally\n\
                     java.io.IOException: {symptom} 2000000\n"
                );
                let (_, text) = check_file("server.log", error.repeat(20));
                assert!(text.contains(&heading), "{symptom}: {text}");
                checked += 1;
            }
        }
    }
    assert!(checked >= 20, "only {checked} symptoms were found");
}

#[test]
fn failed_handshake_is_not_called_an_invalid_certificate() {
    for (reason, expected) in [
        (": not a TLS record", "sent plaintext"),
        (
            " with session 0x0\na.NotSslRecordException: not an SSL/TLS record",
            "sent plaintext",
        ),
        (
            ": the peer did not present the required client certificate",
            "needs a key store",
        ),
    ] {
        let log = format!("{TIME} WARN  [a:B@1] - Unsuccessful handshake{reason}\n");
        let (code, text) = check_file("server.log", log);
        assert_eq!(code, 4, "{text}");
        assert!(
            text.starts_with("TLS-1 (warning): TLS handshake failed\n"),
            "{text}"
        );
        assert!(text.contains(expected) && !text.contains("renew"), "{text}");
    }
}

#[test]
fn fault_of_an_earlier_run_says_that_the_server_has_started_since() {
    let failure = format!("{TIME} ERROR [main:a@1] - cannot write: No space left on device\n");
    let start = format!("{TIME} INFO  [main:a@1] - binding to port 0.0.0.0:2181\n");
    for (log, is_past) in [(failure.clone() + &start, true), (start + &failure, false)] {
        let (code, text) = check_file("server.log", log);
        assert_eq!(
            (code, text.contains("has started since")),
            (3, is_past),
            "{text}"
        );
    }
}
