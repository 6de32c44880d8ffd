//! The database of a running server: the tree, the sessions and the watches.

use std::collections::BTreeMap;
use std::sync::Arc;

use foldhash::fast::FixedState;
use hashbrown::HashMap;
use ox_proto::{Acl, Id, SessionId, Zxid, path};
use ox_session::{ClientId, WatchManager};
use ox_tree::DataTree;

use crate::digest_log::DigestLog;
use crate::limits::{LimitRejections, MemoryCeiling, ResourceLimits};
use crate::state::DatabaseState;
use crate::traffic::NamespaceTraffic;

/// The in-memory server state. Reads are served from it, and committed transactions are applied to
/// it.
pub struct Database {
    /// The znode tree.
    pub tree: DataTree,
    /// The open sessions with their timeouts in milliseconds, which are part of every snapshot.
    pub sessions: BTreeMap<SessionId, i32>,
    /// The watches registered by the clients connected to this server.
    pub watches: WatchManager,
    /// A history of recently sampled tree digests.
    pub digests: DigestLog,
    /// The number of times the state has been replaced. Code that reads the tree in chunks must
    /// restart when this value changes.
    pub generation: u64,
    /// Whether the state has been freed to make room for its replacement. The tree is then empty,
    /// and must not be served or stored.
    pub is_discarded: bool,
    /// The ACL of `/zookeeper/config` before the state was last replaced, if it was known.
    previous_config_acl: Option<Arc<[Acl]>>,
    /// Whether reads must wait, because the member is between two leaders and the tree may contain
    /// transactions that are not committed.
    pub is_paused: bool,
    /// Whether reads must wait, because this leader is storing a restored snapshot.
    pub is_restoring: bool,
    /// Each connection's identities, used for ACL checks on watch events.
    pub identities: HashMap<ClientId, Arc<[Id]>, FixedState>,
    /// The limits on what clients may store. They may change while the server runs.
    pub limits: ResourceLimits,
    /// A further limit that follows from the memory of the process, measured with the current tree.
    pub memory_ceiling: Option<MemoryCeiling>,
    pub rejections: LimitRejections,
    /// The requests that the request processor has handled, if per-namespace metrics are enabled.
    pub traffic: Option<NamespaceTraffic>,
}

impl Database {
    /// Creates a database from a loaded state.
    pub fn new(state: DatabaseState, hash_seed: u64) -> Self {
        Self {
            tree: state.tree,
            sessions: state.sessions,
            watches: WatchManager::new(hash_seed),
            digests: state.digests,
            generation: 0,
            is_discarded: false,
            previous_config_acl: None,
            is_paused: false,
            is_restoring: false,
            identities: HashMap::with_hasher(FixedState::with_seed(hash_seed)),
            limits: ResourceLimits::default(),
            memory_ceiling: None,
            rejections: LimitRejections::default(),
            traffic: None,
        }
    }

    /// Returns whether all reads and pings must wait.
    #[inline]
    pub fn blocks_reads(&self) -> bool {
        self.is_paused || self.is_restoring
    }

    /// Returns the limits that a leader applies to writes.
    #[inline]
    pub fn write_limits(&self) -> ResourceLimits {
        (self.memory_ceiling).map_or(self.limits, |ceiling| ceiling.restrict(self.limits))
    }

    /// Returns the last known ACL of `/zookeeper/config`, also while the state is discarded. A tree
    /// without any transaction knows none, because it may belong to a wiped member.
    pub fn known_config_acl(&self) -> Option<&Arc<[Acl]>> {
        if self.is_discarded {
            return self.previous_config_acl.as_ref();
        }
        let node = self.tree.get_node(path::CONFIG_PATH)?;
        (self.tree.last_zxid() != Zxid(0)).then(|| node.acl())
    }

    /// Consumes the database and returns its persistent state.
    pub fn into_state(self) -> DatabaseState {
        DatabaseState {
            tree: self.tree,
            sessions: self.sessions,
            digests: self.digests,
        }
    }

    /// Replaces the tree, sessions and digests, and increments the generation.
    pub fn replace_state(&mut self, state: DatabaseState) {
        self.previous_config_acl = self.known_config_acl().cloned();
        self.tree = state.tree;
        self.sessions = state.sessions;
        self.digests = state.digests;
        self.generation += 1;
        self.memory_ceiling = None;
        self.is_discarded = false;
    }

    /// Sets a connection's identities for ACL checks on watch events. The identities are stored in
    /// the database instead of the request processor. This ensures that they already apply to any
    /// watch that the client sets after authenticating.
    pub fn set_client_identities(&mut self, client: ClientId, ids: Arc<[Id]>) {
        self.identities.insert(client, ids);
    }
}

#[cfg(test)]
mod tests {
    use ox_tree::TreeOptions;

    use super::*;

    fn state_at(zxid: Zxid) -> DatabaseState {
        let mut tree = DataTree::new(0, TreeOptions::default());
        tree.set_last_zxid(zxid);
        DatabaseState {
            tree,
            sessions: BTreeMap::new(),
            digests: DigestLog::default(),
        }
    }

    #[test]
    fn memory_ceiling_of_a_replaced_tree_is_dropped() {
        let mut database = Database::new(state_at(Zxid(1)), 0);
        database.memory_ceiling = Some(MemoryCeiling::new(0, 0));
        database.replace_state(state_at(Zxid(2)));
        assert_eq!(database.write_limits(), ResourceLimits::default());
    }

    #[test]
    fn config_acl_is_kept_while_the_state_is_discarded() {
        for (zxid, is_known) in [(Zxid(0), false), (Zxid(1), true)] {
            let mut database = Database::new(state_at(zxid), 0);
            let acl = database.known_config_acl().map(Arc::as_ptr);
            assert_eq!(acl.is_some(), is_known);
            // An interrupted synchronization discards the state again.
            for _ in 0..2 {
                database.replace_state(state_at(Zxid(0)));
                database.is_discarded = true;
                assert_eq!(database.known_config_acl().map(Arc::as_ptr), acl);
            }
            database.replace_state(state_at(Zxid(0)));
            assert!(database.known_config_acl().is_none());
        }
    }
}
