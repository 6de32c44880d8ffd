//! Selects the rules for a history from the servers that took part in it.

use std::collections::BTreeSet;

use ox_check::{CheckOptions, ConsistencyProperty, History, Timestamp};

use super::recorder::CLOCK_SKEW_MS;
use crate::apache::ApacheVersion;
use crate::ensemble::ServerId;
use crate::server::ServerKind;

/// The tolerance for a session expiring earlier than its client expects, in milliseconds. It is
/// needed because the leader sees a request before the client gets the response. In addition, a
/// disconnected follower can serve requests that the leader never sees for up to `syncLimit`, which
/// is two seconds in most tests.
const EXPIRY_TOLERANCE_MS: i64 = 3_000;

/// The rules for one run. They are Oxkeeper's guarantees, unless an Apache member has been added.
#[derive(Debug, Default)]
pub(super) struct Rules {
    /// The members that have run Apache ZooKeeper at any time.
    apache_members: BTreeSet<ServerId>,
    /// Whether any member has run a release before 3.9.
    pub(super) had_old_server: bool,
    /// Whether a client has been told that its session has expired.
    pub(super) had_expiry: bool,
    /// The periods in which Oxkeeper is known to have led, in order.
    pub(super) led_by_oxkeeper: Vec<(Timestamp, Timestamp)>,
}

impl Rules {
    pub(super) fn add_member(&mut self, sid: ServerId, kind: ServerKind) {
        if let ServerKind::Apache(version) = kind {
            self.apache_members.insert(sid);
            self.had_old_server |= version < ApacheVersion::V3_9_5;
        }
    }

    pub(super) fn has_run_apache(&self, sid: ServerId) -> bool {
        self.apache_members.contains(&sid)
    }

    pub(super) fn check_options(&self) -> CheckOptions {
        CheckOptions {
            exact_reads: self.apache_members.is_empty(),
            quorum_sync: self.apache_members.is_empty(),
            // The tests and their fixtures have sessions of their own.
            complete: false,
            event_zxids: !self.had_old_server,
            session_tolerance: EXPIRY_TOLERANCE_MS + CLOCK_SKEW_MS,
            ..CheckOptions::default()
        }
    }

    /// Records the periods in which Apache may have led, because its `sync` is not linearizable.
    pub(super) fn record_unknown_leaders(&self, history: &mut History) {
        if self.apache_members.is_empty() {
            return;
        }
        let mut since = 0;
        for &(from, until) in &self.led_by_oxkeeper {
            history.record_leader_change(since, from);
            since = until;
        }
        history.record_leader_change(since, Timestamp::MAX);
    }

    /// Returns whether `property` must decide at least one operation.
    pub(super) fn requires(&self, property: ConsistencyProperty) -> bool {
        use ConsistencyProperty as P;
        match property {
            // The workload has no ACLs or quotas.
            P::Acl | P::Quotas => false,
            P::SessionExpiry => self.had_expiry,
            P::Sync => self.apache_members.is_empty() || !self.led_by_oxkeeper.is_empty(),
            P::WatchOrder | P::WatchOnce | P::WatchReconnect => !self.had_old_server,
            _ => true,
        }
    }
}

#[cfg(test)]
mod tests {
    use ox_check::{Request, RequestOutcome, Response, check_all};

    use super::*;

    /// Returns whether `rules` reject a sync at `time` that misses an acknowledged write.
    fn rejects_stale_sync(rules: &Rules, time: Timestamp) -> bool {
        let mut history = History::new();
        let sync = Request::Sync { path: "/".into() };
        for (session, request, zxid) in [(1, Request::CloseSession, 2), (2, sync, 1)] {
            let connection = history.record_connection(session, 1, 10_000, time);
            let id = history.record_request(connection, 1, request, time);
            history.record_response(id, time, zxid, RequestOutcome::Ok(Response::Done));
        }
        rules.record_unknown_leaders(&mut history);
        0 < check_all(&history, &rules.check_options()).violation_count(ConsistencyProperty::Sync)
    }

    #[test]
    fn sync_may_be_stale_only_while_apache_may_lead() {
        let rejected = |rules: &Rules| [5, 15, 25].map(|time| rejects_stale_sync(rules, time));
        let mut rules = Rules::default();
        rules.add_member(1, ServerKind::Oxkeeper);
        assert_eq!(rejected(&rules), [true; 3]);
        assert!(rules.requires(ConsistencyProperty::Sync));
        rules.add_member(2, ServerKind::Apache(ApacheVersion::V3_9_5));
        assert_eq!(rejected(&rules), [false; 3]);
        assert!(!rules.requires(ConsistencyProperty::Sync));
        rules.led_by_oxkeeper.push((10, 20));
        assert_eq!(rejected(&rules), [false, true, false]);
        assert!(rules.requires(ConsistencyProperty::Sync));
    }
}
