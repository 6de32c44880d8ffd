//! Tests faults in running ensembles, in configurations, and those visible only in server logs.

use std::collections::BTreeMap;
use std::fs;
use std::io::Write;
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::thread;

use compat_tests::ensemble::{Ensemble, EnsembleBuilder, wait_for};
use compat_tests::faults::tracer::{self, FaultInjection, SyscallFault, require_strace};
use compat_tests::pki::{CertificateAuthority, CertificateValidity, StoreFormat};
use compat_tests::ports::ReservedPort;
use compat_tests::server::{ServerKind, ServerSetup};
use compat_tests::suite::{self, SkipReason, TestCase};
use compat_tests::test_cases;
use compat_tests::wire::{Client, JuteWriter, connect_request};
use serde_json::Value;

use super::run_doctor;

mod verdicts;

pub(super) fn tests() -> Vec<TestCase> {
    let mut tests = test_cases![
        healthy_ensemble_has_no_findings,
        missing_members_are_reported,
        "verdicts::isolated_apache_member" => verdicts::isolated_member(ServerKind::reference()),
        "verdicts::isolated_oxkeeper_member" => verdicts::isolated_member(ServerKind::Oxkeeper),
        config_drift_is_reported,
        default_whitelist_hides_nothing_from_the_token,
        edited_members_are_reported_unless_they_are_dynamic,
        "client_overload_is_detected_on_apache" => detects_client_overload(ServerKind::reference()),
        "client_overload_is_detected_on_oxkeeper" => {
            detects_client_overload(ServerKind::under_test())
        },
        slow_disk_is_detected,
        expired_certificate_is_detected,
        disabled_four_letter_words_are_reported,
        other_service_on_the_port_is_reported,
        configurations_are_validated_and_compared,
        wrong_protocol_is_detected_in_the_server_log,
        failed_start_is_quoted_from_the_server_log,
    ];
    let verdicts = test_cases![
        verdicts::fenced_member,
        verdicts::removed_member,
        verdicts::silent_majority
    ];
    tests.extend(suite::with_prefix("verdicts::", verdicts));
    tests
}

/// The only four-letter words that `oxkeeper doctor` is allowed to use in these tests.
pub(super) const ALLOWED_COMMANDS: &str = "srvr,mntr,conf,cons,hash";

/// Runs `oxkeeper doctor check` and returns its messages, grouped by fault ID.
#[track_caller]
pub(super) fn findings_by_id(args: &[&str]) -> BTreeMap<String, Vec<String>> {
    let response = run_doctor(&[&["check", "--json"], args].concat());
    let mut found: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for line in response.stdout.lines() {
        let line: Value = serde_json::from_str(line).expect("parse the JSON");
        let text = |key: &str| line[key].as_str().unwrap_or_default().to_owned();
        let what = format!("{} {}", text("server"), text("what"));
        found.entry(text("id")).or_default().push(what);
    }
    let expected = if found.is_empty() { [0, 1] } else { [3, 4] };
    assert!(
        response.code().is_some_and(|code| expected.contains(&code)),
        "{response:?}"
    );
    found
}

fn configure_mixed_ensemble() -> Ensemble {
    let kinds = [
        ServerKind::under_test(),
        ServerKind::reference(),
        ServerKind::under_test(),
    ];
    let plan = EnsembleBuilder::with_voters(&kinds)
        .with_config("4lw.commands.whitelist", ALLOWED_COMMANDS);
    plan.build()
}

fn healthy_ensemble_has_no_findings() -> Result<(), SkipReason> {
    let mut ensemble = configure_mixed_ensemble();
    ensemble.start_all()?;
    for sid in ensemble.server_ids() {
        let response = run_doctor(&["check", &ensemble.client_address(sid).to_string()]);
        assert_eq!(response.code(), Some(0), "{response:?}");
        assert_eq!((&*response.stdout, &*response.stderr), ("", ""));
    }
    Ok(())
}

