//! Tests that `cluster top` and `cluster locks` name the right client.

use std::thread;

use compat_tests::cluster_command::{cluster, column, config_path, connect, wait_for_run};
use compat_tests::server::{ServerKind, ServerSetup};
use compat_tests::suite::SkipReason;
use compat_tests::wire::{EPHEMERAL, EPHEMERAL_SEQUENTIAL};
use serde_json::{Value, json};

pub(super) fn top_counts_short_sessions_and_bytes() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let server = ServerSetup::new(ServerKind::Oxkeeper, home.path()).start()?;
    let (address, config) = (server.address(), config_path(home.path()));
    let (mut reader, mut poller) = (connect(address), connect(address));
    reader.create("/large", &vec![0; 500_000], 0);
    let expected = [&reader, &poller].map(|client| format!("{:#x}", client.session));
    let is_right = |top: Value| {
        let sessions = column(&top["clients"], "session");
        sessions[0] == expected[0]
            && sessions[1] == expected[1]
            && top["hosts"][0]["closed_connections"].as_u64() > Some(1)
    };
    thread::scope(|scope| {
        let query = scope
            .spawn(|| wait_for_run(&["top", &config, "--json"], 0, |run| is_right(run.json())));
        while !query.is_finished() {
            reader.get("/large");
            (0..5).for_each(|_| _ = poller.get("/"));
            connect(address).close();
        }
    });
    Ok(())
}

pub(super) fn semaphore_waiter_is_never_shown_as_holder() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let server = ServerSetup::new(ServerKind::Oxkeeper, home.path()).start()?;
    let mut clients = [(); 3].map(|()| connect(server.address()));
    let sessions = clients
        .each_ref()
        .map(|client| format!("{:#x}", client.session));
    for path in [
        "/c",
        "/c/locks",
        "/c/leases",
        "/k",
        "/k-__lock__",
        "/app",
        "/app/locks",
        "/app/leases",
    ] {
        clients[0].create(path, b"", 0);
    }
    for (owner, path, flags) in [
        (0, "/c/leases/_c_a-lease-", EPHEMERAL_SEQUENTIAL),
        (1, "/c/locks/_c_b-lock-", EPHEMERAL_SEQUENTIAL),
        (1, "/c/leases/_c_c-lease-", EPHEMERAL_SEQUENTIAL),
        (2, "/c/locks/_c_d-lock-", EPHEMERAL_SEQUENTIAL),
        (0, "/k/ffb9bb6c55f0439db0829538c769720b", EPHEMERAL),
        (1, "/k/0fb9bb6c55f0439db082950123456789", EPHEMERAL),
        (2, "/k-__lock__/ab__lock__", EPHEMERAL_SEQUENTIAL),
        // These directories only have the names of a semaphore's.
        (1, "/app/leases/worker", EPHEMERAL),
        (0, "/app/locks/lock-", EPHEMERAL_SEQUENTIAL),
    ] {
        clients[owner].create(path, b"", flags);
    }
    for (paths, holds) in [
        (
            &["/c", "/c/locks", "/c/leases"][..],
            &[true, false, false][..],
        ),
        (&["/k", "/k-__lock__"], &[true, true, false]),
        (&["/app/locks"], &[true]),
        (&["/app", "/"], &[]),
    ] {
        for path in paths {
            let queue = cluster(&["locks", &config_path(home.path()), path, "--json"]).json();
            assert_eq!(queue["total"], holds.len(), "{queue}");
            assert_eq!(
                column(&queue["contenders"], "holds"),
                json!(holds),
                "{queue}"
            );
            assert_eq!(
                column(&queue["contenders"], "session"),
                json!(sessions[..holds.len()])
            );
        }
    }
    Ok(())
}
