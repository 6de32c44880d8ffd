//! Measures on a leader how late each follower acknowledges, and reports a sustained lag.
//!
//! A transaction's lag starts when the leader has synced or committed it, so a disk that is slow on all
//! members is not blamed on a follower. Only the leader's monotonic clock is used, and the time in which
//! the leader did not run is discounted. Invariant: memory is bounded, however far a follower is behind.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use ox_metrics::peers::{PeerStats, TimeLag};
use ox_proto::{ServerId, Zxid};
use ox_zab::LinkId;
use tracing::Level;

use crate::clock::ms_from_micros;
use crate::events::{Event, EventKind, EventRecord};

// All times are in microseconds.
const MILLISECOND: i64 = 1000;
const SECOND: i64 = 1000 * MILLISECOND;

/// The minimum time between two transactions whose lag is measured.
const MARK_INTERVAL: i64 = 50 * MILLISECOND;
const MAX_MARKS: usize = 1024;

/// How often the leader must run while it waits for a follower, and how late that may be. A later run
/// shows a pause.
const CHECK_INTERVAL: i64 = 200 * MILLISECOND;
const MAX_CHECK_DELAY: i64 = 50 * MILLISECOND;

const SAMPLE_INTERVAL: i64 = SECOND;

/// A sample above this lag is slow.
const THRESHOLD: i64 = 500 * MILLISECOND;

/// How long slow samples must recur to be reported, and the longest gap between them until then.
const MIN_DURATION: i64 = 30 * SECOND;
const MAX_GAP: i64 = 15 * SECOND;

/// The time without a slow sample that ends a reported lag.
const RECOVERY_TIME: i64 = 60 * SECOND;

/// A follower is catching up if its highest lag falls by this much from one window to the next.
const MIN_PROGRESS: i64 = 250 * MILLISECOND;
const PROGRESS_WINDOW: i64 = 10 * SECOND;

/// The followers of this server. It measures nothing unless [`Self::on_reached`] is called.
pub(super) struct FollowerLags {
    events: Arc<EventRecord>,
    followers: BTreeMap<LinkId, Follower>,
    /// The newest transaction that the leader has synced or committed.
    reached: Zxid,
    next_mark: i64,
    next_sample: i64,
    next_check: Option<i64>,
    last_iteration: i64,
}

struct Follower {
    server: ServerId,
    stats: Arc<PeerStats>,
    meter: LagMeter,
    episode: Option<Episode>,
}

impl Drop for Follower {
    fn drop(&mut self) {
        self.stats.set_time_lag(None);
    }
}

impl FollowerLags {
    pub(super) fn new(events: Arc<EventRecord>) -> Self {
        Self {
            events,
            followers: BTreeMap::new(),
            reached: Zxid::ZERO,
            next_mark: 0,
            next_sample: 0,
            next_check: None,
            last_iteration: 0,
        }
    }

    pub(super) fn on_connected(&mut self, link: LinkId, server: ServerId, stats: Arc<PeerStats>) {
        let follower = Follower {
            server,
            stats,
            meter: LagMeter::default(),
            episode: None,
        };
        self.followers.insert(link, follower);
    }

    pub(super) fn on_closed(&mut self, link: LinkId) {
        if let Some(follower) = self.followers.remove(&link)
            && follower
                .episode
                .as_ref()
                .is_some_and(|episode| episode.is_reported)
        {
            let peer = follower.server.0;
            let message =
                format!("the lag of follower {peer} is no longer measured: it has disconnected");
            let event = Event::new(EventKind::FollowerLagEnded { peer }, message);
            self.events.emit(Level::INFO, event);
        }
    }

    /// Records that the leader has synced or committed `zxid`.
    #[inline]
    pub(super) fn on_reached(&mut self, zxid: Zxid, now: i64) {
        let is_new = zxid > self.reached && zxid.counter() != 0;
        self.reached = self.reached.max(zxid);
        if is_new && now >= self.next_mark {
            self.next_mark = now + MARK_INTERVAL;
            self.next_check.get_or_insert(now + CHECK_INTERVAL);
            for follower in self.followers.values_mut() {
                follower.meter.mark(zxid, now);
            }
        }
    }

    #[inline]
    pub(super) fn on_ack(&mut self, link: LinkId, zxid: Zxid, now: i64) {
        if let Some(follower) = self.followers.get_mut(&link) {
            follower.meter.on_ack(zxid, now);
        }
    }

    /// Returns the time by which the next iteration must start.
    #[inline]
    pub(super) fn poll_timeout(&self) -> Option<i64> {
        self.next_check
    }

