//! Tests that a client's record shows why a request failed, and how large its responses were.

use std::net::SocketAddr;

use compat_tests::cluster_command::{cluster, config_path, connect, describe_client, plan};
use compat_tests::ensemble::wait_for;
use compat_tests::programs::run_oxkeeper;
use compat_tests::server::{ServerKind, ServerSetup};
use compat_tests::suite::SkipReason;
use compat_tests::wire::{
    ANN_DIGEST, Client, JuteWriter, create_request_body, encode_request, op, read_body,
    set_data_body,
};

use super::requests::assert_contains;

/// Returns the output for a session, once it contains `text`.
fn wait_for_text(config: &str, session: i64, text: &str) -> String {
    let session = session.to_string();
    wait_for(text, || {
        let shown = cluster(&["events", config, "--session", &session]).stdout;
        shown.contains(text).then_some(shown)
    })
}

fn check_denials(address: SocketAddr, config: &str) {
    let mut owner = connect(address);
    for path in ["/app", "/app/config", "/application"] {
        owner.create(path, b"", 0);
    }
    for path in ["/app/config", "/application"] {
        let acl = [(31, "digest", ANN_DIGEST)];
        owner.set_acl(path, &acl);
    }
    for (credentials, reason) in [
        (None, "the connection was not authenticated"),
        (
            Some("ann:hunter2"),
            "the ACL has the same user with a different password",
        ),
        (
            Some("bob:hunter2"),
            "authenticated, but the ACL does not permit this",
        ),
    ] {
        let mut client = connect(address);
        credentials.inspect(|credentials| client.authenticate(credentials));
        client.call(op::GET_DATA, &read_body("/app/config", false));
        client.call(op::SET_DATA, &set_data_body("/app/config", b"", -1));
        client.call(op::CREATE, &create_request_body("/app/config/", b"", 2));
        client.call(op::GET_DATA, &read_body("/application", false));
        let session = client.session;
        // The record must survive this.
        client.close();
        let text = wait_for_text(config, session, ", closed ");
        assert_eq!(
            text.matches(&format!("NoAuth: {reason}")).count(),
            4,
            "{text}"
        );
        let user = credentials.map(|credentials| format!("as: digest:{}\n", &credentials[..3]));
        assert_contains(&text, &[user.as_deref().unwrap_or("Traffic: ")]);
        assert!(
            !text.contains("hunter2") && !text.contains(&ANN_DIGEST[4..]),
            "{text}"
        );
    }
    // Open sessions do not hide the closed ones.
    let _idle = [(); 4].map(|()| connect(address));
    let host = cluster(&["events", config, "--client", "127.0.0.1"]).stdout;
    assert_contains(&host, &["different password", "does not permit"]);

    let history =
        |options: &[&str]| run_oxkeeper(&[&["history", config, "/app"], options].concat()).stderr;
    let notes = history(&["--recursive"]);
    assert_contains(
        &notes,
        &["setData on /app/config, at", "different password"],
    );
    assert!(
        !notes.contains("/application") && !history(&[]).contains("NoAuth"),
        "{notes}"
    );
}

pub(super) fn no_auth_is_explained_on_a_standalone_server() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let server = ServerSetup::new(ServerKind::Oxkeeper, home.path()).start()?;
    check_denials(server.address(), &config_path(home.path()));
    Ok(())
}

pub(super) fn no_auth_is_explained_on_a_follower() -> Result<(), SkipReason> {
    let ensemble = plan(&[ServerKind::Oxkeeper; 3]).start()?;
    let (leader, follower) = (ensemble.wait_for_leader(), ensemble.learner_ids()[0]);
    let config = config_path(ensemble.home_dir(leader));
    check_denials(ensemble.client_address(follower), &config);
    Ok(())
}

