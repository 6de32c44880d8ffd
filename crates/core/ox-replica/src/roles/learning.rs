//! The learner role: forwards client writes to the leader and waits for their transactions.
//!
//! Invariants: a client's requests are forwarded in order; a transaction is matched to its request
//! by session and cxid, because the leader sends no response; session activity is reported to the
//! leader with the next ping. Source: `FollowerRequestProcessor.java`, `CommitProcessor.java`,
//! `LearnerSessionTracker.java`; quorum.md 5.7, 5.8 and 10.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use ox_jute::{Decoder, Jute};
use ox_proto::time::MonotonicMs;
use ox_proto::{
    ErrorCode, Id, OpCode, PacketType, QuorumPacket, Request, SessionId, Txn, TxnRecord,
    WriteOperation, Zxid,
};
use ox_session::ClientId;

use crate::auth::remove_uri_id;
use crate::event_context::{EventContext, PendingConnect, ProposalOrigin};
use crate::protocol::clickhouse::forward;
use crate::protocol::request::{ClientRequest, RequestPayload};
use crate::protocol::revalidation::{RevalidationRequest, Verdict};
use crate::roles::leading::{OversizedPacketWarning, decode_session_touches};
use crate::roles::local_requests::SessionUpgrade;
use crate::roles::old_leader::opcode_for_3_4;
use crate::sessions::client_queue::RetainedRequest;
use crate::writes::audit::AuditContext;
use crate::writes::txn_match::txn_may_match_write;

/// The maximum size of the session list in one ping response, at 12 bytes per session. An Apache
/// ZooKeeper leader drops the connection if a packet exceeds its `jute.maxbuffer`.
const MAX_PING_SESSION_LIST_BYTES: usize = 12 * 50_000;

/// The state of a learner.
#[derive(Debug, Default)]
pub(crate) struct LearnerRole {
    /// The zxid that the leader reports until it commits the first transaction of its epoch.
    epoch_start: Zxid,
    /// Forwarded requests that are waiting for their transactions, by session, oldest first.
    forwarded: BTreeMap<SessionId, VecDeque<ForwardedRequest>>,
    /// The number of forwarded requests that are waiting for their transactions.
    count: usize,
    bytes: usize,
    /// Sync requests that the leader has not answered yet, oldest first.
    syncs: VecDeque<(ClientId, ClientRequest)>,
    /// Connections waiting for session revalidation, in request order.
    revalidations: VecDeque<PendingConnect>,
    /// The sessions that were active since the last ping, with their timeouts.
    touched: BTreeMap<SessionId, i32>,
    oversize_warning: OversizedPacketWarning,
    /// Whether the leader has yet to answer if it has ClickHouse's extensions.
    awaits_extension_answer: bool,
}

#[derive(Debug)]
struct ForwardedRequest {
    cxid: i32,
    /// The forwarded write, or `None` if the request creates a session or upgrades a local session.
    write: Option<WriteOperation>,
    length: usize,
    origin: ProposalOrigin,
}

/// A request to forward to the leader.
struct LeaderRequest<'a> {
    session: SessionId,
    cxid: i32,
    op: OpCode,
    body: &'a [u8],
    ids: Option<&'a Arc<[Id]>>,
}

impl LearnerRole {
    pub(crate) fn new(epoch: u32) -> Self {
        Self {
            epoch_start: Zxid::new(epoch, 0),
            ..Self::default()
        }
    }

    /// Asks the leader whether it has ClickHouse's extensions. The answer precedes the answers to all
    /// later handshakes.
    pub(crate) fn query_extensions(&mut self, context: &mut EventContext<'_>) {
        self.awaits_extension_answer = true;
        let query = forward::query(context.settings.server);
        context.peer.send_to_leader(context.now.monotonic_ms, query);
    }

    /// Advances the last zxid to the start of the epoch, if that admits a client that has `seen` a
    /// higher zxid. This is safe because a serving learner has applied all earlier epochs.
    pub(crate) fn advance_to_epoch_start(&self, context: &mut EventContext<'_>, seen: Zxid) {
        let tree = &mut context.database.tree;
        if tree.last_zxid() < seen && seen <= self.epoch_start {
            tree.advance_to_epoch_start(self.epoch_start.epoch());
        }
    }

