//! Tests the activity checks of a connection that is not being read, with and without a lease.

use ox_proto::time::MonotonicMs;
use ox_replica::ConnectionAction;

use crate::test_driver::{TIMEOUT_MS, TestDriver, large_memory};

const FULL_QUEUE_BYTES: usize = 128 << 10;

#[derive(Clone, Copy, Default)]
struct Scenario {
    has_lease: bool,
    unread_bytes: usize,
    pings: bool,
    /// Whether the socket accepts output every second.
    gets_output: bool,
    /// Whether the send queue shrinks every second, although the socket accepts no output.
    drains: bool,
    has_backlog: bool,
    /// The part of a response that does not fit in the socket.
    response_bytes: usize,
}

#[derive(Debug, PartialEq, Eq)]
enum Outcome {
    Kept,
    Warned,
    Expired,
}

impl Scenario {
    fn run(self) -> Outcome {
        let memory = large_memory();
        let driver = &mut TestDriver::new(&memory);
        driver.has_lease = self.has_lease;
        driver.is_writing = self.has_backlog;
        driver.unacknowledged_bytes = 1000;
        driver.input = vec![0; self.unread_bytes];
        let mut flow = driver.new_flow();
        driver.queue_response(self.response_bytes);
        flow.on_sent(driver, 1);
        for now in (1..30_000).map(MonotonicMs) {
            driver.now = now;
            if self.pings && now.0 % 2000 == 0 {
                driver.input.push(0);
            }
            if self.gets_output && now.0 % 1000 == 0 {
                driver.write(1);
                flow.on_sent(driver, 1);
            }
            driver.unacknowledged_bytes -= usize::from(self.drains && now.0 % 1000 == 0);
            if now.has_reached(flow.schedule_check(driver, false)) {
                flow.on_check_due(driver);
            }
            let silence = now - driver.renewed_at;
            if driver.is_closing {
                assert!((4000..4500).contains(&silence), "closed after {silence} ms");
                return Outcome::Warned;
            }
            if i64::from(TIMEOUT_MS) <= silence {
                return Outcome::Expired;
            }
        }
        Outcome::Kept
    }

    fn run_with_and_without_lease(self) -> [Outcome; 2] {
        [true, false].map(|has_lease| Self { has_lease, ..self }.run())
    }
}

#[test]
fn pings_behind_a_backlog_keep_the_session() {
    let scenario = Scenario {
        pings: true,
        has_backlog: true,
        ..Scenario::default()
    };
    assert_eq!(
        scenario.run_with_and_without_lease(),
        [Outcome::Kept, Outcome::Kept]
    );
}

#[test]
fn output_alone_disconnects_no_client() {
    let scenario = Scenario {
        gets_output: true,
        ..Scenario::default()
    };
    assert_eq!(
        scenario.run_with_and_without_lease(),
        [Outcome::Expired, Outcome::Expired]
    );
}

#[test]
fn silent_client_with_a_backlog_is_warned_only_with_a_lease() {
    for gets_output in [false, true] {
        let scenario = Scenario {
            gets_output,
            has_backlog: true,
            ..Scenario::default()
        };
        assert_eq!(
            scenario.run_with_and_without_lease(),
            [Outcome::Warned, Outcome::Expired]
        );
    }
}

#[test]
fn client_without_output_is_warned_only_if_its_pings_cannot_arrive() {
    for (unread_bytes, pings, expected) in [
        (0, false, [Outcome::Expired, Outcome::Expired]),
        (FULL_QUEUE_BYTES, false, [Outcome::Warned, Outcome::Warned]),
        (FULL_QUEUE_BYTES, true, [Outcome::Kept, Outcome::Kept]),
    ] {
        let scenario = Scenario {
            unread_bytes,
            pings,
            ..Scenario::default()
        };
        assert_eq!(scenario.run_with_and_without_lease(), expected);
    }
}

#[test]
fn client_that_cannot_send_is_warned_unless_it_reads_a_backlog() {
    let mut scenario = Scenario {
        unread_bytes: FULL_QUEUE_BYTES,
        gets_output: true,
        ..Scenario::default()
    };
    assert_eq!(
        scenario.run_with_and_without_lease(),
        [Outcome::Warned, Outcome::Warned]
    );
    scenario.has_backlog = true;
    assert_eq!(
        scenario.run_with_and_without_lease(),
        [Outcome::Kept, Outcome::Kept]
    );
}

#[test]
fn slow_download_keeps_the_session_until_it_stalls_or_ends() {
    for (response_bytes, gets_output, expected) in [
        (100, true, [Outcome::Kept, Outcome::Kept]),
        (100, false, [Outcome::Warned, Outcome::Expired]),
        (10, true, [Outcome::Warned, Outcome::Expired]),
    ] {
        let scenario = Scenario {
            response_bytes,
            gets_output,
            has_backlog: true,
            ..Scenario::default()
        };
        assert_eq!(scenario.run_with_and_without_lease(), expected);
    }
}

#[test]
fn reader_behind_a_large_send_buffer_keeps_the_session_unless_it_is_frozen() {
    for (unread_bytes, response_bytes) in [(FULL_QUEUE_BYTES, 0), (0, 100)] {
        let outcomes = [true, false].map(|drains| {
            let scenario = Scenario {
                unread_bytes,
                response_bytes,
                drains,
                has_backlog: true,
                ..Scenario::default()
            };
            scenario.run_with_and_without_lease()
        });
        assert_eq!(outcomes[0], [Outcome::Kept, Outcome::Kept]);
        let without_lease = if unread_bytes > 0 {
            Outcome::Warned
        } else {
            Outcome::Expired
        };
        assert_eq!(outcomes[1], [Outcome::Warned, without_lease]);
    }
}

#[test]
fn rate_limited_connection_sends_only_with_a_lease() {
    for withholds_output in [false, true] {
        let driver = &mut TestDriver::new(&large_memory());
        driver.is_rate_limited = true;
        driver.withholds_output = withholds_output;
        let mut flow = driver.new_flow();
        let wait = flow.poll_action(driver);
        assert!(matches!(wait, ConnectionAction::AwaitRateLimit));
        assert_eq!(flow.may_send(driver), !withholds_output);
    }
}
