//! Keeps client connections open while the ensemble changes its leader.
//!
//! A hold starts when a role ends. Until it ends, clients receive nothing: committed transactions
//! are matched to their requests, but the responses and watch events are buffered. When the member
//! serves again, the buffered output is sent and the unmatched requests are resent, because they can
//! no longer commit. Otherwise the connections are closed, as in Apache ZooKeeper.
//!
//! Invariant: a request is resent only if this member has applied everything that its previous role
//! can have caused, and that history shows neither its outcome nor a move of its session. The
//! specification is `docs/internals/leader-changes.md`.

use std::collections::BTreeMap;

use ox_proto::time::MonotonicMs;
use ox_proto::{Txn, TxnRecord};
use ox_session::ClientId;
use ox_zab::{JoinStep, is_no_op_txn};

use crate::event_context::{EventContext, ProposalOrigin};
use crate::input::CloseReason;
use crate::protocol::request::ClientRequest;

/// How long connections are held while this member has no leader to join, in milliseconds. It may
/// be partitioned, so its clients are better served elsewhere.
const MAX_ELECTION_MS: i64 = 2000;

/// How long they are held for one step of joining a leader. This allows for two slow syncs, but not
/// for a hung disk or leader.
const MAX_STEP_MS: i64 = 4000;

/// How long they are held beyond `syncLimit` without a byte from any member. The other voters answer
/// a vote within a round trip, so this member is cut off.
const MAX_EXTRA_SILENCE_MS: i64 = 500;

/// The interval at which the waiting time is accounted.
const CHECK_INTERVAL_MS: i64 = 250;

/// The connections that wait for the next leader.
#[derive(Debug)]
pub(crate) struct ConnectionHold {
    /// When the hold ends even if the member is joining a leader.
    deadline: MonotonicMs,
    /// The epoch of the role that has ended.
    pub(crate) epoch: Option<u32>,
    checked_at: MonotonicMs,
    election_ms: i64,
    /// The current step of joining a leader, and when it was first seen.
    step: Option<(JoinStep, MonotonicMs)>,
    /// The requests that arrived during the hold.
    deferred: BTreeMap<ClientId, Vec<ClientRequest>>,
    deferred_bytes: usize,
}

/// A connection that has resumed, with the requests to submit to the new leader.
pub(crate) type ResumedConnection = (ClientId, Vec<ClientRequest>);

impl ConnectionHold {
    /// Holds the connections that can resume, and closes the other connections that have a session.
    /// Returns `None` if nothing is held.
    pub(crate) fn begin(context: &mut EventContext<'_>, may_resume: bool) -> Option<Self> {
        let may_resume = may_resume && context.peer.may_serve_reads();
        context.close_connections_if(|context, client| {
            let state = context.clients.get(client);
            if !may_resume {
                Some(CloseReason::Unsupported)
            } else if !state.queue.can_be_resent() {
                Some(CloseReason::Reconfiguration)
            } else {
                state.close_on_leader_change
            }
        });
        if !context.clients.has_attached_sessions() {
            return None;
        }
        context.database.begin_leader_wait();
        context.effects.begin_hold();
        let now = context.now.monotonic_ms;
        let longest = context.peer.settings().sync_timeout_ms();
        Some(Self {
            deadline: now.saturating_add(longest.max(MAX_ELECTION_MS)),
            epoch: context.peer.epochs().current,
            checked_at: now,
            election_ms: 0,
            step: None,
            deferred: BTreeMap::new(),
            deferred_bytes: 0,
        })
    }

    pub(crate) fn poll_timeout(&self) -> MonotonicMs {
        self.checked_at + CHECK_INTERVAL_MS
    }

    /// Returns the memory used by the requests that arrived during the hold.
    pub(crate) fn deferred_bytes(&self) -> usize {
        self.deferred_bytes
    }

    pub(crate) fn defer_requests(&mut self, client: ClientId, requests: Vec<ClientRequest>) {
        let size = |request: &ClientRequest| request.size + size_of::<ClientRequest>();
        self.deferred_bytes += requests.iter().map(size).sum::<usize>();
        self.deferred.entry(client).or_default().extend(requests);
    }

    /// Discards the requests of a closed connection, whose ID may be reused.
    pub(crate) fn on_disconnected(&mut self, context: &mut EventContext<'_>, client: ClientId) {
        self.deferred.remove(&client);
        if let Some(state) = context.clients.find_client(client) {
            state.queue.clear();
        }
    }

