//! Counts the client connections that survive a leader change, and those that do not.

use std::time::{Duration, Instant};

use ox_replica::{CloseReason, CoreCounters};
use parking_lot::Mutex;

use crate::exposition::ExpositionWriter;
use crate::instruments::Counter;

/// What happened to client connections when this member lost its leader or its quorum.
#[derive(Debug, Default)]
pub struct LeaderChangeCounters {
    kept: Counter,
    closed: [Counter; CloseReason::ALL.len()],
    role_started: Mutex<Option<Instant>>,
}

impl LeaderChangeCounters {
    /// Adds the core's counts.
    pub fn add(&self, counters: &CoreCounters) {
        self.kept.add(counters.kept_connections);
        for (closed, count) in self.closed.iter().zip(counters.closed_connections) {
            closed.add(count);
        }
    }

    pub(crate) fn on_role_started(&self) {
        *self.role_started.lock() = Some(Instant::now());
    }

    /// Returns whether a request that has just completed with `latency` arrived before this member
    /// took its current role.
    #[cold]
    pub(crate) fn was_held(&self, latency: Duration) -> bool {
        let started = *self.role_started.lock();
        started.is_some_and(|started| started.elapsed() < latency)
    }

    pub(crate) fn reset(&self) {
        self.kept.reset();
        self.closed.iter().for_each(Counter::reset);
    }

    pub(crate) fn write(&self, out: &mut ExpositionWriter) {
        let name = "zk_ext_leader_change_kept_connections_total";
        let help = "Client connections that stayed open across a leader change.";
        out.write_metric(name, "counter", help, self.kept.value() as f64);
        let name = "zk_ext_leader_change_closed_connections_total";
        let help = "Client connections closed because this member lost its leader or its quorum.";
        out.write_header(name, "counter", help);
        for (reason, closed) in CloseReason::ALL.into_iter().zip(&self.closed) {
            out.write_sample(name, &[("reason", reason.label())], closed.value() as f64);
        }
    }
}
