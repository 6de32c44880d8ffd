//! Tracks sessions and their expiry times.
//!
//! Invariant: a session is in exactly one bucket, or in none while it is closing. Buckets are one
//! tick wide and expire as a unit, so a touch within the same tick moves nothing. Source:
//! `SessionTrackerImpl`, `ExpiryQueue`; client-protocol.md 11.1.

use std::collections::{BTreeMap, BTreeSet};

use ox_proto::SessionId;
use ox_proto::time::MonotonicMs;

#[derive(Debug)]
pub struct SessionTracker {
    tick_ms: i64,
    sessions: BTreeMap<SessionId, TrackedSession>,
    /// The session IDs, grouped into buckets by expiry time. Empty buckets are removed.
    buckets: BTreeMap<MonotonicMs, BTreeSet<SessionId>>,
}

#[derive(Debug)]
struct TrackedSession {
    /// The session timeout from the createSession transaction, in milliseconds. This value is
    /// replicated and survives a restart.
    granted_ms: i32,
    /// The timeout negotiated with the client's latest connection.
    timeout_ms: i32,
    /// Whether this tracker has seen a reconnection, which a learner's report may predate.
    has_reconnected: bool,
    /// The expiry time of the session's bucket, or `None` if the session is closing.
    expires: Option<MonotonicMs>,
    /// The number of connect requests that have not been answered.
    handshakes: u32,
}

impl SessionTracker {
    /// Creates an empty tracker that groups session expiry times into buckets of `tick_ms`
    /// milliseconds.
    ///
    /// # Panics
    /// Panics if `tick_ms` is not positive.
    pub fn new(tick_ms: i64) -> Self {
        assert!(
            0 < tick_ms,
            "the tick must be positive, but is {tick_ms} ms"
        );
        Self {
            tick_ms,
            sessions: BTreeMap::new(),
            buckets: BTreeMap::new(),
        }
    }

    /// Adds a session and starts its timeout. If the session already exists, only its timeout is
    /// restarted, and a session that is closing is not reopened.
    pub fn open(&mut self, id: SessionId, timeout_ms: i32, now: MonotonicMs) {
        if self.touch_session(id, None, now) || self.sessions.contains_key(&id) {
            return;
        }
        let expires = compute_expiry_time(self.tick_ms, timeout_ms, now);
        self.add_to_bucket(id, expires);
        let session = TrackedSession {
            granted_ms: timeout_ms,
            has_reconnected: false,
            timeout_ms,
            expires: Some(expires),
            handshakes: 0,
        };
        self.sessions.insert(id, session);
    }

    /// Restarts a session's timeout at `now`, optionally with a renegotiated timeout. Returns false
    /// and does nothing if the session is unknown or closing. Only a renegotiated timeout can move
    /// the expiry time backward; activity that is reported late cannot.
    pub fn touch_session(
        &mut self,
        id: SessionId,
        timeout_ms: Option<i32>,
        now: MonotonicMs,
    ) -> bool {
        let Some(session) = self.sessions.get_mut(&id) else {
            return false;
        };
        let Some(expires) = session.expires else {
            return false;
        };
        session.timeout_ms = timeout_ms.unwrap_or(session.timeout_ms);
        let mut later = compute_expiry_time(self.tick_ms, session.timeout_ms, now);
        if timeout_ms.is_some() {
            session.has_reconnected = true;
        } else {
            later = later.max(expires);
        }
        if later != expires {
            session.expires = Some(later);
            self.remove_from_bucket(id, expires);
            self.add_to_bucket(id, later);
        }
        true
    }

    /// Restarts a session's timeout for a learner's report. After a reconnection, the report may be from
    /// the earlier connection, so it cannot shorten the session.
    pub fn on_reported(&mut self, id: SessionId, timeout_ms: i32, now: MonotonicMs) {
        let Some(session) = self.sessions.get_mut(&id) else {
            return;
        };
        let Some(expires) = session.expires else {
            return;
        };
        let mut later = compute_expiry_time(self.tick_ms, timeout_ms, now);
        if session.has_reconnected {
            later = later.max(expires);
            session.timeout_ms = session.timeout_ms.max(timeout_ms);
        } else {
            session.timeout_ms = timeout_ms;
        }
        if later != expires {
            session.expires = Some(later);
            self.remove_from_bucket(id, expires);
            self.add_to_bucket(id, later);
        }
    }

    /// Returns whether the session exists and is not closing.
    pub fn is_open(&self, id: SessionId) -> bool {
        self.sessions
            .get(&id)
            .is_some_and(|session| session.expires.is_some())
    }