fn missing_members_are_reported() -> Result<(), SkipReason> {
    let mut ensemble = configure_mixed_ensemble();
    ensemble.start_all()?;
    let first = ensemble.client_address(1).to_string();
    // Without a transaction, a member that loses its leader hides the membership.
    Client::connect(ensemble.client_address(1)).close();
    ensemble.kill(3);
    // If it was the leader, the others elect one first.
    let seen = wait_for("the others to serve", || {
        let seen = findings_by_id(&[&first]);
        let few = seen.get("QUORUM-1")?[0].contains("2 of 3 voters are serving");
        few.then_some(seen)
    });
    let port = ensemble.client_address(3).to_string();
    assert!(
        seen["NET-1"].iter().any(|what| what.starts_with(&port)),
        "{seen:?}"
    );
    let election = ensemble.peer_ports(3).0.to_string();
    assert!(
        seen["NET-1"].iter().any(|what| what.contains(&election)),
        "{seen:?}"
    );

    ensemble.kill(2);
    wait_for("a member without a leader", || {
        ensemble.query_role(1).is_none().then_some(())
    });
    let seen = findings_by_id(&[&first]);
    assert!(seen["QUORUM-1"][0].contains("1 of 3 voters"), "{seen:?}");
    let config = ensemble.home_dir(1).join("zoo.cfg").display().to_string();
    let seen = findings_by_id(&[&first, &config]);
    let named = |what: &String| what.ends_with("Missing: server.2, server.3");
    assert!(seen["QUORUM-1"].iter().any(named), "{seen:?}");
    Ok(())
}

fn config_drift_is_reported() -> Result<(), SkipReason> {
    let mut ensemble = configure_mixed_ensemble();
    ensemble.set_config_value(3, "maxSessionTimeout", "50000");
    ensemble.set_config_value(3, "4lw.commands.whitelist", "*");
    ensemble.start_all()?;
    let seen = findings_by_id(&[&ensemble.client_address(1).to_string()]);
    let third = ensemble.client_address(3).to_string();
    assert!(
        seen["CFG-1"][0].contains("maxSessionTimeout is 120000 on server.1"),
        "{seen:?}"
    );
    assert!(
        seen["CFG-1"][0].contains(&format!("50000 on server.3 ({third})")),
        "{seen:?}"
    );
    assert!(seen["EXPOSE-1"][0].starts_with(&third), "{seen:?}");
    assert_eq!(seen.len(), 2, "{seen:?}");
    Ok(())
}

/// Returns the result of checking a member's `zoo.cfg`.
fn check_config_of(ensemble: &Ensemble, sid: usize) -> super::CommandOutput {
    run_doctor(&[
        "check",
        &ensemble.home_dir(sid).join("zoo.cfg").to_string_lossy(),
    ])
}

fn plan_with_default_whitelist() -> EnsembleBuilder {
    EnsembleBuilder::with_voters(&[ServerKind::Oxkeeper; 3])
        .with_config("4lw.commands.whitelist", "srvr")
        .with_config("autopurge.purgeInterval", "24")
}

fn default_whitelist_hides_nothing_from_the_token() -> Result<(), SkipReason> {
    // The doctor sees neither the members' system properties nor the observer's file.
    let mut ensemble = plan_with_default_whitelist()
        .with_observers(&[ServerKind::Oxkeeper])
        .with_property("jute.maxbuffer", "2000000")
        .build();
    ensemble.set_config_value(4, "syncLimit", "77");
    ensemble.start_all()?;
    let mut client = Client::connect(ensemble.client_address(2));
    client.create("/large", &[b'x'; 900_000], 0);
    client.get("/large").expect("the znode exists");
    client.close();
    let output = check_config_of(&ensemble, 1);
    assert!(
        !output.stdout.contains("CFG-1")
            && output.stdout.contains("JUTE-1 (note): response too large"),
        "{output:?}"
    );
    let config = ensemble.home_dir(1).join("zoo.cfg");
    let output = run_doctor(&["check", "--json", &config.to_string_lossy()]);
    assert!(!output.stdout.contains("JUTE-1"), "{output:?}");
    let response = format!(
        "note: JUTE-1: {}: a response was",
        ensemble.client_address(2)
    );
    assert!(output.stderr.contains(&response), "{output:?}");
    assert!(
        output.stderr.contains("syncLimit=77") && !output.stderr.contains("whitelist"),
        "{output:?}"
    );

    ensemble.stop(3);
    ensemble.update_setup(3, |setup| setup.with_property("jute.maxbuffer", "1500000"));
    ensemble.start_all()?;
    let output = check_config_of(&ensemble, 1);
    assert!(
        output
            .stdout
            .contains("jute.maxbuffer is 1500000 on server.3"),
        "{output:?}"
    );
    Ok(())
}

