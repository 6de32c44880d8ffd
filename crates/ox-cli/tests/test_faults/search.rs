//! Tests how the runs of a scenario are planned and judged.

use std::io::{self, Read as _, Write as _};
use std::net::TcpStream;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use ox_client::{Client, Creation};
use ox_launch::POLL_INTERVAL;
use ox_proto::CreateMode;

use super::{Supervisor, is_connected, sees_lock, take_lock};

fn begin_run(servers: &mut Supervisor) {
    let planned = servers.ask("next-run");
    let addresses = planned.strip_prefix("ok 60 ").expect(&planned).split(',');
    servers.addresses = addresses.map(str::to_owned).collect();
}

/// Begins a run that takes a lock, and then reads until `reads` have succeeded or one fails.
async fn run_scenario(servers: &mut Supervisor, reads: usize) -> Client {
    begin_run(servers);
    let client = servers.connect(1).await;
    // This fails unless the data is clean.
    take_lock(&client).await;
    servers.run("start-faults", client.session().id);
    for _ in 0..reads {
        if !is_connected(&client).await {
            break;
        }
    }
    servers.run("stop-faults", "");
    client
}

#[tokio::test]
async fn each_fault_is_tried_at_each_request_on_clean_data() {
    let mut servers = Supervisor::start(&["--servers=1", "--servers=3"]);
    let client = run_scenario(&mut servers, 2).await;
    assert_eq!(servers.addresses.len(), 3);
    assert!(is_connected(&client).await);
    servers.run("end-run", "passed");
    for number in 1..=2 {
        let request = format!("request {number}, `exists /`");
        for (fault, event, ephemerals) in [
            ("lose-request", format!("{request}, was lost"), "/lock"),
            (
                "lose-response",
                format!("the response to {request}, was lost"),
                "/lock",
            ),
            (
                "expire",
                format!("the session expired before {request}"),
                "none",
            ),
        ] {
            run_scenario(&mut servers, 2).await;
            let expected = format!(
                "ok The scenario failed when {event}.\
                 \tRemaining ephemerals of the session: {ephemerals}\
                 \tTo repeat only this run, set OXKEEPER_FAULT_POINT={number}:{fault}"
            );
            assert_eq!(servers.ask("end-run failed"), expected);
        }
    }
    servers.assert_fails("next-run", "6 of 7 runs failed");
}

#[tokio::test]
async fn search_passes_only_if_every_fault_fired() {
    for (reads, last) in [(1, "ok"), (0, "error 1 of 2 runs failed")] {
        let mut server = Supervisor::start(&["--faults=lose-request"]);
        run_scenario(&mut server, 1).await;
        server.run("end-run", "passed");
        run_scenario(&mut server, reads).await;
        let report = server.ask("end-run passed");
        assert_eq!(report.contains("never fired"), reads == 0, "{report}");
        assert_eq!(server.ask("next-run"), last);
    }
}

#[tokio::test]
async fn timeout_ends_the_largest_search_and_lists_a_closed_sessions_ephemerals() {
    let mut server = Supervisor::start(&[]);
    run_scenario(&mut server, 100).await;
    server.run("end-run", "passed");
    let client = run_scenario(&mut server, 1).await;
    let client = server.reconnect(1, &client).await.unwrap();
    client.close().await.unwrap();
    let report = server.ask("end-run timed-out");
    assert!(
        report.contains("timed out after 60 s when request 1"),
        "{report}"
    );
    assert!(report.contains("session: /lock\t"), "{report}");
    server.assert_fails("next-run", "left 299 more untried");
}

#[tokio::test]
async fn unusable_scenario_fails_after_one_run() {
    for (reads, outcome, expected) in [
        (0, "passed", "no matching request"),
        (101, "passed", "the limit is 100"),
        (1, "failed", "failed without any fault"),
    ] {
        let mut server = Supervisor::start(&[]);
        run_scenario(&mut server, reads).await;
        let report = server.ask(&format!("end-run {outcome}"));
        assert!(report.contains(expected), "{report}");
        server.assert_fails("next-run", "1 of 1 run failed");
    }
}

