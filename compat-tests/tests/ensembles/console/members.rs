//! Tests what the console says about members that differ from it, or that it cannot reach.

use std::thread;

use compat_tests::cluster_command::{connect, describe_client, plan};
use compat_tests::ensemble::{Ensemble, MemberRole, ServerId, wait_for};
use compat_tests::http::loopback_address;
use compat_tests::ports::ReservedPort;
use compat_tests::server::ServerKind;
use compat_tests::suite::SkipReason;
use compat_tests::wire::{Client, op};
use serde_json::{Value, json};

use super::browser::run_script;
use super::{HOST_HEADER, SUPER_DIGEST, get_json};
use crate::ensembles::leader_changes::relay::{Direction, Relay};

/// Gives a member a writable console that shows sessions to everyone.
fn add_console(ensemble: &mut Ensemble, sid: ServerId) -> ReservedPort {
    let port = ReservedPort::reserve();
    ensemble.update_setup(sid, |setup| {
        setup
            .with_admin_port(&port)
            .with_config("admin.serverAddress", "127.0.0.1")
            .with_config("admin.console", "write")
            .with_config("admin.consolePublicDetails", "true")
            .with_config("DigestAuthenticationProvider.superDigest", SUPER_DIGEST)
    });
    port
}

/// Creates `/limited` with a hard quota.
fn create_limited_znode(client: &mut Client) {
    for (path, data) in [
        ("/limited", ""),
        ("/zookeeper/quota/limited", ""),
        (
            "/zookeeper/quota/limited/zookeeper_limits",
            "count=-1,bytes=-1=;countHardLimit=2",
        ),
        (
            "/zookeeper/quota/limited/zookeeper_stats",
            "count=1,bytes=0",
        ),
    ] {
        client.create(path, data.as_bytes(), 0);
    }
}

/// Opens a session that watches `/limited`, and returns it with its ID.
fn connect_watcher(ensemble: &Ensemble, sid: ServerId) -> (Client, String) {
    let mut client = connect(ensemble.client_address(sid));
    client.sync("/");
    client.watch(op::GET_CHILDREN, "/limited");
    let (id, _) = describe_client(&mut client);
    (client, id)
}

fn session(port: &ReservedPort, id: &str) -> Value {
    get_json(port, HOST_HEADER, &format!("session?id={id}"))
}

fn quota_enforcement(port: &ReservedPort) -> Value {
    let quotas = get_json(port, HOST_HEADER, "quotas");
    assert_eq!(quotas[0]["path"], "/limited");
    quotas[0]["enforced"].clone()
}

#[track_caller]
fn assert_watches_are_unknown(session: &Value, member: ServerId) {
    assert_eq!(session["watched"], Value::Null, "{session}");
    let missing = session["missing"].to_string();
    assert!(missing.contains(&format!("member {member}: ")), "{session}");
}

pub(super) fn observer_reports_on_the_other_members() -> Result<(), SkipReason> {
    const OBSERVER: ServerId = 4;
    let plan = plan(&[ServerKind::Oxkeeper; 3]).with_observers(&[ServerKind::Oxkeeper]);
    let mut ensemble = plan.build();
    let port = add_console(&mut ensemble, OBSERVER);
    ensemble.set_config_value(OBSERVER, "enforceQuota", "true");
    ensemble.start_all()?;
    let follower = ensemble.learner_ids()[0];
    let mut anonymous = connect(ensemble.client_address(OBSERVER));
    create_limited_znode(&mut anonymous);
    anonymous.create("/deleted", b"", 0);
    let (mut ann, id) = connect_watcher(&ensemble, follower);
    ann.authenticate("ann:secret");
    ann.delete("/deleted");
    anonymous.sync("/");
    run_script("members.js", "http", &port, |action, _| {
        match action {
            "session" => return json!(id),
            "freeze" => ensemble.pause(follower),
            "resume" => ensemble.resume(follower),
            "restart" => {
                ensemble.kill(follower);
                ensemble.start_all().expect("the member has started before");
            }
            _ => panic!("unknown action: {action}"),
        }
        Value::Null
    })
}

