//! Applies committed transactions.
//!
//! Invariants: transactions are applied in zxid order; a watch event is sent before the response to
//! the write that caused it, and both precede the reads queued behind that write. Source:
//! `FinalRequestProcessor.java`; client-protocol.md 3.4.

mod clickhouse;

use ox_proto::{Acl, ErrorCode, Id, OpCode, Txn, TxnHeader, TxnRecord, Zxid};
use ox_session::{AclSource, ClientId, WatchTrigger};
use ox_state::Database;
use ox_tree::{ChangeKind, DataTree, TxnOutcome, ZnodeChange};
use ox_zab::is_no_op_txn;

use crate::event_context::{EventContext, PendingConnect, PendingTxn, ProposalOrigin};
use crate::output::events::{CoreEvent, DetachReason};
use crate::protocol::failure::RequestFailure;
use crate::protocol::reply;
use crate::protocol::request::ResponseInfo;
use crate::roles::hold;
use crate::roles::server_role::ServerRole;
use crate::writes::audit::AuditEntry;
use crate::writes::sequence_warning;

/// The number of transactions whose znodes are prefetched together.
const PREFETCH_INTERVAL_TXNS: u32 = 16;

impl ServerRole {
    /// Applies a committed transaction. Then sends, in order, the watch events that it triggers,
    /// the response to the write, and the responses to the reads queued behind the write.
    pub(crate) fn apply_and_respond(&mut self, context: &mut EventContext<'_>, zxid: Zxid) {
        if zxid.counter().is_multiple_of(PREFETCH_INTERVAL_TXNS) {
            self.prefetch_pending_znodes(context, zxid);
        }
        let Some(PendingTxn { ref record, origin }) = context.pending.pop_front() else {
            panic!("committed zxid {zxid} is not in the log");
        };
        let sessions = &context.database.sessions;
        let is_close = matches!(record.txn, Txn::CloseSession(_));
        let timeout_ms = is_close.then(|| sessions.get(&record.header.client_id).copied());
        assert_eq!(record.header.zxid, zxid, "commit order");
        let held = (self.is_holding()).then(|| hold::claim_txn(context, record));
        let outcome = self.apply_txn(context, record);
        let origin = match self {
            Self::Idle(_) | Self::ReadOnly(_) => held.flatten(),
            Self::Leader(_) => origin,
            Self::Learner(learning) => learning.take_requester(record),
        };
        if let Some(timeout_ms) = timeout_ms {
            report_session_end(context, &record.header, origin.as_ref(), timeout_ms);
        }
        match origin {
            Some(ProposalOrigin::Connect(pending_connect)) => {
                complete_handshake(context, pending_connect, record)
            }
            Some(ProposalOrigin::Request {
                client,
                answers,
                error,
            }) => respond_to_write(context, client, answers, error, record, &outcome),
            Some(ProposalOrigin::Upgrade) | None => {}
        }
        if matches!(record.txn, Txn::CloseSession(_))
            && let Some(client) = context.clients.detach_session(record.header.client_id)
        {
            context.close_connection(client);
        }
        if is_no_op_txn(record) {
            context.on_move_applied(record.header.client_id);
        }
        if !context.clients.moves.is_empty() {
            context.complete_applied_moves(zxid);
        }
        if context.digest_check.has_mismatch() && !matches!(self, Self::Idle(_)) {
            context
                .digest_check
                .report_mismatch(context.peer, context.counters, context.now);
        }
    }

    /// Applies a committed transaction that a learner received after the snapshot in a SNAP sync.
    /// The snapshot is fuzzy, so it may already include the transaction.
    pub(crate) fn apply_after_snapshot(
        &mut self,
        context: &mut EventContext<'_>,
        record: &TxnRecord,
    ) {
        if context.database.tree.last_zxid() < record.header.zxid {
            self.apply_txn(context, record);
        }
    }

