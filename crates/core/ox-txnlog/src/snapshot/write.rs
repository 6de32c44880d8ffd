//! Writes a snapshot under a temporary name, and renames it when it is durable.

use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use flate2::write::GzEncoder;
use ox_proto::Zxid;

use super::frame::SnapshotFrame;
use super::snappy::SnappyWriter;
use super::{SnapshotError, SnapshotFile, install, list_snapshot_files};
use crate::DataDirs;
use crate::disk::{Disk, DiskFile, OpenMode};
use crate::error::{IoContext, IoFailure};
use crate::format::{SnapshotCompression, snapshot_name};
use crate::step::FileOperation;

/// The file name prefix of temporary snapshot files. Apache ZooKeeper ignores files with this
/// prefix.
pub(crate) const TEMPORARY_PREFIX: &str = "tmp.snapshot.";

/// How often a snapshot is synced before it is complete. Shorter intervals cost throughput, but
/// limit the data that a concurrent sync of the log has to wait for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SyncInterval {
    /// After each write of the 256 KiB buffer, or less often if syncs are slow.
    Short,
    /// Every 8 MiB.
    #[default]
    Long,
    /// Every 64 MiB, which only limits the dirty pages.
    Longest,
}

impl SyncInterval {
    /// Returns the number of bytes after which the next sync is due.
    fn bytes(self, latency: SyncLatency) -> u128 {
        const LONG_BYTES: u128 = 8 << 20;
        /// Keeps the latency of a disk from limiting a snapshot to less than about 128 MB/s.
        const MIN_BYTES_PER_MICROSECOND: u128 = 128;
        match self {
            Self::Short => LONG_BYTES
                .min(latency.0.unwrap_or_default().as_micros() * MIN_BYTES_PER_MICROSECOND),
            Self::Long => LONG_BYTES,
            Self::Longest => 64 << 20,
        }
    }
}

/// The duration of the shortest sync since the first small one. That of a large sync alone would
/// reflect the disk's bandwidth.
#[derive(Clone, Copy, Debug, Default)]
struct SyncLatency(Option<Duration>);

impl SyncLatency {
    fn record(&mut self, bytes: usize, took: Duration) {
        const SMALL_SYNC_BYTES: usize = 512 << 10;
        self.0 = match self.0 {
            Some(shortest) => Some(shortest.min(took)),
            None => (bytes <= SMALL_SYNC_BYTES).then_some(took),
        };
    }
}

/// Writes a snapshot. Dropping it before [`SnapshotWriter::finish`] deletes the file.
pub struct SnapshotWriter {
    dirs: DataDirs,
    target: SnapshotFile,
    temporary: TemporaryFile,
    output: SnapshotOutput,
    frame: SnapshotFrame,
}

impl SnapshotWriter {
    /// Creates a temporary file for a new snapshot. `zxid` is the last applied transaction.
    pub fn create(
        dirs: &DataDirs,
        zxid: Zxid,
        compression: SnapshotCompression,
    ) -> Result<Self, SnapshotError> {
        let temporary_name = format!("tmp.{}", snapshot_name(zxid, compression));
        Self::create_named(dirs, zxid, compression, &temporary_name)
    }

    /// Like [`Self::create`], for a snapshot that is being restored from `source`. Other snapshots with the
    /// same zxid may be written meanwhile, so the temporary file is named after `source`.
    pub fn create_for_restore(
        dirs: &DataDirs,
        source: &Path,
        zxid: Zxid,
        compression: SnapshotCompression,
    ) -> Result<Self, SnapshotError> {
        let source = source.file_name().unwrap_or_default().display();
        let temporary_name = format!("{TEMPORARY_PREFIX}from.{source}");
        Self::create_named(dirs, zxid, compression, &temporary_name)
    }

    fn create_named(
        dirs: &DataDirs,
        zxid: Zxid,
        compression: SnapshotCompression,
        temporary_name: &str,
    ) -> Result<Self, SnapshotError> {
        let name = snapshot_name(zxid, compression);
        let temporary = TemporaryFile {
            disk: Arc::clone(&dirs.disk),
            path: dirs.snap.join(temporary_name),
        };
        let file = dirs.disk.open(&temporary.path, OpenMode::Replace);
        let file = file.io_context("create", &temporary.path)?;
        let output = SnapshotOutput::new(file, compression).io_context("write", &temporary.path)?;
        let mut header = Vec::new();
        let frame = SnapshotFrame::write_header(&mut header);
        let mut writer = Self {
            dirs: dirs.clone(),
            target: SnapshotFile {
                path: dirs.snap.join(name),
                zxid,
                compression,
            },
            temporary,
            output,
            frame,
        };
        writer.write_to_output(&header)?;
        Ok(writer)
    }

