//! Finds the events that repeat, so that a reader sees each once, with its count and onset.
//!
//! Invariant: folding marks entries, and removes none.

use std::collections::{BTreeSet, HashMap};
use std::net::IpAddr;

use ox_server::events::{Category, Event, EventKind};
use serde::{Deserialize, Serialize};

use super::entry::{Repetitions, TimelineEntry};

/// Fewer events than this are shown singly.
const MIN_FOLDED: u64 = 4;

/// A longer gap separates two series, so that the later one has its own onset.
const MAX_GAP_MS: i64 = 600_000;

/// The same for expiries, so that routine ones do not absorb a burst.
const MAX_EXPIRY_GAP_MS: i64 = 60_000;

/// What the events of one series have in common.
#[derive(PartialEq, Eq, Hash)]
struct SeriesKey {
    member: Option<i64>,
    peer: Option<i64>,
    host: Option<IpAddr>,
    users: Box<[String]>,
    /// The message without the words that contain a digit.
    wording: String,
}

impl SeriesKey {
    /// Returns `None` for an event whose place in the timeline or whose values matter each time.
    fn of(member: Option<i64>, event: &Event) -> Option<Self> {
        let peer = match event.kind {
            EventKind::PeerLost { peer }
            | EventKind::LearnerLost { peer }
            | EventKind::Synchronization { peer } => Some(peer),
            EventKind::Alarm | EventKind::DataState => None,
            EventKind::RepeatedLosses { .. } => return None,
            _ if Category::of(event) == Category::Ensemble => return None,
            _ => None,
        };
        let words = event.message.split(' ');
        let wording = words.filter(|word| !word.bytes().any(|byte| byte.is_ascii_digit()));
        Some(Self {
            member,
            peer,
            host: event.client.map(|client| client.ip()),
            users: event.users.clone(),
            wording: wording.collect(),
        })
    }
}

/// A series of events that do not fit in a member's response.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct OmittedSeries {
    pub(super) latest: Event,
    #[serde(flatten)]
    pub(super) repetitions: Repetitions,
    #[serde(default)]
    sessions: BTreeSet<String>,
}

impl OmittedSeries {
    pub(super) fn to_entry(&self, member: Option<i64>) -> TimelineEntry {
        let mut entry = TimelineEntry::new(member, self.latest.clone());
        if self.repetitions.count > 1 {
            entry.repetitions = Some(self.repetitions);
            entry.sessions.clone_from(&self.sessions);
        }
        entry
    }
}

fn session_of(event: &Event) -> Option<String> {
    event.session.map(|id| id.to_string())
}

/// Summarizes events, which must be newest first. So are the series.
pub(super) fn summarize(events: Vec<Event>) -> Vec<OmittedSeries> {
    let mut series = Vec::<OmittedSeries>::new();
    let mut open = HashMap::new();
    for event in events {
        let key = SeriesKey::of(None, &event);
        if let Some(&index) = key.as_ref().and_then(|key| open.get(key))
            && let OmittedSeries {
                repetitions,
                sessions,
                ..
            } = &mut series[index]
            && repetitions.first_ms - event.time_ms <= MAX_GAP_MS
        {
            repetitions.count += 1;
            repetitions.first_ms = event.time_ms;
            sessions.extend(session_of(&event));
        } else {
            open.extend(key.map(|key| (key, series.len())));
            series.push(OmittedSeries {
                repetitions: Repetitions::single(event.time_ms),
                sessions: BTreeSet::from_iter(session_of(&event)),
                latest: event,
            });
        }
    }
    series
}

/// Marks the entries of each long series as folded into its last one. They must be oldest first.
pub(super) fn fold(entries: &mut [TimelineEntry]) {
    let mut open = HashMap::<SeriesKey, Vec<usize>>::new();
    let mut ended = Vec::new();
    for (index, entry) in entries.iter().enumerate() {
        // What follows such an event may be its effect.
        if matches!(
            entry.event.kind,
            EventKind::ElectionStarted { .. } | EventKind::Paused { .. }
        ) {
            ended.extend(open.drain().map(|(_, series)| series));
        }
        let Some(key) = SeriesKey::of(entry.member, &entry.event) else {
            continue;
        };
        let series = open.entry(key).or_default();
        let previous_ms = series.last().map(|last| entries[*last].event.time_ms);
        let max_gap_ms = match Category::of(&entry.event) {
            Category::Expiry => MAX_EXPIRY_GAP_MS,
            Category::Ensemble | Category::Session => MAX_GAP_MS,
        };
        if previous_ms.is_some_and(|ms| entry.covered().first_ms - ms > max_gap_ms) {
            ended.push(std::mem::take(series));
        }
        series.push(index);
    }
    for series in ended.into_iter().chain(open.into_values()) {
        let count = series
            .iter()
            .map(|index| entries[*index].covered().count)
            .sum();
        if count >= MIN_FOLDED
            && let [earlier @ .., last] = &series[..]
        {
            let first_ms = entries[series[0]].covered().first_ms;
            earlier
                .iter()
                .for_each(|index| entries[*index].is_folded = true);
            let mut sessions = BTreeSet::new();
            for entry in series.iter().map(|index| &entries[*index]) {
                sessions.extend(
                    entry
                        .sessions
                        .iter()
                        .cloned()
                        .chain(session_of(&entry.event)),
                );
            }
            entries[*last].repetitions = Some(Repetitions { count, first_ms });
            entries[*last].sessions = sessions;
        }
    }
}

