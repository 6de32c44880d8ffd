//! The leader role: prepares transactions, expires sessions, and deletes empty containers.
//!
//! Invariants: a request fails if its session has moved to another server; nothing is prepared for
//! a closing session; every allocated zxid is proposed, even for undecodable requests, so zxids
//! have no gaps or duplicates. Source: `LeaderZooKeeperServer.java`, `LeaderSessionTracker.java`,
//! `PrepRequestProcessor.java`; client-protocol.md 11, quorum.md 6.6 and 10.

use std::collections::{BTreeMap, VecDeque};

use bytes::{Bytes, BytesMut};
use ox_jute::Decoder;
use ox_proto::time::{MonotonicMs, WallMs, earlier};
use ox_proto::{
    CreateSessionTxn, EnsembleConfig, ErrorCode, ErrorTxn, Id, Request, ServerId, SessionId, Txn,
    TxnHeader, TxnRecord, WriteOperation, Zxid,
};
use ox_session::{ClientId, SessionTracker, first_session_id};

use crate::event_context::{EventContext, PendingConnect, PendingTxn, ProposalOrigin};
use crate::protocol::failure::FailedWrite;
use crate::protocol::request::{ClientRequest, RequestPayload};
use crate::protocol::revalidation::Verdict;
use crate::roles::local_requests::SessionUpgrade;
use crate::sessions::client_queue::RetainedRequest;
use crate::writes::audit::AuditContext;
use crate::writes::pending::PendingView;
use crate::writes::prep::{PrepareContext, TxnPreparer};
use crate::writes::reaper::ZnodeReaper;
use crate::writes::reconfig::{ReconfigPlanner, config_from_txn};

mod expiry;
mod learners;
mod ownership;

use expiry::ExpiryState;
pub(crate) use learners::decode_session_touches;
use ownership::{Owner, Requester, SessionOwners};

/// The state of a leader.
#[derive(Debug)]
pub(crate) struct LeaderRole {
    prep: TxnPreparer,
    tracker: SessionTracker,
    expiry: ExpiryState,
    reaper: ZnodeReaper,
    owners: SessionOwners,
    /// The `sync` requests of this server's clients that wait for a quorum.
    syncs: VecDeque<(ClientId, ClientRequest)>,
    /// The reconnections to this server that wait for a quorum.
    reconnections: VecDeque<(PendingConnect, Verdict)>,
    /// The zxid and size in bytes of each unapplied proposal, oldest first.
    proposed: VecDeque<(Zxid, usize)>,
    proposed_bytes: usize,
    oversize_warning: OversizedPacketWarning,
    /// A shared buffer for the small records that are sent to learners.
    for_learners: BytesMut,
}

/// Logs a one-time warning about packets that may exceed a peer's size limit. This matters only for
/// Apache ZooKeeper peers, whose `jute.maxbuffer` is unknown. An Oxkeeper peer accepts any packet
/// that another server has accepted.
#[derive(Debug, Default)]
pub(crate) struct OversizedPacketWarning {
    is_logged: bool,
}

impl OversizedPacketWarning {
    /// Logs a warning the first time that an oversized packet is sent. `peer` describes the
    /// recipient in the log message.
    pub(crate) fn warn_once(&mut self, length: usize, peer: &str) {
        if !std::mem::replace(&mut self.is_logged, true) {
            tracing::warn!(
                "replicating a large transaction of {length} bytes. A {peer} that runs \
                 Apache ZooKeeper with a smaller jute.maxbuffer cannot synchronize; set the \
                 same jute.maxbuffer on all servers"
            );
        }
    }
}

/// The session and authorization context for which a transaction is prepared.
struct TxnRequest<'a> {
    session: SessionId,
    /// The client's request ID, or 0 if there is no client request.
    cxid: i32,
    ids: &'a [Id],
    /// The result of validating the session for a write. It is an error if the session has expired
    /// or has moved to another server.
    writes: Result<(), ErrorCode>,
    /// The result of checking that the session is allowed to create ephemeral znodes.
    ephemerals: Result<(), ErrorCode>,
    /// The requester that receives the result, if the client is connected to this server.
    origin: Option<ProposalOrigin>,
}

