//! Writes a backup archive.
//!
//! A tar header contains the member's length, which is unknown until the tree has been written, so
//! the header is rewritten when the member is complete. Memory use is one snapshot chunk or one
//! record.

use ox_command::layout::VERSION_DIR_NAME;
use ox_proto::TxnRecord;
use ox_toolkit::logs::push_log_header;
use ox_toolkit::state::RebuiltState;
use ox_txnlog::{
    IoFailure, SnapshotCompression, SnapshotFrame, log_name, push_entry, snapshot_name,
};
use sha2::{Digest, Sha256};
use tar::Header;

use super::destination::{ArchiveFile, BackupDestination};
use super::manifest::{self, BackupManifest};
use crate::identity::build_metadata_files;

/// The name of the archive member that lists the checksums of all other members, in `sha256sum`
/// format.
pub(super) const CHECKSUMS_FILE_NAME: &str = "oxkeeper-backup.sha256";

/// The tar block size.
const TAR_BLOCK_BYTES: usize = 512;

/// A backup archive that is being written. If it is dropped before it is finished, the partial file
/// is removed.
pub struct BackupArchiveWriter {
    file: ArchiveFile,
    /// Bytes written so far.
    length: u64,
    sums: String,
    /// The time at which the backup started, in milliseconds since the Unix epoch.
    made: i64,
}

/// A file that is being written into the backup's tar archive.
struct PendingArchiveMember {
    name: String,
    /// The byte offset of the member's tar header in the archive.
    header: u64,
    sum: Sha256,
}

impl BackupArchiveWriter {
    /// Starts a backup. `now_ms` is in milliseconds since the Unix epoch.
    pub fn create(destination: BackupDestination<'_>, now_ms: i64) -> Result<Self, IoFailure> {
        Ok(Self {
            file: ArchiveFile::create(destination)?,
            length: 0,
            sums: String::new(),
            made: now_ms,
        })
    }

    /// Writes a full backup. `source` is the data directory or server address as given by the user,
    /// and `epoch` is the highest epoch that the source has seen.
    pub(crate) fn write_full_backup(
        mut self,
        state: &RebuiltState,
        source: String,
        epoch: u32,
    ) -> Result<BackupManifest, IoFailure> {
        let (zxid, digest) = (state.tree.last_zxid(), state.tree.digest());
        let mut part = self.begin_member(format!(
            "{VERSION_DIR_NAME}/{}",
            snapshot_name(zxid, SnapshotCompression::None)
        ))?;
        let mut bytes = Vec::new();
        let mut frame = SnapshotFrame::write_header(&mut bytes);
        self.append_to_member(&mut part, &bytes)?;
        state.serialize_snapshot(&mut |bytes| {
            frame.update_checksum(bytes);
            self.append_to_member(&mut part, bytes)
        })?;
        bytes.clear();
        frame.write_trailer(zxid, digest, zxid, &mut bytes);
        self.append_to_member(&mut part, &bytes)?;
        self.finish_member(part)?;
        let manifest = BackupManifest::new_full(state, source, self.made, epoch);
        self.finish_archive(manifest)
    }

    /// Starts an incremental backup that continues from the backup described by `base_manifest`.
    pub(crate) fn start_incremental_backup(
        self,
        base_manifest: &BackupManifest,
        source: String,
    ) -> IncrementalBackupWriter {
        IncrementalBackupWriter {
            manifest: BackupManifest::new_incremental(base_manifest, source, self.made),
            backup: self,
            part: None,
            entry: Vec::new(),
        }
    }

    fn begin_member(&mut self, name: String) -> Result<PendingArchiveMember, IoFailure> {
        let header = self.length;
        self.write(&[0; TAR_BLOCK_BYTES])?;
        Ok(PendingArchiveMember {
            name,
            header,
            sum: Sha256::new(),
        })
    }

    fn append_to_member(
        &mut self,
        member: &mut PendingArchiveMember,
        bytes: &[u8],
    ) -> Result<(), IoFailure> {
        member.sum.update(bytes);
        self.write(bytes)
    }

