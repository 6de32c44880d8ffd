//! Finds the holders and waiters of a lock or leader election.
//!
//! In the standard recipe, each contender creates an ephemeral sequential child and the lowest
//! sequence number holds the lock. A reader holds it if no writer precedes it. In the simplest
//! recipe, the lock is a single ephemeral znode.

use std::collections::BTreeMap;
use std::sync::Arc;

use ox_proto::{Acl, ErrorCode, SessionId, StatPersisted, path};
use ox_tree::{DataTree, OwnerKind, owner_kind};
use serde::{Deserialize, Serialize};

use super::ClusterService;
use crate::caller::Caller;

/// The number of children scanned per acquisition of the database lock.
const SCAN_BATCH_SIZE: usize = 4096;

/// The maximum total size of the names in a result.
const MAX_NAME_BYTES: usize = 8 << 20;

const SEQUENCE_DIGITS: usize = 10;

/// The contenders for a lock, in the order in which they get it.
#[derive(Debug, Serialize, Deserialize)]
pub struct LockQueue {
    pub path: String,
    pub contenders: Vec<Contender>,
    /// The number of contenders, which may exceed the number listed.
    pub total: usize,
    /// The members whose clients are missing from the result, and why.
    pub missing: Vec<String>,
    /// Whether the clients were left out because the caller may not see them.
    #[serde(default)]
    pub redacted: bool,
}

/// A holder of a lock, or a waiter.
#[derive(Debug, Serialize, Deserialize)]
pub struct Contender {
    /// The name of the contender's znode.
    pub name: String,
    pub holds: bool,
    /// The owning session, or `None` if the znode is not ephemeral or the caller may not read it.
    pub session: Option<String>,
    pub address: Option<String>,
    pub member: Option<i64>,
    /// When the znode was created, in Unix milliseconds.
    pub created: Option<i64>,
}

/// What the stat of a contender's znode reveals.
#[derive(Clone, Copy)]
struct Claim {
    owner: Option<SessionId>,
    created: i64,
}

impl Claim {
    fn from_stat(tree: &DataTree, stat: &StatPersisted) -> Self {
        let owner = match owner_kind(stat.ephemeral_owner, &tree.options()) {
            OwnerKind::Ephemeral(session) => Some(session),
            OwnerKind::Persistent | OwnerKind::Container | OwnerKind::Ttl(_) => None,
        };
        Self {
            owner,
            created: stat.ctime,
        }
    }
}

/// The first contenders, by sequence number and name.
#[derive(Default)]
struct Scan {
    first: BTreeMap<(i64, String), Option<Claim>>,
    name_bytes: usize,
    total: usize,
}

impl ClusterService {
    /// Lists the first `limit` contenders for the lock at `path`. With a `caller`, ACLs apply, and
    /// only a privileged one sees the clients.
    pub(crate) async fn read_lock_queue(
        self: &Arc<Self>,
        path: &str,
        limit: usize,
        caller: Option<&Caller>,
    ) -> Result<LockQueue, ErrorCode> {
        let mut scan = Scan::default();
        let mut rest = usize::MAX;
        while rest > 0 {
            rest = self.scan_batch(&mut scan, path, rest, limit, caller)?;
            tokio::task::yield_now().await;
        }
        let owners = scan.first.values().filter_map(|claim| (*claim)?.owner);
        let owners: Vec<_> = owners.collect();
        let redacted = caller.is_some_and(|it| !it.is_privileged(&self.context));
        let connections = if redacted || owners.is_empty() {
            Default::default()
        } else {
            self.find_connections(Some(&owners)).await
        };
        let names = scan.first.keys().map(|(_, name)| name);
        let holders = names.take_while(|name| is_reader(name)).count().max(1);
        let contenders = scan.first.into_iter().enumerate();
        let contenders = contenders.map(|(position, ((_, name), claim))| {
            let owner = claim.and_then(|claim| claim.owner);
            let connection = owner.and_then(|owner| connections.by_session.get(&owner));
            Contender {
                name,
                holds: position < holders,
                session: owner.map(|owner| owner.to_string()),
                address: connection.map(|it| it.address.clone()),
                member: connection.and_then(|it| it.member),
                created: claim.map(|claim| claim.created),
            }
        });
        Ok(LockQueue {
            path: path.to_owned(),
            contenders: contenders.collect(),
            total: scan.total,
            missing: connections.missing,
            redacted,
        })
    }