#[tokio::test]
async fn only_the_next_new_session_gets_faults_from_its_first_request() {
    let mut servers = Supervisor::start(&["--servers=3", "--faults=lose-request"]);
    for has_fault in [false, true] {
        begin_run(&mut servers);
        let earlier = servers.connect(1).await;
        servers.run("start-faults-next", "/lock");
        let resumed = servers.reconnect(1, &earlier).await.unwrap();
        let next = servers.connect(2).await;
        let later = servers.connect(3).await;
        for client in [&resumed, &later] {
            client.exists("/lock", false).await.unwrap();
        }
        assert!(is_connected(&next).await);
        assert_eq!(next.exists("/lock", false).await.is_err(), has_fault);
        servers.run("stop-faults", "");
        servers.run("end-run", "passed");
    }
    servers.run("next-run", "");
}

#[tokio::test]
async fn run_fails_if_no_new_session_connects() {
    for outcome in ["passed", "failed", "timed-out"] {
        let mut server = Supervisor::start(&[]);
        begin_run(&mut server);
        let earlier = server.connect(1).await;
        server.run("start-faults-next", "");
        assert!(is_connected(&earlier).await);
        server.assert_fails("start-faults-next", "only once");
        server.assert_fails("stop-faults", "no new session has connected");
        let report = server.ask(&format!("end-run {outcome}"));
        assert!(report.contains("no new session connected"), "{report}");
        server.assert_fails("next-run", "1 of 1 run failed");
    }
}

/// Begins a run whose client takes a lock before the faults start.
async fn begin_holding(servers: &mut Supervisor) -> Client {
    begin_run(servers);
    let holder = servers.connect(1).await;
    take_lock(&holder).await;
    servers.run("start-faults", holder.session().id);
    holder
}

#[tokio::test]
async fn idle_points_are_tried_after_the_requests_as_far_as_the_faults_allow() {
    for (faults, expected) in [
        (
            "lose-request,lose-response",
            "1:lose-request 1:lose-response idle-1:disconnect idle-2:disconnect",
        ),
        (
            "expire,lose-response",
            "1:lose-response 1:expire idle-1:disconnect idle-1:expire idle-2:disconnect idle-2:expire",
        ),
        ("expire", "1:expire idle-1:expire idle-2:expire"),
    ] {
        let mut server = Supervisor::start(&[&format!("--faults={faults}")]);
        for point in [""].into_iter().chain(expected.split(' ')) {
            let holder = begin_holding(&mut server).await;
            server.run("idle-point", "");
            let has_fired = point.starts_with("1:") || point.starts_with("idle-1:");
            assert_eq!(is_connected(&holder).await, !has_fired, "{point}");
            server.run("idle-point", "");
            if point.is_empty() {
                server.run("end-run", "passed");
            } else {
                let report = server.ask("end-run failed");
                assert!(
                    report.starts_with("ok The scenario failed when"),
                    "{report}"
                );
                assert!(report.ends_with(&format!("={point}")), "{report}");
            }
        }
        server.assert_fails("next-run", "runs failed");
    }
}

#[tokio::test]
async fn idle_point_suffices_and_returns_after_its_fault_has_taken_effect() {
    let mut servers = Supervisor::start(&["--servers=3"]);
    begin_holding(&mut servers).await;
    servers.run("idle-point", "");
    servers.run("end-run", "passed");
    for keeps_session in [true, false] {
        let holder = begin_holding(&mut servers).await;
        let reader = servers.connect(3).await;
        servers.run("idle-point", "");
        assert_eq!(sees_lock(&reader).await, keeps_session);
        assert!(!is_connected(&holder).await);
        assert_eq!(servers.reconnect(2, &holder).await.is_ok(), keeps_session);
        servers.run("end-run", "passed");
    }
    servers.run("next-run", "");
}

#[tokio::test]
async fn idle_point_that_cannot_have_a_fault_is_reported() {
    let mut server = Supervisor::start(&[]);
    begin_run(&mut server);
    server.assert_fails("idle-point", "has not started");
    server.run("start-faults-next", "");
    server.assert_fails("idle-point", "no new session has connected");
    let client = server.connect(1).await;
    server.run("idle-point", "");
    client.close().await.unwrap();
    server.assert_fails("idle-point", "does not exist");
    server.run("stop-faults", "");
    server.assert_fails("idle-point", "before the faults are stopped");
    server.run("end-run", "passed");
    begin_holding(&mut server).await;
    let report = server.ask("end-run passed");
    assert!(report.contains("idle point 1 never fired"), "{report}");
}

