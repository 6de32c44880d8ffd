//! `ox-bench`: compares Oxkeeper with Apache ZooKeeper 3.9.5 and with the floor of the machine, alone
//! and as ensembles of three, and then measures large trees and the tools for files.
//!
//! All servers run with fsync on, on their own ports and on the same file system, one kind at a
//! time, in turns. The load generator shares the machine with the servers, so the measure is
//! operations per CPU second of the servers. The last line is `N passed, N failed, N skipped`.

mod cluster;
mod compare;
mod files;
mod floor;
mod instructions;
mod joining;
mod load;
mod machine;
mod million;
mod plot;
mod report;
mod sample;
mod server;
mod sessions;
mod template;
mod tenfold;
mod workload;

use std::io;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use clap::{Parser, Subcommand, ValueEnum};
use tokio::signal::unix::{SignalKind, signal};

use compare::Setup;
use floor::Calls;
use report::{Report, say};
use server::{Kind, Make};
use workload::Workload;

/// Compares Oxkeeper with Apache ZooKeeper and measures a million znodes.
#[derive(Debug, Parser)]
struct Arguments {
    /// The oxkeeper binary.
    #[arg(long, default_value = "target/release/oxkeeper")]
    server: PathBuf,
    /// Compare with other builds of oxkeeper instead of Apache: no workload may take over 3 % more CPU.
    #[arg(long, value_name = "SERVER")]
    baseline: Vec<PathBuf>,
    /// The folder with the jars of Apache ZooKeeper 3.9.5.
    #[arg(long, default_value = ".cache/jars-3.9.5")]
    jars: PathBuf,
    /// Folder for the servers' data; it must not be on a tmpfs.
    #[arg(long, default_value = "target/bench")]
    data: PathBuf,
    /// How often each server is measured.
    #[arg(long, default_value_t = 5)]
    rounds: usize,
    /// Seconds of each workload in each round.
    #[arg(long, default_value_t = 1)]
    seconds: u64,
    /// Seconds of each workload that a JVM gets before it is measured.
    #[arg(long, default_value_t = 4)]
    warm_up: u64,
    /// One short round, which shows that everything works, but not how fast.
    #[arg(long)]
    quick: bool,
    /// Run only these parts. Instructions are counted only if they are named here.
    #[arg(long, value_delimiter = ',')]
    only: Vec<Part>,
    /// Compare only these workloads.
    #[arg(long, value_delimiter = ',')]
    workload: Vec<Workload>,
    #[command(subcommand)]
    role: Option<Role>,
}

/// What this program is when the benchmark starts it.
#[derive(Debug, Subcommand)]
enum Role {
    /// A server of canned replies.
    #[command(hide = true)]
    Floor { calls: Calls, config: PathBuf },
}

/// The parts that can be run separately.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Part {
    /// One server of each kind.
    Standalone,
    /// Three servers of each kind.
    Ensemble,
    /// A million znodes.
    Million,
    /// The tools for files.
    Files,
    /// Ten million znodes.
    Tenfold,
    /// The instructions that a request takes.
    Instructions,
}

/// What is measured, and for how long.
#[derive(Clone, Debug)]
pub(crate) struct Plan {
    pub(crate) workloads: Vec<Workload>,
    pub(crate) rounds: usize,
    pub(crate) measure: Duration,
    pub(crate) warm_up: Duration,
}

/// Why the benchmark cannot go on.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("{what}")]
    Io {
        what: String,
        #[source]
        source: io::Error,
    },
    #[error("a request failed")]
    Client(#[from] ox_client::Error),
    #[error("{0}")]
    Other(String),
}

impl Error {
    pub(crate) fn io(what: impl Into<String>) -> impl FnOnce(io::Error) -> Self {
        let what = what.into();
        move |source| Self::Io { what, source }
    }
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    match run(&arguments) {
        Ok(report) => report.finish(),
        Err(error) => {
            let mut cause: Option<&dyn std::error::Error> = Some(&error);
            while let Some(error) = cause {
                say(format!("ox-bench: {error}"));
                cause = error.source();
            }
            ExitCode::FAILURE
        }
    }
}

