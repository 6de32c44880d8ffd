//! Recognizes a server without a vote that cannot find the leader.
//!
//! The simulated operator restarts a removed server with its initial configuration file. As in
//! Apache ZooKeeper, it rejoins only through a voter in that file, because it queries no observer,
//! and voters do not connect to a server that has no vote.

use std::collections::BTreeSet;

use ox_proto::ServerId;

use super::Simulation;
use crate::exemptions::Exemption;
use crate::node::server_id_for_node;

impl Simulation {
    /// Counts the healthy servers that a converged ensemble lacks because they cannot find the leader.
    pub(super) fn count_servers_without_leader(&mut self) {
        for &node_index in &self.plan.healing.core {
            if let Some(process) = &self.nodes[node_index].process
                && self.cannot_discover_leader(node_index)
            {
                let known = &process.core().peer().config().members;
                let mut serving = self.nodes.iter().filter(|node| node.is_serving());
                if serving.any(|node| known.contains_key(&server_id_for_node(node.node_index))) {
                    self.env.trace.record_line(self.env.now, || {
                        format!("server {node_index} lists a serving member only as an observer")
                    });
                }
                self.env
                    .invariants
                    .exemptions
                    .record(Exemption::UnknownLeader);
            }
        }
    }

    /// Returns whether a server, and all the voters that it knows, have no vote and do not serve.
    pub(super) fn cannot_discover_leader(&self, node_index: usize) -> bool {
        let node = &self.nodes[node_index];
        let Some(process) = node.process.as_ref().filter(|_| !node.is_serving()) else {
            return false;
        };
        let peer = process.core().peer();
        let known = (peer.config().voters()).chain(peer.last_seen_config().voters());
        let reachable = (self.nodes.iter())
            .filter(|node| node.is_serving() || self.env.invariants.is_voter(node.node_index));
        has_no_contact(
            server_id_for_node(node_index),
            known,
            reachable.map(|node| server_id_for_node(node.node_index)),
        )
    }
}

/// Returns whether neither `own` nor any of the servers that it knows is in `reachable`.
fn has_no_contact(
    own: ServerId,
    known: impl Iterator<Item = ServerId>,
    reachable: impl Iterator<Item = ServerId>,
) -> bool {
    let reachable: BTreeSet<ServerId> = reachable.collect();
    known.chain([own]).all(|id| !reachable.contains(&id))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn voter_or_server_with_a_reachable_peer_is_not_exempt() {
        let is_exempt = |reachable: i64| {
            let known = [2, 3].map(ServerId).into_iter();
            has_no_contact(ServerId(1), known, [ServerId(reachable)].into_iter())
        };
        assert_eq!([1, 3, 4].map(is_exempt), [false, false, true]);
    }
}
