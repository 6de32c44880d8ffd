//! Writes the tree to a snapshot in chunks.
//!
//! The snapshot is fuzzy: the tree may change between chunks, and replaying the log makes it
//! consistent. The file is never written while the database is being read. Source:
//! `ZooKeeperServer.takeSnapshot`; storage.md 7.3.

use std::fs::File;
use std::path::Path;

use ox_proto::Zxid;
use ox_state::{Database, DatabaseState};
use ox_tree::image::SnapshotTreeWriter;
use ox_txnlog::{
    DataDirs, SnapshotCompression, SnapshotError, SnapshotFile, SnapshotWriter, SyncInterval,
};

use crate::settings::StoreSettings;

/// The result of serializing one chunk of the tree into a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SnapshotProgress {
    More,
    Complete,
    /// The database has been discarded, or replaced since the snapshot started.
    Replaced,
}

/// A snapshot that is being written.
pub struct IncrementalSnapshot {
    dirs: DataDirs,
    compression: SnapshotCompression,
    /// The last applied zxid when the snapshot started.
    zxid: Zxid,
    generation: u64,
    image: SnapshotTreeWriter,
    /// Serialized bytes that have not been written yet.
    bytes: Vec<u8>,
    /// The snapshot file writer, or `None` until the first chunk is written.
    file: Option<SnapshotWriter>,
    sync_interval: SyncInterval,
    /// The last applied zxid at the time when the most recent chunk was serialized.
    last: Zxid,
    digest: i64,
}

impl IncrementalSnapshot {
    /// Begins a snapshot of the database. This performs no I/O.
    pub fn begin(dirs: &DataDirs, compression: SnapshotCompression, database: &Database) -> Self {
        let mut bytes = Vec::new();
        let sessions = database
            .sessions
            .iter()
            .map(|(id, timeout_ms)| (*id, *timeout_ms));
        let zxid = database.tree.last_applied_zxid();

        Self {
            dirs: dirs.clone(),
            compression,
            zxid,
            generation: database.generation,
            image: SnapshotTreeWriter::begin(&database.tree, sessions, &mut bytes),
            bytes,
            file: None,
            sync_interval: SyncInterval::default(),
            last: zxid,
            digest: database.tree.digest(),
        }
    }

    /// Begins a copy of a snapshot that is being restored, and creates its temporary file.
    pub(crate) fn begin_restore(
        dirs: &DataDirs,
        source: &Path,
        compression: SnapshotCompression,
        database: &Database,
    ) -> Result<Self, SnapshotError> {
        let mut image = Self::begin(dirs, compression, database);
        image.file = Some(SnapshotWriter::create_for_restore(
            dirs,
            source,
            image.zxid,
            compression,
        )?);
        Ok(image)
    }

    /// Returns the last applied zxid when the snapshot started.
    pub fn start_zxid(&self) -> Zxid {
        self.zxid
    }

    /// Serializes up to `max_znodes` more znodes into the buffer.
    pub fn serialize_next_chunk(
        &mut self,
        database: &Database,
        max_znodes: usize,
    ) -> SnapshotProgress {
        if database.generation != self.generation || database.is_discarded() {
            return SnapshotProgress::Replaced;
        }
        let more = self
            .image
            .write_chunk(&database.tree, max_znodes, &mut self.bytes);
        (self.last, self.digest) = (database.tree.last_applied_zxid(), database.tree.digest());
        if more {
            SnapshotProgress::More
        } else {
            SnapshotProgress::Complete
        }
    }

    pub fn write_buffered_chunk(&mut self) -> Result<(), SnapshotError> {
        let file = match &mut self.file {
            Some(file) => file,
            None => {
                let file = SnapshotWriter::create(&self.dirs, self.zxid, self.compression)?;
                self.file.insert(file)
            }
        };
        file.set_sync_interval(self.sync_interval);
        file.write(&self.bytes)?;
        self.bytes.clear();
        Ok(())
    }

    /// Sets how often the following chunks are synced.
    pub fn set_sync_interval(&mut self, interval: SyncInterval) {
        self.sync_interval = interval;
    }

    /// Completes the snapshot. When this returns, the file is durable and has its final name.
    pub fn finish(self) -> Result<SnapshotFile, SnapshotError> {
        self.flush_and_finish_with(SnapshotWriter::finish)
    }

    /// Completes the snapshot and opens it for reading, without adding it to the directory.
    pub fn finish_unlinked(self) -> Result<File, SnapshotError> {
        self.flush_and_finish_with(SnapshotWriter::finish_unlinked)
    }

    /// Completes the snapshot and deletes all other snapshots and logs. The caller must have
    /// exclusive access to the directories.
    pub fn install(self) -> Result<SnapshotFile, SnapshotError> {
        // A leader's snapshot may be fuzzy, so its digest must not be associated with its zxid.
        self.flush_and_finish_with(|file, _, _, last| file.install(Zxid::ZERO, 0, last))
    }

    /// Like [`Self::install`], but names the snapshot after `zxid`.
    pub(crate) fn install_as(mut self, zxid: Zxid) -> Result<SnapshotFile, SnapshotError> {
        self.last = zxid;
        self.flush_and_finish_with(|mut file, digest_zxid, digest, last| {
            file.set_file_name_zxid(zxid);
            file.install(digest_zxid, digest, last)
        })
    }

    fn flush_and_finish_with<T>(
        mut self,
        finalize: impl FnOnce(SnapshotWriter, Zxid, i64, Zxid) -> Result<T, SnapshotError>,
    ) -> Result<T, SnapshotError> {
        self.write_buffered_chunk()?;
        let file = self.file.expect("the first chunk has been written");
        finalize(file, self.last, self.digest, self.last)
    }
}

/// Writes a snapshot of `state`, which must not be in use by a running server, and returns the
/// state to the caller.
pub(crate) fn write_snapshot(
    dirs: &DataDirs,
    settings: &StoreSettings,
    state: DatabaseState,
) -> Result<DatabaseState, SnapshotError> {
    let database = Database::new(state, settings.hash_seed);
    let mut image = IncrementalSnapshot::begin(dirs, settings.compression, &database);
    while image.serialize_next_chunk(&database, 10_000) == SnapshotProgress::More {
        image.write_buffered_chunk()?;
    }
    image.finish()?;
    Ok(database.into_state())
}
