//! Builds valid single-server histories that tests then corrupt.

use std::sync::Arc;

use crate::access::ConnectionIdentities;
use crate::check_all;
use crate::coverage::Exemption;
use crate::history::{ConnectionId, EventKind, History, OpId, Operation, ServerLog};
use crate::model::{TreeModel, TreeView, TxnHeader};
use crate::property::ConsistencyProperty;
use crate::report::{CheckOptions, CheckReport};
use crate::request::{CreateMode, Request, RequestOutcome, Response, Stat, open_acl};
use crate::txn::{Txn, TxnChange, compute_fingerprint};
use crate::writes::{self, ExpectedResult};

pub(crate) struct HistoryBuilder {
    pub(crate) history: History,
    pub(crate) options: CheckOptions,
    model: TreeModel,
    now: i64,
    pub(crate) xid: i32,
    zxid: i64,
}

pub(crate) fn create_request(path: &str) -> Request {
    create_request_with_mode(path, CreateMode::Persistent)
}

pub(crate) fn create_request_with_mode(path: &str, mode: CreateMode) -> Request {
    Request::Create {
        path: path.into(),
        data: None,
        acl: open_acl(),
        mode,
    }
}

pub(crate) fn set_data_request(path: &str, data: &str) -> Request {
    Request::SetData {
        path: path.into(),
        data: Some(data.as_bytes().into()),
        version: -1,
    }
}

pub(crate) fn delete_request(path: &str) -> Request {
    Request::Delete {
        path: path.into(),
        version: -1,
    }
}

pub(crate) fn get_data_request(path: &str) -> Request {
    let path = path.into();
    Request::GetData { path, watch: false }
}

pub(crate) fn exists_request(path: &str) -> Request {
    let path = path.into();
    Request::Exists { path, watch: false }
}

pub(crate) fn get_children_request(path: &str) -> Request {
    let path = path.into();
    Request::GetChildren { path, watch: false }
}

/// Sets the watch flag of `request`.
pub(crate) fn with_watch(mut request: Request) -> Request {
    match &mut request {
        Request::GetData { watch, .. }
        | Request::Exists { watch, .. }
        | Request::GetChildren { watch, .. } => *watch = true,
        _ => panic!("{request:?} cannot set a watch"),
    }
    request
}

impl HistoryBuilder {
    pub(crate) fn new() -> Self {
        Self {
            history: History::new(),
            options: CheckOptions::default(),
            model: TreeModel::with_initial_tree(),
            now: 0,
            xid: 0,
            zxid: 0,
        }
    }

    pub(crate) fn operation_mut(&mut self, id: OpId) -> &mut Operation {
        &mut self.history.operations[id.index()]
    }

    pub(crate) fn advance_clock(&mut self, time: i64) -> i64 {
        self.now += time;
        self.now
    }

    /// Opens a connection, creating the session if it is new.
    pub(crate) fn connect(&mut self, session: i64) -> ConnectionId {
        if self.model.session_lifetime(session).from.is_none() {
            let timeout_ms = 10_000;
            self.commit_txn(session, 0, TxnChange::CreateSession { timeout_ms });
        }
        let at = self.advance_clock(1);
        self.history.record_connection(session, 1, 10_000, at)
    }

    /// Sends a write and records its response.
    pub(crate) fn write(&mut self, connection: ConnectionId, request: Request) -> OpId {
        let id = self.send(connection, request);
        self.commit_write(id);
        self.respond_to_write(id);
        id
    }

    pub(crate) fn send(&mut self, connection: ConnectionId, request: Request) -> OpId {
        self.xid += 1;
        let at = self.advance_clock(1);
        self.history
            .record_request(connection, self.xid, request, at)
    }

    /// Commits the transaction for a write that was already sent.
    pub(crate) fn commit_write(&mut self, id: OpId) {
        let write = self.history.operations[id.index()].clone();
        let header = TxnHeader {
            zxid: self.zxid + 1,
            session: write.session,
            time: self.now,
        };
        let expected = {
            let mut view = TreeView::new(&self.model, self.history.txns.len());
            let identities = ConnectionIdentities {
                connection: &self.history.connections[write.connection.index()],
                stamp: write.sent,
            };
            writes::predict_result(&mut view, header, &identities, &write.request)
        };
        let change = match (expected, &write.request) {
            (ExpectedResult::Change(change), _) => change,
            (ExpectedResult::Error(code), _) => TxnChange::Error(code),
            (ExpectedResult::FailedPart(failed, code), Request::Multi(parts)) => {
                let code = |index| match index {
                    index if index < failed => 0,
                    index if index == failed => code,
                    _ => -2,
                };
                TxnChange::Multi(
                    (0..parts.len())
                        .map(|i| TxnChange::Error(code(i)))
                        .collect(),
                )
            }
            (_, Request::CloseSession) => {
                let paths = self
                    .model
                    .ephemerals_at(write.session, self.history.txns.len());
                let paths = Some(paths.into_iter().map(Arc::from).collect());
                TxnChange::CloseSession { paths }
            }
            (expected, request) => {
                panic!("{request:?} has the unsupported expected result {expected:?}")
            }
        };
        self.commit_txn(write.session, write.xid, change);
    }

