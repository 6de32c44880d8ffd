//! Tests the diagnoses with incomplete or misleading evidence.

use ox_server::events::{DisconnectReason, Disconnection, Reaction, Trigger};

use super::*;

const EXPIRY: (i64, EventKind) = (
    111,
    EventKind::SessionExpired {
        timeout_ms: Some(10_000),
    },
);
const UNKNOWN: &str = "other";

/// Returns the record of a member. Times are in seconds.
fn record(started: i64, events: &[(i64, EventKind)]) -> MemberRecord {
    let event = |&(time, kind): &(i64, EventKind)| {
        let mut event = Event::new(kind, "").with_session(SessionId(-1));
        event.time_ms = time * 1000;
        event
    };
    let started_ms = started * 1000;
    let record = MemberRecord {
        sync_timeout_ms: 10_000,
        reach: Reach {
            started_ms,
            ensemble_since_ms: started_ms,
            expiries_since_ms: started_ms,
            sessions_since_ms: started_ms,
        },
        events: events.iter().map(event).collect(),
        ..MemberRecord::default()
    };
    serde_json::from_slice(&serde_json::to_vec(&record).unwrap()).unwrap()
}

fn closed(reason: DisconnectReason, idle: i64, age: i64) -> EventKind {
    EventKind::Disconnected(Disconnection {
        reason,
        timeout_ms: 10_000,
        idle_ms: idle * 1000,
        age_ms: age * 1000,
        refusal: None,
    })
}

fn json_name(explained: &ExplainedCause) -> String {
    let json = serde_json::to_string(&explained.cause).unwrap();
    json.trim_matches('"').to_owned()
}

fn session_causes(first: &[(i64, EventKind)], second: Option<MemberRecord>) -> String {
    let first = record(0, first);
    let records = [(Some(1), Some(&first)), (Some(2), second.as_ref())];
    let causes = session_end::diagnose(&records, SessionId(-1), 5000)
        .unwrap()
        .causes;
    let names: Vec<_> = causes.iter().map(json_name).collect();
    names.join(" ")
}

#[test]
fn member_failure_explains_an_expiry_only_if_it_spans_the_timeout() {
    let serving = (
        105,
        EventKind::Serving {
            epoch: 1,
            leader: Some(1),
        },
    );
    for (exit, second) in [(100, Some(record(105, &[serving]))), (108, None)] {
        assert_eq!(
            session_causes(&[(exit, EventKind::PeerLost { peer: 2 }), EXPIRY], second),
            UNKNOWN
        );
    }
    assert_eq!(session_causes(&[EXPIRY], Some(record(500, &[]))), UNKNOWN);
    let exit = (100, EventKind::PeerLost { peer: 2 });
    assert_eq!(session_causes(&[exit, EXPIRY], None), "member-failed");
}

#[test]
fn earlier_connection_does_not_explain_an_expiry() {
    let lost = closed(DisconnectReason::Lost, 1, 5);
    assert_eq!(
        session_causes(&[(100, lost), EXPIRY], None),
        "connection-closed"
    );
    assert_eq!(session_causes(&[(20, lost), EXPIRY], None), UNKNOWN);
    let abandoned = record(0, &[(111, closed(DisconnectReason::Expired, 50, 90))]);
    assert_eq!(
        session_causes(&[(100, lost), EXPIRY], Some(abandoned)),
        "connection-closed"
    );
}

#[test]
fn client_is_blamed_for_silence_only_with_evidence() {
    let silent = (111, closed(DisconnectReason::Expired, 11, 90));
    assert_eq!(
        session_causes(&[EXPIRY, silent], None),
        "client-silent host-unreachable"
    );
    let acknowledged = (
        112,
        EventKind::CloseObserved {
            reaction: Reaction::Acknowledged,
        },
    );
    for (duration_ms, expected) in [(1500, "client-silent"), (9000, "member-failed")] {
        let pause = (111, EventKind::Paused { duration_ms });
        assert_eq!(
            session_causes(&[pause, EXPIRY, silent, acknowledged], None),
            expected
        );
    }
}