    /// Returns the reason for giving up, if there is one.
    pub(crate) fn check_limits(&mut self, context: &EventContext<'_>) -> Option<CloseReason> {
        let now = context.now.monotonic_ms;
        if context.effects.is_held_output_full() {
            return Some(CloseReason::BufferFull);
        }
        if now < self.poll_timeout() {
            return None;
        }
        let waited = now - std::mem::replace(&mut self.checked_at, now);
        let step = context.peer.join_step();
        if self.step.map(|(step, _)| step) != step {
            self.step = step.map(|step| (step, now));
        }
        if step.is_none() {
            self.election_ms += waited;
        }
        let max_silence = context.peer.settings().sync_timeout_ms() + MAX_EXTRA_SILENCE_MS;
        let is_over = self.deadline <= now
            || max_silence <= context.peer.silence_ms(now)
            || MAX_ELECTION_MS <= self.election_ms
            || self
                .step
                .is_some_and(|(step, since)| !step.is_long && MAX_STEP_MS <= now - since);
        is_over.then_some(CloseReason::Timeout)
    }

    /// Closes all held connections without sending their buffered output.
    pub(crate) fn abandon(self, context: &mut EventContext<'_>, reason: CloseReason) {
        tracing::info!(
            reason = reason.label(),
            "closing the client connections that waited for the next leader"
        );
        context.effects.discard_all_held_output();
        context.close_connections_if(|_, _| Some(reason));
        Self::unblock_reads(context);
        *context.local = None;
    }

    /// Lets reads continue, and drops the requests of the connections that were closed.
    fn unblock_reads(context: &mut EventContext<'_>) {
        context.database.end_leader_wait();
        context.discard_draining_requests();
    }

    /// Returns why the connections cannot resume in the new role, if they cannot.
    pub(crate) fn close_reason(context: &EventContext<'_>, resumes: bool) -> Option<CloseReason> {
        if !resumes {
            Some(CloseReason::OtherEpoch)
        } else if !context.peer.may_serve_reads() {
            Some(CloseReason::DataReplaced)
        } else if context.effects.is_held_output_full() {
            Some(CloseReason::BufferFull)
        } else {
            None
        }
    }

    /// Sends the buffered output, and returns the connections that remain.
    pub(crate) fn resume(mut self, context: &mut EventContext<'_>) -> Vec<ResumedConnection> {
        context.close_overdue_connections();
        context.close_connections_if(|context, client| {
            let state = context.clients.get(client);
            let (session, timeout_ms) = (state.session?, state.timeout_ms);
            let was_upgraded = state.was_upgraded;
            if context.is_local_session(session) || context.database.sessions.contains_key(&session)
            {
                return None;
            }
            // The upgrade was lost, and is repeated when the request that needs it is resent.
            let Some(local) = context.local.as_mut().filter(|_| was_upgraded) else {
                return Some(CloseReason::SessionChanged);
            };
            local.open(session, timeout_ms, context.now.monotonic_ms);
            None
        });
        context.effects.end_hold();
        Self::unblock_reads(context);
        let max_record = context.settings.max_record;
        let resumed = context
            .clients
            .attached_clients()
            .into_iter()
            .map(|client| {
                let mut requests = context.clients.get(client).queue.take_requests(max_record);
                requests.extend(self.deferred.remove(&client).unwrap_or_default());
                (client, requests)
            });
        let resumed: Vec<_> = resumed.collect();
        context.counters.kept_connections += resumed.len() as u64;
        tracing::info!(
            connections = resumed.len(),
            requests = resumed.iter().map(|(_, it)| it.len()).sum::<usize>(),
            "resuming client connections under the new leader"
        );
        resumed
    }
}

/// Returns the held request that produced `record`, which is about to be applied.
///
/// A transaction of a held session that answers none of its requests shows that the session has
/// moved or expired, and closes its connection.
pub(crate) fn claim_txn(
    context: &mut EventContext<'_>,
    record: &TxnRecord,
) -> Option<ProposalOrigin> {
    let session = record.header.client_id;
    let client = context.clients.connection_of(session)?;
    let is_move = is_no_op_txn(record);
    if matches!(record.txn, Txn::CreateSession(_)) {
        return None;
    }
    let max_record = context.settings.max_record;
    let write = context.clients.get(client).queue.first_write();
    let Some(write) = write.filter(|it| !is_move && it.may_have_produced(record, max_record))
    else {
        context.abort_connection(client, CloseReason::SessionChanged);
        return None;
    };
    let origin = ProposalOrigin::Request {
        client,
        answers: write.info,
        error: write.error,
    };
    // The write's commit also completes the syncs before it.
    while let Some(sync) = context.clients.get(client).queue.pop_sync() {
        context.serve_request(client, session, &sync.decode(max_record));
        context.serve_queued_reads(client);
    }
    Some(origin)
}

impl EventContext<'_> {
    /// Aborts each connection with a session for which `reason_for` returns a reason.
    pub(crate) fn close_connections_if(
        &mut self,
        reason_for: impl Fn(&mut Self, ClientId) -> Option<CloseReason>,
    ) {
        for client in self.clients.attached_clients() {
            if let Some(reason) = reason_for(self, client) {
                self.abort_connection(client, reason);
            }
        }
    }
}
