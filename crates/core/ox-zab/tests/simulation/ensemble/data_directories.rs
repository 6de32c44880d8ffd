//! Members that start with the wrong data: foreign, stale, incomplete, or from a standalone run.

use ox_proto::time::{MonotonicMs, WallMs};
use ox_proto::{
    ClusterId, DataLossKind, DataState, LastZxidAndDigest, MemberRole, RecoveryCommand, ServerId,
    UnreplicatedRange, Zxid,
};
use ox_zab::recovery::TermEnd;
use ox_zab::{
    ElectionTiming, InitialMembership, LogHistory, Peer, PersistedEpochs, QuarantinePolicy,
    ServingRole, StartupState,
};

use super::harness::SimulatedEnsemble;
use crate::simulation::support::{build_noop_record, default_settings, ensemble_config};

const OUR_CLUSTER: ClusterId = ClusterId::new(7);

/// The data directory of one member of a three-server ensemble.
struct DataDir {
    id: i64,
    /// The accepted and current epoch.
    epoch: u32,
    /// The number of transactions logged in the current epoch.
    entries: u32,
    /// True if the transactions are in a snapshot, and not in the log.
    is_snapshot_only: bool,
    startup: StartupState,
}

impl DataDir {
    fn new(id: i64, epoch: u32, entries: u32) -> Self {
        Self {
            id,
            epoch,
            entries,
            is_snapshot_only: false,
            startup: StartupState::default(),
        }
    }

    fn with_cluster_id(mut self, id: ClusterId) -> Self {
        self.startup.metadata.lineage.cluster = id;
        self
    }

    fn with_repair_flag(mut self) -> Self {
        self.startup.repairs = true;
        self
    }

    /// Marks the transactions after `counter` as written by a standalone server.
    fn with_standalone_writes_after(self, counter: u32) -> Self {
        let mut dir = self.with_data_state(DataState::Forked);
        let zxid = Zxid::new(dir.epoch, dir.entries);
        dir.startup.metadata.lineage.fork = Some(UnreplicatedRange {
            since: Zxid::new(dir.epoch, counter),
            tip: LastZxidAndDigest { zxid, digest: 0 },
        });
        dir
    }

    fn with_data_state(mut self, state: DataState) -> Self {
        self.startup.metadata.state = state;
        self
    }

    fn with_missing_log(mut self) -> Self {
        self.startup.metadata.state = DataState::Recovering(DataLossKind::Log);
        self.startup.acked_up_to = Some(Zxid::new(self.epoch, self.entries));
        self.entries = 0;
        self
    }

    fn build_peer(&self) -> Peer {
        let mut history = LogHistory::new(Zxid::ZERO, 500);
        for counter in 1..=self.entries {
            let zxid = Zxid::new(self.epoch, counter);
            // The records differ between servers, as they would between ensembles.
            let (_, payload) = build_noop_record(zxid, self.id, 1);
            history.push_recovered_entry(zxid, &payload);
        }
        if self.is_snapshot_only {
            history = LogHistory::new(history.last_zxid(), 500);
        }
        let membership = InitialMembership {
            proposed: None,
            role: MemberRole::Participant,
            config: ensemble_config(3, 0),
            epochs: PersistedEpochs {
                accepted: self.epoch,
                current: Some(self.epoch),
            },
            timing: ElectionTiming::default(),
        };
        let mut peer = Peer::new_member(default_settings(self.id), membership, history);
        peer.set_startup_state(self.startup.clone());
        peer
    }
}

fn start_ensemble(data_dirs: &[DataDir]) -> SimulatedEnsemble {
    let mut world = SimulatedEnsemble::new(
        data_dirs
            .iter()
            .map(|data_dirs| (data_dirs.id, data_dirs.build_peer())),
    );
    for data_dirs in data_dirs {
        world.start(data_dirs.id);
    }
    world
}

