//! `oxkeeper trial`: evaluates Oxkeeper against an existing installation, without changing it. Not
//! part of the stable API.

mod check;
mod members;
mod replay;
mod run;
mod scrape;
mod shadow;
mod stop;
mod transport;

use std::process::ExitCode;

#[derive(clap::Subcommand)]
pub enum TrialCommand {
    /// Check a member, shadow its ensemble, compare the data, and write one report
    ///
    /// Run it on a member's host, as the server's user. It changes nothing, and stores no copy of
    /// the data. The report contains no znode values or secrets, and is also written after Ctrl-C
    /// or a failed step. Exits with 0 if the verdict is ready, 3 if it is blocked or different, 4 if
    /// it is inconclusive, and 1 if the target is invalid or the report cannot be written.
    Run(run::RunArgs),
    /// Report whether Oxkeeper would start and serve with a server's settings and data
    ///
    /// Changes nothing. Run it as root or the server's user while Apache ZooKeeper is running, so that
    /// the JVM's flags, ports and logs are included. Prints the settings that keep those ports and logs.
    /// Exits with 0 if the server is ready, 3 if it is blocked, and 1 if
    /// the check could not finish.
    Check(check::CheckArgs),
    /// Follow a running ensemble as an observer, and verify each transaction's digest
    ///
    /// The ensemble needs no change. The shadow never votes and serves no clients. It costs the
    /// leader one snapshot transfer and a copy of each transaction, and disconnects if it falls
    /// behind. Runs until interrupted, and then prints a report. Exits with 0 if no digest
    /// differed, even if too few writes make the report inconclusive, 3 if one did, and 1 if it
    /// could not follow the ensemble.
    Shadow(shadow::ShadowArgs),
    /// Replay the writes in a server's transaction logs against an empty scratch server
    ///
    /// Seeds the scratch server from the oldest usable snapshot, and reports throughput and latency.
    /// Logs contain no reads. Exits with 0 if all writes succeeded, 3 if some failed, the logs are
    /// incomplete or the replay was interrupted, and 1 if the replay could not run.
    Replay(replay::ReplayArgs),
}

/// Runs a command, and returns its exit code.
pub fn run(command: TrialCommand) -> ExitCode {
    match command {
        TrialCommand::Run(arguments) => run::run(arguments),
        TrialCommand::Check(arguments) => check::run(arguments),
        TrialCommand::Shadow(arguments) => shadow::run(arguments),
        TrialCommand::Replay(arguments) => replay::run(arguments),
    }
}
