//! Tests homogeneous ensembles of three and five voters, each with an observer.
//!
//! By default the leader is killed twice; `OX_FAILOVERS` sets the number.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use compat_tests::ensemble::{
    ClientPorts, Ensemble, EnsembleBuilder, MemberRole, ServerId, wait_for,
};
use compat_tests::load::{
    WriteLoad, WriterProgress, assert_all_writes_present, count_acknowledged,
};
use compat_tests::server::ServerKind;
use compat_tests::service;
use compat_tests::suite::{SkipReason, TestCase, count_from_env, print_line};
use compat_tests::test_cases;
use compat_tests::wire::{Client, create_request_body, new_session_request, op};

/// The per-server connection timeout during failover.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// The number of writers connected to each member.
const WRITERS_PER_MEMBER: usize = 2;

pub(crate) fn tests() -> Vec<TestCase> {
    test_cases![
        "three_voters_and_an_observer_are_consistent" => {
            check_consistency(3, ClientPorts::InServerLines)
        },
        "five_voters_and_an_observer_are_consistent" => {
            check_consistency(5, ClientPorts::InClientPortKey)
        },
        quorum_loss_blocks_writes_and_loses_nothing,
        learners_accept_writes_beyond_their_own_limits,
        "failover_of_three_loses_no_acknowledged_write" => check_leader_failover(3),
        "failover_of_five_loses_no_acknowledged_write" => check_leader_failover(5),
    ]
}

fn ensemble_builder_with_observer(voters: usize) -> EnsembleBuilder {
    let kind = ServerKind::under_test();
    EnsembleBuilder::with_voters(&vec![kind; voters]).with_observers(&[kind])
}

fn check_consistency(voters: usize, client_ports: ClientPorts) -> Result<(), SkipReason> {
    let plan = ensemble_builder_with_observer(voters).client_ports(client_ports);
    let mut ensemble = plan.build();
    let started = Instant::now();
    ensemble.start_all()?;
    print_line(format!(
        "   {voters} voters and an observer serve after {:.1} s",
        started.elapsed().as_secs_f64()
    ));
    let leader = ensemble.wait_for_leader();
    for sid in ensemble.server_ids() {
        let expected = match sid {
            _ if sid == leader => MemberRole::Leader,
            _ if voters < sid => MemberRole::Observer,
            _ => MemberRole::Follower,
        };
        assert_eq!(ensemble.query_role(sid), Some(expected), "server {sid}");
    }
    service::run_service_checks(&ensemble, "/service");
    ensemble.stop_all();
    Ok(())
}

/// Tests an ensemble in which only the leader has a raised `jute.maxbuffer` and TTL nodes enabled.
fn learners_accept_writes_beyond_their_own_limits() -> Result<(), SkipReason> {
    if ServerKind::under_test() != ServerKind::Oxkeeper {
        return Err(SkipReason(
            "Apache ZooKeeper keeps re-electing the same leader".into(),
        ));
    }
    let plan = ensemble_builder_with_observer(3)
        .with_property("jute.maxbuffer", "8000000")
        .with_property("zookeeper.extendedTypesEnabled", "true");
    let mut ensemble = plan.start()?;
    let leader = ensemble.wait_for_leader();
    for sid in ensemble.learner_ids() {
        ensemble.stop(sid);
        ensemble.update_setup(sid, |setup| {
            let setup = setup.with_property("jute.maxbuffer", "1048575");
            setup.with_property("zookeeper.extendedTypesEnabled", "false")
        });
        ensemble.start(sid)?;
        ensemble.wait_until_serving(sid);
    }
    assert_eq!(
        ensemble.wait_for_leader(),
        leader,
        "the leader must keep its quorum"
    );

    let long = vec![b'x'; 3_000_000];
    let mut client = Client::connect(ensemble.client_address(leader));
    client.create("/long", &long, 0);
    client.call_expecting_success(
        op::CREATE_TTL,
        &create_request_body("/ttl", b"", 5).write_long(3_600_000),
    );
    client.close();
    let tree = ensemble.assert_members_consistent();
    assert!(tree.contains_key("/ttl"));
    assert_eq!(
        ensemble.wait_for_leader(),
        leader,
        "the leader must not change"
    );

    // They must be able to read their own logs, and one of them leads.
    ensemble.stop_all();
    let small: Vec<_> = ensemble
        .server_ids()
        .into_iter()
        .filter(|&sid| sid != leader)
        .collect();
    for &sid in &small {
        ensemble.start(sid)?;
    }
    for &sid in &small {
        ensemble.wait_until_serving(sid);
    }
    ensemble.start(leader)?;
    ensemble.wait_until_serving(leader);
    assert_ne!(ensemble.wait_for_leader(), leader);
    let after = ensemble.assert_members_consistent();
    assert!(after.contains_key("/ttl") && after.contains_key("/long"));

    // A request that this leader refuses gets an error, and the leader remains.
    let mut client = Client::connect(ensemble.client_address(leader));
    let reply = client.call(op::CREATE, &create_request_body("/longer", &long, 0));
    assert_eq!(reply.error, -5);
    client.create("/short", b"", 0);
    client.close();
    ensemble.stop_all();
    Ok(())
}