/// Adds and starts a member while the others are running.
fn join_ensemble(ensemble: &mut SimulatedEnsemble, dir: &DataDir) {
    let applied = (1..=dir.entries).map(|counter| Zxid::new(dir.epoch, counter));
    ensemble.add_member(dir.id, dir.build_peer());
    ensemble.server_mut(dir.id).applied = applied.collect();
    ensemble.start(dir.id);
}

/// Returns an ensemble in which two of three members are serving and have committed `writes`
/// transactions.
fn start_two_serving_members(epoch: u32, writes: i32) -> SimulatedEnsemble {
    let mut world = start_ensemble(&[
        DataDir::new(1, epoch, 0).with_cluster_id(OUR_CLUSTER),
        DataDir::new(2, epoch, 0).with_cluster_id(OUR_CLUSTER),
    ]);
    world.run_until(5000, |world| world.leader() == Some(ServerId(2)));
    world.run_for(1000);
    for cxid in 0..writes {
        world.propose(9, cxid);
    }
    world.run_for(1000);
    world
}

fn serving_role(ensemble: &SimulatedEnsemble, server: i64) -> Option<ServingRole> {
    ensemble.servers[&ServerId(server)]
        .role
        .map(|(role, _)| role)
}

fn data_state(ensemble: &SimulatedEnsemble, server: i64) -> DataState {
    ensemble.servers[&ServerId(server)].peer.data_status().state
}

#[test]
fn foreign_data_never_wins_an_election() {
    let foreign = ClusterId::new(8);
    let mut world = start_two_serving_members(1, 5);
    join_ensemble(&mut world, &DataDir::new(3, 9, 50).with_cluster_id(foreign));
    let before = world.servers[&ServerId(2)].role;
    world.run_for(20_000);
    assert_eq!(
        (world.servers[&ServerId(2)].role, serving_role(&world, 3)),
        (before, None)
    );
    // The foreign member must not win after the leader has crashed either.
    world.kill_server(2);
    world.run_for(20_000);
    assert_eq!(
        (serving_role(&world, 1), serving_role(&world, 3)),
        (None, None)
    );
    join_ensemble(
        &mut world,
        &DataDir::new(2, 1, 1).with_cluster_id(OUR_CLUSTER),
    );
    world.run_until(20_000, |world| {
        serving_role(world, 1) == Some(ServingRole::Leading)
    });
    assert_eq!(serving_role(&world, 3), None);
}

#[test]
fn repair_flag_replaces_foreign_data() {
    let foreign = ClusterId::new(8);
    let mut world = start_two_serving_members(1, 5);
    join_ensemble(
        &mut world,
        &DataDir::new(3, 9, 50)
            .with_cluster_id(foreign)
            .with_repair_flag(),
    );
    world.run_until(20_000, |world| {
        serving_role(world, 3) == Some(ServingRole::Following)
    });
    let third = &world.servers[&ServerId(3)];
    assert_eq!((third.quarantined.len(), third.cluster), (50, OUR_CLUSTER));
    assert_eq!(third.applied, world.servers[&ServerId(2)].applied);
}

#[test]
fn leader_does_not_yield_to_unacknowledged_history() {
    let mut world = start_two_serving_members(1, 5);
    join_ensemble(&mut world, &DataDir::new(3, 9, 50));
    let before = world.servers[&ServerId(2)].role;
    world.run_for(20_000);
    assert_eq!(
        (world.servers[&ServerId(2)].role, serving_role(&world, 3)),
        (before, None)
    );
}

#[test]
fn empty_servers_yield_to_server_with_data() {
    let mut world = start_ensemble(&[DataDir::new(2, 0, 0), DataDir::new(3, 0, 0)]);
    world.run_until(5000, |world| world.leader().is_some());
    world.run_for(3000);
    join_ensemble(
        &mut world,
        &DataDir::new(1, 0, 20).with_standalone_writes_after(0),
    );
    world.run_until(20_000, |world| {
        (1..=3).all(|server| serving_role(world, server).is_some())
    });
    assert_eq!(world.leader(), Some(ServerId(1)));
    for server in world.servers.values() {
        assert_eq!(server.peer.history().last_zxid(), Zxid::new(0, 20));
    }
}

