//! Dynamic reconfiguration of a running ensemble.

use std::sync::Arc;

use ox_proto::time::MonotonicMs;
use ox_proto::{
    EnsembleConfig, ErrorCode, MemberRole, Notification, PeerState, ReconfigError, ReconfigRequest,
    ServerId, Zxid,
};
use ox_zab::{NetworkAction, Peer, PeerOutput};

use super::harness::{SimulatedEnsemble, new_empty_member};
use super::unfollowed_leader::{deliver_vote, looking_vote};
use crate::simulation::support::{ensemble_config, reconfig_settings};

/// Starts servers 1 to `server_count` with a configuration of `voters` voters. Servers that are not
/// in the configuration follow the leader without voting.
fn start_ensemble(voters: i64, server_count: i64) -> SimulatedEnsemble {
    start_ensemble_with_config(ensemble_config(voters, 0), server_count)
}

fn start_ensemble_with_config(config: Arc<EnsembleConfig>, server_count: i64) -> SimulatedEnsemble {
    let member = |id| (id, new_empty_member(reconfig_settings(id), &config));
    let mut world = SimulatedEnsemble::new((1..=server_count).map(member));
    for id in 1..=server_count {
        world.start(id);
    }
    world
}

fn active_config_version(ensemble: &mut SimulatedEnsemble, server: i64) -> i64 {
    ensemble.server_mut(server).peer.config().version
}

#[track_caller]
fn wait_until_serving(ensemble: &mut SimulatedEnsemble, servers: &[i64]) {
    let servers = servers.to_vec();
    ensemble.run_until(60_000, |ensemble| {
        let serves = |id: &i64| ensemble.server_mut(*id).role.is_some();
        servers.iter().all(serves)
    });
}

/// Returns a configuration with the given voters and observers.
fn config_with_members(voters: &[i64], observers: &[i64]) -> EnsembleConfig {
    let mut next = EnsembleConfig::clone(&ensemble_config(
        voters.iter().chain(observers).copied().max().unwrap(),
        0,
    ));
    next.members.retain(|id, member| {
        if observers.contains(&id.0) {
            member.role = MemberRole::Observer;
        }
        voters.contains(&id.0) || observers.contains(&id.0)
    });
    next
}

#[test]
fn first_leader_assigns_config_version() {
    let mut world = start_ensemble(3, 3);
    wait_until_serving(&mut world, &[1, 2, 3]);
    for id in 1..=3 {
        assert_eq!(
            active_config_version(&mut world, id),
            Zxid::new(1, 0).0,
            "server {id}"
        );
    }
}

/// Models an ensemble whose data was wiped while its dynamic configuration files were kept.
#[test]
fn reconfig_without_newer_version_is_rejected() {
    // The next transaction is the first of epoch 1.
    let next = Zxid::new(1, 1).0;
    for (actual, is_refused) in [(next - 1, false), (next, true), (next << 8, true)] {
        let mut config = EnsembleConfig::clone(&ensemble_config(3, 0));
        config.version = actual;
        let mut world = start_ensemble_with_config(Arc::new(config), 3);
        wait_until_serving(&mut world, &[1, 2, 3]);
        let leader = world.leader().unwrap().0;
        let now = world.now;
        let peer = &world.server_mut(leader).peer;
        assert_eq!(peer.next_zxid(), Some(Zxid(next)));
        let plan = |leaving: &str| {
            let request = ReconfigRequest {
                joining_servers: None,
                leaving_servers: Some(leaving.to_owned()),
                new_members: None,
                current_config_id: -1,
            };
            peer.plan_reconfig(MonotonicMs(now), &request)
        };
        if is_refused {
            let error = plan("1").unwrap_err();
            assert_eq!(error, ReconfigError::NotNewer { next, actual });
            assert_eq!(error.error_code(), ErrorCode::RuntimeInconsistency);
            let versions =
                format!("version {next:x} must be higher than the active version {actual:x};");
            assert!(error.to_string().contains(&versions), "{error}");
        } else {
            assert_eq!(plan("1").unwrap().members.len(), 2);
        }
        let malformed = plan("x").unwrap_err();
        assert_eq!(malformed.error_code(), ErrorCode::MarshallingError);
    }
}

