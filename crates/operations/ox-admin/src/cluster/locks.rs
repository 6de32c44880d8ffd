//! Finds the holders and waiters of a lock or leader election.
//!
//! In the standard recipe, each contender creates an ephemeral sequential child and the lowest
//! sequence number holds the lock. A reader holds it if no writer precedes it. In the simplest
//! recipe, the lock is a single ephemeral znode. The holders of a semaphore own leases, and its
//! waiters queue for an internal lock.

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

/// What kazoo appends to a semaphore's path for its internal lock.
const KAZOO_LOCK_SUFFIX: &str = "-__lock__";

/// How the znodes at a path were interpreted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Recipe {
    #[default]
    Lock,
    Semaphore,
    /// Ephemeral children that follow no known recipe. Each counts as a holder.
    Ephemerals,
}

/// The contenders for a lock, in the order in which they get it.
#[derive(Debug, Serialize, Deserialize)]
pub struct LockQueue {
    pub path: String,
    pub recipe: Recipe,
    pub contenders: Vec<Contender>,
    /// The number of contenders, which may exceed the number listed.
    pub total: usize,
    /// The members whose clients are missing from the result, and why.
    pub missing: Vec<String>,
    /// Whether the clients were left out because the caller may not see them.
    pub redacted: bool,
}

/// A holder of a lock, or a waiter.
#[derive(Debug, Serialize, Deserialize)]
pub struct Contender {
    /// The name of the contender's znode.
    pub name: String,
    /// The path of its parent, if that differs from the requested path.
    pub parent: Option<String>,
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
    czxid: i64,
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
            czxid: stat.czxid,
        }
    }
}

/// The first contenders, by sequence number and name.
#[derive(Default)]
struct Scan {
    path: String,
    /// Whether the contenders are the ephemeral children in order of creation, whatever their names.
    is_by_creation: bool,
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
        let mut queue = self.scan(path, false, limit, caller).await?;
        let (mut recipe, mut leases) = (Recipe::Lock, Scan::default());
        if let Some(semaphore) = self.scan_semaphore(path, queue.total, limit, caller).await {
            (recipe, leases, queue) = semaphore;
        }
        let holders = if recipe == Recipe::Lock {
            queue.lock_holder_count()
        } else if leases.ends_with_lease_of_waiter(&queue) {
            queue.first.pop_first();
            queue.total -= 1;
            leases.first.len() - 1
        } else {
            leases.first.len()
        };
        let entries: Vec<_> = leases
            .entries()
            .chain(queue.entries())
            .take(limit)
            .collect();
        let owners = entries.iter().filter_map(|(_, _, claim)| (*claim)?.owner);
        let owners: Vec<_> = owners.collect();
        let redacted = caller.is_some_and(|it| !it.is_privileged(&self.context));
        let connections = if redacted || owners.is_empty() {
            Default::default()
        } else {
            self.find_connections(Some(&owners)).await
        };
        let contenders = entries.into_iter().enumerate();
        let contenders = contenders.map(|(position, (parent, name, claim))| {
            let owner = claim.and_then(|claim| claim.owner);
            let connection = owner.and_then(|owner| connections.by_session.get(&owner));
            Contender {
                name: name.to_owned(),
                parent: (parent != path).then(|| parent.to_owned()),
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
            recipe,
            total: leases.total + queue.total,
            missing: connections.missing,
            redacted,
        })
    }

    /// Returns the leases and the waiters, if `path` is a held semaphore or one of its internal znodes.
    /// `queued` is the number of contenders if it is a lock.
    async fn scan_semaphore(
        &self,
        path: &str,
        queued: usize,
        limit: usize,
        caller: Option<&Caller>,
    ) -> Option<(Recipe, Scan, Scan)> {
        let curator_parent = path.strip_suffix("/locks").or(path.strip_suffix("/leases"));
        let own = (queued == 0).then_some(path);
        for base in [own, curator_parent].into_iter().flatten() {
            let base = base.trim_end_matches('/');
            if let Ok(leases) = self
                .scan(&format!("{base}/leases"), true, limit, caller)
                .await
                && leases.names().any(|name| name.contains("-lease-"))
            {
                let waiters = self
                    .scan(&format!("{base}/locks"), false, limit, caller)
                    .await;
                return Some((Recipe::Semaphore, leases, waiters.unwrap_or_default()));
            }
        }
        let base = path.strip_suffix(KAZOO_LOCK_SUFFIX).or(own)?;
        let leases = self
            .scan(base, true, limit, caller)
            .await
            .ok()
            .filter(|leases| leases.total > 0)?;
        Some(
            match self
                .scan(&format!("{base}{KAZOO_LOCK_SUFFIX}"), false, limit, caller)
                .await
            {
                Ok(waiters) => (Recipe::Semaphore, leases, waiters),
                Err(_) => (Recipe::Ephemerals, leases, Scan::default()),
            },
        )
    }

