//! Formats a timeline. All text from a server is escaped.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use ox_admin::cluster::{
    EventQuery, RecordSummary, Repetitions, SessionDiagnosis, Timeline, TimelineEntry,
};
use ox_command::text::{escape_for_display, format_count};
use ox_server::events::EventKind;
use ox_toolkit::time::format_local_time;

use crate::client_details::format_client_details;
use crate::tables::{format_table, optional};

/// How long a stop or a return to service may take for its steps to be omitted.
const ROUTINE_MS: i64 = 10_000;

/// How Apache ZooKeeper and all releases begin the message of a member that discards transactions.
const TRUNCATION_PREFIX: &str = "Truncating log";

pub(super) fn format_timeline(timeline: &Timeline, query: &EventQuery) -> String {
    let client_members = find_client_members(timeline, query);
    let unfolded = timeline.events.iter().filter(|entry| !entry.is_folded);
    let (routine, shown): (Vec<_>, Vec<_>) = unfolded.partition(|entry| {
        let resumes_serving_client = matches!(entry.event.kind, EventKind::Serving { .. })
            && client_members.contains(&entry.member);
        !resumes_serving_client && is_routine_step(entry, &timeline.events)
    });
    let events = shown.into_iter().map(|entry| {
        let event = &entry.event;
        // The count comes first, because the text can end with a name that a client has chosen.
        let text = match entry.repetitions {
            Some(Repetitions { count, first_ms }) => {
                let first = format_local_time(first_ms);
                format!("the last of {count} since {first}: {}", entry.text)
            }
            None => entry.text.clone(),
        };
        (
            event.time_ms,
            entry.member,
            event.session,
            event.client,
            text,
        )
    });
    let elections = timeline.elections.iter().map(|election| {
        let text = format!(
            "ELECTED LEADER: {}",
            optional(election.explanation.as_ref())
        );
        (election.time_ms, Some(election.leader), None, None, text)
    });
    let mut entries: Vec<_> = events.chain(elections).collect();
    entries.sort_by_key(|entry| entry.0);
    let mut text = if entries.is_empty() {
        "No matching events.\n".to_owned()
    } else {
        let rows = entries
            .into_iter()
            .map(|(time_ms, member, session, client, text)| {
                [
                    format_local_time(time_ms).to_string(),
                    optional(member),
                    optional(session),
                    optional(client),
                    text,
                ]
            });
        format_table(["TIME", "MEMBER", "SESSION", "CLIENT", "EVENT"], rows)
    };
    if !routine.is_empty() {
        let steps = format_count(routine.len(), "step");
        text += &format!(
            "Omitted {steps} of members that left and rejoined normally; --json lists all.\n"
        );
    }
    let is_empty = timeline.events.is_empty();
    let records = timeline.records.iter();
    let incomplete = records.filter(|record| is_empty || is_incomplete(record, query));
    let reaches: String = incomplete.map(format_reach).collect();
    if !reaches.is_empty() {
        text += &format!("\n{reaches}");
    }
    text.extend(timeline.clients.as_ref().map(format_client_details));
    text.extend(timeline.diagnosis.iter().map(format_diagnosis));
    text
}

/// Returns the members to which the session or the client of `query` has been connected.
fn find_client_members(timeline: &Timeline, query: &EventQuery) -> BTreeSet<Option<i64>> {
    if query.session.is_none() && query.client.is_none() {
        return BTreeSet::new();
    }
    let events = timeline.events.iter();
    let own_events = events.filter(|entry| entry.event.client.is_some());
    let sessions = timeline.clients.iter().flat_map(|found| &found.sessions);
    let connections = sessions.flat_map(|session| &session.connections);
    own_events
        .map(|entry| entry.member)
        .chain(connections.map(|connection| connection.member))
        .collect()
}