fn edited_members_are_reported_unless_they_are_dynamic() -> Result<(), SkipReason> {
    for is_dynamic in [false, true] {
        let ensemble = plan_with_default_whitelist()
            .with_config("reconfigEnabled", &is_dynamic.to_string())
            .start()?;
        let path = ensemble.home_dir(1).join("zoo.cfg");
        let lines = [1, 2, 3].map(|sid| format!("server.{sid}={}\n", ensemble.server_line(sid)));
        let text = fs::read_to_string(&path).expect("read zoo.cfg");
        let is_member =
            |line: &&str| line.starts_with("server.") || line.starts_with("dynamicConfig");
        let rest = String::from_iter(text.split_inclusive('\n').filter(|line| !is_member(line)));
        let output = check_config_of(&ensemble, 1);
        assert!(!output.stdout.contains("CFG-1"), "{output:?}");

        fs::write(&path, format!("{rest}{}", lines[..2].concat())).expect("write zoo.cfg");
        let output = check_config_of(&ensemble, 1);
        let is_reported = output
            .stdout
            .contains("since this member started, in server.3");
        assert_eq!(is_reported, !is_dynamic, "{output:?}");

        fs::write(&path, format!("{rest}{}", lines[0])).expect("write zoo.cfg");
        let output = check_config_of(&ensemble, 1);
        assert!(
            output
                .stdout
                .contains("would run standalone after a restart"),
            "{output:?}"
        );
    }
    Ok(())
}

fn detects_client_overload(kind: ServerKind) -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let setup = ServerSetup::new(kind, home.path())
        .with_config("4lw.commands.whitelist", ALLOWED_COMMANDS)
        .with_config("maxClientCnxns", "90")
        .with_config("minSessionTimeout", "500")
        .with_config("maxSessionTimeout", "60000")
        .with_config("tickTime", "250");
    let server = setup.start()?;
    let (address, name) = (server.address(), server.address().to_string());
    assert_eq!(findings_by_id(&[&name]), BTreeMap::new());

    let mut client = Client::connect(address);
    client.create("/large", &[b'x'; 900_000], 0);
    let paths: Vec<String> = (0..120_000)
        .map(|number| format!("/none/{number}"))
        .collect();
    for paths in paths.chunks(30_000) {
        let none: &[&str] = &[];
        let paths: Vec<&str> = paths.iter().map(String::as_str).collect();
        // Set watches on znodes that do not exist.
        let watches = JuteWriter::new().write_long(server.last_zxid());
        client.set_data_watches(
            &watches
                .write_strings(none)
                .write_strings(&paths)
                .write_strings(none),
        );
        client.receive_reply().expect("receive a reply");
    }
    client.get("/large").expect("the znode exists");
    let clients = |timeout_ms| -> Vec<Client> {
        let client = |_| Client::open_session(address, timeout_ms).expect("complete the handshake");
        (0..75).map(client).collect()
    };
    let crowd = clients(60_000);
    let seen = findings_by_id(&[&name]);
    assert!(seen["CONN-1"][0].contains("127.0.0.1 has 7"), "{seen:?}");
    assert!(seen["JUTE-1"][0].contains("a response was 900"), "{seen:?}");
    assert!(
        seen["JUTE-1"][0].contains("/large (900000 bytes of data)"),
        "{seen:?}"
    );
    crowd.into_iter().for_each(Client::close);
    // These sessions stay idle until they expire.
    let silent = clients(4_000);
    wait_for("all sessions to expire", || {
        client.send_ping();
        client.receive_reply().expect("receive a reply");
        let mntr = server.four_letter_word("mntr").ok()?;
        mntr.contains("zk_global_sessions\t1\n").then_some(())
    });
    drop(silent);
    // Only Apache ZooKeeper counts expired sessions.
    if matches!(kind, ServerKind::Apache(_)) {
        let seen = findings_by_id(&[&name]);
        let expired = "75 sessions have expired";
        assert!(seen["SESS-1"][0].contains(expired), "{seen:?}");
    }
    wait_for("the closed connections to be gone", || {
        let seen = findings_by_id(&[&name]);
        seen.get("WATCH-1")?[0]
            .contains("120000 watches")
            .then_some(())
    });
    server.kill();
    Ok(())
}

