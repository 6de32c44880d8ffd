//! Runs a range of seeds, and shrinks the scripts that expose a difference.

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::{Duration, Instant};

use compat_tests::server::ServerKind;
use compat_tests::suite::{SkipReason, print_line};

use crate::clusters::{ClusterMode, ContainerCheckSchedule, TestClusters};
use crate::exemptions::ExemptionCounts;
use crate::generate;
use crate::known_differences::INTENTIONAL_DIFFERENCES;
use crate::outcome_counts::OpcodeCounts;
use crate::paired_run::ClusterDifference;
use crate::script::Script;
use crate::shrink::shrink_script;

/// The total time allowed for shrinking failing scripts. Shrinking one script takes hundreds of
/// runs.
const SHRINK_TIME_LIMIT: Duration = Duration::from_secs(240);

/// The interval, in seeds, at which an additional script tests the deletion of containers and TTL
/// nodes.
const SEEDS_PER_CONTAINER_AND_TTL_SCRIPT: usize = 20;

/// The aggregated results of running a range of seeds.
#[derive(Clone, Debug, Default)]
pub struct RunSummary {
    /// The number of seeds for which both clusters behaved identically.
    pub passed: usize,
    /// The number of scripts run that test the deletion of containers and TTL nodes.
    pub reaper_scripts: usize,
    /// The number of test scripts for container and TTL node deletion that found no difference
    /// between the clusters.
    pub reaper_scripts_passed: usize,
    /// The seeds for which any script exposed a difference, in the order in which they ran.
    pub failed: Vec<u64>,
    /// The number of intentional differences for which the servers behaved as expected.
    pub explained: usize,
    /// The names of the intentional differences for which a server did not behave as expected.
    pub table_mismatches: Vec<&'static str>,
    /// The digest mismatches reported in Oxkeeper's logs.
    pub mismatches: Vec<String>,
    /// The number of digest mismatches in the reference cluster's logs. They can occur because an
    /// Apache leader may use the wrong znode type for a container whose creation is still pending.
    pub reference_mismatches: usize,
    /// The outcomes of Oxkeeper's requests.
    pub counts: OpcodeCounts,
    /// The comparisons that were skipped or relaxed.
    pub exemptions: ExemptionCounts,
    /// The time spent shrinking scripts.
    pub shrinking: Duration,
    /// The time from the start of the servers to the end of the last seed.
    pub took: Duration,
}

/// Runs the script for each seed in the given cluster mode. Every twentieth seed also runs a script
/// that tests the deletion of containers and TTL nodes.
pub fn run_seeds(
    mode: ClusterMode,
    seeds: impl IntoIterator<Item = u64>,
    verbose: bool,
) -> Result<RunSummary, SkipReason> {
    let started = Instant::now();
    let servers = mode.server_count();
    let seeds = Vec::from_iter(seeds);
    let mut summary = RunSummary::default();
    let mut run_seeds = SeedRunner::start(mode, ContainerCheckSchedule::Never)?;
    for seed in &seeds {
        let equal = run_seeds.run_seed(
            *seed,
            &generate::generate_script(*seed, servers),
            verbose,
            &mut summary,
        );
        summary.passed += usize::from(equal);
    }
    run_seeds.clusters.assert_members_consistent();
    // The table applies only to Oxkeeper, not when the reference is compared with itself.
    if ServerKind::under_test() == ServerKind::Oxkeeper {
        run_seeds.check_intentional_differences(&mut summary);
    }
    run_seeds.finish(&mut summary);
    let mut run_seeds = SeedRunner::start(mode, ContainerCheckSchedule::Soon)?;
    for seed in seeds.iter().step_by(SEEDS_PER_CONTAINER_AND_TTL_SCRIPT) {
        let script = generate::generate_container_and_ttl_script(*seed, servers);
        let equal = run_seeds.run_seed(*seed, &script, verbose, &mut summary);
        summary.reaper_scripts += 1;
        summary.reaper_scripts_passed += usize::from(equal);
    }
    run_seeds.finish(&mut summary);
    summary.took = started.elapsed();
    Ok(summary)
}

struct SeedRunner {
    mode: ClusterMode,
    reaper: ContainerCheckSchedule,
    clusters: TestClusters,
    mismatches: Vec<String>,
    reference_mismatches: usize,
    /// Whether a script failed to run because of an error, as opposed to exposing a difference
    /// between the clusters.
    had_error: bool,
}

impl SeedRunner {
    fn start(mode: ClusterMode, reaper: ContainerCheckSchedule) -> Result<Self, SkipReason> {
        Ok(Self {
            mode,
            reaper,
            clusters: TestClusters::start(mode, reaper)?,
            mismatches: Vec::new(),
            reference_mismatches: 0,
            had_error: false,
        })
    }