fn quorum_loss_blocks_writes_and_loses_nothing() -> Result<(), SkipReason> {
    let mut ensemble = ensemble_builder_with_observer(3).start()?;
    let leader = ensemble.wait_for_leader();
    let mut client = Client::connect(ensemble.client_address(leader));
    client.create("/before", b"", 0);
    let followers: Vec<_> = (1..=3).filter(|sid| *sid != leader).collect();
    for sid in &followers {
        ensemble.kill(*sid);
    }
    client.send(op::CREATE, &create_request_body("/alone", b"", 0));
    assert!(
        client.receive_reply().is_err(),
        "a write was accepted without a quorum"
    );
    for sid in [leader, 4] {
        wait_for("the server to stop serving", || {
            ensemble.query_role(sid).is_none().then_some(())
        });
    }
    ensemble.start_all()?;
    let mut client = Client::connect(ensemble.client_address(leader));
    assert!(
        client.get("/before").is_some(),
        "an acknowledged write is lost"
    );
    client.create("/after", b"", 0);
    client.close();
    // All members must agree about the write without a response.
    ensemble.assert_members_consistent();
    Ok(())
}

fn check_leader_failover(voters: usize) -> Result<(), SkipReason> {
    let rounds = count_from_env("OX_FAILOVERS", 2);
    // Small files, so that snapshots and new logs occur as well.
    let plan = ensemble_builder_with_observer(voters)
        .with_config("snapCount", "3000")
        .with_config("preAllocSize", "1024");
    let mut ensemble = plan.start()?;
    let mut all: Vec<WriterProgress> = Vec::new();
    let mut times = Vec::new();
    for round in 0..rounds {
        let leader = ensemble.wait_for_leader();
        let loads: Vec<WriteLoad> = ensemble
            .active_members()
            .iter()
            .map(|sid| {
                WriteLoad::start(
                    ensemble.client_address(*sid),
                    round * 10 + sid,
                    WRITERS_PER_MEMBER,
                )
            })
            .collect();
        let started = Instant::now();
        wait_for("some writes", || {
            (loads.iter().all(|load| 200 < load.acknowledged_count())).then_some(())
        });
        ensemble.kill(leader);
        let killed = Instant::now();
        let servers = ensemble.client_addresses();
        wait_for_first_write(&servers, &format!("/round-{round}"), killed);
        times.push(killed.elapsed());
        let written: Vec<WriterProgress> = loads
            .into_iter()
            .flat_map(WriteLoad::stop_writers)
            .collect();
        let zxid = wait_for_first_write(&servers, &format!("/stopped-{round}"), killed);
        let seen = written.iter().map(|written| written.zxid).max();
        assert!(
            seen < Some(zxid),
            "the new leader's zxid {zxid:#x} is not above {seen:x?}"
        );
        ensemble.start(leader)?;
        ensemble.wait_until_all_serving();
        check_writes_on_all_members(&ensemble, &written);
        print_line(format!(
            "   round {round}: server {leader} killed after {:.1} s, next write accepted after {:.3} s",
            (killed - started).as_secs_f64(),
            times[round].as_secs_f64()
        ));
        all.extend(written);
    }
    ensemble.assert_members_consistent();
    check_writes_on_member(&ensemble, ensemble.wait_for_leader(), &all);
    times.sort();
    let acknowledged: usize = count_acknowledged(&all);
    print_line(format!(
        "   {rounds} leaders killed, {acknowledged} acknowledged writes, none lost; \
         failover time: median {:.3} s, max {:.3} s",
        times[rounds / 2].as_secs_f64(),
        times[rounds - 1].as_secs_f64()
    ));
    Ok(())
}

/// Tries each server in turn, as a new client would, until one accepts a session and a write.
/// Returns the zxid of the write.
#[track_caller]
fn wait_for_first_write(servers: &[SocketAddr], path: &str, start_time: Instant) -> i64 {
    let request = new_session_request(30_000);
    for server in servers.iter().cycle() {
        assert!(
            start_time.elapsed() < Duration::from_secs(60),
            "no write is accepted"
        );
        let Ok(mut client) = Client::connect_with_request(*server, &request, CONNECT_TIMEOUT)
        else {
            // Back off, because a tight retry loop would slow the servers down.
            std::thread::sleep(Duration::from_millis(1));
            continue;
        };
        client.send(op::CREATE, &create_request_body(path, b"", 0));
        match client.receive_reply_with_timeout(CONNECT_TIMEOUT) {
            Ok(reply) if reply.error == 0 => return reply.zxid,
            // An earlier attempt succeeded, but its response was lost.
            Ok(reply) if reply.error == -110 => return reply.zxid,
            Ok(reply) => panic!("create {path}: {}", reply.error),
            Err(_) => {}
        }
    }
    unreachable!("the cycle is infinite")
}

/// Checks that every acknowledged write is visible on every member.
#[track_caller]
fn check_writes_on_all_members(ensemble: &Ensemble, written: &[WriterProgress]) {
    for sid in ensemble.active_members() {
        check_writes_on_member(ensemble, sid, written);
    }
}

#[track_caller]
fn check_writes_on_member(ensemble: &Ensemble, sid: ServerId, written: &[WriterProgress]) {
    let mut client = Client::connect(ensemble.client_address(sid));
    client.sync("/");
    assert_all_writes_present(&mut client, written);
    client.close();
}