pub(super) fn response_that_a_client_hangs_up_on_has_its_size() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let server = ServerSetup::new(ServerKind::Oxkeeper, home.path()).start()?;
    let mut client = connect(server.address());
    client.create("/tokens", b"", 0);
    for number in 0..1200 {
        let path = format!("/tokens/{number:0996}");
        client.send(op::CREATE, &create_request_body(&path, b"", 0));
        if number % 100 == 99 {
            (0..100).for_each(|_| _ = client.receive_reply().expect("a response"));
        }
    }
    client.close();
    let mut client = connect(server.address());
    assert_eq!(client.get_children("/tokens").len(), 1200);
    drop(client);
    let config = config_path(home.path());
    let text = wait_for("the closed connection", || {
        let text = cluster(&["events", &config, "--client", "127.0.0.1"]).stdout;
        text.contains(", closed ").then_some(text)
    });
    assert_contains(&text, &["/tokens  Ok      1200020\n", "1.1 MiB sent"]);

    // The doctor walks the tree to find that znode, and must leave no failures of its own.
    let mut owner = connect(server.address());
    let acl = [(31, "digest", ANN_DIGEST)];
    owner.create("/private", b"", 0);
    owner.set_acl("/private", &acl);
    let doctor = run_oxkeeper(&["doctor", "check", &config]);
    assert_contains(&doctor.stdout, &["JUTE-1", "/tokens"]);
    let text = cluster(&["events", &config, "--client", "127.0.0.1"]).stdout;
    assert!(!text.contains("NoAuth"), "{text}");
    Ok(())
}

pub(super) fn closing_request_is_a_failure_with_its_reason() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let server = ServerSetup::new(ServerKind::Oxkeeper, home.path()).start()?;
    let config = config_path(home.path());
    let mut client = connect(server.address());
    let body = set_data_body("/big", &vec![0; 2_000_000], -1);
    // The server does not wait for the rest.
    client
        .connection()
        .send(&encode_request(1, op::SET_DATA, &body)[..100]);
    client.receive_reply().expect_err("the connection closes");
    let text = wait_for_text(&config, client.session, ", closed ");
    let failure = "setData    /big  ConnectionLoss: the request of 2000024 bytes exceeds";
    assert_contains(&text, &[failure]);

    for follows_write in [false, true] {
        let mut client = connect(server.address());
        let write = encode_request(1, op::SET_DATA, &set_data_body("/", b"", -1));
        let mut bytes = if follows_write { write } else { Vec::new() };
        bytes.extend(encode_request(2, 777, &JuteWriter::new()));
        client.connection().send(&bytes);
        // The record and the event are stored separately, so wait for both.
        wait_for_text(&config, client.session, "closing connection");
        let text = wait_for_text(&config, client.session, ", closed ");
        let reason = "operation 777 is not supported";
        assert_eq!(text.matches(reason).count(), 2, "{text}");
        assert!(!text.contains("authentication"), "{text}");
    }
    Ok(())
}

pub(super) fn expiry_after_a_close_by_the_server_does_not_blame_an_exit() -> Result<(), SkipReason>
{
    let home = tempfile::tempdir().expect("create a temporary directory");
    let setup = ServerSetup::new(ServerKind::Oxkeeper, home.path()).with_config("tickTime", "500");
    let server = setup.start()?;
    let mut client = Client::resume_session(server.address(), 0, 4000).expect("connect");
    client.send(777, &JuteWriter::new());
    let text = wait_for_text(&config_path(home.path()), client.session, "Next step");
    assert_contains(
        &text,
        &["the server closed the connection, and the client did not return"],
    );
    Ok(())
}

pub(super) fn session_is_found_by_the_forms_that_clients_print() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let server = ServerSetup::new(ServerKind::Oxkeeper, home.path()).start()?;
    let config = config_path(home.path());
    let [mut client, mut other] = [(); 2].map(|()| connect(server.address()));
    let ((session, address), (other, _)) =
        (describe_client(&mut client), describe_client(&mut other));
    let decimal = client.session.to_string();
    for filter in [
        &decimal,
        &format!("/{address}"),
        &format!("localhost/{address}"),
    ] {
        let list = cluster(&["sessions", &config, "--filter", filter]).stdout;
        assert!(list.contains(&session) && !list.contains(&other), "{list}");
    }
    let negative = cluster(&["events", &config, "--session", "-72057594037927936"]);
    assert_contains(&negative.stdout, &["No matching events"]);
    assert_contains(
        &cluster(&["kill-session", &config, &decimal]).stdout,
        &[&session],
    );
    Ok(())
}
