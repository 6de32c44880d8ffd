//! Tests the record of each connection's recent requests, and the commands that show it.

use std::net::SocketAddr;

use compat_tests::cluster_command::{cluster, column, config_path, connect, describe_client, plan};
use compat_tests::ensemble::wait_for;
use compat_tests::programs::run_oxkeeper;
use compat_tests::server::{ServerKind, ServerSetup};
use compat_tests::suite::SkipReason;
use compat_tests::wire::{
    Client, EPHEMERAL, OPEN_ACL, create_request_body, multi_body, op, read_body, set_acl_body,
    set_data_body,
};
use serde_json::{Value, json};

fn query(config: &str, filter: &str, value: &str) -> Value {
    cluster(&["events", config, "--json", filter, value]).json()["clients"].take()
}

fn connections(config: &str, session: &str) -> Value {
    query(config, "--session", session)["sessions"][0]["connections"].take()
}

/// Returns the given fields of each entry, separated by spaces.
fn rows(list: &Value, fields: &[&str]) -> Vec<String> {
    let row = |entry: &Value| {
        let values = fields.iter().map(|field| entry[field].to_string());
        Vec::from_iter(values).join(" ").replace('"', "")
    };
    list.as_array().into_iter().flatten().map(row).collect()
}

fn history_notes(config: &str, path: &str) -> String {
    let output = run_oxkeeper(&["history", config, path]);
    assert!(output.status.success(), "{output:?}");
    output.stderr
}

#[track_caller]
pub(super) fn assert_contains(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "{part:?} is missing from:\n{text}");
    }
}

pub(super) fn open_session_shows_requests_failures_and_watches() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let setup = ServerSetup::new(ServerKind::Oxkeeper, home.path());
    let server = setup.with_config("maxSessionTimeout", "300000").start()?;
    let config = config_path(home.path());
    let [mut other, mut client] = [(); 2].map(|()| connect(server.address()));
    let (owner, (session, _)) = (describe_client(&mut other).0, describe_client(&mut client));
    other.create("/taken", b"", EPHEMERAL);
    client.authenticate("ann:private-password");
    client.create("/owned", b"private-value", EPHEMERAL);
    for _ in 0..3 {
        client.call(op::CREATE, &create_request_body("/taken", b"", EPHEMERAL));
    }
    client.call(op::SET_DATA, &set_data_body("/owned", b"private-value", 7));
    client.call(op::SET_ACL, &set_acl_body("/owned", OPEN_ACL, 8));
    client.call(op::GET_DATA, &read_body("/a\u{1b}[2J\nb", false));
    for _ in 0..20 {
        client.call(op::GET_DATA, &read_body("/owned", true));
    }
    client.call(op::EXISTS, &read_body("/new", true));
    client.send_ping();
    other.create("/new", b"", 0);
    client.receive_reply().expect("the response to the ping");

    let text = wait_for("an idle connection", || {
        let text = cluster(&["events", &config, "--session", &session]).stdout;
        text.contains("nothing is waiting").then_some(text)
    });
    assert_contains(
        &text,
        &[
            "Ephemerals: 1\n    /owned\n",
            "Timeout: 300000 ms (requested: 600000 ms)",
            "Watched paths: 1 (10 B)\n      /owned (one-time data)\n",
            "BadVersion: sent version 7, the znode had version 0",
            &format!("NodeExists: an ephemeral znode of session {owner}"),
            "/a\\u{1b}[2J\\nb",
        ],
    );
    assert!(!text.contains("private") && !text.contains('\u{1b}'));
    assert!(!text.contains("Cause of"), "{text}");
    assert!(text.ends_with("Observed: the session is still open.\n"));
    let record = &connections(&config, &session)[0];
    assert_eq!(
        rows(&record["recent"], &["operation", "path", "result"])[6..],
        [
            "getData /owned Ok",
            "exists /new NoNode",
            "notification /new NodeCreated"
        ]
    );
    assert_eq!(
        rows(&record["failures"], &["operation", "error", "count"]),
        [
            "create NodeExists 3",
            "setData BadVersion 1",
            "setACL BadVersion 1",
            "getData NoNode 1"
        ]
    );
    assert_eq!(record["failures"][2]["path"], "/owned");
    assert!(!server.read_log().contains("/taken"));

    let list = cluster(&["sessions", &config, "--json"]).json();
    assert_eq!(column(&list["sessions"], "watch_count"), json!([0, 1]));
    assert_contains(
        &history_notes(&config, "/taken"),
        &[
            &format!("/taken is owned by session {owner} from 127.0.0.1:"),
            "No session watches /taken now.",
            "create, 3 times from",
        ],
    );
    other.call(op::GET_CHILDREN, &read_body("/", true));
    assert_contains(
        &history_notes(&config, "/owned"),
        &[
            "watched by 2 sessions",
            "one-time data on /owned\n",
            "one-time children on /\n",
        ],
    );

    let _idle = [(); 5].map(|()| connect(server.address()));
    let host = query(&config, "--client", "127.0.0.1");
    assert_eq!(host["sessions"][0]["session"], json!(session));
    assert_eq!(host["other_sessions"], 4);
    Ok(())
}

