//! The database of a running server: the tree, the sessions and the watches.

use std::collections::BTreeMap;
use std::sync::Arc;

use foldhash::fast::FixedState;
use hashbrown::HashMap;
use ox_proto::{Acl, Id, SessionId, Zxid, path};
use ox_session::{ClientId, WatchManager};
use ox_tree::DataTree;

use crate::copies::SharedCopies;
use crate::digest_log::DigestLog;
use crate::limits::{LimitRejections, MemoryCeiling, QuotaBreaches, ResourceLimits};
use crate::state::DatabaseState;
use crate::steps::StepLimits;
use crate::traffic::NamespaceTraffic;

/// Whether the state may be read. Every other variant is entered from `Available`, and returns to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Availability {
    Available,
    /// The state has been freed to make room for its replacement.
    Discarded,
    /// Reads wait, because the member is between two leaders and the tree may contain transactions
    /// that are not committed.
    AwaitingLeader,
    /// Reads wait, because this leader is storing a restored snapshot.
    Restoring,
}

/// The in-memory server state. Reads are served from it, and committed transactions are applied to
/// it.
pub struct Database {
    /// The znode tree.
    pub tree: DataTree,
    /// The open sessions with their timeouts in milliseconds, which are part of every snapshot.
    pub sessions: BTreeMap<SessionId, i32>,
    /// The watches registered by the clients connected to this server.
    pub watches: WatchManager,
    /// The copies of the tree's large values and child lists that responses share.
    pub copies: SharedCopies,
    /// A history of recently sampled tree digests.
    pub digests: DigestLog,
    /// The number of times the state has been replaced. Code that reads the tree in chunks must
    /// restart when this value changes.
    pub generation: u64,
    availability: Availability,
    /// The ACL of `/zookeeper/config` before the state was last replaced, if it was known.
    previous_config_acl: Option<Arc<[Acl]>>,
    /// Each connection's identities, used for ACL checks on watch events.
    pub identities: HashMap<ClientId, Arc<[Id]>, FixedState>,
    /// The limits on what clients may store. They may change while the server runs.
    pub limits: ResourceLimits,
    /// A further limit that follows from the memory of the process, measured with the current tree.
    pub memory_ceiling: Option<MemoryCeiling>,
    pub rejections: LimitRejections,
    /// The breaches that have not been logged yet.
    pub quota_breaches: QuotaBreaches,
    /// How large operations are divided.
    pub steps: StepLimits,
    /// The requests that the core has handled, if per-namespace metrics are enabled.
    pub traffic: Option<NamespaceTraffic>,
}

impl Database {
    /// Creates a database from a loaded state.
    pub fn new(state: DatabaseState, hash_seed: u64) -> Self {
        Self {
            tree: state.tree,
            sessions: state.sessions,
            watches: WatchManager::new(hash_seed),
            copies: SharedCopies::default(),
            digests: state.digests,
            generation: 0,
            availability: Availability::Available,
            previous_config_acl: None,
            identities: HashMap::with_hasher(FixedState::with_seed(hash_seed)),
            limits: ResourceLimits::default(),
            memory_ceiling: None,
            rejections: LimitRejections::default(),
            quota_breaches: QuotaBreaches::default(),
            steps: StepLimits::default(),
            traffic: None,
        }
    }

    /// Returns whether all reads and pings must wait.
    #[inline]
    pub fn blocks_reads(&self) -> bool {
        match self.availability {
            Availability::AwaitingLeader | Availability::Restoring => true,
            Availability::Available | Availability::Discarded => false,
        }
    }

    /// Returns whether the state has been freed. The tree is then empty, and must not be served or
    /// stored.
    #[inline]
    pub fn is_discarded(&self) -> bool {
        self.availability == Availability::Discarded
    }

    /// Returns whether reads are waiting for the next leader.
    pub fn is_awaiting_leader(&self) -> bool {
        self.availability == Availability::AwaitingLeader
    }

    /// Blocks reads until [`Self::end_leader_wait`].
    ///
    /// # Panics
    /// Panics if reads are blocked already, or the state is discarded.
    pub fn begin_leader_wait(&mut self) {
        self.transition(Availability::Available, Availability::AwaitingLeader);
    }

    /// Lets reads continue.
    ///
    /// # Panics
    /// Panics unless they are waiting for a leader.
    pub fn end_leader_wait(&mut self) {
        self.transition(Availability::AwaitingLeader, Availability::Available);
    }

    /// Blocks reads until [`Self::replace_state`] installs a restored snapshot.
    ///
    /// # Panics
    /// Panics if reads are blocked already, or the state is discarded.
    pub fn begin_restore(&mut self) {
        self.transition(Availability::Available, Availability::Restoring);
    }

    /// Marks the state as an empty placeholder, until the next [`Self::replace_state`].
    ///
    /// # Panics
    /// Panics if reads are blocked, or the state is discarded already.
    pub fn mark_discarded(&mut self) {
        self.transition(Availability::Available, Availability::Discarded);
    }

    fn transition(&mut self, from: Availability, to: Availability) {
        assert_eq!(self.availability, from, "the database cannot become {to:?}");
        self.availability = to;
    }

    /// Returns the limits that a leader applies to writes.
    #[inline]
    pub fn write_limits(&self) -> ResourceLimits {
        (self.memory_ceiling).map_or(self.limits, |ceiling| ceiling.restrict(self.limits))
    }

    /// Returns the last known ACL of `/zookeeper/config`, also while the state is discarded. A tree
    /// without any transaction knows none, because it may belong to a wiped member.
    pub fn known_config_acl(&self) -> Option<&Arc<[Acl]>> {
        if self.is_discarded() {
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

    /// Replaces the tree, sessions and digests, and increments the generation. The new state may be
    /// read at once.
    ///
    /// # Panics
    /// Panics if reads are waiting for a leader, because their connections must be closed first.
    pub fn replace_state(&mut self, state: DatabaseState) {
        assert!(
            !self.is_awaiting_leader(),
            "held connections cannot outlive their tree"
        );
        self.previous_config_acl = self.known_config_acl().cloned();
        self.tree = state.tree;
        self.sessions = state.sessions;
        self.digests = state.digests;
        // A version identifies contents only within one tree.
        self.copies = SharedCopies::default();
        self.generation += 1;
        self.memory_ceiling = None;
        self.availability = Availability::Available;
    }

    /// Sets a connection's identities for ACL checks on watch events. The identities are stored in
    /// the database instead of the core. This ensures that they already apply to any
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
    fn restore_blocks_reads_until_the_state_is_replaced() {
        let mut database = Database::new(state_at(Zxid(1)), 0);
        database.begin_restore();
        assert!(database.blocks_reads());
        database.replace_state(state_at(Zxid(2)));
        assert!(!database.blocks_reads());
    }

    #[test]
    #[should_panic(expected = "the database cannot become Available")]
    fn discarded_state_becomes_available_only_by_replacement() {
        let mut database = Database::new(state_at(Zxid(0)), 0);
        database.mark_discarded();
        database.end_leader_wait();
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
                database.mark_discarded();
                assert_eq!(database.known_config_acl().map(Arc::as_ptr), acl);
            }
            database.replace_state(state_at(Zxid(0)));
            assert!(database.known_config_acl().is_none());
        }
    }
}
