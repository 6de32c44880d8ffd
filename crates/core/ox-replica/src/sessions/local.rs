//! Local sessions, which exist on one server only.
//!
//! Invariant: a local session is created and closed without a transaction, and is removed from this
//! tracker as soon as it is upgraded. It survives a leader change only while connections are
//! held, and cannot move to another server. Source: `LocalSessionTracker.java`, `UpgradeableSessionTracker.java`,
//! `QuorumZooKeeperServer.checkUpgradeSession`; client-protocol.md 11.5, quorum.md 10.4.

use std::collections::BTreeMap;

use ox_proto::SessionId;
use ox_proto::time::MonotonicMs;
use ox_session::{LocalSessions, SessionTracker};

use crate::settings::CoreSettings;

/// Tracks the local sessions of this server.
#[derive(Debug)]
pub(crate) struct LocalSessionTracker(SessionTracker);

impl LocalSessionTracker {
    /// Creates an empty tracker, or returns `None` if local sessions are disabled.
    pub(crate) fn new(settings: &CoreSettings) -> Option<Self> {
        match settings.local_sessions {
            LocalSessions::Off => None,
            LocalSessions::On | LocalSessions::Upgrading => {
                Some(Self(SessionTracker::new(settings.tick_ms)))
            }
        }
    }

    /// Starts tracking a new local session with the given timeout.
    pub(crate) fn open(&mut self, session: SessionId, timeout_ms: i32, now: MonotonicMs) {
        self.0.open(session, timeout_ms, now);
    }

    /// Records activity on a session and optionally updates its timeout. Returns false if the
    /// session is unknown.
    pub(crate) fn touch_session(
        &mut self,
        session: SessionId,
        timeout_ms: Option<i32>,
        now: MonotonicMs,
    ) -> bool {
        self.0.touch_session(session, timeout_ms, now)
    }

    /// Returns whether the session is an open local session.
    pub(crate) fn contains(&self, session: SessionId) -> bool {
        self.0.is_open(session)
    }

    /// Removes a session and returns its timeout in milliseconds, or `None` if it is unknown.
    pub(crate) fn remove_session(&mut self, session: SessionId) -> Option<i32> {
        let timeout_ms = self.0.session_timeout_ms(session)?;
        self.0.remove(session);
        Some(timeout_ms)
    }

    /// Returns the number of local sessions.
    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    /// Removes and returns the sessions that have timed out.
    pub(crate) fn remove_expired_sessions(&mut self, now: MonotonicMs) -> Vec<SessionId> {
        let expired = self.0.expire_sessions(now);
        for session in &expired {
            self.0.remove(*session);
        }
        expired
    }

    /// Returns the next expiry time.
    pub(crate) fn poll_timeout(&self) -> Option<MonotonicMs> {
        self.0.next_expiry()
    }

    /// Returns the sessions keyed by expiry time.
    pub(crate) fn sessions_by_expiry(&self) -> BTreeMap<MonotonicMs, Vec<SessionId>> {
        self.0.sessions_by_expiry()
    }
}
