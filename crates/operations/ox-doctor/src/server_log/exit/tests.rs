use super::*;

const FAILED_START: &str = "\
INFO binding to port 0.0.0.0:2181
ERROR Unexpected exception, exiting abnormally
java.lang.RuntimeException: Unable to run quorum server
\tat a.B.c(B.java:1)
Caused by: java.io.IOException: No snapshot found, but there are log entries
\tSuppressed: java.io.IOException: Permission denied
INFO ZooKeeper audit is disabled.
ERROR Exiting JVM with code 1
";

const FULL_DISK: &str = "\
ERROR Severe unrecoverable error, from thread : SyncThread:0
java.io.IOException: No space left on device
";

/// Returns the finding for a log whose entries are given as a level and a message.
fn find_exit(prefix: &str, log: &str) -> Option<Finding> {
    let mut tracker = ExitTracker::default();
    for (number, line) in (1..).zip(log.lines()) {
        let line = match line.split_once(' ') {
            Some((level @ ("INFO" | "WARN" | "ERROR"), message)) => {
                format!("{prefix}2026-05-04 10:00:00,000 [myid:] - {level} [main:A@1] - {message}")
            }
            _ => format!("{prefix}{line}"),
        };
        tracker.on_line(number, &line);
    }
    Some(tracker.exit?.into_finding("log".as_ref()))
}

#[test]
fn innermost_cause_is_quoted_behind_any_prefix() {
    for prefix in [
        "",
        "May 04 10:00:00 zk1 java[7]: ",
        "zk_1  | ",
        "2026-05-04T10:00:00Z stdout F ",
    ] {
        let found = find_exit(prefix, FAILED_START).unwrap();
        let end = "Cause: java.io.IOException: No snapshot found, but there are log entries";
        assert!(
            found.id == Id::Log4 && found.what.ends_with(end),
            "{found:?}"
        );
    }
}

#[test]
fn last_exit_is_reported_with_its_cause() {
    let normal_exit = "INFO Processing srvr command from /a\nERROR Cannot close\n\
                       INFO Exiting normally\nINFO Exiting JVM with code 0";
    for (log, id, end) in [
        (
            &*format!("{FULL_DISK}{normal_exit}"),
            Id::Disk1,
            "No space left on device",
        ),
        (
            &format!("{FAILED_START}ERROR Harmless\nINFO Starting"),
            Id::Log4,
            "log entries",
        ),
        (
            "ERROR Invalid config, exiting abnormally\na.ConfigException: Error processing zoo.cfg\n\
             Caused by: java.io.FileNotFoundException: zoo.cfg (Permission denied)\n\
             Invalid config, exiting abnormally",
            Id::Cfg2,
            "zoo.cfg (Permission denied)",
        ),
        (
            "ERROR zoo.cfg: myid file is missing\nERROR Invalid config, exiting abnormally [ID-1; see]\n\
             zoo.cfg: myid file is missing\nERROR Exiting JVM with code 2\n\
             Invalid config, exiting abnormally [ID-1; see]",
            Id::Id1,
            "myid file is missing",
        ),
        (
            "ERROR Severe unrecoverable error, exiting: a: Input/output error\n\
             ERROR Exiting with code 10 error=a",
            Id::Disk3,
            "Input/output error",
        ),
        (
            "ERROR Exception while listening\njava.net.BindException: Address already in use\n\
             WARN Cannot open channel to 2\nERROR Leaving listener\nERROR Exiting JVM with code 14",
            Id::Port1,
            "Address already in use",
        ),
        (
            "#\n# java.lang.OutOfMemoryError: Java heap space\n#",
            Id::Env1,
            "heap space",
        ),
        (
            "thread 'main' panicked at a.rs:1:2:\nempty queue\nnote: a",
            Id::Env1,
            "empty queue",
        ),
    ] {
        for earlier_runs in ["", FAILED_START] {
            let found = find_exit("", &format!("{earlier_runs}{log}")).expect(log);
            assert!(found.id == id && found.what.ends_with(end), "{found:?}");
        }
    }
}

#[test]
fn unknown_cause_is_not_given_the_advice_for_another() {
    let log = "ERROR Unexpected exception, exiting abnormally\njava.lang.NullPointerException";
    let found = find_exit("", log).unwrap();
    assert_eq!(found.cause, Some(Cause::UnexplainedExit));
    assert!(
        found
            .what
            .ends_with("Cause: java.lang.NullPointerException")
    );
}

#[test]
fn error_is_not_an_exit_if_the_server_runs_afterwards() {
    for log in [
        &*format!("{FAILED_START}INFO binding to port 0.0.0.0:2181"),
        &format!("{FAILED_START}WARN fsync-ing the write ahead log took 1500ms"),
        &format!("{FAILED_START}INFO SIGTERM: stopping\nINFO Exiting JVM with code 0"),
        &format!("{FULL_DISK}WARN PeerState set to LOOKING"),
        "ERROR Unexpected exception causing shutdown\njava.io.EOFException",
        "ERROR Cannot send\njava.io.IOException: Broken pipe\nINFO Exiting normally",
        "INFO created /Invalid config, exiting abnormally",
        "INFO created /Exiting JVM with code 1",
        "WARN Failed\na.NoNodeException: for /ERROR Severe unrecoverable error",
    ] {
        assert_eq!(find_exit("", log), None, "{log}");
    }
}
