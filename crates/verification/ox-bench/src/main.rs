//! `ox-bench`: compares Oxkeeper with Apache ZooKeeper and with other builds. It also measures
//! memory, large trees and the offline tools.
//!
//! All servers run with fsync enabled, on separate ports and the same file system, and are measured
//! in interleaved rounds. The load generator shares the machine with the servers, so the main
//! metric is operations per server CPU second. Results are Markdown tables, and the last output
//! line is `N passed, N failed, N skipped`.

mod clickhouse;
mod cluster;
mod compare;
mod connection;
mod contender;
mod curator;
mod delay;
mod drivers;
mod files;
mod frames;
mod handoffs;
mod idle;
mod idle_cpu;
mod instructions;
mod interrupt;
mod java_client;
mod java_program;
mod large_tree;
mod load;
mod machine;
mod perf;
mod plot;
mod pool;
mod readers;
mod report;
mod results;
mod runner;
mod sample;
mod sections;
mod seed;
mod serial;
mod server;
mod sessions;
mod stalls;
mod template;
mod ten_million_znodes;
mod tls;
mod usage;
mod volumes;
mod workload;

use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use clap::{Parser, Subcommand, ValueEnum};

use report::{BenchmarkReport, print_line};
use runner::{Benchmark, Runner};
use server::{ApacheTuning, ServerImplementation, ServerSpec};
use workload::Workload;

/// Benchmark Oxkeeper against Apache ZooKeeper and with large trees.
#[derive(Debug, Parser)]
struct Arguments {
    /// Path to the oxkeeper binary.
    #[arg(long, default_value = "target/release/oxkeeper")]
    server: PathBuf,
    /// Compare with other oxkeeper builds; fails if a workload consistently uses over 3 % more CPU.
    #[arg(long, value_name = "SERVER")]
    baseline: Vec<PathBuf>,
    /// Compare with these servers [default: all, or none with --baseline; `apache` with --quick].
    #[arg(long, value_delimiter = ',')]
    against: Vec<Reference>,
    /// Directory with the Apache ZooKeeper jars.
    #[arg(long, default_value = ".cache/jars-3.10.0")]
    jars: PathBuf,
    /// Directory with the Curator jars and their dependencies.
    #[arg(long, default_value = ".cache/clients/curator-5.9.0")]
    curator_jars: PathBuf,
    /// Directory for server data; must not be on a tmpfs.
    #[arg(long, default_value = "target/bench")]
    data: PathBuf,
    /// Number of measurement rounds per server [default: 1 with --quick, 5 with Apache, otherwise 3].
    #[arg(long)]
    rounds: Option<usize>,
    /// Duration of each workload per round, in seconds.
    #[arg(long, default_value = "0.7", value_parser = parse_seconds)]
    seconds: Duration,
    /// Maximum JVM warm-up per workload, in seconds. A new JVM first gets four times as long, or
    /// eight in an ensemble.
    #[arg(long, default_value = "5", value_parser = parse_seconds)]
    warm_up: Duration,
    /// Run short rounds with less data, as a smoke test.
    #[arg(long)]
    quick: bool,
    /// Run only these benchmarks. `large`, `scale`, `tenfold`, `files`, `serial`, `volumes` and
    /// `caches` run only if listed here.
    #[arg(long, value_delimiter = ',')]
    only: Vec<Benchmark>,
    /// Run only these workloads, with full rounds on all servers.
    #[arg(long, value_delimiter = ',')]
    workload: Vec<Workload>,
    /// Run only the rows with these numbers of connections.
    #[arg(long, value_delimiter = ',')]
    connections: Vec<usize>,
    #[command(subcommand)]
    role: Option<HelperCommand>,
}

/// Internal subcommands that start helper processes.
#[derive(Debug, Subcommand)]
enum HelperCommand {
    /// Run the ClickHouse mix on one session of a running server, for `make compat-flow`.
    #[command(hide = true)]
    ClickhouseDriver {
        outstanding: usize,
        address: SocketAddr,
    },
    /// Run writers on running servers, for `make bench-network`.
    #[command(hide = true)]
    WritersDriver {
        clients: usize,
        #[arg(value_delimiter = ',', required = true)]
        addresses: Vec<SocketAddr>,
    },
}

/// The servers that can be selected with `--against`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Reference {
    /// Apache ZooKeeper with its default configuration.
    Apache,
    /// Apache ZooKeeper with its default and two tuned configurations.
    Tuned,
    /// Like `tuned`, without the Netty configuration.
    Inline,
}

/// What to measure, for how long and where.
#[derive(Clone, Debug)]
pub(crate) struct BenchmarkPlan {
    /// The selected workloads, or none to run all.
    pub(crate) workloads: Vec<Workload>,
    /// The selected numbers of connections, or none to run all.
    pub(crate) connections: Vec<usize>,
    pub(crate) rounds: usize,
    pub(crate) measure: Duration,
    pub(crate) warm_up: Duration,
    pub(crate) is_quick: bool,
    pub(crate) data_dir: PathBuf,
    pub(crate) zookeeper_jars: PathBuf,
    pub(crate) curator_jars: PathBuf,
}

impl BenchmarkPlan {
    /// Returns `count`, or a fraction of it with `--quick`.
    pub(crate) fn scale_down(&self, count: u64) -> u64 {
        if self.is_quick { count / 20 } else { count }
    }
}

