//! Answers getData and getChildren with a reference to a [`SharedCopy`], if the value or
//! the child list is large.
//!
//! Invariant: only the data or the names are shared. The caller checks the ACL, sets the watch, and
//! writes the zxid and the stat for each request, under the lock with which the copy is looked up.

use std::sync::Arc;

use ox_proto::path::ZOOKEEPER_PATH;
use ox_state::{Database, SharedCopy};
use ox_tree::NodeRef;

use crate::reads::encoding::{write_buffer, write_children, write_length};

/// The size of the length that precedes a frame, a name or a list.
const LENGTH_BYTES: usize = 4;

/// A part of a response that is sent from a shared copy. The frame's length prefix includes it.
#[derive(Clone, Debug)]
pub struct Splice {
    /// The position in the output buffer before which the copy is sent.
    pub offset: usize,
    /// The bytes to send.
    pub copy: Arc<SharedCopy>,
}

impl Splice {
    /// Copies the bytes of `splices` into their output buffer, for a driver without vectored writes.
    pub fn insert_all(splices: &[Self], out: &mut Vec<u8>) {
        for Self { offset, copy } in splices.iter().rev() {
            out.splice(offset..offset, copy.bytes().iter().copied());
        }
    }

    /// Adds the copy to the length prefix of the last frame in `out`, which begins at `frame_start`.
    pub(crate) fn extend_frame(&self, out: &mut [u8], frame_start: usize) {
        let length = out.len() - frame_start - LENGTH_BYTES + self.copy.bytes().len();
        let length = i32::try_from(length).expect("data and children fit a jute int");
        out[frame_start..][..LENGTH_BYTES].copy_from_slice(&length.to_be_bytes());
    }
}

/// What has happened to a large read. Unless it is spliced, it has set no watch, and its output must be
/// discarded.
#[derive(Debug)]
pub(crate) enum SharingOutcome {
    Spliced(Splice),
    NoRoom,
    NoTurn,
    /// The names must be collected in steps.
    LargeListing,
}

/// The conditions under which one batch of reads shares copies.
#[derive(Debug)]
pub(crate) struct Sharing {
    /// The size of the largest copy for which there is memory.
    pub(crate) max_new_bytes: usize,
    /// The size above which the connection must first wait for its turn.
    pub(crate) max_bytes_without_turn: usize,
    /// The number of children above which the names must be collected in steps.
    pub(crate) max_children: usize,
    /// The total size of the copies that have been made.
    pub(crate) copied_bytes: usize,
    /// The outcome of the last read, or `None` if its response is complete without a copy.
    pub(crate) outcome: Option<SharingOutcome>,
}

/// Returns whether the versions of the znode at `path` identify its contents.
pub(crate) fn is_shareable(path: &str) -> bool {
    !(path.strip_prefix(ZOOKEEPER_PATH))
        .is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

impl Sharing {
    /// Returns conditions under which no read is deferred.
    #[inline]
    pub(crate) fn without_waits() -> Self {
        Self {
            max_new_bytes: usize::MAX,
            max_bytes_without_turn: usize::MAX,
            max_children: usize::MAX,
            copied_bytes: 0,
            outcome: None,
        }
    }

    /// Writes or splices a znode's data. Returns false if the read must be repeated later.
    #[inline]
    pub(crate) fn write_data(
        &mut self,
        database: &Database,
        (path, node): (&str, &NodeRef<'_>),
        out: &mut Vec<u8>,
    ) -> bool {
        match node.data() {
            Some(data) if database.steps.shared_bytes <= data.len() && is_shareable(path) => {
                let outcome = self.share_data(database, node, data, out);
                self.finish(Some(outcome))
            }
            data => {
                write_buffer(data, out);
                true
            }
        }
    }

    /// Like [`Self::write_data`], for the names of the children.
    #[inline]
    pub(crate) fn write_children(
        &mut self,
        database: &Database,
        (path, node): (&str, &NodeRef<'_>),
        out: &mut Vec<u8>,
    ) -> bool {
        let (steps, count) = (&database.steps, node.child_count());
        let max_bytes = LENGTH_BYTES * count + node.descendant_name_bytes();
        if steps.shared_bytes <= max_bytes && is_shareable(path) {
            let outcome = self.share_children(database, node, max_bytes, out);
            self.finish(outcome)
        } else if count > self.max_children {
            self.finish(Some(SharingOutcome::LargeListing))
        } else {
            write_children(node, out);
            true
        }
    }

    fn finish(&mut self, outcome: Option<SharingOutcome>) -> bool {
        self.outcome = outcome;
        matches!(self.outcome, None | Some(SharingOutcome::Spliced(_)))
    }

    #[inline(never)]
    fn share_data(
        &mut self,
        database: &Database,
        node: &NodeRef<'_>,
        data: &[u8],
        out: &mut Vec<u8>,
    ) -> SharingOutcome {
        write_length(data.len(), out);
        let version = node.data_version();
        if let Some(copy) = database.copies.find(version) {
            return self.join(copy, out);
        }
        if let Some(outcome) = self.defer(data.len(), self.max_new_bytes) {
            return outcome;
        }
        self.copied_bytes += data.len();
        splice(database.copies.insert(version, data.to_vec()), out)
    }

    /// `max_bytes` is an upper bound, so the names may turn out to be too few for a copy.
    #[inline(never)]
    fn share_children(
        &mut self,
        database: &Database,
        node: &NodeRef<'_>,
        max_bytes: usize,
        out: &mut Vec<u8>,
    ) -> Option<SharingOutcome> {
        let version = node.children_version();
        if let Some(copy) = database.copies.find(version) {
            write_length(node.child_count(), out);
            return Some(self.join(copy, out));
        }
        if node.child_count() > self.max_children {
            return Some(SharingOutcome::LargeListing);
        }
        if self.max_new_bytes < max_bytes && names_exceed(node, self.max_new_bytes) {
            return Some(SharingOutcome::NoRoom);
        }
        let start = out.len() + LENGTH_BYTES;
        write_children(node, out);
        if out.len() - start < database.steps.shared_bytes {
            return None;
        }
        let names = out.split_off(start);
        out.shrink_to_fit();
        self.copied_bytes += names.len();
        Some(splice(database.copies.insert(version, names), out))
    }

    fn join(&self, copy: Arc<SharedCopy>, out: &[u8]) -> SharingOutcome {
        self.defer(copy.bytes().len(), usize::MAX)
            .unwrap_or_else(|| splice(copy, out))
    }

    fn defer(&self, bytes: usize, max_bytes: usize) -> Option<SharingOutcome> {
        if max_bytes < bytes {
            Some(SharingOutcome::NoRoom)
        } else {
            (self.max_bytes_without_turn < bytes).then_some(SharingOutcome::NoTurn)
        }
    }
}

fn splice(copy: Arc<SharedCopy>, out: &[u8]) -> SharingOutcome {
    let offset = out.len();
    SharingOutcome::Spliced(Splice { offset, copy })
}

/// Returns whether the encoded child names take more than `limit` bytes.
fn names_exceed(node: &NodeRef<'_>, limit: usize) -> bool {
    let mut bytes = 0;
    node.children_as_bytes().any(|name| {
        bytes += LENGTH_BYTES + name.len();
        limit < bytes
    })
}