#[test]
fn election_that_extends_a_timeout_is_not_its_cause() {
    let events = [
        (100, EventKind::PeerLost { peer: 2 }),
        (
            100,
            EventKind::Serving {
                epoch: 2,
                leader: Some(1),
            },
        ),
        EXPIRY,
        (111, closed(DisconnectReason::Expired, 18, 90)),
    ];
    assert_eq!(
        session_causes(&events, None),
        "client-silent host-unreachable"
    );
}

#[test]
fn followers_alone_name_every_cause_that_they_cannot_exclude() {
    use ElectionCause::{Crash, HungDisk, Other, Partition, Pause, Restart, Transfer};
    for (trigger, exit, expected) in [
        (Trigger::LeaderAborted, 100, &[Crash][..]),
        (Trigger::LeaderDisconnected, 100, &[Crash, Restart]),
        (
            Trigger::LeaderAborted,
            400,
            &[Crash, Restart, Pause, Partition, HungDisk, Other],
        ),
        (Trigger::LeaderTimedOut, 400, &[Pause, Partition, Crash]),
        (Trigger::Handover, 101, &[Restart]),
        (Trigger::Handover, 400, &[Transfer]),
    ] {
        let left = EventKind::ElectionStarted {
            epoch: 1,
            leader: 3,
            trigger,
        };
        let serving = EventKind::Serving {
            epoch: 2,
            leader: Some(2),
        };
        let follower = record(
            0,
            &[
                (100, left),
                (100, serving),
                (exit, EventKind::PeerLost { peer: 3 }),
            ],
        );
        let restarted = record(500, &[(500, serving)]);
        let records = [
            (Some(1), Some(&follower)),
            (Some(2), Some(&follower)),
            (Some(3), Some(&restarted)),
        ];
        assert_eq!(
            find_last_election(&records, Some(2)).unwrap().causes,
            expected
        );
    }
}

#[test]
fn quick_restart_is_not_mistaken_for_a_transfer() {
    let left = EventKind::ElectionStarted {
        epoch: 1,
        leader: 2,
        trigger: Trigger::Handover,
    };
    let serving = EventKind::Serving {
        epoch: 2,
        leader: Some(1),
    };
    let (follower, restarted) = (record(0, &[(100, left), (100, serving)]), record(101, &[]));
    let records = [(Some(1), Some(&follower)), (Some(2), Some(&restarted))];
    assert_eq!(
        find_last_election(&records, None).unwrap().causes,
        [ElectionCause::Restart]
    );
}

#[test]
fn only_a_proven_clock_offset_is_corrected() {
    for (now_ms, offset) in [(200_050, 0), (260_100, 60_000), (140_000, -60_000)] {
        let mut record = MemberRecord {
            now_ms,
            ..record(0, &[EXPIRY])
        };
        assert_eq!(record.align_clock(&(200_000..=200_100)), offset);
        assert_eq!(record.events[0].time_ms, 111_000 - offset);
    }
}

#[test]
fn losses_of_one_host_on_several_members_are_one_entry() {
    let member = |losses: &[(i64, u8, i64)]| {
        let events = losses.iter().map(|&(time, host, idle)| {
            let mut event = Event::new(closed(DisconnectReason::Lost, idle, idle), "")
                .with_session(SessionId(time))
                .with_client(([10, 0, 0, host], 4000).into());
            event.time_ms = time * 1000;
            event
        });
        MemberRecord {
            losses: Some(losses::summarize(events.collect())),
            ..record(0, &[])
        }
    };
    let first = member(&[(10, 7, 3), (20, 8, 1), (40, 7, 4)]);
    let second = member(&[(30, 7, 2)]);
    let records = [
        (Some(1), Some(&first)),
        (Some(2), Some(&second)),
        (Some(3), None),
    ];
    let [entry] = &losses::find_repeated(all_losses(&records))[..] else {
        panic!("only one host has lost several connections");
    };
    assert_eq!(
        (entry.member, entry.event.session),
        (Some(1), Some(SessionId(40)))
    );
    assert_eq!(
        entry.text,
        "connection lost 3 times in 30 s from this host: closed by the client or a proxy after 2000 \
         to 4000 ms of silence"
    );
}

