//! Tests the configurable client throttles, which behave as in Apache ZooKeeper, and Oxkeeper's
//! overload protection and reloading.

mod multi_read;
mod overload;
mod quotas;
mod reload;
mod rules;

use std::time::Duration;

use compat_tests::ensemble::{Ensemble, EnsembleBuilder, wait_for};
use compat_tests::mntr::fetch_metric;
use compat_tests::server::{ServerKind, ServerSetup};
use compat_tests::suite::{SkipReason, TestCase};
use compat_tests::test_cases;
use compat_tests::wire::{
    Client, THROTTLED, create_request_body, encode_request, op, read_body, set_data_body,
};

pub(crate) fn tests() -> Vec<TestCase> {
    test_cases![
        connect_requests_consume_tokens,
        large_requests_share_a_limit,
        requests_above_the_limit_wait,
        subtree_rate_limit_is_enforced,
        overload::leader_rejects_growth_until_data_is_deleted,
        overload::data_above_the_memory_limit_is_loaded,
        multi_read::rejected_multi_read_is_logged_with_its_key,
        quotas::reload_enforces_and_logs_quotas,
        quotas::quota_is_set_during_the_memory_alarm,
        rules::temporary_rule_applies_on_all_members,
        rules::apache_member_is_named_as_lacking_the_rule,
        rules::watches_are_restored_under_a_saturated_rule,
        rules::top_has_totals_for_users_and_subtrees,
        reload::sighup_applies_limits_and_log_level,
        reload::invalid_file_changes_nothing,
        reload::sighup_replaces_sasl_passwords,
    ]
}

fn connect_requests_consume_tokens() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    // Enough tokens for two new sessions and a renewal, without refill.
    let server = ServerSetup::new(ServerKind::under_test(), home.path())
        .with_config("connection_throttle_tokens", "3")
        .with_config("connection_throttle_fill_time", "100000000")
        .with_config("connection_throttle_weight_enabled", "true")
        .start()?;
    let address = server.address();
    let connect = |session| Client::resume_session(address, session, 30_000);
    let client = Client::connect(address);
    let _other = Client::connect(address);
    assert!(
        connect(client.session).is_ok(),
        "a renewal needs two tokens"
    );
    assert!(connect(0).is_err(), "a new session needs three");
    assert!(connect(client.session).is_err(), "one is left");
    assert_eq!(fetch_metric(&server, "connection_rejected"), 2.0);
    assert_eq!(fetch_metric(&server, "cnt_connection_token_deficit"), 3.0);
    assert_eq!(fetch_metric(&server, "max_connection_token_deficit"), 8.0);
    assert_eq!(fetch_metric(&server, "connection_drop_probability"), 0.0);
    Ok(())
}

fn large_requests_share_a_limit() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let server = ServerSetup::new(ServerKind::under_test(), home.path())
        .with_config("largeRequestThreshold", "1000")
        .with_config("largeRequestMaxBytes", "3000")
        .start()?;
    let mut client = Client::connect(server.address());
    for number in 0..4 {
        client.create(&format!("/{number}"), &[b'x'; 2500], 0);
    }
    client.send(op::CREATE, &create_request_body("/long", &[b'x'; 3000], 0));
    assert!(client.receive_reply().is_err(), "the connection is closed");
    assert_eq!(fetch_metric(&server, "large_requests_rejected"), 1.0);
    let mut client = Client::connect(server.address());
    assert!(client.get("/3").is_some() && client.get("/long").is_none());
    Ok(())
}

/// Tests the request throttle while the quorum is paused: one request is outstanding, two more are
/// queued, and the client of one queued request disconnects.
fn requests_above_the_limit_wait() -> Result<(), SkipReason> {
    let plan = EnsembleBuilder::with_voters(&[ServerKind::under_test(); 3])
        .with_config("request_throttle_max_requests", "1")
        .with_config("request_throttle_stall_time", "20")
        .with_config("throttled_op_wait_time", "100");
    let mut ensemble = plan.start()?;
    let leader = ensemble.wait_for_leader();
    let address = ensemble.client_address(leader);
    let mut clients = [(); 3].map(|()| Client::connect(address));
    clients[0].create("/a", b"", 0);
    let learners = ensemble.learner_ids();
    for sid in &learners {
        ensemble.pause(*sid);
    }
    let measured = |ensemble: &Ensemble, name: &str| ensemble.metric(leader, name).unwrap_or(0.0);
    let set = set_data_body("/a", b"x", -1);
    let [first, second, third] = &mut clients;
    first.send(op::SET_DATA, &set);
    wait_for("the first request", || {
        (measured(&ensemble, "outstanding_requests") >= 1.0).then_some(())
    });
    second.send(op::SET_DATA, &set);
    wait_for("a request that waits", || {
        (measured(&ensemble, "request_throttle_wait_count") >= 1.0).then_some(())
    });
    third.send(op::SET_DATA, &set);
    let gone = third
        .connection()
        .stream()
        .shutdown(std::net::Shutdown::Both);
    gone.expect("it is connected");
    // Each is a pause of 20 ms, and two clients may wait at a time.
    wait_for("a long wait", || {
        (measured(&ensemble, "request_throttle_wait_count") >= 20.0).then_some(())
    });
    for sid in &learners {
        ensemble.resume(*sid);
    }
    assert_eq!(first.receive_reply().expect("receive a reply").error, 0);
    assert_eq!(
        second.receive_reply().expect("receive a reply").error,
        THROTTLED
    );
    assert_eq!(
        second.call(op::SET_DATA, &set).error,
        0,
        "throttling must not close the connection"
    );
    wait_for("the stale request to be dropped", || {
        (measured(&ensemble, "stale_requests_dropped") >= 1.0).then_some(())
    });
    assert_eq!(measured(&ensemble, "throttled_ops"), 1.0);
    let (_, stat) = first.get("/a").expect("the znode exists");
    assert_eq!(
        stat.version, 2,
        "throttled and dropped requests must not be applied"
    );
    assert!(
        first
            .receive_reply_with_timeout(Duration::from_millis(1))
            .is_err()
    );
    Ok(())
}

/// Checks that, of ten simultaneous requests, the rate limiter admits two immediately and rejects
/// those that would have to wait longer than 4 s.
fn subtree_rate_limit_is_enforced() -> Result<(), SkipReason> {
    if ServerKind::under_test() != ServerKind::Oxkeeper {
        return Err(SkipReason("ZooKeeper has no such limit".into()));
    }
    let home = tempfile::tempdir().expect("create a temporary directory");
    let server = ServerSetup::new(ServerKind::Oxkeeper, home.path())
        .with_config("requestRate.a", "1 /slow")
        .start()?;
    let mut client =
        Client::resume_session(server.address(), 0, 12_000).expect("complete the handshake");
    client.create("/fast", b"", 0);
    let exists = |path: &str| read_body(path, false);
    // Send them in one write, because requests that are read later have already waited and may
    // pass.
    let ten = (100..110).map(|xid| encode_request(xid, op::EXISTS, &exists("/slow")));
    client.connection().send(&ten.collect::<Vec<_>>().concat());
    let responses: Vec<i32> = (0..10)
        .map(|_| client.receive_reply().expect("receive a reply").error)
        .collect();
    let throttled = responses
        .iter()
        .filter(|&&error| error == THROTTLED)
        .count();
    assert!((3..=5).contains(&throttled), "{responses:?}");
    assert_eq!(fetch_metric(&server, "throttled_ops"), throttled as f64);
    for _ in 0..100 {
        assert_eq!(client.call(op::EXISTS, &exists("/fast")).error, 0);
    }
    server.terminate();
    Ok(())
}