/// An error that aborts a benchmark.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("{what}")]
    Io {
        what: String,
        #[source]
        source: io::Error,
    },
    #[error("{row}")]
    Row {
        row: String,
        #[source]
        source: Box<Self>,
    },
    #[error("{0}")]
    Other(String),
}

impl Error {
    pub(crate) fn io(context: impl Into<String>) -> impl FnOnce(io::Error) -> Self {
        move |source| Self::Io {
            what: context.into(),
            source,
        }
    }
}

fn parse_seconds(text: &str) -> Result<Duration, String> {
    const MAX_SECONDS: f64 = 86_400.0;
    match text.parse() {
        Ok(seconds @ 0.0..=MAX_SECONDS) => Ok(Duration::from_secs_f64(seconds)),
        _ => Err(format!("expected a number from 0 to {MAX_SECONDS}")),
    }
}

fn main() -> ExitCode {
    match run(Arguments::parse()) {
        Ok(report) => report.print_summary(),
        Err(error) => {
            print_line(format!("ox-bench: {}", ox_txnlog::error_chain(&error)));
            ExitCode::FAILURE
        }
    }
}

fn run(arguments: Arguments) -> Result<BenchmarkReport, Error> {
    ox_net::raise_open_file_limit().map_err(Error::io("raising the open file limit"))?;
    if let Some(HelperCommand::ClickhouseDriver {
        outstanding,
        address,
    }) = arguments.role
    {
        drivers::run_clickhouse(address, outstanding)?;
        return Ok(BenchmarkReport::default());
    }
    if let Some(HelperCommand::WritersDriver { clients, addresses }) = &arguments.role {
        drivers::run_writers(addresses.clone(), *clients)?;
        return Ok(BenchmarkReport::default());
    }
    interrupt::install_handler().map_err(Error::io("installing the signal handlers"))?;
    let benchmarks = match &arguments.only[..] {
        [] if arguments.quick => Benchmark::QUICK,
        [] => Benchmark::DEFAULT,
        named => named,
    };
    let data_dir = prepare_data_dir(&arguments.data)?;
    let mut report = BenchmarkReport::default();
    let mut specs = vec![ServerSpec::for_oxkeeper(&arguments.server)?];
    for (number, binary) in (1..).zip(&arguments.baseline) {
        let mut spec = ServerSpec::for_oxkeeper(binary)?;
        spec.name = match arguments.baseline.len() {
            1 => "baseline".to_owned(),
            _ => format!("baseline {number}"),
        };
        specs.push(spec);
    }
    if benchmarks != [Benchmark::Instructions] {
        machine::print_machine_info(&data_dir)?;
        specs.extend(available_references(&arguments, &mut report));
        for spec in &specs {
            print_line(format!(
                "server       {}: {}",
                spec.name,
                spec.command_line()
            ));
        }
    }
    let has_apache = specs
        .iter()
        .any(|spec| spec.implementation == ServerImplementation::Apache);
    let default_rounds = if arguments.quick {
        1
    } else if has_apache {
        5
    } else {
        3
    };
    let mut plan = BenchmarkPlan {
        workloads: arguments.workload,
        connections: arguments.connections,
        rounds: arguments.rounds.unwrap_or(default_rounds).max(1),
        measure: arguments.seconds.max(Duration::from_millis(10)),
        warm_up: arguments.warm_up,
        is_quick: arguments.quick,
        data_dir,
        zookeeper_jars: arguments.jars,
        curator_jars: arguments.curator_jars,
    };
    if plan.is_quick {
        plan.measure = plan.measure.min(Duration::from_millis(300));
        plan.warm_up = plan.warm_up.min(Duration::from_millis(500));
    }
    Runner::new(plan, specs, report).run(benchmarks)
}

/// Returns the selected comparison servers that are available on this machine.
fn available_references(arguments: &Arguments, report: &mut BenchmarkReport) -> Vec<ServerSpec> {
    let is_selected = |reference| match &arguments.against[..] {
        [] if arguments.quick && matches!(reference, Reference::Tuned | Reference::Inline) => false,
        [] => arguments.baseline.is_empty(),
        named => named.contains(&reference),
    };
    let mut specs = Vec::new();
    let tunings: &[_] = if is_selected(Reference::Tuned) {
        &[ApacheTuning::Netty, ApacheTuning::Inline]
    } else if is_selected(Reference::Inline) {
        &[ApacheTuning::Inline]
    } else {
        &[]
    };
    if is_selected(Reference::Apache) || !tunings.is_empty() {
        match ServerSpec::for_apache_zookeeper(&arguments.jars) {
            Ok(apache) => {
                specs.push(apache.clone());
                specs.extend(tunings.iter().map(|&tuning| apache.with_tuning(tuning)));
            }
            Err(reason) => report.record_skipped("the comparison with Apache", reason),
        }
    }
    specs
}

/// Creates the data directory if needed and returns its canonical path.
fn prepare_data_dir(path: &Path) -> Result<PathBuf, Error> {
    let what = || format!("creating the directory {}", path.display());
    std::fs::create_dir_all(path).map_err(Error::io(what()))?;
    path.canonicalize().map_err(Error::io(what()))
}
