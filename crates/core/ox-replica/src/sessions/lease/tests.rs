use super::LeaseOutput::{Close, Confirmed, SendProbe};
use super::SessionScope::{Global, Local};
use super::*;

const CLIENT: ClientId = ClientId(1);
const TIMEOUT_MS: i32 = 6000;

fn outputs(lease: &mut QuorumLease) -> Vec<LeaseOutput> {
    std::iter::from_fn(|| lease.poll_output()).collect()
}

/// Returns a lease with one connection, which was established at time zero.
fn established(original_timeout_ms: Option<i32>) -> QuorumLease {
    let mut lease = QuorumLease::default();
    lease.on_connecting(MonotonicMs(0), CLIENT, TIMEOUT_MS, original_timeout_ms);
    lease.on_established(CLIENT, TIMEOUT_MS);
    assert_eq!(outputs(&mut lease), [Confirmed(CLIENT, MonotonicMs(0))]);
    lease
}

fn probe(lease: &mut QuorumLease, now_ms: i64) {
    assert!(lease.is_probe_due(MonotonicMs(now_ms)));
    lease.on_probe_due(MonotonicMs(now_ms), [CLIENT]);
    assert_eq!(outputs(lease), [SendProbe]);
}

#[derive(Default)]
struct Scenario {
    original_timeout_ms: Option<i32>,
    ping_interval_ms: Option<i64>,
    round_trip_ms: i64,
    /// When the leader stops answering.
    partition_at: Option<MonotonicMs>,
}

impl Scenario {
    /// Runs for ten session timeouts, and returns when the connection was closed.
    fn closed_at(self) -> Option<i64> {
        let mut lease = established(self.original_timeout_ms);
        let mut answers = VecDeque::new();
        for now in (1..10 * i64::from(TIMEOUT_MS)).map(MonotonicMs) {
            if self.ping_interval_ms.is_some_and(|ms| now.0 % ms == 0) {
                lease.on_activity(now, CLIENT, Global);
            }
            if now.has_reached(answers.front().copied()) && !now.has_reached(self.partition_at) {
                answers.pop_front();
                lease.on_probe_answered();
            }
            if now.has_reached(lease.next_check()) {
                lease.on_check_due(now, [(CLIENT, Global)]);
            }
            if lease.is_probe_due(now) {
                lease.on_probe_due(now, [CLIENT]);
            }
            for output in outputs(&mut lease) {
                match output {
                    SendProbe => answers.push_back(now + self.round_trip_ms),
                    Confirmed(..) => {}
                    Close(_) => return Some(now.0),
                    LeaseOutput::Relay { .. } => unreachable!("no relay was requested"),
                }
            }
            assert!(answers.len() <= MAX_PENDING_PROBES);
            assert!(lease.poll_timeout() > Some(now));
        }
        None
    }
}

#[test]
fn answered_probes_keep_active_and_silent_clients_connected() {
    for ping_interval_ms in [Some(1), Some(2000), None] {
        for round_trip_ms in [1, 1000] {
            let scenario = Scenario {
                ping_interval_ms,
                round_trip_ms,
                ..Scenario::default()
            };
            assert_eq!(scenario.closed_at(), None);
        }
    }
}

#[test]
fn unconfirmed_connection_closes_after_two_thirds_of_the_shorter_timeout() {
    for (original_timeout_ms, expected) in [(None, 4000), (Some(3000), 2000), (Some(9000), 4000)] {
        let scenario = Scenario {
            original_timeout_ms,
            ping_interval_ms: Some(10),
            partition_at: Some(MonotonicMs(0)),
            ..Scenario::default()
        };
        assert_eq!(scenario.closed_at(), Some(expected));
    }
}

#[test]
fn silent_client_closes_a_third_of_the_timeout_after_the_last_answered_probe_was_sent() {
    let scenario = Scenario {
        round_trip_ms: 100,
        partition_at: Some(MonotonicMs(3200)),
        ..Scenario::default()
    };
    assert_eq!(scenario.closed_at(), Some(3000 + 2000));
}

