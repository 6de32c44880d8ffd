//! Tests that resident memory returns to about that of a freshly loaded server.

use std::path::Path;

use compat_tests::ensemble::wait_for;
use compat_tests::faults::cgroup::MemoryCgroup;
use compat_tests::faults::seeded_rng;
use compat_tests::server::{Server, ServerKind, ServerSetup, budget_binary, require_oxkeeper};
use compat_tests::suite::{SkipReason, print_line};
use compat_tests::wire::{
    Client, EPHEMERAL, JuteWriter, create_body_with_acl, create_request_body, op, version_body,
};
use rand::RngExt;

use super::send_all;

fn setup(home: &Path) -> Result<ServerSetup, SkipReason> {
    require_oxkeeper()?;
    let setup = ServerSetup::new(ServerKind::Oxkeeper, home).with_config("forceSync", "no");
    Ok(setup.with_binary(&budget_binary()?))
}

/// Returns the memory of a server that has loaded the znodes that `creates` describes.
fn fresh_bytes(creates: impl Iterator<Item = JuteWriter>) -> Result<u64, SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let setup = setup(home.path())?;
    let server = setup.start()?;
    let mut client = Client::connect(server.address());
    send_all(&mut client, op::CREATE, creates);
    server.terminate();
    let server = setup.start_and_snapshot()?;
    let _client = Client::connect(server.address());
    Ok(server.anonymous_rss_bytes())
}

fn wait_for_compaction(server: &Server, client: &mut Client, fresh: u64, percent: u64) {
    let resident = wait_for("memory to follow the live data", || {
        client.get("/");
        Some(server.anonymous_rss_bytes()).filter(|&bytes| bytes <= fresh * percent / 100)
    });
    let [peak, resident, fresh] = [server.peak_rss_bytes(), resident, fresh].map(|it| it >> 20);
    print_line(format!(
        "peak {peak} MiB, then {resident} MiB, fresh {fresh} MiB"
    ));
}

/// Each generation fills the tree to 185 MiB with larger values, of which one in eight stays.
pub(super) fn cgroup_drifting_values_fit_in_512_mib() -> Result<(), SkipReason> {
    let create = |(path, size): &(String, usize)| create_request_body(path, &vec![7; *size], 0);
    let (mut rng, mut kept) = (seeded_rng(), Vec::new());
    let generations = [830, 1100, 1600, 2200, 3200].map(|size| {
        let room = (185 << 20) - kept.iter().map(|(_, size)| size).sum::<usize>();
        let znodes = (0..room / size).map(|number| (format!("/{size}-{number}"), size));
        let znodes: Vec<_> = znodes.map(|it| (it, rng.random_ratio(1, 8))).collect();
        kept.extend(znodes.iter().filter(|it| it.1).map(|it| it.0.clone()));
        znodes
    });
    let (home, cgroup) = (tempfile::tempdir(), MemoryCgroup::new(512)?);
    let home = home.expect("create a temporary directory");
    let fresh = fresh_bytes(kept.iter().map(create))?;
    let server = cgroup.confine(setup(home.path())?)?.start()?;
    let mut client = Client::connect(server.address());
    for znodes in generations {
        let creates = znodes.iter().map(|(znode, _)| create(znode));
        send_all(&mut client, op::CREATE, creates);
        let deleted = znodes.iter().filter(|(_, stays)| !stays);
        let deletes = deleted.map(|((path, _), _)| version_body(path, -1));
        send_all(&mut client, op::DELETE, deletes);
    }
    wait_for_compaction(&server, &mut client, fresh, 150);
    Ok(())
}

/// Creates `count` znodes, and deletes all but one in twenty, which are spread over all pages.
fn check_spike(count: usize, create: impl Fn(&str) -> JuteWriter) -> Result<(), SkipReason> {
    let paths = |stays: fn(&usize) -> bool| (0..count).filter(stays).map(|n| format!("/{n}"));
    let fresh = fresh_bytes(paths(|n| n % 20 == 0).map(|path| create(&path)))?;
    let home = tempfile::tempdir().expect("create a temporary directory");
    let server = setup(home.path())?.start()?;
    let mut client = Client::connect(server.address());
    let creates = paths(|_| true).map(|path| create(&path));
    send_all(&mut client, op::CREATE, creates);
    let deletes = paths(|n| n % 20 != 0).map(|path| version_body(&path, -1));
    send_all(&mut client, op::DELETE, deletes);
    // The allocator keeps its metadata for the peak, which is large relative to so small a tree.
    wait_for_compaction(&server, &mut client, fresh, 200);
    Ok(())
}

pub(super) fn spike_of_znodes_is_returned() -> Result<(), SkipReason> {
    check_spike(1_000_000, |path| create_request_body(path, &[7; 100], 0))
}

pub(super) fn spike_of_ephemerals_with_acls_is_returned() -> Result<(), SkipReason> {
    check_spike(600_000, |path| {
        let id = format!("{path}:password-hash");
        create_body_with_acl(path, None, &[(31, "digest", &id)], EPHEMERAL)
    })
}
