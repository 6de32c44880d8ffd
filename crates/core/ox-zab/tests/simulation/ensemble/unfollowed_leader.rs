//! An elected leader to which no quorum connects.

use ox_proto::time::MonotonicMs;
use ox_proto::{Notification, PeerState, ServerId, Zxid};
use ox_zab::{DiskCompletion, LeaderSettings, NetworkAction, Peer, PeerInput, PeerOutput};

use super::harness::{SimulatedEnsemble, new_empty_member};
use crate::simulation::support::{default_settings, ensemble_config};

/// Returns the vote of a LOOKING server.
pub(crate) fn looking_vote(leader: i64, round: i64) -> Notification {
    Notification {
        state: Some(PeerState::Looking),
        leader: ServerId(leader),
        zxid: Zxid::ZERO,
        election_epoch: round,
        peer_epoch: 0,
        version: Notification::FORMAT_VERSION,
        config: None,
        data: None,
    }
}

pub(crate) fn deliver_vote(peer: &mut Peer, now: i64, from: i64, notification: Notification) {
    let from = ServerId(from);
    peer.handle_input(
        MonotonicMs(now),
        PeerInput::Notification {
            from,
            notification: Box::new(notification),
        },
    );
}

/// Creates the peer with the highest server ID, and has `electors` elect it as leader in round 1.
fn elected_leader(voters: i64, electors: &[i64], leader_settings: LeaderSettings) -> Peer {
    let settings = ox_zab::ZabSettings {
        leader: leader_settings,
        ..default_settings(voters)
    };
    let mut peer = new_empty_member(settings, &ensemble_config(voters, 0));
    peer.start(MonotonicMs(0));
    for &elector in electors {
        deliver_vote(&mut peer, 0, elector, looking_vote(voters, 1));
    }
    if peer.state() == PeerState::Looking {
        let at = peer.poll_timeout().unwrap();
        peer.handle_input(at, PeerInput::Timeout { delivered: true });
    }
    assert_eq!(peer.state(), PeerState::Leading);
    // The leader has stored its proposed cluster ID.
    peer.handle_input(
        MonotonicMs(0),
        PeerInput::Done(DiskCompletion::MetadataStored),
    );
    while peer.poll_output().is_some() {}
    peer
}

#[test]
fn leader_steps_down_when_voters_start_later_round() {
    let mut peer = elected_leader(3, &[2], LeaderSettings::default());
    // A vote from the same or an earlier round is only a delayed message.
    deliver_vote(&mut peer, 300, 2, looking_vote(3, 1));
    assert_eq!(peer.state(), PeerState::Leading);
    deliver_vote(&mut peer, 300, 2, looking_vote(2, 2));
    assert_eq!(peer.state(), PeerState::Looking);
    let votes = std::iter::from_fn(|| peer.poll_output()).filter_map(|output| match output {
        PeerOutput::Network(NetworkAction::Notify {
            to: ServerId(2),
            notification,
        }) => Some(notification),
        _ => None,
    });
    assert_eq!(votes.last().unwrap().election_epoch, 2);
}

#[test]
fn leader_steps_down_when_voters_switch_to_better_vote() {
    let mut peer = elected_leader(3, &[2], LeaderSettings::default());
    let better = Notification {
        zxid: Zxid(5),
        ..looking_vote(1, 1)
    };
    deliver_vote(&mut peer, 0, 1, better.clone());
    assert_eq!(
        peer.state(),
        PeerState::Leading,
        "the other voter may still connect"
    );
    deliver_vote(&mut peer, 0, 2, better);
    assert_eq!(peer.state(), PeerState::Looking);
}