const STARTED: EventKind = EventKind::ServerStarted;

fn serving(epoch: u32, leader: i64) -> EventKind {
    EventKind::Serving {
        epoch,
        leader: Some(leader),
    }
}

/// Returns a departure from epoch 1, which member 3 leads.
fn left(trigger: Trigger) -> EventKind {
    EventKind::ElectionStarted {
        epoch: 1,
        leader: 3,
        trigger,
    }
}

/// Returns the causes of the election after epoch 1, and checks that two further restarts of all
/// members change none.
fn causes_after_restarts(
    follower: &[(i64, EventKind)],
    leader: &[(i64, EventKind)],
) -> Vec<ElectionCause> {
    let restarts = [(1000, STARTED), (1001, serving(8, 1)), (2000, STARTED)];
    let [before, after] = [&[][..], &restarts].map(|later| {
        let [follower, leader] = [follower, leader].map(|events| {
            let events = [&[(0, STARTED), (1, serving(1, 3))], events, later].concat();
            let started = events.iter().rfind(|(_, kind)| *kind == STARTED);
            record(started.unwrap().0, &events)
        });
        let records = [
            (Some(1), Some(&follower)),
            (Some(2), Some(&follower)),
            (Some(3), Some(&leader)),
        ];
        find_elections(&records).swap_remove(1).causes
    });
    assert_eq!(before, after);
    before
}

#[test]
fn cause_of_a_lost_leader_survives_restarts() {
    use ElectionCause::{Crash, Partition, Pause, Restart};
    let rejoined = [(300, STARTED), (301, serving(2, 1))];
    let follower = |trigger| {
        [
            (100, left(trigger)),
            (100, EventKind::PeerLost { peer: 3 }),
            (101, serving(2, 1)),
        ]
    };
    let (aborted, timed_out) = (
        follower(Trigger::LeaderAborted),
        follower(Trigger::LeaderTimedOut),
    );
    assert_eq!(causes_after_restarts(&aborted, &rejoined), [Crash]);
    let stopped = [&[(100, EventKind::ServerStopped)][..], &rejoined].concat();
    assert_eq!(causes_after_restarts(&aborted, &stopped), [Restart]);
    // The leader's run may have lasted longer than its events show.
    assert_eq!(
        causes_after_restarts(&timed_out, &rejoined),
        [Pause, Partition, Crash]
    );
    assert_eq!(
        causes_after_restarts(&timed_out, &rejoined[1..]),
        [Pause, Partition]
    );
}

#[test]
fn followers_are_blamed_for_a_lost_quorum_only_if_they_were_down() {
    use ElectionCause::{FollowersFailed, Partition};
    let restarted = [(300, STARTED), (301, serving(2, 1))];
    let quorum_lost = [
        (100, EventKind::PeerLost { peer: 1 }),
        (100, left(Trigger::QuorumLost)),
    ];
    let leader = [quorum_lost, restarted].concat();
    for (follower, expected) in [
        (
            &[(99, EventKind::ServerStopped)][..],
            &[FollowersFailed][..],
        ),
        (&[(100, left(Trigger::LeaderTimedOut))], &[Partition]),
        (
            &[(200, EventKind::ServerStopped)],
            &[FollowersFailed, Partition],
        ),
        (
            &[(20, left(Trigger::LeaderTimedOut))],
            &[FollowersFailed, Partition],
        ),
        (&[], &[FollowersFailed, Partition]),
    ] {
        let follower = [follower, &restarted].concat();
        assert_eq!(
            causes_after_restarts(&follower, &leader),
            expected,
            "{follower:?}"
        );
    }
}

