//! Tests that a learner which has missed more than the in-memory log receives only what it missed.
//!
//! The ensembles have the default `preAllocSize`, and their only snapshots are of the empty tree.

use compat_tests::ensemble::{Ensemble, EnsembleBuilder, ServerId, wait_for};
use compat_tests::faults::router::{LinkConditions, Routing};
use compat_tests::faults::tracer::{AttachedTracer, FaultInjection, SyscallFault, require_strace};
use compat_tests::lab::Lab;
use compat_tests::ports::ReservedPort;
use compat_tests::server::{ServerKind, released_binary};
use compat_tests::suite::{SkipReason, TestCase};
use compat_tests::synchronization::{SyncMethod, sync_methods_since_startup};
use compat_tests::test_cases;
use compat_tests::wire::{Client, op, set_data_body};

const LEARNER: ServerId = 3;
const OXKEEPER: ServerKind = ServerKind::Oxkeeper;

pub(crate) fn tests() -> Vec<TestCase> {
    test_cases![
        "oxkeeper_follower" => check_catch_up(with_follower(OXKEEPER)),
        "apache_follower" => check_catch_up(with_follower(ServerKind::reference())),
        released_follower,
        slow_log_search_ends_with_a_snapshot,
        "slow_snapshot_with_an_oxkeeper_voter_waiting" => check_slow_snapshot(OXKEEPER),
        "slow_snapshot_with_an_apache_voter_waiting" => check_slow_snapshot(ServerKind::reference()),
        "oxkeeper_behind_an_observer_master" => check_observer(OXKEEPER),
        "apache_behind_an_observer_master" => check_observer(ServerKind::reference()),
    ]
}

fn with_follower(kind: ServerKind) -> Ensemble {
    EnsembleBuilder::with_voters(&[OXKEEPER, OXKEEPER, kind]).build()
}

fn released_follower() -> Result<(), SkipReason> {
    let binary = released_binary()?;
    let mut ensemble = with_follower(OXKEEPER);
    ensemble.update_setup(LEARNER, |setup| setup.with_binary(&binary));
    check_catch_up(ensemble)
}

fn check_observer(kind: ServerKind) -> Result<(), SkipReason> {
    let port = ReservedPort::reserve();
    let plan = EnsembleBuilder::with_voters(&[OXKEEPER; 2])
        .with_observers(&[kind])
        .with_config("observerMasterPort", &port.number().to_string());
    check_catch_up(plan.build())
}

fn check_catch_up(mut ensemble: Ensemble) -> Result<(), SkipReason> {
    ensemble.start(2)?;
    ensemble.start(1)?;
    ensemble.wait_until_all_serving();
    ensemble.start_all()?;
    let mut client = Client::connect(ensemble.client_address(1));
    for path in ["/a", "/b"] {
        client.create(path, &vec![1; 500_000], 0);
    }
    client.close();

    for (value_bytes, changes_epoch, expected) in [
        (1, false, SyncMethod::Diff),
        (1, true, SyncMethod::Diff),
        (2000, false, SyncMethod::Snap),
    ] {
        ensemble.wait_for_same_zxid();
        ensemble.stop(LEARNER);
        write_many(&ensemble, value_bytes);
        if changes_epoch {
            let leader = ensemble.wait_for_leader();
            ensemble.kill(leader);
            ensemble.start(leader)?;
            ensemble.wait_until_serving(leader);
            ensemble.wait_until_all_serving();
            write_many(&ensemble, value_bytes);
        }
        ensemble.start_all()?;
        assert_eq!(
            sync_methods_since_startup(&ensemble, LEARNER)[0],
            expected,
            "{value_bytes} bytes, new epoch: {changes_epoch}"
        );
        ensemble.assert_members_consistent();
    }
    Ok(())
}

fn slow_log_search_ends_with_a_snapshot() -> Result<(), SkipReason> {
    require_strace()?;
    let mut ensemble = with_follower(OXKEEPER);
    ensemble.start_all()?;
    Client::connect(ensemble.client_address(1)).create("/a", &vec![1; 500_000], 0);
    ensemble.wait_for_same_zxid();
    ensemble.stop(LEARNER);
    let leader = ensemble.wait_for_leader();
    write_many(&ensemble, 1);
    let hung_reads = FaultInjection {
        call: "pread64".to_owned(),
        fault: SyscallFault::Delay(1_000_000_000),
        when: None,
        file: None,
    };
    let tracer = AttachedTracer::attach_to_process(
        ensemble.server(leader),
        &hung_reads,
        &ensemble.data_dir(leader),
        &ensemble.scratch_path("trace"),
    );
    ensemble.start_all()?;
    assert_eq!(
        sync_methods_since_startup(&ensemble, LEARNER),
        [SyncMethod::Snap]
    );
    ensemble.wait_for_log(
        leader,
        "needs a snapshot: the search of the transaction log timed out",
    );
    drop(tracer);
    ensemble.assert_members_consistent();
    Ok(())
}

/// Forms a quorum of three out of five, although one snapshot takes twice as long as `initLimit`.
fn check_slow_snapshot(waiting_voter: ServerKind) -> Result<(), SkipReason> {
    let kinds = [OXKEEPER, OXKEEPER, OXKEEPER, waiting_voter, OXKEEPER];
    let mut lab = Lab::create(5, Routing::Hosts, 0)?;
    let plan = EnsembleBuilder::with_voters(&kinds)
        .with_config("initLimit", "8")
        .with_config("snapshotSizeFactor", "-1");
    let mut ensemble = lab.build(plan);
    ensemble.start_all()?;
    Client::connect(ensemble.client_address(5)).close();
    ensemble.wait_for_same_zxid();
    ensemble.stop(LEARNER);
    ensemble.stop(1);
    ensemble.wait_until_all_serving();
    let mut client = Client::connect(ensemble.client_address(5));
    for n in 0..20 {
        client.create(&format!("/{n}"), &vec![1; 1_000_000], 0);
    }
    client.close();
    ensemble.wait_for_same_zxid();
    ensemble.stop(2);
    wait_for("the loss of the quorum", || {
        ensemble.find_leader().is_none().then_some(())
    });

    let slow_link = LinkConditions {
        megabits: Some(20),
        ..LinkConditions::default()
    };
    lab.router.set_conditions(&[LEARNER], slow_link);
    ensemble.start(LEARNER)?;
    ensemble.wait_until_all_serving();
    assert_eq!(
        sync_methods_since_startup(&ensemble, LEARNER),
        [SyncMethod::Snap]
    );
    Ok(())
}

/// Makes twice as many writes as `commitLogCount`.
fn write_many(ensemble: &Ensemble, value_bytes: usize) {
    const COUNT: usize = 1000;
    let mut client = Client::connect(ensemble.client_address(1));
    for _ in 0..COUNT {
        client.send(op::SET_DATA, &set_data_body("/", &vec![1; value_bytes], -1));
    }
    client.expect_replies(COUNT);
    client.close();
}
