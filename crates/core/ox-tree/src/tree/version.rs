//! Identifies the state of a znode's data or child list, so that readers can share a copy of it.
//!
//! Invariant: between the transactions of one tree, equal versions mean equal contents. This does not
//! hold for the znodes under `/zookeeper`, which also change without a transaction of their own.

use super::NodeRef;

/// One state of one znode's data or child names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ContentVersion {
    /// An ID can be reused, but not without a new last change.
    id: u32,
    last_change: i64,
    /// The number of children, or `None` for the data. Once a parent's sequence counter is exhausted,
    /// creating a child changes only this.
    child_count: Option<usize>,
}

impl NodeRef<'_> {
    /// Returns the version of [`Self::data`].
    pub fn data_version(&self) -> ContentVersion {
        self.content_version(self.stat_persisted().mzxid, None)
    }

    /// Returns the version of [`Self::child_names`], including their order.
    pub fn children_version(&self) -> ContentVersion {
        self.content_version(self.stat_persisted().pzxid, Some(self.child_count()))
    }

    /// Returns the total length of the names of all descendants, in constant time.
    #[inline]
    pub fn descendant_name_bytes(&self) -> usize {
        let directory = self.tree.directory_for_znode(self.znode);
        directory.map_or(0, |directory| {
            directory.descendant_bytes - directory.descendant_data_bytes
        })
    }

    fn content_version(&self, last_change: i64, child_count: Option<usize>) -> ContentVersion {
        ContentVersion {
            id: self.id,
            // A restored stat can be ahead of the tree, and a deletion then leaves its pzxid unchanged.
            last_change: last_change.min(self.tree.last_zxid().0),
            child_count,
        }
    }
}
