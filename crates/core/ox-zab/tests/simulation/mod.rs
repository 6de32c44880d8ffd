//! Deterministic multi-server tests: exhaustive model checks of Zab (`model`) and of the recovery
//! rules (`recovery`), and scripted scenarios (`ensemble`). Randomized simulation is in `ox-sim`.

#![expect(
    clippy::unwrap_used,
    clippy::print_stdout,
    reason = "a test fails by panicking"
)]

mod ensemble;
mod model;
mod recovery;
mod support;

use model::{ModelState, SearchLimits, SearchMode};

/// The search limits that `make model` uses. Each entry gives the number of proposals, crashes,
/// connection resets, timer expirations and, optionally, event reorderings.
const EXTENDED_SEARCH_LIMITS: [&str; 6] = [
    "2,0,1,20",
    "1,1,0,20",
    "2,1,0,50,3",
    "2,1,1,50,1",
    "2,2,0,100,0",
    "1,2,1,100,0",
];

/// Checks every execution of a three-server ensemble within `limits`.
fn run_model_check(limits: SearchLimits) {
    let stats = ModelState::new(SearchMode::Reduced).explore_states(limits);
    println!("{limits:?}: {stats:?}");
    assert!(0 < stats.converged);
}

#[test]
fn invariants_hold_in_every_order_of_events() {
    run_model_check(SearchLimits {
        proposals: 1,
        crashes: 0,
        resets: 0,
        timers: 20,
        delays: None,
    });
    run_model_check(SearchLimits {
        proposals: 2,
        crashes: 1,
        resets: 0,
        timers: 20,
        delays: Some(0),
    });
}

/// Runs the model checker with each entry of [`EXTENDED_SEARCH_LIMITS`]. The `OX_BOUND` environment variable
/// replaces them with a single entry in the same format.
#[test]
#[ignore = "part of make model; takes minutes even when optimized"]
fn invariants_hold_within_larger_bounds() {
    let bounds = match std::env::var("OX_BOUND") {
        Ok(text) => vec![text],
        Err(_) => EXTENDED_SEARCH_LIMITS.map(str::to_owned).to_vec(),
    };
    for text in &bounds {
        let numbers: Vec<usize> = text
            .split(',')
            .filter_map(|part| part.parse().ok())
            .collect();
        let [proposals, crashes, resets, timers, ref delays @ ..] = numbers[..] else {
            panic!("invalid OX_BOUND: {text:?}");
        };
        run_model_check(SearchLimits {
            proposals,
            crashes,
            resets,
            timers,
            delays: delays.first().copied(),
        });
    }
}