    fn apply_txn(&mut self, context: &mut EventContext<'_>, record: &TxnRecord) -> TxnOutcome {
        let TxnRecord { header, txn, .. } = record;
        let outcome = change_tree(context, header, |tree, on_change| match &*self {
            Self::Leader(leading) => {
                let mut prepared = leading.pending_view().prepared_changes(header.zxid);
                tree.apply_with_prepared(header, txn, &mut || prepared.next(), on_change)
            }
            Self::Idle(_) | Self::Learner(_) | Self::ReadOnly(_) => {
                tree.apply_txn(header, txn, on_change)
            }
        });
        let session = record.header.client_id;
        match &record.txn {
            Txn::CreateSession(txn) => {
                context.database.sessions.insert(session, txn.timeout_ms);
                if let Self::Leader(leading) = self {
                    leading.on_handshake_answered(session, context.now.monotonic_ms);
                }
            }
            Txn::CloseSession(_) => {
                context.database.sessions.remove(&session);
                context.workload.closed_sessions += 1;
                context.on_close_applied(header);
            }
            Txn::Create(_)
            | Txn::Create2(_)
            | Txn::CreateContainer(_)
            | Txn::CreateTtl(_)
            | Txn::Delete(_)
            | Txn::DeleteContainer(_)
            | Txn::SetData(_)
            | Txn::SetAcl(_)
            | Txn::Check(_)
            | Txn::Multi(_)
            | Txn::Reconfig(_)
            | Txn::Error(_) => {}
        }
        match self {
            Self::Idle(_) | Self::ReadOnly(_) => {}
            Self::Leader(leading) => leading.on_applied(record),
            Self::Learner(learning) => learning.on_applied(record),
        }
        context.digest_check.compare_digests(
            context.database,
            context.peer,
            record,
            matches!(self, Self::Leader(_)),
        );
        sequence_warning::on_txn_applied(&record.txn);
        if let Some(traffic) = &mut context.database.traffic {
            traffic.record_txn(&record.txn);
        }
        outcome
    }

    /// Prefetches into the CPU cache the znodes that the transactions from `zxid` on will modify.
    #[inline(never)]
    fn prefetch_pending_znodes(&self, context: &EventContext<'_>, zxid: Zxid) {
        let tree = &context.database.tree;
        if let Self::Leader(leading) = self {
            let last = Zxid(zxid.0.saturating_add(i64::from(PREFETCH_INTERVAL_TXNS) - 1));
            return tree.prefetch_handles(leading.pending_view().next_handles(last));
        }
        let next = context.pending.iter().take(PREFETCH_INTERVAL_TXNS as usize);
        let parts = next.flat_map(|pending| match &pending.record.txn {
            Txn::Multi(multi) => &multi.txns[..],
            txn => std::slice::from_ref(txn),
        });
        tree.prefetch_paths(parts.filter_map(Txn::path));
    }
}

