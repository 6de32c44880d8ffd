//! Records the requests and responses of clients for `ox-check`.
//!
//! Invariant: a request is recorded before it is sent, and a response or event after it has
//! arrived, so the order of the records is one that the clients have seen.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Instant, SystemTime, UNIX_EPOCH};

use ox_check::{
    ConnectionId, CreateMode, EventKind, OpId, Request, RequestOutcome, Response, SetWatches,
    Timestamp, Txn, TxnChange, open_acl,
};

use crate::wire::{JuteReader, JuteWriter, Reply, SESSION_EXPIRED, WatchEvent, op};

/// The allowed skew between the wall clock and the recorder's clock, in milliseconds. Servers put
/// wall-clock time into transactions, and the clock may be adjusted during a test.
pub(super) const CLOCK_SKEW_MS: Timestamp = 500;

/// Records the operations of all clients in a test run into one shared history.
#[derive(Debug)]
pub struct HistoryRecorder {
    started: Instant,
    /// The start time in Unix milliseconds.
    begun_ms: Timestamp,
    servers: Vec<SocketAddr>,
    history: Mutex<ox_check::History>,
}

impl HistoryRecorder {
    /// Creates a recorder with an empty history for a run against these servers.
    pub fn new(servers: &[SocketAddr]) -> Arc<Self> {
        let since_1970 = SystemTime::now().duration_since(UNIX_EPOCH);
        let since_1970 = since_1970
            .expect("the clock is after the Unix epoch")
            .as_millis();
        Arc::new(Self {
            started: Instant::now(),
            begun_ms: Timestamp::try_from(since_1970).expect("the value is in range"),
            servers: servers.to_vec(),
            history: Mutex::default(),
        })
    }

    /// Returns the history recorded so far.
    pub fn history(&self) -> ox_check::History {
        self.lock_history().clone()
    }

    /// Returns the milliseconds since the start of the run.
    pub(crate) fn elapsed_ms(&self) -> Timestamp {
        Timestamp::try_from(self.started.elapsed().as_millis()).expect("the value is in range")
    }

    /// Returns a copy of `txn`. If it is a closeSession transaction, the copy includes a lower
    /// bound on its commit time, which is used to check that the session did not expire too early.
    pub(super) fn copy_txn_with_commit_time(&self, txn: &Txn) -> Txn {
        let ends = matches!(txn.change, TxnChange::CloseSession { .. });
        Txn {
            at: ends.then_some(txn.time - self.begun_ms - CLOCK_SKEW_MS),
            ..txn.clone()
        }
    }

    /// Records that a server has granted a session on a connection.
    pub(crate) fn record_connect(
        &self,
        session: i64,
        server: SocketAddr,
        timeout: i32,
    ) -> ConnectionId {
        let number = self.servers.iter().position(|known| *known == server);
        let number = number.expect("a server of the run") + 1;
        let number = u64::try_from(number).expect("the value is in range");
        let mut history = self.lock_history();
        let now = self.elapsed_ms();
        history.record_session_activity(session, now);
        history.record_connection(session, number, Timestamp::from(timeout), now)
    }

    pub(crate) fn record_disconnect(&self, connection: ConnectionId) {
        self.lock_history()
            .record_disconnection(connection, self.elapsed_ms());
    }

    pub(crate) fn record_request(
        &self,
        connection: ConnectionId,
        xid: i32,
        opcode: i32,
        body: &JuteWriter,
    ) -> OpId {
        let request = decode_request(opcode, &mut JuteReader(&body.0));
        self.lock_history()
            .record_request(connection, xid, request, self.elapsed_ms())
    }

    pub(crate) fn on_response(&self, operation: OpId, opcode: i32, reply: &Reply) {
        let outcome = match reply.error {
            0 => RequestOutcome::Ok(decode_response(opcode, &mut JuteReader(&reply.body))),
            error => RequestOutcome::Error(error),
        };
        let now = self.elapsed_ms();
        let mut history = self.lock_history();
        history.record_response(operation, now, reply.zxid, outcome);
        if reply.error != SESSION_EXPIRED {
            let index = usize::try_from(operation.0).expect("the value is in range");
            let session = history.operations()[index].session;
            history.record_session_activity(session, now);
        }
    }