fn run(arguments: &Arguments) -> Result<Report, Error> {
    if let Some(Role::Floor { calls, config }) = &arguments.role {
        floor::serve(*calls, config).map_err(Error::io("the floor"))?;
    }
    let seconds = Duration::from_secs;
    let workloads = match &arguments.workload[..] {
        [] => Workload::value_variants().to_vec(),
        named => named.to_vec(),
    };
    let parts: &[Part] = match &arguments.only[..] {
        [] if arguments.quick => &[Part::Standalone, Part::Ensemble],
        [] => &[
            Part::Standalone,
            Part::Ensemble,
            Part::Million,
            Part::Tenfold,
            Part::Files,
        ],
        named => named,
    };
    let plan = match arguments.quick {
        true => Plan {
            workloads,
            rounds: 1,
            measure: seconds(1) / 2,
            warm_up: seconds(1),
        },
        false => Plan {
            workloads,
            rounds: arguments.rounds.max(1),
            measure: seconds(arguments.seconds),
            warm_up: seconds(arguments.warm_up),
        },
    };
    let data = folder(&arguments.data)?;
    if parts != [Part::Instructions] {
        machine::describe(&data)?;
    }
    ox_net::raise_limit().map_err(Error::io("raising the limit of open files"))?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(Error::io("starting a runtime"))?;
    let mut report = Report::default();
    let oxkeeper = Kind::oxkeeper(&arguments.server)?;
    runtime.block_on(async {
        let (plan, data, report) = (&plan, &data, &mut report);
        let benchmarks = async {
            for part in parts {
                match part {
                    Part::Standalone => {
                        compare::run(Setup::Alone, plan, &kinds(arguments, report)?, data, report)
                            .await?
                    }
                    Part::Ensemble => {
                        compare::run(
                            Setup::Ensemble,
                            plan,
                            &kinds(arguments, report)?,
                            data,
                            report,
                        )
                        .await?
                    }
                    Part::Million => million::run(plan, &oxkeeper, data, report).await?,
                    Part::Tenfold => tenfold::run(&oxkeeper, data, report).await?,
                    Part::Instructions => instructions::run(&oxkeeper, data, report).await?,
                    Part::Files => {
                        let kinds = kinds(arguments, report)?;
                        let java = kinds.iter().find(|kind| kind.make == Make::Apache);
                        files::run(plan, &oxkeeper, java, data, report).await?;
                    }
                }
            }
            Ok(())
        };
        tokio::select! {
            ended = benchmarks => ended,
            error = interruption() => Err(error),
        }
    })?;
    Ok(report)
}

/// Our server, and those that it is compared with as far as this machine can run them.
fn kinds(arguments: &Arguments, report: &mut Report) -> Result<Vec<Kind>, Error> {
    let mut kinds = vec![Kind::oxkeeper(&arguments.server)?];
    for binary in &arguments.baseline {
        kinds.push(Kind::baseline(binary)?);
    }
    if kinds.len() > 1 {
        return Ok(kinds);
    }
    match Kind::apache(&arguments.jars) {
        Ok(apache) => kinds.push(apache),
        Err(why) => report.skip("the comparison with Apache", why),
    }
    for calls in Calls::value_variants() {
        match Kind::floor(*calls) {
            Ok(floor) => kinds.push(floor),
            Err(why) => report.skip(&format!("the floor by {calls:?}"), why),
        }
    }
    Ok(kinds)
}

/// Waits for SIGINT or SIGTERM. Both end the benchmark with an error, so that no servers and no
/// data remain.
async fn interruption() -> Error {
    let mut terminate = match signal(SignalKind::terminate()) {
        Ok(terminate) => terminate,
        Err(error) => return Error::io("listening for SIGTERM")(error),
    };
    tokio::select! {
        _ = tokio::signal::ctrl_c() => {}
        _ = terminate.recv() => {}
    }
    Error::Other("interrupted".into())
}

/// The folder for data, which is created if it is missing.
fn folder(path: &Path) -> Result<PathBuf, Error> {
    let what = || format!("the folder {}", path.display());
    std::fs::create_dir_all(path).map_err(Error::io(what()))?;
    path.canonicalize().map_err(Error::io(what()))
}
