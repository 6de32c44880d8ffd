//! Tests what the timeline adds to a client's events, and what it folds.

use std::net::TcpStream;
use std::time::Duration;

use compat_tests::cluster_command::{
    cluster, config_path, connect, describe_client, plan, wait_for_run,
};
use compat_tests::ensemble::wait_for;
use compat_tests::http::loopback_address;
use compat_tests::pki::{StoreFormat, create_openssl_authority};
use compat_tests::ports::ReservedPort;
use compat_tests::programs::run_oxkeeper;
use compat_tests::server::{ServerKind, ServerSetup};
use compat_tests::suite::SkipReason;
use compat_tests::wire::{
    AUTH_XID, Connection, EPHEMERAL, WAIT_TIMEOUT, auth_body, connect_request, create_request_body,
    new_session_request, op,
};
use rustix::net::sockopt::set_socket_linger;
use rustix::process::Signal;
use serde_json::Value;

use super::requests::assert_contains;

pub(super) fn repetitions_are_folded_with_their_count() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let setup = ServerSetup::new(ServerKind::Oxkeeper, home.path());
    let server = setup.with_config("maxSessionTimeout", "600000").start()?;
    let config = config_path(home.path());
    let refuse = |request: &[u8]| {
        let mut connection = Connection::open(server.address()).expect("connect");
        connection.send(request);
        let _ = connection.receive_frame(WAIT_TIMEOUT);
    };
    refuse(&connect_request(7, &[0; 16], 4000, 0));
    (0..89).for_each(|_| refuse(&connect_request(0, &[0; 16], 4000, 1 << 62)));
    let _sessions = [(); 9].map(|()| connect(server.address()));

    let unfiltered = cluster(&["events", &config]).stdout;
    let filtered = cluster(&["events", &config, "--client", "127.0.0.1"]).stdout;
    for text in [&unfiltered, &filtered] {
        assert_eq!(text.matches("must try another server").count(), 1, "{text}");
        assert_contains(
            text,
            &["the last of 89 since 20", "incorrect session password"],
        );
        for noise in [
            "recording since",
            "requested_timeout_ms",
            "Ephemerals",
            "Watched",
        ] {
            assert!(!text.contains(noise), "{text}");
        }
    }
    assert_contains(&filtered, &["the last of 9 since 20"]);
    let json = cluster(&["events", &config, "--client", "127.0.0.1", "--json"]).json();
    let events = json["events"].as_array().into_iter().flatten();
    let of_client = events.filter(|event| event["client"] != Value::Null);
    assert_eq!(of_client.count(), 1 + 89 + 9);
    let since = cluster(&["events", &config, "--since", "1000h"]).stdout;
    assert_contains(&since, &["Server: recording since"]);
    Ok(())
}

pub(super) fn client_timeline_has_the_pause_and_election_of_its_member() -> Result<(), SkipReason> {
    let mut ensemble = plan(&[ServerKind::Oxkeeper; 3])
        .with_sample_timing()
        .start()?;
    let (leader, follower) = (ensemble.wait_for_leader(), ensemble.learner_ids()[0]);
    let mut client = connect(ensemble.client_address(leader));
    let (session, address) = describe_client(&mut client);
    ensemble.pause(leader);
    ensemble.wait_for_log(follower, "election started");
    ensemble.resume(leader);
    let config = config_path(ensemble.home_dir(follower));
    for filter in [["--session", &session], ["--client", &address]] {
        wait_for_run(&[&["events", &config], &filter[..]].concat(), 0, |run| {
            let expected = [
                "this server was paused",
                "ELECTED LEADER: the previous leader",
            ];
            expected.iter().all(|text| run.stdout.contains(text))
        });
    }
    let other = cluster(&["events", &config, "--client", "127.0.0.99"]).stdout;
    assert_contains(&other, &["No matching events"]);
    Ok(())
}