#[test]
fn joining_server_follows_before_it_votes() {
    let mut world = start_ensemble(3, 5);
    wait_until_serving(&mut world, &[1, 2, 3, 4, 5]);
    let zxid = world.propose_reconfig(config_with_members(&[1, 2, 3, 4, 5], &[]));
    world.run_until(5_000, |world| {
        (1..=5).all(|id| active_config_version(world, id) == zxid.0)
    });
    assert_eq!(world.leader(), Some(ServerId(3)), "the leader stays");
    world.kill_server(1);
    world.kill_server(2);
    let zxid = world.propose(1, 1);
    world.run_until(10_000, |world| {
        world.server_mut(5).applied.last() == Some(&zxid)
    });
}

#[test]
fn activation_requires_both_quorums() {
    let mut world = start_ensemble(3, 5);
    wait_until_serving(&mut world, &[1, 2, 3, 4, 5]);
    let before = active_config_version(&mut world, 3);
    world.hang_disk(1);
    world.hang_disk(2);
    // Three servers of the new configuration log it, but only one of the old.
    world.propose_reconfig(config_with_members(&[3, 4, 5], &[]));
    world.run_for(1_000);
    assert_eq!(active_config_version(&mut world, 3), before);
    let after = world.propose(1, 1);
    world.run_for(1_000);
    assert!(!world.server_mut(3).applied.contains(&after));
    world.flush(2);
    world.run_until(5_000, |world| active_config_version(world, 5) != before);
}

/// Verifies that a follower activates the previous configuration when the next one is proposed.
/// Otherwise, a follower with a slow disk could crash with the oldest and newest configurations
/// stored, but not the intermediate one.
#[test]
fn next_reconfig_proposal_activates_previous_one() {
    let mut world = start_ensemble(3, 5);
    wait_until_serving(&mut world, &[1, 2, 3, 4, 5]);
    world.hang_disk(5);
    let first = world.propose_reconfig(config_with_members(&[1, 2, 3, 4], &[]));
    world.run_until(1_000, |world| active_config_version(world, 3) == first.0);
    assert!(
        active_config_version(&mut world, 5) < first.0,
        "the first reconfiguration is not durable locally yet"
    );
    let second = world.propose_reconfig(config_with_members(&[2, 3, 4, 5], &[]));
    world.run_until(1_000, |world| {
        world.server_mut(5).peer.last_seen_config().version == second.0
    });
    assert_eq!(active_config_version(&mut world, 5), first.0);
    world.heal_disk(5);
    world.run_until(5_000, |world| active_config_version(world, 5) == second.0);
}

#[test]
fn removed_leader_hands_over_without_election() {
    let mut world = start_ensemble(3, 3);
    wait_until_serving(&mut world, &[1, 2, 3]);
    let elections = |world: &mut SimulatedEnsemble| {
        (1..=3)
            .map(|id| world.server_mut(id).elections)
            .sum::<usize>()
    };
    let before = elections(&mut world);
    // A successor that runs Apache ZooKeeper does this.
    world.restarts_election_listener = true;
    let zxid = world.propose_reconfig(config_with_members(&[1, 2], &[]));
    world.run_until(10_000, |world| {
        let leader = world.leader().is_some_and(|leader| leader != ServerId(3));
        leader
            && (1..=3).all(|id| {
                active_config_version(world, id) == zxid.0 && world.server_mut(id).role.is_some()
            })
    });
    assert_eq!(elections(&mut world), before);
    assert_eq!(world.server_mut(3).peer.state(), PeerState::Following);
    let zxid = world.propose(1, 1);
    world.run_until(5_000, |world| {
        world.server_mut(3).applied.last() == Some(&zxid)
    });
}

#[test]
fn demoted_follower_becomes_observer() {
    let mut world = start_ensemble(3, 3);
    wait_until_serving(&mut world, &[1, 2, 3]);
    world.propose_reconfig(config_with_members(&[2, 3], &[1]));
    world.run_until(10_000, |world| {
        let server = world.server_mut(1);
        server.peer.state() == PeerState::Observing && server.role.is_some()
    });
    let zxid = world.propose(1, 1);
    world.run_until(5_000, |world| {
        world.server_mut(1).applied.last() == Some(&zxid)
    });
}

