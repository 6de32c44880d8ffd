//! Limits the log lines that clients can cause. Expiries and ensemble events are never limited.

use std::time::{Duration, Instant};

use super::event::{Event, EventKind};
use super::rings::Category;

const WINDOW: Duration = Duration::from_secs(10);

/// The number of starts, of closes and of refusals that are logged in one window.
const LINES_PER_WINDOW: u64 = 500;

#[derive(Default)]
pub(super) struct FloodLimiter {
    window_start: Option<Instant>,
    /// The starts, closes and refusals in this window.
    counts: [u64; 3],
}

impl FloodLimiter {
    /// Counts an event, and returns whether it gets its own line.
    pub(super) fn admit(&mut self, event: &Event, now: Instant) -> bool {
        let class = match event.kind {
            _ if Category::of(event) != Category::Session => return true,
            EventKind::SessionStarted { .. } | EventKind::SessionResumed { .. } => 0,
            EventKind::Refused => 2,
            _ => 1,
        };
        self.on_tick(now);
        self.window_start.get_or_insert(now);
        self.counts[class] += 1;
        self.counts[class] <= LINES_PER_WINDOW
    }

    pub(super) fn on_tick(&mut self, now: Instant) {
        if self.window_start.is_some_and(|start| start + WINDOW <= now) {
            self.end_window();
        }
    }

    pub(super) fn end_window(&mut self) {
        let counts = std::mem::take(self).counts;
        let [starts, closes, refusals] = counts.map(|count| count.saturating_sub(LINES_PER_WINDOW));
        if starts + closes + refusals > 0 {
            tracing::info!(
                starts,
                closes,
                refusals,
                "suppressed messages about clients; see 'oxkeeper cluster events --client'"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use ox_proto::SessionId;

    use super::*;

    #[test]
    fn each_class_is_limited_per_window_but_expiries_are_not() {
        let (mut limiter, start) = (FloodLimiter::default(), Instant::now());
        for (kind, now, lines) in [
            (EventKind::Refused, start, 500),
            (EventKind::SessionClosed, start, 500),
            (EventKind::SessionExpired { timeout_ms: None }, start, 600),
            (EventKind::Refused, start + WINDOW / 2, 0),
            (EventKind::Refused, start + WINDOW, 500),
        ] {
            let event = Event::new(kind, "").with_session(SessionId(1));
            assert_eq!(
                (0..600).filter(|_| limiter.admit(&event, now)).count(),
                lines
            );
        }
    }
}