#[test]
fn former_standalone_server_keeps_its_data() {
    let mut world = start_two_serving_members(0, 5);
    let before = world.servers[&ServerId(2)].role;
    join_ensemble(
        &mut world,
        &DataDir::new(3, 0, 20).with_standalone_writes_after(0),
    );
    world.run_for(30_000);
    assert_eq!(
        (world.servers[&ServerId(2)].role, serving_role(&world, 3)),
        (before, None)
    );
    let third = &world.servers[&ServerId(3)];
    assert_eq!((third.applied.len(), third.quarantined.len()), (20, 0));
    // The data is replaced only once the operator requests a repair.
    world.kill_server(3);
    join_ensemble(
        &mut world,
        &DataDir::new(3, 0, 20)
            .with_standalone_writes_after(0)
            .with_repair_flag(),
    );
    world.run_until(30_000, |world| {
        serving_role(world, 3) == Some(ServingRole::Following)
    });
    let third = &world.servers[&ServerId(3)];
    assert_eq!((third.applied.len(), third.quarantined.len()), (5, 20));
}

#[test]
fn member_keeps_unreplicated_standalone_writes() {
    let mut world = start_two_serving_members(1, 5);
    join_ensemble(
        &mut world,
        &DataDir::new(3, 1, 20)
            .with_cluster_id(OUR_CLUSTER)
            .with_standalone_writes_after(5),
    );
    world.run_for(30_000);
    let third = &world.servers[&ServerId(3)];
    assert_eq!((third.applied.len(), third.quarantined.len()), (20, 0));
    assert_eq!(serving_role(&world, 3), None);
    world.kill_server(3);
    let told = DataDir::new(3, 1, 20)
        .with_cluster_id(OUR_CLUSTER)
        .with_standalone_writes_after(5);
    join_ensemble(&mut world, &told.with_repair_flag());
    world.run_until(30_000, |world| {
        serving_role(world, 3) == Some(ServingRole::Following)
    });
    assert_eq!(world.servers[&ServerId(3)].quarantined.len(), 20);
}

/// Covers a member that ran standalone while the other members used the same zxids for different
/// transactions. The member must keep its data and must not serve clients.
#[test]
fn standalone_writes_with_overlapping_zxids_are_not_merged() {
    let mut world = start_two_serving_members(1, 30);
    let epoch = world.servers[&ServerId(2)].role.unwrap().1;
    join_ensemble(
        &mut world,
        &DataDir::new(3, epoch, 20)
            .with_cluster_id(OUR_CLUSTER)
            .with_standalone_writes_after(5),
    );
    world.run_for(30_000);
    let third = &world.servers[&ServerId(3)];
    assert_eq!((third.applied.len(), third.quarantined.len()), (20, 0));
    assert_eq!(serving_role(&world, 3), None);
}

#[test]
fn refused_data_without_cluster_id_is_not_elected_later() {
    let mut world = start_two_serving_members(1, 5);
    join_ensemble(&mut world, &DataDir::new(3, 9, 50));
    world.run_for(20_000);
    let leader = world.leader().unwrap();
    world.kill_server(leader.0);
    world.run_for(30_000);
    assert_eq!(world.leader(), None);
    assert_eq!(world.servers[&ServerId(3)].applied.len(), 50);
}

