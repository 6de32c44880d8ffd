//! Restores a server's data from a snapshot uploaded by an operator.
//!
//! Invariant: the existing data is untouched until [`ReplacementSnapshot::install`], and most of the work
//! happens before that. Source: `ZooKeeperServer.restoreFromSnapshot`; operations.md 4.4.

use std::path::Path;

use ox_proto::Zxid;
use ox_state::{Database, DatabaseState};
use ox_txnlog::{DataDirs, SnapshotDigest, SnapshotError, SnapshotFile};

use crate::image::{IncrementalSnapshot, SnapshotProgress};
use crate::load::{LoadError, read_snapshot};
use crate::settings::StoreSettings;

/// The number of znodes serialized per write.
const ZNODES_PER_CHUNK: usize = 10_000;

/// An error that occurred while preparing a snapshot to be restored.
#[derive(Debug, thiserror::Error)]
pub enum ReplacementError {
    /// The file is not a snapshot, or is corrupt.
    #[error(transparent)]
    Unusable(#[from] LoadError),
    /// The snapshot does not record its last zxid. This is the case for snapshots written before
    /// Apache ZooKeeper 3.6.
    #[error("the snapshot has no last processed zxid")]
    MissingZxid,
    /// The server's copy of the snapshot cannot be written.
    #[error("cannot write the snapshot: {0}")]
    Copy(#[source] SnapshotError),
}

/// A snapshot that is ready to install: loaded into memory and copied to a temporary file.
pub struct ReplacementSnapshot {
    database: Database,
    image: IncrementalSnapshot,
}

impl ReplacementSnapshot {
    /// Loads the snapshot at `path`, in any compression format, and writes a temporary copy.
    /// Replacements that exist at the same time must be read from different file names.
    pub fn read(
        dirs: &DataDirs,
        settings: &StoreSettings,
        path: &Path,
    ) -> Result<Self, ReplacementError> {
        let file = SnapshotFile::from_path(dirs, path).map_err(LoadError::Snapshot)?;
        let (state, tail) = read_snapshot(dirs, settings, &file)?;
        let digest = tail.digest.as_ref();
        let last = tail.last_zxid.or(digest.map(|digest| digest.zxid));
        let last = last.ok_or(ReplacementError::MissingZxid)?;
        let mut database = Database::new(state, settings.hash_seed);
        database.tree.set_last_zxid(last);
        // A new Apache ZooKeeper server writes a zero digest for zxid 0.
        let digest = digest
            .filter(|it| it.zxid > Zxid::ZERO && it.version == SnapshotDigest::CURRENT_VERSION);
        if digest.is_some_and(|digest| digest.digest != database.tree.digest()) {
            tracing::warn!(
                "the snapshot is fuzzy: it was taken during client writes, and includes only some \
                 of the changes up to zxid {last}"
            );
        }
        let mut image =
            IncrementalSnapshot::begin_restore(dirs, path, settings.compression, &database)
                .map_err(ReplacementError::Copy)?;
        loop {
            image
                .write_buffered_chunk()
                .map_err(ReplacementError::Copy)?;
            match image.serialize_next_chunk(&database, ZNODES_PER_CHUNK) {
                SnapshotProgress::More => {}
                SnapshotProgress::Complete => break,
                SnapshotProgress::Replaced => unreachable!("the database is not shared"),
            }
        }
        image
            .write_buffered_chunk()
            .map_err(ReplacementError::Copy)?;
        Ok(Self { database, image })
    }

    /// Returns the last zxid that the snapshot includes.
    pub fn last_zxid(&self) -> Zxid {
        self.database.tree.last_zxid()
    }

    /// Replaces all snapshots and logs with this snapshot, stored under `zxid` as if the restore
    /// were a single transaction.
    pub(crate) fn install(self, zxid: Zxid) -> Result<Box<DatabaseState>, SnapshotError> {
        let Self {
            mut database,
            image,
        } = self;
        image.install_as(zxid)?;
        database.tree.set_last_zxid(zxid);
        Ok(Box::new(database.into_state()))
    }
}

impl std::fmt::Debug for ReplacementSnapshot {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Replacement")
            .field(&self.last_zxid())
            .finish()
    }
}