    /// Returns the number of requests that are waiting for the leader.
    pub(crate) fn in_flight_request_count(&self) -> usize {
        self.count + self.syncs.len() + self.revalidations.len()
    }

    /// Returns the total size of the requests that are waiting for the leader.
    pub(crate) fn bytes_in_flight(&self) -> usize {
        self.bytes
    }

    /// Records activity on a session whose client is connected to this learner.
    pub(crate) fn touch_session(
        &mut self,
        context: &mut EventContext<'_>,
        session: SessionId,
        at_ms: MonotonicMs,
    ) {
        if !context.touch_local_session(session, at_ms)
            && let Some(client) = context.clients.find_by_session(session)
        {
            client.active_at = client.active_at.max(at_ms);
            self.touched.insert(session, client.timeout_ms);
        }
    }

    /// Records the session activity that an observer reports.
    pub(crate) fn on_observer_session_touches(&mut self, data: &[u8]) {
        self.touched.extend(decode_session_touches(data));
    }

    /// Updates the learner's state after a transaction is applied. If the transaction creates a
    /// session, every learner reports that session to the leader as active.
    pub(crate) fn on_applied(&mut self, record: &TxnRecord) {
        let session = record.header.client_id;
        if let Txn::CreateSession(txn) = &record.txn {
            self.touched.insert(session, txn.timeout_ms);
        }
        if let Txn::CloseSession(_) = &record.txn {
            self.touched.remove(&session);
        }
    }

    /// Removes the forwarded request that produced `record` and returns its requester. Returns
    /// `None` if this server did not forward the request.
    pub(crate) fn take_requester(&mut self, record: &TxnRecord) -> Option<ProposalOrigin> {
        let session = record.header.client_id;
        let waiting = self.forwarded.get_mut(&session)?;
        let is_this = |first: &mut ForwardedRequest| {
            first.cxid == record.header.cxid
                && match &first.write {
                    None => matches!(record.txn, Txn::CreateSession(_)),
                    Some(write) => txn_may_match_write(&record.txn, write),
                }
        };
        let ForwardedRequest { origin, length, .. } = waiting.pop_front_if(is_this)?;
        if waiting.is_empty() {
            self.forwarded.remove(&session);
        }
        self.count -= 1;
        self.bytes -= length;
        Some(origin)
    }

    fn track_forwarded_request(&mut self, session: SessionId, forwarded: ForwardedRequest) {
        self.count += 1;
        self.bytes += forwarded.length;
        self.forwarded
            .entry(session)
            .or_default()
            .push_back(forwarded);
    }

    fn send_request(&mut self, context: &mut EventContext<'_>, request: &LeaderRequest<'_>) {
        let body = request.body;
        if body.len() > Decoder::DEFAULT_MAX_LENGTH {
            self.oversize_warning.warn_once(body.len(), "leader");
        }
        let mut data = Vec::with_capacity(16 + body.len());
        request.session.encode(&mut data);
        request.cxid.encode(&mut data);
        request.op.code().encode(&mut data);
        data.extend_from_slice(body);
        let mut packet = QuorumPacket::with_data(PacketType::Request, QuorumPacket::NO_ZXID, data);
        packet.authinfo = request.ids.cloned();
        context
            .peer
            .send_to_leader(context.now.monotonic_ms, packet);
    }

    /// Creates a session for a client that is connected to this learner.
    pub(crate) fn open_client_session(
        &mut self,
        context: &mut EventContext<'_>,
        pending_connect: PendingConnect,
        timeout_ms: i32,
    ) {
        context.clients.get(pending_connect.client).connecting = true;
        let origin = ProposalOrigin::Connect(pending_connect);
        self.open_session(context, pending_connect.session, timeout_ms, origin);
    }

    fn open_session(
        &mut self,
        context: &mut EventContext<'_>,
        session: SessionId,
        timeout_ms: i32,
        origin: ProposalOrigin,
    ) {
        let forwarded = ForwardedRequest {
            cxid: 0,
            write: None,
            length: 0,
            origin,
        };
        self.track_forwarded_request(session, forwarded);
        let request = LeaderRequest {
            session,
            cxid: 0,
            op: OpCode::CreateSession,
            body: &timeout_ms.to_be_bytes(),
            ids: None,
        };
        self.send_request(context, &request);
    }

