//! Searches for healthy workloads on which Apache ZooKeeper is faster, over links and disks with
//! latency, and for overloads that only Apache survives. The seeds and the stored plans exist only under
//! `make compat-workloads`.

mod client;
mod deployment;
mod generate;
mod overload;
mod plan;
mod requests;
mod run;
mod testbed;
mod transport;
mod verdict;

use std::fmt::Write as _;
use std::fs::OpenOptions;
use std::io::Write as _;

use compat_tests::faults::namespaces::reexec_in_namespaces;
use compat_tests::suite::{SkipReason, TestCase, count_from_env, print_line, with_setup};

use plan::Plan;
use testbed::Testbed;
use verdict::Comparison;

/// A difference counts only if Oxkeeper's best of this many runs is worse than Apache's worst.
const RUNS: usize = 3;

pub(crate) fn tests() -> Vec<TestCase> {
    let mut comparisons = Vec::new();
    if std::env::var_os("OX_WORKLOADS").is_some() {
        for (name, plan) in plan::stored_plans() {
            let replay = format!("ONLY=plan_{name}");
            let test = move || compare(&plan, &replay);
            comparisons.push(TestCase::new(format!("plan_{name}"), test));
        }
        let first = count_from_env("OX_FIRST_WORKLOAD", 1);
        for seed in first..first + count_from_env("OX_WORKLOADS", 0) {
            let test = move || compare(&plan_of_seed(seed as u64), &format!("SEED={seed}"));
            comparisons.push(TestCase::new(format!("seed_{seed:03}"), test));
        }
    }
    let mut tests = with_setup(reexec_in_namespaces, comparisons);
    tests.extend(generate::tests());
    tests.extend(plan::tests());
    tests.extend(verdict::tests());
    tests
}

fn plan_of_seed(seed: u64) -> Plan {
    overload::generate(seed).unwrap_or_else(|| generate::generate(seed))
}

/// `selector` is the variable of `make compat-workloads` that selects this plan.
fn compare(plan: &Plan, selector: &str) -> Result<(), SkipReason> {
    let mut testbed = Testbed::start(plan)?;
    let mut report = format!("{selector}: {plan}\n");
    let mut comparison = Comparison::new(plan);
    for number in 1..=RUNS {
        if number > 1 {
            testbed.recover()?;
        }
        let [subject, apache] = testbed.run(number);
        for (group, (ours, theirs)) in subject.iter().zip(&apache).enumerate() {
            let line = format!("   run {number}, group {group}: {ours} | Apache: {theirs}");
            writeln!(report, "{line}").expect("write to a String");
            if number == 1 && !plan.is_overload() && theirs.operations > 0 {
                record_ratio(ours.operations as f64 / theirs.operations as f64);
            }
        }
        let killed = testbed.oom_killed_members();
        assert!(
            killed.is_empty(),
            "{report}the servers {killed:?} were OOM-killed\nreplay with: make compat-workloads {selector}"
        );
        comparison.add_run(&subject, &apache);
        // Further runs can only improve the best, and worsen the worst.
        if comparison.failures().is_empty() {
            break;
        }
    }
    for difference in comparison.excused() {
        writeln!(report, "   excused: {difference}").expect("write to a String");
    }
    if !plan.is_overload() {
        write!(report, "   {}", testbed.measure_conditions()).expect("write to a String");
    }
    print_line(report);
    drop(testbed);
    let failures = comparison.failures();
    assert!(
        failures.is_empty(),
        "{}\nreplay with: make compat-workloads {selector}",
        failures.join("\n")
    );
    Ok(())
}

fn record_ratio(ratio: f64) {
    if let Some(path) = std::env::var_os("OX_WORKLOAD_RATIOS") {
        let file = OpenOptions::new().create(true).append(true).open(path);
        // Other tests append too, so the line needs a single write.
        let line = format!("{ratio:.2}\n");
        let written = file.and_then(|mut file| file.write_all(line.as_bytes()));
        written.expect("append to OX_WORKLOAD_RATIOS");
    }
}
