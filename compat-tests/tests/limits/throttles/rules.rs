//! Temporary rate rules, and what the status and `top` show about the load.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread;

use compat_tests::cluster_command::{
    cluster, column, config_path, connect, plan, wait_for_audit_line, wait_for_run,
};
use compat_tests::server::{ServerKind, ServerSetup};
use compat_tests::suite::SkipReason;
use compat_tests::wire::{
    AUTH_XID, Client, NODE_DATA_CHANGED, SET_WATCHES_XID, THROTTLED, auth_body, encode_request, op,
    read_body, request, set_watches_request_body,
};
use rustix::process::Signal;
use serde_json::{Value, json};

pub(crate) fn temporary_rule_applies_on_all_members() -> Result<(), SkipReason> {
    let mut ensemble = plan(&[ServerKind::Oxkeeper; 3])
        .with_config("audit.enable", "true")
        .start()?;
    ensemble.wait_until_all_serving();
    let config = config_path(ensemble.home_dir(1));
    let address = ensemble.client_address(1).to_string();
    let throttle = |rule: &[&str]| cluster(&[&["throttle", &config], rule].concat());
    let rules =
        || wait_for_run(&["status", &config, "--json"], 0, |_| true).json()["rate_rules"].clone();

    cluster(&["throttle", &address, "1", "/app", "--for", "1h"])
        .expect_failure("permission denied");
    throttle(&["1", "/app"]).expect_failure("--for must give a duration");
    throttle(&["1", "/app/", "--for", "1h"]).expect_failure("without a trailing slash");
    let refusal = throttle(&["1", "digest:bob:hunter2", "--for", "1h"]);
    assert!(
        !refusal
            .expect_exit(1, &["without a password"])
            .contains("hunter2")
    );
    assert_eq!(rules(), Value::Null);

    throttle(&["100", "/app", "--for", "1m"]).expect_success();
    throttle(&["1", "/app", "--for", "1h"]).expect_exit(0, &["members 1, 2, 3, for 60 min"]);
    ensemble.wait_for_log(1, "target=1 /app for 3600s");
    for sid in [2, 3] {
        let mut client = Client::open_session(ensemble.client_address(sid), 9000).expect("connect");
        let (opcode, body) = request::multi((0..20).map(|_| request::check("/app", -1)));
        assert_eq!(client.call(opcode, &body).error, 0);
        assert_eq!(client.call(opcode, &body).error, THROTTLED);
    }
    ensemble.server(2).send_signal(Signal::HUP);
    ensemble.wait_for_log(2, "configuration reloaded");
    let listed = rules();
    assert_eq!(column(&listed, "per_second"), json!([1]));
    assert_eq!(column(&listed, "refused"), json!([2]));
    assert_eq!(column(&listed, "missing_on"), json!([[]]));
    // The test servers whitelist every four-letter word.
    let public = cluster(&["status", &address, "--json"]).expect_success();
    assert!(!public.contains("/app"), "{public}");

    ensemble.stop(3);
    let partial = throttle(&["2", "/app", "--for", "1h"]);
    partial.expect_exit(3, &["members 1, 2,", "not applied: member 3"]);
    ensemble.start(3)?;
    assert_eq!(column(&rules(), "missing_on"), json!([[3]]));
    throttle(&["off", "/app"]).expect_exit(0, &["Lifted"]);
    throttle(&["off", "/app"]).expect_exit(0, &["no temporary rule"]);

    throttle(&["5", "ip:2001:DB8::/32", "--for", "1h"]).expect_success();
    let lifted = throttle(&["off", "ip:2001:db8:0::/32"]).expect_success();
    assert!(!lifted.contains("no temporary rule"), "{lifted}");
    throttle(&["1", "ip:127.0.0.0/8", "--for", "1s"]).expect_success();
    ensemble.wait_for_log(3, "temporary rate rule expired");
    assert_eq!(rules(), Value::Null);
    wait_for_audit_line(
        ensemble.home_dir(1),
        "operation=throttle\ttarget=off /app\tresult=success",
    );
    Ok(())
}