#[test]
fn departure_in_an_earlier_run_does_not_explain_an_unrelated_election() {
    let restarted = |epoch| [(300, STARTED), (301, serving(epoch, 1))];
    let startup = [ElectionCause::Startup];
    let follower = [&[(20, left(Trigger::LeaderTimedOut))][..], &restarted(2)].concat();
    assert_eq!(causes_after_restarts(&follower, &restarted(2)), startup);
    // Another implementation has run epochs 2 to 4.
    let leader = [&[(100, left(Trigger::SlowDisk))][..], &restarted(5)].concat();
    assert_eq!(causes_after_restarts(&restarted(5), &leader), startup);
}

#[test]
fn election_of_an_earlier_epoch_is_not_the_last() {
    let own = record(
        300,
        &[
            (0, STARTED),
            (1, serving(1, 1)),
            (300, STARTED),
            (301, serving(4, 2)),
        ],
    );
    let records = [(Some(1), Some(&own)), (Some(2), None)];
    assert_eq!(find_elections(&records).len(), 1);
    assert!(find_last_election(&records, None).is_none());
}

#[test]
fn later_restarts_do_not_change_the_cause_of_an_expiry() {
    let once = record(110, &[(110, STARTED)]);
    let thrice = record(900, &[(110, STARTED), (500, STARTED), (900, STARTED)]);
    let [before, after] = [once, thrice].map(|member| session_causes(&[EXPIRY], Some(member)));
    assert_eq!([before, after], [UNKNOWN; 2]);
}

#[test]
fn only_equal_idle_times_indicate_an_idle_timeout() {
    for (idle_times, expected) in [
        (&[2, 2, 2][..], &["idle-timeout"][..]),
        (&[2, 0, 2, 2, 7], &["idle-timeout"]),
        (&[3, 3, 3], &["idle-timeout", "client-timeout"]),
        (&[2, 2], &[]),
        (&[0, 0, 0], &[]),
        (&[1, 2, 3], &[]),
        (&[0, 1, 2, 2, 2, 3, 4], &[]),
    ] {
        let lost = |idle: &i64| (100, closed(DisconnectReason::Lost, *idle, *idle));
        let member = record(0, &Vec::from_iter(idle_times.iter().map(lost)));
        let mut diagnosis = SessionDiagnosis::default();
        idle_timeout::explain_losses(&[(None, Some(&member))], SessionId(-1), &mut diagnosis);
        let causes = Vec::from_iter(diagnosis.loss_causes.iter().map(json_name));
        assert_eq!(causes, expected, "{idle_times:?}");
    }
}

#[test]
fn equal_ages_also_allow_a_limit_on_the_age() {
    for (ages, expected) in [([20, 20, 20], 2), ([20, 30, 40], 1)] {
        let losses = ages.map(|age| (100, closed(DisconnectReason::Lost, 2, age)));
        let member = record(0, &losses);
        let mut diagnosis = SessionDiagnosis::default();
        idle_timeout::explain_losses(&[(None, Some(&member))], SessionId(-1), &mut diagnosis);
        assert_eq!(diagnosis.loss_causes.len(), expected, "{ages:?}");
    }
}

#[test]
fn lowered_timeout_is_the_next_step_after_a_silence() {
    let resumed = |timeout_ms, requested_timeout_ms| EventKind::SessionResumed {
        timeout_ms,
        requested_timeout_ms,
    };
    let (lowered, granted) = (resumed(10_000, 60_000), resumed(10_000, 10_000));
    let silent = (111, closed(DisconnectReason::Expired, 11, 90));
    let exited = (100, closed(DisconnectReason::Lost, 1, 5));
    for (first, second, end, is_advised) in [
        (resumed(60_000, 60_000), lowered, silent, true),
        (lowered, granted, silent, true),
        (resumed(4000, 10_000), granted, silent, false),
        (lowered, lowered, exited, false),
    ] {
        let member = record(0, &[(10, first), (20, second), end, EXPIRY]);
        let diagnosis = session_end::diagnose(&[(Some(2), Some(&member))], SessionId(-1), 5000);
        let step = &diagnosis.unwrap().causes[0].next_step;
        assert_eq!(
            step.contains("maxSessionTimeout in the zoo.cfg of member 2"),
            is_advised,
            "{step}"
        );
    }
}