/// If the leader crashes during a reconfiguration, the next leader finds the pending configuration
/// and activates it.
#[test]
fn reconfig_survives_leader_crash() {
    let mut world = start_ensemble(3, 3);
    wait_until_serving(&mut world, &[1, 2, 3]);
    let zxid = world.propose_reconfig(config_with_members(&[1, 2], &[3]));
    let is_pending = |peer: &Peer| peer.last_seen_config().version == zxid.0;
    world.run_until(1_000, |world| {
        is_pending(&world.server_mut(1).peer) && is_pending(&world.server_mut(2).peer)
    });
    world.kill_server(3);
    wait_until_serving(&mut world, &[1, 2]);
    world.run_until(60_000, |world| {
        world.leader().is_some()
            && active_config_version(world, 1) == zxid.0
            && active_config_version(world, 2) == zxid.0
    });
}

/// A proposed configuration that was never committed must be overwritten on disk, because the
/// server would otherwise activate it on becoming leader after a restart.
#[test]
fn abandoned_config_is_overwritten_on_disk() {
    let of_version = |version| EnsembleConfig {
        version: Zxid::new(1, version).0,
        ..EnsembleConfig::clone(&ensemble_config(3, 0))
    };
    let (active, proposed) = (Arc::new(of_version(1)), of_version(2));
    let mut world = SimulatedEnsemble::new(
        (1..=3).map(|id| (id, new_empty_member(reconfig_settings(id), &active))),
    );
    world.server_mut(1).pending_version = proposed.version;
    world.server_mut(1).peer.load_pending_config(proposed);
    for id in 1..=3 {
        world.start(id);
    }
    wait_until_serving(&mut world, &[1, 2, 3]);
    assert_eq!(world.server_mut(1).pending_version, active.version);
}

/// Observers that a pending configuration promotes to voters still connect as observers. The next
/// leader must count them to reach a quorum of the new configuration.
#[test]
fn promoted_observers_count_towards_new_leader_quorum() {
    let mut world = start_ensemble_with_config(ensemble_config(3, 2), 5);
    wait_until_serving(&mut world, &[1, 2, 3, 4, 5]);
    world.hang_disk(1);
    world.hang_disk(2);
    let zxid = world.propose_reconfig(config_with_members(&[1, 2, 3, 4, 5], &[]));
    let is_pending = |peer: &Peer| peer.last_seen_config().version == zxid.0;
    world.run_until(1_000, |world| {
        is_pending(&world.server_mut(1).peer) && is_pending(&world.server_mut(2).peer)
    });
    let was = active_config_version(&mut world, 4);
    assert!(was < zxid.0, "the new configuration is not active yet");
    world.kill_server(3);
    world.heal_disk(1);
    world.heal_disk(2);
    let survivors = [1, 2, 4, 5];
    world.run_until(60_000, |world| {
        let serves = |id: &i64| world.server_mut(*id).role.is_some();
        survivors.iter().all(serves)
            && survivors
                .iter()
                .all(|id| active_config_version(world, *id) == zxid.0)
    });
    let next = world.propose(1, 1);
    world.run_until(5_000, |world| {
        world.server_mut(5).applied.last() == Some(&next)
    });
}

/// Verifies that an election round completes without restarting if the deciding vote carries a
/// newer configuration with the same members.
#[test]
fn config_in_deciding_vote_does_not_restart_election() {
    let mut peer = new_empty_member(reconfig_settings(3), &ensemble_config(3, 0));
    peer.start(MonotonicMs(0));
    deliver_vote(&mut peer, 0, 1, looking_vote(3, 1));
    let mut newer = EnsembleConfig::clone(&ensemble_config(3, 0));
    newer.version = 7;
    let last = Notification {
        config: Some(newer.to_string().into()),
        ..looking_vote(3, 1)
    };
    deliver_vote(&mut peer, 0, 2, last);
    assert_eq!(peer.state(), PeerState::Leading);
    assert_eq!(peer.config().version, 7);
    while peer.poll_output().is_some() {}
    // A query must be answered with LEADING.
    deliver_vote(&mut peer, 0, 4, looking_vote(4, 1));
    let told = std::iter::from_fn(|| peer.poll_output()).find_map(|output| match output {
        PeerOutput::Network(NetworkAction::Notify {
            to: ServerId(4),
            notification,
        }) => Some(notification),
        _ => None,
    });
    let told = told.expect("a reply");
    assert_eq!(
        (told.state, told.election_epoch),
        (Some(PeerState::Leading), 1)
    );
}
