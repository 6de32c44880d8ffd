//! Decides whether a group fares worse than on Apache ZooKeeper.
//!
//! Invariant: an excuse allows only the time that its cause explains, and never a lost client.

use std::time::Duration;

use compat_tests::suite::{SkipReason, TestCase};
use compat_tests::test_cases;

use super::plan::{Group, Link, Member, Operation, Plan, Watch};
use super::run::Measures;

const MIN_RATE_RATIO: f64 = 2.0 / 3.0;
const MAX_LATENCY_RATIO: u32 = 2;
const LATENCY_MARGIN: Duration = Duration::from_millis(50);

const MIB: f64 = 1024.0 * 1024.0;
/// Above this, a sync of 1 MiB resembles a disk without bandwidth, for which the intake limit stays.
const MAX_FAST_SYNC_MS: u64 = 100;
/// Writes up to this size do not queue behind larger ones.
const SMALL_WRITE_BYTES: usize = 16 << 10;

/// For each group, the best results of the server under test, and the worst of Apache.
pub(super) struct Comparison<'a> {
    plan: &'a Plan,
    groups: Vec<(Measures, Measures)>,
}

impl<'a> Comparison<'a> {
    pub(super) fn new(plan: &'a Plan) -> Self {
        Self {
            plan,
            groups: Vec::new(),
        }
    }

    pub(super) fn add_run(&mut self, subject: &[Measures], apache: &[Measures]) {
        let results = subject.iter().zip(apache);
        if self.groups.is_empty() {
            self.groups = Vec::from_iter(subject.iter().cloned().zip(apache.iter().cloned()));
        }
        for ((best, worst), (ours, theirs)) in self.groups.iter_mut().zip(results) {
            best.operations = best.operations.max(ours.operations);
            best.p99 = best.p99.min(ours.p99);
            best.event_p99 = best.event_p99.min(ours.event_p99);
            best.lost_clients = best.lost_clients.min(ours.lost_clients);
            worst.operations = worst.operations.min(theirs.operations);
            worst.p99 = worst.p99.max(theirs.p99);
            worst.event_p99 = worst.event_p99.max(theirs.event_p99);
            worst.lost_clients = worst.lost_clients.max(theirs.lost_clients);
        }
    }

    pub(super) fn failures(&self) -> Vec<String> {
        self.differences(|group| excused_delay(self.plan, group))
    }

    /// Returns the differences that only an excuse keeps from failing.
    pub(super) fn excused(&self) -> Vec<String> {
        let failures = self.failures();
        let mut differences = self.differences(|_| Duration::ZERO);
        differences.retain(|difference| !failures.contains(difference));
        differences
    }

    /// `delay` returns how much longer than on Apache each request of a group may take.
    fn differences(&self, delay: impl Fn(&Group) -> Duration) -> Vec<String> {
        let mut differences = Vec::new();
        for (index, (best, worst)) in self.groups.iter().enumerate() {
            let group = &self.plan.groups[index];
            let mut report = |measure: &str, ours: &dyn ToString, theirs: &dyn ToString| {
                let (ours, theirs) = (ours.to_string(), theirs.to_string());
                differences.push(format!("group {index}: {measure} {ours}, Apache {theirs}"));
            };
            if best.lost_clients > worst.lost_clients {
                report("lost clients", &best.lost_clients, &worst.lost_clients);
            }
            if self.plan.is_overload() {
                // The servers compete for the CPU, so their rates and latencies are not comparable.
                continue;
            }
            let expected = operations_with_delay(self.plan, group, worst.operations, delay(group));
            if (best.operations as f64) < expected * MIN_RATE_RATIO {
                report("operations", &best.operations, &worst.operations);
            }
            let event_delay = match group.watch {
                Some(Watch::Recursive(source)) => delay(&self.plan.groups[source]),
                _ => Duration::ZERO,
            };
            for (measure, ours, theirs, delay) in [
                ("p99 (ms)", best.p99, worst.p99, delay(group)),
                (
                    "p99 of events (ms)",
                    best.event_p99,
                    worst.event_p99,
                    event_delay,
                ),
            ] {
                if ours > theirs * MAX_LATENCY_RATIO + LATENCY_MARGIN + delay {
                    report(measure, &ours.as_millis(), &theirs.as_millis());
                }
            }
        }
        differences
    }
}