/// Covers an Apache ZooKeeper server that votes for this server but then becomes leader itself.
/// This happens if it learns that it already has a follower while it waits for better votes.
#[test]
fn leader_steps_down_when_absent_voters_have_another_leader() {
    let mut peer = elected_leader(3, &[2], LeaderSettings::default());
    let at = peer.poll_timeout().unwrap();
    assert!(at.0 < 1000, "{at:?}");
    peer.handle_input(at, PeerInput::Timeout { delivered: true });
    let asked = std::iter::from_fn(|| peer.poll_output()).filter_map(|output| match output {
        PeerOutput::Network(NetworkAction::Notify { to, notification }) => {
            Some((to.0, *notification))
        }
        _ => None,
    });
    let vote = looking_vote(3, 1);
    let asked: Vec<_> = asked.collect();
    assert_eq!(asked.len(), 2);
    for (index, (to, notification)) in asked.into_iter().enumerate() {
        let (config, data) = (notification.config.clone(), notification.data);
        let vote = Notification {
            config,
            data,
            ..vote.clone()
        };
        assert_eq!((to, notification), (index as i64 + 1, vote));
    }
    let settled = |state| Notification {
        state: Some(state),
        ..looking_vote(2, 1)
    };
    deliver_vote(&mut peer, at.0, 1, settled(PeerState::Following));
    assert_eq!(
        peer.state(),
        PeerState::Leading,
        "the other voter may still connect"
    );
    deliver_vote(&mut peer, at.0, 2, settled(PeerState::Leading));
    assert_eq!(peer.state(), PeerState::Looking);
}

#[test]
fn leader_waits_while_quorum_is_still_possible() {
    let mut peer = elected_leader(3, &[1, 2], LeaderSettings::default());
    deliver_vote(&mut peer, 0, 2, looking_vote(2, 2));
    assert_eq!(peer.state(), PeerState::Leading);
    let server = ServerId(1);
    peer.handle_input(MonotonicMs(0), PeerInput::PeerDisconnected { server });
    assert_eq!(peer.state(), PeerState::Looking);
}

#[test]
fn leader_steps_down_after_max_time_to_wait_for_epoch() {
    let limited = LeaderSettings {
        max_wait_for_epoch_ms: Some(500),
        ..LeaderSettings::default()
    };
    let mut peer = elected_leader(3, &[1, 2], limited);
    deliver_vote(&mut peer, 499, 2, looking_vote(3, 1));
    assert_eq!(peer.state(), PeerState::Leading);
    deliver_vote(&mut peer, 500, 2, looking_vote(3, 1));
    assert_eq!(peer.state(), PeerState::Looking);
}

fn new_ensemble(voters: i64) -> SimulatedEnsemble {
    let config = ensemble_config(voters, 0);
    SimulatedEnsemble::new(
        (1..=voters).map(|id| (id, new_empty_member(default_settings(id), &config))),
    )
}

/// Covers a leader whose only possible follower initially cannot connect to it.
#[test]
fn briefly_unreachable_leader_is_reelected_before_init_limit() {
    let mut world = new_ensemble(3);
    world.kill_server(1);
    world.cut.insert((ServerId(2), ServerId(3)));
    world.start(3);
    world.start(2);
    world.run_until(1000, |world| {
        world.server_mut(3).peer.state() == PeerState::Leading
    });
    world.run_for(500);
    world.cut.clear();
    world.run_until(2000, |world| world.leader() == Some(ServerId(3)));
}

/// The leader must keep its role while a slow disk delays its startup and a voter that cannot reach
/// it keeps starting new election rounds.
#[test]
fn partitioned_voter_does_not_disrupt_leader() {
    let mut world = new_ensemble(5);
    world.hang_disk(5);
    world.cut.insert((ServerId(1), ServerId(5)));
    for server in 1..=5 {
        world.start(server);
    }
    for _ in 0..95 {
        world.run_for(100);
        assert_eq!(world.server_mut(5).peer.state(), PeerState::Leading);
    }
    // Each election sends four votes.
    assert!(4 * 5 < world.server_mut(1).elections);
    assert!(world.leader().is_none());
}