    /// Handles a request from a directly connected client, forwarding writes to the leader.
    pub(crate) fn handle_client_request(
        &mut self,
        context: &mut EventContext<'_>,
        client: ClientId,
        session: SessionId,
        request: &mut ClientRequest,
    ) {
        let mut op = request.op;
        if let RequestPayload::Request(Request::Write(write)) = &request.work
            && context.peer.has_older_leader()
        {
            remove_uri_id(&mut request.ids);
            let understood = if context.peer.has_3_4_leader() {
                opcode_for_3_4(op, write)
            } else {
                Ok(op)
            };
            match understood {
                Ok(understood) => op = understood,
                Err(error) => {
                    if context.settings.audit
                        && let Some(intent) = AuditContext::from_write(client, &request.ids, write)
                    {
                        context.effects.audited.push(intent.on_failed(session));
                    }
                    let rejected = request.take().into_rejected(error);
                    return context.respond_in_order(client, session, rejected);
                }
            }
        }
        let (answers, retained) = (request.response_info(), RetainedRequest::new(request));
        let write = match request.work {
            RequestPayload::Request(Request::Write(ref mut write)) => {
                std::mem::replace(write, WriteOperation::CloseSession)
            }
            RequestPayload::Request(Request::Sync(_)) => {
                return self.forward_sync(context, client, session, request.take());
            }
            // Forwarding this would permanently stall an Apache ZooKeeper leader (quorum.md 6.6).
            RequestPayload::Undecodable(error) => {
                if context.settings.audit
                    && let Some(intent) =
                        AuditContext::from_undecodable_write(client, &request.ids, request.op)
                {
                    context.effects.audited.push(intent.on_failed(session));
                }
                return context.respond_in_order(
                    client,
                    session,
                    request.take().into_rejected(error),
                );
            }
            RequestPayload::Request(Request::Read(_) | Request::Watch(_))
            | RequestPayload::Refused(_)
            | RequestPayload::ClickHouseRead(_) => {
                return context.respond_in_order(client, session, request.take());
            }
        };
        let mut ids = &request.ids;
        let envelope;
        let body: &[u8] = match &write {
            WriteOperation::CloseSession => &[],
            WriteOperation::Extended(write) => {
                envelope = forward::seal(write, request.body.as_deref().unwrap_or_default(), ids);
                (op, ids) = (OpCode::SetData, &envelope.1);
                &envelope.0
            }
            WriteOperation::Create(_)
            | WriteOperation::Delete(_)
            | WriteOperation::SetData(_)
            | WriteOperation::SetAcl(_)
            | WriteOperation::Multi(_)
            | WriteOperation::Reconfig(_) => request.body.as_deref().unwrap_or_default(),
        };
        let error = self.upgrade_session_if_needed(context, session, &write);
        let intent = if context.settings.audit {
            AuditContext::from_write(client, &request.ids, &write)
        } else {
            None
        };
        let retained = retained.map(|it| it.with_error(error));
        let queue = &mut context.clients.get(client).queue;
        queue.push_write(intent, retained);
        let forwarded = ForwardedRequest {
            cxid: request.xid.0,
            write: Some(write),
            length: body.len(),
            origin: ProposalOrigin::Request {
                client,
                answers,
                error,
            },
        };
        self.track_forwarded_request(session, forwarded);
        let request = LeaderRequest {
            session,
            cxid: request.xid.0,
            op,
            body,
            ids: Some(ids),
        };
        self.send_request(context, &request);
    }

    /// Asks the leader to upgrade a local session to a global session if the write requires it. If
    /// upgrading is disabled, returns an error code. That code replaces the leader's error in the
    /// response to the client.
    fn upgrade_session_if_needed(
        &mut self,
        context: &mut EventContext<'_>,
        session: SessionId,
        write: &WriteOperation,
    ) -> Option<ErrorCode> {
        match SessionUpgrade::begin_if_needed(context, session, write) {
            SessionUpgrade::NotNeeded => None,
            // As in Apache ZooKeeper, the leader rejects the individual operations of a multi.
            SessionUpgrade::Refused if matches!(write, WriteOperation::Multi(_)) => None,
            SessionUpgrade::Refused => Some(ErrorCode::EphemeralOnLocalSession),
            SessionUpgrade::First(timeout_ms) => {
                self.open_session(context, session, timeout_ms, ProposalOrigin::Upgrade);
                None
            }
        }
    }

