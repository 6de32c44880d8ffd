//! The manifest that describes a backup.

use std::fmt;
use std::path::{Path, PathBuf};

use ox_command::files::ArchiveAwareFs;
use ox_proto::{OpCode, TxnHeader, TxnRecord, Zxid};
use ox_toolkit::filter;
use ox_toolkit::state::RebuiltState;
use ox_toolkit::time::{format_utc_time, parse_timestamp};
use ox_txnlog::{IoContext, IoFailure};
use serde::{Deserialize, Serialize};

/// The manifest's file name in the archive.
pub(super) const MANIFEST_FILE_NAME: &str = "oxkeeper-backup.json";

/// Maximum size of a manifest, in bytes.
const MAX_MANIFEST_BYTES: u64 = 1 << 20;

/// The current manifest format version.
const FORMAT_VERSION: u32 = 1;

/// Describes the contents of a backup. Zxids and digests are serialized as strings, as in the JSON
/// output of all other commands.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BackupManifest {
    format: u32,
    /// The time at which the backup started.
    pub made: String,
    /// The data directory or server that was backed up, as specified by the user.
    pub source: String,
    /// The zxid of the last transaction in the backup.
    zxid: String,
    /// Identifies the last transaction in the backup. `None` if that transaction was no longer in
    /// any log when the backup was taken.
    #[serde(skip_serializing_if = "Option::is_none")]
    last: Option<TxnIdentity>,
    /// The tree digest after the last transaction, if known.
    #[serde(skip_serializing_if = "Option::is_none")]
    digest: Option<String>,
    /// For an incremental backup, the last zxid of the previous backup.
    #[serde(skip_serializing_if = "Option::is_none")]
    after: Option<String>,
    /// The number of znodes in a full backup, or of transactions in an incremental one.
    pub count: u64,
    /// The highest epoch that the source has seen.
    pub epoch: u32,
    /// The ensemble members listed in `/zookeeper/config`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub members: Vec<String>,
    /// The digest mismatch in the source of a full backup. The backup has the digest of its own
    /// tree, so a replay cannot detect it.
    #[serde(skip_serializing_if = "Option::is_none")]
    source_mismatch: Option<String>,
}

/// The header fields that identify a transaction: time, session ID and cxid. They distinguish
/// transactions that have the same zxid but come from different histories.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TxnIdentity {
    pub time: String,
    session: String,
    cxid: i32,
}

impl From<&TxnHeader> for TxnIdentity {
    fn from(header: &TxnHeader) -> Self {
        Self {
            time: format_utc_time(header.time),
            session: header.client_id.to_string(),
            cxid: header.cxid,
        }
    }
}

/// The reason a file cannot be used as a backup.
#[derive(Debug, thiserror::Error)]
pub enum InvalidBackup {
    #[error(transparent)]
    Io(#[from] IoFailure),
    /// The archive is valid but was not written by Oxkeeper.
    #[error("{} is not an Oxkeeper backup: {why}", path.display())]
    Foreign { path: PathBuf, why: String },
}

impl BackupManifest {
    /// Creates the manifest of a full backup.
    pub(super) fn new_full(
        state: &RebuiltState,
        source: String,
        created_ms: i64,
        epoch: u32,
    ) -> Self {
        let tree = &state.tree;
        let members = tree.get_node("/zookeeper/config");
        let members = members.and_then(|node| Some(node.data()?.to_vec()));
        let members = String::from_utf8(members.unwrap_or_default()).unwrap_or_default();
        let members = members.lines().filter(|line| line.starts_with("server."));
        Self {
            format: FORMAT_VERSION,
            made: format_utc_time(created_ms),
            source,
            zxid: tree.last_zxid().to_string(),
            last: state.last.as_ref().map(TxnIdentity::from),
            digest: Some(format!("{:#x}", tree.digest())),
            after: None,
            count: tree.node_count() as u64,
            epoch,
            members: members.map(str::to_owned).collect(),
            source_mismatch: state.verify_digests().err().map(|error| error.to_string()),
        }
    }

    /// Creates the manifest of an empty incremental backup that continues from `base_manifest`.
    pub(super) fn new_incremental(base_manifest: &Self, source: String, created_ms: i64) -> Self {
        Self {
            made: format_utc_time(created_ms),
            source,
            after: Some(base_manifest.zxid.clone()),
            count: 0,
            source_mismatch: None,
            ..base_manifest.clone()
        }
    }