/// Runs `apply` with a callback that fires the watches for each change of a transaction.
fn change_tree<T>(
    context: &mut EventContext<'_>,
    header: &TxnHeader,
    apply: impl FnOnce(&mut DataTree, &mut dyn FnMut(&ZnodeChange<'_>)) -> T,
) -> T {
    let zxid = header.zxid;
    let Database {
        tree,
        watches,
        identities,
        ..
    } = &mut *context.database;
    let (effects, auth) = (&mut *context.effects, &context.settings.auth);
    let (session, workload) = (header.client_id, &mut *context.workload);
    let audits_deletions = context.settings.audit && header.op == OpCode::CloseSession;
    apply(tree, &mut |change| {
        workload.znode_changes += 1;
        if audits_deletions && change.kind == ChangeKind::Deleted {
            let audited = AuditEntry::ephemeral_deleted(session, change.path);
            effects.audited.push(audited);
        }
        if watches.is_empty() {
            return;
        }
        let trigger = match change.kind {
            ChangeKind::Created => WatchTrigger::Created,
            ChangeKind::Deleted => WatchTrigger::Deleted,
            ChangeKind::DataChanged => WatchTrigger::DataChanged,
        };
        // Whether anyone may read the znode, and its parent. This saves a check per watch.
        let (mut is_node_public, mut is_parent_public) = (None, None);
        watches.fire_watches(trigger, change.path, &mut |client, event, path, acl_of| {
            workload.watches += 1;
            let (acl, is_public) = match acl_of {
                AclSource::Node => (change.acl, &mut is_node_public),
                AclSource::Parent => (change.parent_acl, &mut is_parent_public),
            };
            let permits = |ids: &[Id]| auth.has_permission(acl, Acl::READ, ids);
            let may_read = *is_public.get_or_insert_with(|| permits(&[]))
                || identities.get(&client).is_some_and(|ids| permits(ids));
            if may_read {
                effects.push_event(client, zxid, event, path);
            }
        });
    })
}

/// Reports an applied closeSession transaction, before the session's connection is closed.
#[cold]
fn report_session_end(
    context: &mut EventContext<'_>,
    header: &TxnHeader,
    origin: Option<&ProposalOrigin>,
    timeout_ms: Option<i32>,
) {
    let session = header.client_id;
    let client = match origin {
        Some(ProposalOrigin::Request { client, .. }) => Some(*client),
        _ => None,
    };
    // A requested close has the cxid of its request.
    let (event, reason) = if client.is_none() && header.cxid == 0 {
        (
            CoreEvent::SessionExpired {
                session,
                timeout_ms,
            },
            DetachReason::Expired,
        )
    } else {
        (
            CoreEvent::SessionClosed { session, client },
            DetachReason::Moved,
        )
    };
    // A close can follow the session's expiry.
    if timeout_ms.is_some() {
        context.effects.report(event);
    }
    if let Some(attached) = context.clients.connection_of(session)
        && Some(attached) != client
    {
        context
            .effects
            .report(CoreEvent::Detached(attached, reason));
    }
}

/// Completes the handshake for a newly created session. The connection may have closed meanwhile.
fn complete_handshake(
    context: &mut EventContext<'_>,
    pending_connect: PendingConnect,
    record: &TxnRecord,
) {
    let state = context.clients.get(pending_connect.client);
    state.connecting = false;
    if state.is_closed {
        context.release_client_if_closed_and_idle(pending_connect.client);
    } else if let Txn::CreateSession(txn) = &record.txn {
        state.timeout_ms = txn.timeout_ms;
        context.establish_session(pending_connect, Some(record.header.zxid));
    }
}

/// Responds to a write, and then to the reads queued behind it.
fn respond_to_write(
    context: &mut EventContext<'_>,
    client: ClientId,
    response_info: ResponseInfo,
    error: Option<ErrorCode>,
    record: &TxnRecord,
    outcome: &TxnOutcome,
) {
    if outcome.error != ErrorCode::Ok {
        let error = error.unwrap_or(outcome.error);
        report_failed_write(context, client, response_info, error, &record.txn);
    }
    let state = context.clients.get(client);
    let extended = state.queue.extended_write();
    if let Some(intent) = state.queue.pop_committed_write() {
        intent.on_committed(record, &mut context.effects.audited);
    }
    let is_open = state.session.is_some();
    let has_follow_up = state.queue.has_ready_read() || state.active_session().is_none();
    let has_moved = outcome.error != ErrorCode::Ok && is_session_moved_error(outcome);
    if is_open && !has_moved {
        let (xid, zxid) = (response_info.xid, record.header.zxid);
        context
            .effects
            .push_response(client, response_info, |out| match (&record.txn, error) {
                (Txn::Error(_), Some(error)) => reply::write_empty_response(out, xid, zxid, error),
                (txn, _) if let Some(write) = &extended => {
                    clickhouse::write_response(out, (xid, zxid), write, txn, outcome);
                }
                // A 3.4 leader has received this request as a plain create.
                (Txn::Create(txn), _)
                    if response_info.op == OpCode::Create2 && outcome.error == ErrorCode::Ok =>
                {
                    reply::write_create2_response(out, xid, zxid, &txn.path, outcome);
                }
                (txn, _) => reply::write_txn_response(out, xid, zxid, txn, outcome),
            });
    }
    let is_unsupported = extended.is_some() && clickhouse::is_unsupported(&record.txn);
    // Close the connection if its session has closed or moved to another server.
    if is_open && (has_moved || is_unsupported || matches!(record.txn, Txn::CloseSession(_))) {
        if has_moved {
            context
                .effects
                .report(CoreEvent::Detached(client, DetachReason::Moved));
        }
        context.close_connection(client);
    } else if !has_follow_up {
        return;
    }
    context.serve_queued_reads(client);
}

/// Reports the failure of the write at the head of a client's queue.
#[cold]
fn report_failed_write(
    context: &mut EventContext<'_>,
    client: ClientId,
    info: ResponseInfo,
    error: ErrorCode,
    txn: &Txn,
) {
    let queue = &mut context.clients.get(client).queue;
    let write = queue.take_failure(info.xid, txn, context.settings.max_record);
    let database = &*context.database;
    let ids = database.identities.get(&client).map(|ids| &ids[..]);
    let failure = RequestFailure::of_write(info, error, write.as_deref(), ids, &database.tree);
    (context.effects).report(CoreEvent::RequestFailed(client, Box::new(failure)));
}

/// Returns whether a request, or any operation in it, failed with `SessionMoved`.
fn is_session_moved_error(outcome: &TxnOutcome) -> bool {
    outcome.error == ErrorCode::SessionMoved || outcome.subs.iter().any(is_session_moved_error)
}
