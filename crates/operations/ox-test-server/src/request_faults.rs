//! Counts a session's requests inside a server process, and fires the fault at the chosen one.
//!
//! Invariant: a fault is recorded as fired before its client can notice it.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use ox_command::text::escape_for_display;
use ox_proto::{OpCode, SessionId};
use ox_server::ConnectionLoss;
use ox_server::service::ServiceContext;

use crate::cut_off::CutOffList;
use crate::fault_point::{Fault, MAX_REQUEST_NUMBER};
use crate::next_session::NextSession;
use crate::trigger_file::{Progress, TriggerFile};

/// The name in log lines and in `RUST_LOG`.
const LOG_TARGET: &str = "oxkeeper::test_server::request_faults";

/// The maximum number of paths in a list, and the maximum length of each.
const MAX_LISTED_PATHS: usize = 10;
const MAX_PATH_BYTES: usize = 500;

pub(super) struct RequestFaults {
    server: ServiceContext,
    scratch_dir: PathBuf,
}

impl RequestFaults {
    /// Filters requests until the result is dropped, which the server waits for when it stops.
    pub(super) fn install(server: &ServiceContext, scratch_dir: PathBuf) -> Arc<Self> {
        let faults = Arc::new(Self {
            server: server.clone(),
            scratch_dir,
        });
        let (clients, installed) = (&server.context.clients, Arc::downgrade(&faults));
        clients.set_request_filter(Box::new(move |session, op, paths| {
            log_failure(session, installed.upgrade()?.on_request(session, op, paths))?
        }));
        let scratch_dir = faults.scratch_dir.clone();
        clients.set_new_session_listener(move |session| {
            let scratch_dir = &scratch_dir;
            log_failure(session, NextSession { scratch_dir }.on_new_session(session));
        });
        faults
    }

    fn on_request(
        self: &Arc<Self>,
        session: SessionId,
        op: OpCode,
        paths: &[&str],
    ) -> io::Result<Option<ConnectionLoss>> {
        // The client library sends these by itself.
        if matches!(op, OpCode::Ping | OpCode::SetWatches | OpCode::SetWatches2) {
            return Ok(None);
        }
        let Some((file, trigger)) = TriggerFile::open(&self.scratch_dir, session)? else {
            return Ok(None);
        };
        if op == OpCode::CloseSession {
            // A failed scenario usually closes its clients before the failure is reported.
            let ephemerals = &list_ephemerals(&self.server, session);
            return file.append(Progress::Closed { ephemerals }).map(|()| None);
        }
        let last = trigger
            .point
            .map_or(MAX_REQUEST_NUMBER, |point| point.request);
        if trigger.is_stopped || last <= trigger.requests || !is_match(&trigger.path_prefix, paths)
        {
            return Ok(None);
        }
        file.append(Progress::Request)?;
        let Some(point) = trigger.point.filter(|_| trigger.requests + 1 == last) else {
            return Ok(None);
        };
        let operation = format!("{} {}", operation_name(op), list_paths(paths));
        let faults = Arc::clone(self);
        Ok(Some(ConnectionLoss {
            applies_request: point.fault == Fault::LoseResponse,
            on_loss: Box::new(move || {
                tracing::info!(target: LOG_TARGET, %session, "injected fault: {}", point.describe(&operation));
                if point.fault == Fault::Expire {
                    log_failure(session, faults.begin_expiry(session));
                }
                log_failure(session, file.append(Progress::Fired(operation.trim_end())));
            }),
        }))
    }

    fn begin_expiry(self: Arc<Self>, session: SessionId) -> io::Result<()> {
        // A client that reconnects at once would take its session back before it is closed.
        let cut_off = CutOffList::new(&self.scratch_dir);
        cut_off.insert(session)?;
        tokio::spawn(async move {
            let closing = self.server.core.close_session(session);
            let closed = self.server.stop.run_until_cancelled(closing).await;
            log_failure(session, closed.transpose().map_err(io::Error::other));
            log_failure(session, cut_off.remove(session));
        });
        Ok(())
    }
}

fn is_match(prefix: &str, paths: &[&str]) -> bool {
    if prefix.is_empty() {
        // Curator reads this in the background, which would shift the numbers between runs.
        return paths != ["/zookeeper/config"];
    }
    paths.iter().any(|path| path.starts_with(prefix))
}

/// Returns the name of the client's method, which does not depend on the opcode that it chose.
fn operation_name(op: OpCode) -> &'static str {
    op.name().trim_end_matches('2')
}

pub(super) fn list_ephemerals(server: &ServiceContext, session: SessionId) -> String {
    let database = &server.context.storage.database;
    let mut paths: Vec<String> = database.read().tree.ephemeral_paths(session).collect();
    paths.sort_unstable();
    list_paths(&paths)
}

fn list_paths(paths: &[impl AsRef<str>]) -> String {
    let mut listed = Vec::new();
    for path in paths.iter().take(MAX_LISTED_PATHS).map(AsRef::as_ref) {
        let end = path.floor_char_boundary(MAX_PATH_BYTES);
        let ellipsis = if end < path.len() { "..." } else { "" };
        listed.push(format!("{}{ellipsis}", escape_for_display(&path[..end])));
    }
    if MAX_LISTED_PATHS < paths.len() {
        listed.push(format!("and {} more", paths.len() - MAX_LISTED_PATHS));
    }
    listed.join(", ")
}

fn log_failure<T>(session: SessionId, result: io::Result<T>) -> Option<T> {
    let log =
        |error| tracing::warn!(target: LOG_TARGET, %session, %error, "cannot inject the fault");
    result.map_err(log).ok()
}
