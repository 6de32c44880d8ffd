//! Closes expired sessions, and the unknown owners of ephemeral znodes, in batches.
//!
//! Invariant: a full batch is applied before the next is prepared. A mass expiry therefore commits
//! as it proceeds, and other writes and heartbeats run between its batches. A session that waits
//! for its batch is still open, so its client can renew it.

use ox_proto::time::MonotonicMs;
use ox_proto::{SessionId, Zxid};

use super::{LeaderRole, TxnRequest};
use crate::event_context::EventContext;

/// The cost of closing a session without ephemerals, in deletions.
const SESSION_COST: usize = 16;

/// What delays the next batch, and the orphans that wait for it.
#[derive(Debug)]
pub(super) struct ExpiryState {
    /// No session expires before this time.
    paused_until: MonotonicMs,
    /// The last transaction of the latest full batch.
    batch_end: Option<Zxid>,
    /// The unknown sessions that own ephemerals, in descending order.
    orphans: Vec<SessionId>,
    /// When the orphans were found.
    started_at: MonotonicMs,
}

impl ExpiryState {
    pub(super) fn new(context: &EventContext<'_>) -> Self {
        let database = &context.database;
        let owners = database.tree.sessions_with_ephemerals();
        let orphans = owners.filter(|owner| !database.sessions.contains_key(owner));
        let mut orphans: Vec<_> = orphans.collect();
        orphans.reverse();
        Self {
            paused_until: MonotonicMs::START,
            batch_end: None,
            orphans,
            started_at: context.now.monotonic_ms,
        }
    }
}

impl LeaderRole {
    /// Returns when [`Self::expire_sessions`] is next due.
    pub(super) fn next_expiry(&self) -> Option<MonotonicMs> {
        if self.is_batch_pending() {
            return None;
        }
        let due = if self.expiry.orphans.is_empty() {
            self.tracker.next_expiry()?
        } else {
            self.expiry.started_at
        };
        Some(due.max(self.expiry.paused_until))
    }

    /// Postpones expiry after a long turn, during which reports of session activity were not read.
    pub(crate) fn on_busy(&mut self, context: &EventContext<'_>, since_ms: MonotonicMs) {
        let (now, half_tick) = (context.now.monotonic_ms, context.settings.tick_ms / 2);
        if half_tick <= now - since_ms {
            self.expiry.paused_until = self.expiry.paused_until.max(now + half_tick);
        }
    }

    fn is_batch_pending(&self) -> bool {
        let oldest = self.proposed.front();
        oldest.is_some_and(|(zxid, _)| self.expiry.batch_end.is_some_and(|end| *zxid <= end))
    }

    /// Closes the next batch of sessions that have timed out. An isolated leader waits, because it
    /// has missed their activity and could not commit the result yet.
    pub(crate) fn expire_sessions(&mut self, context: &mut EventContext<'_>) {
        let now = context.now.monotonic_ms;
        if now.has_reached(self.tracker.next_expiry()) && context.peer.is_isolated_leader(now) {
            self.expiry.paused_until = now.saturating_add(context.peer.settings().tick_ms);
        }
        if self.expiry.paused_until <= now && !self.is_batch_pending() {
            self.close_batch(context);
        }
    }

    /// Proposes the deletion of orphaned ephemeral znodes, and then closes expired sessions, until
    /// the batch is full.
    pub(crate) fn close_batch(&mut self, context: &mut EventContext<'_>) {
        let mut deletions = 0;
        while deletions < context.database.steps.expiry_deletions {
            let Some(session) = self.next_orphan().or_else(|| self.next_expired(context)) else {
                return;
            };
            deletions += SESSION_COST + context.database.tree.session_ephemeral_count(session);
            let txn_request = TxnRequest::server_initiated(session);
            self.prepare_and_propose(context, txn_request, |prep, cx| {
                Ok(prep.prepare_close_session(cx))
            });
        }
        self.expiry.batch_end = Some(context.peer.last_proposed());
    }

    fn next_orphan(&mut self) -> Option<SessionId> {
        // A session with the same ID may have been opened since this server became the leader.
        let orphan = std::iter::from_fn(|| self.expiry.orphans.pop())
            .find(|orphan| self.tracker.session_timeout_ms(*orphan).is_none())?;
        tracing::info!(session = %orphan, "deleting orphaned ephemeral znodes owned by an unknown session");
        Some(orphan)
    }

    fn next_expired(&mut self, context: &mut EventContext<'_>) -> Option<SessionId> {
        let session = self.tracker.expire_next(context.now.monotonic_ms)?;
        let timeout_ms = self.tracker.session_timeout_ms(session).unwrap_or_default();
        context.counters.expired_sessions += 1;
        tracing::info!("Expiring session {session}, timeout of {timeout_ms}ms exceeded");
        Some(session)
    }
}