    /// Must be called before the iteration's acknowledgements.
    #[inline]
    pub(super) fn on_iteration_start(&mut self, now: i64) {
        let previous = std::mem::replace(&mut self.last_iteration, now);
        let Some(due) = self.next_check.take_if(|due| now >= *due) else {
            return;
        };
        let pause = if now - due > MAX_CHECK_DELAY {
            now - previous
        } else {
            0
        };
        let followers = self.followers.values_mut();
        for (_, since) in followers.flat_map(|follower| &mut follower.meter.marks) {
            *since += pause;
            self.next_check = Some(now + CHECK_INTERVAL);
        }
    }

    #[inline]
    pub(super) fn sample_if_due(&mut self, now: i64) {
        if now >= self.next_sample {
            self.next_sample = now + SAMPLE_INTERVAL;
            for follower in self.followers.values_mut() {
                if let Some(event) = follower.sample(now) {
                    self.events.emit(Level::INFO, event);
                }
            }
        }
    }
}

impl Follower {
    #[cold]
    fn sample(&mut self, now: i64) -> Option<Event> {
        let lag = self.meter.take_sample(now)?;
        let peer = self.server.0;
        let event = advance(&mut self.episode, lag, now).map(|change| match change {
            Change::Began { slow_samples, duration, peak } => Event::new(
                EventKind::FollowerLag { peer },
                format!(
                    "follower {peer} lags: it was up to {} ms late in {slow_samples} of the last {} s, so \
                     its clients may read stale data",
                    peak / MILLISECOND,
                    duration / SECOND + 1
                ),
            ),
            Change::Ended { duration, peak } => Event::new(
                EventKind::FollowerLagEnded { peer },
                format!(
                    "the lag of follower {peer} ended {} s ago, after {} s in which it was up to {} ms late",
                    RECOVERY_TIME / SECOND,
                    duration / SECOND,
                    peak / MILLISECOND
                ),
            ),
        });
        let reported = self.episode.as_ref().filter(|episode| episode.is_reported);
        self.stats.set_time_lag(Some(TimeLag {
            current_ms: ms_from_micros(lag),
            sustained_ms: reported.map(|episode| ms_from_micros(episode.peak)),
        }));
        event
    }
}

/// The acknowledgements of one follower.
#[derive(Default)]
struct LagMeter {
    acknowledged: Zxid,
    /// Whether the follower has got through the transactions that it had missed when it connected.
    has_joined: bool,
    /// The measured transactions that it has not acknowledged, and when their lag started.
    marks: VecDeque<(Zxid, i64)>,
    /// The highest lag of those that it has acknowledged since the last sample.
    peak: i64,
}

impl LagMeter {
    fn mark(&mut self, zxid: Zxid, now: i64) {
        if zxid <= self.acknowledged {
            self.has_joined = true;
        } else if self.marks.len() < MAX_MARKS {
            self.marks.push_back((zxid, now));
        }
    }

    #[inline]
    fn on_ack(&mut self, zxid: Zxid, now: i64) {
        self.acknowledged = zxid;
        while let Some((_, since)) = self.marks.pop_front_if(|(mark, _)| *mark <= zxid) {
            if std::mem::replace(&mut self.has_joined, true) {
                self.peak = self.peak.max(now - since);
            }
        }
    }

    /// Returns the highest lag since the last sample, which is 0 without writes.
    fn take_sample(&mut self, now: i64) -> Option<i64> {
        let waiting = self.marks.front().map_or(0, |(_, since)| now - since);
        let peak = std::mem::take(&mut self.peak);
        self.has_joined.then_some(peak.max(waiting))
    }
}

/// The slow samples of a follower.
struct Episode {
    first: i64,
    last: i64,
    peak: i64,
    slow_samples: u64,
    is_reported: bool,
    /// The times and lags of the slow samples in the last two windows.
    recent: VecDeque<(i64, i64)>,
}

#[derive(Debug, PartialEq)]
enum Change {
    Began {
        slow_samples: u64,
        duration: i64,
        peak: i64,
    },
    Ended {
        duration: i64,
        peak: i64,
    },
}

impl Episode {
    fn is_over(&self, now: i64) -> bool {
        now - self.last
            > if self.is_reported {
                RECOVERY_TIME
            } else {
                MAX_GAP
            }
    }

    fn is_catching_up(&self) -> bool {
        let highest = |is_latest: bool| {
            let samples = self.recent.iter();
            let window =
                samples.filter(|(time, _)| (self.last - time < PROGRESS_WINDOW) == is_latest);
            window.map(|(_, lag)| *lag).max().unwrap_or(0)
        };
        highest(false) - highest(true) >= MIN_PROGRESS
    }
}