    /// Changes the zxid that will appear in the snapshot's final file name.
    pub fn set_file_name_zxid(&mut self, zxid: Zxid) {
        self.target.path = self
            .dirs
            .snap
            .join(snapshot_name(zxid, self.target.compression));
        self.target.zxid = zxid;
    }

    pub fn set_sync_interval(&mut self, interval: SyncInterval) {
        self.output.file_mut().interval = interval;
    }

    /// Writes the next part of the serialized tree.
    pub fn write(&mut self, bytes: &[u8]) -> Result<(), SnapshotError> {
        self.frame.update_checksum(bytes);
        self.write_to_output(bytes)
    }

    fn write_to_output(&mut self, bytes: &[u8]) -> Result<(), SnapshotError> {
        let written = self.output.as_writer().write_all(bytes);
        Ok(written.io_context("write", &self.temporary.path)?)
    }

    /// Writes the trailing sections, syncs the file and durably renames it. `digest` is the tree
    /// digest, and `digest_zxid` is the last transaction applied when it was computed. Snapshots
    /// with the same zxid but a different compression format are deleted.
    pub fn finish(
        self,
        digest_zxid: Zxid,
        digest: i64,
        last_zxid: Zxid,
    ) -> Result<SnapshotFile, SnapshotError> {
        let closed = self.close(digest_zxid, digest, last_zxid)?;
        let rename = FileOperation::Rename {
            from: closed.temporary.path.clone(),
            to: closed.target.path.clone(),
        };
        let inventory = closed.dirs.inventory();
        let _change = inventory.begin_change();
        rename.execute_durably(&*closed.dirs.disk)?;
        inventory.on_snapshot_written(&closed.target, closed.length);
        remove_other_compressions(&closed.dirs, &closed.target)?;
        Ok(closed.target)
    }

    /// Like [`SnapshotWriter::finish`], but returns the file opened for reading and leaves nothing
    /// in the directory.
    pub fn finish_unlinked(
        self,
        digest_zxid: Zxid,
        digest: i64,
        last_zxid: Zxid,
    ) -> Result<File, SnapshotError> {
        let closed = self.close(digest_zxid, digest, last_zxid)?;
        let path = &closed.temporary.path;
        Ok(File::open(path).io_context("open", path)?)
    }

    /// Like [`SnapshotWriter::finish`], but for a snapshot received from the leader: also deletes
    /// all logs and all other snapshots. After a crash, the next [`DataDirs::lock_and_clean_up`] either finds
    /// the directories unchanged or completes the installation.
    ///
    /// The caller must have exclusive access to the directories: no log may be open, and no other
    /// snapshot or purge may be in progress. After an error, the state of the history is unknown
    /// until a restart.
    pub fn install(
        self,
        digest_zxid: Zxid,
        digest: i64,
        last_zxid: Zxid,
    ) -> Result<SnapshotFile, SnapshotError> {
        let closed = self.close(digest_zxid, digest, last_zxid)?;
        for step in closed.plan_install_steps()? {
            step.execute_durably(&*closed.dirs.disk)?;
        }
        Ok(closed.target)
    }

    /// Writes the sections that follow the serialized tree, and makes the file durable.
    pub(super) fn close(
        mut self,
        digest_zxid: Zxid,
        digest: i64,
        last_zxid: Zxid,
    ) -> Result<ClosedSnapshot, SnapshotError> {
        let mut tail = Vec::new();
        self.frame
            .write_trailer(digest_zxid, digest, last_zxid, &mut tail);
        self.write_to_output(&tail)?;

        let temporary = &self.temporary.path;
        let file = self
            .output
            .finish_into_file()
            .io_context("write", temporary)?;
        file.sync_all().io_context("sync", temporary)?;
        Ok(ClosedSnapshot {
            length: file.length().io_context("read", temporary)?,
            dirs: self.dirs,
            target: self.target,
            temporary: self.temporary,
        })
    }
}

/// A snapshot that is complete and durable, but does not have its final name yet.
pub(super) struct ClosedSnapshot {
    length: u64,
    dirs: DataDirs,
    target: SnapshotFile,
    temporary: TemporaryFile,
}

impl ClosedSnapshot {
    /// Returns the file operations that replace all other snapshots and all logs with this
    /// snapshot.
    pub(super) fn plan_install_steps(&self) -> Result<Vec<FileOperation>, IoFailure> {
        let target = &self.target;
        install::plan_install_steps(&self.dirs, &self.temporary.path, &target.path, target.zxid)
    }
}

/// Deletes snapshots that have the same zxid as `kept` but another compression format, because
/// Apache ZooKeeper would load whichever file is listed first.
fn remove_other_compressions(dirs: &DataDirs, kept: &SnapshotFile) -> Result<(), IoFailure> {
    for other in list_snapshot_files(dirs)? {
        if other.zxid == kept.zxid && other.path != kept.path {
            dirs.disk
                .remove(&other.path)
                .io_context("delete", &other.path)?;
        }
    }
    Ok(())
}

