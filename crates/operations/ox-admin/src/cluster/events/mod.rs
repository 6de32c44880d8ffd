//! Merges the members' event records into one timeline.

mod context;
mod elections;
mod entry;
mod idle_timeout;
mod losses;
mod query;
mod records;
mod repetitions;
mod session_end;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, HashSet};
use std::net::SocketAddr;

use ox_proto::SessionId;
use ox_server::events::{Category, Event, EventKind, Reach};
use ox_server::service::wall_ms;
use serde::{Deserialize, Serialize};

use super::{ClientDetails, ClusterService, describe_missing};
use context::ClientContext;
use elections::find_elections;
use records::{Located, Records, all_events, all_losses};

pub use elections::{Election, ElectionCause};
pub use entry::{Repetitions, TimelineEntry};
pub use query::EventQuery;
pub(super) use query::{read_own_elections, read_own_record};
pub(super) use records::MemberRecord;
pub use session_end::{ExplainedCause, SessionCause, SessionDiagnosis};

/// The events of an ensemble.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Timeline {
    /// The events, oldest first.
    pub events: Vec<TimelineEntry>,
    pub elections: Vec<Election>,
    pub records: Vec<RecordSummary>,
    /// The members whose events are missing from the result, and why.
    pub missing: Vec<String>,
    /// Present if the query names a session.
    pub diagnosis: Option<SessionDiagnosis>,
    /// Present if the query names a session or a client, and the caller may see all paths.
    pub clients: Option<ClientDetails>,
}

/// How far back a member's record reaches.
#[derive(Debug, Serialize, Deserialize)]
pub struct RecordSummary {
    pub member: Option<i64>,
    #[serde(flatten)]
    pub reach: Reach,
    /// The time up to which matching events were left out because there are too many.
    pub omitted_until_ms: Option<i64>,
    /// How far the member's clock is at least ahead. Its times have been corrected by this.
    pub clock_offset_ms: i64,
    /// Always false. The tools of release 0.8 require this field.
    pub lacks_losses: bool,
}

/// The time and the address of each session's latest connection.
pub(super) type ClientsBySession = BTreeMap<i64, (i64, SocketAddr)>;

impl ClusterService {
    /// Merges the members' responses to a query that was sent at `asked_ms`.
    pub(super) fn merge_events(
        &self,
        query: EventQuery,
        asked_ms: i64,
        mut results: Vec<(Option<i64>, Result<MemberRecord, String>)>,
    ) -> Timeline {
        let mut timeline = Timeline::default();
        let (asked, since_ms) = (asked_ms..=wall_ms(), query.since_ms.unwrap_or(i64::MIN));
        for (member, result) in &mut results {
            match result {
                Ok(record) => timeline.records.push(RecordSummary {
                    member: *member,
                    clock_offset_ms: record.align_clock(&asked),
                    reach: record.reach,
                    omitted_until_ms: record
                        .omitted_until_ms
                        .filter(|until| since_ms <= *until && !record.summarizes_all),
                    lacks_losses: false,
                }),
                Err(error) => timeline.missing.push(describe_missing(*member, error)),
            }
        }
        let records: Vec<_> = results
            .iter()
            .map(|(member, result)| (*member, result.as_ref().ok()))
            .collect();
        let mut events = all_events(&records);
        let context =
            (!query.is_unfiltered()).then(|| ClientContext::find(&query, &records, &events));
        let is_shown = |member, event: &Event| {
            since_ms <= event.time_ms
                && match Category::of(event) {
                    Category::Ensemble => (context.as_ref())
                        .is_none_or(|context| context.includes_event(member, event)),
                    Category::Expiry | Category::Session => query.matches_client(event),
                }
        };
        events.retain(|found| is_shown(found.member, found.event));
        timeline.events = merge_session_ends(&events);
        timeline
            .events
            .extend(losses::find_repeated(all_losses(&records)));
        for &(member, record) in &records {
            let omitted = record.iter().flat_map(|record| &record.omitted);
            let shown = omitted.filter(|series| is_shown(member, &series.latest));
            timeline
                .events
                .extend(shown.map(|series| series.to_entry(member)));
        }
        timeline.events.sort_by_key(|entry| entry.event.time_ms);
        repetitions::fold(&mut timeline.events);
        timeline.elections = find_elections(&records);
        timeline.elections.retain(|election| {
            since_ms <= election.time_ms
                && (context.as_ref())
                    .is_none_or(|context| context.includes_election(election.time_ms))
        });
        timeline.diagnosis = query
            .session
            .map(|id| self.diagnose_session(&records, SessionId(id)));
        if let (Some(id), Some(diagnosis)) = (query.session, &mut timeline.diagnosis) {
            idle_timeout::explain_losses(&records, SessionId(id), diagnosis);
        }
        timeline
    }

