//! Compares the fields and types of each response with Apache's in the same state, as recorded in
//! `fixtures/admin-server.json`.

use std::collections::BTreeMap;
use std::net::TcpStream;

use compat_tests::ensemble::{Ensemble, EnsembleBuilder, MemberRole, ServerId, wait_for};
use compat_tests::ports::ReservedPort;
use compat_tests::server::ServerKind;
use compat_tests::suite::{SkipReason, print_line};
use compat_tests::wire::{Client, EPHEMERAL, create_request_body, op, read_body};
use serde_json::{Map, Value};
use tempfile::TempDir;

use compat_tests::http::{get, loopback_address};

const RECORDED_RESPONSES_JSON: &str = include_str!("../../../fixtures/admin-server.json");

/// Compares the field names and types of two JSON values, and appends the differences to
/// `differences`. Object keys that are numbers or znode paths are not compared, because they are
/// data and not field names. A null value matches any type.
fn collect_differences(
    json_path: &str,
    oxkeeper: &Value,
    apache: &Value,
    differences: &mut Vec<String>,
) {
    match (oxkeeper, apache) {
        (Value::Object(oxkeeper), Value::Object(apache)) => {
            let names = |map: &Map<String, Value>| -> Vec<String> {
                let is_data = |name: &String| name.starts_with('/') || name.parse::<i64>().is_ok();
                map.keys().filter(|name| !is_data(name)).cloned().collect()
            };
            let (own, expected) = (names(oxkeeper), names(apache));
            if own != expected {
                differences.push(format!("{json_path}: {own:?}, Apache: {expected:?}"));
            }
            for (name, value) in oxkeeper {
                if let Some(apache) = apache.get(name) {
                    collect_differences(&format!("{json_path}.{name}"), value, apache, differences);
                }
            }
        }
        (Value::Array(oxkeeper), Value::Array(apache)) => {
            if let (Some(oxkeeper), Some(apache)) = (oxkeeper.first(), apache.first()) {
                collect_differences(&format!("{json_path}[]"), oxkeeper, apache, differences);
            }
        }
        (Value::Null, _) | (_, Value::Null) => {}
        (oxkeeper, apache) => {
            let kind = |value: &Value| match value {
                Value::String(_) => "string",
                Value::Number(_) => "number",
                Value::Bool(_) => "boolean",
                Value::Null | Value::Array(_) | Value::Object(_) => "null, array or object",
            };
            if kind(oxkeeper) != kind(apache) {
                differences.push(format!("{json_path}: {oxkeeper}, and Apache {apache}"));
            }
        }
    }
}

pub(crate) fn write_configs(
    plan: EnsembleBuilder,
) -> (TempDir, Ensemble, BTreeMap<ServerId, ReservedPort>) {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let mut ensemble = plan
        .with_config("admin.enableServer", "true")
        .write_configs(home.path());
    let mut ports = BTreeMap::new();
    for sid in ensemble.server_ids() {
        let port = ReservedPort::reserve();
        ensemble.set_config_value(sid, "admin.serverPort", &port.number().to_string());
        ports.insert(sid, port);
    }
    (home, ensemble, ports)
}

pub(crate) fn member_responses_match_apache() -> Result<(), SkipReason> {
    let (_home, mut ensemble, ports) =
        write_configs(EnsembleBuilder::with_voters(&[ServerKind::Oxkeeper; 3]));
    let sids = ensemble.server_ids();
    ensemble.start(sids[0])?;
    let standalone = ports[&sids[0]].number();
    wait_for("the AdminServer", || {
        TcpStream::connect(loopback_address(standalone)).ok()
    });
    let mut compared_values = compare_with_recorded_responses("not_serving", standalone);
    for &sid in &sids[1..] {
        ensemble.start(sid)?;
    }
    ensemble.wait_until_all_serving();
    let mut clients = Vec::new();
    for &sid in &sids {
        let mut client = Client::connect(ensemble.client_address(sid));
        let path = format!("/of-{sid}");
        assert_eq!(
            client
                .call(op::CREATE, &create_request_body(&path, b"", EPHEMERAL))
                .error,
            0
        );
        assert_eq!(client.call(op::EXISTS, &read_body(&path, true)).error, 0);
        clients.push(client);
    }
    let leader = ensemble.wait_for_leader();
    let follower = ensemble.learner_ids()[0];
    assert_eq!(ensemble.query_role(follower), Some(MemberRole::Follower));
    compared_values += compare_with_recorded_responses("leader", ports[&leader].number());
    compared_values += compare_with_recorded_responses("follower", ports[&follower].number());
    print_line(format!(
        "   {compared_values} responses have Apache's fields"
    ));

    let response = get(ports[&follower].number(), "leader").parse_json();
    assert_eq!(response["leader_id"].to_string(), leader.to_string());
    assert_eq!(response["is_leader"], false);
    let metrics = get(ports[&leader].number(), "monitor").parse_json();
    let args = ensemble.send_four_letter_word(leader, "mntr");
    for line in args.lines() {
        let (key, _) = line.split_once('\t').expect("a key and a value");
        let key = key.strip_prefix("zk_").expect("a key of mntr");
        assert!(metrics.contains_key(key), "{key} is not in monitor");
    }
    assert_eq!(metrics["synced_followers"], 2);
    Ok(())
}

