//! Maps the hash of a full path to a znode ID.
//!
//! Shards are resized independently and store each hash next to its ID, so no insert rehashes the
//! entire index, and neither resizing nor a failed lookup reads a znode. A server must use a random
//! seed, because clients choose the paths and could otherwise force collisions.
//!
//! Invariant: there is no free slot between an entry's home slot and the entry, and every shard has
//! a free slot. Decision 0003 explains why hashbrown is not used.

use std::hash::Hasher;

use foldhash::SharedSeed;
use foldhash::quality::FoldHasher;

use crate::prefetch::prefetch;
use crate::slab::ROOT_ID;

/// The number of shards in the path index. The low bits of a hash select the shard, and the high
/// bits select the slot at which probing starts.
const SHARD_COUNT: usize = 256;

/// The size in slots below which a shard doubles when it grows. Doubling a small shard costs little
/// memory, and the lower load factor makes lookups faster.
const SHARD_DOUBLING_THRESHOLD_SLOTS: usize = 1024;

pub(crate) struct PathIndex {
    shards: Box<[IndexShard; SHARD_COUNT]>,
    seed: u64,
    shared_seed: SharedSeed,
}

/// An open-addressing hash table with linear probing. Its length need not be a power of two.
struct IndexShard {
    slots: Box<[IndexEntry]>,
    used: usize,
}

/// A znode's path hash and ID.
#[derive(Clone, Copy)]
struct IndexEntry {
    hash: u32,
    id: u32,
}

impl IndexEntry {
    /// The entry that marks a free slot. It can use the root's ID as a sentinel because the root is
    /// never indexed.
    const EMPTY_SLOT: Self = Self {
        hash: 0,
        id: ROOT_ID,
    };

    fn is_free(self) -> bool {
        self.id == ROOT_ID
    }
}

impl PathIndex {
    pub(crate) fn new(seed: u64) -> Self {
        Self {
            shards: Box::new(std::array::from_fn(|_| IndexShard::new(2))),
            seed,
            shared_seed: SharedSeed::from_u64(seed),
        }
    }

    #[inline]
    pub(crate) fn hash_path(&self, path: &[u8]) -> u32 {
        let mut hasher = FoldHasher::with_seed(self.seed, &self.shared_seed);
        hasher.write(path);
        let [a, b, c, d, ..] = hasher.finish().to_le_bytes();
        u32::from_le_bytes([a, b, c, d])
    }

    /// Returns the znode ID that is stored under `hash` and satisfies `is_match`.
    #[inline]
    pub(crate) fn find_node_id(&self, hash: u32, is_match: impl FnMut(u32) -> bool) -> Option<u32> {
        let shard = &self.shards[hash as usize % SHARD_COUNT];
        shard
            .find_slot(hash, is_match)
            .ok()
            .map(|at| shard.slots[at].id)
    }

    /// Prefetches the first slot that a lookup of `hash` will probe.
    #[inline]
    pub(crate) fn prefetch_slot(&self, hash: u32) {
        let shard = &self.shards[hash as usize % SHARD_COUNT];
        prefetch(&raw const shard.slots[shard.home_slot(hash)]);
    }

    /// Adds an ID that is not in the index yet.
    pub(crate) fn insert(&mut self, hash: u32, id: u32) {
        let shard = &mut self.shards[hash as usize % SHARD_COUNT];
        match shard.slots.len() {
            length @ ..SHARD_DOUBLING_THRESHOLD_SLOTS if length <= shard.used * 2 => {
                shard.resize(length * 2)
            }
            length if length * 4 <= shard.used * 5 => shard.resize(length + length / 4),
            _ => {}
        }
        shard.insert_entry(IndexEntry { hash, id });
    }

    /// Reserves capacity for `count` entries in total.
    pub(crate) fn reserve(&mut self, count: usize) {
        let length = count / SHARD_COUNT * 3 / 2;
        for shard in self
            .shards
            .iter_mut()
            .filter(|shard| shard.slots.len() < length)
        {
            shard.resize(length);
        }
    }