#[test]
fn member_with_missing_log_votes_but_is_not_elected() {
    let recovering = [
        DataDir::new(1, 4, 50).with_missing_log(),
        DataDir::new(2, 4, 50).with_missing_log(),
    ];
    let mut world = start_ensemble(&recovering);
    world.run_for(20_000);
    assert_eq!(world.leader(), None);
    join_ensemble(&mut world, &DataDir::new(3, 4, 50));
    world.run_until(20_000, |world| {
        (1..=3).all(|server| serving_role(world, server).is_some())
    });
    assert_eq!(world.leader(), Some(ServerId(3)));
    // Once synchronized, the recovering members are electable again.
    world.kill_server(3);
    world.run_until(20_000, |world| world.leader().is_some());
}

#[test]
fn quorum_with_missing_logs_rejects_possibly_stale_candidate() {
    for (was_stopped, entries) in [(true, 49), (false, 50)] {
        let mut recovering = [1, 2].map(|id| DataDir::new(id, 4, 50).with_missing_log());
        for dir in &mut recovering {
            dir.startup.acked_up_to.take_if(|_| !was_stopped);
        }
        let mut world = start_ensemble(&recovering);
        join_ensemble(&mut world, &DataDir::new(3, 4, entries));
        world.run_for(60_000);
        assert_eq!(world.leader(), None, "{entries}");
    }
}

/// Covers two members that lost their data, formed a new quorum, and by coincidence reached the
/// same epoch as the third member. The third member must keep its transactions and must not serve
/// clients.
#[test]
fn member_with_txns_unknown_to_the_leader_is_marked_forked() {
    let mut world = start_ensemble(&[DataDir::new(1, 0, 0), DataDir::new(2, 0, 0)]);
    world.run_until(5000, |world| world.leader().is_some());
    for cxid in 0..5 {
        world.propose(9, cxid);
    }
    world.run_for(1000);
    let epoch = world.servers[&ServerId(2)].role.unwrap().1;
    join_ensemble(&mut world, &DataDir::new(3, epoch, 50));
    world.run_for(20_000);
    let third = &world.servers[&ServerId(3)];
    assert_eq!(
        (third.applied.len(), data_state(&world, 3)),
        (50, DataState::Forked)
    );
    assert_eq!(serving_role(&world, 3), None);
}

#[test]
fn follower_with_a_digest_mismatch_is_fenced_and_cannot_vote() {
    let mut world = start_ensemble(&[1, 2, 3].map(|id| DataDir::new(id, 1, 0)));
    world.run_until(5000, |world| {
        (1..=3).all(|it| serving_role(world, it).is_some())
    });
    let zxid = world.propose(9, 1);
    world.run_for(100);
    let now = world.now;
    world
        .server_mut(1)
        .peer
        .on_digest_mismatch(MonotonicMs(now), zxid);
    world.process_outputs(ServerId(1));
    world.run_for(20_000);
    assert_eq!(
        (serving_role(&world, 1), world.leader()),
        (None, Some(ServerId(3)))
    );
    let peer = &world.servers[&ServerId(1)].peer;
    assert_eq!(
        (peer.data_report().state, peer.may_serve_reads()),
        ("fenced", false)
    );
    world.kill_server(3);
    world.run_for(20_000);
    assert_eq!(world.leader(), None);
}

fn build_recovered_data_dir(id: i64, cluster: u64) -> DataDir {
    let mut dir = DataDir::new(id, 1, 5).with_cluster_id(ClusterId::new(cluster));
    dir.startup.now_ms = WallMs(1_798_761_600_000);
    dir.startup.metadata.lineage.restored_at = dir.startup.now_ms.0;
    dir.with_data_state(DataState::Authoritative(RecoveryCommand::Recover))
}

