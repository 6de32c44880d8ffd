//! A candidate that starts another round after a follower has elected it.

use std::sync::Arc;

use ox_proto::time::MonotonicMs;
use ox_proto::{EnsembleConfig, PeerState};

use super::harness::{SimulatedEnsemble, new_empty_member};
use super::unfollowed_leader::{deliver_vote, looking_vote};
use crate::simulation::support::{default_settings, ensemble_config, reconfig_settings};

#[test]
fn two_members_serve_at_once_when_the_candidate_adopts_a_configuration() {
    let newer = Arc::new(EnsembleConfig {
        version: 0xfe,
        ..EnsembleConfig::clone(&ensemble_config(2, 0))
    });
    let mut ensemble = SimulatedEnsemble::new(
        [(1, newer), (2, ensemble_config(2, 1))]
            .map(|(id, config)| (id, new_empty_member(reconfig_settings(id), &config))),
    );
    ensemble.start(1);
    ensemble.start(2);
    ensemble.run_until(1000, |ensemble| {
        let mut servers = ensemble.servers.values();
        servers.all(|server| server.role.is_some())
    });
}

#[test]
fn only_a_later_round_of_the_leader_ends_the_registration() {
    let mut peer = new_empty_member(default_settings(1), &ensemble_config(3, 0));
    peer.start(MonotonicMs(0));
    for voter in [2, 3] {
        deliver_vote(&mut peer, 0, voter, looking_vote(3, 2));
    }
    for (voter, round) in [(3, 1), (3, 2), (2, 5)] {
        deliver_vote(&mut peer, 0, voter, looking_vote(3, round));
        assert_eq!(peer.state(), PeerState::Following, "{voter} in {round}");
    }
    deliver_vote(&mut peer, 0, 3, looking_vote(3, 3));
    assert_eq!(peer.state(), PeerState::Looking);
}
