//! Decides whether a leader without a cluster ID takes the ID of its followers.

use std::collections::BTreeSet;

use ox_proto::{ClusterId, DataState, DataStatus, EnsembleConfig, ServerId};

use crate::quorum::contains_quorum;

/// Returns the cluster ID that the leader's followers report, if they form a quorum with it and no
/// other member reports a different ID. `is_verified` tells which of the `peers` follow the leader
/// and have reported a tree digest from its history.
///
/// Only healthy data counts. An empty or repairing member may still report the ID of data that was
/// lost or quarantined.
pub fn inherited_cluster_id(
    config: &EnsembleConfig,
    leader: ServerId,
    peers: impl IntoIterator<Item = (ServerId, DataStatus)>,
    is_verified: impl Fn(ServerId) -> bool,
) -> Option<ClusterId> {
    let (mut inherited, mut holders) = (None, BTreeSet::from([leader]));
    for (id, status) in peers {
        let cluster = status.lineage.cluster;
        let has_data = status.state == DataState::Healthy && !status.is_empty();
        if config.members.contains_key(&id) && has_data && cluster.is_assigned() {
            if *inherited.get_or_insert(cluster) != cluster {
                return None;
            }
            if config.is_voter(id) && is_verified(id) {
                holders.insert(id);
            }
        }
    }
    inherited.filter(|_| holders.len() > 1 && contains_quorum(config, &holders))
}
