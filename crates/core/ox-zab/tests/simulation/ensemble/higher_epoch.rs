//! A member that has accepted a higher epoch than the one the others agreed on.

use ox_proto::{MemberRole, ServerId, Zxid};
use ox_zab::{ElectionTiming, InitialMembership, LogHistory, Peer, PersistedEpochs};

use super::harness::SimulatedEnsemble;
use crate::simulation::support::{default_settings, ensemble_config};

/// Returns a member that has accepted the given epoch.
fn member_with_accepted_epoch(id: i64, accepted: u32, (voters, observers): (i64, i64)) -> Peer {
    let membership = InitialMembership {
        proposed: None,
        role: if id <= voters {
            MemberRole::Participant
        } else {
            MemberRole::Observer
        },
        config: ensemble_config(voters, observers),
        epochs: PersistedEpochs {
            accepted,
            current: Some(0),
        },
        timing: ElectionTiming::default(),
    };
    Peer::new_member(
        default_settings(id),
        membership,
        LogHistory::new(Zxid::ZERO, 500),
    )
}

/// Starts members with the given accepted epochs, and checks that server `late_server` can join once the
/// others are serving.
#[track_caller]
fn assert_late_server_joins(accepted_epochs: &[u32], voters: i64, late_server: i64) {
    let all = i64::try_from(accepted_epochs.len()).unwrap();
    let peer = |id: i64| {
        let accepted_epochs = accepted_epochs[usize::try_from(id - 1).unwrap()];
        member_with_accepted_epoch(id, accepted_epochs, (voters, all - voters))
    };
    let early: Vec<_> = (1..=all).filter(|&server| server != late_server).collect();
    let mut world = SimulatedEnsemble::new(early.iter().map(|&id| (id, peer(id))));
    for server in early {
        world.start(server);
    }
    world.run_until(5000, |world| world.leader().is_some());
    let leader = world.leader().unwrap();
    let (_, before) = world.servers[&leader].role.unwrap();
    world.add_member(late_server, peer(late_server));
    world.start(late_server);
    world.run_until(5000, |world| {
        let servers = world.servers.values();
        world.leader().is_some() && servers.clone().all(|server| server.role.is_some())
    });
    let promised = accepted_epochs[usize::try_from(late_server - 1).unwrap()];
    let (_, epoch) = world.servers[&ServerId(late_server)].role.unwrap();
    assert!(
        before < promised && promised < epoch,
        "{before}, then {epoch}"
    );
    // No further election follows.
    world.run_for(2000);
    assert_eq!(world.servers[&ServerId(late_server)].role.unwrap().1, epoch);
}

#[test]
fn voter_with_higher_accepted_epoch_rejoins() {
    assert_late_server_joins(&[13, 10, 11], 3, 1);
}

#[test]
fn observer_with_higher_accepted_epoch_rejoins() {
    assert_late_server_joins(&[0, 0, 0, 9], 3, 4);
}
