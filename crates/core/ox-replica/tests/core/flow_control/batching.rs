//! Which connections are served in batches, with clients that are modelled in virtual time.

use std::collections::VecDeque;

use ox_proto::time::MonotonicMs;
use ox_replica::Database;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::{Client, PING};
use crate::server::TestServer;
use crate::test_driver::{Wait, large_memory};

const HOLD_MICROS: i64 = 1050;

/// A client that sends a request every `interval_micros`, while fewer than `window` are unanswered.
#[derive(Clone, Copy, Debug)]
struct Load {
    interval_micros: i64,
    window: usize,
    round_trip_micros: i64,
}

impl Load {
    const STREAM: Self = Self {
        interval_micros: 10,
        window: 10_000,
        round_trip_micros: 100,
    };
    const SYNCHRONOUS: Self = Self {
        window: 1,
        ..Self::STREAM
    };

    fn with_window(window: usize) -> Self {
        Self {
            window,
            ..Self::STREAM
        }
    }

    /// Returns the requests per second without holds.
    fn rate(self) -> i64 {
        (1_000_000 / self.interval_micros)
            .min(self.window as i64 * 1_000_000 / self.round_trip_micros)
    }
}

#[derive(Debug, Default)]
struct Outcome {
    requests: i64,
    batches: i64,
    holds: i64,
}

struct Model {
    client: Client,
    database: Database,
    now_micros: i64,
}

impl Model {
    fn new() -> Self {
        Self {
            client: Client::new(&large_memory()),
            database: TestServer::new().database,
            now_micros: 0,
        }
    }

    fn run(&mut self, load: Load, duration_ms: i64) -> Outcome {
        let end = self.now_micros + duration_ms * 1000;
        // The earliest times at which the window lets further requests arrive.
        let mut permits = VecDeque::from(vec![self.now_micros; load.window]);
        let mut next_send = self.now_micros;
        let mut outcome = Outcome::default();
        while self.now_micros < end {
            self.now_micros = self.now_micros.max(next_send).max(permits[0]);
            let mut count = 0;
            while let Some(permit) =
                permits.pop_front_if(|at| next_send.max(*at) <= self.now_micros)
            {
                next_send = next_send.max(permit) + load.interval_micros;
                count += 1;
            }
            permits.extend(vec![self.now_micros + load.round_trip_micros; count]);
            outcome.requests += count as i64;
            outcome.batches += 1;
            if self.send(count) == Wait::Hold {
                outcome.holds += 1;
                self.now_micros += HOLD_MICROS;
            }
        }
        outcome
    }

    fn send(&mut self, count: usize) -> Wait {
        self.client.driver.now = MonotonicMs(self.now_micros / 1000);
        self.client.driver.socket_room = usize::MAX;
        self.client.send(&self.database, &PING.repeat(count))
    }
}

#[test]
fn streaming_client_is_served_in_batches_at_its_full_rate() {
    let outcome = Model::new().run(Load::STREAM, 2000);
    assert!(outcome.requests > 199_000, "{outcome:?}");
    assert!(outcome.batches < outcome.requests / 10, "{outcome:?}");
}

#[test]
fn trials_of_a_short_pipeline_become_rare() {
    let mut model = Model::new();
    let first = model.run(Load::with_window(64), 2000);
    let second = model.run(Load::with_window(64), 2000);
    assert!(
        second.holds > 0 && second.holds < first.holds / 3,
        "{first:?} {second:?}"
    );
}

#[test]
fn holds_end_when_a_stream_becomes_synchronous() {
    let mut model = Model::new();
    assert!(model.run(Load::STREAM, 300).holds > 0);
    let outcome = model.run(Load::SYNCHRONOUS, 1000);
    assert!(outcome.holds <= 5, "{outcome:?}");
}

#[test]
fn client_that_becomes_faster_than_its_holds_allow_is_released() {
    let mut model = Model::new();
    let paced = Load {
        interval_micros: 40,
        ..Load::with_window(40)
    };
    assert!(model.run(paced, 1000).holds > 750);
    model.run(Load::with_window(40), 1000);
    let outcome = model.run(Load::with_window(40), 500);
    assert!(outcome.requests > 45_000, "{outcome:?}");
}

#[test]
fn bursts_between_pauses_are_not_held() {
    let mut model = Model::new();
    for _ in 0..20 {
        assert_eq!(model.run(Load::STREAM, 5).holds, 0);
        model.now_micros += 45_000;
    }
}

#[test]
fn pauses_of_a_stream_cause_no_backoff() {
    let mut model = Model::new();
    for _ in 0..5 {
        assert!(model.run(Load::STREAM, 150).holds > 80);
        model.now_micros += 200_000;
    }
}

#[test]
fn pauses_do_not_hide_that_holds_slow_a_client_down() {
    let mut model = Model::new();
    for _ in 0..10 {
        let outcome = model.run(Load::with_window(32), 45);
        assert!(outcome.requests >= 4400, "{outcome:?}");
        model.now_micros += 100_000;
    }
}

#[test]
fn hold_without_new_input_is_not_repeated() {
    let mut model = Model::new();
    model.run(Load::STREAM, 100);
    assert_eq!(model.send(200), Wait::Hold);
    assert_eq!(model.send(0), Wait::Input);
}

fn loads() -> impl Strategy<Value = Load> {
    (15..120_i64, 0..9_u32, 30..5000_i64).prop_map(
        |(interval_micros, log_window, round_trip_micros)| Load {
            interval_micros,
            window: 1 << log_window,
            round_trip_micros,
        },
    )
}

proptest! {
    #![proptest_config(ProptestConfig {
        rng_seed: RngSeed::Fixed(1),
        ..ProptestConfig::with_cases(48)
    })]

    #[test]
    fn slow_clients_are_never_held_and_no_client_loses_its_rate(load in loads()) {
        let outcome = Model::new().run(load, 2000);
        if load.rate() <= 19_000 {
            prop_assert_eq!(outcome.holds, 0);
        }
        prop_assert!(outcome.requests >= 2 * load.rate() * 92 / 100, "{:?}", outcome);
    }
}
