//! Runs Telegraf's zookeeper input against Apache ZooKeeper and Oxkeeper, with and without a quorum.

use std::path::Path;
use std::process::Command;

use compat_tests::cache;
use compat_tests::ensemble::{EnsembleBuilder, wait_for};
use compat_tests::output::Capture as _;
use compat_tests::server::ServerKind;
use compat_tests::suite::{SkipReason, TestCase, print_line};
use compat_tests::test_cases;
use compat_tests::wire::Client;
use serde::Deserialize;
use serde_json::{Map, Value};

pub(crate) fn tests() -> Vec<TestCase> {
    test_cases![telegraf_gathers_as_from_apache]
}

#[derive(Debug, Deserialize)]
struct Gathered {
    fields: Option<Map<String, Value>>,
    tags: Value,
    errors: Vec<String>,
}

/// Gathers from a leader, a follower, and a member without a quorum.
fn gather_in_each_state(telegraf: &Path, kind: ServerKind) -> Result<[Gathered; 3], SkipReason> {
    let mut ensemble = EnsembleBuilder::with_voters(&[kind; 2]).start()?;
    let (leader, follower) = (ensemble.wait_for_leader(), ensemble.learner_ids()[0]);
    let addresses = [leader, follower].map(|sid| ensemble.client_address(sid));
    // Some keys appear only after a request, and some contain the name of a znode.
    for (address, path) in addresses.into_iter().zip(["/app-1.x", "/app_2"]) {
        let mut client = Client::connect(address);
        client.create(path, b"data", 0);
        assert!(client.get(path).is_some());
    }
    let gather = |index: usize| {
        let output = Command::new(telegraf)
            .arg(addresses[index].to_string())
            .capture();
        serde_json::from_str(&output.stdout).expect("parse the JSON")
    };
    let (from_leader, from_follower) = (gather(0), gather(1));
    ensemble.kill(leader);
    wait_for("the quorum to be lost", || {
        ensemble.query_role(follower).is_none().then_some(())
    });
    Ok([from_leader, from_follower, gather(1)])
}

fn telegraf_gathers_as_from_apache() -> Result<(), SkipReason> {
    let telegraf = cache::telegraf_path()?;
    let apache = gather_in_each_state(&telegraf, ServerKind::reference())?;
    let oxkeeper = gather_in_each_state(&telegraf, ServerKind::Oxkeeper)?;
    let states = [Some("leader"), Some("follower"), None];
    for ((apache, oxkeeper), state) in apache.into_iter().zip(oxkeeper).zip(states) {
        assert_eq!(oxkeeper.errors, apache.errors);
        assert_eq!(oxkeeper.tags["state"].as_str(), state, "{oxkeeper:?}");
        assert_eq!(apache.tags["state"].as_str(), state, "{apache:?}");
        let [theirs, ours] = [apache.fields, oxkeeper.fields].map(Option::unwrap_or_default);
        let shared = Vec::from_iter(ours.keys().filter(|key| theirs.contains_key(*key)));
        // InfluxDB rejects a field whose type has changed.
        let is_retyped = |key: &&&String| ours[**key].is_string() != theirs[**key].is_string();
        let retyped = Vec::from_iter(shared.iter().filter(is_retyped));
        assert!(retyped.is_empty(), "{state:?}: {retyped:?}");
        assert_eq!(ours.contains_key("znode_count"), state.is_some());
        print_line(format!(
            "   {}: {} fields from Apache, {} from Oxkeeper, {} from both; errors: {:?}",
            state.unwrap_or("no quorum"),
            theirs.len(),
            ours.len(),
            shared.len(),
            oxkeeper.errors
        ));
    }
    Ok(())
}
