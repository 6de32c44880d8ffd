//! Finds the pending changes below a path, which the hash index cannot do.
//!
//! Only a new quota needs this, so the set is filled on demand. Invariant: it has the path of every
//! pending record below `next_number`, and may have others.

use std::collections::BTreeSet;
use std::ops::Bound::{Excluded, Included};

use super::records::ChangeRecords;

#[derive(Debug, Default)]
pub(super) struct SortedPaths {
    paths: BTreeSet<Box<str>>,
    /// The number of the first record that has not been added.
    next_number: usize,
}

impl SortedPaths {
    /// Iterates over the changed paths at or below `root`, and possibly some unchanged ones.
    pub(super) fn subtree<'a>(
        &'a mut self,
        records: &ChangeRecords,
        root: &str,
    ) -> impl Iterator<Item = &'a str> + use<'a> {
        let end = records.next_number();
        for number in self.next_number.max(end - records.pending_count())..end {
            self.paths.insert(records.path(records.get(number)).into());
        }
        self.next_number = end;
        // The character after the slash is the digit zero.
        let (first, last) = (format!("{root}/"), format!("{root}0"));
        let below = self
            .paths
            .range::<str, _>((Included(&*first), Excluded(&*last)));
        self.paths
            .get(root)
            .into_iter()
            .chain(below)
            .map(AsRef::as_ref)
    }

    /// Notes that the records from `number` on are discarded, so that their numbers will be reused.
    pub(super) fn roll_back(&mut self, number: usize) {
        self.next_number = self.next_number.min(number);
    }

    /// Empties the set if most of its paths are no longer pending.
    #[inline]
    pub(super) fn clear_if_stale(&mut self, records: &ChangeRecords) {
        if !self.paths.is_empty() && 2 * records.pending_count() < self.paths.len() {
            *self = Self::default();
        }
    }
}
