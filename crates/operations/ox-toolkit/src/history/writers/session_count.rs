//! Counts distinct sessions in bounded memory, by keeping only their smallest hashes.

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};

use ox_proto::SessionId;

/// Fewer sessions are counted exactly. For more, the standard error is about 6%.
const MAX_HASHES: usize = 256;

/// The smallest hashes, in ascending order.
#[derive(Debug, Default)]
pub(super) struct SessionCount(Vec<u32>);

impl SessionCount {
    pub(super) fn insert(&mut self, session: SessionId) {
        let hash = BuildHasherDefault::<DefaultHasher>::default().hash_one(session.0);
        self.insert_hash((hash >> 32) as u32);
    }

    pub(super) fn merge(&mut self, other: &Self) {
        for hash in &other.0 {
            self.insert_hash(*hash);
        }
    }

    fn insert_hash(&mut self, hash: u32) {
        if let Err(at @ ..MAX_HASHES) = self.0.binary_search(&hash) {
            self.0.truncate(MAX_HASHES - 1);
            self.0.insert(at, hash);
        }
    }

    pub(super) fn is_exact(&self) -> bool {
        self.0.len() < MAX_HASHES
    }

    pub(super) fn get(&self) -> u64 {
        let count = self.0.len() as u64;
        // The hashes are uniform, so the density of the smallest is that of all.
        self.0.get(MAX_HASHES - 1).map_or(count, |largest| {
            count.max(((count - 1) << 32) / u64::from(*largest))
        })
    }
}
