//! Detects the only state from which servers do not recover automatically, as in Apache ZooKeeper
//! (docs/operating/reconfiguration.md, "A stalled reconfiguration"). It requires the runbook.
//!
//! Detection is based on the servers' stored state, not on their messages.

use std::collections::BTreeSet;

use ox_proto::{EnsembleConfig, PeerState, ServerId, Zxid};
use ox_zab::contains_quorum;

use super::Simulation;
use crate::node::server_id_for_node;

/// The state of one server that determines whether it can win or support an election.
struct ElectionState<'a> {
    server: ServerId,
    state: PeerState,
    /// The current epoch and the last logged zxid.
    position: (Option<u32>, Zxid),
    active: &'a EnsembleConfig,
    last_seen: &'a EnsembleConfig,
}

impl Simulation {
    /// Returns whether a pending reconfiguration blocks leader election.
    pub(super) fn is_reconfig_stalled(&self) -> bool {
        let mut servers = Vec::new();
        let is_intact = |node_index: &usize| self.env.invariants.is_intact(*node_index);
        for node_index in self.servers_expected_to_serve().filter(is_intact) {
            let Some(process) = &self.nodes[node_index].process else {
                return false;
            };
            let peer = process.core().peer();
            servers.push(ElectionState {
                server: server_id_for_node(node_index),
                state: peer.state(),
                position: (peer.epochs().current, peer.history().last_zxid()),
                active: peer.config(),
                last_seen: peer.last_seen_config(),
            });
        }
        is_election_blocked(&servers)
    }
}

/// Returns whether the best candidate has seen a proposed configuration but cannot win a quorum in
/// it, because too many of its voters have a longer log than the candidate.
fn is_election_blocked(servers: &[ElectionState<'_>]) -> bool {
    let Some(active) = servers.first().map(|it| it.active) else {
        return false;
    };
    // A learner that has missed the proposal considers the candidate elected, and waits for it.
    let agree = servers.iter().all(|it| {
        let is_waiting = match it.state {
            PeerState::Looking | PeerState::Observing => true,
            PeerState::Following => it.last_seen.version == active.version,
            PeerState::Leading => false,
        };
        is_waiting && it.active.version == active.version
    });
    let candidates = servers.iter().filter(|it| active.is_voter(it.server));
    let Some(best) = candidates.max_by_key(|it| it.position) else {
        return false;
    };
    let supporters = servers.iter().filter(|it| it.position <= best.position);
    let supporters: BTreeSet<_> = supporters.map(|it| it.server).collect();
    agree
        && active.version < best.last_seen.version
        && !contains_quorum(best.last_seen, &supporters)
}

#[cfg(test)]
mod tests {
    use PeerState::{Following, Leading, Looking, Observing};

    use super::*;
    use crate::world::build_ensemble_config;

    /// Checks four servers, given as their states and zxids, during a change from one voter to four.
    /// The change is proposed at zxid 2.
    fn is_blocked(servers: [(PeerState, i64); 4]) -> bool {
        let (active, mut proposed) = (build_ensemble_config(1, 1), build_ensemble_config(4, 0));
        proposed.version = active.version + 1;
        let servers = servers.into_iter().enumerate();
        let servers = servers.map(|(node_index, (state, zxid))| ElectionState {
            server: server_id_for_node(node_index),
            state,
            position: (Some(1), Zxid(zxid)),
            active: &active,
            last_seen: if zxid < 2 { &active } else { &proposed },
        });
        is_election_blocked(&servers.collect::<Vec<_>>())
    }

    #[test]
    fn election_is_blocked_only_if_no_quorum_can_support_the_candidate() {
        let (observer, ahead) = ((Observing, 1), (Looking, 3));
        assert!(is_blocked([(Looking, 2), observer, ahead, ahead]));
        assert!(!is_blocked([(Looking, 2), observer, (Looking, 2), ahead]));
        assert!(!is_blocked([(Leading, 2), observer, ahead, ahead]));
        assert!(!is_blocked([(Looking, 2), observer, (Following, 3), ahead]));
    }

    #[test]
    fn follower_that_missed_the_proposal_waits_like_an_observer() {
        let (follower, ahead) = ((Following, 1), (Looking, 3));
        assert!(is_blocked([(Looking, 2), follower, ahead, ahead]));
        assert!(!is_blocked([(Looking, 2), follower, (Looking, 2), ahead]));
        assert!(!is_blocked([(Leading, 2), follower, ahead, ahead]));
        assert!(!is_blocked([(Looking, 2), (Following, 2), ahead, ahead]));
    }
}
