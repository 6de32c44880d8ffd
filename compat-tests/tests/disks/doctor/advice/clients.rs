//! Faults that clients cause.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};

use compat_tests::ensemble::wait_for;
use compat_tests::faults::tracer::require_strace;
use compat_tests::ports::ReservedPort;
use compat_tests::server::oxkeeper_binary;
use compat_tests::wire::{
    Client, JuteWriter, RECURSIVE_WATCH, SEQUENTIAL, WAIT_TIMEOUT, add_watch_body, connect_request,
    multi_body, op, request,
};

use super::Scenario;
use super::incident::{Incident, Outcome};

pub(super) const SCENARIOS: &[Scenario] = &[
    ("JUTE-1", "find_and_split", split_large_znode),
    ("JUTE-1", "send_smaller_batches", split_large_multi),
    ("JUTE-3", "use_the_right_port", redirect_health_check),
    ("CLIENT-1", "restart_the_client", restart_client),
    ("CONN-1", "raise_the_limit", raise_connection_limit),
    ("CONN-1", "close_connections", close_excess_connections),
    ("SESS-1", "raise_the_timeout", raise_session_timeout),
    ("WATCH-1", "watch_recursively", watch_recursively),
    ("SEQ-1", "recreate_the_znode", reset_sequence_counter),
];

fn split_large_znode(incident: &mut Incident) -> Outcome {
    const FIND: &str = "oxkeeper shell -server zoo.cfg find /";
    incident.start()?;
    let mut client = incident.connect();
    let data = vec![b'x'; 900_000];
    client.create("/large", &data, 0);
    client.get("/large").expect("the znode exists");
    let advice = incident.diagnose(&incident.address());
    advice.assert_contains("JUTE-1 (warning): response too large");
    let finds = |option| {
        advice
            .run(&format!("{FIND} {option}"))
            .text()
            .contains("/large")
    };
    assert!(finds("-minsize") && !finds("-minchildren"));
    for (number, part) in data.chunks(300_000).enumerate() {
        client.create(&format!("/large-{number}"), part, 0);
    }
    client.close();
    incident.delete("/large");
    assert!(!finds("-minsize"));
    Ok(())
}

fn split_large_multi(incident: &mut Incident) -> Outcome {
    let create = |path: &&str| request::create_with_data(path, &vec![b'x'; 600_000], 0);
    let multi = |paths: &[&str]| multi_body(paths.iter().map(create));
    incident.start()?;
    let mut refused = incident.connect();
    refused.send(op::MULTI, &multi(&["/a", "/b"]));
    assert!(refused.receive_reply().is_err());
    let advice = incident.diagnose("server.log");
    advice.assert_contains("JUTE-1 (warning): request too large");
    advice.assert_contains("the operation is multi");
    advice.assert_contains("Send a `multi` in smaller batches");
    let mut client = incident.connect();
    for path in ["/a", "/b"] {
        client.call_expecting_success(op::MULTI, &multi(&[path]));
        assert!(client.get(path).is_some());
    }
    client.close();
    Ok(())
}

fn is_healthy_over_http(address: SocketAddr) -> bool {
    let mut stream = TcpStream::connect(address).expect("connect to the server");
    let request = b"GET /commands/ruok HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n";
    stream.write_all(request).expect("send the request");
    let mut response = String::new();
    stream.read_to_string(&mut response).is_ok() && response.starts_with("HTTP/1.1 200")
}

fn redirect_health_check(incident: &mut Incident) -> Outcome {
    let port = ReservedPort::reserve();
    let admin = SocketAddr::from(([127, 0, 0, 1], port.number()));
    incident.resource = Some(Box::new(port));
    incident.ensemble.update_setup(1, |setup| {
        setup
            .with_config("admin.enableServer", "true")
            .with_config("admin.serverAddress", &admin.ip().to_string())
            .with_config("admin.serverPort", &admin.port().to_string())
    });
    incident.start()?;
    assert!(!is_healthy_over_http(incident.ensemble.client_address(1)));
    incident
        .diagnose("server.log")
        .assert_contains("the right port");
    assert!(is_healthy_over_http(admin));
    Ok(())
}

/// The ensemble is rolled back on purpose, to before a client's last write.
fn restart_client(incident: &mut Incident) -> Outcome {
    let on_each_member =
        |command| format!("set -e; for n in 1 2 3; do cd ../server-$n; {command}; done");
    incident.start()?;
    incident.ensemble.stop_all();
    incident.shell(&on_each_member("mkdir old; cp -R data logs old"));
    // The client's epoch must be later than the one that follows the rollback.
    for _ in 0..2 {
        incident.ensemble.stop_all();
        incident.ensemble.start_all()?;
    }
    incident.connect().create("/mistake", b"", 0);
    let seen = incident.ensemble.wait_for_same_zxid();
    incident.ensemble.stop_all();
    incident.shell(&on_each_member("rm -r data logs; mv old/data old/logs ."));
    incident.ensemble.start_all()?;
    let request = connect_request(0, &[0; 16], 30_000, seen);
    let address = incident.ensemble.client_address(1);
    assert!(Client::connect_with_request(address, &request, WAIT_TIMEOUT).is_err());
    incident
        .diagnose("server.log")
        .assert_contains("restart the clients");
    let mut client = incident.connect();
    assert!(client.get("/mistake").is_none());
    client.close();
    Ok(())
}

