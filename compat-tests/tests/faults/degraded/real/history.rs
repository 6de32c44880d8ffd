//! Derives a holder's outcome from its library's events, and from the time at which its lock was free.

use std::time::{Duration, SystemTime};

use compat_tests::suite::TestCase;
use compat_tests::test_cases;

/// How much later than its owner the rivals may learn that a server has expired a session.
const RIVAL_DELAY: Duration = Duration::from_millis(500);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Event {
    Connected,
    Disconnected,
    /// The application may act as the holder.
    Acquired,
    /// The application must stop acting as the holder.
    Lost,
    /// The library reports the end of the session.
    Ended,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct HolderOutcome {
    pub(super) lost_lock: bool,
    pub(super) lost_session: bool,
    /// Whether the library gave up a session that the servers still had.
    pub(super) abandoned: bool,
    /// How long the holder claimed its lock after it was free.
    pub(super) overlap: Duration,
    pub(super) longest_disconnect: Duration,
}

#[derive(Default)]
pub(super) struct History(pub(super) Vec<(SystemTime, Event)>);

impl History {
    pub(super) fn first(&self, wanted: &[Event]) -> Option<SystemTime> {
        let mut events = self.0.iter();
        events.find_map(|(time, event)| wanted.contains(event).then_some(*time))
    }

    /// Returns the outcome of the first session, whose ephemerals a rival missed at `freed_at`.
    pub(super) fn outcome(&self, freed_at: Option<SystemTime>, end: SystemTime) -> HolderOutcome {
        let length = |(from, to): (_, SystemTime)| to.duration_since(from).unwrap_or_default();
        let ended_at = self.first(&[Event::Ended]);
        let claims = self
            .intervals(Event::Acquired, Event::Lost, end)
            .into_iter();
        let overlaps = claims
            .filter_map(|(from, to)| Some((from.max(freed_at?), to.min(ended_at.unwrap_or(end)))));
        let disconnects = self.intervals(Event::Disconnected, Event::Connected, end);
        let lost_session = ended_at.or(freed_at).is_some();
        HolderOutcome {
            lost_lock: lost_session || self.first(&[Event::Lost]).is_some(),
            lost_session,
            abandoned: ended_at.is_some_and(|ended| ended + RIVAL_DELAY < freed_at.unwrap_or(end)),
            overlap: overlaps.map(length).sum(),
            longest_disconnect: disconnects
                .into_iter()
                .map(length)
                .max()
                .unwrap_or_default(),
        }
    }

    fn intervals(
        &self,
        opening: Event,
        closing: Event,
        end: SystemTime,
    ) -> Vec<(SystemTime, SystemTime)> {
        let (mut intervals, mut since) = (Vec::new(), None);
        for &(time, event) in &self.0 {
            if event == opening {
                since.get_or_insert(time);
            } else if event == closing {
                intervals.extend(since.take().map(|since| (since, time)));
            }
        }
        intervals.extend(since.map(|since| (since, end)));
        intervals
    }
}

pub(super) fn tests() -> Vec<TestCase> {
    test_cases![
        "overlaps_and_lost_sessions_are_detected" => {
            use Event::{Acquired, Ended, Lost};
            let at = |seconds| SystemTime::UNIX_EPOCH + Duration::from_secs(seconds);
            let outcome = |events: &[(u64, Event)], freed_at: Option<u64>| {
                let events = [(0, Acquired)].iter().chain(events);
                let history = History(events.map(|&(time, event)| (at(time), event)).collect());
                let outcome = history.outcome(freed_at.map(at), at(20));
                let flags = [outcome.lost_lock, outcome.lost_session, outcome.abandoned];
                (flags, outcome.overlap.as_secs())
            };
            let expired = [true, true, false];
            assert_eq!(outcome(&[], None), ([false; 3], 0));
            assert_eq!(outcome(&[], Some(5)), (expired, 15));
            let resumed = [(2, Lost), (3, Acquired)];
            assert_eq!(outcome(&resumed, None), ([true, false, false], 0));
            assert_eq!(outcome(&resumed, Some(5)), (expired, 15));
            let replaced = [(4, Lost), (8, Ended), (12, Acquired)];
            assert_eq!(outcome(&replaced, Some(3)), (expired, 1));
            assert_eq!(outcome(&replaced, Some(6)), (expired, 0));
            assert_eq!(outcome(&replaced, Some(11)), ([true; 3], 0));
            Ok(())
        },
    ]
}
