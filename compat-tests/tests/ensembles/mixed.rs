//! Tests mixed ensembles with each Apache ZooKeeper version. Each implementation leads, follows and
//! observes, and synchronizes from the other by DIFF, TRUNC and SNAP. In the role tests, server
//! lines use `localhost`, which resolves to both IPv4 and IPv6.
//!
//! By default only the reference and the oldest version run, and synchronization only with the
//! reference; `OX_MIXED=full` runs all combinations.

use compat_tests::apache::ApacheVersion;
use compat_tests::ensemble::{Ensemble, EnsembleBuilder, ServerId, wait_for};
use compat_tests::hosts::{self, PrivateHostsFile};
use compat_tests::server::ServerKind;
use compat_tests::service;
use compat_tests::suite::{SkipReason, TestCase, print_line};
use compat_tests::synchronization::{self, SyncMethod};
use compat_tests::txnlog;
use compat_tests::wire::{Client, create_request_body, op, version_body};
use ox_check::TxnChange;

/// A test function for a mixed ensemble. Its arguments are the server implementations of the leader
/// and of the joining server.
type MixedEnsembleTest = fn(ServerKind, ServerKind) -> Result<(), SkipReason>;

pub(crate) fn tests() -> Vec<TestCase> {
    let full = std::env::var("OX_MIXED").is_ok_and(|form| form == "full");
    let mut cases = Vec::new();
    for version in ApacheVersion::ALL {
        let quick = [ApacheVersion::reference(), ApacheVersion::V3_8_0].contains(&version);
        if !full && !quick {
            continue;
        }
        let (ours, java) = (ServerKind::under_test(), ServerKind::Apache(version));
        let mut case = |name: String, test: MixedEnsembleTest, pair: (ServerKind, ServerKind)| {
            cases.push(TestCase {
                name,
                run: Box::new(move || test(pair.0, pair.1)),
            });
        };
        case(
            format!("oxkeeper_follows_and_observes_{java}"),
            check_mixed_roles,
            (java, ours),
        );
        case(
            format!("oxkeeper_leads_{java}"),
            check_mixed_roles,
            (ours, java),
        );
        if full || java == ServerKind::reference() {
            case(
                format!("oxkeeper_joins_{java}_with_each_sync_method"),
                check_sync_methods,
                (java, ours),
            );
            case(
                format!("{java}_joins_oxkeeper_with_each_sync_method"),
                check_sync_methods,
                (ours, java),
            );
        }
    }
    cases
}

/// Checks an ensemble in which the leader runs one implementation, and a follower and an observer
/// run the other. A second follower runs the leader's implementation, so that neither
/// implementation has a majority without the leader.
fn check_mixed_roles(leader: ServerKind, learner: ServerKind) -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    // Without root, the machine's own hosts file is used.
    let hosts = PrivateHostsFile::create(home.path(), hosts::DUAL_STACK_LOCALHOST);
    let enter = hosts.map_or_else(|_| Vec::new(), |hosts| hosts.wrapper_command());
    let plan = EnsembleBuilder::with_voters(&[leader, learner, leader])
        .with_observers(&[learner])
        .with_host_name("localhost", enter);
    let mut ensemble = plan.write_configs(home.path());
    start_ensemble_with_leader(&mut ensemble, 3)?;
    service::run_service_checks(&ensemble, "/service");
    print_line("   its leader is stopped and started again");
    ensemble.stop(3);
    ensemble.wait_for_leader();
    ensemble.start_all()?;
    ensemble.assert_members_consistent();
    ensemble.stop_all();
    Ok(())
}

/// Starts the first and last voters with no data, so that the one with the higher ID becomes
/// leader, and then starts the other members.
#[track_caller]
fn start_ensemble_with_leader(ensemble: &mut Ensemble, leader: ServerId) -> Result<(), SkipReason> {
    ensemble.start(leader)?;
    ensemble.start(1)?;
    ensemble.wait_until_all_serving();
    assert_eq!(
        ensemble.wait_for_leader(),
        leader,
        "the higher ID must lead"
    );
    ensemble.start_all()
}