    fn finish_member(&mut self, member: PendingArchiveMember) -> Result<(), IoFailure> {
        let PendingArchiveMember { name, header, sum } = member;
        let length = self.length - header - TAR_BLOCK_BYTES as u64;
        let padding = usize::try_from(length.next_multiple_of(TAR_BLOCK_BYTES as u64) - length);
        self.write(&[0; TAR_BLOCK_BYTES][..padding.unwrap_or_default()])?;
        self.file
            .overwrite_at(&self.tar_header(&name, length), header)?;
        let sum = encode_hex(&sum.finalize());
        self.sums.push_str(&format!("{sum}  {name}\n"));
        Ok(())
    }

    fn tar_header(&self, name: &str, length: u64) -> [u8; TAR_BLOCK_BYTES] {
        let mut header = Header::new_gnu();
        header
            .set_path(name)
            .expect("member names fit in a tar header");
        header.set_size(length);
        // A backup exposes all of the ensemble's data, regardless of ACLs.
        header.set_mode(0o600);
        header.set_uid(0);
        header.set_gid(0);
        header.set_mtime(u64::try_from(self.made / 1000).unwrap_or_default());
        header.set_cksum();
        *header.as_bytes()
    }

    fn write(&mut self, bytes: &[u8]) -> Result<(), IoFailure> {
        self.file.append(bytes, self.length)?;
        self.length += bytes.len() as u64;
        Ok(())
    }

    fn add_text_file(&mut self, name: String, text: &str) -> Result<(), IoFailure> {
        let mut part = self.begin_member(name)?;
        self.append_to_member(&mut part, text.as_bytes())?;
        self.finish_member(part)
    }

    fn finish_archive(mut self, manifest: BackupManifest) -> Result<BackupManifest, IoFailure> {
        let digest = manifest.tree_digest().unwrap_or_default();
        for (name, text) in build_metadata_files(manifest.last_zxid(), digest, manifest.epoch) {
            self.add_text_file(format!("{VERSION_DIR_NAME}/{name}"), &text)?;
        }
        let text = serde_json::to_string_pretty(&manifest)
            .expect("a manifest contains only strings and numbers");
        self.add_text_file(manifest::MANIFEST_FILE_NAME.into(), &(text + "\n"))?;
        let sums = std::mem::take(&mut self.sums);
        self.add_text_file(CHECKSUMS_FILE_NAME.into(), &sums)?;
        // An archive ends with two empty blocks.
        self.write(&[0; 2 * TAR_BLOCK_BYTES])?;
        self.file.finish()?;
        Ok(manifest)
    }
}

/// Formats bytes as lowercase hexadecimal, like `sha256sum`.
pub(super) fn encode_hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// An incremental backup being written.
pub struct IncrementalBackupWriter {
    backup: BackupArchiveWriter,
    manifest: BackupManifest,
    /// The transaction log file in the archive. It is created when the first record is appended.
    part: Option<PendingArchiveMember>,
    entry: Vec<u8>,
}

impl IncrementalBackupWriter {
    /// Appends a transaction.
    pub fn push(&mut self, record: &TxnRecord) -> Result<(), IoFailure> {
        self.entry.clear();
        let part = match &mut self.part {
            Some(part) => part,
            none => {
                push_log_header(&mut self.entry);
                let name = format!("{VERSION_DIR_NAME}/{}", log_name(record.header.zxid));
                none.insert(self.backup.begin_member(name)?)
            }
        };
        let mut payload = Vec::new();
        record.encode(&mut payload);
        push_entry(&payload, &mut self.entry);
        let digest = record.digest.as_ref().map(|digest| digest.tree_digest);
        self.manifest.record_transaction(&record.header, digest);
        self.backup.append_to_member(part, &self.entry)
    }

    /// Returns the manifest for the transactions appended so far.
    pub fn manifest(&self) -> &BackupManifest {
        &self.manifest
    }

    pub fn finish(mut self) -> Result<BackupManifest, IoFailure> {
        if let Some(part) = self.part.take() {
            self.backup.finish_member(part)?;
        }
        self.backup.finish_archive(self.manifest)
    }
}
