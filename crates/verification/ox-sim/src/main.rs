//! Command-line interface of the simulator.

#![expect(clippy::print_stdout, reason = "results are printed to stdout")]

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use clap::{Parser, Subcommand};
use ox_check::Coverage;
use ox_sim::{
    CodePath, Exemption, MutantArgs, Preset, RegressionCase, SimulationPlan, SimulationResult,
    generate_plan, generate_small_plan, run, run_mutants, run_traced, run_with_corrupted_history,
};

#[derive(Parser)]
#[command(about = "Deterministic simulation of Oxkeeper ensembles")]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Runs a range of seeds with both a full-size and a small plan.
    Run {
        /// Number of seeds.
        #[arg(long, default_value_t = 1000)]
        seeds: u64,
        /// First seed.
        #[arg(long, default_value_t = 1)]
        first: u64,
        /// Number of threads.
        #[arg(long, default_value_t = 2)]
        threads: usize,
        /// Seconds to spend on minimizing a failing plan.
        #[arg(long, default_value_t = 20)]
        shrink: u64,
        /// Skip the small plans.
        #[arg(long)]
        no_small: bool,
    },
    /// Runs one seed.
    Seed {
        /// The seed.
        seed: u64,
        /// Print the trace.
        #[arg(long)]
        trace: bool,
        /// Print the plan instead of running it.
        #[arg(long)]
        plan: bool,
        /// Use the small plan of the seed.
        #[arg(long)]
        small: bool,
    },
    /// Enables each planted bug in turn and checks that some seed, or its crate test, fails.
    Mutants(MutantArgs),
    /// Runs a stored plan.
    Plan {
        /// A file written by `minimize` or `seed --plan`.
        file: PathBuf,
        /// Print the trace.
        #[arg(long)]
        trace: bool,
    },
    /// Minimizes a plan and prints it in the format of the `regressions` directory.
    ///
    /// Without --reaches or --mutant, the result still fails.
    Minimize {
        /// A stored plan, or the first seed to try.
        from: String,
        /// Text that the trace must contain. Repeat it for several lines, in order.
        #[arg(long)]
        reaches: Vec<String>,
        /// The planted bug under which the plan must fail.
        #[arg(long)]
        mutant: Option<String>,
        /// Time limit in seconds, for the search and again for minimizing.
        #[arg(long, default_value_t = 20)]
        seconds: u64,
    },
}

fn main() -> ExitCode {
    match Arguments::parse().command {
        Command::Run {
            seeds,
            first,
            threads,
            shrink,
            no_small,
        } => run_seeds(
            first,
            seeds,
            threads,
            Duration::from_secs(shrink),
            !no_small,
        ),
        Command::Seed {
            seed,
            trace,
            plan,
            small,
        } => {
            let generated = if small {
                generate_small_plan(seed)
            } else {
                generate_plan(seed)
            };
            if plan {
                println!("{}", RegressionCase::new(generated));
                return ExitCode::SUCCESS;
            }
            run_plan(&generated, trace)
        }
        Command::Mutants(args) => run_mutants(&args),
        Command::Plan { file, trace } => match RegressionCase::read(&file) {
            Ok(stored) => run_plan(&stored.plan, trace),
            Err(error) => report_error(&error),
        },
        Command::Minimize {
            from,
            reaches,
            mutant,
            seconds,
        } => match minimize_plan(&from, reaches, mutant, Duration::from_secs(seconds)) {
            Ok(stored) => {
                println!("{stored}");
                ExitCode::SUCCESS
            }
            Err(error) => report_error(&error),
        },
    }
}

fn report_error(error: &str) -> ExitCode {
    eprintln!("{error}");
    ExitCode::FAILURE
}

fn minimize_plan(
    seed_or_path: &str,
    required_trace_lines: Vec<String>,
    mutant: Option<String>,
    time_limit: Duration,
) -> Result<RegressionCase, String> {
    let seed = seed_or_path.parse::<u64>().ok();
    let mut stored = match seed {
        Some(seed) => RegressionCase::new(generate_plan(seed)),
        None => RegressionCase::read(Path::new(seed_or_path))?,
    };
    (stored.reaches, stored.mutant) = (required_trace_lines, mutant);
    let deadline = Instant::now() + time_limit;
    while !stored.is_reproduced_by(&stored.plan)? {
        if deadline < Instant::now() {
            return Err(format!("not reproduced up to seed {}", stored.plan.seed));
        }
        stored.plan.seed += 1;
        if seed.is_some() {
            stored.plan = generate_plan(stored.plan.seed);
        }
    }
    Ok(stored.into_minimized(time_limit))
}

