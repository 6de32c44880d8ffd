//! Tests the alarm on resident memory under a limit that the kernel enforces, and its false alarms.

use std::path::Path;

use compat_tests::admin_server::{
    admin_server_setup, download_snapshot, send_restore_request, start_with_admin_server,
};
use compat_tests::cache::require_command;
use compat_tests::ensemble::{EnsembleBuilder, wait_for};
use compat_tests::faults::cgroup::MemoryCgroup;
use compat_tests::faults::disk::Tmpfs;
use compat_tests::mntr::fetch_metric;
use compat_tests::ports::ReservedPort;
use compat_tests::server::{Server, ServerKind, ServerSetup, require_oxkeeper};
use compat_tests::suite::SkipReason;
use compat_tests::wire::{BAD_ARGUMENTS, Client, EPHEMERAL, create_request_body, op, version_body};

use super::{ZNODE_DATA, send_all};

const ZNODES_PER_MIB: usize = (1 << 20) / ZNODE_DATA.len();

fn standalone(home: &Path) -> ServerSetup {
    ServerSetup::new(ServerKind::Oxkeeper, home).with_config("forceSync", "no")
}

fn paths(prefix: &str, mib: usize) -> impl Iterator<Item = String> {
    (0..mib * ZNODES_PER_MIB).map(move |number| format!("/{prefix}{number}"))
}

fn grow(client: &mut Client, prefix: &str, mib: usize) {
    let creates = paths(prefix, mib).map(|path| create_request_body(&path, &ZNODE_DATA, 0));
    send_all(client, op::CREATE, creates);
}

/// Writes `mib` MiB to the log, without growing the tree by more than one.
fn churn(client: &mut Client, mib: usize) {
    for _ in 0..mib {
        grow(client, "churn", 1);
        let deletes = paths("churn", 1).map(|path| version_body(&path, -1));
        send_all(client, op::DELETE, deletes);
    }
}

fn assert_no_alarm(server: &Server) {
    assert_eq!(fetch_metric(server, "ext_memory_alarm"), 0.0);
    assert!(fetch_metric(server, "ext_anonymous_memory_bytes") > 0.0);
    let log = server.read_log();
    assert!(!log.contains("memory alarm"), "{log}");
}

pub(super) fn cgroup_growth_is_rejected_before_the_kernel_kills() -> Result<(), SkipReason> {
    require_oxkeeper()?;
    let home = tempfile::tempdir().expect("create a temporary directory");
    let cgroup = MemoryCgroup::new(256)?;
    let setup = standalone(home.path()).with_config("memoryLimitInMb", "100000");
    let server = cgroup.confine(setup)?.start()?;
    let mut client = Client::connect(server.address());
    let mut try_create = |path: &str| {
        let body = create_request_body(path, &ZNODE_DATA, 0);
        client.call(op::CREATE, &body).error
    };
    grow(&mut Client::connect(server.address()), "first", 150);
    let mut errors = paths("more", 100).map(|path| try_create(&path));
    assert_eq!(errors.find(|&error| error != 0), Some(BAD_ARGUMENTS));
    server.wait_for_log("memory alarm raised: resident memory");
    // Buffers that are freed later make room for a few more.
    let errors = paths("retry", 100).map(|path| try_create(&path));
    assert!(errors.filter(|&error| error == 0).count() < 32 * ZNODES_PER_MIB);
    server.wait_for_log("rejected requests that exceed the available memory");
    assert_eq!(fetch_metric(&server, "ext_memory_alarm"), 1.0);

    let mut other = Client::connect(server.address());
    other.create("/lock", b"", EPHEMERAL);
    let deletes = paths("first", 150).map(|path| version_body(&path, -1));
    send_all(&mut other, op::DELETE, deletes);
    server.wait_for_log("resident memory alarm cleared");
    grow(&mut other, "again", 100);
    wait_for("the alarm gauge to clear", || {
        (fetch_metric(&server, "ext_memory_alarm") == 0.0).then_some(())
    });
    Ok(())
}

/// The server sees a limit that the kernel does not enforce, as with `memory.high`.
pub(super) fn cgroup_limit_only_raises_the_alarm_with_a_memory_limit_of_zero()
-> Result<(), SkipReason> {
    const SCRIPT: &str = r#"for at in $(findmnt -ln -t cgroup,cgroup2 -o TARGET); do
        mount --bind "$0" "$at"; done; exec "$@""#;
    require_oxkeeper()?;
    let home = tempfile::tempdir().expect("create a temporary directory");
    let files = Tmpfs::mount(&home.path().join("cgroup"), "size=1m")?;
    for name in ["memory.max", "memory.limit_in_bytes"] {
        std::fs::write(files.path().join(name), (64 << 20).to_string()).expect("write the file");
    }
    let server = standalone(home.path())
        .with_config("memoryLimitInMb", "0")
        .with_wrapper(&[
            "unshare",
            "-m",
            "sh",
            "-ec",
            SCRIPT,
            &files.path().to_string_lossy(),
        ])
        .start()?;
    let mut client = Client::connect(server.address());
    grow(&mut client, "first", 64);
    server.wait_for_log("memory alarm raised: resident memory");
    grow(&mut client, "more", 16);
    Ok(())
}

