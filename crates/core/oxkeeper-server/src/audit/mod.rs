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

/// A handle for submitting audit events.
#[derive(Clone, Debug)]
pub(crate) struct AuditLog(Arc<AuditQueue>);

impl AuditLog {
    /// Records a server lifecycle event.
    pub(crate) fn record_server_event(&self, event: ServerEvent) {
        self.0.push(AuditLogEvent::Server(event));
    }

    /// Records an administrative operation.
    pub(crate) fn record_admin_operation(&self, entry: AdminAuditEntry) {
        self.0.push(AuditLogEvent::Admin(Box::new(entry)));
    }

    /// Records a successful or failed write operation by the client at `address`.
    pub(crate) fn record_client_operation(&self, entry: AuditEntry, address: Option<IpAddr>) {
        self.0.push(AuditLogEvent::Change(Box::new(entry), address));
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

fn run_writer(queue: &AuditQueue, mut file: RollingFile) {
    let user =
        process::user_name().unwrap_or_else(|| rustix::process::getuid().as_raw().to_string());
    let tellings = LogRateLimiter::default();
    let mut text = String::new();
    // The number of dropped lines not yet reported in the file.
    let mut lost = 0;
    while let Some(AuditBatch {
        events,
        lost: too_many,
    }) = queue.wait_for_batch(lost > 0)
    {
        text.clear();
        line::write_lost_events_line(&mut text, lost);
        for (time, event) in &events {
            line::write_audit_line(&mut text, *time, event, &user);
        }
        line::write_lost_events_line(&mut text, too_many);
        let path = file.path().display().to_string();
        let written = file.append_lines(text.as_bytes());
        lost = match &written {
            Ok(()) => 0,
            Err(_) => lost + u64::try_from(events.len()).unwrap_or(u64::MAX) + too_many,
        };
        match written {
            Err(error) if tellings.record_event().is_some() => {
                tracing::error!(%error, "cannot write the audit log {path}: {lost} lines were lost");
            }
            Ok(()) if too_many > 0 && tellings.record_event().is_some() => {
                tracing::error!(
                    "writes to the audit log {path} are falling behind: {too_many} lines \
                     were dropped"
                );
            }
            Ok(()) | Err(_) => {}
        }
    }
    if lost > 0 {
        tracing::error!("{lost} lines of the audit log were lost");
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
