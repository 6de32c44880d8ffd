//! Runs fixed seeds and the stored plans, and checks that a seed determines its run.

mod pipelines;

use std::collections::BTreeSet;
use std::ops::Range;
use std::path::Path;
use std::time::Duration;

use ox_check::{ConsistencyProperty, Coverage};
use ox_sim::{
    CodePath, FaultTarget, InjectedFault, Preset, RegressionCase, ScheduledFault, SimulationPlan,
    generate_plan, generate_small_plan, run, run_with_corrupted_history,
};

const FIXED_SEEDS: Range<u64> = 1..101;

/// Returns the names of the faults and paths that occurred.
fn assert_fixed_seeds_pass(
    generate: fn(u64) -> SimulationPlan,
    make_variable: &str,
) -> BTreeSet<String> {
    let mut reached = BTreeSet::new();
    let mut coverage = Coverage::default();
    for seed in FIXED_SEEDS {
        let plan = generate(seed);
        let result = run(&plan);
        reached.extend(result.fault_counts.into_keys());
        coverage.merge(&result.coverage);
        if let Some(failure) = result.failure {
            let case = RegressionCase::new(plan).into_minimized(Duration::from_secs(20));
            panic!(
                "seed {seed}: {failure}\nto replay it: make sim-seed SEED={seed}{make_variable}\n\
                 minimized:\n{case}"
            );
        }
    }
    let preset = generate(FIXED_SEEDS.start).setup.preset;
    assert_eq!(preset.unchecked_properties(&coverage), []);
    reached
}

#[test]
fn property_that_decides_nothing_is_reported() {
    let mut plan = generate_plan(1);
    plan.ops.clear();
    let coverage = run(&plan).coverage;
    let is_reported =
        |preset: Preset, property| preset.unchecked_properties(&coverage).contains(&property);
    assert!(is_reported(Preset::Full, ConsistencyProperty::Sync));
    assert!(!is_reported(Preset::Full, ConsistencyProperty::Fifo));
    assert!(!is_reported(Preset::Full, ConsistencyProperty::Quotas));
    assert!(is_reported(Preset::Small, ConsistencyProperty::Quotas));
}

#[test]
fn first_seeds_keep_their_guarantees() {
    for seed in 1..=5 {
        assert_eq!(run(&generate_plan(seed)).failure, None, "SEED={seed}");
        let small = run(&generate_small_plan(seed));
        assert_eq!(small.failure, None, "SEED={seed} SMALL=yes");
    }
}

#[test]
fn full_ensembles_keep_their_guarantees_and_recover() {
    assert_fixed_seeds_pass(generate_plan, "");
}

#[test]
fn small_ensembles_keep_their_guarantees_and_recover() {
    let reached = assert_fixed_seeds_pass(generate_small_plan, " SMALL=yes");
    for path in CodePath::ALL {
        assert!(reached.contains(path.label()), "no seed reaches {path:?}");
    }
}

/// Returns a plan whose only faults are pauses and network blips of at most 0.3 of the shortest
/// session timeout, including the retransmission.
fn plan_with_short_faults(seed: u64) -> SimulationPlan {
    const TIMEOUT_MS: i32 = 12_000;
    const RETRANSMISSION_US: i64 = 400_000;
    let mut plan = generate_plan(seed);
    let setup = &mut plan.setup;
    (setup.tick_ms, setup.sync_limit, setup.failure_timeout_ms) = (1000, 5, None);
    (setup.latency, setup.delayed_permille) = ((200, 5000), 0);
    (
        setup.standalone_txns,
        setup.counters,
        setup.transfer_at_counter,
    ) = (0, None, None);
    setup.clients.fill(TIMEOUT_MS);
    plan.healing.at = 30_000_000;
    plan.healing.core = (0..setup.server_count()).collect();
    // Sparse requests leave some clients idle between two pings.
    plan.ops.retain(|op| op.client != 0 || op.at < 2_000_000);
    plan.drill.clear();
    let fault = |round: u64| {
        let choice = seed * 3 + round;
        let target = [
            FaultTarget::Leader,
            FaultTarget::Follower,
            FaultTarget::ServerOf(0),
        ];
        let target = target[usize::try_from(choice / 2 % 3).expect("small")];
        let at = 6_000_000
            + i64::try_from(round * 8_000_000 + seed * 137_000 % 4_000_000).expect("small");
        ScheduledFault {
            at,
            until: at + i64::from(TIMEOUT_MS) * 300 - RETRANSMISSION_US,
            fault: match choice % 2 {
                0 => InjectedFault::Pause(target),
                _ => InjectedFault::Isolate {
                    target_node: target,
                    inwards: true,
                    outwards: true,
                    ports: 14,
                },
            },
        }
    };
    plan.faults = (0..3).map(fault).collect();
    plan
}

