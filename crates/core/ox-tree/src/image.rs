//! Incrementally reads and writes a tree image: the sessions, ACLs and znodes between a snapshot's
//! header and its first checksum.
//!
//! Invariant: an image may be fuzzy, meaning that transactions were applied while it was written.
//! It includes every znode that existed throughout, and replaying all later transactions makes the
//! tree consistent. This module does no I/O. Source:
//! `org.apache.zookeeper.server.util.SerializeUtils`, `DataTree.serialize`; storage.md 6.2 and 7.
//!
//! Layout: an int session count, then a long ID and an int timeout per session; an int ACL count,
//! then a long number and a vector per ACL; for each znode, parents first, a ustring path (empty
//! for the root), a buffer, a long ACL number (-1 for the open ACL) and a StatPersisted; and the
//! ustring `/` as a terminator.

mod loader;
mod writer;

pub use loader::{FeedResult, SnapshotDecodeError, SnapshotTreeLoader};
pub use writer::SnapshotTreeWriter;

#[cfg(test)]
mod tests;