    /// Marks a session as closing, after which its timeout cannot be renewed and it does not
    /// expire. Returns false if the session is unknown or already closing.
    pub fn begin_close(&mut self, id: SessionId) -> bool {
        let expires = self
            .sessions
            .get_mut(&id)
            .and_then(|session| session.expires.take());
        if let Some(expires) = expires {
            self.remove_from_bucket(id, expires);
        }
        expires.is_some()
    }

    /// Removes a session. Returns false if it was unknown.
    pub fn remove(&mut self, id: SessionId) -> bool {
        self.begin_close(id);
        self.sessions.remove(&id).is_some()
    }

    /// Marks all expired sessions as closing and returns their IDs, ordered by expiry time and then
    /// by ID.
    pub fn expire_sessions(&mut self, now: MonotonicMs) -> Vec<SessionId> {
        let mut expired = Vec::new();
        while let Some(bucket) = self.buckets.first_entry()
            && *bucket.key() <= now
        {
            expired.extend(bucket.remove());
        }
        for id in &expired {
            let session = self
                .sessions
                .get_mut(id)
                .expect("a session in a bucket is known");
            session.expires = None;
        }
        // Most calls expire nothing, and checking a large table on each would stall the server.
        if cfg!(debug_assertions) && (self.len() < 256 || !expired.is_empty()) {
            self.assert_invariants();
        }
        expired
    }

    /// Returns the sessions that have timed out and have no handshake in progress, with their timeouts.
    pub fn overdue_sessions(&self, now: MonotonicMs) -> impl Iterator<Item = (SessionId, i32)> {
        let ids = self.buckets.range(..=now).flat_map(|(_, ids)| ids);
        ids.filter_map(|&id| {
            let session = self.sessions.get(&id)?;
            (session.handshakes == 0).then_some((id, session.timeout_ms))
        })
    }

    /// Exempts a session from [`Self::overdue_sessions`] until the matching [`Self::end_handshake`], because
    /// its client cannot ping yet.
    pub fn begin_handshake(&mut self, id: SessionId) {
        if let Some(session) = self.sessions.get_mut(&id) {
            session.handshakes += 1;
        }
    }

    /// Restarts the timeout of a session whose connect request is being answered.
    pub fn end_handshake(&mut self, id: SessionId, now: MonotonicMs) {
        if let Some(session) = self.sessions.get_mut(&id) {
            session.handshakes = session.handshakes.saturating_sub(1);
        }
        self.touch_session(id, None, now);
    }

    /// Returns when to call [`expire_sessions`](Self::expire_sessions) next, or `None` if no session can expire.
    pub fn next_expiry(&self) -> Option<MonotonicMs> {
        self.buckets.first_key_value().map(|(&expires, _)| expires)
    }

    /// Returns the session's last negotiated timeout in milliseconds, or `None` if it is unknown.
    pub fn session_timeout_ms(&self, id: SessionId) -> Option<i32> {
        self.sessions.get(&id).map(|session| session.timeout_ms)
    }

    /// Returns all sessions, including closing ones, ordered by ID. Each has the timeout from its
    /// createSession transaction, as stored in snapshots.
    pub fn session_timeouts(&self) -> impl Iterator<Item = (SessionId, i32)> {
        self.sessions
            .iter()
            .map(|(&id, session)| (id, session.granted_ms))
    }

    pub fn len(&self) -> usize {
        self.sessions.len()
    }

    pub fn is_empty(&self) -> bool {
        self.sessions.is_empty()
    }

    /// Asserts that the expiry buckets are consistent with the session table.
    fn assert_invariants(&self) {
        let mut waiting = 0;
        for (&expires, ids) in &self.buckets {
            assert!(!ids.is_empty(), "no bucket is empty");
            waiting += ids.len();
            for id in ids {
                let session = self.sessions.get(id);
                let is_here = session.is_some_and(|session| session.expires == Some(expires));
                assert!(is_here, "{id} must be in its bucket");
            }
        }
        let open = |session: &&TrackedSession| session.expires.is_some();
        let open = self.sessions.values().filter(open).count();
        assert_eq!(waiting, open, "every open session must be in one bucket");
    }

    /// Returns the open sessions keyed by expiry time.
    pub fn sessions_by_expiry(&self) -> BTreeMap<MonotonicMs, Vec<SessionId>> {
        let bucket = |(&expires, ids): (&MonotonicMs, &BTreeSet<_>)| {
            (expires, ids.iter().copied().collect())
        };
        self.buckets.iter().map(bucket).collect()
    }