    /// Scans the last batch of the first `rest` children, and returns how many remain. The scan
    /// runs backwards because deleting a child moves the last child into its slot.
    fn scan_batch(
        &self,
        scan: &mut Scan,
        path: &str,
        rest: usize,
        limit: usize,
        caller: Option<&Caller>,
    ) -> Result<usize, ErrorCode> {
        let may_read = |acl: &[Acl]| caller.is_none_or(|it| it.may_read(&self.context, acl));
        let database = self.context.storage.database.read();
        let tree = &database.tree;
        let node = tree.get_node(path).ok_or(ErrorCode::NoNode)?;
        if !may_read(node.acl()) {
            return Err(ErrorCode::NoAuth);
        }
        let claim = Claim::from_stat(tree, &node.stat_persisted());
        if claim.owner.is_some() {
            scan.insert(0, path::name(path), Some(claim), limit);
        }
        let end = rest.min(node.child_count());
        let start = end.saturating_sub(SCAN_BATCH_SIZE);
        for (name, child) in node.children_in_range(start..end) {
            if let Some(sequence) = sequence_number(name) {
                let stat = may_read(child.acl()).then(|| child.stat_persisted());
                let claim = stat.map(|stat| Claim::from_stat(tree, &stat));
                scan.insert(sequence, name, claim, limit);
            }
        }
        Ok(start)
    }
}

impl Scan {
    fn insert(&mut self, sequence: i64, name: &str, claim: Option<Claim>, limit: usize) {
        self.total += 1;
        // Once a contender has been dropped, a later one would leave a gap in the list.
        let is_full = self.total > self.first.len() + 1;
        let last = self.first.last_key_value();
        if is_full && last.is_some_and(|((last, _), _)| *last < sequence) {
            return;
        }
        match self.first.insert((sequence, name.to_owned()), claim) {
            Some(_) => self.total -= 1,
            None => self.name_bytes += name.len(),
        }
        while (self.first.len() > limit || self.name_bytes > MAX_NAME_BYTES)
            && let Some(((_, dropped), _)) = self.first.pop_last()
        {
            self.name_bytes -= dropped.len();
        }
    }
}

/// Returns the sequence number at the end of a znode name.
fn sequence_number(name: &str) -> Option<i64> {
    let digits = name.get(name.len().checked_sub(SEQUENCE_DIGITS)?..)?;
    let is_number = digits.bytes().all(|byte| byte.is_ascii_digit());
    digits.parse().ok().filter(|_| is_number)
}

/// Returns whether a name requests a shared lock in the convention of Curator, kazoo or ZooKeeper's
/// recipe.
fn is_reader(name: &str) -> bool {
    let prefix = name.trim_end_matches(|it: char| it.is_ascii_digit());
    let has_suffix = |suffix: &&str| prefix.ends_with(suffix);
    prefix == "read-" || ["__READ__", "__rlock__", "-read-"].iter().any(has_suffix)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_of_common_recipes_are_recognized() {
        for (name, sequence, reads) in [
            ("_c_9f1e-lock-0000000012", Some(12), false),
            ("_c_9f1e-__READ__0000000003", Some(3), true),
            ("_c_9f1e-__WRIT__0000000004", Some(4), false),
            ("77ab__rlock__0000000005", Some(5), true),
            ("read-0000000006", Some(6), true),
            ("thread-0000000007", Some(7), false),
            ("lock-+000000001", None, false),
            ("ä123456789", None, false),
            ("leases", None, false),
        ] {
            let found = (sequence_number(name), is_reader(name));
            assert_eq!(found, (sequence, reads), "{name}");
        }
    }

    #[test]
    fn scan_keeps_the_lowest_sequence_numbers() {
        let mut scan = Scan::default();
        for sequence in [5, 9, 1, 7, 3, 8] {
            scan.insert(sequence, "n", None, 3);
        }
        let kept: Vec<_> = scan.first.keys().map(|key| key.0).collect();
        assert_eq!((kept, scan.total), (vec![1, 3, 5], 6));
    }
}