    /// Runs the test script for a seed, and minimizes the script if it exposes a difference between
    /// the clusters. Returns whether the script passed.
    fn run_seed(
        &mut self,
        seed: u64,
        script: &Script,
        verbose: bool,
        summary: &mut RunSummary,
    ) -> bool {
        let mode = self.mode;
        if verbose {
            print_line(script);
        }
        let found = self.run(script);
        summary.counts.merge(&self.clusters.pair.counts);
        summary.exemptions.merge(self.clusters.pair.exemptions);
        let Some(found) = found else {
            return true;
        };
        summary.failed.push(seed);
        print_line(format!("{mode}, seed {seed} differs:\n{found}"));
        // Shrinking would restart the servers for every candidate.
        if self.had_error {
            print_line(script);
            self.had_error = false;
            return false;
        }
        if let Some(found) = self.run(&Script::default()) {
            print_line(format!(
                "the servers also differ on an empty script:\n{found}"
            ));
        } else if summary.shrinking < SHRINK_TIME_LIMIT {
            let started = Instant::now();
            let left = SHRINK_TIME_LIMIT - summary.shrinking;
            let short = shrink_script(script, |script| {
                started.elapsed() < left && self.run(script).is_some()
            });
            summary.shrinking += started.elapsed();
            match self.run(&short) {
                Some(found) => print_line(format!("seed {seed} after shrinking:\n{short}{found}")),
                None => print_line(format!("seed {seed} does not reproduce reliably:\n{short}")),
            }
        }
        false
    }

    /// Runs a script and describes the difference, if any. Both clusters are reset afterwards.
    fn run(&mut self, script: &Script) -> Option<String> {
        let pair = &mut self.clusters.pair;
        let found = match catch_panic(|| pair.run(script)) {
            Ok(None) => return None,
            Ok(Some(difference)) => difference.to_string(),
            Err(error) => {
                let logs = self.clusters.log_tails();
                self.had_error = true;
                self.restart_clusters();
                return Some(format!("{error}\n{logs}"));
            }
        };
        // A difference may change counters that cleaning cannot reset.
        if !matches!(self.run_empty_script(), Ok(None)) {
            self.restart_clusters();
        }
        Some(found)
    }

    /// Checks the intentional differences and records the results in `summary`. The two clusters
    /// hold different data afterwards.
    fn check_intentional_differences(&mut self, summary: &mut RunSummary) {
        let servers = self.mode.server_count();
        for deliberate in INTENTIONAL_DIFFERENCES
            .iter()
            .filter(|row| row.is_observable(servers))
        {
            let (name, reason) = (deliberate.name, deliberate.reason);
            let pair = &mut self.clusters.pair;
            let ran = catch_panic(|| Ok(pair.run_intentional_difference(deliberate, servers)));
            match ran.unwrap_or_else(|error| Err(error.to_string())) {
                Ok(reference) => {
                    summary.explained += 1;
                    print_line(format!("   explained: {name}: {reason} ({reference})"));
                }
                Err(error) => {
                    summary.table_mismatches.push(name);
                    print_line(format!("   does not match the table: {name}: {error}"));
                }
            }
        }
    }

    /// Collects the digest mismatches from the server logs before the logs are deleted.
    fn collect_digest_mismatches(&mut self) {
        let [reference, ours] = self.clusters.digest_mismatches();
        self.reference_mismatches += reference.len();
        // The reference may be compared with itself.
        if ServerKind::under_test() == ServerKind::Oxkeeper {
            for line in &ours {
                print_line(format!("   Oxkeeper logged: {line}"));
            }
            self.mismatches.extend(ours);
        }
    }

    /// Stops the clusters and adds the digest mismatches in their logs to `summary`.
    fn finish(mut self, summary: &mut RunSummary) {
        self.collect_digest_mismatches();
        summary.mismatches.extend(self.mismatches);
        summary.reference_mismatches += self.reference_mismatches;
    }

    fn run_empty_script(&mut self) -> io::Result<Option<ClusterDifference>> {
        let pair = &mut self.clusters.pair;
        catch_panic(|| pair.run(&Script::default()))
    }

    fn restart_clusters(&mut self) {
        self.collect_digest_mismatches();
        match TestClusters::start(self.mode, self.reaper) {
            Ok(clusters) => self.clusters = clusters,
            Err(SkipReason(reason)) => panic!("failed to restart the servers: {reason}"),
        }
    }
}

/// Catches a panic caused by an unparsable response, so that only this script fails.
fn catch_panic<T>(run: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
    catch_unwind(AssertUnwindSafe(run)).unwrap_or_else(|panic| {
        let text = panic.downcast_ref::<String>().cloned();
        let text = text.or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_owned()));
        Err(io::Error::other(text.unwrap_or_default()))
    })
}
