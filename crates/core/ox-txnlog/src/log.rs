//! The transaction log writer.
//!
//! Records are buffered in memory and written as one batch on sync. Invariants: synced records
//! survive any crash; a new file is created only after all earlier records are durable; files from
//! earlier runs are never appended to; after the first error, every call fails. Source: storage.md
//! 3.2, 3.3 and 13.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use ox_proto::Zxid;

use crate::DataDirs;
use crate::error::{IoContext, IoFailure};
use crate::format::{ENTRY_OVERHEAD, LENGTH_OFFSET, MAX_BATCH_BYTES, push_entry};
use crate::inventory::LoggedRecord;
use crate::segment::{LogSegment, SegmentOptions};
use crate::sync_marker::{MarkerFile, SyncMarker};

/// Transaction log settings. The defaults match Apache ZooKeeper's.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogConfig {
    /// The number of bytes preallocated at a time (`zookeeper.preAllocSize`). If this is 0, files
    /// grow only as needed.
    pub preallocate: u64,
    /// Whether to fsync the log (`zookeeper.forceSync`). If false, the operating system decides
    /// when records reach the disk.
    pub force_sync: bool,
    /// Syncs that take longer than this are reported as slow (`fsync.warningthresholdms`).
    pub fsync_warning: Duration,
    /// The log rolls once a file exceeds this many bytes, including unused space
    /// (`zookeeper.txnLogSizeLimitInKb`).
    pub size_limit: Option<u64>,
}

impl Default for LogConfig {
    fn default() -> Self {
        Self {
            preallocate: 64 << 20,
            force_sync: true,
            fsync_warning: Duration::from_secs(1),
            size_limit: None,
        }
    }
}

/// An error writing to the transaction log.
#[derive(Debug, thiserror::Error)]
pub enum LogError {
    /// An I/O operation failed. All later calls fail too, because the state of the disk is unknown
    /// until a restart.
    #[error("the transaction log failed: {0}")]
    Io(IoFailure),
    /// The log is unusable because an earlier operation failed.
    #[error("the transaction log is unusable after an earlier error")]
    Failed,
    /// The record exceeds the maximum length that the log format allows.
    #[error("record {zxid} is too large for the transaction log ({length} bytes)")]
    TooLong {
        zxid: Zxid,
        /// The length of the payload in bytes.
        length: usize,
    },
}

impl From<IoFailure> for LogError {
    fn from(failure: IoFailure) -> Self {
        Self::Io(failure)
    }
}

/// Statistics for one sync.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SyncReport {
    /// The zxid of the last record that became durable; `None` if there was none.
    pub last: Option<Zxid>,
    /// The number of records that became durable.
    pub records: usize,
    /// The size in bytes of the records that became durable.
    pub bytes: usize,
    pub took: Duration,
    /// The file size, including unused space.
    pub file_size: u64,
    /// True if the duration of the sync (`took`) exceeds the configured warning threshold.
    pub slow: bool,
}

/// Buffered records that have not been written yet.
#[derive(Default)]
struct RecordBatch {
    bytes: Vec<u8>,
    records: usize,
    /// The first and last zxid; `None` if there are no records.
    span: Option<(Zxid, Zxid)>,
    /// The offset of the last record in `bytes`.
    last_start: usize,
}

impl RecordBatch {
    fn push(&mut self, zxid: Zxid, payload: &[u8]) {
        self.last_start = self.bytes.len();
        push_entry(payload, &mut self.bytes);
        self.records += 1;
        self.span = Some((self.span.map_or(zxid, |(first, _)| first), zxid));
    }

    /// Describes the last record, once the batch has been appended to `segment`.
    fn last_record(&self, segment: &LogSegment) -> LoggedRecord {
        let entry = &self.bytes[self.last_start..];
        LoggedRecord {
            zxid: self.span.expect("the batch is not empty").1,
            start: segment.end_offset() - entry.len() as u64,
            end: segment.end_offset(),
            checksum: first_record_checksum(entry),
        }
    }

    fn clear(&mut self) {
        self.bytes.clear();
        self.bytes.shrink_to(MAX_BATCH_BYTES);
        self.records = 0;
        self.span = None;
    }
}

pub struct TxnLog {
    dirs: DataDirs,
    /// The snapshot directory, if it is separate from the log directory. A second `oxkeeper.synced`
    /// file, which records how much of the log was fsynced, is kept there so that the loss of the
    /// log directory can be detected.
    snapshots: Option<PathBuf>,
    config: LogConfig,
    segment_options: SegmentOptions,
    batch: RecordBatch,
    last: Option<Zxid>,
    /// The current log file. It is `None` after startup or a log roll, until the first record is
    /// written.
    segment: Option<LogSegment>,
    /// The checksum of the current file's first record.
    first_checksum: u32,
    /// Earlier log files that still contain unsynced records, oldest first.
    retired: Vec<LogSegment>,
    marker: Option<MarkerFile>,
    /// The total size of the files closed since [`TxnLog::reset_total_size`].
    finished_size: u64,
    /// The sync statistics accumulated since they were last returned to the caller.
    report: SyncReport,
    failed: bool,
}

