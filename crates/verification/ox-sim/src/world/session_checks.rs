//! Applies the checks of [`SessionObserver`](crate::invariants::SessionObserver) to the ensemble.

use ox_replica::ServerMode;

use super::Simulation;
use crate::queue::ProcessId;

/// The interval between two searches for silent sessions, in virtual microseconds.
const SCAN_INTERVAL_US: i64 = 50_000;

/// The state of the periodic search for silent sessions.
#[derive(Default)]
pub(super) struct SilenceScan {
    due_at: i64,
    /// The epoch of the leader that has a quorum, and since when it has had one.
    leader: Option<(u32, i64)>,
}

impl Simulation {
    pub(super) fn check_session_lifetimes(&mut self) {
        let now = self.env.now;
        let has_run_since = |id: ProcessId, since: i64| {
            let node = &self.nodes[id.node_index];
            node.process.is_some() && node.process_id() == id && node.paused_until < since
        };
        for session in self.env.invariants.take_expired_sessions() {
            match self.env.sessions.check_expiry(now, session, has_run_since) {
                Ok(None) => {}
                Ok(Some(exemption)) => self.env.invariants.exemptions.record(exemption),
                Err(violation) => self.env.invariants.report_violation(violation),
            }
        }
        if self.env.invariants.is_strict() && self.silence_scan.due_at <= now {
            self.silence_scan.due_at = now + SCAN_INTERVAL_US;
            if let Some(violation) = self.find_silent_session() {
                self.env.invariants.report_violation(violation);
            }
        }
    }

    fn find_silent_session(&mut self) -> Option<String> {
        let (now, epoch) = (self.env.now, self.env.invariants.newest_epoch());
        let known = self
            .silence_scan
            .leader
            .take()
            .filter(|leader| leader.0 == epoch);
        let mut processes = self.nodes.iter().filter_map(|node| node.process.as_ref());
        let leader = processes.find(|process| {
            process.mode() == Some(ServerMode::Leader)
                && process.epoch() == epoch
                && !process.is_isolated_leader(now)
        })?;
        let &mut (_, led_since) = self
            .silence_scan
            .leader
            .insert(known.unwrap_or((epoch, now)));
        let mut open = leader
            .core()
            .tracked_sessions()
            .global?
            .into_values()
            .flatten();
        open.find_map(|session| {
            let timeout_ms = *leader.database().sessions.get(&session)?;
            self.env
                .sessions
                .check_silence(now, session, timeout_ms, led_since)
        })
    }
}
