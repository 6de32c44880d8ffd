//! The part of a member's event record that a query needs, and how the members' parts fit together.
//!
//! Invariant: a record can span several runs of its member, and a crash can lose a run's last events.
//! Nothing is inferred from their absence.

use std::ops::RangeInclusive;

use ox_server::events::{Event, EventKind, Reach, Trigger};
use serde::{Deserialize, Serialize};

use super::losses::HostLosses;
use super::repetitions::OmittedSeries;

/// A pause can begin this long before the missed deadline from which it is measured.
const PAUSE_RESOLUTION_MS: i64 = 1000;

/// A member's response to a query for events.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct MemberRecord {
    /// The member's clock when it responded.
    pub(super) now_ms: i64,
    pub(super) sync_timeout_ms: i64,
    pub(super) reach: Reach,
    /// The events, oldest first.
    pub(super) events: Vec<Event>,
    /// Summaries of the events about clients that did not fit.
    pub(super) omitted: Vec<OmittedSeries>,
    /// When the oldest open connection that matches the query was accepted.
    pub(super) connected_since_ms: Option<i64>,
    /// Whether `omitted` covers all events that did not fit.
    pub(super) summarizes_all: bool,
    /// The time of the newest matching event that did not fit.
    pub(super) omitted_until_ms: Option<i64>,
    /// The lost connections, if the query has no filter.
    pub(super) losses: Option<Vec<HostLosses>>,
}

/// Each member's ID, and its record if it has provided one.
pub(super) type Records<'a> = [(Option<i64>, Option<&'a MemberRecord>)];

impl MemberRecord {
    /// Shifts all times as far as the member's clock is known to be wrong, given that it responded
    /// within `query`. Returns by how much that clock is ahead.
    pub(crate) fn align_clock(&mut self, query: &RangeInclusive<i64>) -> i64 {
        let offset = self.now_ms - self.now_ms.max(*query.start()).min(*query.end());
        let Reach {
            started_ms,
            ensemble_since_ms,
            expiries_since_ms,
            sessions_since_ms,
        } = &mut self.reach;
        let times = self.events.iter_mut().map(|event| &mut event.time_ms);
        let times = times.chain([
            started_ms,
            ensemble_since_ms,
            expiries_since_ms,
            sessions_since_ms,
        ]);
        let losses = self.losses.iter_mut().flatten();
        let omitted = self.omitted.iter_mut();
        let omitted = omitted
            .flat_map(|series| [&mut series.repetitions.first_ms, &mut series.latest.time_ms]);
        times
            .chain(omitted)
            .chain(&mut self.connected_since_ms)
            .chain(losses.flat_map(|host| [&mut host.first_ms, &mut host.latest.time_ms]))
            .chain(&mut self.omitted_until_ms)
            .for_each(|time| *time -= offset);
        offset
    }

    /// Returns the events of each run, oldest first.
    pub(super) fn runs(&self) -> impl Iterator<Item = &[Event]> {
        self.events
            .chunk_by(|_, next| next.kind != EventKind::ServerStarted)
    }

    /// Returns whether one run is known to have lasted throughout `period`.
    pub(super) fn was_running(&self, period: RangeInclusive<i64>) -> bool {
        let (start, end) = period.into_inner();
        self.reach.started_ms <= start
            || self
                .runs()
                .any(|run| run[0].time_ms <= start && run.iter().any(|event| end <= event.time_ms))
    }

    pub(super) fn has_started(&self, period: &RangeInclusive<i64>) -> bool {
        period.contains(&self.reach.started_ms) || self.has_event(EventKind::ServerStarted, period)
    }

    /// Returns whether this member was shut down cleanly within `period`.
    pub(super) fn has_stopped(&self, period: &RangeInclusive<i64>) -> bool {
        self.has_event(EventKind::ServerStopped, period)
    }

    /// Returns whether this member is known to have been down at some time within `period`.
    pub(super) fn was_down(&self, period: &RangeInclusive<i64>) -> bool {
        let is_stopped = self
            .events
            .iter()
            .rfind(|event| event.time_ms <= *period.end())
            .is_some_and(|event| {
                matches!(
                    event.kind,
                    EventKind::ServerStopped | EventKind::ServerFailed
                )
            });
        is_stopped || self.has_started(period)
    }

    fn has_event(&self, kind: EventKind, period: &RangeInclusive<i64>) -> bool {
        let mut events = self.events.iter();
        events.any(|event| event.kind == kind && period.contains(&event.time_ms))
    }

    pub(super) fn pauses(&self) -> impl Iterator<Item = RangeInclusive<i64>> {
        self.events.iter().filter_map(|event| match event.kind {
            EventKind::Paused { duration_ms } => {
                Some(event.time_ms - duration_ms - PAUSE_RESOLUTION_MS..=event.time_ms)
            }
            _ => None,
        })
    }

    /// Returns the periods without a leader, including the silence that precedes a timeout.
    pub(super) fn leaderless_periods(&self) -> Vec<RangeInclusive<i64>> {
        let (mut periods, mut since) = (Vec::new(), None);
        for event in &self.events {
            match event.kind {
                EventKind::ElectionStarted {
                    trigger: Trigger::LeaderTimedOut | Trigger::SlowDisk | Trigger::QuorumLost,
                    ..
                } => {
                    since = Some(event.time_ms - self.sync_timeout_ms);
                }
                EventKind::ElectionStarted { .. } => since = Some(event.time_ms),
                EventKind::ServerStarted => since = None,
                EventKind::Serving { .. } => {
                    periods.extend(since.take().map(|since| since..=event.time_ms))
                }
                _ => {}
            }
        }
        periods.extend(since.map(|since| since..=i64::MAX));
        periods
    }

    /// Returns whether this member lost its election connection to `member` within `period`.
    pub(super) fn has_lost(&self, member: Option<i64>, period: &RangeInclusive<i64>) -> bool {
        member.is_some_and(|peer| self.has_event(EventKind::PeerLost { peer }, period))
    }
}

/// An event, and where it happened.
#[derive(Clone, Copy)]
pub(super) struct Located<'a> {
    pub(super) member: Option<i64>,
    pub(super) record: &'a MemberRecord,
    pub(super) event: &'a Event,
}

pub(super) fn all_events<'a>(records: &Records<'a>) -> Vec<Located<'a>> {
    let mut all = Vec::new();
    for &(member, record) in records {
        if let Some(record) = record {
            all.extend(record.events.iter().map(|event| Located {
                member,
                record,
                event,
            }));
        }
    }
    all.sort_by_key(|found| found.event.time_ms);
    all
}

/// Returns the losses of all records, each with its member.
pub(super) fn all_losses(records: &Records<'_>) -> Vec<(Option<i64>, HostLosses)> {
    let all = records.iter().flat_map(|&(member, record)| {
        let hosts = record.and_then(|record| record.losses.clone());
        hosts.into_iter().flatten().map(move |host| (member, host))
    });
    all.collect()
}

pub(super) fn member_name(member: Option<i64>) -> String {
    member.map_or("the server".to_owned(), |id| format!("member {id}"))
}
