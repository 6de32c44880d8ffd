//! Tests that a server fits in the memory that its tree needs, and follows its cgroup's limit.

mod compaction;
mod resident;

use compat_tests::ensemble::{Ensemble, EnsembleBuilder, ServerId, wait_for};
use compat_tests::faults::mock_cgroup::MockCgroup;
use compat_tests::server::{ServerKind, ServerSetup, require_oxkeeper};
use compat_tests::suite::{SkipReason, TestCase, print_line};
use compat_tests::test_cases;
use compat_tests::wire::{Client, EPHEMERAL, JuteWriter, create_request_body, op};

static ZNODE_DATA: [u8; 50_000] = [7; 50_000];

pub(crate) fn tests() -> Vec<TestCase> {
    test_cases![
        rejoining_by_snapshot_needs_one_tree,
        limit_follows_a_resized_cgroup,
        compaction::cgroup_drifting_values_fit_in_512_mib,
        compaction::spike_of_znodes_is_returned,
        compaction::spike_of_ephemerals_with_acls_is_returned,
        resident::cgroup_growth_is_rejected_before_the_kernel_kills,
        resident::cgroup_limit_only_raises_the_alarm_with_a_memory_limit_of_zero,
        resident::cgroup_burst_is_rejected_before_the_kernel_kills,
        resident::cgroup_page_cache_and_snapshots_raise_no_alarm,
        resident::cgroup_restore_raises_no_alarm,
        resident::cgroup_stalled_learner_raises_no_alarm,
        resident::cgroup_small_learner_joins_a_busy_leader_at_once,
    ]
}

/// Sends the requests in pipelined batches, and asserts that they succeed.
fn send_all(client: &mut Client, opcode: i32, mut bodies: impl Iterator<Item = JuteWriter>) {
    loop {
        let batch = bodies.by_ref().take(500);
        let count = batch.map(|body| client.send(opcode, &body)).count();
        if count == 0 {
            return;
        }
        client.expect_replies(count);
    }
}

fn peak_kib(ensemble: &Ensemble, sid: ServerId) -> u64 {
    ensemble.server(sid).peak_rss_bytes() >> 10
}

/// Covers a restarted member, a running member, and the leaders that send the snapshots.
fn rejoining_by_snapshot_needs_one_tree() -> Result<(), SkipReason> {
    require_oxkeeper()?;
    let mut ensemble = EnsembleBuilder::with_voters(&[ServerKind::Oxkeeper; 3])
        .with_property("zookeeper.forceSnapshotSync", "true")
        .start()?;
    let leader = ensemble.wait_for_leader();
    let mut client = Client::connect(ensemble.client_address(leader));
    for number in 0..2500 {
        client.create(&format!("/{number}"), &ZNODE_DATA, 0);
    }
    client.close();
    ensemble.wait_for_same_zxid();
    let learners = ensemble.learner_ids();
    let steady = peak_kib(&ensemble, learners[0]);
    let check_peaks = |ensemble: &Ensemble, sids: &[ServerId]| {
        for &sid in sids {
            let peak = peak_kib(ensemble, sid);
            print_line(format!("server {sid}: {peak} KiB, steady {steady} KiB"));
            assert!(peak <= steady * 5 / 4, "{peak} KiB after {steady} KiB");
        }
    };
    let transfers = |ensemble: &Ensemble| -> usize {
        let count = |&sid| ensemble.read_log(sid).matches("Getting a snapshot").count();
        learners.iter().map(count).sum()
    };

    ensemble.stop(learners[0]);
    ensemble.start(learners[0])?;
    ensemble.wait_until_serving(learners[0]);
    check_peaks(&ensemble, &[learners[0], leader]);

    let before = transfers(&ensemble);
    ensemble.kill(leader);
    wait_for("a snapshot from the next leader", || {
        (before < transfers(&ensemble)).then_some(())
    });
    ensemble.wait_until_all_serving();
    check_peaks(&ensemble, &learners);
    Ok(())
}

fn limit_follows_a_resized_cgroup() -> Result<(), SkipReason> {
    require_oxkeeper()?;
    let home = tempfile::tempdir().expect("create a temporary directory");
    let cgroup = MockCgroup::new(200)?;
    let setup = ServerSetup::new(ServerKind::Oxkeeper, home.path());
    let server = cgroup.confine(setup).start()?;
    let mut client = Client::connect(server.address());
    let grows = |client: &mut Client, name: &str| {
        let body = create_request_body(&format!("/{name}"), &ZNODE_DATA, 0);
        client.call(op::CREATE, &body).error == 0
    };
    let created = (0..4000).take_while(|number| grows(&mut client, &number.to_string()));
    assert!(
        (1400..1700).contains(&created.count()),
        "40% of 200 MiB fit"
    );

    cgroup.set_limit(400);
    server.wait_for_log("the default memory limit is now 160 MiB");
    assert!(grows(&mut Client::connect(server.address()), "grown"));

    cgroup.set_limit(150);
    server.wait_for_log("the default memory limit is now 60 MiB");
    let mut client = Client::connect(server.address());
    assert!(!grows(&mut client, "shrunk"));
    client.create("/lock", b"", EPHEMERAL);
    server.terminate();
    Ok(())
}