    /// Returns a warning if this backup, which is at `path`, was taken despite a digest mismatch.
    pub(crate) fn describe_source_mismatch(&self, path: &Path) -> Option<String> {
        Some(format!(
            "{} was taken despite a {}. Its data may be wrong, so prefer another backup",
            path.display(),
            self.source_mismatch.as_ref()?
        ))
    }

    /// Updates the manifest for an appended transaction.
    pub(super) fn record_transaction(&mut self, header: &TxnHeader, digest: Option<i64>) {
        self.zxid = header.zxid.to_string();
        self.last = Some(header.into());
        // A failed request leaves the digest unchanged.
        if digest.is_some() || header.op != OpCode::Error {
            self.digest = digest.map(|digest| format!("{digest:#x}"));
        }
        self.count += 1;
        self.epoch = self.epoch.max(header.zxid.epoch());
    }

    /// Reads the manifest from a backup.
    pub fn read(backup: &Path) -> Result<Self, InvalidBackup> {
        ox_command::files::list_archive_members(backup).io_context("read", backup)?;
        let foreign = |why: String| InvalidBackup::Foreign {
            path: backup.to_path_buf(),
            why,
        };
        let text = ArchiveAwareFs.read(&backup.join(MANIFEST_FILE_NAME), MAX_MANIFEST_BYTES);
        let text =
            text.map_err(|error| foreign(format!("cannot read {MANIFEST_FILE_NAME}: {error}")))?;
        let manifest: Self = serde_json::from_slice(&text)
            .map_err(|error| foreign(format!("cannot parse {MANIFEST_FILE_NAME}: {error}")))?;
        if manifest.format != FORMAT_VERSION {
            let text = format!(
                "unsupported format version {} (expected {FORMAT_VERSION})",
                manifest.format
            );
            return Err(foreign(text));
        }
        let zxids = [Some(&manifest.zxid), manifest.after.as_ref()];
        for text in zxids.into_iter().flatten() {
            filter::parse_zxid(text).map_err(&foreign)?;
        }
        Ok(manifest)
    }

    /// Returns the zxid of the last transaction.
    pub(crate) fn last_zxid(&self) -> Zxid {
        filter::parse_zxid(&self.zxid).unwrap_or_default()
    }

    /// Returns the last zxid of the previous backup, or `None` for a full backup.
    pub fn base_zxid(&self) -> Option<Zxid> {
        self.after
            .as_ref()
            .and_then(|text| filter::parse_zxid(text).ok())
    }

    /// Returns the tree digest after the last transaction, if known.
    pub(crate) fn tree_digest(&self) -> Option<i64> {
        let digits = self.digest.as_ref()?.strip_prefix("0x")?;
        Some(u64::from_str_radix(digits, 16).ok()?.cast_signed())
    }

    /// Returns the time of the last transaction in milliseconds since the Unix epoch, if known.
    pub(crate) fn last_txn_time_ms(&self) -> Option<i64> {
        parse_timestamp(&self.last.as_ref()?.time).ok()
    }

    /// Returns whether `record` is the backup's last transaction. Compares the zxid and, where
    /// available, the header fields and the digest.
    pub(crate) fn matches_last_txn(&self, record: &TxnRecord) -> bool {
        let header = &record.header;
        let last = self.last.as_ref();
        let digests = self.tree_digest().zip(record.digest.as_ref());
        header.zxid == self.last_zxid()
            && last.is_none_or(|last| *last == header.into())
            && digests.is_none_or(|(digest, stored)| digest == stored.tree_digest)
    }
}

impl fmt::Display for BackupManifest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.base_zxid() {
            None => write!(f, "the state at {}", self.zxid)?,
            Some(after) => write!(
                f,
                "{} after {after}, up to {}",
                ox_command::text::format_count(self.count, "transaction"),
                self.zxid
            )?,
        }
        match self.last_txn_time_ms() {
            Some(time) => write!(
                f,
                ", committed {}",
                ox_toolkit::time::format_local_time(time)
            ),
            None => Ok(()),
        }
    }
}
