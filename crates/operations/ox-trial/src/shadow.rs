//! `oxkeeper trial shadow`: follows a running ensemble, and verifies and stores its transactions.

mod report;

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use ox_command::access::{ClientOptions, ServerTarget, TargetKind, locate_servers};
use ox_command::chroot::ignore_chroot;
use ox_command::four_letter_word::{query_srvr, select_server};
use ox_command::membership::read_membership;
use ox_command::memory_budget::run_within_memory_budget;
use ox_command::output::{self, ignore_broken_pipe};
use ox_command::progress::ProgressIndicator;
use ox_command::server_config::load_server_config;
use ox_command::session::background_runtime;
use ox_config::{Config, ConnectionPurpose};
use ox_observer::{Shadow, VotingMembers, prepare_shadow_dir};
use ox_toolkit::state::RebuiltState;
use ox_txnlog::CallerError;
use tokio_util::sync::CancellationToken;

use super::stop::stop_on_signal;

pub(super) use report::Report;

#[derive(clap::Args)]
pub struct ShadowArgs {
    /// A member's client address, or its zoo.cfg, which is required for quorum TLS and SASL
    #[arg(value_name = "HOST:PORT|ZOO.CFG")]
    target: String,
    /// An empty or new directory for the shadow's copy of the data
    #[arg(long, value_name = "DIR")]
    data_dir: PathBuf,
    /// Print the report as one JSON object
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    client: ClientOptions,
}

pub(super) fn run(arguments: ShadowArgs) -> ExitCode {
    if let Some(code) = ox_command::init_supervisor::supervise_if_init() {
        return code;
    }
    output::run(|out| {
        let json = arguments.json;
        let (report, ended) = run_within_memory_budget(move || shadow(&arguments))?;
        if report.stats.has_synchronized() {
            ignore_broken_pipe(report.print(json, ended.is_err(), out))?;
        }
        ended?;
        match (report.stats.has_synchronized(), report.stats.mismatches) {
            (false, _) => Err("stopped before the first synchronization had finished".into()),
            (true, 0) => Ok(ExitCode::SUCCESS),
            (true, _) => Ok(ExitCode::from(3)),
        }
    })
}

/// Returns the report, and the error that ended the trial, if any.
fn shadow(arguments: &ShadowArgs) -> Result<(Report, Result<(), CallerError>), CallerError> {
    let (name, options) = (&arguments.target, &arguments.client);
    let config = (TargetKind::of(name) == TargetKind::Config)
        .then(|| load_server_config(name.as_ref(), options))
        .transpose()?;
    prepare_shadow_dir(&arguments.data_dir, config.as_deref())?;
    let voters = find_voters(name, config.as_deref(), options)?;
    let server_version = query_version(name, options);
    background_runtime()?.block_on(async {
        let (mut report, ended) =
            follow(voters, Some(&arguments.data_dir), stop_on_signal()?).await;
        report.server_version = server_version;
        Ok((report, ended.map(drop)))
    })
}

/// Follows the ensemble until `stop`, and stores its data in `dir`, if given. Also returns the
/// final state, if the shadow was synchronized.
pub(super) async fn follow(
    voters: VotingMembers,
    dir: Option<&Path>,
    stop: CancellationToken,
) -> (Report, Result<Option<RebuiltState>, CallerError>) {
    let progress = ProgressIndicator::show("connecting");
    let (stats, ended) = Shadow::new(voters, dir, stop, &progress).run().await;
    let report = Report {
        stats,
        finished: jiff::Timestamp::now(),
        server_version: None,
    };
    (report, ended)
}

pub(super) fn query_version(target: &str, options: &ClientOptions) -> Option<String> {
    let (servers, sources) = locate_servers(target, options).ok()?;
    let tls = options
        .load(&sources, ConnectionPurpose::FourLetterWord)
        .ok()?
        .tls;
    let server = select_server(&servers, tls.as_ref()).ok()?;
    query_srvr(&server, tls.as_ref()).ok()?.version
}

fn find_voters(
    name: &str,
    config: Option<&Config>,
    options: &ClientOptions,
) -> Result<VotingMembers, CallerError> {
    let standalone = || {
        format!(
            "{name} is a standalone server, which cannot have observers; use 'oxkeeper trial \
             replay' instead"
        )
    };
    if let Some(config) = config {
        let ensemble = config.ensemble.as_ref().ok_or_else(standalone)?;
        return VotingMembers::from_config(config, &ensemble.members);
    }
    let mut target = ServerTarget::resolve(name, options)?;
    ignore_chroot(&mut target);
    let server = select_server(&target.servers, target.words.tls.as_ref())?;
    let membership = read_membership(&server, &target)?.ok_or_else(standalone)?;
    VotingMembers::from_server(&membership, &server)
}