    /// Shrinks a shard that is much larger than its entries need. Returns the number of slots that it
    /// has examined, or `None` if there is no such shard.
    pub(crate) fn shrink_shard(&mut self, number: usize) -> Option<usize> {
        let shard = self.shards.get_mut(number)?;
        let small = (shard.used * 3).clamp(2, SHARD_DOUBLING_THRESHOLD_SLOTS);
        let (length, needed) = (shard.slots.len(), small.max(shard.used * 3 / 2));
        if length <= needed + needed / 3 {
            return Some(0);
        }
        shard.resize(needed);
        Some(length)
    }

    pub(crate) fn remove(&mut self, hash: u32, id: u32) {
        let shard = &mut self.shards[hash as usize % SHARD_COUNT];
        let found = shard.find_slot(hash, |other| other == id);
        shard.remove_at_slot(found.expect("every znode but the root is in the index"));
    }
}

impl IndexShard {
    fn new(length: usize) -> Self {
        let slots = vec![IndexEntry::EMPTY_SLOT; length].into();
        Self { slots, used: 0 }
    }

    /// Returns the slot at which probing for a hash starts. The slot index increases with the hash,
    /// so a resize accesses both the old and the new table sequentially.
    #[inline]
    fn home_slot(&self, hash: u32) -> usize {
        ((u64::from(hash) * self.slots.len() as u64) >> 32) as usize
    }

    #[inline]
    fn next_slot(&self, slot: usize) -> usize {
        if slot + 1 == self.slots.len() {
            0
        } else {
            slot + 1
        }
    }

    /// Returns the entry's slot, or the free slot at which the probe ended.
    #[inline]
    fn find_slot(&self, hash: u32, mut is_match: impl FnMut(u32) -> bool) -> Result<usize, usize> {
        let mut at = self.home_slot(hash);
        loop {
            match self.slots[at] {
                entry if entry.is_free() => return Err(at),
                entry if entry.hash == hash && is_match(entry.id) => return Ok(at),
                _ => at = self.next_slot(at),
            }
        }
    }

    fn insert_entry(&mut self, entry: IndexEntry) {
        let (Ok(at) | Err(at)) = self.find_slot(entry.hash, |_| false);
        self.slots[at] = entry;
        self.used += 1;
    }

    fn resize(&mut self, length: usize) {
        let old = std::mem::replace(self, Self::new(length));
        for entry in old.slots.iter().filter(|entry| !entry.is_free()) {
            self.insert_entry(*entry);
        }
    }

    /// Removes an entry with backward-shift deletion.
    fn remove_at_slot(&mut self, mut vacant_slot: usize) {
        let mut at = self.next_slot(vacant_slot);
        while !self.slots[at].is_free() {
            let home = self.home_slot(self.slots[at].hash);
            // A probe distance that wraps around compares as the largest, as intended.
            if at.wrapping_sub(vacant_slot) <= at.wrapping_sub(home) {
                self.slots[vacant_slot] = self.slots[at];
                vacant_slot = at;
            }
            at = self.next_slot(at);
        }
        self.slots[vacant_slot] = IndexEntry::EMPTY_SLOT;
        self.used -= 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks that an index entry can be found until it is removed, while its shard shrinks. All
    /// entries are placed in one shard, with hashes that are uniformly distributed, clustered at the
    /// end of the shard, or mostly equal.
    #[test]
    fn entry_is_found_until_removed() {
        for mask in [0xffff_ff00, 0x0fff_ff00, 0xf000_0000] {
            let mut index = PathIndex::new(1);
            let hash = |id: u32| (id.wrapping_mul(0x9e37_79b9) & mask).wrapping_sub(1 << 27);
            let ids = 1..=1500;
            ids.clone().for_each(|id| index.insert(hash(id), id));
            for gone in 0..5 {
                for id in ids.clone().filter(|id| id % 5 == gone) {
                    index.remove(hash(id), id);
                }
                index.shrink_shard(0);
                assert!(index.shards[0].slots.len() <= (index.shards[0].used * 4).max(2));
                for id in ids.clone() {
                    let found = index.find_node_id(hash(id), |other| other == id);
                    assert_eq!(found, (gone < id % 5).then_some(id), "{mask:x}");
                }
            }
        }
    }

    #[test]
    fn seed_changes_the_hash() {
        assert_ne!(
            PathIndex::new(1).hash_path(b"/a"),
            PathIndex::new(2).hash_path(b"/a")
        );
    }
}
