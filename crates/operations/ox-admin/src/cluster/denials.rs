//! Limits the records of denied commands, which anyone who can connect can cause.
//!
//! Invariant: every denial is either recorded or included in the count of a later record.

use ox_server::service::AdminAuditEntry;
use parking_lot::Mutex;

/// The number of denials in a burst that are recorded individually.
const MAX_BURST: usize = 10;

/// The maximum number of bytes of a denied caller's user names that are recorded.
const MAX_USER_LEN: usize = 200;

/// Allows a burst of records, and then one record per tick.
#[derive(Default)]
pub(super) struct DenialLimiter(Mutex<LimiterState>);

#[derive(Default)]
struct LimiterState {
    /// The part of the burst that is used up.
    used: usize,
    /// The latest denial that was not recorded, with the number of such denials.
    pending: Option<AdminAuditEntry>,
}

impl DenialLimiter {
    /// Returns the entry to record, or `None` if the denial is only counted.
    pub(super) fn on_denial(&self, mut entry: AdminAuditEntry) -> Option<AdminAuditEntry> {
        if entry.user.len() > MAX_USER_LEN {
            let end = entry.user.floor_char_boundary(MAX_USER_LEN);
            entry.user = format!("{}...", &entry.user[..end]);
        }
        let mut state = self.0.lock();
        if state.used < MAX_BURST {
            state.used += 1;
            return Some(entry);
        }
        let earlier = state.pending.as_ref().and_then(|it| it.count);
        entry.count = Some(earlier.unwrap_or(0) + 1);
        state.pending = Some(entry);
        None
    }

    /// Returns the entry that stands for the denials that were only counted.
    pub(super) fn on_tick(&self) -> Option<AdminAuditEntry> {
        let mut state = self.0.lock();
        if state.pending.is_none() {
            state.used = state.used.saturating_sub(1);
        }
        state.pending.take()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn denials_after_a_burst_are_counted() {
        let limiter = DenialLimiter::default();
        let deny = || {
            limiter.on_denial(AdminAuditEntry {
                user: "€".repeat(100),
                address: [127, 0, 0, 1].into(),
                operation: "killSession",
                target: None,
                count: None,
                succeeded: false,
            })
        };
        let recorded: Vec<_> = (0..MAX_BURST + 7).filter_map(|_| deny()).collect();
        assert_eq!(recorded.len(), MAX_BURST);
        assert_eq!(recorded[0].user, "€".repeat(66) + "...");
        assert_eq!(limiter.on_tick().unwrap().count, Some(7));
        assert!(deny().is_none());
        assert_eq!(limiter.on_tick().unwrap().count, Some(1));
        assert!(limiter.on_tick().is_none());
        assert!(deny().is_some());
        assert!(deny().is_none());
    }
}