fn advance(episode: &mut Option<Episode>, lag: i64, now: i64) -> Option<Change> {
    if let Some(ended) = episode.take_if(|episode| episode.is_over(now))
        && ended.is_reported
    {
        return Some(Change::Ended {
            duration: ended.last - ended.first,
            peak: ended.peak,
        });
    }
    if lag <= THRESHOLD {
        return None;
    }
    let episode = episode.get_or_insert_with(|| Episode {
        first: now,
        last: now,
        peak: lag,
        slow_samples: 0,
        is_reported: false,
        recent: VecDeque::new(),
    });
    episode.last = now;
    episode.slow_samples += 1;
    episode.peak = episode.peak.max(lag);
    episode.recent.push_back((now, lag));
    (episode.recent).retain(|(time, _)| now - time < 2 * PROGRESS_WINDOW);
    let duration = now - episode.first;
    if episode.is_reported || duration < MIN_DURATION || episode.is_catching_up() {
        return None;
    }
    episode.is_reported = true;
    Some(Change::Began {
        slow_samples: episode.slow_samples,
        duration,
        peak: episode.peak,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the changes for lags in milliseconds, which are sampled once a second.
    fn detect(lags: impl IntoIterator<Item = i64>) -> Vec<String> {
        let mut episode = None;
        let on_sample = |(second, lag): (i64, i64)| {
            Some(
                match advance(&mut episode, lag * MILLISECOND, second * SECOND)? {
                    Change::Began { .. } => format!("began at {second}"),
                    Change::Ended { duration, peak } => {
                        format!("{} s, {} ms", duration / SECOND, peak / MILLISECOND)
                    }
                },
            )
        };
        (0..).zip(lags).filter_map(on_sample).collect()
    }

    #[test]
    fn steady_or_intermittent_lag_is_reported_once() {
        let steady = [[700; 100], [0; 100]].concat();
        assert_eq!(detect(steady), ["began at 30", "99 s, 700 ms"]);
        let intermittent = (0..300).map(|second| if second % 7 == 0 { 900 } else { 10 });
        assert_eq!(detect(intermittent), ["began at 35"]);
    }

    #[test]
    fn distance_pauses_and_catching_up_are_not_reported() {
        assert_eq!(detect([160; 300]), [""; 0]);
        let pauses = (0..300).map(|second| {
            if second % 30 < 9 {
                second % 30 * 1000
            } else {
                0
            }
        });
        assert_eq!(detect(pauses), [""; 0]);
        let paused = (0..9).map(|second| second * 1000);
        let catching_up = (0..90).map(|second| 9000 - second * 100);
        assert_eq!(detect(paused.chain(catching_up)), [""; 0]);
    }

    #[test]
    fn lag_counts_from_the_first_acknowledged_mark() {
        let mut meter = LagMeter::default();
        meter.mark(Zxid(1), 0);
        assert_eq!(meter.take_sample(50), None);
        meter.on_ack(Zxid(1), 60);
        assert_eq!(meter.take_sample(70), Some(0));
        meter.mark(Zxid(2), 100);
        meter.mark(Zxid(3), 110);
        assert_eq!(meter.take_sample(120), Some(20));
        meter.on_ack(Zxid(3), 130);
        assert_eq!(meter.take_sample(500), Some(30));
        assert_eq!(meter.take_sample(900), Some(0));
    }

    #[test]
    fn pause_of_the_leader_is_not_a_lag() {
        for (is_paused, expected_ms) in [(false, 900), (true, 0)] {
            let (link, stats) = (LinkId(1), Arc::<PeerStats>::default());
            let mut lags = FollowerLags::new(Arc::new(EventRecord::start()));
            lags.on_connected(link, ServerId(1), Arc::clone(&stats));
            lags.on_ack(link, Zxid(1), 0);
            lags.on_reached(Zxid(1), 0);
            lags.on_iteration_start(SECOND);
            lags.on_reached(Zxid(2), SECOND);
            let acknowledged = SECOND + 900 * MILLISECOND;
            while let Some(due) = lags
                .poll_timeout()
                .filter(|due| !is_paused && *due < acknowledged)
            {
                lags.on_iteration_start(due);
            }
            lags.on_iteration_start(acknowledged);
            lags.on_ack(link, Zxid(2), acknowledged);
            lags.sample_if_due(acknowledged);
            assert_eq!(stats.time_lag().unwrap().current_ms, expected_ms);
        }
    }

    #[test]
    fn marks_of_a_silent_follower_are_bounded() {
        let mut meter = LagMeter::default();
        (1..10_000).for_each(|number| meter.mark(Zxid(number), number));
        assert_eq!(meter.marks.len(), MAX_MARKS);
    }
}