    fn add_to_bucket(&mut self, id: SessionId, expiry_time_ms: MonotonicMs) {
        self.buckets.entry(expiry_time_ms).or_default().insert(id);
    }

    fn remove_from_bucket(&mut self, id: SessionId, expiry_time_ms: MonotonicMs) {
        let bucket = self
            .buckets
            .get_mut(&expiry_time_ms)
            .expect("a session's bucket exists");
        bucket.remove(&id);
        if bucket.is_empty() {
            self.buckets.remove(&expiry_time_ms);
        }
    }
}

/// Returns a session's expiry time: the first multiple of the tick time after `now + timeout_ms`.
fn compute_expiry_time(tick_ms: i64, timeout_ms: i32, now: MonotonicMs) -> MonotonicMs {
    let ticks = now.saturating_add(timeout_ms.into()).0.div_euclid(tick_ms);
    MonotonicMs((ticks + 1).saturating_mul(tick_ms))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const SESSION_A: SessionId = SessionId(1);
    const SESSION_B: SessionId = SessionId(-2);

    fn new_tracker() -> SessionTracker {
        SessionTracker::new(2000)
    }

    #[test]
    fn report_shortens_a_session_only_until_it_has_reconnected() {
        let (mut tracker, now) = (new_tracker(), MonotonicMs(0));
        tracker.open(SESSION_A, 4000, now);
        tracker.touch_session(SESSION_A, Some(30_000), now);
        tracker.open(SESSION_B, 30_000, now);
        for session in [SESSION_A, SESSION_B] {
            tracker.on_reported(session, 4000, now);
        }
        assert_eq!(tracker.expire_sessions(MonotonicMs(30_000)), [SESSION_B]);
        assert_eq!(tracker.expire_sessions(MonotonicMs(32_000)), [SESSION_A]);
    }

    #[test]
    fn session_expires_within_one_tick_after_its_timeout() {
        for (timeout_ms, now, expires) in [
            (4000, 0, 6000),
            (4000, 1, 6000),
            (4000, 1999, 6000),
            (4000, 2000, 8000),
            (3999, 0, 4000),
            (0, 0, 2000),
            (-1, 0, 0),
            (-5000, 0, -4000),
            (i32::MAX, 0, 2_147_484_000),
            (4000, i64::MAX, i64::MAX),
        ] {
            let mut tracker = new_tracker();
            tracker.open(SESSION_A, timeout_ms, MonotonicMs(now));
            assert_eq!(
                tracker.next_expiry(),
                Some(MonotonicMs(expires)),
                "{timeout_ms} at {now}"
            );
        }
    }

    #[test]
    fn session_expires_once_when_its_bucket_is_due() {
        let mut tracker = new_tracker();
        tracker.open(SESSION_A, 4000, MonotonicMs(0));
        assert_eq!(tracker.expire_sessions(MonotonicMs(5999)), []);
        assert!(tracker.is_open(SESSION_A));
        assert_eq!(tracker.expire_sessions(MonotonicMs(6000)), [SESSION_A]);
        assert!(!tracker.is_open(SESSION_A));
        assert_eq!(
            (
                tracker.expire_sessions(MonotonicMs(9000)),
                tracker.next_expiry(),
                tracker.len()
            ),
            (vec![], None, 1)
        );
    }

    #[test]
    fn expired_sessions_are_ordered_by_bucket_and_id() {
        let mut tracker = new_tracker();
        for (id, timeout_ms) in [(3, 9000), (9, 4000), (2, 4000)] {
            tracker.open(SessionId(id), timeout_ms, MonotonicMs(0));
        }
        assert_eq!(
            tracker.expire_sessions(MonotonicMs(10_000)),
            [2, 9, 3].map(SessionId)
        );
    }

    #[test]
    fn touch_restarts_the_timeout() {
        let mut tracker = new_tracker();
        tracker.open(SESSION_A, 4000, MonotonicMs(0));
        assert!(tracker.touch_session(SESSION_A, None, MonotonicMs(5000)));
        assert_eq!(tracker.expire_sessions(MonotonicMs(9999)), []);
        assert_eq!(tracker.expire_sessions(MonotonicMs(10_000)), [SESSION_A]);
    }

    #[test]
    fn late_touch_does_not_shorten_the_timeout() {
        let mut tracker = new_tracker();
        tracker.open(SESSION_A, 4000, MonotonicMs(5000));
        assert!(tracker.touch_session(SESSION_A, None, MonotonicMs(1000)));
        assert_eq!(tracker.next_expiry(), Some(MonotonicMs(10_000)));
    }

    #[test]
    fn renegotiated_timeout_applies_but_is_not_persisted() {
        let mut tracker = new_tracker();
        tracker.open(SESSION_A, 10_000, MonotonicMs(0));
        assert!(tracker.touch_session(SESSION_A, Some(4000), MonotonicMs(0)));
        assert_eq!(
            (tracker.session_timeout_ms(SESSION_A), tracker.next_expiry()),
            (Some(4000), Some(MonotonicMs(6000)))
        );
        assert!(tracker.touch_session(SESSION_A, None, MonotonicMs(2000)));
        assert_eq!(tracker.next_expiry(), Some(MonotonicMs(8000)));
        assert_eq!(
            tracker.session_timeouts().collect::<Vec<_>>(),
            [(SESSION_A, 10_000)]
        );
    }

    #[test]
    fn unknown_and_closing_sessions_cannot_be_touched() {
        let mut tracker = new_tracker();
        assert!(!tracker.touch_session(SESSION_A, None, MonotonicMs(0)));
        assert!(!tracker.begin_close(SESSION_A));
        tracker.open(SESSION_A, 4000, MonotonicMs(0));
        assert!(tracker.begin_close(SESSION_A));
        assert!(!tracker.begin_close(SESSION_A));
        assert!(!tracker.touch_session(SESSION_A, Some(9000), MonotonicMs(0)));
        assert_eq!(
            (
                tracker.session_timeout_ms(SESSION_A),
                tracker.is_open(SESSION_A)
            ),
            (Some(4000), false)
        );
    }

    #[test]
    fn closing_session_neither_expires_nor_reopens() {
        let mut tracker = new_tracker();
        tracker.open(SESSION_A, 4000, MonotonicMs(0));
        tracker.begin_close(SESSION_A);
        tracker.open(SESSION_A, 4000, MonotonicMs(0));
        assert_eq!(
            (
                tracker.is_open(SESSION_A),
                tracker.expire_sessions(MonotonicMs(60_000))
            ),
            (false, vec![])
        );
    }

    #[test]
    fn opening_a_known_session_touches_it() {
        let mut tracker = new_tracker();
        tracker.open(SESSION_A, 4000, MonotonicMs(0));
        tracker.open(SESSION_A, 30_000, MonotonicMs(2000));
        assert_eq!(
            (tracker.session_timeout_ms(SESSION_A), tracker.next_expiry()),
            (Some(4000), Some(MonotonicMs(8000)))
        );
    }

    #[test]
    fn removed_session_is_unknown() {
        let mut tracker = new_tracker();
        tracker.open(SESSION_A, 4000, MonotonicMs(0));
        assert!(tracker.remove(SESSION_A));
        assert!(!tracker.remove(SESSION_A));
        assert!(tracker.is_empty());
        assert_eq!(
            (tracker.session_timeout_ms(SESSION_A), tracker.next_expiry()),
            (None, None)
        );
    }

    #[test]
    fn dump_lists_sessions_by_expiry_time() {
        let mut tracker = new_tracker();
        tracker.open(SESSION_A, 4000, MonotonicMs(0));
        tracker.open(SESSION_B, 4000, MonotonicMs(100));
        tracker.open(SessionId(5), 9000, MonotonicMs(0));
        tracker.open(SessionId(6), 9000, MonotonicMs(0));
        tracker.begin_close(SessionId(6));
        let expected = BTreeMap::from([
            (MonotonicMs(6000), vec![SESSION_B, SESSION_A]),
            (MonotonicMs(10_000), vec![SessionId(5)]),
        ]);
        assert_eq!(tracker.sessions_by_expiry(), expected);
    }

    proptest! {
        #[test]
        fn no_session_expires_early_or_more_than_a_tick_late(
            steps in prop::collection::vec((0..4_i64, 0..3000_i64, 1..9000_i32), 1..200),
        ) {
            let mut tracker = new_tracker();
            let mut due = BTreeMap::new();
            let mut now = 0;
            for (id, passed, timeout_ms) in steps {
                now += passed;
                for id in tracker.expire_sessions(MonotonicMs(now)) {
                    let due: i64 = due.remove(&id).expect("only a live session expires");
                    prop_assert!(due < now);
                    tracker.remove(id);
                }
                prop_assert!(due.values().all(|due| now <= due + 2000), "{now} {due:?}");
                let id = SessionId(id);
                tracker.open(id, timeout_ms, MonotonicMs(now));
                tracker.touch_session(id, Some(timeout_ms), MonotonicMs(now));
                due.insert(id, now + i64::from(timeout_ms));
            }
        }
    }
}
