//! Serializes the database for a learner that needs a snapshot (SNAP).
//!
//! Source: `ZKDatabase.serializeSnapshot`; quorum.md 4.3.

use std::fmt;

use ox_jute::Jute;
use ox_state::Database;
use ox_tree::image::SnapshotTreeWriter;

/// Incrementally serializes the snapshot that is sent to a learner (SNAP), followed by a signature
/// string.
///
/// The first chunk is a consistent view of the tree. A small tree fits entirely in this chunk.
/// Later chunks are fuzzy, and become consistent once the proposals that follow the snapshot are
/// applied.
pub struct SyncSnapshotEncoder {
    generation: u64,
    writer: SnapshotTreeWriter,
    has_more: bool,
}

impl SyncSnapshotEncoder {
    /// The signature string that follows the snapshot data in a SNAP synchronization.
    const SNAPSHOT_SIGNATURE: &str = "BenWasHere";

    /// The maximum number of znodes in the first snapshot chunk. It is limited because serializing
    /// this chunk blocks request processing.
    const FIRST_CHUNK_ZNODES: usize = 4096;

    /// The size limit of the first snapshot chunk, in bytes.
    const FIRST_CHUNK_BYTES: usize = 2 << 20;

    /// Starts serializing a snapshot of `database` and appends its first chunk to `out`.
    pub fn begin_snapshot(database: &Database, out: &mut Vec<u8>) -> Self {
        let sessions = database
            .sessions
            .iter()
            .map(|(&id, &timeout_ms)| (id, timeout_ms));
        let writer = SnapshotTreeWriter::begin(&database.tree, sessions, out);
        let mut image = Self {
            generation: database.generation,
            writer,
            has_more: true,
        };
        let mut left = Self::FIRST_CHUNK_ZNODES;
        while image.has_more && left > 0 && out.len() < Self::FIRST_CHUNK_BYTES {
            let znodes = left.min(Self::FIRST_CHUNK_ZNODES / 16);
            image.append_chunk(database, znodes, out);
            left -= znodes;
        }
        image
    }

    /// Returns whether more chunks remain.
    pub fn has_more_chunks(&self) -> bool {
        self.has_more
    }

    /// Serializes up to `max_znodes` more znodes to `out`. Returns false and does nothing if the
    /// database has been replaced since [`Self::begin_snapshot`].
    pub fn append_chunk(
        &mut self,
        database: &Database,
        max_znodes: usize,
        out: &mut Vec<u8>,
    ) -> bool {
        if database.generation != self.generation {
            return false;
        }
        self.has_more = self.writer.write_chunk(&database.tree, max_znodes, out);
        if !self.has_more {
            Self::SNAPSHOT_SIGNATURE.to_owned().encode(out);
        }
        true
    }
}

impl fmt::Debug for SyncSnapshotEncoder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StateImage")
            .field("goes_on", &self.has_more)
            .finish_non_exhaustive()
    }
}