/// The values have a size for which the allocator needs a fifth more than the tree's estimate.
pub(super) fn cgroup_burst_is_rejected_before_the_kernel_kills() -> Result<(), SkipReason> {
    require_oxkeeper()?;
    let home = tempfile::tempdir().expect("create a temporary directory");
    let cgroup = MemoryCgroup::new(256)?;
    let setup = standalone(home.path()).with_config("memoryLimitInMb", "100000");
    let server = cgroup.confine(setup)?.start()?;
    let mut client = Client::connect(server.address());
    let mut rejected = 0;
    for batch in 0..160 {
        for number in 0..100 {
            let path = format!("/{batch}-{number}");
            client.send(
                op::CREATE,
                &create_request_body(&path, &ZNODE_DATA[..17_000], 0),
            );
        }
        let errors = (0..100).map(|_| client.receive_reply().expect("the server is alive").error);
        rejected += errors.filter(|&error| error == BAD_ARGUMENTS).count();
    }
    assert!((1..8000).contains(&rejected), "{rejected} were rejected");
    Ok(())
}

pub(super) fn cgroup_page_cache_and_snapshots_raise_no_alarm() -> Result<(), SkipReason> {
    require_oxkeeper()?;
    let home = tempfile::tempdir().expect("create a temporary directory");
    let cgroup = MemoryCgroup::new(256)?;
    let setup = standalone(home.path()).with_config("snapCount", "4000");
    let server = cgroup.confine(setup.clone())?.start()?;
    let mut client = Client::connect(server.address());
    grow(&mut client, "data", 80);
    let before = server.last_zxid();
    churn(&mut client, 300);
    wait_for("a snapshot of the whole tree", || {
        churn(&mut client, 1);
        (compat_tests::txnlog::newest_snapshot_zxid(&setup.snapshot_dir()) > before).then_some(())
    });
    assert!(cgroup.has_been_full());
    assert_no_alarm(&server);
    Ok(())
}

pub(super) fn cgroup_restore_raises_no_alarm() -> Result<(), SkipReason> {
    require_oxkeeper()?;
    require_command("curl")?;
    let home = tempfile::tempdir().expect("create a temporary directory");
    let (cgroup, port) = (MemoryCgroup::new(512)?, ReservedPort::reserve());
    let setup = admin_server_setup(ServerKind::Oxkeeper, home.path(), &port);
    let server = start_with_admin_server(&cgroup.confine(setup)?, &port)?;
    grow(&mut Client::connect(server.address()), "data", 150);
    let file = home.path().join("snapshot");
    assert_eq!(download_snapshot(port.number(), &file).status, 200);
    assert_eq!(send_restore_request(port.number(), &file).status, 200);
    grow(&mut Client::connect(server.address()), "more", 50);
    assert_no_alarm(&server);
    Ok(())
}

/// The tree is close to the default limit of 256 MiB, and the learner's queue overflows.
pub(super) fn cgroup_stalled_learner_raises_no_alarm() -> Result<(), SkipReason> {
    require_oxkeeper()?;
    let cgroup = MemoryCgroup::new(512)?;
    let mut ensemble = EnsembleBuilder::with_voters(&[ServerKind::Oxkeeper])
        .with_observers(&[ServerKind::Oxkeeper])
        .with_config("standaloneEnabled", "false")
        .with_config("syncLimit", "1000")
        .with_config("forceSync", "no")
        .build();
    let [leader, learner] = ensemble.server_ids()[..] else {
        unreachable!("there are two members");
    };
    let confined = cgroup.confine(ensemble.member_setup(leader).clone())?;
    ensemble.update_setup(leader, |_| confined);
    ensemble.start_all()?;
    ensemble.wait_until_all_serving();
    let mut client = Client::connect(ensemble.client_address(leader));
    for part in 0..10 {
        grow(&mut client, &format!("data{part}-"), 22);
        ensemble.wait_for_same_zxid();
    }
    ensemble.pause(learner);
    churn(&mut client, 100);
    wait_for("the leader to disconnect the learner", || {
        // The socket buffers absorb an unknown amount first.
        churn(&mut client, 5);
        (fetch_metric(ensemble.server(leader), "synced_observers") == 0.0).then_some(())
    });
    assert_no_alarm(ensemble.server(leader));
    Ok(())
}

/// The leader queues twice the learner's limit for its unsynced log behind the snapshot.
pub(super) fn cgroup_small_learner_joins_a_busy_leader_at_once() -> Result<(), SkipReason> {
    const TRANSFER: &str = "Getting a snapshot";
    require_oxkeeper()?;
    let cgroup = MemoryCgroup::new(512)?;
    let mut ensemble = EnsembleBuilder::with_voters(&[ServerKind::Oxkeeper; 3])
        .with_config("initLimit", "1000")
        .with_config("syncLimit", "1000")
        .with_property("zookeeper.forceSnapshotSync", "true")
        .build();
    let small = 1;
    let confined = cgroup.confine(ensemble.member_setup(small).clone())?;
    ensemble.update_setup(small, |_| confined);
    for sid in [2, 3] {
        ensemble.start(sid)?;
    }
    let mut client = Client::connect(ensemble.client_address(ensemble.wait_for_leader()));
    grow(&mut client, "data", 120);

    ensemble.start(small)?;
    ensemble.wait_for_log(small, TRANSFER);
    ensemble.pause(small);
    churn(&mut client, 130);
    ensemble.resume(small);
    wait_for("the small member to serve", || {
        churn(&mut client, 2);
        ensemble.query_role(small)
    });
    ensemble.wait_for_same_zxid();
    let log = ensemble.read_log(small);
    assert_eq!(log.matches("Getting a ").count(), 1, "{log}");
    Ok(())
}
