//! Closes expired sessions, and the unknown owners of ephemeral znodes, in batches.
//!
//! Invariant: a full batch is applied before the next is prepared. A mass expiry therefore commits
//! as it proceeds, and other writes and heartbeats run between its batches. A session that waits
//! for its batch is still open, so its client can renew it.
//!
//! In an ensemble, a session expires only after the leader has collected the reports that followers
//! relayed during a whole timeout, and found no activity in them (decision 0033).

use ox_proto::time::MonotonicMs;
use ox_proto::{SessionId, Zxid};
use ox_zab::ReportCoverage;

use super::{LeaderRole, TxnRequest};
use crate::event_context::EventContext;

/// The cost of closing a session without ephemerals, in deletions.
const SESSION_COST: usize = 16;

/// What delays the next batch, and the orphans that wait for it.
#[derive(Debug)]
pub(super) struct ExpiryState {
    /// No session expires before this time.
    paused_until: MonotonicMs,
    /// The result of the latest collection of reports, until its expired sessions are closed.
    coverage: Option<ReportCoverage>,
    /// No collection starts before this time.
    next_collection: MonotonicMs,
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
            coverage: None,
            next_collection: MonotonicMs::START,
            batch_end: None,
            orphans,
            started_at: context.now.monotonic_ms,
        }
    }
}

impl LeaderRole {
    /// Permits relayed reports, and deletes the first orphans.
    pub(crate) fn start_expiry(&mut self, context: &mut EventContext<'_>) {
        if context.settings.session_leases {
            let max_timeout_ms = context.settings.max_session_timeout_ms;
            context
                .peer
                .permit_relays(context.now.monotonic_ms, max_timeout_ms);
        }
        self.close_batch(context);
    }

    pub(crate) fn on_reports_collected(&mut self, coverage: ReportCoverage) {
        self.expiry.coverage = Some(coverage);
    }

    /// Returns when [`Self::expire_sessions`] is next due.
    pub(super) fn next_expiry(&self) -> Option<MonotonicMs> {
        if self.is_batch_pending() {
            return None;
        }
        let due = if let Some(coverage) = self.expiry.coverage {
            coverage.until
        } else if self.expiry.orphans.is_empty() {
            self.tracker.next_expiry()?.max(self.expiry.next_collection)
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
        if now < self.expiry.paused_until || self.is_batch_pending() {
            return;
        }
        if context.peer.is_standalone() {
            self.expiry.coverage = Some(ReportCoverage {
                since: None,
                until: now,
            });
        }
        self.close_batch(context);
        if now.has_reached(self.next_expiry()) {
            self.expiry.next_collection = now + (context.settings.tick_ms / 2).max(1);
            context.peer.collect_reports(now);
        }
    }

    /// Proposes the deletion of orphaned ephemeral znodes, and then closes expired sessions, until
    /// the batch is full.
    fn close_batch(&mut self, context: &mut EventContext<'_>) {
        let (mut deletions, limit) = (0, context.database.steps.expiry_deletions);
        let mut expired = self
            .expired_sessions(limit.div_ceil(SESSION_COST))
            .into_iter();
        while deletions < limit {
            let session = if let Some(orphan) = self.next_orphan() {
                orphan
            } else if let Some(session) = expired.next() {
                self.begin_expiry(context, session);
                session
            } else {
                self.expiry.coverage = None;
                return;
            };
            deletions += SESSION_COST + context.database.tree.session_ephemeral_count(session);
            let txn_request = TxnRequest::server_initiated(session);
            self.prepare_and_propose(context, txn_request, |prep, cx| {
                Ok(prep.prepare_close_session(cx))
            });
            context.announce_expiry(session, context.peer.last_proposed(), false);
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

    /// Returns up to `limit` sessions that the collected reports show to have timed out.
    fn expired_sessions(&self, limit: usize) -> Vec<SessionId> {
        let Some(coverage) = self.expiry.coverage else {
            return Vec::new();
        };
        let overdue = self.tracker.overdue_sessions(coverage.until);
        let expired = overdue.filter(|&(_, timeout_ms)| coverage.spans(timeout_ms));
        expired.map(|(session, _)| session).take(limit).collect()
    }

    fn begin_expiry(&mut self, context: &mut EventContext<'_>, session: SessionId) {
        self.tracker.begin_close(session);
        let timeout_ms = self.tracker.session_timeout_ms(session).unwrap_or_default();
        context.counters.expired_sessions += 1;
        tracing::info!("Expiring session {session}, timeout of {timeout_ms}ms exceeded");
    }
}