    pub(crate) fn record_event(&self, connection: ConnectionId, event: &WatchEvent) {
        let kind = match event.kind {
            1 => EventKind::Created,
            2 => EventKind::Deleted,
            3 => EventKind::DataChanged,
            4 => EventKind::ChildrenChanged,
            other => panic!("event of kind {other}"),
        };
        let zxid = Some(event.zxid).filter(|zxid| *zxid > 0);
        let mut history = self.lock_history();
        history.record_watch_event(
            connection,
            kind,
            event.path.as_str(),
            zxid,
            self.elapsed_ms(),
        );
    }

    fn lock_history(&self) -> MutexGuard<'_, ox_check::History> {
        self.history.lock().expect("the mutex is not poisoned")
    }
}

/// Decodes a request body. Only the request types that the workload sends are supported.
fn decode_request(opcode: i32, body: &mut JuteReader<'_>) -> Request {
    let path = |body: &mut JuteReader<'_>| body.read_string().into();
    match opcode {
        op::CREATE => Request::Create {
            path: path(body),
            data: body.read_buffer().map(Into::into),
            acl: {
                body.read_acl();
                open_acl()
            },
            mode: match body.read_int() {
                0 => CreateMode::Persistent,
                1 => CreateMode::Ephemeral,
                2 => CreateMode::PersistentSequential,
                other => panic!("unexpected create flags {other}"),
            },
        },
        op::DELETE => Request::Delete {
            path: path(body),
            version: body.read_int(),
        },
        op::SET_DATA => Request::SetData {
            path: path(body),
            data: body.read_buffer().map(Into::into),
            version: body.read_int(),
        },
        op::GET_DATA => Request::GetData {
            path: path(body),
            watch: body.read_bool(),
        },
        op::SYNC => Request::Sync { path: path(body) },
        op::MULTI => {
            let mut parts = Vec::new();
            while let Some(opcode) = read_multi_header(body) {
                parts.push(decode_request(opcode, body));
            }
            Request::Multi(parts)
        }
        op::SET_WATCHES => Request::SetWatches(Box::new(SetWatches {
            relative_zxid: body.read_long(),
            data: body.read_strings().into_iter().map(Into::into).collect(),
            ..SetWatches::default()
        })),
        op::CLOSE_SESSION => Request::CloseSession,
        other => panic!("unexpected opcode {other}"),
    }
}

/// Decodes the body of a successful response.
fn decode_response(opcode: i32, body: &mut JuteReader<'_>) -> Response {
    match opcode {
        op::CREATE => Response::Path(body.read_string().into()),
        op::SET_DATA => Response::Stat(body.read_stat()),
        op::GET_DATA => {
            let data = body.read_buffer().map(Into::into);
            Response::Data(data, body.read_stat())
        }
        op::MULTI => {
            let mut outcomes = Vec::new();
            while let Some(opcode) = read_multi_header(body) {
                outcomes.push(match opcode {
                    -1 => RequestOutcome::Error(body.read_int()),
                    opcode => RequestOutcome::Ok(decode_response(opcode, body)),
                });
            }
            Response::Multi(outcomes)
        }
        _ => Response::Done,
    }
}

/// Reads the next multi header and returns its opcode, or `None` after the last operation.
fn read_multi_header(body: &mut JuteReader<'_>) -> Option<i32> {
    let (opcode, done, _error) = (body.read_int(), body.read_bool(), body.read_int());
    (!done).then_some(opcode)
}

#[cfg(test)]
mod tests {
    use ox_check::{CheckOptions, ConsistencyProperty, check_all};

    use super::*;

    #[test]
    fn early_session_expiry_is_detected() {
        let server = SocketAddr::from(([127, 0, 0, 1], 1));
        for (after_ms, is_early) in [(2_000, true), (12_000, false)] {
            let recorder = HistoryRecorder::new(&[server]);
            recorder.record_connect(7, server, 10_000);
            let mut history = recorder.history();
            let changes = [
                TxnChange::CreateSession { timeout_ms: 10_000 },
                TxnChange::CloseSession { paths: None },
            ];
            for (zxid, change) in (1..).zip(changes) {
                history.record_txn(recorder.copy_txn_with_commit_time(&Txn {
                    zxid,
                    session: 7,
                    cxid: 0,
                    time: recorder.begun_ms + after_ms,
                    at: None,
                    fingerprint: 0,
                    change,
                }));
            }
            let report = check_all(&history, &CheckOptions::default());
            let mut found = report.violations.iter();
            let found = found.any(|found| found.property == ConsistencyProperty::SessionExpiry);
            assert_eq!(found, is_early, "after {after_ms} ms: {report}");
        }
    }
}