impl TxnRequest<'_> {
    /// Returns the request context for a transaction that the server initiates without a client
    /// request.
    fn server_initiated(session: SessionId) -> Self {
        Self {
            session,
            cxid: 0,
            ids: &[],
            writes: Ok(()),
            ephemerals: Ok(()),
            origin: None,
        }
    }

    fn prepare_context<'a>(
        &'a self,
        context: &'a EventContext<'_>,
        zxid: Zxid,
    ) -> PrepareContext<'a> {
        PrepareContext {
            tree: &context.database.tree,
            limits: context.database.write_limits(),
            members: ReconfigPlanner::new(context.settings, context.peer, context.now),
            zxid,
            time: context.now.wall_ms,
            session: self.session,
            ids: self.ids,
            writes: self.writes,
            ephemerals: self.ephemerals,
        }
    }

    fn build_txn_header(&self, context: &EventContext<'_>, zxid: Zxid, txn: &Txn) -> TxnHeader {
        TxnHeader {
            client_id: self.session,
            cxid: self.cxid,
            zxid,
            time: context.now.wall_ms.0,
            op: txn.opcode(),
        }
    }
}

impl LeaderRole {
    /// The allocation size of the buffer for records sent to learners.
    const LEARNER_BUFFER_SIZE: usize = 16 << 10;

    /// Creates the leader state from the committed database. The timeout of every session is
    /// restarted.
    pub(crate) fn new(context: &EventContext<'_>) -> Self {
        let (settings, now) = (context.settings, context.now.monotonic_ms);
        let mut tracker = SessionTracker::new(settings.tick_ms);
        for (&session, &timeout_ms) in &context.database.sessions {
            tracker.open(session, timeout_ms, now);
        }
        Self {
            prep: TxnPreparer::new(&context.database.tree, context.hash_seed, settings),
            tracker,
            expiry: ExpiryState::new(context),
            reaper: ZnodeReaper::new(settings.reaper, now),
            owners: SessionOwners::default(),
            syncs: VecDeque::new(),
            reconnections: VecDeque::new(),
            proposed: VecDeque::new(),
            proposed_bytes: 0,
            oversize_warning: OversizedPacketWarning::default(),
            for_learners: BytesMut::new(),
        }
    }

    /// Returns the next deadline.
    pub(crate) fn poll_timeout(&self) -> Option<MonotonicMs> {
        let sessions = earlier(self.next_expiry(), self.owners.poll_timeout());
        earlier(sessions, Some(self.reaper.poll_timeout()))
    }

    /// Returns the global sessions, keyed by expiry time.
    pub(crate) fn tracked_sessions(&self) -> BTreeMap<MonotonicMs, Vec<SessionId>> {
        self.tracker.sessions_by_expiry()
    }

    /// Returns the total size of the unapplied proposals.
    pub(crate) fn proposed_bytes(&self) -> usize {
        self.proposed_bytes
    }

    /// Records activity on a session whose client is connected directly to the leader. Returns
    /// false if the session has expired or is closing.
    pub(crate) fn touch_session(
        &mut self,
        context: &mut EventContext<'_>,
        session: SessionId,
        at_ms: MonotonicMs,
    ) -> bool {
        context.touch_local_session(session, at_ms)
            || self.tracker.touch_session(session, None, at_ms)
    }

    /// Resumes the session of a client that has reconnected directly to the leader, or rejects the
    /// client if the session has expired.
    pub(crate) fn reattach_session(
        &mut self,
        context: &mut EventContext<'_>,
        pending_connect: PendingConnect,
        timeout_ms: i32,
    ) {
        let (session, now) = (pending_connect.session, context.now.monotonic_ms);
        if context.peer.is_standalone() {
            let is_open = self.renew_session(session, timeout_ms, now);
            return context.complete_reconnection(pending_connect, is_open, None);
        }
        (context.clients).begin_reconnection(session, pending_connect.client);
        let requester = Requester::Local(pending_connect);
        self.move_session(context, session, timeout_ms, requester);
    }

    /// Restarts a session's timeout with the value that its connection has negotiated. Returns
    /// false if the session has expired.
    pub(crate) fn renew_session(
        &mut self,
        session: SessionId,
        timeout_ms: i32,
        now: MonotonicMs,
    ) -> bool {
        self.tracker.touch_session(session, Some(timeout_ms), now)
    }

    /// Completes the oldest `sync` of this server's clients.
    pub(crate) fn on_synced(&mut self, context: &mut EventContext<'_>) {
        if let Some((client, request)) = self.syncs.pop_front() {
            context.complete_sync(client, &request);
        }
    }

    /// Completes the oldest reconnection to this server.
    pub(crate) fn on_revalidated(&mut self, context: &mut EventContext<'_>) {
        if let Some((pending, verdict)) = self.reconnections.pop_front() {
            self.on_handshake_answered(pending.session, context.now.monotonic_ms);
            context.complete_reconnection(pending, verdict.is_valid, verdict.awaits);
        }
    }

