//! Tests a fault at a chosen request.

use ox_client::{Client, Creation, Error};
use ox_proto::{DeleteRequest, MultiOp, OpCode};

use super::{Supervisor, is_connected, sees_lock, take_lock};

async fn create(client: &Client, path: &str) -> Result<(), Error> {
    client.create(Creation::new(path, "")).await.map(drop)
}

/// Pipelines writes and reads, with the fault at the third request. Returns the created znodes.
async fn run_pipeline(servers: &mut Supervisor, id: usize, fault: &str) -> Vec<String> {
    let (client, root) = (servers.connect(id).await, format!("/{fault}-{id}"));
    let session = client.session().id;
    create(&client, &root).await.unwrap();
    servers.run("fail-at", format!("{session} 3 {fault}"));
    assert_eq!(servers.ask(&format!("fired {session}")), "ok");
    let [a, b, c] = ["a", "b", "c"].map(|name| format!("{root}/{name}"));
    let results = tokio::join!(
        biased;
        create(&client, &a),
        client.children(&root, true),
        create(&client, &b),
        create(&client, &c),
    );
    let is_expected = matches!(
        results,
        (
            Ok(()),
            Ok(_),
            Err(Error::ConnectionLoss),
            Err(Error::ConnectionLoss)
        )
    );
    assert!(is_expected, "{results:?}");
    assert_eq!(
        servers.ask(&format!("fired {session}")),
        format!("ok create {b}")
    );
    let reader = if fault == "expire" {
        servers.assert_expired(id, &client).await;
        servers.connect(id).await
    } else {
        servers.reconnect(id, &client).await.unwrap()
    };
    // This write is ordered after any that the old connection has submitted.
    create(&reader, &format!("{root}-end")).await.unwrap();
    let children = reader.children(&root, false).await.unwrap().children;
    let mut names: Vec<_> = children.iter().map(ToString::to_string).collect();
    names.sort();
    names
}

#[tokio::test]
async fn pipeline_ends_exactly_at_the_chosen_request_in_every_role() {
    for size in [1, 3] {
        let mut servers = Supervisor::start(&[&format!("--servers={size}")]);
        for id in 1..=size {
            assert_eq!(run_pipeline(&mut servers, id, "lose-request").await, ["a"]);
            assert_eq!(
                run_pipeline(&mut servers, id, "lose-response").await,
                ["a", "b"]
            );
            assert_eq!(run_pipeline(&mut servers, id, "expire").await, ["a"]);
        }
    }
}

#[tokio::test]
async fn count_follows_the_session_to_another_member() {
    let mut servers = Supervisor::start(&["--servers=3"]);
    let (owner, reader) = (servers.connect(1).await, servers.connect(3).await);
    let session = owner.session().id;
    servers.run("fail-at", format!("{session} 2 expire"));
    take_lock(&owner).await;
    let owner = servers.reconnect(2, &owner).await.unwrap();
    assert!(!is_connected(&owner).await);
    assert_eq!(servers.ask(&format!("fired {session}")), "ok exists /");
    assert!(!sees_lock(&reader).await);
}

#[tokio::test]
async fn background_requests_and_other_sessions_do_not_count() {
    let mut server = Supervisor::start(&[]);
    let (client, other) = (server.connect(1).await, server.connect(1).await);
    let session = client.session().id;
    server.run("fail-at", format!("{session} 1 lose-response"));
    assert!(is_connected(&other).await);
    client.config(false).await.unwrap();
    // The client does not return a ping's response, so the next request shows that it was read.
    tokio::select! {
        biased;
        _ = client.call(OpCode::Ping, &0_i32) => {}
        () = std::future::ready(()) => {}
    }
    assert!(!is_connected(&client).await);
    assert_eq!(server.ask(&format!("fired {session}")), "ok exists /");
}

#[tokio::test]
async fn prefix_matches_any_path_of_a_multi_and_paths_stay_text() {
    let mut server = Supervisor::start(&[]);
    let client = server.connect(1).await;
    let session = client.session().id;
    server.run("fail-at", format!("{session} 1 lose-request /my lock"));
    create(&client, "/my").await.unwrap();
    let ops = ["/my", "/my lock/\u{202e}"].map(|path| {
        MultiOp::Delete(DeleteRequest {
            path: path.into(),
            version: -1,
        })
    });
    assert!(matches!(
        client.multi(&ops).await,
        Err(Error::ConnectionLoss)
    ));
    let fired = server.ask(&format!("fired {session}"));
    assert!(fired.starts_with("ok multi /my, /my lock/\\u"), "{fired}");
}

#[tokio::test]
async fn fault_that_cannot_be_set_is_an_error() {
    let mut server = Supervisor::start(&[]);
    let client = server.connect(1).await;
    let session = client.session().id;
    for (arguments, expected) in [
        ("0 expire", "expected 1 to 10000"),
        ("10001 expire", "expected 1 to 10000"),
        ("1 drop", "unknown fault \"drop\""),
        ("1 expire lock", "must start with /"),
    ] {
        server.assert_fails(&format!("fail-at {session} {arguments}"), expected);
    }
    server.assert_fails("fail-at 7 1 expire", "does not exist");
    server.assert_fails(&format!("fired {session}"), "no fault was set");
    assert!(is_connected(&client).await);
}
