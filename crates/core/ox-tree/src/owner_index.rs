//! Indexes the znodes that the server may delete automatically: ephemerals by session, containers
//! and TTL nodes.
//!
//! Invariant: every znode with a nonzero owner is in exactly one of the three sets. The sets are
//! ordered by znode ID, so callers that need the same order on all servers must sort by path.

use std::collections::{BTreeMap, BTreeSet};

use foldhash::fast::FixedState;
use hashbrown::HashMap;
use ox_proto::SessionId;

use crate::allocation::shrunk_capacity;
use crate::owner::{OwnerKind, TreeOptions, owner_kind};

/// The number of TTL nodes that transactions have created and deleted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TtlNodeCounters {
    pub created: u64,
    pub deleted: u64,
}

#[derive(Default)]
pub(crate) struct OwnerIndex {
    /// The `ephemeralOwner` values by znode ID. They are stored outside the znodes because few
    /// znodes have an owner.
    owners: HashMap<u32, i64, FixedState>,
    ephemerals: BTreeMap<SessionId, BTreeSet<u32>>,
    containers: BTreeSet<u32>,
    ttl_nodes: BTreeSet<u32>,
}

impl OwnerIndex {
    /// Stores the `ephemeralOwner` of a znode that does not have one yet.
    pub(crate) fn insert(&mut self, id: u32, owner: i64, options: &TreeOptions) {
        self.owners.insert(id, owner);
        match owner_kind(owner, options) {
            OwnerKind::Persistent => false,
            OwnerKind::Ephemeral(session) => self.ephemerals.entry(session).or_default().insert(id),
            OwnerKind::Container => self.containers.insert(id),
            OwnerKind::Ttl(_) => self.ttl_nodes.insert(id),
        };
    }

    pub(crate) fn remove(&mut self, id: u32, options: &TreeOptions) {
        let Some(owner) = self.owners.remove(&id) else {
            return;
        };
        match owner_kind(owner, options) {
            OwnerKind::Persistent => {}
            OwnerKind::Ephemeral(session) => {
                if let Some(ids) = self.ephemerals.get_mut(&session) {
                    ids.remove(&id);
                    if ids.is_empty() {
                        self.ephemerals.remove(&session);
                    }
                }
            }
            OwnerKind::Container => {
                self.containers.remove(&id);
            }
            OwnerKind::Ttl(_) => {
                self.ttl_nodes.remove(&id);
            }
        }
    }

    /// Frees unused capacity. The sets do that as their entries are removed.
    pub(crate) fn shrink(&mut self) {
        self.owners.shrink_to(shrunk_capacity(self.owners.len()));
    }

    /// Returns the number of znodes with a nonzero `ephemeralOwner`.
    pub(crate) fn len(&self) -> usize {
        self.owners.len()
    }

    /// Returns the znode's stored `ephemeralOwner` value, or 0 if it has none.
    pub(crate) fn ephemeral_owner(&self, id: u32) -> i64 {
        self.owners.get(&id).copied().unwrap_or_default()
    }

    pub(crate) fn owning_sessions(&self) -> impl Iterator<Item = SessionId> {
        self.ephemerals.keys().copied()
    }

    /// Iterates in ascending order over a session's znode IDs that are at least `start_id`.
    pub(crate) fn ephemeral_ids(
        &self,
        session: SessionId,
        start_id: u32,
    ) -> impl Iterator<Item = u32> {
        let ids = self.ephemerals.get(&session).into_iter();
        ids.flat_map(move |ids| ids.range(start_id..)).copied()
    }

    pub(crate) fn session_ephemeral_count(&self, session: SessionId) -> usize {
        self.ephemerals.get(&session).map_or(0, BTreeSet::len)
    }

    pub(crate) fn ephemeral_count(&self) -> usize {
        self.owners.len() - self.containers.len() - self.ttl_nodes.len()
    }

    pub(crate) fn container_ids(&self, start_id: u32) -> impl Iterator<Item = u32> {
        self.containers.range(start_id..).copied()
    }

    pub(crate) fn is_ttl_node(&self, id: u32) -> bool {
        self.ttl_nodes.contains(&id)
    }

    pub(crate) fn ttl_nodes(&self, start_id: u32) -> impl Iterator<Item = u32> {
        self.ttl_nodes.range(start_id..).copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::owner::{CONTAINER_OWNER, ephemeral_owner_for_ttl};

    #[test]
    fn owned_znode_is_indexed_by_kind_until_removed() {
        let options = TreeOptions {
            extended_types: true,
            ..TreeOptions::default()
        };
        let mut owned = OwnerIndex::default();
        for (id, owner) in [
            (1, 7),
            (2, 7),
            (3, 8),
            (4, CONTAINER_OWNER),
            (5, ephemeral_owner_for_ttl(9).unwrap()),
        ] {
            owned.insert(id, owner, &options);
        }
        assert_eq!(
            (
                owned.ephemeral_owner(3),
                owned.ephemeral_owner(9),
                owned.ephemeral_count()
            ),
            (8, 0, 3)
        );
        assert_eq!(
            owned.ephemeral_ids(SessionId(7), 0).collect::<Vec<_>>(),
            [1, 2]
        );
        assert_eq!(
            owned
                .container_ids(0)
                .chain(owned.ttl_nodes(0))
                .collect::<Vec<_>>(),
            [4, 5]
        );
        for id in [1, 2, 4, 5] {
            owned.remove(id, &options);
        }
        assert_eq!(owned.owning_sessions().collect::<Vec<_>>(), [SessionId(8)]);
        assert_eq!(owned.container_ids(0).chain(owned.ttl_nodes(0)).count(), 0);
        assert_eq!(owned.ephemeral_count(), 1);
    }
}