#[test]
fn short_faults_cause_no_election_and_close_no_connection() {
    for seed in 1..=40 {
        let result = run(&plan_with_short_faults(seed));
        assert_eq!((result.failure, result.epochs), (None, 1), "seed {seed}");
        let reasons = ox_replica::CloseReason::ALL.map(|reason| reason.label());
        for reason in reasons.into_iter().chain([CodePath::SilentClient.label()]) {
            assert_eq!(
                result.fault_counts.get(reason),
                None,
                "seed {seed}: {reason}"
            );
        }
    }
}

fn verify_stored_plan(name: &str) -> Result<(), String> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("regressions");
    RegressionCase::read(&path.join(name))?.run_and_verify()
}

#[test]
fn own_reconfiguration_to_new_addresses_survives_a_power_loss() -> Result<(), String> {
    verify_stored_plan("reconfig-to-new-addresses.json")
}

#[test]
fn confirmed_membership_loads_every_stored_configuration() -> Result<(), String> {
    verify_stored_plan("confirmed-fallback-configs.json")?;
    verify_stored_plan("confirmed-peer-directory.json")
}

#[test]
fn observer_that_knows_no_live_voter_is_not_expected_to_serve() -> Result<(), String> {
    verify_stored_plan("observer-without-live-voter.json")
}

#[test]
fn regression_cases_pass_and_cover_their_target_branch() {
    let all = RegressionCase::load_all().expect("the stored plans are readable");
    assert!(!all.is_empty());
    let check = |(name, stored): &(String, RegressionCase)| {
        let failure = stored.run_and_verify().err()?;
        Some(format!("{name} ({}): {failure}", stored.bug))
    };
    let failures: Vec<String> = all.iter().filter_map(check).collect();
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn history_missing_half_of_its_transactions_is_rejected() {
    assert!(
        run_with_corrupted_history(&generate_plan(1))
            .failure
            .is_some()
    );
}

#[test]
fn same_seed_produces_the_same_run() {
    for generate in [generate_plan, generate_small_plan] {
        for seed in 1..=15 {
            let plan = generate(seed);
            let (first, second) = (run(&plan), run(&plan));
            let preset = plan.setup.preset;
            assert_eq!(first.hash, second.hash, "seed {seed}, {preset:?}");
            assert_eq!(first.events, second.events, "seed {seed}, {preset:?}");
        }
        assert_ne!(run(&generate(1)).hash, run(&generate(2)).hash);
    }
}

#[test]
fn plan_round_trips_through_json() {
    for plan in [generate_plan(7), generate_small_plan(7)] {
        let text = RegressionCase::new(plan.clone()).to_string();
        let read: RegressionCase =
            serde_json::from_str(&text).expect("the plan round-trips through JSON");
        let read: SimulationPlan = read.plan;
        assert_eq!(read, plan);
        assert_eq!(run(&read).hash, run(&plan).hash);
    }
}

#[test]
fn cancelled_listing_sends_no_later_event() -> Result<(), String> {
    verify_stored_plan("cancelled-listing.json")
}
