//! What a standalone server saves if a supervisor stops it during a files alarm.

use rustix::process::Signal;

use super::Installation;

/// Runs the commands that a stopped server has logged, and expects the tree to be back.
#[track_caller]
fn restore_as_logged(server: &Installation, log: &str) {
    let (_, rest) = log.split_once("run as its user: ").expect(log);
    // Root needs its capabilities to rule out that another server on this host uses the directory.
    server
        .run_under("", rest.lines().next().unwrap())
        .expect(0, &[]);
    server.start();
    server.shell("stat /kept").expect(0, &[]);
}

#[test]
fn saved_tree_is_loaded_only_after_a_restore() {
    let server = Installation::start_standalone("");
    server.change("rm -r data/version-2");
    let log = server.stop(Signal::TERM);
    assert!(log.contains("oxkeeper.quarantine/1-memory"), "{log}");
    server.start();
    server.shell("stat /kept").expect(1, &["does not exist"]);
    server.run("oxkeeper doctor check conf/zoo.cfg").expect(
        4,
        &["DIR-4", "stopped during a files alarm", "oxkeeper restore"],
    );
    // The start has overwritten the first log.
    restore_as_logged(&server, &server.stop(Signal::TERM));
}

#[test]
fn tree_is_saved_if_the_log_directory_is_lost() {
    for damage in ["rm -r txnlog", "truncate -s 0 txnlog/version-2/log.*"] {
        let server = Installation::start_standalone("dataLogDir=./txnlog");
        server.change(damage);
        restore_as_logged(&server, &server.stop(Signal::TERM));
    }
}

#[test]
fn saving_creates_no_directory_that_a_start_may_not_create() {
    let server = Installation::standalone("datadir.autocreate=false");
    server.change("mkdir data/version-2");
    server.start();
    server.shell("create /kept").expect(0, &[]);
    server.change("rm -r data/version-2");
    let log = server.stop(Signal::TERM);
    assert!(!server.path("data/version-2").exists());
    restore_as_logged(&server, &log);
}

#[test]
fn nothing_is_saved_without_an_alarm_or_a_data_directory() {
    let server = Installation::start_standalone("");
    server.stop(Signal::TERM);
    assert!(!server.path("data/version-2/oxkeeper.quarantine").exists());
    server.start();
    server.change("rm -r data");
    let log = server.stop(Signal::TERM);
    assert!(log.contains("cannot save the tree"), "{log}");
    assert!(!server.path("data").exists());
}