#[test]
fn recovered_member_leads_repairing_members_with_more_data() {
    let others = [2, 3].map(|id| {
        DataDir::new(id, 9, 50)
            .with_cluster_id(OUR_CLUSTER)
            .with_repair_flag()
    });
    let mut world = start_ensemble(&[build_recovered_data_dir(1, 8)]);
    for other in &others {
        join_ensemble(&mut world, other);
    }
    world.run_until(20_000, |world| {
        (1..=3).all(|it| serving_role(world, it).is_some())
    });
    let epoch = ox_zab::recovery::min_recovery_epoch(WallMs(1_798_761_600_000)) + 1;
    assert_eq!(
        world.servers[&ServerId(1)].role,
        Some((ServingRole::Leading, epoch))
    );
    assert_eq!(data_state(&world, 1), DataState::Healthy);
    for id in [2, 3] {
        let other = &world.servers[&ServerId(id)];
        assert_eq!(
            (other.quarantined.len(), other.cluster),
            (50, ClusterId::new(8))
        );
    }
}

#[test]
fn authoritative_flag_is_used_once() {
    let repairing = DataDir::new(2, 1, 0).with_cluster_id(OUR_CLUSTER);
    let mut world = start_ensemble(&[
        build_recovered_data_dir(1, 7),
        repairing.with_data_state(DataState::Recovering(DataLossKind::All)),
    ]);
    world.run_for(20_000);
    assert_eq!(world.leader(), None);
}

#[test]
fn authoritative_flag_does_not_affect_serving_ensemble() {
    let mut world = start_ensemble(&[1, 2].map(|id| {
        DataDir::new(id, 1, 5)
            .with_cluster_id(OUR_CLUSTER)
            .with_repair_flag()
    }));
    world.run_until(5000, |world| {
        (1..=2).all(|it| serving_role(world, it).is_some())
    });
    let before = world.servers[&ServerId(2)].role;
    join_ensemble(&mut world, &build_recovered_data_dir(3, 8));
    world.run_for(20_000);
    assert_eq!(
        (world.servers[&ServerId(2)].role, serving_role(&world, 3)),
        (before, None)
    );
}

#[test]
fn unused_authoritative_flag_expires_when_quorum_serves() {
    let mut world = start_two_serving_members(1, 9);
    join_ensemble(&mut world, &build_recovered_data_dir(3, 8));
    world.run_until(20_000, |world| data_state(world, 3) == DataState::Forked);
    world.kill_server(1);
    world.kill_server(2);
    join_ensemble(
        &mut world,
        &DataDir::new(2, 2, 9).with_cluster_id(OUR_CLUSTER),
    );
    join_ensemble(&mut world, &DataDir::new(1, 0, 0));
    world.run_until(20_000, |world| serving_role(world, 1).is_some());
    assert_eq!(
        (world.leader(), serving_role(&world, 3)),
        (Some(ServerId(2)), None)
    );
}

#[test]
fn member_with_outdated_authoritative_flag_gets_no_vote() {
    let mut later = DataDir::new(2, 1, 5)
        .with_cluster_id(OUR_CLUSTER)
        .with_repair_flag();
    later.startup.metadata.lineage.restored_at = i64::MAX;
    let mut world = start_ensemble(&[build_recovered_data_dir(1, 8), later]);
    world.run_for(20_000);
    assert_eq!(
        (world.leader(), data_state(&world, 2)),
        (None, DataState::Healthy)
    );
}

#[test]
fn repair_flag_does_not_replace_data_that_has_been_served() {
    let mut world = start_ensemble(&[1, 2, 3].map(|id| {
        DataDir::new(id, 1, 5)
            .with_cluster_id(OUR_CLUSTER)
            .with_repair_flag()
    }));
    world.run_until(5000, |world| {
        (1..=3).all(|it| serving_role(world, it).is_some())
    });
    for id in [2, 3] {
        world.kill_server(id);
    }
    for id in [2, 3] {
        join_ensemble(
            &mut world,
            &DataDir::new(id, 9, 1).with_cluster_id(ClusterId::new(8)),
        );
    }
    world.run_for(20_000);
    let first = &world.servers[&ServerId(1)];
    assert_eq!(
        (first.peer.data_report().reason, first.quarantined.len()),
        ("other_cluster", 0)
    );
}

