//! Decides whether a stored configuration is this ensemble's, or came with a copy of another's data.
//!
//! Everything in a data directory can be copied, so the main evidence is how the stored addresses
//! relate to the configured ones. Source: decision 0021.

use std::collections::BTreeSet;

use ox_proto::{EnsembleConfig, ServerId, Zxid};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ConfigOrigin {
    Own,
    Foreign,
    /// The configured members lag by several reconfigurations, or are those of a copy that has
    /// started before. Either way they apply, and a member learns the rest from the others.
    Unconfirmed,
    Uncertain,
}

/// Lists the members' addresses, except for wildcards, which are the same on every host.
fn list_addresses(config: &EnsembleConfig) -> BTreeSet<(ServerId, String)> {
    let addresses = config.members.iter().flat_map(|(&id, member)| {
        let addresses = member.addresses.iter();
        addresses
            .filter(|address| !address.quorum_endpoint().is_wildcard())
            .map(move |address| (id, address.to_string().to_ascii_lowercase()))
    });
    addresses.collect()
}

/// Returns the members that have the same address in both configurations.
pub(crate) fn shared_members(left: &EnsembleConfig, right: &EnsembleConfig) -> BTreeSet<ServerId> {
    let (left, right) = (list_addresses(left), list_addresses(right));
    left.intersection(&right).map(|(id, _)| *id).collect()
}

/// Returns whether `shared` contains a majority of `voters`.
pub(crate) fn is_majority(
    shared: &BTreeSet<ServerId>,
    voters: impl Iterator<Item = ServerId>,
) -> bool {
    let (inside, outside): (Vec<_>, Vec<_>) = voters.partition(|id| shared.contains(id));
    inside.len() > outside.len()
}

/// Classifies `stored` by comparing it with `known`, a configuration of this ensemble.
pub(crate) fn compare_addresses(stored: &EnsembleConfig, known: &EnsembleConfig) -> ConfigOrigin {
    compare_members(stored, known, is_reconfiguration(stored))
}

/// Returns whether a transaction created `config`. Otherwise a leader took it from `zoo.cfg`.
pub(crate) fn is_reconfiguration(config: &EnsembleConfig) -> bool {
    Zxid(config.version).counter() != 0
}

/// Like [`compare_addresses`]. Unless the ensemble `is_reconfigured`, the configured members win in
/// case of doubt, as in Apache ZooKeeper.
pub(crate) fn compare_members(
    stored: &EnsembleConfig,
    known: &EnsembleConfig,
    is_reconfigured: bool,
) -> ConfigOrigin {
    let shared = shared_members(stored, known);
    if shared.is_empty() && list_addresses(stored) != list_addresses(known) {
        return ConfigOrigin::Foreign;
    }
    let is_subset = |inner: &EnsembleConfig, outer: &EnsembleConfig| {
        // A member may list itself with a wildcard.
        let named: BTreeSet<_> = list_addresses(outer)
            .into_iter()
            .map(|(id, _)| id)
            .collect();
        let is_wildcard = |id| outer.members.contains_key(id) && !named.contains(id);
        let addresses = list_addresses(inner);
        addresses
            .iter()
            .all(|(id, _)| shared.contains(id) || is_wildcard(id))
    };
    let has_moved = |id| known.members.contains_key(id) && !shared.contains(id);
    let is_lagging = known.version > 0
        && 2 * known.voters().filter(|id| shared.contains(id)).count() >= known.voters().count()
        && !stored.members.keys().any(has_moved);
    if is_subset(stored, known) || is_subset(known, stored) {
        ConfigOrigin::Own
    } else if !is_reconfigured {
        ConfigOrigin::Foreign
    } else if is_lagging {
        ConfigOrigin::Unconfirmed
    } else {
        ConfigOrigin::Uncertain
    }
}