fn slow_disk_is_detected() -> Result<(), SkipReason> {
    require_strace()?;
    let home = tempfile::tempdir().expect("create a temporary directory");
    let setup = ServerSetup::new(ServerKind::under_test(), home.path())
        .with_config("4lw.commands.whitelist", ALLOWED_COMMANDS);
    let slow = FaultInjection {
        call: "fsync,fdatasync,msync".into(),
        fault: SyscallFault::Delay(100_000),
        when: None,
        file: None,
    };
    let args = tracer::strace_wrapper(
        Some(&slow),
        &setup.snapshot_dir(),
        &home.path().join("trace"),
    );
    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    let server = setup.with_wrapper(&args).start()?;
    let mut client = Client::connect(server.address());
    (0..5).for_each(|number| drop(client.create(&format!("/{number}"), b"", 0)));
    let seen = findings_by_id(&[&server.address().to_string()]);
    assert!(seen["DISK-2"][0].contains("on average"), "{seen:?}");
    server.kill();
    Ok(())
}

fn expired_certificate_is_detected() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let authority = CertificateAuthority::new(&home.path().join("pki"))?;
    authority.issue("server", "CN=127.0.0.1", CertificateValidity::Past);
    let port = ReservedPort::reserve();
    let mut setup = ServerSetup::new(ServerKind::under_test(), home.path())
        .with_config("4lw.commands.whitelist", ALLOWED_COMMANDS)
        .with_config("secureClientPort", &port.number().to_string())
        .with_config("secureClientPortAddress", "127.0.0.1");
    for (key, value) in authority.config_entries("ssl", "server", StoreFormat::Pkcs12) {
        setup = setup.with_config(&key, &value);
    }
    let server = setup.start()?;
    let config = home.path().join("zoo.cfg").display().to_string();
    let problem = "has expired (TLS for clients)";
    compat_tests::programs::expect_exit(&["cluster", "status", &config], 3, &[problem]);
    for word in [server.address().to_string(), config] {
        let seen = findings_by_id(&[&word]);
        let expired = |what: &String| what.contains("the certificate CN=127.0.0.1 has expired");
        assert!(seen["TLS-1"].iter().any(expired), "{word}: {seen:?}");
    }
    server.kill();
    Ok(())
}

fn disabled_four_letter_words_are_reported() -> Result<(), SkipReason> {
    let plan = EnsembleBuilder::with_voters(&[
        ServerKind::reference(),
        ServerKind::under_test(),
        ServerKind::under_test(),
    ]);
    let ensemble = plan.with_config("4lw.commands.whitelist", "srvr").start()?;
    let response = run_doctor(&["check", &ensemble.client_address(1).to_string()]);
    assert_eq!(
        (response.code(), &*response.stdout),
        (Some(1), ""),
        "{response:?}"
    );
    for sid in ensemble.server_ids() {
        let printed = format!(
            "{}: 4lw.commands.whitelist does not allow",
            ensemble.client_address(sid)
        );
        assert!(response.stderr.contains(&printed), "{response:?}");
    }
    Ok(())
}

/// Checks that `oxkeeper doctor` handles non-ZooKeeper services that never close the connection.
fn other_service_on_the_port_is_reported() -> Result<(), SkipReason> {
    let listen = || TcpListener::bind("127.0.0.1:0").expect("bind the socket");
    let (silent, talking) = (listen(), listen());
    let name = |listener: &TcpListener| {
        let address = listener.local_addr();
        address.expect("it is bound").to_string()
    };
    let asked = [name(&talking), name(&silent)];
    let browser = thread::spawn(move || {
        let (mut stream, _) = talking.accept().expect("accept a connection");
        stream
            .write_all(b"HTTP/1.1 400 Bad Request\r\n\r\n")
            .expect("write to the stream");
        stream
    });
    let response = run_doctor(&["check", &asked.join(",")]);
    let _stream = browser.join().expect("the thread does not panic");
    assert_eq!(response.code(), Some(3), "{response:?}");
    for (text, at, printed) in [
        (&response.stderr, &asked[0], "an HTTP server is listening"),
        (&response.stdout, &asked[1], "no response within"),
    ] {
        let named = text.lines().find(|line| line.contains(&**at));
        assert!(
            named.is_some_and(|line| line.contains(printed)),
            "{response:?}"
        );
    }
    Ok(())
}

