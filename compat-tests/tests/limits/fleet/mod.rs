//! Tests that losing a large fleet of clients causes no election, and disconnects no client of
//! another member. With `OX_SERVER=apache`, these are only reported.

mod clients;
mod probe;

use std::thread;
use std::time::{Duration, Instant};

use compat_tests::ensemble::{Ensemble, EnsembleBuilder, wait_for};
use compat_tests::server::ServerKind;
use compat_tests::suite::{SkipReason, TestCase, allow_connections, count_from_env, print_line};
use compat_tests::test_cases;
use compat_tests::wire::{op, request};

use clients::{EPHEMERALS_PER_CLIENT, WATCHES_PER_CLIENT, connect_fleet};
use probe::{Outcome, Probe};

const SESSION_TIMEOUT: Duration = Duration::from_secs(30);
/// The time after which the ephemerals count as never deleted.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(400);
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Replaces the options for short-lived JVMs with those of a production server.
const JAVA_OPTIONS: &str = "-Xmx3g -XX:-UseSerialGC -XX:+UseG1GC -XX:TieredStopAtLevel=4";

#[derive(Clone, Copy)]
enum Loss {
    /// The clients of the leader are killed.
    Clients,
    /// The follower that serves the clients is killed, and they never reconnect.
    Follower,
}

pub(crate) fn tests() -> Vec<TestCase> {
    test_cases![
        "clients_of_the_leader_are_killed" => lose(Loss::Clients),
        "their_follower_is_killed" => lose(Loss::Follower),
    ]
}

fn lose(loss: Loss) -> Result<(), SkipReason> {
    let size = count_from_env("OX_FLEET_CLIENTS", 200);
    allow_connections(size)?;
    let kind = ServerKind::under_test();
    let mut ensemble = EnsembleBuilder::with_voters(&[kind; 3])
        .with_sample_timing()
        .build();
    for sid in ensemble.server_ids() {
        ensemble.update_setup(sid, |it| it.with_env_var("_JAVA_OPTIONS", JAVA_OPTIONS));
    }
    ensemble.start_all()?;
    let host = match loss {
        Loss::Clients => ensemble.wait_for_leader(),
        Loss::Follower => ensemble.learner_ids()[0],
    };
    let mut others = ensemble.server_ids();
    others.retain(|sid| *sid != host);
    let elections = |ensemble: &Ensemble| {
        let count = |&sid| wait_for("mntr", || ensemble.metric::<usize>(sid, "looking_count"));
        others.iter().map(count).sum::<usize>()
    };
    let elections_before = elections(&ensemble);

    let fleet = connect_fleet(ensemble.client_address(host), size).expect("connect the fleet");
    let held = ["ephemerals_count", "watch_count"].map(|name| ensemble.metric(host, name));
    let expected = [EPHEMERALS_PER_CLIENT, WATCHES_PER_CLIENT].map(|each| Some(each * size));
    assert_eq!(held, expected, "the fleet's ephemerals and watches");
    let requests = [
        request::set_data("/", b""),
        request::read(op::GET_DATA, "/", false),
    ];
    let probes = requests.map(|request| {
        let start = |&sid| Probe::start(ensemble.client_address(sid), request.clone());
        Vec::from_iter(others.iter().map(start))
    });

    if matches!(loss, Loss::Follower) {
        ensemble.kill(host);
    }
    drop(fleet);
    let cleanup = wait_for_cleanup(&ensemble);
    let [writes, reads] = probes.map(|probes| Vec::from_iter(probes.into_iter().map(Probe::stop)));
    let elections = elections(&ensemble) - elections_before;

    let disconnects = Vec::from_iter(writes.iter().chain(&reads).flat_map(|it| &it.disconnects));
    print_line(format!(
        "   {kind}, {size} clients: longest write stall {:.3} s, longest read stall {:.3} s, \
         {elections} elections joined, {} disconnects, ephemerals {}",
        longest_stall(&writes).as_secs_f64(),
        longest_stall(&reads).as_secs_f64(),
        disconnects.len(),
        cleanup.map_or("remain".into(), |it| format!("deleted after {it:.1?}")),
    ));
    if kind == ServerKind::Oxkeeper {
        assert_eq!(elections, 0, "elections");
        assert!(disconnects.is_empty(), "disconnects: {disconnects:?}");
        assert!(cleanup.is_some(), "the ephemerals remain");
    }
    Ok(())
}

/// Returns the time until no running member has an ephemeral, or `None` on timeout. Every session
/// of the fleet has then expired.
fn wait_for_cleanup(ensemble: &Ensemble) -> Option<Duration> {
    let started = Instant::now();
    let is_clean = |sid| ensemble.metric(sid, "ephemerals_count") == Some(0);
    while started.elapsed() < CLEANUP_TIMEOUT {
        if ensemble.active_members().into_iter().all(is_clean) {
            return Some(started.elapsed());
        }
        thread::sleep(POLL_INTERVAL);
    }
    None
}

fn longest_stall(outcomes: &[Outcome]) -> Duration {
    let stalls = outcomes.iter().map(|outcome| outcome.longest_stall);
    stalls.max().unwrap_or_default()
}