pub(super) fn start_says_how_the_previous_run_ended() -> Result<(), SkipReason> {
    const NO_END: &str = "the previous run has no recorded end";
    let home = tempfile::tempdir().expect("create a temporary directory");
    let setup = ServerSetup::new(ServerKind::Oxkeeper, home.path());
    let timeline = || cluster(&["events", &config_path(home.path())]).stdout;
    let server = setup.start_and_snapshot()?;
    server.wait_for_log("starting with an empty tree");
    // The first write creates the transaction log, which this directory prevents.
    let obstacle = setup.snapshot_dir().join("log.1");
    std::fs::create_dir(&obstacle).expect("create the directory");
    let mut connection = Connection::open(server.address()).expect("connect");
    connection.send(&new_session_request(4000));
    server.wait_for_exit(WAIT_TIMEOUT);
    std::fs::remove_dir(&obstacle).expect("remove the directory");
    setup.start()?.terminate();
    let taken = std::net::TcpListener::bind("127.0.0.1:0").expect("bind a port");
    let port = taken
        .local_addr()
        .expect("a bound socket")
        .port()
        .to_string();
    let admin = setup.clone().with_config("admin.enableServer", "true");
    let failed = admin.with_config("admin.serverPort", &port).try_start()?;
    failed.expect_err("the port is in use");

    let server = setup.start()?;
    assert!(!server.read_log().contains("starting with an empty tree"));
    let text = timeline();
    assert_contains(
        &text,
        &[
            "server failed: ",
            "log.1",
            "server stopped by SIGTERM",
            "server started (zxid 0x0, 4 znodes, dataDir /",
            "Address already in use",
        ],
    );
    assert!(!text.contains(NO_END), "{text}");
    wait_for("the saved start", || {
        let saved = std::fs::read_to_string(home.path().join("data/oxkeeper.events")).ok()?;
        (saved.matches("server-started").count() == 4).then_some(())
    });
    server.send_signal(Signal::KILL);
    server.wait_for_exit(WAIT_TIMEOUT);
    let _server = setup.start()?;
    assert_eq!(timeline().matches(NO_END).count(), 1);
    Ok(())
}

pub(super) fn refusals_reach_the_timeline_and_the_doctor() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let server = ServerSetup::new(ServerKind::Oxkeeper, home.path())
        .without_config("4lw.commands.whitelist")
        .start()?;
    let config = config_path(home.path());
    let doctor = || run_oxkeeper(&["doctor", "check", &config]);
    let before = doctor();
    assert!(!doctor().text().contains("refused"));
    for _ in 0..6 {
        server.four_letter_word("ruok").expect("send the word");
    }
    let timeline = cluster(&["events", &config]).stdout;
    assert_eq!(timeline.matches("refused ").count(), 1, "{timeline}");
    assert_eq!(
        server
            .wait_for_log("refused ruok")
            .matches("refused ")
            .count(),
        1
    );
    let credentials = auth_body("unknown-scheme", "ann:secret");
    connect(server.address()).call_with_xid(AUTH_XID, op::AUTH, &credentials);
    server.wait_for_log("the credentials were rejected");
    let after = doctor();
    assert_contains(
        &after.stderr,
        &[
            "note: 127.0.0.1 was refused at",
            "refused ruok",
            "the credentials were rejected",
        ],
    );
    assert_eq!(after.code(), before.code());
    let mut ahead = Connection::open(server.address()).expect("connect");
    ahead.send(&connect_request(0, &[0; 16], 4000, 1 << 62));
    let _ = ahead.receive_frame(WAIT_TIMEOUT);
    doctor().expect_exit(4, &["CLIENT-1 (warning)"]);
    Ok(())
}