    /// Restarts the timeout of a session that has been created or revalidated.
    pub(crate) fn on_handshake_answered(&mut self, session: SessionId, now: MonotonicMs) {
        self.tracker.end_handshake(session, now);
    }

    /// Returns the changes of the outstanding proposals.
    pub(crate) fn pending_view(&self) -> &PendingView {
        self.prep.pending()
    }

    /// Updates the leader's state after a transaction is applied.
    #[inline]
    pub(crate) fn on_applied(&mut self, record: &TxnRecord) {
        let zxid = record.header.zxid;
        self.prep.on_applied(zxid);
        while let Some((_, length)) = self.proposed.pop_front_if(|(last, _)| *last <= zxid) {
            self.proposed_bytes -= length;
        }
        if matches!(record.txn, Txn::CloseSession(_)) {
            let session = record.header.client_id;
            self.tracker.remove(session);
            self.owners.remove(session);
        }
    }

    /// Checks that a session is open and has not moved to another server. The session is expected
    /// to be connected to the given learner, or to the leader if no learner is given.
    fn check_session(
        &mut self,
        context: &EventContext<'_>,
        session: SessionId,
        via_learner: Owner,
    ) -> Result<(), ErrorCode> {
        match &*context.local {
            Some(_) if self.tracker.session_timeout_ms(session).is_some() => {
                self.check_global_session(session, via_learner)
            }
            // It may be a local session elsewhere; its ID identifies the server that created it.
            Some(local)
                if local.contains(session)
                    || !is_session_created_by(session, context.settings.server) =>
            {
                Ok(())
            }
            Some(_) | None => self.check_global_session(session, via_learner),
        }
    }

    /// Like [`Self::check_session`], for operations that require a global session.
    fn check_global_session(
        &mut self,
        session: SessionId,
        via_learner: Owner,
    ) -> Result<(), ErrorCode> {
        if !self.tracker.is_open(session) {
            return Err(ErrorCode::SessionExpired);
        }
        if self.owners.claim(session, via_learner) {
            Ok(())
        } else {
            Err(ErrorCode::SessionMoved)
        }
    }

    /// Creates a session for a directly connected client.
    pub(crate) fn open_client_session(
        &mut self,
        context: &mut EventContext<'_>,
        pending_connect: PendingConnect,
        timeout_ms: i32,
    ) {
        context.clients.get(pending_connect.client).connecting = true;
        self.owners.insert(pending_connect.session, None);
        let origin = Some(ProposalOrigin::Connect(pending_connect));
        self.open_session(context, pending_connect.session, timeout_ms, origin);
    }

    fn open_session(
        &mut self,
        context: &mut EventContext<'_>,
        session: SessionId,
        timeout_ms: i32,
        origin: Option<ProposalOrigin>,
    ) {
        let now = context.now.monotonic_ms;
        self.tracker.open(session, timeout_ms, now);
        self.tracker.begin_handshake(session);
        let txn_request = TxnRequest {
            origin,
            ..TxnRequest::server_initiated(session)
        };
        self.prepare_and_propose(context, txn_request, |_, _| {
            Ok(Txn::CreateSession(CreateSessionTxn { timeout_ms }))
        });
    }