pub(super) fn facts_of_an_apache_member_are_unknown() -> Result<(), SkipReason> {
    const APACHE: ServerId = 2;
    let mut ensemble = plan(&[ServerKind::Oxkeeper, ServerKind::reference()]).build();
    let port = add_console(&mut ensemble, 1);
    ensemble.start_all()?;
    assert_eq!(ensemble.query_role(APACHE), Some(MemberRole::Leader));
    let mut writer = connect(ensemble.client_address(APACHE));
    writer.authenticate("ann:secret");
    create_limited_znode(&mut writer);
    let (_remote, remote_id) = connect_watcher(&ensemble, APACHE);
    let (_local, local_id) = connect_watcher(&ensemble, 1);

    assert_watches_are_unknown(&session(&port, &remote_id), APACHE);
    assert_eq!(session(&port, &local_id)["watches"], json!(["/limited"]));
    assert_eq!(quota_enforcement(&port), Value::Null);
    let change = &get_json(&port, HOST_HEADER, "history?path=/limited")["changes"][0];
    assert_eq!(change["session"], describe_client(&mut writer).0);
    assert_eq!(change["users"], Value::Null);
    Ok(())
}

/// Makes the member `from` reach the quorum and election ports of `to` through relays.
fn add_relays(ensemble: &mut Ensemble, from: ServerId, to: ServerId) -> [Relay; 2] {
    let (election, quorum) = ensemble.peer_ports(to);
    let relays = [quorum, election].map(|port| Relay::start(loopback_address(port)));
    let relayed = format!(":{}:{}:", relays[0].port, relays[1].port);
    let line = ensemble.server_line(to);
    let line = line.replace(&format!(":{quorum}:{election}:"), &relayed);
    ensemble.set_config_value(from, &format!("server.{to}"), &line);
    relays
}

pub(super) fn facts_beyond_a_partition_are_unknown() -> Result<(), SkipReason> {
    const CUT_OFF: ServerId = 3;
    let plan = plan(&[ServerKind::Oxkeeper; 3]).with_config("enforceQuota", "true");
    let mut ensemble = plan.build();
    let [majority, minority] = &[1, CUT_OFF].map(|sid| add_console(&mut ensemble, sid));
    let links = [(1, CUT_OFF), (2, CUT_OFF), (CUT_OFF, 1), (CUT_OFF, 2)];
    let relays = links.map(|(from, to)| add_relays(&mut ensemble, from, to));
    // If the third member were already running, it would dial the others back without the relays.
    ensemble.start(1)?;
    ensemble.start(2)?;
    ensemble.wait_until_serving(1);
    ensemble.start_all()?;
    create_limited_znode(&mut connect(ensemble.client_address(1)));
    let (_in_majority, in_majority) = connect_watcher(&ensemble, 1);
    let (_in_minority, in_minority) = connect_watcher(&ensemble, CUT_OFF);
    assert_eq!(session(minority, &in_majority)["watched"], 1);
    assert_eq!(quota_enforcement(minority), true);

    for relay in relays.iter().flatten() {
        relay.block(Direction::ToLeader);
        relay.block(Direction::ToLearner);
        relay.disconnect();
    }
    wait_for("the third member to lose its leader", || {
        let overview = get_json(minority, HOST_HEADER, "overview?local=true");
        (overview["role"] == "electing").then_some(())
    });
    // Each request waits for the other side.
    thread::scope(|scope| {
        scope.spawn(|| assert_watches_are_unknown(&session(majority, &in_minority), CUT_OFF));
        scope.spawn(|| assert_watches_are_unknown(&session(minority, &in_majority), 1));
        scope.spawn(|| assert_eq!(quota_enforcement(majority), true));
        scope.spawn(|| assert_eq!(quota_enforcement(minority), Value::Null));
    });
    Ok(())
}
