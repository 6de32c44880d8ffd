//! Tracks which members accept control connections.
//!
//! Other implementations log an error for each attempt. Invariants: no attempt is made on a member
//! whose votes show that it runs Apache ZooKeeper, and attempts on a member that rejected one back
//! off exponentially. Both are forgotten when the member may have restarted.

use std::collections::BTreeMap;
use std::time::Duration;

use ox_proto::ServerId;
use parking_lot::Mutex;
use tokio::time::Instant;

const MIN_BACKOFF: Duration = Duration::from_secs(10);
const MAX_BACKOFF: Duration = Duration::from_secs(600);

/// The server implementation of a member, as shown by its votes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Implementation {
    Apache,
    Oxkeeper,
}

#[derive(Debug, Default)]
struct MemberSupport {
    implementation: Option<Implementation>,
    /// The time of the last rejection, and the delay before the next attempt.
    backoff: Option<(Instant, Duration)>,
}

impl MemberSupport {
    fn may_attempt(&self) -> bool {
        self.implementation != Some(Implementation::Apache)
            && self.backoff.is_none_or(|(at, delay)| delay <= at.elapsed())
    }
}

#[derive(Debug, Default)]
pub(super) struct ControlSupport(Mutex<BTreeMap<ServerId, MemberSupport>>);

impl ControlSupport {
    pub(super) fn may_attempt(&self, server: ServerId) -> bool {
        let members = self.0.lock();
        members.get(&server).is_none_or(MemberSupport::may_attempt)
    }

    pub(super) fn implementation(&self, server: ServerId) -> Option<Implementation> {
        self.0.lock().get(&server)?.implementation
    }

    /// Returns the connected members that run Oxkeeper and have not rejected a recent attempt.
    pub(super) fn connected_oxkeeper_members(&self) -> Vec<ServerId> {
        let members = self.0.lock();
        let usable = members.iter().filter(|(_, member)| {
            member.implementation == Some(Implementation::Oxkeeper) && member.may_attempt()
        });
        usable.map(|(&server, _)| server).collect()
    }

    /// Records the implementation that sent a vote. Returns whether it was not known before.
    pub(super) fn on_vote(&self, server: ServerId, implementation: Implementation) -> bool {
        let mut members = self.0.lock();
        let known = &mut members.entry(server).or_default().implementation;
        known.replace(implementation) != Some(implementation)
    }

    /// Records that a member closed a control connection without responding.
    pub(super) fn on_rejected(&self, server: ServerId) {
        let mut members = self.0.lock();
        let member = members.entry(server).or_default();
        // Concurrent attempts count as one.
        if member.may_attempt() {
            let doubled = member.backoff.map_or(MIN_BACKOFF, |(_, delay)| 2 * delay);
            member.backoff = Some((Instant::now(), doubled.min(MAX_BACKOFF)));
        }
    }

    /// Ends the backoff for a member that has opened a control connection itself.
    pub(super) fn on_accepted(&self, server: ServerId) {
        if let Some(member) = self.0.lock().get_mut(&server) {
            member.backoff = None;
        }
    }

    /// Forgets a member whose election connection has opened or closed.
    pub(super) fn forget(&self, server: ServerId) {
        self.0.lock().remove(&server);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn backoff_doubles_up_to_the_limit() {
        let (support, server) = (ControlSupport::default(), ServerId(1));
        for seconds in [10, 20, 40, 80, 160, 320, 600, 600] {
            support.on_rejected(server);
            support.on_rejected(server);
            tokio::time::advance(Duration::from_secs(seconds - 1)).await;
            assert!(!support.may_attempt(server), "{seconds}");
            tokio::time::advance(Duration::from_secs(1)).await;
            assert!(support.may_attempt(server), "{seconds}");
        }
        support.on_rejected(server);
        support.on_accepted(server);
        assert!(support.may_attempt(server));
    }
}