    /// Handles a request from a directly connected client. `cached_session_check` caches the result of the
    /// session check, so that the client's next request can skip it.
    pub(crate) fn handle_client_request(
        &mut self,
        context: &mut EventContext<'_>,
        client: ClientId,
        session: SessionId,
        request: &mut ClientRequest,
        cached_session_check: &mut Option<Result<(), ErrorCode>>,
    ) {
        let (answers, retained) = (request.response_info(), RetainedRequest::new(request));
        let write = match &mut request.work {
            RequestPayload::Request(Request::Write(write)) => Ok(write),
            RequestPayload::Undecodable(error) => Err(*error),
            RequestPayload::Request(Request::Sync(_)) if !context.peer.is_standalone() => {
                context.clients.get(client).queue.push_write(None, retained);
                self.syncs.push_back((client, request.take()));
                return context.peer.add_sync(context.now.monotonic_ms, None);
            }
            RequestPayload::Request(Request::Sync(_) | Request::Read(_) | Request::Watch(_))
            | RequestPayload::Refused(_)
            | RequestPayload::ClickHouseRead(_) => {
                return context.respond_in_order(client, session, request.take());
            }
        };
        let intent = match &write {
            _ if !context.settings.audit => None,
            Ok(write) => AuditContext::from_write(client, &request.ids, write),
            Err(_) => AuditContext::from_undecodable_write(client, &request.ids, request.op),
        };
        let is_retained = retained.is_some();
        let queue = &mut context.clients.get(client).queue;
        queue.push_write(intent, retained);
        let upgrade = match &write {
            Ok(write) => SessionUpgrade::begin_if_needed(context, session, write),
            Err(_) => SessionUpgrade::NotNeeded,
        };
        if let SessionUpgrade::First(timeout_ms) = upgrade {
            self.owners.insert(session, None);
            self.open_session(context, session, timeout_ms, None);
        }
        let txn_request = TxnRequest {
            session,
            cxid: request.xid.0,
            ids: &request.ids,
            writes: *cached_session_check
                .get_or_insert_with(|| self.check_session(context, session, None)),
            ephemerals: match upgrade {
                SessionUpgrade::NotNeeded | SessionUpgrade::First(_) => Ok(()),
                SessionUpgrade::Refused => Err(ErrorCode::EphemeralOnLocalSession),
            },
            origin: Some(ProposalOrigin::Request {
                client,
                answers,
                error: None,
            }),
        };
        self.propose_write(context, txn_request, write);
        if !is_retained
            && let Some(PendingTxn { record, .. }) = context.pending.back()
            && FailedWrite::is_recorded_by(&record.txn)
            && let Some(failure) = FailedWrite::find(&request.work, &record.txn)
        {
            let queue = &mut context.clients.get(client).queue;
            queue.push_failure(request.xid, failure);
        }
    }

    /// Proposes the transaction for a write request, or an error transaction if the request could
    /// not be decoded.
    #[inline]
    fn propose_write(
        &mut self,
        context: &mut EventContext<'_>,
        txn_request: TxnRequest<'_>,
        write: Result<&mut WriteOperation, ErrorCode>,
    ) {
        if let Ok(WriteOperation::CloseSession) = write {
            self.tracker.begin_close(txn_request.session);
        }
        self.prepare_and_propose(context, txn_request, |prep, cx| {
            prep.prepare_write(cx, write?)
        });
    }

    /// Returns the zxid of the next proposal, or `None` if this leader is stepping down. The
    /// request is then left to the next leader.
    fn allocate_zxid(context: &mut EventContext<'_>) -> Option<Zxid> {
        let zxid = context.peer.next_zxid();
        if zxid.is_none() {
            (context.peer).step_down_for_zxid_rollover(context.now.monotonic_ms);
        }
        zxid
    }