    /// Forwards a sync request to the leader. The client's later reads are delayed until this
    /// server has caught up.
    fn forward_sync(
        &mut self,
        context: &mut EventContext<'_>,
        client: ClientId,
        session: SessionId,
        request: ClientRequest,
    ) {
        let queue = &mut context.clients.get(client).queue;
        queue.push_write(None, RetainedRequest::new(&request));
        let to_leader = LeaderRequest {
            session,
            cxid: request.xid.0,
            op: request.op,
            body: request.body.as_deref().unwrap_or_default(),
            ids: Some(&request.ids),
        };
        self.send_request(context, &to_leader);
        self.syncs.push_back((client, request));
    }

    /// Completes the oldest pending sync request. By this point, all commits that preceded it have
    /// been applied.
    pub(crate) fn on_sync_response(&mut self, context: &mut EventContext<'_>) {
        let Some((client, request)) = self.syncs.pop_front() else {
            tracing::warn!("Not expecting a sync.");
            return;
        };
        context.complete_sync(client, &request);
    }

    /// Asks the leader to revalidate the session of a reconnecting client.
    pub(crate) fn reattach_session(
        &mut self,
        context: &mut EventContext<'_>,
        pending_connect: PendingConnect,
        timeout_ms: i32,
    ) {
        (context.clients).begin_reconnection(pending_connect.session, pending_connect.client);
        self.revalidations.push_back(pending_connect);
        let request = RevalidationRequest {
            session: pending_connect.session,
            timeout_ms,
            can_wait: true,
        };
        context
            .peer
            .send_to_leader(context.now.monotonic_ms, request.to_packet());
    }

    /// Handles the leader's response to a session revalidation.
    pub(crate) fn on_revalidate_response(&mut self, context: &mut EventContext<'_>, data: &[u8]) {
        let Some(Verdict {
            session,
            is_valid,
            awaits,
        }) = Verdict::decode(data)
        else {
            tracing::warn!(
                "ignoring a malformed session revalidation response ({} bytes)",
                data.len()
            );
            return;
        };
        if let Some(extensions) = &context.settings.clickhouse
            && session == forward::query_session(context.settings.server)
            && std::mem::take(&mut self.awaits_extension_answer)
        {
            return extensions.on_leader_known(&context.database.tree, is_valid);
        }
        let mut asked = self.revalidations.iter();
        let place = asked.position(|pending_connect| pending_connect.session == session);
        let Some(pending_connect) = place.and_then(|place| self.revalidations.remove(place)) else {
            tracing::warn!(session = %session, "ignoring an unexpected session revalidation response from the leader");
            return;
        };
        context.complete_reconnection(pending_connect, is_valid, awaits);
    }

    /// Reports the recently active sessions without waiting for the leader's ping.
    pub(crate) fn report_active_sessions(&mut self, context: &mut EventContext<'_>) {
        if !self.touched.is_empty() {
            self.on_ping(context, Zxid::ZERO);
        }
    }

    /// Responds to the leader's ping with the recently active sessions.
    pub(crate) fn on_ping(&mut self, context: &mut EventContext<'_>, zxid: Zxid) {
        let touched = std::mem::take(&mut self.touched);
        let mut data = Vec::with_capacity(12 * touched.len());
        for (session, timeout_ms) in touched {
            session.encode(&mut data);
            timeout_ms.encode(&mut data);
        }
        // A response is sent even if no session was active.
        let (first, rest) = data.split_at(data.len().min(MAX_PING_SESSION_LIST_BYTES));
        for part in [first]
            .into_iter()
            .chain(rest.chunks(MAX_PING_SESSION_LIST_BYTES))
        {
            let packet = QuorumPacket::with_data(PacketType::Ping, zxid, part.to_vec());
            context
                .peer
                .send_to_leader(context.now.monotonic_ms, packet);
        }
    }

    /// Asserts that the in-flight request counters are consistent with the request queues.
    pub(crate) fn assert_invariants(&self) {
        let lengths = self.forwarded.values().map(VecDeque::len);
        assert!(lengths.clone().all(|length| length > 0), "no empty queues");
        assert_eq!(lengths.sum::<usize>(), self.count, "requests in flight");
        let bytes = self.forwarded.values().flatten().map(|sent| sent.length);
        assert_eq!(bytes.sum::<usize>(), self.bytes, "bytes in flight");
    }
}