fn configurations_are_validated_and_compared() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let data = home.path().join("data");
    fs::create_dir_all(data.join("version-2")).expect("create the directory");
    fs::write(data.join("myid"), "1\n").expect("write the file");
    let other = home.path().join("other");
    fs::create_dir_all(other.join("version-2")).expect("create the directory");
    fs::write(other.join("myid"), "2\n").expect("write the file");
    let ports = [(); 8].map(|()| ReservedPort::reserve());
    let [client, spare, peers @ ..] = ports.each_ref().map(ReservedPort::number);
    let line =
        |id: usize, election| format!("server.{id}=127.0.0.1:{}:{election}\n", peers[id - 1]);
    let lines = [1, 2, 3].map(|id| line(id, peers[id + 2])).concat();
    fs::write(
        home.path().join("java.env"),
        "JVMFLAGS=-Djute.maxbuffer=3000000\n",
    )
    .expect("write the file");
    let write = |name: &str, data: &Path, more: &str| {
        let path = home.path().join(name);
        let text = format!(
            "tickTime=2000\ninitLimit=10\nsyncLimit=5\ndataDir={}\nclientPort={client}\n\
             clientPortAddress=127.0.0.1\n{lines}{more}",
            data.display()
        );
        fs::write(&path, text).expect("write the file");
        path.display().to_string()
    };
    let good = write("good.cfg", &data, "autopurge.purgeInterval=24\n");
    assert_eq!(findings_by_id(&[&good]), BTreeMap::new());
    let bad = write(
        "bad.cfg",
        &other,
        &format!(
            "4lw.commands.whitelist=*\nautopurge.purgeIntervall=24\n{}",
            line(3, spare)
        ),
    );
    let seen = findings_by_id(&[&good, &bad]);
    let ids: Vec<&str> = seen.keys().map(String::as_str).collect();
    assert_eq!(ids, ["CFG-1", "CFG-2", "EXPOSE-1"], "{seen:?}");
    assert!(
        seen["CFG-1"][0].ends_with("good.cfg in server.3"),
        "{seen:?}"
    );
    assert!(seen["CFG-2"][0].contains("purgeIntervall"), "{seen:?}");
    fs::write(data.join("myid"), "7\n").expect("write the file");
    let seen = findings_by_id(&[&good]);
    assert!(
        seen["ID-1"][0].contains("My id 7 not in the peer list"),
        "{seen:?}"
    );
    Ok(())
}

fn wrong_protocol_is_detected_in_the_server_log() -> Result<(), SkipReason> {
    for kind in [ServerKind::under_test(), ServerKind::reference()] {
        let home = tempfile::tempdir().expect("create a temporary directory");
        let server = ServerSetup::new(kind, home.path()).start()?;
        let mut browser = TcpStream::connect(server.address()).expect("connect to the server");
        browser
            .write_all(b"GET / HTTP/1.1\r\n\r\n")
            .expect("write to the stream");
        let member_ahead = connect_request(0, &[0; 16], 10_000, i64::MAX >> 8);
        let _ = Client::connect_with_request(
            server.address(),
            &member_ahead,
            compat_tests::wire::WAIT_TIMEOUT,
        );
        let path = home.path().join("server.log").display().to_string();
        wait_for("both refusals in the log", || {
            let seen = findings_by_id(&[&path]);
            let browser = seen.get("JUTE-3")?[0].contains("HTTP");
            (browser && seen.contains_key("CLIENT-1")).then_some(())
        });
        server.kill();
    }
    Ok(())
}

fn failed_start_is_quoted_from_the_server_log() -> Result<(), SkipReason> {
    for kind in [ServerKind::under_test(), ServerKind::reference()] {
        let home = tempfile::tempdir().expect("create a temporary directory");
        let occupied = TcpListener::bind("127.0.0.1:0").expect("bind the socket");
        let port = occupied.local_addr().expect("it is bound").port();
        let setup = ServerSetup::new(kind, home.path())
            .with_config("clientPort", &port.to_string())
            .with_config("clientPortAddress", "127.0.0.1");
        setup
            .spawn()?
            .wait_for_exit(compat_tests::wire::WAIT_TIMEOUT);
        let log = home.path().join("server.log").display().to_string();
        let output = run_doctor(&["check", &log]);
        assert_eq!(output.code(), Some(3), "{output:?}");
        let quoted = output.stdout.strip_prefix("PORT-1 (problem)");
        let quoted = quoted
            .and_then(|text| text.lines().nth(1))
            .expect(&output.stdout);
        assert!(
            quoted.contains("exited with an error") && quoted.contains("Address already in use"),
            "{output:?}"
        );
    }
    Ok(())
}