impl TxnLog {
    /// Creates a log writer that continues the existing transaction log in a new file. No I/O is
    /// performed until the first record is synced.
    pub fn create(dirs: &DataDirs, config: LogConfig) -> Self {
        let segment_options = SegmentOptions {
            chunk: config.preallocate,
            sync: config.force_sync,
            // A store updates the modification time only if a sync has cleaned its page, and
            // programs such as rsync skip a file whose size and time are unchanged.
            mapped: config.preallocate > 0 && config.force_sync,
        };
        Self {
            dirs: dirs.clone(),
            snapshots: dirs.are_separate().then(|| dirs.snap.clone()),
            config,
            segment_options,
            batch: RecordBatch::default(),
            last: None,
            segment: None,
            first_checksum: 0,
            retired: Vec::new(),
            marker: None,
            finished_size: 0,
            report: SyncReport::default(),
            failed: false,
        }
    }

    /// Appends a record, which is durable once the next [`TxnLog::sync`] returns. A batch that grows
    /// too large is written and synced immediately.
    pub fn append_record(&mut self, zxid: Zxid, payload: &[u8]) -> Result<(), LogError> {
        assert!(!payload.is_empty(), "empty record at zxid {zxid}");
        assert!(
            self.last <= Some(zxid),
            "log order: {zxid} after {:?}",
            self.last
        );
        if self.failed {
            return Err(LogError::Failed);
        }
        if i32::try_from(payload.len()).is_err() {
            let length = payload.len();
            return Err(LogError::TooLong { zxid, length });
        }
        let length = self.batch.bytes.len() + payload.len() + ENTRY_OVERHEAD;
        if self.batch.records > 0 && length > MAX_BATCH_BYTES {
            self.run_unless_failed(Self::sync_batch)?;
        }
        self.batch.push(zxid, payload);
        self.last = Some(zxid);
        Ok(())
    }

    /// Makes all appended records durable, including their file's directory entry.
    pub fn sync(&mut self) -> Result<SyncReport, LogError> {
        self.run_unless_failed(Self::sync_batch)?;
        let mut report = std::mem::take(&mut self.report);
        report.file_size = self.segment.as_ref().map_or(0, LogSegment::file_size);
        report.slow = report.took > self.config.fsync_warning;
        let limit = self.config.size_limit.unwrap_or(u64::MAX);
        if report.file_size > limit {
            self.roll()?;
        }
        Ok(report)
    }

    /// Rolls the log, so that the next record is written to a new file. Previously appended records
    /// are not durable until the next sync.
    pub fn roll(&mut self) -> Result<(), LogError> {
        self.run_unless_failed(|log| {
            log.write_batch()?;
            if let Some(mut segment) = log.segment.take() {
                log.finished_size += segment.file_size();
                segment.finish_writing()?;
                log.dirs.inventory().on_log_closed();
                log.retired.push(segment);
            }
            Ok(())
        })
    }

    /// Flushes `oxkeeper.synced`, the file that records how much of the log is durable. Call this
    /// when the server is idle.
    pub fn flush_sync_marker(&mut self) -> Result<(), LogError> {
        self.run_unless_failed(|log| {
            let Some(marker) = &mut log.marker else {
                return Ok(());
            };
            marker
                .sync()
                .io_context("sync the sync marker in", &log.dirs.log)
        })
    }

    /// Syncs the remaining records and closes the file. Afterwards the transaction log may be
    /// truncated, or continued by another [`TxnLog`].
    pub fn close(mut self) -> Result<(), LogError> {
        self.sync()?;
        self.roll()?;
        self.run_unless_failed(|log| match log.marker.take() {
            Some(marker) => marker
                .close()
                .io_context("sync the sync marker in", &log.dirs.log),
            None => Ok(()),
        })
    }

    /// Returns the zxid of the last appended record.
    pub fn last_zxid(&self) -> Option<Zxid> {
        self.last
    }

    /// Returns the total size of the log files written since the counter was last reset, including
    /// the current file's unused space. Apache ZooKeeper uses this value to trigger snapshots
    /// (`zookeeper.snapSizeLimitInKb`).
    pub fn total_size(&self) -> u64 {
        self.finished_size + self.segment.as_ref().map_or(0, LogSegment::file_size)
    }

