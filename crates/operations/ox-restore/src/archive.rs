//! Backups: a single file from which servers can start.
//!
//! A backup is a plain tar archive of a data directory's `version-2`. A full backup holds one
//! snapshot that is consistent at its zxid, so a server needs nothing else. An incremental backup
//! holds a log of the transactions since an earlier backup. `tar -x` can restore both, and every
//! tool that reads a data directory reads them in place ([`ox_command::files`]). `oxkeeper-backup.json`
//! is the manifest, and `oxkeeper-backup.sha256` has the checksums in the format of `sha256sum -c`.
//!
//! Invariant: a backup gets its final name only when it is complete and durable.

mod chain;
mod destination;
mod directory;
mod manifest;
mod series;
mod spool;
#[cfg(test)]
mod tests;
mod verify;
mod writer;

pub use chain::{BrokenChain, check_chain};
pub use destination::BackupDestination;
pub(crate) use directory::OnWarnings;
pub use directory::{BackupError, BackupOutcome, BackupSource};
pub use manifest::{BackupManifest, InvalidBackup, TxnIdentity};
pub use series::{BackupSeries, NewestBackup, RetentionEvent, SeriesError};
pub use spool::SpoolFile;
pub use verify::{
    BackupChainVerifier, RestorableRange, VerifiedBackup, check_backup, verify_checksums,
};
pub use writer::{BackupArchiveWriter, IncrementalBackupWriter};