#[cfg(test)]
mod tests {
    use ox_server::events::RefusalReason;

    use super::*;

    fn refusal(second: i64, host: u8, message: &str) -> Event {
        let kind = EventKind::refused(RefusalReason::Violation);
        let mut event = Event::new(kind, format!("{message} /10.0.0.{host}:{second}"))
            .with_client(([10, 0, 0, host], 4000).into());
        event.time_ms = second * 1000;
        event
    }

    /// Returns the time, count and onset of each entry that is shown, in seconds.
    fn shown(mut entries: Vec<TimelineEntry>) -> Vec<(i64, u64, i64)> {
        entries.sort_by_key(|entry| entry.event.time_ms);
        fold(&mut entries);
        let row = |entry: &TimelineEntry| {
            let Repetitions { count, first_ms } = entry.covered();
            (entry.event.time_ms / 1000, count, first_ms / 1000)
        };
        entries
            .iter()
            .filter(|entry| !entry.is_folded)
            .map(row)
            .collect()
    }

    #[test]
    fn series_are_separated_by_host_wording_and_gaps() {
        let mut events: Vec<_> = (1..=9).map(|second| refusal(second, 7, "limit")).collect();
        events.extend([refusal(3, 8, "limit"), refusal(4, 7, "malformed")]);
        events.extend((1000..1004).map(|second| refusal(second, 7, "limit")));
        events.extend((2000..2002).map(|second| refusal(second, 7, "limit")));
        let entries = events
            .into_iter()
            .map(|event| TimelineEntry::new(None, event));
        assert_eq!(
            shown(entries.collect()),
            [
                (3, 1, 3),
                (4, 1, 4),
                (9, 9, 1),
                (1003, 4, 1000),
                (2000, 1, 2000),
                (2001, 1, 2001)
            ]
        );
    }

    #[test]
    fn burst_of_expiries_keeps_its_own_time() {
        let entry = |second: i64, kind| {
            let mut event = Event::new(kind, "");
            event.time_ms = second * 1000;
            TimelineEntry::new(None, event)
        };
        let expired = EventKind::SessionExpired { timeout_ms: None };
        let expiries = [90, 100, 100, 100, 101, 300].map(|second| entry(second, expired));
        let mut entries = Vec::from(expiries);
        entries.push(entry(95, EventKind::Paused { duration_ms: 4000 }));
        assert_eq!(
            shown(entries),
            [(90, 1, 90), (95, 1, 95), (101, 4, 100), (300, 1, 300)]
        );
    }

    #[test]
    fn omitted_events_count_towards_their_series() {
        let mut events: Vec<_> = (1..=90).map(|second| refusal(second, 7, "limit")).collect();
        let kept = events.split_off(88).into_iter();
        events.reverse();
        let omitted = summarize(events)
            .into_iter()
            .map(|series| series.to_entry(None));
        let entries = omitted.chain(kept.map(|event| TimelineEntry::new(None, event)));
        assert_eq!(shown(entries.collect()), [(90, 90, 1)]);
    }

    #[test]
    fn series_names_the_sessions_of_its_folded_and_omitted_events() {
        let event = |second| {
            let mut event = refusal(second, 7, "limit");
            event.session = Some(ox_proto::SessionId(second));
            event
        };
        let mut entries = vec![summarize(vec![event(2), event(1)])[0].to_entry(None)];
        entries.extend([3, 4].map(|second| TimelineEntry::new(None, event(second))));
        fold(&mut entries);
        assert!(entries[2].sessions.iter().eq(["0x1", "0x2", "0x3", "0x4"]));
    }
}