    /// Resets [`TxnLog::total_size`] to the size of the current file.
    pub fn reset_total_size(&mut self) {
        self.finished_size = 0;
    }

    /// Runs `step`, or returns an error if an earlier operation on the log has failed.
    fn run_unless_failed(
        &mut self,
        step: impl FnOnce(&mut Self) -> Result<(), IoFailure>,
    ) -> Result<(), LogError> {
        if self.failed {
            return Err(LogError::Failed);
        }
        step(self).inspect_err(|_| self.failed = true)?;
        Ok(())
    }

    /// Writes the batch, then syncs all files that have unsynced records, oldest first.
    fn sync_batch(&mut self) -> Result<(), IoFailure> {
        self.write_batch()?;
        self.sync_rolled_segments()?;
        let Some(segment) = &mut self.segment else {
            return Ok(());
        };
        if !segment.is_synced() {
            let started = Instant::now();
            segment.sync()?;
            self.report.took += started.elapsed();
            self.update_marker()?;
        }
        Ok(())
    }

    fn sync_rolled_segments(&mut self) -> Result<(), IoFailure> {
        let started = Instant::now();
        for segment in &mut self.retired {
            segment.sync()?;
        }
        if !self.retired.is_empty() {
            self.report.took += started.elapsed();
            self.retired.clear();
        }
        Ok(())
    }

    /// Writes the batch to the current file, creating one if necessary.
    fn write_batch(&mut self) -> Result<(), IoFailure> {
        let Some((first, last)) = self.batch.span else {
            return Ok(());
        };
        match &mut self.segment {
            Some(segment) => {
                segment.write(&self.batch.bytes)?;
                let record = self.batch.last_record(segment);
                self.dirs.inventory().on_logged(record);
            }
            None => self.begin_segment(first)?,
        }
        self.report.last = Some(last);
        self.report.records += self.batch.records;
        self.report.bytes += self.batch.bytes.len();
        self.batch.clear();
        Ok(())
    }

    fn begin_segment(&mut self, first_zxid: Zxid) -> Result<(), IoFailure> {
        // Otherwise a power failure could keep this file but lose the tail of the previous one,
        // leaving a gap.
        self.sync_rolled_segments()?;
        if self.marker.is_none() && self.config.force_sync {
            let marker = MarkerFile::open(&*self.dirs.disk, &self.dirs.log);
            self.marker = Some(marker.io_context("open the sync marker in", &self.dirs.log)?);
        }
        let started = Instant::now();
        let bytes = &self.batch.bytes;
        let segment = LogSegment::create(
            &self.dirs.disk,
            &self.dirs.log,
            first_zxid,
            bytes,
            self.segment_options,
        )?;
        self.report.took += started.elapsed();
        tracing::info!(path = %segment.path().display(), "created a new transaction log");
        let (inventory, record) = (self.dirs.inventory(), self.batch.last_record(&segment));
        inventory.on_log_created(segment.path(), first_zxid, record);
        self.first_checksum = first_record_checksum(bytes);
        self.segment = Some(segment);
        self.update_marker()?;
        if let Some(marker) = &mut self.marker {
            marker
                .sync()
                .io_context("sync the sync marker in", &self.dirs.log)?;
        }
        match (&self.snapshots, self.current_marker()) {
            (Some(dir), Some(marker)) if self.config.force_sync => marker
                .write_to_snapshot_dir(&*self.dirs.disk, dir)
                .io_context("write the sync marker in", dir),
            _ => Ok(()),
        }
    }

    /// Returns the content for the `oxkeeper.synced` file, which states how much of the current log
    /// file is durable.
    fn current_marker(&self) -> Option<SyncMarker> {
        let segment = self.segment.as_ref()?;
        let name = segment.path().file_name().expect("a log has a name");
        Some(SyncMarker {
            log: name.to_string_lossy().into_owned(),
            offset: segment.end_offset(),
            first_checksum: self.first_checksum,
        })
    }

    /// Records the durable length of the current log file in the `oxkeeper.synced` file.
    fn update_marker(&mut self) -> Result<(), IoFailure> {
        let durable = self.current_marker();
        let (Some(marker), Some(durable)) = (&mut self.marker, durable) else {
            return Ok(());
        };
        marker
            .write_marker(&durable)
            .io_context("write the sync marker in", &self.dirs.log)
    }
}

/// Returns the checksum of the first record in a batch.
fn first_record_checksum(batch: &[u8]) -> u32 {
    let zero_extended = batch[..LENGTH_OFFSET].last_chunk().expect("eight bytes");
    u32::from_be_bytes(*zero_extended)
}

#[cfg(test)]
mod tests;
