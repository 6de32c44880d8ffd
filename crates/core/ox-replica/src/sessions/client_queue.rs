//! Per-client FIFO ordering: a read waits for the client's earlier writes, and is served before its
//! later writes are applied.
//!
//! Invariant: the head of the queue is always a write. Source: `CommitProcessor.java`;
//! client-protocol.md 3.4, quorum.md 10.3.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use ox_jute::Decoder;
use ox_proto::clickhouse::ExtendedWrite;
use ox_proto::{ErrorCode, Id, OpCode, Request, Txn, TxnRecord, WriteOperation, Xid};

use crate::protocol::failure::FailedWrite;
use crate::protocol::request::ResponseInfo;
use crate::protocol::request::{ClientRequest, RequestPayload};
use crate::writes::audit::AuditContext;
use crate::writes::txn_match::txn_may_match_write;

/// An encoded write or sync request, kept so that it can be resent to the next leader.
#[derive(Debug)]
pub(crate) struct RetainedRequest {
    pub(crate) info: ResponseInfo,
    /// The error that replaces the leader's if the request fails.
    pub(crate) error: Option<ErrorCode>,
    ids: Arc<[Id]>,
    body: Bytes,
    /// The decoded request if it uses ClickHouse's extensions, whose responses depend on it.
    extended: Option<Arc<ExtendedWrite>>,
}

impl RetainedRequest {
    /// Returns `None` if the request has no encoded body, as on a standalone server.
    #[inline]
    pub(crate) fn new(request: &ClientRequest) -> Option<Self> {
        Some(Self {
            body: request.body.clone()?,
            info: request.response_info(),
            error: None,
            ids: Arc::clone(&request.ids),
            extended: request.work.as_extended_write().cloned(),
        })
    }

    pub(crate) fn with_error(self, error: Option<ErrorCode>) -> Self {
        Self { error, ..self }
    }

    fn decode_payload(&self, max_record: usize) -> RequestPayload {
        if let Some(write) = self.extended.clone() {
            return RequestPayload::Request(Request::Write(WriteOperation::Extended(write)));
        }
        let mut input = Decoder::zero_copy(&self.body).with_limit(max_record);
        RequestPayload::decode(self.info.op, &mut input)
    }

    pub(crate) fn decode(self, max_record: usize) -> ClientRequest {
        ClientRequest {
            xid: self.info.xid,
            op: self.info.op,
            work: self.decode_payload(max_record),
            ids: self.ids,
            received: self.info.received,
            size: self.body.len(),
            expected_bytes: 0,
            body: Some(self.body),
        }
    }

    /// Returns whether `record`, a transaction of the same session, can be this write's outcome.
    pub(crate) fn may_have_produced(&self, record: &TxnRecord, max_record: usize) -> bool {
        self.info.xid.0 == record.header.cxid
            && match self.decode_payload(max_record) {
                RequestPayload::Request(Request::Write(write)) => {
                    txn_may_match_write(&record.txn, &write)
                }
                _ => matches!(record.txn, Txn::Error(_)),
            }
    }
}

/// One client's pending requests, in arrival order.
#[derive(Debug, Default)]
pub(crate) struct ClientQueue {
    waiting: VecDeque<QueuedRequest>,
    /// The pending writes that have failed and are not retained, oldest first.
    failed: VecDeque<(Xid, Box<FailedWrite>)>,
}

#[derive(Debug)]
enum QueuedRequest {
    /// A write that is waiting for its transaction to commit, or a sync request that is waiting for
    /// the leader.
    Write(Option<Box<AuditContext>>, Option<RetainedRequest>),
    /// A read that is waiting for the preceding write to complete. It is boxed to keep the far more
    /// common writes small.
    Read(Box<ClientRequest>),
}

impl ClientQueue {
    /// Returns whether the queue is empty, in which case a read can be served immediately.
    pub(crate) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Queues an in-flight write with its audit details.
    #[inline]
    pub(crate) fn push_write(
        &mut self,
        audit_context: Option<Box<AuditContext>>,
        request: Option<RetainedRequest>,
    ) {
        (self.waiting).push_back(QueuedRequest::Write(audit_context, request));
    }

    /// Queues a read behind the pending writes.
    pub(crate) fn push_read(&mut self, request: ClientRequest) {
        assert!(!self.is_empty(), "a queued read must follow a write");
        self.waiting
            .push_back(QueuedRequest::Read(Box::new(request)));
    }