fn run_plan(plan: &SimulationPlan, trace: bool) -> ExitCode {
    let outcome = if trace { run_traced(plan) } else { run(plan) };
    for line in &outcome.trace {
        println!("{line}");
    }
    println!(
        "seed {}: {} events, hash {:016x}, recovered in {} ms, {} acknowledged, {} committed, {} epochs",
        plan.seed,
        outcome.events,
        outcome.hash,
        outcome.healed_in / 1000,
        outcome.acknowledged,
        outcome.committed,
        outcome.epochs,
    );
    match outcome.failure {
        None => {
            println!("{}", outcome.coverage);
            ExitCode::SUCCESS
        }
        Some(failure) => {
            println!("FAILED: {failure}");
            ExitCode::FAILURE
        }
    }
}

#[derive(Default)]
struct RunTotals {
    passed: u64,
    failed: u64,
    first_failure: Option<SimulationPlan>,
    rerun: u64,
    events: u64,
    acknowledged: u64,
    writes: u64,
    committed: usize,
    epochs: usize,
    healed: Vec<i64>,
    fault_counts: BTreeMap<String, (u64, u64)>,
    coverage: Coverage,
    /// The number of uses of each exemption, and of the seeds that used it.
    exemptions: BTreeMap<Exemption, (u64, u64)>,
}

impl RunTotals {
    fn add_outcome(&mut self, plan: SimulationPlan, outcome: SimulationResult) {
        let seed = plan.seed;
        match outcome.failure {
            None => self.passed += 1,
            Some(failure) => {
                let (place, variable) = match plan.setup.preset {
                    Preset::Full => ("", ""),
                    Preset::Small => (" in a small ensemble", " SMALL=yes"),
                };
                let first: Vec<&str> = failure.lines().take(4).collect();
                println!("seed {seed} FAILED{place}: {}", first.join(" | "));
                println!("  to replay it: make sim-seed SEED={seed}{variable}");
                self.failed += 1;
                self.first_failure.get_or_insert(plan);
            }
        }
        self.rerun += u64::from(is_run_twice(seed));
        self.events += outcome.events;
        self.acknowledged += outcome.acknowledged;
        self.writes += outcome.writes;
        self.committed += outcome.committed;
        self.epochs += outcome.epochs;
        self.healed.push(outcome.healed_in);
        for (what, count) in outcome.fault_counts {
            let total = self.fault_counts.entry(what).or_default();
            total.0 += count;
            total.1 += u64::from(count > 0);
        }
        self.coverage.merge(&outcome.coverage);
        for exemption in Exemption::ALL {
            let count = outcome.exemptions.get(exemption);
            let total = self.exemptions.entry(exemption).or_default();
            total.0 += count;
            total.1 += u64::from(count > 0);
        }
    }

    /// Prints what the checks decided and exempted. Returns the number of properties that should have
    /// decided an operation but did not.
    fn report_checks(&self, preset: Preset) -> u64 {
        let kind = match preset {
            Preset::Full => "full-size",
            Preset::Small => "small",
        };
        println!("checks of the {kind} seeds:\n{}", self.coverage);
        for (exemption, (count, in_seeds)) in &self.exemptions {
            if *count > 0 || preset == Preset::Full {
                println!(
                    "exempted: {}: {count} in {in_seeds} seeds",
                    exemption.label()
                );
            }
        }
        if self.passed + self.failed < CodePath::SUFFICIENT_SEEDS {
            return 0;
        }
        let unchecked = preset.unchecked_properties(&self.coverage);
        for property in &unchecked {
            println!("FAILED: {property} decided no operation");
        }
        unchecked.len() as u64
    }
}

