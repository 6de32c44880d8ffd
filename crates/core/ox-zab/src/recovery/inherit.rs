//! Decides whether a leader without a cluster ID takes the ID of its followers.

use std::collections::BTreeSet;

use ox_proto::{ClusterId, DataState, DataStatus, EnsembleConfig, ServerId};

use crate::quorum::contains_quorum;

/// Returns the cluster ID of the followers, if they agree on it and those that have it form a
/// quorum with `leader`.
///
/// Only healthy data counts. An empty or repairing member may still report the ID of the data that
/// it has given up.
pub fn inherited_cluster_id(
    config: &EnsembleConfig,
    leader: ServerId,
    learners: impl IntoIterator<Item = (ServerId, DataStatus)>,
) -> Option<ClusterId> {
    let (mut inherited, mut holders) = (None, BTreeSet::from([leader]));
    for (id, status) in learners {
        let cluster = status.lineage.cluster;
        let has_data = status.state == DataState::Healthy && !status.is_empty();
        if config.is_voter(id) && has_data && cluster.is_assigned() {
            if *inherited.get_or_insert(cluster) != cluster {
                return None;
            }
            holders.insert(id);
        }
    }
    inherited.filter(|_| contains_quorum(config, &holders))
}