/// Returns whether an entry is a step of a clean stop, or of a prompt return to service. `entries` must
/// be oldest first.
fn is_routine_step(entry: &TimelineEntry, entries: &[TimelineEntry]) -> bool {
    let time_ms = entry.event.time_ms;
    let has = |member, period: RangeInclusive<i64>, is_wanted: fn(EventKind) -> bool| {
        let first = entries.partition_point(|other| other.event.time_ms < *period.start());
        let mut within = entries[first..]
            .iter()
            .take_while(|other| other.event.time_ms <= *period.end());
        within.any(|other| other.member == member && is_wanted(other.event.kind))
    };
    let (earlier, later) = (
        time_ms.saturating_sub(ROUTINE_MS),
        time_ms.saturating_add(ROUTINE_MS),
    );
    match entry.event.kind {
        _ if entry.repetitions.is_some() => false,
        _ if entry.event.message.starts_with(TRUNCATION_PREFIX) => false,
        EventKind::PeerLost { peer } => has(Some(peer), earlier..=later, |kind| {
            kind == EventKind::ServerStopped
        }),
        EventKind::Synchronization { peer } => {
            // A return to service belongs to the latest attempt. An earlier one may have come from
            // another host with the same server ID.
            let next = entries.partition_point(|other| other.event.time_ms <= time_ms);
            let retry = entries[next..]
                .iter()
                .take_while(|other| other.event.time_ms <= later)
                .find(|other| other.member == entry.member && other.event.kind == entry.event.kind);
            let until = retry.map_or(later, |retry| retry.event.time_ms - 1);
            [entry.member, Some(peer)].into_iter().any(|member| {
                has(member, time_ms..=until, |kind| {
                    matches!(kind, EventKind::Serving { .. })
                })
            })
        }
        EventKind::Serving {
            leader: Some(leader),
            ..
        } => match find_last_loss(entries, leader, earlier..=time_ms) {
            // The loss counts the remaining voters. Unless a restart of this member explains it, it
            // could be taken for a lost quorum without this entry.
            Some((lost, lost_ms)) => {
                entry.member == Some(lost)
                    && has(entry.member, lost_ms..=time_ms, |kind| {
                        kind == EventKind::ServerStarted
                    })
            }
            None => has(entry.member, earlier..=time_ms, |kind| {
                matches!(
                    kind,
                    EventKind::ServerStarted | EventKind::ElectionStarted { .. }
                )
            }),
        },
        _ => false,
    }
}

/// Returns the last learner that `leader` has lost within `period`, and the time of the loss.
fn find_last_loss(
    entries: &[TimelineEntry],
    leader: i64,
    period: RangeInclusive<i64>,
) -> Option<(i64, i64)> {
    let start = entries.partition_point(|entry| entry.event.time_ms < *period.start());
    let end = entries.partition_point(|entry| entry.event.time_ms <= *period.end());
    let mut newest_first = entries.get(start..end)?.iter().rev();
    newest_first.find_map(|entry| match entry.event.kind {
        EventKind::LearnerLost { peer } if entry.member == Some(leader) => {
            Some((peer, entry.event.time_ms))
        }
        _ => None,
    })
}

/// Returns whether a member may lack events that the query asks for, or has shifted their times.
fn is_incomplete(record: &RecordSummary, query: &EventQuery) -> bool {
    let reach = record.reach;
    let limits = [
        reach.started_ms,
        reach.ensemble_since_ms,
        reach.expiries_since_ms,
        reach.sessions_since_ms,
    ];
    let is_too_short = limits.iter().any(|&limit_ms| match query.since_ms {
        Some(since_ms) => since_ms < limit_ms,
        None => limit_ms != reach.started_ms,
    });
    is_too_short || record.omitted_until_ms.is_some() || record.clock_offset_ms != 0
}

fn format_reach(record: &RecordSummary) -> String {
    let name = record
        .member
        .map_or("Server".to_owned(), |id| format!("Member {id}"));
    let reach = record.reach;
    let mut text = format!(
        "{name}: recording since {}",
        format_local_time(reach.started_ms)
    );
    for (kind, since_ms) in [
        ("ensemble events", reach.ensemble_since_ms),
        ("expiries", reach.expiries_since_ms),
        ("session events", reach.sessions_since_ms),
    ] {
        if since_ms != reach.started_ms {
            text += &format!("; {kind} reach back to {}", format_local_time(since_ms));
        }
    }
    if let Some(until) = record.omitted_until_ms.map(format_local_time) {
        text += &format!("; some events until {until} need a narrower --session or --client");
    }
    if record.clock_offset_ms != 0 {
        text += &format!(
            "; corrected for a clock offset of {:+} ms",
            record.clock_offset_ms
        );
    }
    text + "\n"
}