/// Returns what would remain of Apache's `operations` if each took `delay` longer.
fn operations_with_delay(plan: &Plan, group: &Group, operations: usize, delay: Duration) -> f64 {
    let slots = (group.clients * group.depth) as f64;
    let slot_seconds = slots * Duration::from_millis(plan.duration_ms).as_secs_f64();
    let operations = operations as f64;
    operations / (1.0 + operations * delay.as_secs_f64() / slot_seconds)
}

/// Returns the delay per request that a guarantee or a memory bound needs. The manual lists each cause.
fn excused_delay(plan: &Plan, group: &Group) -> Duration {
    let round_trip = Duration::from_millis(plan.member_link.round_trip_ms);
    let mut delay = log_delay(plan, group);
    if group.operations.contains(&Operation::Sync) {
        if needs_confirmation(plan, group) {
            delay += round_trip;
        }
        if awaits_other_writes(plan, group) {
            // The log sync in progress, and the next.
            delay += 2 * Duration::from_millis(plan.sync_ms);
        }
    }
    delay
}

/// Returns whether a sync waits for writes in flight. On Apache ZooKeeper, it does so only on a learner.
fn awaits_other_writes(plan: &Plan, group: &Group) -> bool {
    plan.voters > 1 && group.member == Member::Leader && plan.groups.iter().any(has_writes)
}

fn has_writes(group: &Group) -> bool {
    group.operations.iter().any(|kind| kind.is_write())
}

/// Returns whether a linearizable sync needs a round trip from the leader to a quorum.
fn needs_confirmation(plan: &Plan, group: &Group) -> bool {
    plan.voters > 3 || matches!(group.member, Member::Leader | Member::Observer)
}

/// A burst of large writes that exceeds one sync needs several. The disk is then busy for longer, so a
/// small write first waits for the sync in progress.
fn log_delay(plan: &Plan, group: &Group) -> Duration {
    let sync = Duration::from_millis(plan.sync_ms);
    let on_same_member = plan
        .groups
        .iter()
        .filter(|other| other.member == group.member);
    let burst: f64 = on_same_member.map(large_write_bytes).sum();
    // The log format allows 4 MiB per sync, and a write of up to 1 MiB is not split. The intake limit of
    // 2 MiB is shared by the sync in progress and the next.
    let (limit, bytes_per_sync) = if plan.sync_ms <= MAX_FAST_SYNC_MS {
        (4.0 * MIB, 3.0 * MIB)
    } else {
        (2.0 * MIB, MIB)
    };
    if burst <= limit || !has_writes(group) {
        Duration::ZERO
    } else if large_write_bytes(group) > 0.0 {
        sync.mul_f64(burst / bytes_per_sync)
    } else {
        sync
    }
}

/// Returns the bytes of large writes that a group can have in flight.
fn large_write_bytes(group: &Group) -> f64 {
    if group.write_bytes <= SMALL_WRITE_BYTES {
        return 0.0;
    }
    (group.clients * group.depth * group.write_bytes) as f64
        * group.share_of(Operation::writes_value)
}

pub(super) fn tests() -> Vec<TestCase> {
    test_cases![
        each_measure_fails_beyond_its_margin,
        best_run_is_compared_with_apaches_worst,
        overload_is_judged_by_lost_clients,
        sync_is_excused_for_one_round_trip,
        sync_on_a_follower_of_three_is_not_excused,
        sync_is_excused_for_log_syncs_only_on_a_leader_with_writes,
        only_writes_beyond_one_sync_are_excused,
    ]
}

fn example_plan(operation: Operation) -> Plan {
    Plan {
        voters: 3,
        member_link: Link {
            round_trip_ms: 80,
            megabits: None,
        },
        groups: vec![Group {
            operations: vec![operation],
            ..Group::default()
        }],
        ..Plan::default()
    }
}

fn example(operations: usize, p99_ms: u64, event_p99_ms: u64, lost_clients: usize) -> Measures {
    Measures {
        operations,
        p99: Duration::from_millis(p99_ms),
        event_p99: Duration::from_millis(event_p99_ms),
        lost_clients,
        first_loss: None,
    }
}

fn failures_of(operation: Operation, runs: &[[Measures; 2]]) -> Vec<String> {
    let plan = example_plan(operation);
    let mut comparison = Comparison::new(&plan);
    for run in runs {
        comparison.add_run(&run[..1], &run[1..]);
    }
    comparison.failures()
}