fn raise_connection_limit(incident: &mut Incident) -> Outcome {
    incident.ensemble.set_config_on_all("maxClientCnxns", "60");
    incident.start()?;
    let mut clients = Vec::from_iter((0..50).map(|_| incident.connect()));
    let advice = incident.diagnose(&incident.address());
    advice
        .run("oxkeeper cluster top")
        .assert_contains("127.0.0.1");
    let connections = advice.run("oxkeeper four-letter-word zoo.cfg");
    connections.assert_contains(&format!("sid={:#x}", clients[0].session));
    advice.assert_contains("raise `maxClientCnxns`");
    incident.reload("maxClientCnxns", "200");
    clients.extend((0..20).map(|_| incident.connect()));
    clients.into_iter().for_each(Client::close);
    Ok(())
}

/// On a busy host, the server resets the doctor's connections before `connect` returns.
fn close_excess_connections(incident: &mut Incident) -> Outcome {
    require_strace()?;
    incident.ensemble.set_config_on_all("maxClientCnxns", "10");
    incident.start()?;
    let addresses = [1, 2, 3].map(|sid| incident.ensemble.client_address(sid));
    let connect = |address| Client::open_session(address, 120_000);
    let clients = Vec::from_iter(addresses.repeat(20).into_iter().flat_map(connect));
    let slow = "strace -f -o /dev/null -e trace=connect -e inject=connect:delay_exit=100000";
    let report = incident.shell(&format!(
        "{slow} '{}' doctor check zoo.cfg || true",
        oxkeeper_binary().display()
    ));
    report.assert_contains("CONN-1 (problem)");
    incident.diagnose("zoo.cfg");
    clients.into_iter().for_each(Client::close);
    // A restart clears the record of the refusals.
    for sid in 1..=3 {
        incident.ensemble.stop(sid);
    }
    incident.ensemble.start_all()
}

/// All clients pause together. Only the one with a longer timeout keeps its session.
fn raise_session_timeout(incident: &mut Incident) -> Outcome {
    incident.start()?;
    let leader = incident.ensemble.wait_for_leader();
    let address = incident.ensemble.client_address(leader);
    let connect = |timeout_ms| Client::open_session(address, timeout_ms).expect("open a session");
    let mut patient = connect(120_000);
    let _expiring = Vec::from_iter((0..100).map(|_| connect(2_000)));
    let advice = incident.diagnose(&format!("../server-{leader}/server.log"));
    advice.assert_contains("Increase the clients' session timeout");
    assert!(patient.get("/kept-0").is_some());
    patient.close();
    Ok(())
}

fn watch_recursively(incident: &mut Incident) -> Outcome {
    incident.start()?;
    let mut client = incident.connect();
    client.create("/jobs", b"", 0);
    let paths = Vec::from_iter((0..120_000).map(|number| format!("/jobs/{number}")));
    for paths in paths.chunks(30_000) {
        let missing = Vec::from_iter(paths.iter().map(String::as_str));
        let request = JuteWriter::new().write_long(0).write_strings(&[]);
        client.set_data_watches(&request.write_strings(&missing).write_strings(&[]));
        client.receive_reply().expect("receive a reply");
    }
    let advice = incident.diagnose(&incident.address());
    advice.assert_contains("one persistent recursive watch");
    client.close();
    incident.reload(&advice.command("maxWatches"), "1000");
    let mut client = incident.connect();
    let request = add_watch_body("/jobs", RECURSIVE_WATCH);
    client.call_expecting_success(op::ADD_WATCH, &request);
    client.create("/jobs/7", b"", 0);
    assert_eq!(client.receive_event().path, "/jobs/7");
    wait_for("the old watches to be removed", || {
        let count = incident.ensemble.metric(1, "watch_count");
        count.filter(|count: &usize| *count < 1000)
    });
    client.close();
    Ok(())
}

fn reset_sequence_counter(incident: &mut Incident) -> Outcome {
    // Without a digest, a create record ends with the parent's counter.
    incident.set_property("zookeeper.digest.enabled", "false");
    incident.ensemble.set_config_on_all("snapCount", "100");
    incident.start()?;
    let mut client = incident.connect();
    client.create("/lock", b"", 0);
    let first = client.create("/lock/n", b"", SEQUENTIAL);
    client.close();
    incident.wait_until_logged();
    incident.ensemble.stop_all();
    for sid in incident.ensemble.server_ids() {
        incident.edit_record(sid, first.as_bytes(), |record| {
            *record.last_chunk_mut().expect("a counter") = 2_000_000_000_i32.to_be_bytes();
        });
    }
    incident.set_property("zookeeper.digest.enabled", "true");
    incident.ensemble.start_all()?;
    let mut client = incident.connect();
    assert_eq!(
        client.create("/lock/n", b"", SEQUENTIAL),
        "/lock/n2000000000"
    );
    incident
        .diagnose("zoo.cfg")
        .assert_contains("delete and recreate the znode");
    incident.shell("oxkeeper shell -server zoo.cfg deleteall /lock");
    client.create("/lock", b"", 0);
    assert_eq!(client.create("/lock/n", b"", SEQUENTIAL), first);
    client.close();
    incident.write_until_snapshot();
    Ok(())
}
