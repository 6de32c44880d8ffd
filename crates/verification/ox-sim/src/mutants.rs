//! Enables each planted bug in turn and runs seeds until one fails.
//!
//! This verifies that the simulator can detect a violation of each rule. The first bug is the
//! canary, which corrupts the recorded history; if it goes undetected, the other results are
//! meaningless. Each seed runs the single-disk simulation, a small plan and a full-size plan. A
//! seed that also fails without the bug does not count. If a patch names a crate test, that test runs
//! instead of the seeds.

use std::process::ExitCode;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Instant;

use clap::Args;
use ox_mutant::{CrateTest, Mutant, set_active_mutant};

use crate::run::catch_panic;
use crate::{RegressionCase, generate_plan, generate_small_plan, one_disk, run};

/// Options of the `mutants` subcommand.
#[derive(Args, Debug)]
pub struct MutantArgs {
    /// Test only the bugs with these IDs.
    #[arg(long)]
    only: Vec<String>,
    /// Number of seeds for each bug.
    #[arg(long, default_value_t = 2000)]
    limit: u64,
    /// Number of threads.
    #[arg(long, default_value_t = 2)]
    threads: usize,
    /// Run only one kind of simulation: disk, small or whole.
    #[arg(long)]
    world: Option<String>,
    /// Enable no bug, and list the seeds that fail anyway.
    #[arg(long)]
    none: bool,
}

/// A function that runs a simulation with the given seed.
type SimulationFn = fn(u64) -> Result<(), String>;

const SIMULATIONS: [(&str, SimulationFn); 3] = [
    ("disk", simulate_single_disk),
    ("small", simulate_small_ensemble),
    ("whole", simulate_full_ensemble),
];

fn simulate_single_disk(seed: u64) -> Result<(), String> {
    catch_panic(|| one_disk::run(seed))?
}

fn simulate_small_ensemble(seed: u64) -> Result<(), String> {
    run(&generate_small_plan(seed)).failure.map_or(Ok(()), Err)
}

fn simulate_full_ensemble(seed: u64) -> Result<(), String> {
    run(&generate_plan(seed)).failure.map_or(Ok(()), Err)
}

/// The result of searching for one mutant (a deliberately injected bug).
struct MutantResult {
    mutant: &'static Mutant,
    /// The run or test that detected the bug, or the reason why none did.
    found: Result<String, String>,
    seconds: f64,
}

/// Runs the simulator with each selected mutant (a deliberately injected bug) enabled, and prints a
/// table of results.
#[expect(clippy::print_stdout, reason = "results are printed to stdout")]
pub fn run_mutants(args: &MutantArgs) -> ExitCode {
    if !set_active_mutant(None) {
        println!("this build has no planted bugs; run `make mutants`");
        return ExitCode::FAILURE;
    }
    std::panic::set_hook(Box::new(|_| {}));
    if args.none {
        return run_without_mutants(args);
    }
    if let Some(id) = args.only.iter().find(|id| Mutant::from_id(id).is_none()) {
        println!("there is no planted bug with the ID {id}");
        return ExitCode::FAILURE;
    }
    let is_wanted = |mutant: &&Mutant| args.only.is_empty() || args.only.contains(&mutant.id);
    let mutants: Vec<_> = Mutant::all().iter().filter(is_wanted).collect();
    let next = AtomicUsize::new(0);
    let verdicts = Mutex::new(Vec::new());
    std::thread::scope(|scope| {
        for _ in 0..args.threads {
            scope.spawn(|| {
                while let Some(&mutant) = mutants.get(next.fetch_add(1, Ordering::Relaxed)) {
                    let verdict = search_for(mutant, args);
                    println!("{}", format_result(&verdict));
                    verdicts
                        .lock()
                        .expect("the mutex is not poisoned")
                        .push(verdict);
                }
            });
        }
    });
    let mut verdicts = verdicts.into_inner().expect("the mutex is not poisoned");
    verdicts.sort_by_key(|verdict| &verdict.mutant.id);
    println!();
    for verdict in &verdicts {
        println!("{}", format_result(verdict));
    }
    let found = verdicts.iter().filter(|verdict| verdict.found.is_ok());
    let passed = found.clone().count();
    let by_tests = found
        .filter_map(|verdict| verdict.mutant.crate_test())
        .count();
    let (by_simulator, failed) = (passed - by_tests, verdicts.len() - passed);
    println!(
        "{passed} passed, {failed} failed, 0 skipped \
         ({by_simulator} found by the simulator, {by_tests} by crate tests)"
    );
    match failed {
        0 => ExitCode::SUCCESS,
        _ => ExitCode::FAILURE,
    }
}

