//! Checks the files that a restart needs, and reports the files alarm.
//!
//! Invariant: the check has a thread of its own, so a hung disk delays neither requests nor the other
//! monitors. The alarm changes nothing else, because the tree in memory may be the only copy.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use ox_proto::Zxid;
use rustix::fs::{Access, AtFlags, CWD, accessat};
use rustix::io::Errno;
use tracing::Level;

use crate::context::ServerContext;
use crate::events::{Event, EventKind, EventRecord};
use crate::monitor_thread::MonitorThread;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) fn spawn_file_monitor(context: &Arc<ServerContext>) -> io::Result<MonitorThread> {
    context.metrics.ext_files_alarm.set(Some(0));
    let mut was_raised = false;
    let mut locks = Vec::new();
    MonitorThread::spawn("File Monitor", context, move |context| {
        let storage = &context.storage;
        let is_writable = is_writable(&storage.dirs.snap) && is_writable(&storage.dirs.log);
        storage.has_unwritable_dir.store(!is_writable, Relaxed);
        let alarm = context.storage.dirs.inventory().check();
        let is_raised = alarm.is_some();
        // Until the alarm clears, a new directory may belong to another server.
        if was_raised && !is_raised {
            locks.push(context.storage.dirs.lock_replacements());
        }
        let gauge = &context.metrics.ext_files_alarm;
        gauge.set(Some(is_raised.into()));
        if is_raised != std::mem::replace(&mut was_raised, is_raised) {
            let (level, message) = match alarm {
                Some(fault) => (
                    Level::ERROR,
                    format!(
                        "files alarm raised: {fault}, so a restart can lose acknowledged writes. Do \
                         not stop this server; 'oxkeeper cluster status zoo.cfg' shows how to save \
                         its tree (oxkeeper doctor explain LOG-5)"
                    ),
                ),
                None => (Level::INFO, "files alarm cleared".to_owned()),
            };
            let event = Event::new(EventKind::Alarm, message);
            context.events.emit(level, event);
        }
        CHECK_INTERVAL
    })
}

fn is_writable(dir: &Path) -> bool {
    let access = Access::WRITE_OK | Access::EXEC_OK;
    // Some sandboxes do not implement this call.
    matches!(
        accessat(CWD, dir, access, AtFlags::EACCESS),
        Ok(()) | Err(Errno::NOSYS)
    )
}

/// Reports that the data ends before the zxid of the last clean shutdown. The server still starts,
/// because a deliberate rollback looks the same.
pub(crate) fn report_rollback(events: &EventRecord, loaded: Zxid, stopped_at: Zxid) {
    let message = format!(
        "this server stopped at zxid {stopped_at}, but its data ends at zxid {loaded}: files were \
         deleted or replaced. Unless another member has the transactions in between, they are lost \
         (oxkeeper doctor explain LOG-5)"
    );
    events.emit(Level::ERROR, Event::new(EventKind::Alarm, message));
}
