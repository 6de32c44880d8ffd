//! Waits for a server at a low rate, because dozens of seeds share the machine.

use std::time::{Duration, Instant};

/// The 15 s that a failure must last, and the time in which a server notices and confirms it.
pub(super) const ALARM_DELAY: Duration = Duration::from_secs(26);

const FIRST_INTERVAL: Duration = Duration::from_millis(100);
const MAX_INTERVAL: Duration = Duration::from_secs(3);

/// Polls at growing intervals until the check returns a value. Returns `None` if it still has none
/// after `time_limit`.
pub(super) fn poll<T>(time_limit: Duration, mut check: impl FnMut() -> Option<T>) -> Option<T> {
    let deadline = Instant::now() + time_limit;
    let mut interval = FIRST_INTERVAL;
    loop {
        let remaining = deadline.saturating_duration_since(Instant::now());
        let found = check();
        if found.is_some() || remaining.is_zero() {
            return found;
        }
        std::thread::sleep(interval.min(remaining));
        interval = MAX_INTERVAL.min(interval * 2);
    }
}
