//! Decides when the input of a very busy connection is held, so that its requests run in batches.
//!
//! A server cannot see whether a client waits for its responses. It therefore measures the connection's rate
//! without holds, and holds only while the connection keeps that rate. Invariant: input is held only if the
//! rate has reached the threshold both in that measurement and in the last few milliseconds.

use ox_proto::time::MonotonicMs;

/// The shortest measurement of the rate without holds.
const MEASUREMENT_MS: i64 = 50;

/// Without holds, the clock is read only after as many requests as the threshold allows in this time.
const CHECK_INTERVAL_MS: i64 = 10;

/// The time after which the rate is measured again, because holds hide that a client could be faster. It
/// doubles when holds have kept the rate for that long, and halves when they have lowered it.
const MIN_PERIOD_MS: i64 = 500;
const MAX_PERIOD_MS: i64 = 8000;

/// The share of the measured rate that counts as unchanged.
const UNCHANGED_PERCENT: i64 = 95;

/// How far a connection may fall behind that rate at first, and at most, before its holds end. Garbage
/// collections and the scheduler pause every client now and then.
const FIRST_SLACK_MS: i64 = 10;
const MAX_SLACK_MS: i64 = 100;

/// A pause this long is the client's own. It causes no backoff, and would make a measured rate too low.
const OWN_PAUSE_MS: i64 = 20;

/// How far a connection must be ahead of the threshold for a hold, and the most that is remembered. A client
/// that begins to wait for each response is held for at most the difference.
const MIN_LEAD_MS: i64 = 1;
const MAX_LEAD_MS: i64 = 5;

/// The backoff after holds have lowered the rate. It doubles each time, and halves after a good period.
const MIN_BACKOFF_MS: i64 = 100;
const MAX_BACKOFF_MS: i64 = 25_600;

const MS_PER_SECOND: i64 = 1000;

/// The rate of one connection, and the resulting decision. Rates are in requests per second.
#[derive(Debug)]
pub(super) struct Batching {
    state: State,
    checked_at: MonotonicMs,
    unchecked_requests: i64,
    period_ms: i64,
    backoff_ms: i64,
}

#[derive(Debug)]
enum State {
    /// Holds have lowered the rate.
    BackingOff {
        until: MonotonicMs,
    },
    Measuring {
        since: MonotonicMs,
        requests: i64,
    },
    Holding(Box<Holding>),
}

#[derive(Debug)]
struct Holding {
    since: MonotonicMs,
    /// Compares the connection with the threshold.
    lead: Lead,
    /// Compares it with its own rate without holds.
    slack: Lead,
}

/// How far a connection is ahead of a steady `rate`.
#[derive(Debug)]
struct Lead {
    rate: i64,
    thousandths_of_requests: i64,
}

impl Lead {
    fn new(rate: i64, lead_ms: i64) -> Self {
        Self {
            rate,
            thousandths_of_requests: rate * lead_ms,
        }
    }

    fn advance(&mut self, requests: i64, elapsed_ms: i64, max_lead_ms: i64) {
        let gain = requests * MS_PER_SECOND - self.rate.saturating_mul(elapsed_ms);
        let lead = self.thousandths_of_requests + gain;
        self.thousandths_of_requests = lead.clamp(0, self.rate * max_lead_ms);
    }

    fn is_at_least(&self, lead_ms: i64) -> bool {
        self.thousandths_of_requests >= self.rate * lead_ms
    }

    fn is_exhausted(&self) -> bool {
        self.thousandths_of_requests == 0
    }
}

impl Batching {
    pub(super) fn new(now: MonotonicMs) -> Self {
        Self {
            state: State::BackingOff { until: now },
            checked_at: now,
            unchecked_requests: 0,
            period_ms: MIN_PERIOD_MS,
            backoff_ms: MIN_BACKOFF_MS,
        }
    }

    /// Counts `count` received requests. Returns whether to hold the input that follows them.
    #[inline]
    pub(super) fn on_requests(
        &mut self,
        count: i64,
        threshold: i64,
        now: impl FnOnce() -> MonotonicMs,
    ) -> bool {
        self.unchecked_requests += count;
        let is_due = self.unchecked_requests * MS_PER_SECOND >= threshold * CHECK_INTERVAL_MS
            || matches!(self.state, State::Holding(_));
        is_due && self.on_check(threshold, now())
    }

    #[inline(never)]
    fn on_check(&mut self, threshold: i64, now: MonotonicMs) -> bool {
        let count = std::mem::take(&mut self.unchecked_requests);
        let elapsed_ms = now - std::mem::replace(&mut self.checked_at, now);
        let has_paused = elapsed_ms >= OWN_PAUSE_MS;
        match &mut self.state {
            State::BackingOff { until } if now < *until => {}
            State::BackingOff { .. } => self.begin_measurement(now),
            State::Measuring { .. } if has_paused => self.begin_measurement(now),
            State::Measuring { since, requests } => {
                *requests += count;
                if now - *since >= MEASUREMENT_MS {
                    let rate = *requests * MS_PER_SECOND / (now - *since);
                    self.on_measured(rate, threshold, now);
                }
            }
            State::Holding(holding) => {
                holding.lead.advance(count, elapsed_ms, MAX_LEAD_MS);
                holding.slack.advance(count, elapsed_ms, MAX_SLACK_MS);
                if holding.slack.is_exhausted() && has_paused {
                    self.begin_measurement(now);
                } else if holding.slack.is_exhausted() {
                    self.on_rate_lowered(now);
                } else if now - holding.since >= self.period_ms {
                    self.on_rate_kept(now);
                } else {
                    return holding.lead.is_at_least(MIN_LEAD_MS);
                }
            }
        }
        false
    }

    fn begin_measurement(&mut self, now: MonotonicMs) {
        self.state = State::Measuring {
            since: now,
            requests: 0,
        };
    }

    fn on_measured(&mut self, rate: i64, threshold: i64, now: MonotonicMs) {
        let unchanged_rate = rate * UNCHANGED_PERCENT / 100;
        if unchanged_rate < threshold {
            return self.begin_measurement(now);
        }
        self.state = State::Holding(Box::new(Holding {
            since: now,
            lead: Lead::new(threshold, 0),
            slack: Lead::new(unchanged_rate, FIRST_SLACK_MS),
        }));
    }

    fn on_rate_lowered(&mut self, now: MonotonicMs) {
        self.state = State::BackingOff {
            until: now + self.backoff_ms,
        };
        self.backoff_ms = (self.backoff_ms * 2).min(MAX_BACKOFF_MS);
        self.period_ms = (self.period_ms / 2).max(MIN_PERIOD_MS);
    }

    fn on_rate_kept(&mut self, now: MonotonicMs) {
        self.begin_measurement(now);
        self.backoff_ms = (self.backoff_ms / 2).max(MIN_BACKOFF_MS);
        self.period_ms = (self.period_ms * 2).min(MAX_PERIOD_MS);
    }
}
