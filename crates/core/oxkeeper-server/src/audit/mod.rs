//! The audit log, which records changes and their authors in Apache ZooKeeper's format.
//!
//! Invariant: callers never block on the disk, and no line is dropped silently. Lines lost to a
//! full queue or a disk failure are counted, and the count is logged as soon as possible. Source:
//! `ZKAuditProvider.java`, `conf/logback.xml`; operations.md 9.2.

mod line;
mod queue;

use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::thread::JoinHandle;

use ox_metrics::process;
use ox_net::LogRateLimiter;
use ox_replica::AuditEntry;

use crate::error::ServeError;
use crate::rolling_file::RollingFile;
use line::AuditLogEvent;
use queue::{AuditBatch, AuditQueue};

pub use line::AdminAuditEntry;
pub(crate) use line::ServerEvent;

/// The amount of text after which it is written, so that a large transaction is never formatted at once.
const WRITE_BYTES: usize = 256 << 10;

/// A handle for submitting audit events.
#[derive(Clone, Debug)]
pub(crate) struct AuditLog(Arc<AuditQueue>);

impl AuditLog {
    /// Records a server lifecycle event.
    pub(crate) fn record_server_event(&self, event: ServerEvent) {
        self.0.push(vec![AuditLogEvent::Server(event)]);
    }

    /// Records an administrative operation.
    pub(crate) fn record_admin_operation(&self, entry: AdminAuditEntry) {
        self.0.push(vec![AuditLogEvent::Admin(Box::new(entry))]);
    }

    /// Records the successful and failed writes of whole transactions, each with its client's address.
    pub(crate) fn record_client_operations(
        &self,
        entries: impl Iterator<Item = (AuditEntry, Option<IpAddr>)>,
    ) {
        let mut events = Vec::new();
        for (entry, address) in entries {
            AuditLogEvent::push_change(&mut events, entry, address);
        }
        if !events.is_empty() {
            self.0.push(events);
        }
    }
}

/// Owns the thread that writes the audit log.
#[derive(Debug)]
pub(crate) struct AuditWriter {
    queue: Arc<AuditQueue>,
    thread: Option<JoinHandle<()>>,
}

impl AuditWriter {
    /// Opens the file and starts the writer thread.
    pub(crate) fn start(path: PathBuf) -> Result<Self, ServeError> {
        let failed = |source| ServeError::AuditLog {
            path: path.clone(),
            source,
        };
        let file = RollingFile::open(&path).map_err(failed)?;
        let shown = std::path::absolute(&path).unwrap_or(path);
        tracing::info!("writing the audit log to {}", shown.display());
        let queue = Arc::<AuditQueue>::default();
        let reading = Arc::clone(&queue);
        let thread = std::thread::Builder::new().name("audit".into());
        let thread = thread
            .spawn(move || run_writer(&reading, file))
            .map_err(ServeError::Start)?;
        Ok(Self {
            queue,
            thread: Some(thread),
        })
    }

    /// Returns a handle for submitting events.
    pub(crate) fn audit_log_handle(&self) -> AuditLog {
        AuditLog(Arc::clone(&self.queue))
    }
}

impl Drop for AuditWriter {
    /// Blocks until the queued events are written.
    fn drop(&mut self) {
        self.queue.close();
        if let Some(thread) = self.thread.take() {
            // The panic hook has already reported a panic.
            let _ = thread.join();
        }
    }
}

fn run_writer(queue: &AuditQueue, file: RollingFile) {
    let user =
        process::user_name().unwrap_or_else(|| rustix::process::getuid().as_raw().to_string());
    let mut output = AuditFile {
        file,
        pending_lines: 0,
        lost: 0,
        errors: LogRateLimiter::default(),
    };
    let mut text = String::new();
    while let Some(AuditBatch { groups, lost }) = queue.wait_for_batch(output.lost > 0) {
        for group in groups {
            let time = line::format_time(group.time);
            for event in &group.events {
                line::write_audit_lines(&mut text, &time, event, &user, |text| {
                    output.on_line(text)
                });
            }
        }
        output.flush(&mut text);
        output.on_dropped(lost);
    }
    if output.lost > 0 {
        tracing::error!("{} lines of the audit log were lost", output.lost);
    }
}

/// The audit log's file, with the count of the lines that it lacks.
struct AuditFile {
    file: RollingFile,
    /// The number of lines that are formatted and not yet written.
    pending_lines: u64,
    /// The number of lost lines that the file does not report yet.
    lost: u64,
    errors: LogRateLimiter,
}

impl AuditFile {
    /// Counts the line that was appended to `text`, and writes the text if there is enough.
    fn on_line(&mut self, text: &mut String) {
        self.pending_lines += 1;
        if text.len() >= WRITE_BYTES {
            self.flush(text);
        }
    }

    /// Reports the lines that a full queue has dropped, in both logs.
    fn on_dropped(&mut self, count: u64) {
        if count == 0 {
            return;
        }
        self.lost += count;
        self.flush(&mut String::new());
        if self.errors.record_event().is_some() {
            let path = self.file.path().display();
            tracing::error!(
                "writes to the audit log {path} are falling behind: {count} lines were dropped"
            );
        }
    }

    /// Writes and clears `text`, after the count of any lines that were lost before it.
    fn flush(&mut self, text: &mut String) {
        let mut notice = String::new();
        line::write_lost_events_line(&mut notice, self.lost);
        text.insert_str(0, &notice);
        if text.is_empty() {
            return;
        }
        let lines = std::mem::take(&mut self.pending_lines);
        match self.file.append_lines(text.as_bytes()) {
            Ok(()) => self.lost = 0,
            Err(error) => {
                self.lost += lines;
                if self.errors.record_event().is_some() {
                    let (path, lost) = (self.file.path().display(), self.lost);
                    tracing::error!(%error, "cannot write the audit log {path}: {lost} lines were lost");
                }
            }
        }
        text.clear();
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::time::{Duration, Instant};

    use super::*;

    #[test]
    #[cfg_attr(not(target_os = "linux"), ignore = "needs /dev/full")]
    fn lost_lines_are_reported_after_disk_recovers() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("audit.log");
        std::os::unix::fs::symlink("/dev/full", &path).unwrap();
        let writer = AuditWriter::start(path.clone()).unwrap();
        let log = writer.audit_log_handle();
        // The file is open, so this line is lost whenever it is written.
        log.record_server_event(ServerEvent::Started);
        let deadline = Instant::now() + Duration::from_secs(20);
        fs::remove_file(&path).unwrap();
        let text = loop {
            let text = fs::read_to_string(&path).unwrap_or_default();
            if text.contains("lost\n") || deadline < Instant::now() {
                break text;
            }
            std::thread::yield_now();
        };
        assert!(
            text.ends_with(" ERROR o.a.z.a.Slf4jAuditLogger: 1 lines were lost\n"),
            "{text}"
        );
        log.record_server_event(ServerEvent::Stopping);
        drop(writer);
        let text = fs::read_to_string(&path).unwrap();
        assert!(
            text.ends_with("operation=serverStop\tresult=invoked\n"),
            "{text}"
        );
    }
}