/// Runs the seeds with no injected bug enabled. Any failure is a real bug in the server or the
/// simulator.
#[expect(clippy::print_stdout, reason = "results are printed to stdout")]
fn run_without_mutants(args: &MutantArgs) -> ExitCode {
    let (mut passed, mut failed) = (0, 0);
    for seed in 0..args.limit {
        for (name, trial) in SIMULATIONS {
            if args.world.as_deref().is_some_and(|world| world != name) {
                continue;
            }
            match trial(seed) {
                Ok(()) => passed += 1,
                Err(text) => {
                    failed += 1;
                    println!("seed {seed} {name}: {text}");
                }
            }
        }
    }
    println!("{passed} passed, {failed} failed, 0 skipped");
    match failed {
        0 => ExitCode::SUCCESS,
        _ => ExitCode::FAILURE,
    }
}

fn search_for(mutant: &'static Mutant, args: &MutantArgs) -> MutantResult {
    let started = Instant::now();
    let found = match mutant.crate_test() {
        Some(test) => run_crate_test(&test),
        None => find_failing_seed(mutant, args),
    };
    MutantResult {
        mutant,
        found,
        seconds: started.elapsed().as_secs_f64(),
    }
}

/// Runs a test in this program's target directory, which outlives the patched sources.
fn run_crate_test(test: &CrateTest<'_>) -> Result<String, String> {
    let program =
        std::env::current_exe().map_err(|error| format!("cannot locate ox-sim: {error}"))?;
    let target_dir = program
        .ancestors()
        .nth(2)
        .ok_or("ox-sim is not in a target directory")?;
    test.check_detection(target_dir)?;
    Ok(format!("crate test {}", test.name()))
}

fn find_failing_seed(mutant: &'static Mutant, args: &MutantArgs) -> Result<String, String> {
    let all = RegressionCase::load_all().expect("the stored plans are readable");
    let mut stored = all
        .iter()
        .filter(|(_, it)| it.mutant.as_ref() == Some(&mutant.id))
        .peekable();
    // A bug that has stored plans must be found by each of them.
    let limit = match stored.peek() {
        Some(_) => 0,
        None => args.limit,
    };
    let mut found = None;
    for (name, regression) in stored {
        found = regression
            .find_seed_failing_with_mutant(mutant)
            .map(|(seed, text)| (seed, name.clone(), text));
        if found.is_none() {
            break;
        }
    }
    'find_failing_seed: for seed in 0..limit {
        for (name, trial) in SIMULATIONS {
            if args.world.as_deref().is_some_and(|world| world != name) {
                continue;
            }
            set_active_mutant(Some(mutant));
            let outcome = trial(seed);
            set_active_mutant(None);
            if let Err(text) = outcome
                && trial(seed).is_ok()
            {
                found = Some((seed, name.to_owned(), text));
                break 'find_failing_seed;
            }
        }
    }
    let (seed, world, text) = found.ok_or("no seed fails")?;
    let first = text.lines().next().unwrap_or_default();
    Ok(format!("seed {seed} {world}: {first:.70}"))
}

fn format_result(result: &MutantResult) -> String {
    let (mutant, seconds) = (result.mutant, result.seconds);
    let found = match &result.found {
        Ok(detection) => detection,
        Err(reason) => &format!("SURVIVES: {reason}"),
    };
    let detector = match mutant.crate_test() {
        Some(_) => "test",
        None => &mutant.detecting_properties,
    };
    format!(
        "{} {:<74} {detector:<8} {seconds:6.1} s  {found}",
        mutant.id, mutant.description
    )
}
