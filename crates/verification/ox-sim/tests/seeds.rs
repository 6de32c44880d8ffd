//! Runs some new seeds each day and all that have once failed, and checks that a seed determines
//! its run.

use ox_sim::{Plan, draw, run, run_canary, run_small, shrink};

/// The seeds that have once failed, with the problem that each one found.
const REGRESSIONS: &[(u64, &str)] = &[
    (94, "a sync between writes was answered after the later one"),
    (121, "the same at a slow disk"),
    (
        913,
        "a session got the id of one that was over, after the wall clock had gone back",
    ),
    (
        442,
        "a snapshot that could not be read once was taken for a missing one",
    ),
    (
        4851,
        "zeros at the end of a log passed for its end, in front of a new epoch",
    ),
    (4121, "the same, as a disk lied about a sync"),
    (7710, "a snapshot hid that the newest log was gone"),
    (
        17161,
        "followers took the name of other data that their leader came back with",
    ),
    (
        17479,
        "the digest of a leader with another tree passed for lost records at a start",
    ),
    (
        54405,
        "servers that left one leader in different epochs never elected together",
    ),
    (
        122_030,
        "a vote for a server that came back with other data was never withdrawn",
    ),
    (
        449_626,
        "a follower with our own tree counted for a leader with another one",
    ),
    (83061, "the same, after writes that failed"),
    (24508, "a leader's old vote passed for all that it has"),
    (
        32912,
        "a follower that came back to its leader forgot a proposed configuration",
    ),
];

fn check(plan: &Plan) {
    if let Some(failure) = run(plan).failure {
        let small = shrink(plan, std::time::Duration::from_secs(20));
        panic!(
            "seed {}: {failure}\nto replay it: make sim-seed SEED={}\n{} faults and {} operations \
             do: {}",
            plan.seed,
            plan.seed,
            small.faults.len(),
            small.ops.len(),
            serde_json::to_string(&small).unwrap_or_default(),
        );
    }
}

#[test]
fn ensembles_keep_their_promises_and_recover() {
    for seed in 1..=100 {
        check(&draw(seed));
    }
}

fn check_small(seed: u64) {
    if let Some(failure) = run_small(seed, false).failure {
        panic!(
            "seed {seed} of a small ensemble: {failure}\n\
             to replay it: make sim-seed SEED={seed} SMALL=yes"
        );
    }
}

#[test]
fn small_ensembles_do_so_too() {
    for seed in 1..=100 {
        check_small(seed);
    }
}

#[test]
fn what_was_found_once_stays_away() {
    for (seed, _) in REGRESSIONS {
        check(&draw(*seed));
    }
}

#[test]
fn a_record_with_half_of_its_transactions_is_found_wrong() {
    assert!(run_canary(&draw(1)).failure.is_some());
}

#[test]
fn a_seed_decides_all_of_a_run() {
    for seed in 1..=15 {
        let plan = draw(seed);
        let (first, second) = (run(&plan), run(&plan));
        assert_eq!(first.hash, second.hash, "seed {seed}");
        assert_eq!(first.events, second.events, "seed {seed}");
    }
    assert_ne!(run(&draw(1)).hash, run(&draw(2)).hash);
    for seed in 1..=15 {
        let (first, second) = (run_small(seed, false), run_small(seed, false));
        assert_eq!(first.hash, second.hash, "seed {seed} of a small ensemble");
    }
}

#[test]
fn a_plan_is_the_same_when_it_was_written_and_read() {
    let plan = draw(7);
    let text = serde_json::to_string(&plan).expect("plain data");
    let read: Plan = serde_json::from_str(&text).expect("the same");
    assert_eq!(read, plan);
    assert_eq!(run(&read).hash, run(&plan).hash);
}