    /// Prepares and proposes the next transaction. A failed request is proposed as an error
    /// transaction, so that responses stay in order.
    #[inline]
    fn prepare_and_propose(
        &mut self,
        context: &mut EventContext<'_>,
        txn_request: TxnRequest<'_>,
        prepare_txn: impl FnOnce(&mut TxnPreparer, &PrepareContext<'_>) -> Result<Txn, ErrorCode>,
    ) {
        let Some(zxid) = Self::allocate_zxid(context) else {
            return;
        };
        self.prep.begin_txn();
        let txn = prepare_txn(&mut self.prep, &txn_request.prepare_context(context, zxid))
            .unwrap_or_else(error_txn);
        if let Some(breach) = self.prep.take_breach() {
            breach.record(context.database, txn_request.session);
        }
        let header = txn_request.build_txn_header(context, zxid, &txn);
        self.log_and_propose(context, header, txn, txn_request.origin);
    }

    /// Queues a transaction until it commits, and proposes it.
    #[inline]
    fn log_and_propose(
        &mut self,
        context: &mut EventContext<'_>,
        header: TxnHeader,
        txn: Txn,
        origin: Option<ProposalOrigin>,
    ) {
        context.workload.znode_changes += self.prep.pending().proposal_record_count();
        let digest = (self.prep.txn_digest()).filter(|_| !matches!(txn, Txn::Error(_)));
        let record = TxnRecord {
            header,
            txn,
            digest,
        };
        context.pending.push_back(PendingTxn { record, origin });
        self.propose_newest(context);
    }

    /// Encodes the newest pending transaction into the log batch and proposes it to the quorum.
    fn propose_newest(&mut self, context: &mut EventContext<'_>) {
        let PendingTxn { record, .. } = context.pending.back_mut().expect("it was just queued");
        let (now, zxid) = (context.now.monotonic_ms, record.header.zxid);
        let log = &mut context.effects.log;
        let mut payload = log.push(zxid, |out| record.encode(out));
        if payload.len() > context.settings.max_record {
            self.reject_oversized(record, payload.len(), context.settings.max_record);
            log.pop();
            payload = log.push(zxid, |out| record.encode(out));
        }
        self.proposed.push_back((zxid, payload.len()));
        self.proposed_bytes += payload.len();
        let shared = if context.peer.is_standalone() {
            // A standalone server has no learners.
            Bytes::new()
        } else {
            self.copy_to_shared_learner_buffer(payload)
        };
        if let Txn::Reconfig(_) = record.txn
            && let Some(config) = config_from_txn(&record.txn)
        {
            return propose_reconfig(context, zxid, shared, config);
        }
        context.peer.propose(now, zxid, shared);
    }

    /// Replaces a transaction with an error. Apache ZooKeeper would write the record, and then fail
    /// to read it at its next start.
    #[cold]
    fn reject_oversized(&mut self, record: &mut TxnRecord, length: usize, longest: usize) {
        tracing::warn!(
            session = %record.header.client_id,
            zxid = %record.header.zxid,
            "rejecting a request: its transaction is {length} bytes, but jute.maxbuffer \
             allows at most {longest} bytes",
        );
        self.prep.roll_back();
        record.txn = error_txn(ErrorCode::MarshallingError);
        (record.header.op, record.digest) = (record.txn.opcode(), None);
    }

    /// Copies the payload into a buffer that is shared by all learners, including those that
    /// synchronize later.
    fn copy_to_shared_learner_buffer(&mut self, payload: &[u8]) -> Bytes {
        if payload.len() > Decoder::DEFAULT_MAX_LENGTH {
            self.oversize_warning.warn_once(payload.len(), "learner");
        }
        if Self::LEARNER_BUFFER_SIZE / 8 < payload.len() {
            return Bytes::copy_from_slice(payload);
        }
        if self.for_learners.capacity() < payload.len() {
            self.for_learners = BytesMut::with_capacity(Self::LEARNER_BUFFER_SIZE);
        }
        self.for_learners.extend_from_slice(payload);
        self.for_learners.split().freeze()
    }

    /// Deletes empty containers and expired TTL nodes.
    pub(crate) fn reap_expired_znodes(&mut self, context: &mut EventContext<'_>) {
        let now = context.now;
        while let Some(path) =
            self.reaper
                .poll(now.monotonic_ms, now.wall_ms, &context.database.tree)
        {
            self.propose_znode_cleanup(context, &path);
        }
    }

    /// Proposes the deletion of an empty container or expired TTL node, if it is still eligible for
    /// deletion.
    fn propose_znode_cleanup(&mut self, context: &mut EventContext<'_>, path: &str) {
        let Some(zxid) = context.peer.next_zxid() else {
            return;
        };
        self.prep.begin_txn();
        let txn_request = TxnRequest::server_initiated(SessionId::NONE);
        let txn = self
            .prep
            .prepare_delete_container(&txn_request.prepare_context(context, zxid), path);
        if let Some(txn) = txn {
            tracing::info!("Attempting to delete candidate container: {path}");
            let header = txn_request.build_txn_header(context, zxid, &txn);
            self.log_and_propose(context, header, txn, None);
        }
    }

    /// Asserts that the leader's state is consistent.
    pub(crate) fn assert_invariants(&self) {
        self.prep.assert_invariants();
    }
}

/// Proposes the reconfiguration at the end of the log batch. The configuration is stored first. At
/// startup, a record without it may be taken for a copy of another ensemble's.
#[cold]
fn propose_reconfig(
    context: &mut EventContext<'_>,
    zxid: Zxid,
    payload: Bytes,
    config: EnsembleConfig,
) {
    let now = context.now.monotonic_ms;
    context.effects.log.pop();
    (context.peer).propose_reconfig(now, zxid, Bytes::clone(&payload), config);
    while let Some(request) = context.peer.poll_disk_request() {
        context.effects.push_disk_request(Box::new(request));
    }
    let log = &mut context.effects.log;
    log.push(zxid, |out| out.extend_from_slice(&payload));
}

fn error_txn(error: ErrorCode) -> Txn {
    Txn::Error(ErrorTxn { err: error.code() })
}

/// Returns whether the session ID indicates that `server` created the session.
fn is_session_created_by(session: SessionId, server: ServerId) -> bool {
    first_session_id(server, WallMs(0)).0 >> 56 == session.0 >> 56
}
