//! Elections among members whose trees differ at the same zxid.

use ox_proto::{ClusterId, DataState, MemberRole, ServerId, Zxid};
use ox_zab::{
    ElectionTiming, InitialMembership, LogHistory, Peer, PersistedEpochs, QuarantinePolicy,
    StartupState,
};

use super::harness::SimulatedEnsemble;
use crate::simulation::support::{default_settings, ensemble_config};

const INIT_LIMIT_MS: i64 = 10_000;

/// Starts one of `voters` members, whose tree has `digest`.
fn start(world: &mut SimulatedEnsemble, voters: i64, id: i64, digest: i64, cluster: ClusterId) {
    let membership = InitialMembership {
        proposed: None,
        role: MemberRole::Participant,
        config: ensemble_config(voters, 0),
        epochs: PersistedEpochs {
            accepted: 1,
            current: Some(1),
        },
        timing: ElectionTiming::default(),
    };
    let history = LogHistory::new(Zxid::new(1, 5), 500);
    let mut peer = Peer::new_member(default_settings(id), membership, history);
    let mut startup = StartupState::default();
    startup.metadata.lineage.cluster = cluster;
    peer.set_startup_state(startup);
    peer.on_applied(digest);
    world.add_member(id, peer);
    world.server_mut(id).applied = vec![Zxid::new(1, 5)];
    world.start(id);
}

/// Starts members without a cluster ID, given by their ID and digest.
fn start_migrated(world: &mut SimulatedEnsemble, voters: i64, members: &[(i64, i64)]) {
    for &(id, digest) in members {
        start(world, voters, id, digest, ClusterId::UNASSIGNED);
    }
}

/// Runs until all members serve, and returns those whose trees were replaced and quarantined.
#[track_caller]
fn replaced_members(world: &mut SimulatedEnsemble, timeout_ms: i64) -> Vec<i64> {
    world.run_until(timeout_ms, |world| {
        world.servers.values().all(|it| it.role.is_some())
    });
    let servers = world.servers.iter();
    let replaced = servers.filter(|(_, it)| it.quarantine_policy == Some(QuarantinePolicy::All));
    replaced.map(|(id, _)| id.0).collect()
}

#[test]
fn majority_that_is_completed_late_outvotes_the_highest_id() {
    let mut world = SimulatedEnsemble::new([]);
    start_migrated(&mut world, 3, &[(3, 8), (2, 7)]);
    world.run_for(INIT_LIMIT_MS - 1000);
    assert_eq!(world.leader(), None);
    start_migrated(&mut world, 3, &[(1, 7)]);
    // Unlike the real transport, this harness does not repeat the last vote for a new connection.
    assert_eq!(replaced_members(&mut world, INIT_LIMIT_MS), [3]);
}

#[test]
fn highest_id_wins_when_the_wait_expires() {
    let mut world = SimulatedEnsemble::new([]);
    start_migrated(&mut world, 3, &[(1, 7), (3, 8)]);
    assert_eq!(replaced_members(&mut world, INIT_LIMIT_MS + 2000), [1]);
}

#[test]
fn members_do_not_wait_if_no_tree_can_have_a_majority() {
    let mut world = SimulatedEnsemble::new([]);
    start_migrated(&mut world, 3, &[(1, 7), (2, 8), (3, 9)]);
    assert_eq!(replaced_members(&mut world, 2000), [1, 2]);
}

#[test]
fn wait_starts_only_when_a_quorum_is_running() {
    let mut world = SimulatedEnsemble::new([]);
    start_migrated(&mut world, 5, &[(5, 8), (1, 7)]);
    world.run_for(3 * INIT_LIMIT_MS);
    start_migrated(&mut world, 5, &[(4, 8), (2, 7)]);
    world.run_for(INIT_LIMIT_MS / 2);
    start_migrated(&mut world, 5, &[(3, 7)]);
    assert_eq!(replaced_members(&mut world, 30_000), [4, 5]);
}

#[test]
fn late_member_yields_to_the_running_majority() {
    let mut world = SimulatedEnsemble::new([]);
    start_migrated(&mut world, 3, &[(1, 7), (2, 7)]);
    assert_eq!(replaced_members(&mut world, 1000), []);
    start_migrated(&mut world, 3, &[(3, 8)]);
    assert_eq!(replaced_members(&mut world, 1000), [3]);
}

#[test]
fn only_the_first_snapshot_of_a_leader_quarantines_an_uncompared_tree() {
    let write_past_the_commit_log = |world: &mut SimulatedEnsemble| {
        for cxid in 0..600 {
            world.propose(9, cxid);
        }
        world.run_for(1000);
    };
    // Server 5 never starts, so no cluster ID is assigned.
    let mut world = SimulatedEnsemble::new([]);
    start_migrated(&mut world, 5, &[(2, 7), (3, 7), (4, 7)]);
    assert_eq!(replaced_members(&mut world, 1000), []);
    write_past_the_commit_log(&mut world);
    start_migrated(&mut world, 5, &[(1, 8)]);
    assert_eq!(replaced_members(&mut world, INIT_LIMIT_MS), [1]);

    world.server_mut(1).quarantine_policy = None;
    world.cut.insert((ServerId(1), ServerId(4)));
    world.close_links(1);
    write_past_the_commit_log(&mut world);
    world.cut.clear();
    world.run_until(3 * INIT_LIMIT_MS, |world| {
        world.server_mut(1).quarantine_policy.is_some()
    });
    assert_eq!(replaced_members(&mut world, INIT_LIMIT_MS), []);
}

#[test]
fn members_with_a_cluster_id_refuse_each_other_indefinitely() {
    let mut world = SimulatedEnsemble::new([]);
    for id in 1..=3 {
        start(&mut world, 3, id, 6 + id, ClusterId::new(7));
    }
    world.run_for(10 * INIT_LIMIT_MS);
    assert_eq!(world.leader(), None);
    let first = &world.servers[&ServerId(1)];
    assert_eq!(first.peer.data_status().state, DataState::Healthy);
    assert_eq!(first.quarantine_policy, None);
}