pub(super) fn probes_and_own_commands_cause_no_event_or_finding() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let authority = create_openssl_authority(&home.path().join("pki"))?;
    let [secure, admin] = [(); 2].map(|()| ReservedPort::reserve());
    let mut setup = ServerSetup::new(ServerKind::Oxkeeper, home.path())
        .without_config("4lw.commands.whitelist")
        .with_config("secureClientPort", &secure.number().to_string())
        .with_admin_port(&admin);
    for (key, value) in authority.config_entries("ssl", "server", StoreFormat::Pem) {
        setup = setup.with_config(&key, &value);
    }
    let server = setup.start()?;
    let config = config_path(home.path());
    let address = server.address().to_string();
    let doctor = || run_oxkeeper(&["doctor", "check", &config]);
    let before = doctor();
    for port in [server.address().port(), secure.number(), admin.number()] {
        // HAProxy ends a check with a reset.
        for linger in [None, Some(Duration::ZERO)].repeat(5) {
            let probe = TcpStream::connect(loopback_address(port)).expect("connect");
            set_socket_linger(&probe, linger).expect("set the socket option");
        }
    }
    for command in [
        &["status"][..],
        &["cluster", "status"],
        &["doctor", "check"],
    ] {
        for target in [&config, &address] {
            run_oxkeeper(&[command, &[target]].concat());
        }
    }
    let after = doctor();
    assert_eq!(after.code(), before.code(), "{after:?}");
    let timeline = cluster(&["events", &config, "--json"]).json();
    let mut events = timeline["events"].as_array().expect("a list").iter();
    assert!(events.all(|event| event["client"].is_null()), "{timeline}");
    Ok(())
}

pub(super) fn steps_of_a_normal_restart_are_left_to_json() -> Result<(), SkipReason> {
    let mut ensemble = plan(&[ServerKind::Oxkeeper; 3]).start()?;
    let (leader, follower) = (ensemble.wait_for_leader(), ensemble.learner_ids()[0]);
    ensemble.stop(follower);
    ensemble.start_all()?;
    let config = config_path(ensemble.home_dir(leader));
    let json = wait_for_run(&["events", &config, "--json"], 0, |_| true).stdout;
    let text = cluster(&["events", &config]).stdout;
    assert_contains(&text, &["server stopped", "rejoined normally"]);
    for step in [
        "Synchronizing with",
        "lost the election connection",
        "serving clients",
    ] {
        assert!(
            text.matches(step).count() < json.matches(&format!("\"text\":\"{step}")).count(),
            "{step}: {text}"
        );
    }
    // Only the other members can tell when a member crashed.
    let other = ensemble
        .learner_ids()
        .into_iter()
        .find(|sid| *sid != follower);
    ensemble.kill(other.expect("a second follower"));
    wait_for_run(&["events", &config], 3, |run| {
        run.stdout.contains("lost the election connection")
    });
    Ok(())
}

pub(super) fn learner_addresses_are_logged_and_shown() -> Result<(), SkipReason> {
    let ensemble = plan(&[ServerKind::Oxkeeper; 3]).start()?;
    let leader = ensemble.wait_for_leader();
    let config = config_path(ensemble.home_dir(leader));
    let file = ensemble.scratch_path("backup.tar").display().to_string();
    let address = ensemble.client_address(leader).to_string();
    let backup = run_oxkeeper(&["backup", &address, &file]);
    assert!(backup.status.success(), "{backup:?}");
    // A backup is an observer with a negative ID. Its first connection only looks for the leader.
    ensemble.wait_for_log(leader, "learner is up to date sid=-");
    let log = ensemble.read_log(leader);
    let followers = ensemble.learner_ids();
    for sid in &followers {
        assert_contains(&log, &[&format!("from a learner sid={sid} address=127.")]);
    }
    let (_, fields) = log.rsplit_once("from a learner sid=-").expect("the line");
    let fields = fields.lines().next().expect("the line");
    let (sid, address) = fields.split_once(" address=").expect("an address");
    assert_contains(
        &cluster(&["events", &config]).stdout,
        &[&format!("server -{sid} connected from {address}")],
    );
    Ok(())
}

pub(super) fn recursive_history_omits_existing_parents() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let server = ServerSetup::new(ServerKind::Oxkeeper, home.path()).start()?;
    let mut client = connect(server.address());
    for (path, flags) in [("/parent", 0), ("/parent/lock", EPHEMERAL)] {
        client.create(path, b"", flags);
        client.call(op::CREATE, &create_request_body(path, b"", flags));
    }
    let config = config_path(home.path());
    let recursive = run_oxkeeper(&["history", &config, "/parent", "--recursive"]).stderr;
    assert_eq!(recursive.matches("NodeExists").count(), 1, "{recursive}");
    assert_contains(&recursive, &["create on /parent/lock"]);
    assert_contains(
        &run_oxkeeper(&["history", &config, "/parent"]).stderr,
        &["NodeExists"],
    );
    Ok(())
}