fn each_measure_fails_beyond_its_margin() -> Result<(), SkipReason> {
    let failures = |ours| failures_of(Operation::SetData, &[[ours, example(300, 10, 20, 0)]]);
    assert!(failures(example(200, 70, 90, 0)).is_empty());
    let expected = [
        "group 0: lost clients 1, Apache 0",
        "group 0: operations 199, Apache 300",
        "group 0: p99 (ms) 71, Apache 10",
        "group 0: p99 of events (ms) 91, Apache 20",
    ];
    assert_eq!(failures(example(199, 71, 91, 1)), expected);
    Ok(())
}

fn best_run_is_compared_with_apaches_worst() -> Result<(), SkipReason> {
    let good = || example(300, 10, 10, 0);
    let bad = || example(100, 500, 500, 1);
    let count = |second| failures_of(Operation::SetData, &[[bad(), good()], second]).len();
    assert_eq!(count([bad(), good()]), 4);
    assert_eq!(count([good(), good()]), 0);
    assert_eq!(count([bad(), bad()]), 0);
    Ok(())
}

fn overload_is_judged_by_lost_clients() -> Result<(), SkipReason> {
    let mut plan = example_plan(Operation::SetData);
    plan.groups[0].burst = true;
    let mut comparison = Comparison::new(&plan);
    comparison.add_run(&[example(100, 500, 500, 1)], &[example(300, 10, 10, 0)]);
    assert_eq!(comparison.failures(), ["group 0: lost clients 1, Apache 0"]);
    Ok(())
}

fn sync_is_excused_for_one_round_trip() -> Result<(), SkipReason> {
    let count = |operation, ours| failures_of(operation, &[[ours, example(300, 10, 0, 0)]]).len();
    assert_eq!(count(Operation::Sync, example(33, 90, 0, 0)), 0);
    assert_eq!(count(Operation::Sync, example(17, 170, 0, 1)), 3);
    assert_eq!(count(Operation::GetData, example(33, 90, 0, 0)), 2);
    Ok(())
}

fn sync_on_a_follower_of_three_is_not_excused() -> Result<(), SkipReason> {
    for (voters, member, expected_ms) in [
        (3, Member::FirstFollower, 0),
        (3, Member::Observer, 80),
        (5, Member::FirstFollower, 80),
    ] {
        let mut plan = example_plan(Operation::Sync);
        plan.voters = voters;
        plan.groups[0].member = member;
        let delay = excused_delay(&plan, &plan.groups[0]);
        assert_eq!(delay.as_millis(), expected_ms, "{member:?} of {voters}");
    }
    Ok(())
}

fn sync_is_excused_for_log_syncs_only_on_a_leader_with_writes() -> Result<(), SkipReason> {
    for (voters, member, other, expected_ms) in [
        (3, Member::Leader, Operation::SetData, 280),
        (3, Member::Leader, Operation::GetData, 80),
        (3, Member::FirstFollower, Operation::SetData, 0),
        (1, Member::Leader, Operation::SetData, 80),
    ] {
        let mut plan = example_plan(Operation::Sync);
        (plan.voters, plan.sync_ms, plan.groups[0].member) = (voters, 100, member);
        plan.groups.extend(example_plan(other).groups);
        let delay = excused_delay(&plan, &plan.groups[0]);
        assert_eq!(delay.as_millis(), expected_ms, "{member:?} of {voters}");
    }
    Ok(())
}

fn only_writes_beyond_one_sync_are_excused() -> Result<(), SkipReason> {
    let delays_ms = |clients, sync_ms| {
        let group = |operation, clients, write_bytes| Group {
            operations: vec![operation],
            clients,
            write_bytes,
            ..Group::default()
        };
        let plan = Plan {
            sync_ms,
            groups: vec![
                group(Operation::SetData, clients, 1 << 20),
                group(Operation::SetData, 1, 100),
                group(Operation::GetData, 1, 100),
            ],
            ..Plan::default()
        };
        let delays = plan.groups.iter().map(|group| excused_delay(&plan, group));
        Vec::from_iter(delays.map(|delay| delay.as_millis()))
    };
    assert_eq!(delays_ms(4, 100), [0, 0, 0]);
    assert_eq!(delays_ms(6, 100), [200, 100, 0]);
    assert_eq!(delays_ms(2, 500), [0, 0, 0]);
    assert_eq!(delays_ms(3, 500), [1500, 500, 0]);
    Ok(())
}
