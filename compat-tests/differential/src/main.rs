//! The `differential` command: runs a range of seeds, or replays one.

use std::process::ExitCode;

use clap::{Parser, ValueEnum};
use compat_tests::server::ServerKind;
use compat_tests::suite::{SkipReason, print_line};

use differential::clusters::{ClusterMode, uses_clickhouse_extensions};
use differential::normalize::NORMALIZATION_RULES;
use differential::runner::run_seeds;

/// Runs the same scripts on Apache ZooKeeper and on Oxkeeper.
#[derive(Debug, Parser)]
struct Arguments {
    /// Number of seeds.
    #[arg(long, default_value_t = 200)]
    seeds: u64,
    /// First seed.
    #[arg(long, default_value_t = 1)]
    first: u64,
    /// Run only this seed, and print its script.
    #[arg(long)]
    seed: Option<u64>,
    /// Run a standalone server, three servers, or both.
    #[arg(long, value_enum, default_value_t = ModeSelection::Both)]
    mode: ModeSelection,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum ModeSelection {
    Standalone,
    Ensemble,
    Both,
}

/// The minimum number of seeds for the opcode coverage check. In a run of this size, every opcode
/// that can succeed must succeed at least once.
const FULL_COVERAGE_SEEDS: u64 = 500;

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    let modes: &[ClusterMode] = match arguments.mode {
        ModeSelection::Standalone => &[ClusterMode::Standalone],
        ModeSelection::Ensemble => &[ClusterMode::Ensemble],
        ModeSelection::Both => &[ClusterMode::Standalone, ClusterMode::Ensemble],
    };
    let (first, count) = match arguments.seed {
        Some(seed) => (seed, 1),
        None => (arguments.first, arguments.seeds),
    };
    for (what, how) in NORMALIZATION_RULES {
        print_line(format!("   normalized before comparison: {what}: {how}"));
    }
    if uses_clickhouse_extensions(ServerKind::under_test()) {
        print_line("   Oxkeeper runs with clickhouse.extensions=true; zk_followers is ignored");
    }
    let (mut passed, mut failed, mut skipped) = (0, 0, 0);
    for mode in modes {
        match run_seeds(*mode, first..first + count, arguments.seed.is_some()) {
            Ok(summary) => {
                let took = summary.took.as_secs_f64();
                print_line(format!(
                    "{mode}: Oxkeeper's responses by opcode:\n{}",
                    summary.counts
                ));
                print_line(format!(
                    "{mode}: passed {} of {count} seeds, {} of {} reaper scripts, and {} of \
                     {} intentional differences in {took:.1} s",
                    summary.passed,
                    summary.reaper_scripts_passed,
                    summary.reaper_scripts,
                    summary.explained,
                    summary.explained + summary.table_mismatches.len(),
                ));
                print_line(format!("{mode}: exempted: {}", summary.exemptions));
                let missing = summary.counts.opcodes_without_success();
                if !missing.is_empty() {
                    print_line(format!("{mode}: never succeeded: {missing:?}"));
                    failed += usize::from(FULL_COVERAGE_SEEDS <= count);
                }
                let timed_out = summary.counts.timed_out_opcodes();
                if !timed_out.is_empty() {
                    print_line(format!("{mode}: timed out: {timed_out:?}"));
                    failed += 1;
                }
                if !summary.failed.is_empty() {
                    print_line(format!("{mode}: seeds that differ: {:?}", summary.failed));
                }
                passed += summary.passed + summary.reaper_scripts_passed + summary.explained;
                failed += summary.failed.len() + summary.table_mismatches.len();
                failed += usize::from(!summary.mismatches.is_empty());
                print_line(format!(
                    "{mode}: digest mismatches logged: {} by Oxkeeper, {} by Apache",
                    summary.mismatches.len(),
                    summary.reference_mismatches
                ));
            }
            Err(SkipReason(reason)) => {
                print_line(format!("{mode} ... skipped: {reason}"));
                skipped += 1;
            }
        }
    }
    if 0 < skipped {
        print_line("a skipped run counts as a failure");
    }
    print_line(format!(
        "{passed} passed, {failed} failed, {skipped} skipped"
    ));
    if failed + skipped == 0 {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}
