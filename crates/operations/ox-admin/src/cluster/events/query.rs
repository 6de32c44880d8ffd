//! Selects the events of this member that a query needs.

use std::net::SocketAddr;

use ox_proto::SessionId;
use ox_server::events::{Category, DisconnectReason, Event, EventKind};
use ox_server::service::{ServerContext, wall_ms};
use ox_toolkit::client_ids::matches_client_address;
use serde::{Deserialize, Serialize};

use super::records::MemberRecord;
use super::{losses, repetitions};

/// The maximum number of events of one category in a member's response.
const MAX_EVENTS: usize = 2048;

/// The maximum number of refusals and server-side closes in a member's response without a filter.
const MAX_UNFILTERED_CLIENT_EVENTS: usize = 50;

/// The maximum number of series in which a member summarizes the events about clients that do not fit.
const MAX_OMITTED_SERIES: usize = 100;

/// The number of events from which the status infers the last election.
const MAX_ELECTION_EVENTS: usize = 128;

/// The filters of `cluster events`. An event must match all that are set.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct EventQuery {
    pub session: Option<i64>,
    /// The client's address. Port 0 matches any port.
    pub client: Option<SocketAddr>,
    /// The earliest time, in Unix milliseconds.
    pub since_ms: Option<i64>,
}

impl EventQuery {
    pub(super) fn is_unfiltered(&self) -> bool {
        self.session.is_none() && self.client.is_none()
    }

    pub(super) fn matches_client(&self, event: &Event) -> bool {
        self.matches_address(event.client)
    }

    pub(crate) fn matches_connection(&self, session: SessionId, address: SocketAddr) -> bool {
        self.session.is_none_or(|wanted| wanted == session.0) && self.matches_address(Some(address))
    }

    fn matches_address(&self, client: Option<SocketAddr>) -> bool {
        self.client.is_none_or(|wanted| {
            client.is_some_and(|client| matches_client_address(wanted, client))
        })
    }

    fn needs(&self, event: &Event) -> bool {
        let category = Category::of(event);
        match (self.session, self.client, event.kind) {
            (Some(session), ..) => {
                category == Category::Ensemble || event.session == Some(SessionId(session))
            }
            (None, Some(_), _) => category == Category::Ensemble || self.matches_client(event),
            (None, None, EventKind::Refused { .. }) => true,
            (None, None, EventKind::Disconnected(end)) => {
                !matches!(end.reason, DisconnectReason::Lost | DisconnectReason::Moved)
            }
            (None, None, _) => category != Category::Session,
        }
    }
}

/// Applies `since_ms` only to the summaries, because a diagnosis may need earlier events.
pub(crate) fn read_own_record(context: &ServerContext, query: &EventQuery) -> MemberRecord {
    let mut room = [MAX_EVENTS; 3];
    let mut record = new_record(context, Vec::new());
    let is_recent = |event: &Event| query.since_ms <= Some(event.time_ms);
    if query.is_unfiltered() {
        room[Category::Session as usize] = MAX_UNFILTERED_CLIENT_EVENTS;
        let is_wanted = |event: &Event| losses::is_loss(event) && is_recent(event);
        record.losses = Some(losses::summarize(context.events.select(is_wanted)));
    } else {
        let open = context.clients.table.open_connections();
        let matching = open.iter().filter(|client| {
            (client.session_id()).is_some_and(|id| query.matches_connection(id, client.address))
        });
        record.connected_since_ms = matching.map(|client| client.established_ms).min();
    }
    let mut omitted = Vec::new();
    let events = context.events.select(|event| query.needs(event));
    for event in events.into_iter().rev() {
        let category = Category::of(&event);
        match &mut room[category as usize] {
            0 if category == Category::Session => {
                omitted.extend(is_recent(&event).then_some(event))
            }
            0 => _ = record.omitted_until_ms.get_or_insert(event.time_ms),
            room => {
                *room -= 1;
                record.events.push(event);
            }
        }
    }
    record.events.reverse();
    record.omitted = repetitions::summarize(omitted);
    record.summarizes_all =
        record.omitted_until_ms.is_none() && record.omitted.len() <= MAX_OMITTED_SERIES;
    let newest_ms = record.omitted.first().map(|series| series.latest.time_ms);
    record.omitted_until_ms = record.omitted_until_ms.max(newest_ms);
    record.omitted.truncate(MAX_OMITTED_SERIES);
    record
}

pub(crate) fn read_own_elections(context: &ServerContext) -> MemberRecord {
    let is_wanted = |event: &Event| {
        matches!(
            event.kind,
            EventKind::ServerStarted
                | EventKind::ServerStopped
                | EventKind::ServerFailed
                | EventKind::ElectionStarted { .. }
                | EventKind::Serving { .. }
                | EventKind::PeerLost { .. }
                | EventKind::Paused { .. }
        )
    };
    new_record(
        context,
        context
            .events
            .select_ensemble(MAX_ELECTION_EVENTS, is_wanted),
    )
}

fn new_record(context: &ServerContext, events: Vec<Event>) -> MemberRecord {
    let ensemble = context.config.ensemble.as_ref();
    let limit = ensemble.map(|ensemble| &ensemble.settings.sync_limit);
    let timeout = limit.map(|limit| limit.tick.as_millis() * u128::from(limit.count));
    MemberRecord {
        now_ms: wall_ms(),
        sync_timeout_ms: timeout.and_then(|ms| ms.try_into().ok()).unwrap_or(0),
        reach: context.events.reach(),
        events,
        ..MemberRecord::default()
    }
}
