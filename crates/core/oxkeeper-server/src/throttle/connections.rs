//! Limits the connection rate with a token bucket and a drop probability that rises as it empties.
//!
//! Source: `BlueThrottle.java`; operations.md 8.3.

use ox_config::ConnectionThrottleSettings;
use parking_lot::Mutex;

#[derive(Debug)]
pub(crate) struct ConnectionThrottle {
    settings: ConnectionThrottleSettings,
    bucket: Mutex<TokenBucket>,
}

#[derive(Debug)]
struct TokenBucket {
    tokens: i64,
    filled_at: i64,
    adjusted_at: i64,
    /// The probability of dropping a connection, from 0 to 1.
    chance: f64,
}

/// The kind of session that a connect request asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SessionRequest {
    GlobalSession,
    LocalSession,
    /// A reconnect to an existing session.
    Renewal,
}

impl ConnectionThrottle {
    /// Creates a connection throttle with a full token bucket. All times are in monotonic
    /// milliseconds.
    pub(crate) fn new(settings: ConnectionThrottleSettings, now: i64) -> Self {
        let bucket = TokenBucket {
            tokens: settings.tokens,
            filled_at: now,
            adjusted_at: now,
            chance: 0.0,
        };
        Self {
            settings,
            bucket: Mutex::new(bucket),
        }
    }

    /// Tries to admit a connect request. Returns the token deficit (the bucket's capacity minus its
    /// remaining tokens), or `None` if the request is rejected. `random_value` is a random number from 0
    /// to 1.
    pub(crate) fn try_admit(
        &self,
        request: SessionRequest,
        now: i64,
        random_value: f64,
    ) -> Option<i64> {
        let settings = &self.settings;
        let weights = settings.weights;
        let price = match request {
            SessionRequest::GlobalSession => weights.global,
            SessionRequest::LocalSession => weights.local,
            SessionRequest::Renewal => weights.renew,
        };
        let mut bucket = self.bucket.lock();
        let since = now - bucket.filled_at;
        if since > settings.fill_time_ms {
            let more = since.saturating_mul(settings.fill_count) / settings.fill_time_ms;
            bucket.tokens = bucket.tokens.saturating_add(more).min(settings.tokens);
            bucket.filled_at = now;
        }
        if let Some(pause) = settings.freeze_time_ms {
            if now - bucket.adjusted_at > pause {
                bucket.adjust_drop_probability(settings);
                bucket.adjusted_at = now;
            }
            if random_value < bucket.chance {
                return None;
            }
        }
        if bucket.tokens < price {
            return None;
        }
        bucket.tokens -= price;
        Some(settings.tokens - bucket.tokens)
    }

    /// Returns the probability that a connect request is dropped at random, before the token bucket
    /// is checked.
    pub(crate) fn drop_probability(&self) -> f64 {
        self.bucket.lock().chance
    }
}

impl TokenBucket {
    fn adjust_drop_probability(&mut self, settings: &ConnectionThrottleSettings) {
        let missing = (settings.tokens - self.tokens) as f64;
        if self.tokens == 0 {
            self.chance = (self.chance + settings.drop_increase).min(1.0);
        } else if missing <= (settings.tokens as f64 * settings.decrease_ratio).round() {
            self.chance = (self.chance - settings.drop_decrease).max(0.0);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ox_config::SessionWeights;

    const TEST_THROTTLE_SETTINGS: ConnectionThrottleSettings = ConnectionThrottleSettings {
        tokens: 6,
        fill_time_ms: 10,
        fill_count: 2,
        freeze_time_ms: None,
        drop_increase: 0.5,
        drop_decrease: 0.25,
        decrease_ratio: 0.5,
        weights: SessionWeights {
            global: 3,
            renew: 2,
            local: 1,
        },
    };

    #[test]
    fn tokens_are_consumed_by_weight_and_refill() {
        let throttle = ConnectionThrottle::new(TEST_THROTTLE_SETTINGS, 0);
        assert_eq!(
            throttle.try_admit(SessionRequest::GlobalSession, 0, 0.0),
            Some(3)
        );
        assert_eq!(throttle.try_admit(SessionRequest::Renewal, 0, 0.0), Some(5));
        assert_eq!(throttle.try_admit(SessionRequest::Renewal, 10, 0.0), None);
        assert_eq!(
            throttle.try_admit(SessionRequest::LocalSession, 10, 0.0),
            Some(6)
        );
        assert_eq!(
            throttle.try_admit(SessionRequest::LocalSession, 11, 0.0),
            Some(5)
        );
        assert_eq!(
            throttle.try_admit(SessionRequest::LocalSession, 1_000_000, 0.0),
            Some(1)
        );
    }

    #[test]
    fn drop_probability_tracks_bucket_level() {
        let settings = ConnectionThrottleSettings {
            freeze_time_ms: Some(100),
            fill_count: 0,
            ..TEST_THROTTLE_SETTINGS
        };
        let throttle = ConnectionThrottle::new(settings, 0);
        for _ in 0..2 {
            assert!(
                throttle
                    .try_admit(SessionRequest::GlobalSession, 0, 0.9)
                    .is_some()
            );
        }
        assert_eq!(
            throttle.try_admit(SessionRequest::LocalSession, 101, 0.9),
            None
        );
        assert_eq!(throttle.drop_probability(), 0.5);
        assert_eq!(
            throttle.try_admit(SessionRequest::LocalSession, 150, 0.9),
            None
        );
        assert_eq!(
            throttle.drop_probability(),
            0.5,
            "the probability is only updated after the freeze time"
        );
        throttle.bucket.lock().tokens = 5;
        assert_eq!(
            throttle.try_admit(SessionRequest::LocalSession, 202, 0.2),
            None,
            "the sample is below the drop probability"
        );
        assert_eq!(throttle.drop_probability(), 0.25);
        assert!(
            throttle
                .try_admit(SessionRequest::LocalSession, 202, 0.3)
                .is_some()
        );
    }
}
