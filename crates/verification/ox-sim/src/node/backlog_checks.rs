//! Checks the writes that a server holds for its quorum and its disk.
//!
//! - C12: the core takes requests above its fixed limit only as a leader, within the largest window, and while
//!   its quorum has committed recently.
//! - C13: the log queue of a serving learner does not grow beyond its share of the memory.
//! - C14: a serving learner leaves its leader's link unread for only about a tick.

use ox_proto::Zxid;
use ox_replica::{AdmissionLimits, ServerMode};

use super::process::ServerProcess;
use crate::env::SimEnv;
use crate::paths::CodePath;

/// One read of a link can complete this much besides its largest record.
const READ_SLACK_BYTES: usize = 1024;

/// The simulator's own record of a server's progress. Times are in virtual microseconds.
#[derive(Default)]
pub(super) struct BacklogLedger {
    committed: Option<(Zxid, i64)>,
    /// The size of the log queue at the last check, if the server was a serving learner.
    queued_bytes: Option<usize>,
    /// The flushed zxid, and since when it has not changed with the link unread.
    unread_since: Option<(Zxid, i64)>,
}

impl ServerProcess {
    /// Checks the state in which the core takes requests.
    pub(super) fn check_admission(&self, env: &mut SimEnv, limits: &AdmissionLimits) {
        let bytes = self.core.outstanding_bytes();
        let violation = if bytes >= limits.forwarded_bytes && !self.is_leading() {
            "above the limit of a learner"
        } else if bytes < limits.proposed_bytes {
            return;
        } else if bytes >= limits.max_window_bytes {
            "above the largest window"
        } else {
            // The clock has whole milliseconds.
            let validity = self.clock.to_virtual_micros(2 * limits.horizon_ms + 2);
            if self
                .backlog
                .committed
                .is_some_and(|(_, at)| env.now <= at + validity)
            {
                return env.count_path(self.id.node_index, CodePath::WriteWindow);
            }
            "in a window that its quorum no longer confirms"
        };
        let server = self.id.node_index;
        env.invariants.record_failure(format!(
            "C12: server {server} takes requests {violation}, with {bytes} bytes in flight"
        ));
    }

    /// Checks a server whose outputs have been performed.
    pub(super) fn check_backlog(&mut self, env: &mut SimEnv) {
        let (server, history) = (self.id.node_index, self.core.peer().history());
        let (committed, flushed) = (history.committed_zxid(), history.flushed_zxid());
        let ledger = &mut self.backlog;
        ledger.committed.take_if(|(zxid, _)| *zxid != committed);
        ledger.committed.get_or_insert((committed, env.now));

        let is_learner = matches!(self.mode, Some(ServerMode::Follower | ServerMode::Observer));
        let Some(memory) = env.setup.member_memory.filter(|_| is_learner) else {
            ledger.queued_bytes = None;
            ledger.unread_since = None;
            return;
        };
        let queued = self.work.record_sizes().sum();
        let bound = memory / 8 + READ_SLACK_BYTES + self.work.record_sizes().max().unwrap_or(0);
        if let Some(before) = ledger.queued_bytes.replace(queued)
            && queued > bound.max(before)
        {
            env.invariants.record_failure(format!(
                "C13: server {server} has {queued} bytes in its log queue, above {bound}"
            ));
        }

        let is_unread = self.links.has_unread_bytes() && !self.turns.is_busy();
        ledger
            .unread_since
            .take_if(|(zxid, _)| !is_unread || *zxid != flushed);
        if is_unread {
            let (_, since) = *ledger.unread_since.get_or_insert((flushed, env.now));
            if env.now - since > self.clock.to_virtual_micros(2 * env.setup.tick_ms) {
                env.invariants.record_failure(format!(
                    "C14: server {server} serves clients without reading its leader's pings"
                ));
            }
        }
    }
}
