//! A reference-counted table of interned ACLs.
//!
//! Invariant: an ACL stays in the table while a znode uses it. Its number is not reused soon
//! afterwards, because a snapshot in progress may already refer to it. Source:
//! `org.apache.zookeeper.server.ReferenceCountedACLCache`.

use std::collections::BTreeMap;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use foldhash::SharedSeed;
use foldhash::fast::{FixedState, FoldHasher};
use hashbrown::{HashMap, HashTable};
use ox_proto::Acl;

use crate::acl::is_open_acl;
use crate::allocation::shrunk_capacity;

/// The ID of the open ACL (`world:anyone:cdrwa`), which is always present in the table.
pub(crate) const OPEN_ACL_NUMBER: u32 = 0;

/// The exclusive upper bound for ACL IDs, which leaves room for flag bits in the same `u32`.
const ACL_NUMBER_LIMIT: u32 = 1 << 30;

struct InternedAcl {
    list: Arc<[Acl]>,
    hash: u64,
    uses: usize,
}

pub(crate) struct AclTable {
    open: Arc<[Acl]>,
    entries: HashMap<u32, InternedAcl, FixedState>,
    numbers: HashTable<u32>,
    seed: SharedSeed,
    last: u32,
    /// The estimated memory of the entries.
    bytes: usize,
}

impl AclTable {
    pub(crate) fn new(hash_seed: u64) -> Self {
        Self {
            open: Arc::new([Acl::world(Acl::ALL)]),
            entries: HashMap::default(),
            numbers: HashTable::new(),
            seed: SharedSeed::from_u64(hash_seed),
            last: OPEN_ACL_NUMBER,
            bytes: 0,
        }
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.bytes
    }

    #[inline]
    pub(crate) fn get_acl(&self, number: u32) -> &Arc<[Acl]> {
        match number {
            OPEN_ACL_NUMBER => &self.open,
            _ => self.restricted_acl(number),
        }
    }

    fn restricted_acl(&self, number: u32) -> &Arc<[Acl]> {
        &self.entries[&number].list
    }

    /// Returns all ACLs except the open ACL, with their IDs, sorted by ID.
    pub(crate) fn sorted_acls(&self) -> Vec<(u32, &Arc<[Acl]>)> {
        let mut lists: Vec<_> = self
            .entries
            .iter()
            .map(|(number, entry)| (*number, &entry.list))
            .collect();
        lists.sort_unstable_by_key(|(number, _)| *number);
        lists
    }

    /// Returns the reference count of each ACL except the open ACL (`world:anyone:cdrwa`).
    pub(crate) fn reference_counts(&self) -> BTreeMap<u32, usize> {
        let entries = self.entries.iter();
        entries
            .map(|(&number, entry)| (number, entry.uses))
            .collect()
    }

    /// Interns the ACL `list`, increments its reference count and returns its ID.
    pub(crate) fn intern_acl(&mut self, list: &[Acl]) -> u32 {
        if is_open_acl(list) {
            return OPEN_ACL_NUMBER;
        }
        let hash = hash_acl(&self.seed, list);
        let entries = &mut self.entries;
        if let Some(number) = self
            .numbers
            .find(hash, |number| *entries[number].list == *list)
        {
            self.entries
                .get_mut(number)
                .expect("both maps hold the same numbers")
                .uses += 1;
            return *number;
        }
        let number = self.next_free_number();
        self.bytes += acl_memory_bytes(list);
        self.entries.insert(
            number,
            InternedAcl {
                list: list.into(),
                hash,
                uses: 1,
            },
        );
        let entries = &self.entries;
        self.numbers
            .insert_unique(hash, number, |number| entries[number].hash);
        number
    }

    /// Increments the reference count of an existing ACL.
    pub(crate) fn increment_ref_count(&mut self, number: u32) {
        if let Some(entry) = self.entries.get_mut(&number) {
            entry.uses += 1;
        }
    }

    /// Decrements an ACL's reference count, and removes the ACL when the count reaches zero.
    pub(crate) fn decrement_ref_count(&mut self, number: u32) {
        let Some(entry) = self.entries.get_mut(&number) else {
            return; // The open ACL is not reference-counted.
        };
        entry.uses -= 1;
        if entry.uses == 0 {
            let hash = entry.hash;
            self.bytes -= acl_memory_bytes(&entry.list);
            self.entries.remove(&number);
            let found = self.numbers.find_entry(hash, |other| *other == number);
            found.expect("both maps hold the same numbers").remove();
        }
    }

    /// Frees unused capacity.
    pub(crate) fn shrink(&mut self) {
        let capacity = shrunk_capacity(self.entries.len());
        self.entries.shrink_to(capacity);
        let entries = &self.entries;
        (self.numbers).shrink_to(capacity, |number| entries[number].hash);
    }

    /// Returns the exclusive upper bound of the positions that [`Self::acl_at`] accepts.
    pub(crate) fn position_count(&self) -> usize {
        self.numbers.num_buckets()
    }

    /// Returns the ACL at a position of the table, so that it can be replaced with a copy.
    pub(crate) fn acl_at(&mut self, position: usize) -> Option<&mut Arc<[Acl]>> {
        let number = self.numbers.get_bucket(position)?;
        Some(&mut self.entries.get_mut(number)?.list)
    }

    fn next_free_number(&mut self) -> u32 {
        assert!(
            self.entries.len() < ACL_NUMBER_LIMIT as usize / 2,
            "too many distinct ACLs"
        );
        loop {
            self.last = self.last % (ACL_NUMBER_LIMIT - 1) + 1;
            if !self.entries.contains_key(&self.last) {
                return self.last;
            }
        }
    }
}

/// Returns an estimate of the memory that the tree needs for a distinct ACL.
pub fn acl_memory_bytes(list: &[Acl]) -> usize {
    const TABLE_ENTRY_BYTES: usize = 80;
    const STRING_PADDING_BYTES: usize = 16;
    let entry_bytes =
        |acl: &Acl| size_of::<Acl>() + acl.id.scheme.len() + acl.id.id.len() + STRING_PADDING_BYTES;
    TABLE_ENTRY_BYTES + list.iter().map(entry_bytes).sum::<usize>()
}

fn hash_acl(seed: &SharedSeed, list: &[Acl]) -> u64 {
    let mut state = FoldHasher::with_seed(0, seed);
    for acl in list {
        acl.perms.hash(&mut state);
        acl.id.scheme.hash(&mut state);
        acl.id.id.hash(&mut state);
    }
    state.finish()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_acls_share_a_number_until_released() {
        let mut table = AclTable::new(1);
        let read = [Acl::world(Acl::READ)];
        assert_eq!(table.intern_acl(&[Acl::world(Acl::ALL)]), OPEN_ACL_NUMBER);
        let number = table.intern_acl(&read);
        assert_eq!(table.intern_acl(&read), number);
        assert_ne!(table.intern_acl(&[]), number);
        assert_eq!(**table.get_acl(number), read);
        table.decrement_ref_count(number);
        assert_eq!(table.sorted_acls().len(), 2);
        table.decrement_ref_count(number);
        assert_eq!(table.sorted_acls().len(), 1);
        table.decrement_ref_count(OPEN_ACL_NUMBER);
        assert_eq!(**table.get_acl(OPEN_ACL_NUMBER), [Acl::world(Acl::ALL)]);
    }

    #[test]
    fn number_is_not_reused_immediately() {
        let mut table = AclTable::new(1);
        let first = table.intern_acl(&[Acl::world(1)]);
        table.decrement_ref_count(first);
        assert_ne!(table.intern_acl(&[Acl::world(2)]), first);
    }
}