    fn diagnose_session(&self, records: &Records<'_>, session: SessionId) -> SessionDiagnosis {
        // Activity is reported to the leader twice per tick, and its deadlines are rounded up to a tick.
        let tick_ms = i32::try_from(self.context.config.sessions.tick.as_millis());
        let slack_ms = 2 * i64::from(tick_ms.unwrap_or(i32::MAX)) + 1000;
        session_end::diagnose(records, session, slack_ms).unwrap_or_else(|| {
            let observation = match self.global_session_timeout(session) {
                Some(_) => "the session is still open",
                None => "no record shows the end of this session; check its ID, or search the members' logs for it",
            };
            SessionDiagnosis { observations: vec![observation.to_owned()], ..SessionDiagnosis::default() }
        })
    }

    pub(super) fn own_session_clients(&self) -> ClientsBySession {
        let events = self.context.events.select(|event| event.client.is_some());
        let recorded = events.iter().filter_map(|event| {
            let age_ms = match event.kind {
                EventKind::SessionStarted { .. }
                | EventKind::SessionResumed { .. }
                | EventKind::SessionClosed => 0,
                EventKind::Disconnected(end) => end.age_ms,
                // A refused client has not proved that the session is its own.
                _ => return None,
            };
            Some((event.session?.0, (event.time_ms - age_ms, event.client?)))
        });
        let open = self.context.clients.table.open_connections();
        let open = open.iter().filter_map(|client| {
            Some((
                client.session_id()?.0,
                (client.established_ms, client.address),
            ))
        });
        recorded.chain(open).collect()
    }
}

/// Returns the election of the current leader, if the records show it.
pub(super) fn find_last_election(records: &Records<'_>, leader: Option<i64>) -> Option<Election> {
    let last = find_elections(records).pop()?;
    let is_superseded = all_events(records).iter().any(|found| {
        matches!(found.event.kind, EventKind::Serving { epoch, leader: Some(_) } if last.epoch < epoch)
    });
    (!is_superseded && leader.is_none_or(|leader| leader == last.leader)).then_some(last)
}

/// Converts events to entries. Every member records the end of a session, but one entry is enough.
fn merge_session_ends(events: &[Located<'_>]) -> Vec<TimelineEntry> {
    // The other members mistake a close with xid 0 for an expiry, so the kinds are not told apart.
    let key = |event: &Event| match event.kind {
        EventKind::SessionKilled | EventKind::SessionClosed | EventKind::SessionExpired { .. } => {
            event.session
        }
        _ => None,
    };
    let is_detailed =
        |event: &Event| event.client.is_some() || event.kind == EventKind::SessionKilled;
    let detailed = events.iter().filter(|found| is_detailed(found.event));
    let mut shown: HashSet<_> = detailed.filter_map(|found| key(found.event)).collect();
    let kept = events.iter().filter(|found| {
        is_detailed(found.event) || key(found.event).is_none_or(|key| shown.insert(key))
    });
    kept.map(|found| TimelineEntry::new(found.member, found.event.clone()))
        .collect()
}