/// Sends 1,000 writes and a few reads at once. Only one multi and one read fail.
fn check_failed_multi(address: SocketAddr, config: &str) {
    let mut client = connect(address);
    client.create("/a", b"", 0);
    let long = format!("/missing{}/leaf", "/directory".repeat(20));
    for number in 0..1000 {
        let write = set_data_body("/a", b"", -1);
        let second = match number {
            500 => set_data_body(&long, b"", -1),
            _ => set_data_body("/a", b"", -1),
        };
        let bodies = [write.clone(), second, write.clone()];
        client.send(
            op::MULTI,
            &multi_body(bodies.map(|body| (op::SET_DATA, body))),
        );
        if number == 700 {
            client.send(op::GET_DATA, &read_body("/absent", false));
        }
    }
    for _ in 0..1001 {
        client.receive_reply().expect("a response");
    }
    let record = &connections(config, &describe_client(&mut client).0)[0];
    let fields = ["multi_operation", "multi_position", "path", "error"];
    assert_eq!(
        rows(&record["failures"], &fields),
        [
            format!(
                "setData 2 {}...{} NoNode",
                &long[..38],
                &long[long.len() - 38..]
            ),
            "null null /absent NoNode".to_owned()
        ]
    );
    assert_eq!(rows(&record["recent"], &["result"]), ["Ok"; 8]);
    assert_eq!([&record["requests"], &record["unanswered"]], [1002, 0]);
    assert_contains(&history_notes(config, &long), &["operation 2 of a multi"]);
    let similar = format!("{}X{}", &long[..100], &long[101..]);
    assert!(!history_notes(config, &similar).contains("failed"));
}

pub(super) fn failed_multi_is_found_on_a_standalone_server() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let server = ServerSetup::new(ServerKind::Oxkeeper, home.path()).start()?;
    check_failed_multi(server.address(), &config_path(home.path()));
    Ok(())
}

pub(super) fn failed_multi_is_found_on_a_follower_of_apache() -> Result<(), SkipReason> {
    // With equal data, the higher ID wins the election.
    let ensemble = plan(&[ServerKind::Oxkeeper, ServerKind::reference()]).start()?;
    assert_eq!(ensemble.wait_for_leader(), 2);
    let config = config_path(ensemble.home_dir(1));
    check_failed_multi(ensemble.client_address(1), &config);
    let missing = &query(&config, "--client", "127.0.0.1")["missing"];
    assert_contains(&missing.to_string(), &["member 2: does not report"]);
    assert_contains(
        &history_notes(&config, "/a"),
        &["member 2: does not report"],
    );
    Ok(())
}

pub(super) fn resumed_session_shows_its_previous_connection() -> Result<(), SkipReason> {
    let plan = plan(&[ServerKind::Oxkeeper; 3]).with_config("syncLimit", "1000");
    let mut ensemble = plan.start()?;
    let leader = ensemble.wait_for_leader();
    let [first, asked] = ensemble.learner_ids()[..] else {
        panic!("two followers");
    };
    let mut client = connect(ensemble.client_address(first));
    let (id, (session, address)) = (client.session, describe_client(&mut client));
    client.call(op::SET_DATA, &set_data_body("/absent", b"", -1));
    client.call(op::EXISTS, &read_body("/absent", true));
    ensemble.pause(leader);
    for number in 0..20 {
        client.send(
            op::CREATE,
            &create_request_body(&format!("/{number}"), b"", 0),
        );
    }
    drop(client);
    wait_for("the lost connection", || {
        (ensemble.read_log(first).contains("connection lost")).then_some(())
    });
    ensemble.resume(leader);
    let leader = ensemble.wait_for_leader();
    let resumed = Client::resume_session(ensemble.client_address(leader), id, 600_000);
    let mut resumed = resumed.expect("resume the session");
    resumed.call(op::EXISTS, &read_body("/", false));

    let found = connections(&config_path(ensemble.home_dir(asked)), &session);
    assert_eq!(column(&found, "member"), json!([first, leader]));
    assert_eq!(found[0]["address"], json!(address));
    assert!(found[0]["closed_ms"].is_number() && found[1]["closed_ms"].is_null());
    assert_eq!(column(&found, "unanswered"), json!([20, 0]));
    assert_eq!(column(&found, "watches_at_close"), json!([1, null]));
    assert_eq!(found[0]["oldest_unanswered"]["path"], "/0");
    assert_eq!(rows(&found[0]["failures"], &["path"]), ["/absent"]);
    assert_eq!(rows(&found[1]["recent"], &["operation"]), ["exists"]);
    Ok(())
}

pub(super) fn dropped_record_is_reported() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let setup = ServerSetup::new(ServerKind::Oxkeeper, home.path()).with_config("forceSync", "no");
    let server = setup.with_config("maxClientCnxns", "0").start()?;
    let config = config_path(home.path());
    let lose_connection = || {
        let mut client = connect(server.address());
        client.call(op::EXISTS, &read_body("/", false));
        describe_client(&mut client).0
    };
    let session = lose_connection();
    wait_for("the closed record", || {
        connections(&config, &session)[0]["closed_ms"].as_i64()
    });
    assert_eq!(query(&config, "--session", &session)["missing"], json!([]));
    (0..2000).for_each(|_| _ = lose_connection());
    wait_for("the notice", || {
        let text = cluster(&["events", &config, "--session", &session]).stdout;
        (text.contains("connections have been dropped") && !text.contains("Connection from"))
            .then_some(())
    });
    Ok(())
}