/// Checks that server 3 can join servers 1 and 2, which run the other implementation, with each
/// sync method (DIFF, TRUNC and SNAP).
fn check_sync_methods(leader: ServerKind, learner: ServerKind) -> Result<(), SkipReason> {
    // The leader never syncs learners from its on-disk log, so anything not in memory needs a SNAP.
    let plan = EnsembleBuilder::with_voters(&[leader, leader, learner])
        .with_property("zookeeper.snapshotSizeFactor", "-1")
        .with_config("snapCount", "1000");
    let mut ensemble = plan.build();
    start_ensemble_with_leader(&mut ensemble, 3)?;

    print_line("   TRUNC: the learner has uncommitted transactions");
    create_znode_with_children(&ensemble, 3, "/agreed", 10);
    create_uncommitted_txns(&mut ensemble, "/tail")?;
    // No client may connect before it rejoins, because a transaction in the new epoch forces a
    // SNAP.
    assert_rejoins_with_sync_method(&mut ensemble, SyncMethod::Trunc)?;
    assert_uncommitted_txns_are_discarded(&mut ensemble, "/tail")?;

    print_line("   DIFF: the learner is slightly behind");
    ensemble.wait_for_same_zxid();
    ensemble.kill(3);
    create_znode_with_children(&ensemble, 1, "/diff", 50);
    assert_rejoins_with_sync_method(&mut ensemble, SyncMethod::Diff)?;
    ensemble.assert_members_consistent();

    print_line("   SNAP: the learner is far behind");
    ensemble.stop(3);
    create_znode_with_children(&ensemble, 2, "/snap", 700);
    delete_children(&ensemble, 2, "/diff", 50);
    assert_rejoins_with_sync_method(&mut ensemble, SyncMethod::Snap)?;
    ensemble.assert_members_consistent();

    print_line("   SNAP: the learner has uncommitted transactions and is behind");
    for sid in [1, 2, 3] {
        ensemble.stop(sid);
    }
    start_ensemble_with_leader(&mut ensemble, 3)?;
    create_uncommitted_txns(&mut ensemble, "/other-tail")?;
    create_znode_with_children(&ensemble, 1, "/onward", 10);
    assert_rejoins_with_sync_method(&mut ensemble, SyncMethod::Snap)?;
    assert_uncommitted_txns_are_discarded(&mut ensemble, "/other-tail")
}

/// Creates a znode with children, using a client connected to the given member.
#[track_caller]
fn create_znode_with_children(ensemble: &Ensemble, sid: ServerId, parent_path: &str, count: usize) {
    let mut client = Client::connect(ensemble.client_address(sid));
    client.create(parent_path, b"", 0);
    for index in 0..count {
        client.send(
            op::CREATE,
            &create_request_body(&format!("{parent_path}/{index}"), b"some data", 0),
        );
    }
    client.expect_replies(count);
    client.close();
}

/// Deletes the child znodes that the test created under the given parent.
#[track_caller]
fn delete_children(ensemble: &Ensemble, sid: ServerId, parent_path: &str, count: usize) {
    let mut client = Client::connect(ensemble.client_address(sid));
    for index in 0..count {
        client.send(
            op::DELETE,
            &version_body(&format!("{parent_path}/{index}"), 0),
        );
    }
    client.expect_replies(count);
    client.close();
}

/// Makes the leader, server 3, log transactions that the other members never receive. Then kills
/// all members and lets the other two form a quorum, so that server 3's log ends with uncommitted
/// transactions.
#[track_caller]
fn create_uncommitted_txns(ensemble: &mut Ensemble, path: &str) -> Result<(), SkipReason> {
    assert_eq!(ensemble.wait_for_leader(), 3);
    let mut client = Client::connect(ensemble.client_address(3));
    ensemble.wait_for_same_zxid();
    ensemble.pause(1);
    ensemble.pause(2);
    for index in 0..10 {
        client.send(
            op::CREATE,
            &create_request_body(&format!("{path}-{index}"), b"never agreed", 0),
        );
    }
    let last = format!("{path}-9");
    wait_for("the leader to log its last proposal", || {
        has_logged_create(ensemble, 3, &last).then_some(())
    });
    for sid in [3, 1, 2] {
        ensemble.kill(sid);
    }
    for sid in [1, 2] {
        ensemble.start(sid)?;
    }
    ensemble.wait_until_all_serving();
    Ok(())
}

/// Returns whether a member has logged the creation of a znode.
fn has_logged_create(ensemble: &Ensemble, sid: ServerId, znode: &str) -> bool {
    let txns = txnlog::read(&ensemble.data_dir(sid), 0, 0).txns;
    txns.values()
        .any(|txn| matches!(&txn.change, TxnChange::Create { path, .. } if **path == *znode))
}

/// Starts server 3, and asserts that it synchronizes with the given method.
#[track_caller]
fn assert_rejoins_with_sync_method(
    ensemble: &mut Ensemble,
    sync_method: SyncMethod,
) -> Result<(), SkipReason> {
    ensemble.start(3)?;
    ensemble.wait_until_serving(3);
    let ways = synchronization::sync_methods_since_startup(ensemble, 3);
    assert_eq!(ways.first(), Some(&sync_method), "{ways:?}");
    Ok(())
}

/// Asserts that no member has the uncommitted znodes, even after server 3 restarts.
#[track_caller]
fn assert_uncommitted_txns_are_discarded(
    ensemble: &mut Ensemble,
    path: &str,
) -> Result<(), SkipReason> {
    for again in [false, true] {
        if again {
            ensemble.kill(3);
            ensemble.start_all()?;
        }
        let tree = ensemble.assert_members_consistent();
        let left: Vec<&String> = tree
            .keys()
            .filter(|found| found.starts_with(path))
            .collect();
        assert!(left.is_empty(), "restarted: {again}; still there: {left:?}");
    }
    Ok(())
}
