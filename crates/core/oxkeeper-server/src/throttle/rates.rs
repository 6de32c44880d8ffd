//! Per-user and per-subtree request rate limits.
//!
//! Each limit stores the time at which its next request is due. That time runs ahead of the clock
//! while the rate is exceeded, and lags by at most one second, which allows a short burst.

use ox_config::{RateScope, RequestRate};
use ox_proto::Id;
use parking_lot::Mutex;

const MICROS_PER_SECOND: i64 = 1_000_000;

#[derive(Debug)]
pub(crate) struct RequestRateLimiters(Vec<RateLimiter>);

#[derive(Debug)]
struct RateLimiter {
    scope: RateScope,
    /// The interval between requests at the configured rate limit, in microseconds.
    interval: i64,
    due: Mutex<i64>,
}

impl RequestRateLimiters {
    /// Creates the rate limiters for the configured limits. Returns `None` if no limits are
    /// configured.
    pub(crate) fn new(rates: Vec<RequestRate>) -> Option<Self> {
        let rates = rates.into_iter().map(|rate| RateLimiter {
            scope: rate.scope,
            interval: MICROS_PER_SECOND / i64::from(rate.per_second),
            due: Mutex::new(i64::MIN),
        });
        let rates: Vec<_> = rates.collect();
        (!rates.is_empty()).then_some(Self(rates))
    }

    /// Counts a request against the matching rate limits and returns how long to delay it, in
    /// microseconds. Returns `None`, without counting the request, if the delay would exceed
    /// `max_delay`.
    pub(crate) fn try_admit_request(
        &self,
        ids: &[Id],
        path: Option<&str>,
        now: i64,
        max_delay: i64,
    ) -> Option<i64> {
        let concerned = || {
            self.0
                .iter()
                .filter(|rate| rate.applies_to_request(ids, path))
        };
        let wait = concerned()
            .map(|rate| rate.due.lock().saturating_sub(now).max(0))
            .max();
        let wait = wait.unwrap_or(0);
        if max_delay < wait {
            return None;
        }
        for rate in concerned() {
            let mut due = rate.due.lock();
            *due = (*due).max(now - MICROS_PER_SECOND) + rate.interval;
        }
        Some(wait)
    }
}

impl RateLimiter {
    fn applies_to_request(&self, ids: &[Id], path: Option<&str>) -> bool {
        match &self.scope {
            RateScope::Subtree(top) => path.is_some_and(|path| {
                let below = path.strip_prefix(top.trim_end_matches('/'));
                below.is_some_and(|below| below.is_empty() || below.starts_with('/'))
            }),
            RateScope::User { scheme, name } => ids.iter().any(|id| {
                let below = id.id.strip_prefix(&**name);
                // In a digest ID, the user name is followed by a hash.
                id.scheme == *scheme
                    && below.is_some_and(|rest| rest.is_empty() || rest.starts_with(':'))
            }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn build_request_rates(per_second: u32, scope: RateScope) -> RequestRateLimiters {
        RequestRateLimiters::new(vec![RequestRate { per_second, scope }]).unwrap()
    }

    #[test]
    fn requests_beyond_burst_are_delayed_or_rejected() {
        let rates = build_request_rates(10, RateScope::Subtree("/app".to_owned()));
        let ask = |now| rates.try_admit_request(&[], Some("/app/x"), now, MICROS_PER_SECOND / 2);
        let passed = (0..20).map_while(|_| ask(0));
        let passed: Vec<_> = passed.collect();
        // Admitted: one second of burst, the request due now, and half a second of delayed
        // requests.
        assert_eq!(passed[..11], [0; 11]);
        assert_eq!(
            passed[11..],
            [1, 2, 3, 4, 5].map(|tenth| tenth * MICROS_PER_SECOND / 10)
        );
        assert_eq!(ask(MICROS_PER_SECOND / 10), Some(MICROS_PER_SECOND / 2));
        assert_eq!(ask(10 * MICROS_PER_SECOND), Some(0));
    }

    #[test]
    fn limit_applies_only_to_matching_requests() {
        let applies_to = |scope, ids: &[Id], path| {
            build_request_rates(1, scope).0[0].applies_to_request(ids, path)
        };
        let subtree = |top: &str| RateScope::Subtree(top.to_owned());
        assert!(applies_to(subtree("/app"), &[], Some("/app")));
        assert!(applies_to(subtree("/"), &[], Some("/app")));
        assert!(!applies_to(subtree("/app"), &[], Some("/apple")));
        assert!(!applies_to(subtree("/app"), &[], None));
        let bob = || RateScope::User {
            scheme: "digest".to_owned(),
            name: "bob".to_owned(),
        };
        assert!(applies_to(bob(), &[Id::new("digest", "bob:hash")], None));
        assert!(!applies_to(bob(), &[Id::new("digest", "bobby:hash")], None));
        assert!(!applies_to(bob(), &[Id::new("sasl", "bob")], None));
    }
}