#[test]
fn empty_members_elect_a_member_with_unverified_data() {
    let refused = DataDir::new(1, 2, 50).with_data_state(DataState::Unverified);
    let mut world = start_ensemble(&[refused, DataDir::new(2, 0, 0), DataDir::new(3, 0, 0)]);
    world.run_until(20_000, |world| {
        (1..=3).all(|it| serving_role(world, it).is_some())
    });
    assert_eq!(world.leader(), Some(ServerId(1)));
}

/// Creates an ensemble with two serving members and a third member that has the same last zxid but
/// a different tree.
fn ensemble_with_equal_zxids(standalone_after: Option<u32>) -> SimulatedEnsemble {
    let mut world = start_ensemble(&[DataDir::new(1, 0, 0), DataDir::new(2, 0, 0)]);
    world.run_until(5000, |world| world.leader() == Some(ServerId(2)));
    let epoch = world.servers[&ServerId(2)].role.unwrap().1;
    world.propose(9, 1);
    world.run_for(1000);
    for id in [1, 2] {
        world.server_mut(id).peer.on_applied(5);
    }
    let dir = DataDir::new(3, epoch, 1).with_cluster_id(world.servers[&ServerId(2)].cluster);
    assert!(dir.startup.metadata.lineage.cluster.is_assigned());
    let dir = match standalone_after {
        Some(counter) => dir.with_standalone_writes_after(counter),
        None => dir,
    };
    let mut peer = dir.build_peer();
    peer.on_applied(6);
    world.add_member(3, peer);
    world.server_mut(3).applied = vec![Zxid::new(epoch, 1)];
    world.start(3);
    world
}

#[test]
fn digest_mismatch_at_equal_zxid_is_a_fork() {
    let mut world = ensemble_with_equal_zxids(None);
    world.run_for(20_000);
    assert_eq!(
        (serving_role(&world, 3), data_state(&world, 3)),
        (None, DataState::Forked)
    );
}

#[test]
fn standalone_writes_under_the_same_zxids_are_not_replaced() {
    let mut world = ensemble_with_equal_zxids(Some(0));
    world.run_for(30_000);
    let third = &world.servers[&ServerId(3)];
    assert_eq!((third.applied.len(), third.quarantined.len()), (1, 0));
    assert_eq!(serving_role(&world, 3), None);
}

/// Starts leader 3, which has no cluster ID and the given digest, with followers given by their
/// cluster ID, number of transactions and digest.
fn run_leader_without_id(digest: i64, followers: &[(ClusterId, u32, i64)]) -> SimulatedEnsemble {
    let mut world = SimulatedEnsemble::new([]);
    let leader = (3, &(ClusterId::UNASSIGNED, 5, digest));
    let members = (1..).zip(followers).chain([leader]);
    for (id, &(cluster, entries, digest)) in members.clone() {
        let mut peer = DataDir::new(id, 1, entries)
            .with_cluster_id(cluster)
            .build_peer();
        peer.on_applied(digest);
        world.add_member(id, peer);
    }
    members.for_each(|(id, _)| world.start(id));
    world.run_until(5000, |world| world.leader() == Some(ServerId(3)));
    world.run_for(5000);
    world
}

/// Returns the ID that such a leader stores if its digest is 55.
fn cluster_id_adopted_from(followers: &[(ClusterId, u32, i64)]) -> ClusterId {
    run_leader_without_id(55, followers).servers[&ServerId(3)].cluster
}

#[test]
fn leader_without_metadata_regains_the_cluster_id_while_a_voter_is_down() {
    assert_eq!(
        cluster_id_adopted_from(&[(OUR_CLUSTER, 5, 55)]),
        OUR_CLUSTER
    );
}

#[test]
fn leader_without_metadata_does_not_adopt_a_foreign_cluster_id() {
    let foreign = (ClusterId::new(8), 3, 99);
    assert_eq!(cluster_id_adopted_from(&[foreign]), ClusterId::UNASSIGNED);
    assert_eq!(
        cluster_id_adopted_from(&[foreign, (OUR_CLUSTER, 5, 55)]),
        OUR_CLUSTER
    );
}