/// Compares a server's AdminServer responses with those recorded from Apache ZooKeeper in the given
/// server state.
fn compare_with_recorded_responses(state: &str, port: u16) -> usize {
    let fixtures: BTreeMap<String, Value> =
        serde_json::from_str(RECORDED_RESPONSES_JSON).expect("parse the JSON");
    let mut wrong = Vec::new();
    let mut compared_values = 0;
    for (name, java) in &fixtures {
        let Some(command) = name.strip_prefix(&format!("{state}.")) else {
            continue;
        };
        let command = command.replace("_traceMask_306", "?traceMask=306");
        let response = get(port, &command);
        assert_eq!(response.status, 200, "{command}: {}", response.body);
        assert!(
            response.head.contains("content-type: application/json"),
            "{}",
            response.head
        );
        let mut ours = response.parse_json();
        if command == "monitor" {
            // Oxkeeper omits inapplicable metrics, and later releases have more.
            ours.retain(|key, _| java.get(key).is_some());
            let java = java.as_object().expect("an object");
            let common = java.iter().filter(|(key, _)| ours.contains_key(*key));
            let java: Value = common
                .map(|(key, value)| (key.clone(), value.clone()))
                .collect();
            collect_differences(name, &Value::Object(ours), &java, &mut wrong);
            compared_values += 1;
            continue;
        }
        let ours = Value::Object(ours);
        if ours["error"] != java["error"] {
            wrong.push(format!(
                "{name}: {}, and Apache {}",
                ours["error"], java["error"]
            ));
        }
        collect_differences(name, &ours, java, &mut wrong);
        compared_values += 1;
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    assert!(
        compared_values > 3,
        "only {compared_values} responses for {state}"
    );
    compared_values
}

pub(crate) fn standalone_responses_match_apache() -> Result<(), SkipReason> {
    let (_home, server, port) = super::start_standalone()?;
    let mut client = Client::connect(server.address());
    client.create("/a", b"", EPHEMERAL);
    client.watch(op::EXISTS, "/a");
    let compared_values = compare_with_recorded_responses("standalone", port.number());
    print_line(format!(
        "   {compared_values} responses have Apache's fields"
    ));
    Ok(())
}

/// Checks the AdminServer responses of a member that has no quorum and runs in read-only mode.
pub(crate) fn read_only_responses_match_apache() -> Result<(), SkipReason> {
    let plan = EnsembleBuilder::with_voters(&[ServerKind::Oxkeeper; 3])
        .with_property("readonlymode.enabled", "true");
    let (_home, mut ensemble, ports) = write_configs(plan);
    let sid = ensemble.server_ids()[0];
    ensemble.start(sid)?;
    let port = ports[&sid].number();
    wait_for("the read-only mode", || {
        TcpStream::connect(loopback_address(port)).ok()?;
        (get(port, "isro").parse_json().get("read_only")? == true).then_some(())
    });
    compare_with_recorded_responses("readonly", port);
    Ok(())
}

pub(crate) fn observer_counts_match_apache() -> Result<(), SkipReason> {
    let plan = EnsembleBuilder::with_voters(&[ServerKind::Oxkeeper; 3])
        .with_observers(&[ServerKind::Oxkeeper]);
    let (_home, mut ensemble, ports) = write_configs(plan);
    ensemble.start_all()?;
    ensemble.wait_until_all_serving();
    let leader = ports[&ensemble.wait_for_leader()].number();
    let sids = ensemble.server_ids();
    let mut observer = sids
        .iter()
        .filter(|&&sid| ensemble.query_role(sid) == Some(MemberRole::Observer));
    let observer = *observer.next().expect("server 4 is an observer");
    let mut client = Client::connect(ensemble.client_address(observer));
    client.create("/a", b"", 0);
    compare_with_recorded_responses("leader_with_observer", leader);
    compare_with_recorded_responses("observer", ports[&observer].number());

    let seen = |field: &str| get(leader, "observers").parse_json()["observers"][0][field].clone();
    assert_eq!(seen("sid").to_string(), observer.to_string());
    assert!(seen("requests").as_u64() >= Some(2), "{}", seen("requests"));
    let last = ensemble.last_zxid(observer).expect("the server is serving");
    assert_eq!(seen("last_zxid"), last);
    get(leader, "orst").parse_json();
    assert_eq!(seen("requests"), 0);
    Ok(())
}