    async fn scan(
        &self,
        path: &str,
        is_by_creation: bool,
        limit: usize,
        caller: Option<&Caller>,
    ) -> Result<Scan, ErrorCode> {
        let mut scan = Scan {
            path: path.to_owned(),
            is_by_creation,
            ..Scan::default()
        };
        let mut rest = usize::MAX;
        while rest > 0 {
            rest = self.scan_batch(&mut scan, path, rest, limit, caller)?;
            tokio::task::yield_now().await;
        }
        Ok(scan)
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
            let claim =
                || may_read(child.acl()).then(|| Claim::from_stat(tree, &child.stat_persisted()));
            let position = if scan.is_by_creation {
                claim()
                    .filter(|claim| claim.owner.is_some())
                    .map(|claim| claim.czxid)
            } else {
                sequence_number(name)
            };
            if let Some(position) = position {
                scan.insert(position, name, claim(), limit);
            }
        }
        Ok(start)
    }
}

impl Scan {
    fn names(&self) -> impl Iterator<Item = &str> {
        self.first.keys().map(|(_, name)| name.as_str())
    }

    /// Returns how many of the first contenders hold the lock. Several can have the lowest number once
    /// the parent's counter is exhausted.
    fn lock_holder_count(&self) -> usize {
        let readers = self.names().take_while(|name| is_reader(name));
        let lowest = self.first.first_key_value().map(|((number, _), _)| *number);
        let keys = self.first.keys();
        let tied = keys.take_while(|(number, _)| Some(*number) == lowest);
        readers.count().max(tied.count())
    }

    /// Returns the parent, the name and the claim of each contender.
    fn entries(&self) -> impl Iterator<Item = (&str, &str, Option<Claim>)> {
        self.first
            .iter()
            .map(|((_, name), claim)| (self.path.as_str(), name.as_str(), *claim))
    }

    /// Curator's first waiter creates its lease at once, and keeps the internal lock until it is valid.
    fn ends_with_lease_of_waiter(&self, waiters: &Self) -> bool {
        match (self.first.last_key_value(), waiters.first.first_key_value()) {
            (Some((_, Some(lease))), Some((_, Some(lock)))) => {
                self.total > 1 && lease.owner == lock.owner && lock.czxid < lease.czxid
            }
            _ => false,
        }
    }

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
    // The random name of a kazoo lease may end in digits.
    let is_uuid = name.len() == 32 && name.bytes().all(|byte| byte.is_ascii_hexdigit());
    digits.parse().ok().filter(|_| is_number && !is_uuid)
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
            ("ffb9bb6c55f0439db082950123456789", None, false),
        ] {
            let found = (sequence_number(name), is_reader(name));
            assert_eq!(found, (sequence, reads), "{name}");
        }
    }

    #[test]
    fn contenders_that_share_the_lowest_number_all_hold_the_lock() {
        for (names, holders) in [
            ("a-lock-0000000001 b-lock-0000000002", 1),
            ("a-lock-2147483647 b-lock-2147483647", 2),
            ("c-lock-2147483646 a-lock-2147483647 b-lock-2147483647", 1),
            ("read-0000000001 read-0000000002 write-0000000003", 2),
        ] {
            let mut scan = Scan::default();
            for name in names.split(' ') {
                scan.insert(sequence_number(name).unwrap(), name, None, 10);
            }
            assert_eq!(scan.lock_holder_count(), holders, "{names}");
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
