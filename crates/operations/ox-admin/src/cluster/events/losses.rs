//! Summarizes each host's lost connections for the timeline without a filter.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::net::IpAddr;

use ox_server::events::{DisconnectReason, Event, EventKind};
use serde::{Deserialize, Serialize};

use super::entry::TimelineEntry;

/// The maximum number of hosts in a member's response.
const MAX_REPORTED_HOSTS: usize = 1024;

/// The maximum number of hosts in a timeline.
const MAX_SHOWN_HOSTS: usize = 50;

/// The lost connections of one host.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct HostLosses {
    pub(super) latest: Event,
    pub(super) first_ms: i64,
    count: u64,
    min_idle_ms: i64,
    max_idle_ms: i64,
}

pub(super) fn is_loss(event: &Event) -> bool {
    matches!(event.kind, EventKind::Disconnected(end) if end.reason == DisconnectReason::Lost)
}

/// Groups a member's losses by host. A single loss is kept, because other members may have more.
pub(super) fn summarize(losses: Vec<Event>) -> Vec<HostLosses> {
    let singles = losses.into_iter().filter_map(|latest| match latest.kind {
        EventKind::Disconnected(end) => Some((
            (),
            HostLosses {
                first_ms: latest.time_ms,
                latest,
                count: 1,
                min_idle_ms: end.idle_ms,
                max_idle_ms: end.idle_ms,
            },
        )),
        _ => None,
    });
    let hosts = merge_by_host(singles).into_iter().take(MAX_REPORTED_HOSTS);
    hosts.map(|((), losses)| losses).collect()
}

/// Returns one entry for each host that has lost more than one connection, given each member's losses.
pub(super) fn find_repeated(losses: Vec<(Option<i64>, HostLosses)>) -> Vec<TimelineEntry> {
    let repeated = merge_by_host(losses.into_iter())
        .into_iter()
        .filter(|(_, host)| 1 < host.count);
    let entries = repeated.take(MAX_SHOWN_HOSTS).map(|(member, host)| {
        let mut event = host.latest;
        event.kind = EventKind::RepeatedLosses { count: host.count };
        event.message = format!(
            "connection lost {} times in {} s from this host: closed by the client or a proxy after \
             {} to {} ms of silence",
            host.count,
            (event.time_ms - host.first_ms) / 1000,
            host.min_idle_ms,
            host.max_idle_ms
        )
        .into();
        TimelineEntry::new(member, event)
    });
    entries.collect()
}

/// Returns the hosts with the most losses first, each with the source of its latest loss.
fn merge_by_host<S>(parts: impl Iterator<Item = (S, HostLosses)>) -> Vec<(S, HostLosses)> {
    let mut hosts = BTreeMap::<Option<IpAddr>, (S, HostLosses)>::new();
    for mut newer in parts {
        let address = newer.1.latest.client.map(|client| client.ip());
        if let Some(mut older) = hosts.remove(&address) {
            if newer.1.latest.time_ms < older.1.latest.time_ms {
                std::mem::swap(&mut newer, &mut older);
            }
            newer.1.add_earlier(&older.1);
        }
        hosts.insert(address, newer);
    }
    let mut hosts: Vec<_> = hosts.into_values().collect();
    hosts.sort_by_key(|(_, host)| Reverse((host.count, host.latest.time_ms)));
    hosts
}

impl HostLosses {
    fn add_earlier(&mut self, earlier: &Self) {
        self.count += earlier.count;
        self.first_ms = self.first_ms.min(earlier.first_ms);
        self.min_idle_ms = self.min_idle_ms.min(earlier.min_idle_ms);
        self.max_idle_ms = self.max_idle_ms.max(earlier.max_idle_ms);
    }
}