#[tokio::test]
async fn number_of_idle_points_is_limited() {
    for (count, is_allowed) in [(100, true), (101, false)] {
        let mut server = Supervisor::start(&[]);
        let _holder = begin_holding(&mut server).await;
        (0..count).for_each(|_| server.run("idle-point", ""));
        assert_eq!(server.ask("end-run passed") == "ok", is_allowed);
    }
}

#[tokio::test]
async fn timeout_expires_every_session_after_recording_the_ephemerals() {
    let mut servers = Supervisor::start(&["--servers=3", "--faults=lose-request"]);
    run_scenario(&mut servers, 1).await;
    servers.run("end-run", "passed");
    let holder = run_scenario(&mut servers, 1).await;
    let waiter = servers.connect(2).await;
    let report = servers.ask("end-run timed-out");
    assert!(report.contains("session: /lock\t"), "{report}");
    servers.assert_expired(1, &holder).await;
    servers.assert_expired(2, &waiter).await;
}

#[tokio::test]
async fn idle_point_waits_for_a_fault_in_progress() {
    let mut server = Supervisor::start(&["--faults=lose-response"]);
    run_scenario(&mut server, 1).await;
    server.run("end-run", "passed");
    begin_run(&mut server);
    let large = Creation::new("/a", vec![0_u8; 1_000_000]);
    server.connect(1).await.create(large).await.unwrap();
    server.run("start-faults-next", "/b");

    let frame = |body: &[u8]| [&u32::try_from(body.len()).unwrap().to_be_bytes(), body].concat();
    let get_data = |path: &[u8]| frame(&[b"\0\0\0\x01\0\0\0\x04\0\0\0\x02", path, b"\0"].concat());
    let timeout_ms = 40_000_u32.to_be_bytes();
    let mut stream = TcpStream::connect(&server.addresses[0]).unwrap();
    stream
        .write_all(&frame(&[&[0; 12][..], &timeout_ms, &[0; 13]].concat()))
        .unwrap();
    stream.read_exact(&mut [0; 41]).unwrap();
    // The fault cannot fire until the client has read the earlier responses.
    stream
        .write_all(&[get_data(b"/a").repeat(50), get_data(b"/b")].concat())
        .unwrap();
    stream.read_exact(&mut [0]).unwrap();

    let is_reading = AtomicBool::new(false);
    thread::scope(|scope| {
        scope.spawn(|| {
            // This is the time in which a call that does not wait would return.
            thread::sleep(Duration::from_millis(300));
            is_reading.store(true, Ordering::SeqCst);
            let _ = io::copy(&mut stream, &mut io::sink());
        });
        server.run("idle-point", "");
        assert!(is_reading.load(Ordering::SeqCst));
    });
    server.run("end-run", "passed");
}

#[tokio::test]
async fn every_run_removes_empty_containers_quickly() {
    let mut server = Supervisor::start(&["--faults=lose-request"]);
    for _ in 0..2 {
        run_scenario(&mut server, 1).await;
        let client = server.connect(1).await;
        let container = Creation::new("/c", "").with_mode(CreateMode::Container);
        client.create(container).await.unwrap();
        client.create(Creation::new("/c/child", "")).await.unwrap();
        client.delete("/c/child", -1).await.unwrap();
        let removal = async {
            while client.exists("/c", false).await.unwrap().is_some() {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        // By default, a server first looks for empty containers after 60 s.
        let removed = tokio::time::timeout(Duration::from_secs(30), removal).await;
        removed.expect("the container is removed");
        server.run("end-run", "passed");
    }
}

#[test]
fn misuse_is_reported() {
    let mut server = Supervisor::start(&[]);
    server.assert_fails("end-run passed", "no run");
    server.ask("next-run");
    server.assert_fails("next-run", "send end-run first");
    server.assert_fails("stop-faults", "has not started");
    assert!(
        server
            .ask("end-run passed")
            .contains("without starting the faults")
    );
    let data = tempfile::tempdir().unwrap();
    let setting = format!("dataDir={}", data.path().display());
    Supervisor::start(&[&setting]).assert_fails("next-run", "cannot set dataDir");
}