    /// Records the response to the most recently committed write.
    pub(crate) fn respond_to_write(&mut self, id: OpId) {
        let txn = self.history.txns.last().expect("a transaction").clone();
        let stats = self.model.txn_stats(self.history.txns.len() - 1).to_vec();
        let outcome = match &txn.change {
            TxnChange::Multi(parts) => {
                let failed = txn.change.is_failed();
                let pairs = parts.iter().zip(stats);
                let outcomes = pairs.map(|(part, stat)| match part {
                    TxnChange::Error(code) => RequestOutcome::Error(*code),
                    _ if failed => RequestOutcome::Error(0),
                    _ => outcome_for_change(part, stat),
                });
                RequestOutcome::Ok(Response::Multi(outcomes.collect()))
            }
            TxnChange::Error(code) => RequestOutcome::Error(*code),
            change => outcome_for_change(change, stats[0]),
        };
        let at = self.advance_clock(1);
        self.history.record_response(id, at, txn.zxid, outcome);
    }

    /// Sends a request that produces no transaction and records its response.
    pub(crate) fn read(&mut self, connection: ConnectionId, request: Request) -> OpId {
        let id = self.send(connection, request);
        self.respond_to_read(id);
        id
    }

    /// Records the response to a read, based on the current state.
    pub(crate) fn respond_to_read(&mut self, id: OpId) {
        let request = self.history.operations[id.index()].request.clone();
        let outcome = self.read_result(&request);
        let (at, zxid) = (self.advance_clock(1), self.zxid);
        self.history.record_response(id, at, zxid, outcome);
    }

    fn read_result(&self, request: &Request) -> RequestOutcome {
        let count = self.history.txns.len();
        if let Request::MultiRead(parts) = request {
            return RequestOutcome::Ok(Response::Multi(
                parts.iter().map(|p| self.read_result(p)).collect(),
            ));
        }
        let path = request.path().map_or("", |path| path);
        let node = self.model.node_at(path, count);
        let answer = match request {
            Request::GetData { .. } => node.map(|n| Response::Data(n.data.clone(), n.to_stat())),
            Request::Exists { .. } => node.map(|n| Response::Stat(n.to_stat())),
            Request::GetAcl { .. } => node.map(|n| Response::Acl(Arc::clone(&n.acl), n.to_stat())),
            Request::GetChildren { .. } => node.map(|n| {
                let prefix = if path == "/" { "" } else { path };
                let below = self.model.descendants_at(path, count);
                let names = below.filter_map(|(below, _)| {
                    let name = below.strip_prefix(prefix)?.strip_prefix('/')?;
                    (!name.contains('/')).then(|| name.into())
                });
                Response::Children(names.collect(), Some(n.to_stat()))
            }),
            _ => Some(Response::Done),
        };
        answer.map_or(RequestOutcome::Error(-101), RequestOutcome::Ok)
    }

    /// Records a watch event triggered by the last committed transaction.
    pub(crate) fn record_watch_event(
        &mut self,
        connection: ConnectionId,
        kind: EventKind,
        path: &str,
    ) {
        let (at, zxid) = (self.advance_clock(1), self.zxid);
        self.history
            .record_watch_event(connection, kind, path, Some(zxid), at);
    }

    /// Removes a response from the history.
    pub(crate) fn remove_response(&mut self, id: OpId) {
        let operation = self.operation_mut(id);
        operation.returned = None;
        operation.zxid = 0;
        operation.outcome = RequestOutcome::Unknown;
    }

    /// Commits a transaction.
    pub(crate) fn commit_txn(&mut self, session: i64, cxid: i32, change: TxnChange) {
        self.zxid += 1;
        let now = self.now;
        let txn = Txn {
            zxid: self.zxid,
            session,
            cxid,
            time: now,
            at: Some(now),
            fingerprint: compute_fingerprint(format!("{}{change:?}", self.zxid).as_bytes()),
            change,
        };
        self.model.push(&txn);
        self.history.record_txn(txn);
    }

    /// Simulates a leader election, so that subsequent zxids belong to the next epoch.
    pub(crate) fn elect_new_leader(&mut self) {
        self.zxid = ((self.zxid >> 32) + 1) << 32;
    }

    /// Records a complete transaction log and all tree digests for each server. `servers` is the
    /// number of servers.
    pub(crate) fn record_logs(&mut self, servers: u64) {
        let txns = self.history.txns.iter();
        let entries: Vec<(i64, u64)> = txns.map(|txn| (txn.zxid, txn.fingerprint)).collect();
        for server in 1..=servers {
            for (count, (zxid, _)) in entries.iter().enumerate() {
                let digest = self.model.digest_at(count + 1);
                self.history.record_digest(server, *zxid, digest);
            }
            self.history.record_server_log(ServerLog {
                server,
                covered: 0,
                entries: entries.clone(),
                applied: self.zxid,
            });
        }
    }

    pub(crate) fn run_checks(&self) -> CheckReport {
        check_all(&self.history, &self.options)
    }

    #[track_caller]
    pub(crate) fn assert_valid(&self) {
        let report = self.run_checks();
        assert!(report.is_ok(), "{report}");
    }

    /// Asserts that the history is valid, with `count` uses of `exemption`.
    #[track_caller]
    pub(crate) fn assert_exempted(&self, exemption: Exemption, count: usize) {
        let report = self.run_checks();
        assert!(report.is_ok(), "{report}");
        assert_eq!(report.coverage.exempted(exemption), count, "{report}");
    }

    #[track_caller]
    pub(crate) fn assert_violates(&self, property: ConsistencyProperty) {
        let report = self.run_checks();
        assert!(
            0 < report.violation_count(property),
            "expected a violation of {property}: {report}"
        );
    }
}

fn outcome_for_change(change: &TxnChange, stat: Option<Stat>) -> RequestOutcome {
    RequestOutcome::Ok(match (change, stat) {
        (TxnChange::Create { path, .. }, Some(stat)) => Response::Created(Arc::clone(path), stat),
        (TxnChange::SetData { .. } | TxnChange::SetAcl { .. }, Some(stat)) => Response::Stat(stat),
        _ => Response::Done,
    })
}