pub(crate) fn apache_member_is_named_as_lacking_the_rule() -> Result<(), SkipReason> {
    let kinds = [
        ServerKind::Oxkeeper,
        ServerKind::Oxkeeper,
        ServerKind::reference(),
    ];
    let mut ensemble = plan(&kinds).start()?;
    ensemble.wait_until_all_serving();
    let config = config_path(ensemble.home_dir(1));
    let applied = cluster(&["throttle", &config, "5", "/app", "--for", "1h"]);
    applied.expect_exit(3, &["member 3: runs Apache ZooKeeper or Oxkeeper 0.8"]);
    wait_for_run(&["status", &config], 0, |run| {
        run.text().contains("3 (unknown)")
    });
    Ok(())
}

pub(crate) fn watches_are_restored_under_a_saturated_rule() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let server = ServerSetup::new(ServerKind::Oxkeeper, home.path())
        .with_config("maxSessionTimeout", "3000000")
        .start()?;
    let mut flooder = Client::open_session(server.address(), 3_000_000).expect("connect");
    flooder.create("/watched", b"", 0);
    let seen = flooder.sync("/").zxid;
    flooder.set_data("/watched", b"missed");
    let config = config_path(home.path());
    cluster(&["throttle", &config, "1", "ip:127.0.0.0/8", "--for", "1h"]).expect_success();
    let exists = read_body("/watched", false);
    let backlog = (0..500).flat_map(|xid| encode_request(xid, op::EXISTS, &exists));
    flooder.connection().send(&Vec::from_iter(backlog));
    wait_for_run(&["status", &config, "--json"], 0, |run| {
        run.json()["rate_rules"][0]["delayed"].as_u64() > Some(100)
    });

    // The rule would refuse the first client's requests, and hold the second's for minutes.
    for (timeout_ms, error) in [(30_000, THROTTLED), (3_000_000, 0)] {
        let mut client = Client::open_session(server.address(), timeout_ms).expect("connect");
        let watches = set_watches_request_body(seen, &["/watched"]);
        let packets = [
            encode_request(AUTH_XID, op::AUTH, &auth_body("digest", "bob:secret")),
            encode_request(SET_WATCHES_XID, op::SET_WATCHES, &watches),
            encode_request(1, op::EXISTS, &exists),
        ];
        client.connection().send(&packets.concat());
        let replies = [(); 3].map(|()| client.receive_reply().expect("a response"));
        let replies = replies.map(|reply| (reply.xid, reply.error));
        assert_eq!(replies, [(AUTH_XID, 0), (SET_WATCHES_XID, 0), (1, error)]);
        assert_eq!(client.receive_event().kind, NODE_DATA_CHANGED);
    }
    Ok(())
}

pub(crate) fn top_has_totals_for_users_and_subtrees() -> Result<(), SkipReason> {
    let mut ensemble = plan(&[ServerKind::Oxkeeper; 3]).start()?;
    ensemble.wait_until_all_serving();
    let config = config_path(ensemble.home_dir(1));
    let is_done = AtomicBool::new(false);
    let top = thread::scope(|scope| {
        for address in ensemble.client_addresses() {
            let mut client = connect(address);
            client.authenticate("bob:secret");
            let reads = (0..100).map(|_| request::read(op::GET_DATA, "/app/value", false));
            let (_, body) = request::multi(reads);
            let is_done = &is_done;
            scope.spawn(move || {
                while !is_done.load(Relaxed) {
                    client.call(op::MULTI_READ, &body);
                }
            });
        }
        let top = cluster(&["top", &config, "--json"]);
        is_done.store(true, Relaxed);
        top.json()
    });
    let (user, subtree) = (&top["users"][0], &top["busy_subtrees"][0]);
    assert_eq!(
        (&user["user"], &user["connections"]),
        (&json!("digest:bob"), &json!(3))
    );
    assert_eq!(subtree["path"], "/app");
    assert_eq!(top["paths"][0]["path"], "/app/value");
    let rate = |value: &Value| value.as_f64().expect("a number");
    let per_request = rate(&subtree["operations_per_second"]) / rate(&user["requests_per_second"]);
    assert!((50.0..200.0).contains(&per_request), "{top}");
    Ok(())
}
