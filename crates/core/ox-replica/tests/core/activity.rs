//! Tests the activity checks of a connection that is not being read, with and without a lease.

use ox_proto::time::MonotonicMs;
use ox_replica::{
    AuthSettings, ConnectionAction, ConnectionDriver, ConnectionFlow, ConnectionState,
    PacketLimits, PauseReason, ReadStopReason, SessionLease,
};

const TIMEOUT_MS: i32 = 6000;
const FULL_QUEUE_BYTES: usize = 128 << 10;

#[derive(Clone, Copy, Default)]
struct Scenario {
    has_lease: bool,
    unread_bytes: usize,
    pings: bool,
    /// Whether the socket accepts output every second.
    gets_output: bool,
    has_backlog: bool,
    /// The part of a response that does not fit in the socket.
    response_bytes: usize,
    is_rate_limited: bool,
    withholds_output: bool,
}

#[derive(Debug, PartialEq, Eq)]
enum Outcome {
    Kept,
    Warned,
    Expired,
}

impl Scenario {
    fn new_driver(self) -> TestDriver {
        let limits = PacketLimits {
            packet: 1024,
            record: 1024,
        };
        TestDriver {
            scenario: self,
            protocol: ConnectionState::new(limits, false, [].into()),
            now: MonotonicMs(0),
            renewed_at: MonotonicMs(0),
            is_closing: false,
        }
    }

    fn run(self) -> Outcome {
        let driver = &mut self.new_driver();
        let mut flow = ConnectionFlow::new(driver);
        flow.on_sent(driver, 1, false);
        if 0 < self.response_bytes {
            driver.serve_request(&mut flow);
        }
        for now in (1..30_000).map(MonotonicMs) {
            driver.now = now;
            driver.scenario.unread_bytes += usize::from(self.pings && now.0 % 2000 == 0);
            if self.gets_output && now.0 % 1000 == 0 {
                flow.on_sent(driver, 1, false);
            }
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
fn client_without_output_is_left_to_its_own_timer() {
    for unread_bytes in [0, FULL_QUEUE_BYTES] {
        let scenario = Scenario {
            unread_bytes,
            ..Scenario::default()
        };
        assert_eq!(
            scenario.run_with_and_without_lease(),
            [Outcome::Expired, Outcome::Expired]
        );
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
fn rate_limited_connection_sends_only_with_a_lease() {
    for withholds_output in [false, true] {
        let scenario = Scenario {
            is_rate_limited: true,
            withholds_output,
            ..Scenario::default()
        };
        let driver = &mut scenario.new_driver();
        let mut flow = ConnectionFlow::new(driver);
        let wait = flow.poll_action(driver);
        assert!(matches!(wait, ConnectionAction::AwaitRateLimit));
        let sends = matches!(flow.poll_action(driver), ConnectionAction::Send);
        assert_eq!(sends, !withholds_output);
    }
}

/// A driver whose renewals are confirmed at once.
struct TestDriver {
    scenario: Scenario,
    protocol: ConnectionState,
    now: MonotonicMs,
    renewed_at: MonotonicMs,
    is_closing: bool,
}

impl TestDriver {
    /// Serves a request, and sends the first byte of its response.
    fn serve_request(&mut self, flow: &mut ConnectionFlow) {
        let ping = [8, -2, 11].map(i32::to_be_bytes).concat();
        let auth = AuthSettings::default();
        self.protocol
            .decode_received_bytes(&ping, 0, &auth, &mut |_, _, _| unreachable!())
            .expect("a valid packet");
        self.scenario.has_backlog = false;
        assert!(matches!(
            flow.poll_action(self),
            ConnectionAction::ServeReads { .. }
        ));
        self.protocol.pop_request();
        flow.on_reads_served(self, ReadStopReason::Done);
        self.scenario.has_backlog = true;
        flow.on_sent(self, 1, false);
    }
}

impl ConnectionDriver for TestDriver {
    fn protocol(&mut self) -> &mut ConnectionState {
        &mut self.protocol
    }

    fn is_closing(&self) -> bool {
        self.is_closing
    }

    fn pause_reason(&self) -> Option<PauseReason> {
        None
    }

    fn now(&self) -> MonotonicMs {
        self.now
    }

    fn session_timeout_ms(&self) -> i32 {
        TIMEOUT_MS
    }

    fn lease(&self) -> Option<SessionLease> {
        self.scenario.has_lease.then_some(SessionLease {
            confirmed_ms: self.renewed_at,
            timeout_ms: TIMEOUT_MS,
        })
    }

    fn unread_bytes(&self) -> usize {
        self.scenario.unread_bytes
    }

    fn is_rate_limited(&self) -> bool {
        self.scenario.is_rate_limited
    }

    fn withholds_output(&self) -> bool {
        self.scenario.withholds_output
    }

    fn requests_in_flight(&self) -> usize {
        0
    }

    fn queued_bytes(&self) -> usize {
        0
    }

    fn buffered_bytes(&self) -> usize {
        self.scenario
            .response_bytes
            .max(self.scenario.has_backlog.into())
    }

    fn is_writing(&self) -> bool {
        self.scenario.has_backlog
    }

    fn has_large_block(&self) -> bool {
        false
    }

    fn transforms_output(&self) -> bool {
        false
    }

    fn has_response_memory(&self) -> bool {
        false
    }

    fn free_window_bytes(&self) -> usize {
        0
    }

    fn reserve_request_memory(&mut self) -> bool {
        false
    }

    fn renew_session(&mut self) {
        self.renewed_at = self.now;
    }

    fn begin_closing(&mut self) {
        self.is_closing = true;
    }

    fn disconnect_silent_client(&mut self) {
        self.is_closing = true;
    }
}