#[test]
fn cluster_id_of_a_follower_without_znodes_is_dropped() {
    let digest = LastZxidAndDigest::NEW_TREE_DIGEST;
    let world = run_leader_without_id(digest, &[(ClusterId::new(8), 5, digest)]);
    for server in world.servers.values() {
        assert!(server.role.is_some());
        assert!(!server.peer.data_status().lineage.cluster.is_assigned());
    }
}

#[test]
fn contradicting_snapshot_quarantines_all_history_despite_a_shared_term() {
    for (is_foreign, expected) in [
        (false, QuarantinePolicy::UntilPurge),
        (true, QuarantinePolicy::All),
    ] {
        let mut world = start_two_serving_members(1, 600);
        let mut lagging = DataDir::new(3, 2, 5);
        lagging.startup.metadata.lineage = world.servers[&ServerId(2)].peer.data_status().lineage;
        world.add_member(3, lagging.build_peer());
        world.server_mut(3).receives_foreign_snapshots = is_foreign;
        world.start(3);
        world.run_until(20_000, |world| serving_role(world, 3).is_some());
        assert_eq!(
            world.servers[&ServerId(3)].quarantine_policy,
            Some(expected)
        );
    }
}

#[test]
fn only_transactions_after_the_end_of_an_old_term_are_quarantined() {
    let (old_term, end) = (Zxid::new(1, 77), Zxid::new(1, 5));
    let with_term = |mut dir: DataDir, term| {
        dir.startup.metadata.lineage.terms[0] = term;
        dir.with_cluster_id(OUR_CLUSTER)
    };
    for (term, entries, expected) in [
        (old_term, 5, QuarantinePolicy::UntilPurge),
        (old_term, 6, QuarantinePolicy::After(end)),
        (Zxid::new(1, 78), 5, QuarantinePolicy::All),
    ] {
        let mut world = start_ensemble(&[1, 2].map(|id| {
            let last_term = Zxid::new(6, 99);
            let mut dir = with_term(DataDir::new(id, 6, 3), last_term);
            let ends = [(last_term, Zxid::new(6, 0)), (old_term, end)];
            dir.startup.term_history = ends
                .map(|(term, last)| TermEnd { term, last })
                .into_iter()
                .collect();
            dir
        }));
        world.run_until(5000, |world| world.leader().is_some());
        join_ensemble(&mut world, &with_term(DataDir::new(3, 1, entries), term));
        world.run_until(20_000, |world| serving_role(world, 3).is_some());
        assert_eq!(
            world.servers[&ServerId(3)].quarantine_policy,
            Some(expected)
        );
    }
}

#[test]
fn snapshot_that_an_older_release_may_have_restored_ends_no_term() {
    let term = Zxid::new(1, 77);
    let with_term = |mut dir: DataDir| {
        dir.startup.metadata.lineage.terms[0] = term;
        dir.with_cluster_id(OUR_CLUSTER)
    };
    for (has_term_history, expected) in [
        (false, QuarantinePolicy::Temporarily),
        (true, QuarantinePolicy::UntilPurge),
    ] {
        let mut world = start_ensemble(&[1, 2].map(|id| {
            let mut dir = with_term(DataDir::new(id, 1, 9));
            dir.is_snapshot_only = true;
            let last = Zxid::new(1, 0);
            let stored = has_term_history.then_some(TermEnd { term, last });
            dir.startup.term_history = stored.into_iter().collect();
            dir
        }));
        world.run_until(5000, |world| world.leader().is_some());
        join_ensemble(&mut world, &with_term(DataDir::new(3, 1, 5)));
        world.run_until(20_000, |world| serving_role(world, 3).is_some());
        assert_eq!(
            world.servers[&ServerId(3)].quarantine_policy,
            Some(expected)
        );
    }
}