#[test]
fn answer_confirms_only_activity_before_its_probe() {
    let mut lease = established(None);
    lease.on_activity(MonotonicMs(600), CLIENT, Global);
    lease.on_activity(MonotonicMs(700), CLIENT, Global);
    probe(&mut lease, 750);
    lease.on_activity(MonotonicMs(800), CLIENT, Global);
    probe(&mut lease, 1500);
    for at_ms in [700, 800] {
        lease.on_probe_answered();
        assert_eq!(outputs(&mut lease), [Confirmed(CLIENT, MonotonicMs(at_ms))]);
    }
}

#[test]
fn only_late_activity_of_a_global_session_is_probed_early() {
    for (at_ms, scope, is_due) in [
        (999, Global, false),
        (1000, Global, true),
        (1000, Local, false),
    ] {
        let mut lease = established(None);
        probe(&mut lease, 750);
        lease.on_activity(MonotonicMs(at_ms), CLIENT, scope);
        assert_eq!(lease.is_probe_due(MonotonicMs(at_ms)), is_due);
    }
}

#[test]
fn overdue_local_session_closes_only_after_its_upgrade() {
    let mut lease = established(None);
    lease.on_check_due(MonotonicMs(4000), [(CLIENT, Local)]);
    assert_eq!(outputs(&mut lease), []);
    lease.on_upgraded(MonotonicMs(4010), CLIENT);
    assert_eq!(outputs(&mut lease), [Confirmed(CLIENT, MonotonicMs(0))]);
    assert_eq!(lease.next_check(), Some(MonotonicMs(4020)));
    lease.on_check_due(MonotonicMs(4020), [(CLIENT, Global)]);
    assert_eq!(outputs(&mut lease), [Close(vec![CLIENT])]);
}

#[test]
fn role_change_discards_probes_but_keeps_deadlines() {
    let mut lease = established(None);
    lease.on_activity(MonotonicMs(700), CLIENT, Global);
    probe(&mut lease, 750);
    lease.on_role_ended();
    assert_eq!(lease.poll_timeout(), Some(MonotonicMs(4000)));
    lease.on_resumed(MonotonicMs(900));
    probe(&mut lease, 900);
    lease.on_probe_answered();
    assert_eq!(outputs(&mut lease), []);
}

#[test]
fn old_probe_does_not_shorten_the_lease_of_a_reused_id() {
    let mut lease = established(None);
    lease.on_activity(MonotonicMs(700), CLIENT, Global);
    probe(&mut lease, 750);
    lease.on_released(CLIENT);
    lease.on_connecting(MonotonicMs(800), CLIENT, TIMEOUT_MS, None);
    lease.on_probe_answered();
    assert_eq!(outputs(&mut lease), [Confirmed(CLIENT, MonotonicMs(800))]);
}

#[test]
fn connection_without_a_lease_is_neither_probed_nor_closed() {
    let (mut lease, now) = (established(None), MonotonicMs(9000));
    lease.on_released(CLIENT);
    lease.on_established(CLIENT, TIMEOUT_MS);
    lease.on_activity(now, CLIENT, Global);
    lease.on_probe_due(now, [CLIENT]);
    lease.on_check_due(now, [(CLIENT, Global)]);
    assert_eq!(outputs(&mut lease), []);
    assert_eq!(lease.poll_timeout(), None);
}

#[test]
fn output_waits_only_for_unconfirmed_activity_after_a_third_of_the_timeout() {
    let lease = SessionLease {
        confirmed_ms: MonotonicMs(1000),
        timeout_ms: 6000,
    };
    assert!(!lease.withholds_output(MonotonicMs(1001), || MonotonicMs(2999)));
    assert!(lease.withholds_output(MonotonicMs(1001), || MonotonicMs(3000)));
    // A silent client still gets its watch events.
    assert!(!lease.withholds_output(MonotonicMs(1000), || MonotonicMs(5000)));
}
