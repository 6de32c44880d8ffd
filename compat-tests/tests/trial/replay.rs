//! Tests `oxkeeper trial replay`.

pub(super) mod completeness;

use std::fs;
use std::time::{Duration, Instant};

use compat_tests::apache::ApacheVersion::{V3_4_14, V3_5_10, V3_6_4, V3_7_2};
use compat_tests::ensemble::wait_for;
use compat_tests::server::ServerKind;
use compat_tests::suite::SkipReason;
use compat_tests::wire::{
    ANN_DIGEST, Client, EPHEMERAL, SEQUENTIAL, create_request_body, op, set_data_body,
};

use super::{run, setup, temporary_dir, write_file};

pub(super) fn replay_reproduces_the_tree_on_both_servers() -> Result<(), SkipReason> {
    let home = temporary_dir();
    let dir = home.path();
    let source = setup(ServerKind::Oxkeeper, dir);
    let server = source.start()?;
    let mut owner = Client::connect(server.address());
    owner.create("/app", b"seeded", 0);
    owner.create("/app/lock", b"", EPHEMERAL);
    server.terminate();
    let server = source.start_and_snapshot()?;
    Client::resume_session(server.address(), owner.session, 30_000)
        .expect("resume the session")
        .close();
    let mut client = Client::connect(server.address());
    // Each create depends on the one before it.
    let mut path = "/app".to_owned();
    for _ in 0..300 {
        path = client.create(&format!("{path}/n"), b"logged", SEQUENTIAL);
    }
    assert_ne!(
        client
            .call(op::CREATE, &create_request_body("/app", b"", 0))
            .error,
        0
    );
    client.call_expecting_success(op::SET_DATA, &set_data_body("/app", b"changed", 0));
    client.close();
    let address = server.address();
    run(
        dir,
        &format!(
            "shell -q -server {address} deleteall {}",
            &path[..path.len() - 24]
        ),
    )
    .expect_exit(0, &[]);
    fs::remove_file(dir.join("logs/version-2/log.1")).expect("delete the first log");

    for kind in [ServerKind::Oxkeeper, ServerKind::reference()] {
        let scratch = setup(kind, &dir.join(kind.to_string())).start()?;
        let replay = format!(
            "trial replay zoo.cfg --max-speed --into {}",
            scratch.address()
        );
        let expected = [
            "2 znodes from zxid 0x3",
            "303 writes",
            "; 0 failed",
            "p99",
            "Server:     3.",
            "no reads",
        ];
        run(dir, &replay).expect_exit(0, &expected);
        let compare = format!("compare {address} {} --ignore-stat", scratch.address());
        run(dir, &compare).expect_exit(0, &["equal: 299 znodes"]);

        run(dir, &replay).expect_exit(1, &["already has data, such as /app"]);
        run(dir, &compare).expect_exit(0, &["equal"]);
    }
    Ok(())
}

pub(super) fn replay_keeps_the_original_pace_and_restrictions() -> Result<(), SkipReason> {
    const LOGGED: Duration = Duration::from_secs(1);
    let home = temporary_dir();
    let dir = home.path();
    let server = setup(ServerKind::Oxkeeper, dir).start()?;
    let mut client = Client::connect(server.address());
    client.create_with_acl("/secret", b"restricted", &[(31, "digest", ANN_DIGEST)]);
    let started = Instant::now();
    wait_for("a second of writes", || {
        let is_last = started.elapsed() > LOGGED;
        client.create("/n", b"", SEQUENTIAL);
        is_last.then_some(())
    });
    server.terminate();

    let _scratch = setup(ServerKind::Oxkeeper, &dir.join("b")).start()?;
    write_file(dir.join("auth"), "bob:other\n");
    let replay = "trial replay zoo.cfg --into b/zoo.cfg --digest-auth-file auth --json";
    let report = run(dir, replay).expect_exit(0, &[]);
    let (report, notice) = report.split_once('\n').expect("a line");
    assert!(notice.contains("at their original pace"), "{notice}");
    let report: serde_json::Value = serde_json::from_str(report).expect("parse the report");
    assert!(
        report["seconds"].as_f64() >= Some(LOGGED.as_secs_f64()),
        "{report}"
    );
    assert_eq!(report["rewrittenAcls"], 1);
    run(dir, "export b/zoo.cfg /secret").expect_exit(0, &["digest:bob:"]);
    run(dir, "shell -q -server b/zoo.cfg get /secret").expect_exit(1, &["Insufficient permission"]);
    run(dir, "trial replay data --into b/zoo.cfg").expect_exit(1, &["--data-log-dir"]);
    Ok(())
}

pub(super) fn replay_refuses_an_empty_server_with_history() -> Result<(), SkipReason> {
    for kind in [ServerKind::Oxkeeper, ServerKind::reference()] {
        let home = temporary_dir();
        let dir = home.path();
        let server = setup(kind, dir).start()?;
        Client::connect(server.address()).create("/gone", b"", 0);
        run(dir, "shell -q -server zoo.cfg delete /gone").expect_exit(0, &[]);
        run(dir, "trial replay zoo.cfg --into zoo.cfg --max-speed")
            .expect_exit(1, &["has been written to before"]);
    }
    Ok(())
}

pub(super) fn replay_stops_at_the_initial_end_of_the_log() -> Result<(), SkipReason> {
    let home = temporary_dir();
    let dir = home.path();
    let server = setup(ServerKind::Oxkeeper, dir).start()?;
    let _session = Client::connect(server.address());
    // The replay's own session is the source's second transaction.
    run(dir, "trial replay zoo.cfg --into zoo.cfg --json").expect_exit(0, &[r#""skipped":1"#]);
    Ok(())
}

pub(super) fn old_servers_with_data_are_refused_by_replay() -> Result<(), SkipReason> {
    let home = temporary_dir();
    let dir = home.path();
    let source = setup(ServerKind::Oxkeeper, dir).start()?;
    Client::connect(source.address()).create("/app", b"", 0);
    for version in [V3_4_14, V3_5_10, V3_6_4, V3_7_2] {
        let scratch = setup(ServerKind::Apache(version), &dir.join(version.to_string())).start()?;
        let replay = format!(
            "trial replay zoo.cfg --max-speed --into {}",
            scratch.address()
        );
        run(dir, &replay).expect_exit(0, &["1 write up to", "; 0 failed"]);
        run(dir, &replay).expect_exit(1, &["already has data, such as /app"]);
        let mut client = Client::connect(scratch.address());
        client.delete("/app");
        run(dir, &replay).expect_exit(1, &["has been written to before"]);
        assert!(client.get("/app").is_none(), "{version}");
    }
    Ok(())
}
