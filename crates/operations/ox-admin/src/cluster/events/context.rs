//! Selects the ensemble events that belong in the timeline of a session or a client.

use std::collections::HashMap;
use std::ops::RangeInclusive;

use ox_server::events::{Event, EventKind};

use super::query::EventQuery;
use super::records::{Located, Records};

/// For how long around a client's trouble the ensemble's events are shown.
const MARGIN_MS: i64 = 10_000;

/// The times at which the ensemble's events concern the selected clients.
#[derive(Default)]
pub(super) struct ClientContext {
    /// The time around each disconnection, move and expiry.
    trouble: Periods,
    /// When a client was connected, by member.
    connected: HashMap<Option<i64>, Periods>,
}

impl ClientContext {
    /// `events` must be oldest first.
    pub(super) fn find(query: &EventQuery, records: &Records<'_>, events: &[Located<'_>]) -> Self {
        let mut context = Self::default();
        let mut opened = HashMap::new();
        let own = events
            .iter()
            .filter(|found| query.matches_client(found.event));
        for Located { member, event, .. } in own {
            let time_ms = event.time_ms;
            let connected = context.connected.entry(*member).or_default();
            let silence_ms = match event.kind {
                EventKind::SessionStarted { .. } => {
                    opened.insert((*member, event.client), time_ms);
                    continue;
                }
                EventKind::SessionResumed { timeout_ms, .. } => {
                    opened.insert((*member, event.client), time_ms);
                    // A member that has failed has no record of the previous connection.
                    timeout_ms.into()
                }
                EventKind::SessionClosed => {
                    let opened_ms = opened.remove(&(*member, event.client));
                    connected.0.extend(opened_ms.map(|start| start..=time_ms));
                    continue;
                }
                EventKind::Disconnected(end) => {
                    connected
                        .0
                        .push(time_ms.saturating_sub(end.age_ms)..=time_ms);
                    end.idle_ms
                }
                EventKind::SessionExpired { timeout_ms } => timeout_ms.unwrap_or(0).into(),
                _ => continue,
            };
            let start = time_ms.saturating_sub(silence_ms).saturating_sub(MARGIN_MS);
            context
                .trouble
                .0
                .push(start..=time_ms.saturating_add(MARGIN_MS));
        }
        for (member, record) in records {
            if let Some(since_ms) = record.and_then(|record| record.connected_since_ms) {
                let connected = context.connected.entry(*member).or_default();
                connected.0.push(since_ms..=i64::MAX);
            }
        }
        context.trouble.merge();
        context.connected.values_mut().for_each(Periods::merge);
        context
    }

    pub(super) fn includes_event(&self, member: Option<i64>, event: &Event) -> bool {
        let affects_connections = matches!(
            event.kind,
            EventKind::Paused { .. }
                | EventKind::ElectionStarted { .. }
                | EventKind::Serving { .. }
        );
        let was_connected = |member| {
            let periods = self.connected.get(&member);
            periods.is_some_and(|periods| periods.contains(event.time_ms))
        };
        self.trouble.contains(event.time_ms)
            || match event.kind {
                // The leader records the lag of the client's member.
                EventKind::FollowerLag { peer } | EventKind::FollowerLagEnded { peer } => {
                    was_connected(Some(peer))
                }
                _ => affects_connections && was_connected(member),
            }
    }

    pub(super) fn includes_election(&self, time_ms: i64) -> bool {
        let mut all = self.connected.values().chain([&self.trouble]);
        all.any(|periods| periods.contains(time_ms))
    }
}

/// Ranges of Unix milliseconds. They must be merged before a search.
#[derive(Default)]
struct Periods(Vec<RangeInclusive<i64>>);

impl Periods {
    fn merge(&mut self) {
        self.0.sort_by_key(|period| *period.start());
        self.0.dedup_by(|later, earlier| {
            let overlaps = later.start() <= earlier.end();
            if overlaps {
                *earlier = *earlier.start()..=*earlier.end().max(later.end());
            }
            overlaps
        });
    }

    fn contains(&self, time_ms: i64) -> bool {
        let index = self.0.partition_point(|period| *period.end() < time_ms);
        self.0
            .get(index)
            .is_some_and(|period| period.contains(&time_ms))
    }
}