    /// Returns the write at the head of the queue if it uses ClickHouse's extensions.
    #[inline]
    pub(crate) fn extended_write(&self) -> Option<Arc<ExtendedWrite>> {
        match self.waiting.front()? {
            QueuedRequest::Write(_, request) => request.as_ref()?.extended.clone(),
            QueuedRequest::Read(_) => None,
        }
    }

    /// Keeps the failed operation of the last write, which is not retained.
    pub(crate) fn push_failure(&mut self, xid: Xid, failure: Box<FailedWrite>) {
        self.failed.push_back((xid, failure));
    }

    /// Returns the operation at which the write at the head of the queue has failed with `txn`.
    pub(crate) fn take_failure(
        &mut self,
        xid: Xid,
        txn: &Txn,
        max_record: usize,
    ) -> Option<Box<FailedWrite>> {
        match self.waiting.front()? {
            QueuedRequest::Write(_, Some(request)) => {
                FailedWrite::find(&request.decode_payload(max_record), txn)
            }
            _ => Some(self.failed.pop_front_if(|(first, _)| *first == xid)?.1),
        }
    }

    /// Removes the completed write at the head of the queue.
    #[inline]
    pub(crate) fn pop_committed_write(&mut self) -> Option<Box<AuditContext>> {
        match self.waiting.pop_front() {
            Some(QueuedRequest::Write(intent, _)) => intent,
            Some(QueuedRequest::Read(_)) | None => {
                panic!("the head of the queue must be the committed write")
            }
        }
    }

    /// Returns whether the head of the queue is a read.
    #[inline]
    pub(crate) fn has_ready_read(&self) -> bool {
        matches!(self.waiting.front(), Some(QueuedRequest::Read(_)))
    }

    /// Removes and returns the head of the queue if it is a read.
    pub(crate) fn pop_read(&mut self) -> Option<Box<ClientRequest>> {
        match self
            .waiting
            .pop_front_if(|first| matches!(first, QueuedRequest::Read(_)))
        {
            Some(QueuedRequest::Read(request)) => Some(request),
            Some(QueuedRequest::Write(..)) | None => None,
        }
    }

    /// Returns whether every pending request can be resent to another leader.
    pub(crate) fn can_be_resent(&self) -> bool {
        self.waiting.iter().all(|queued| match queued {
            QueuedRequest::Write(_, request) => {
                (request.as_ref()).is_some_and(|request| request.info.op != OpCode::Reconfig)
            }
            QueuedRequest::Read(_) => true,
        })
    }

    /// Returns the oldest pending write, ignoring syncs.
    pub(crate) fn first_write(&self) -> Option<&RetainedRequest> {
        self.waiting.iter().find_map(|queued| match queued {
            QueuedRequest::Write(_, request) => request.as_ref().filter(|it| it.info.write),
            QueuedRequest::Read(_) => None,
        })
    }

    /// Removes and returns the head of the queue if it is a sync request.
    pub(crate) fn pop_sync(&mut self) -> Option<RetainedRequest> {
        let is_sync = |first: &mut QueuedRequest| matches!(first, QueuedRequest::Write(_, Some(it)) if !it.info.write);
        match self.waiting.pop_front_if(is_sync)? {
            QueuedRequest::Write(_, request) => request,
            QueuedRequest::Read(_) => None,
        }
    }

    /// Removes and returns all pending requests, in order.
    pub(crate) fn take_requests(&mut self, max_record: usize) -> Vec<ClientRequest> {
        let requests = self.waiting.drain(..).filter_map(|queued| match queued {
            QueuedRequest::Write(_, request) => Some(request?.decode(max_record)),
            QueuedRequest::Read(request) => Some(*request),
        });
        requests.collect()
    }

    /// Asserts that the head of the queue is not a read, because a read is queued only behind a
    /// pending write.
    pub(crate) fn assert_invariants(&self) {
        let first = self.waiting.front();
        let waits_for_nothing = matches!(first, Some(QueuedRequest::Read(_)));
        assert!(!waits_for_nothing, "the head of the queue must be a write");
    }

    /// Discards all pending requests.
    pub(crate) fn clear(&mut self) {
        self.waiting.clear();
        self.failed.clear();
    }
}