/// Prints how often the small seeds reached each path. Returns the number of paths that they should
/// have reached but did not.
fn report_paths(counts: &BTreeMap<String, (u64, u64)>, seed_count: u64) -> u64 {
    let mut missed = 0;
    for path in CodePath::ALL.map(CodePath::label) {
        let (count, in_seeds) = counts.get(path).copied().unwrap_or_default();
        println!("{path}: {count} in {in_seeds} small seeds");
        if count == 0 && CodePath::SUFFICIENT_SEEDS <= seed_count {
            println!("FAILED: no seed reaches this path");
            missed += 1;
        }
    }
    missed
}

fn is_run_twice(seed: u64) -> bool {
    seed.is_multiple_of(100)
}

/// Runs a plan, checks some seeds for determinism, and adds the result to `totals`.
fn run_and_count(plan: SimulationPlan, totals: &Mutex<RunTotals>) {
    let mut outcome = run(&plan);
    if is_run_twice(plan.seed) && run(&plan).hash != outcome.hash {
        outcome.failure = Some("nondeterminism: two runs of the same seed differ".to_owned());
    }
    let mut totals = totals.lock().expect("the mutex is not poisoned");
    totals.add_outcome(plan, outcome);
}

fn run_seeds(
    first_seed: u64,
    seed_count: u64,
    threads: usize,
    shrink_time_limit: Duration,
    include_small_ensemble: bool,
) -> ExitCode {
    let begun = Instant::now();
    let next = AtomicU64::new(first_seed);
    let [totals, small]: [Mutex<RunTotals>; 2] = Default::default();
    std::thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(|| {
                loop {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    if first_seed + seed_count <= seed {
                        break;
                    }
                    run_and_count(generate_plan(seed), &totals);
                    if include_small_ensemble {
                        run_and_count(generate_small_plan(seed), &small);
                    }
                }
            });
        }
    });
    let [mut totals, mut small] =
        [totals, small].map(|it| it.into_inner().expect("the mutex is not poisoned"));
    let first_failure = totals.first_failure.take().or(small.first_failure.take());
    if let Some(plan) = first_failure.filter(|_| !shrink_time_limit.is_zero()) {
        let case = RegressionCase::new(plan).into_minimized(shrink_time_limit);
        println!("seed {} minimized:\n{case}", case.plan.seed);
    }
    let is_canary_detected = run_with_corrupted_history(&generate_plan(first_seed))
        .failure
        .is_some();
    println!(
        "canary (history with half of its transactions omitted): {}",
        if is_canary_detected {
            "detected, as expected"
        } else {
            "NOT FOUND"
        }
    );
    let took = begun.elapsed().as_secs_f64();
    totals.healed.sort_unstable();
    let healed = |percent: usize| {
        let at = (totals.healed.len() * percent / 100).min(totals.healed.len().saturating_sub(1));
        totals.healed.get(at).copied().unwrap_or(0) / 1000
    };
    for (what, (count, in_seeds)) in &totals.fault_counts {
        println!("{what}: {count} in {in_seeds} seeds");
    }
    #[expect(clippy::cast_precision_loss, reason = "approximate statistics")]
    let per_second = |count: u64| count as f64 / took;
    println!(
        "{} operations acknowledged ({} writes), {} transactions committed, {} epochs, {} seeds \
         run twice",
        totals.acknowledged, totals.writes, totals.committed, totals.epochs, totals.rerun
    );
    println!(
        "recovery time: p50 {} ms, p99 {} ms, max {} ms",
        healed(50),
        healed(99),
        healed(100)
    );
    println!(
        "{} seeds in a small ensemble: {} transactions committed, {} epochs, {} failed",
        small.passed + small.failed,
        small.committed,
        small.epochs,
        small.failed
    );
    println!(
        "{took:.1} s, {:.1} seeds/s, {:.0} events/s",
        per_second(seed_count),
        per_second(totals.events + small.events)
    );
    let mut failed = totals.failed + small.failed;
    if include_small_ensemble {
        failed += report_paths(&small.fault_counts, seed_count);
        failed += small.report_checks(Preset::Small);
    }
    failed += totals.report_checks(Preset::Full);
    println!(
        "{} passed, {failed} failed, 0 skipped",
        totals.passed + small.passed
    );
    if failed == 0 && is_canary_detected {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}