fn format_diagnosis(diagnosis: &SessionDiagnosis) -> String {
    let line = |label: &str, text: &str| format!("{label}: {}.\n", escape_for_display(text));
    let mut text = "\n".to_owned();
    text.extend(
        diagnosis
            .observations
            .iter()
            .map(|observation| line("Observed", observation)),
    );
    for (causes, subject) in [
        (&diagnosis.causes, ""),
        (&diagnosis.loss_causes, " of the lost connections"),
    ] {
        let label = if causes.len() > 1 {
            "Possible cause"
        } else {
            "Cause"
        };
        for cause in causes {
            text += &line(&format!("{label}{subject}"), &cause.explanation);
            text += &line("Next step", &cause.next_step);
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn entry(kind: &str, message: &str) -> TimelineEntry {
        let entry = json!({
            "member": 1, "time_ms": 0, "kind": kind, "peer": 2, "epoch": 1, "leader": 2,
            "text": message, "message": message, "session": null, "client": null, "users": [],
        });
        serde_json::from_value(entry).unwrap()
    }

    fn entry_at(time_ms: i64, member: i64, kind: EventKind, text: &str) -> TimelineEntry {
        let mut entry = entry("server-started", text);
        entry.member = Some(member);
        entry.event.time_ms = time_ms;
        entry.event.kind = kind;
        entry
    }

    const FOLLOWS: EventKind = EventKind::Serving {
        epoch: 2,
        leader: Some(2),
    };

    #[test]
    fn client_timeline_omits_routine_steps_except_its_own_members_return() {
        let mut connected = entry_at(0, 1, EventKind::SessionClosed, "client event");
        connected.event.client = Some(([127, 0, 0, 1], 5000).into());
        let synchronization = EventKind::Synchronization { peer: 2 };
        let timeline = Timeline {
            events: vec![
                connected,
                entry_at(1, 1, EventKind::ServerStarted, "started"),
                entry_at(2, 3, EventKind::ServerStarted, "started"),
                entry_at(3, 1, synchronization, "synchronizing"),
                entry_at(4, 1, FOLLOWS, "own member serves"),
                entry_at(5, 3, FOLLOWS, "other member serves"),
            ],
            ..Timeline::default()
        };
        let query = EventQuery {
            session: Some(7),
            ..EventQuery::default()
        };
        let text = format_timeline(&timeline, &query);
        assert!(text.contains("own member serves"), "{text}");
        assert!(text.contains("Omitted 2 steps"), "{text}");
        let text = format_timeline(&timeline, &EventQuery::default());
        assert!(text.contains("Omitted 3 steps"), "{text}");
    }

    #[test]
    fn member_that_joins_after_the_loss_of_another_is_shown() {
        let entries = [
            entry_at(0, 1, EventKind::ServerStarted, ""),
            entry_at(100, 2, EventKind::LearnerLost { peer: 3 }, ""),
            entry_at(127, 1, FOLLOWS, ""),
            entry_at(500, 3, EventKind::ServerStarted, ""),
            entry_at(600, 3, FOLLOWS, ""),
        ];
        assert!(!is_routine_step(&entries[2], &entries));
        assert!(is_routine_step(&entries[4], &entries));
    }

    #[test]
    fn truncation_is_not_a_routine_step() {
        let entries = [
            entry("synchronization", "Getting a diff from the leader 0x5"),
            entry(
                "synchronization",
                "Truncating log to get in sync with the leader 0x5",
            ),
            entry("serving", "serving clients"),
        ];
        assert!(is_routine_step(&entries[0], &entries));
        assert!(!is_routine_step(&entries[1], &entries));
    }
}