/// A temporary file that is deleted on drop, unless it has been renamed.
struct TemporaryFile {
    disk: Arc<dyn Disk>,
    path: PathBuf,
}

impl Drop for TemporaryFile {
    fn drop(&mut self) {
        match self.disk.remove(&self.path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                tracing::warn!(path = %self.path.display(), %error, "cannot delete a temporary file");
            }
            _ => {}
        }
    }
}

enum SnapshotOutput {
    Plain(BufWriter<PeriodicSyncFile>),
    Gz(GzEncoder<BufWriter<PeriodicSyncFile>>),
    Snappy(Box<SnappyWriter<BufWriter<PeriodicSyncFile>>>),
}

impl SnapshotOutput {
    fn new(file: Box<dyn DiskFile>, compression: SnapshotCompression) -> io::Result<Self> {
        let file = BufWriter::with_capacity(
            256 << 10,
            PeriodicSyncFile {
                file,
                written: 0,
                unsynced: 0,
                interval: SyncInterval::default(),
                latency: SyncLatency::default(),
            },
        );
        Ok(match compression {
            SnapshotCompression::None => Self::Plain(file),
            SnapshotCompression::Gz => {
                Self::Gz(GzEncoder::new(file, flate2::Compression::default()))
            }
            SnapshotCompression::Snappy => Self::Snappy(Box::new(SnappyWriter::new(file)?)),
        })
    }

    fn as_writer(&mut self) -> &mut dyn Write {
        match self {
            Self::Plain(output) => output,
            Self::Gz(output) => output,
            Self::Snappy(output) => output,
        }
    }

    fn file_mut(&mut self) -> &mut PeriodicSyncFile {
        match self {
            Self::Plain(output) => output.get_mut(),
            Self::Gz(output) => output.get_mut().get_mut(),
            Self::Snappy(output) => output.get_mut().get_mut(),
        }
    }

    fn finish_into_file(self) -> io::Result<Box<dyn DiskFile>> {
        let output = match self {
            Self::Plain(output) => output,
            Self::Gz(output) => output.finish()?,
            Self::Snappy(output) => output.finish()?,
        };
        Ok(output.into_inner()?.file)
    }
}

/// A file that is synced at a [`SyncInterval`].
struct PeriodicSyncFile {
    file: Box<dyn DiskFile>,
    written: u64,
    unsynced: usize,
    interval: SyncInterval,
    latency: SyncLatency,
}

impl Write for PeriodicSyncFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.file.write_at([bytes, &[]], self.written)?;
        self.written += bytes.len() as u64;
        self.unsynced += bytes.len();
        if self.interval.bytes(self.latency) <= self.unsynced as u128 {
            let started = Instant::now();
            self.file.sync_data()?;
            self.latency.record(self.unsynced, started.elapsed());
            self.unsynced = 0;
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::TestDir;

    #[test]
    fn short_interval_follows_the_latency_and_does_not_diverge() {
        // The latency in microseconds, the bandwidth in MB/s, and the resulting interval.
        for (micros, bandwidth, expected) in [
            (200, 1000, 256 << 10),
            (10_000, 1000, 1_313_536),
            (200, 100, 361_088),
        ] {
            let (mut latency, mut bytes) = (SyncLatency::default(), 8 << 20);
            for _ in 0..100 {
                latency.record(
                    bytes,
                    Duration::from_micros(micros + bytes as u64 / bandwidth),
                );
                bytes = usize::try_from(SyncInterval::Short.bytes(latency))
                    .unwrap()
                    .max(256 << 10);
            }
            assert_eq!(bytes, expected, "{micros} µs, {bandwidth} MB/s");
        }
    }

    #[test]
    fn only_the_short_interval_syncs_a_small_snapshot_early() {
        let states = std::iter::successors(Some(1_u32), |n| Some(n.wrapping_mul(1_664_525)));
        let noise: Vec<u8> = states.map(|n| n.to_be_bytes()[0]).take(400_000).collect();
        for compression in [
            SnapshotCompression::None,
            SnapshotCompression::Gz,
            SnapshotCompression::Snappy,
        ] {
            let test_dir = TestDir::new();
            let mut writer = SnapshotWriter::create(&test_dir.dirs, Zxid(1), compression).unwrap();
            let mut synced_bytes = 0;
            for interval in [
                SyncInterval::Long,
                SyncInterval::Short,
                SyncInterval::Longest,
            ] {
                writer.set_sync_interval(interval);
                writer.write(&noise).unwrap();
                let file = writer.output.file_mut();
                let before = synced_bytes;
                synced_bytes = file.written - file.unsynced as u64;
                let is_synced = synced_bytes > before;
                assert_eq!(
                    is_synced,
                    interval == SyncInterval::Short,
                    "{compression:?}"
                );
            }
        }
    }
}
