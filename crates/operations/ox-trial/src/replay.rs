//! `oxkeeper trial replay`: sends the writes in a transaction log to a scratch server.
//!
//! Invariants: nothing is written to a server that has, or ever had, a znode outside `/zookeeper`.
//! Transactions that the source logs after the start are not replayed, so the replay always ends.

mod adjustments;
mod pipeline;
mod report;
mod requests;
mod server;
mod source;

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use ox_client::Client;
use ox_command::access::{ClientOptions, ServerTarget};
use ox_command::memory_budget::run_within_memory_budget;
use ox_command::output::{self, ignore_broken_pipe};
use ox_command::progress::ProgressIndicator;
use ox_command::session::with_session;
use ox_command::text::escape_for_display;
use ox_proto::{Endpoint, Zxid, path};
use ox_toolkit::data_files::DataFiles;
use ox_toolkit::directory::DataDirListing;
use ox_toolkit::records::{LogContinuity, RecordCursor, RecordEntry};
use ox_toolkit::state::RebuiltState;
use ox_txnlog::CallerError;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::stop::stop_on_signal;
use pipeline::Pipeline;
use report::Report;
use requests::Request;
use server::Usage;
use source::{LogEnd, Plan, load_seed, time_between};

#[derive(clap::Args)]
pub struct ReplayArgs {
    /// The zoo.cfg, dataDir or backup with the logs to replay
    source: PathBuf,
    /// The scratch server, which must be empty
    #[arg(long, value_name = "HOST:PORT|ZOO.CFG")]
    into: String,
    /// The dataLogDir, if the source is a dataDir and zoo.cfg sets one
    #[arg(long, value_name = "DIR")]
    data_log_dir: Option<PathBuf>,
    /// Send the writes as fast as possible, instead of at their original times
    #[arg(long)]
    max_speed: bool,
    /// The scratch server's Prometheus port, from which to read its CPU time and memory
    #[arg(long, value_name = "HOST:PORT", value_parser = parse_endpoint)]
    metrics: Option<Endpoint>,
    /// Print the report as one JSON object
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    client: ClientOptions,
}

fn parse_endpoint(text: &str) -> Result<Endpoint, &'static str> {
    let endpoint = Endpoint::parse(text).filter(|_| !text.contains('/'));
    endpoint.ok_or("expected HOST:PORT, such as scratch:7000")
}

pub(super) fn run(arguments: ReplayArgs) -> ExitCode {
    output::run(|out| {
        let json = arguments.json;
        let report = run_within_memory_budget(move || replay(&arguments))?;
        ignore_broken_pipe(report.print(json, out))?;
        Ok(ExitCode::from(if report.is_clean() { 0 } else { 3 }))
    })
}

fn replay(arguments: &ReplayArgs) -> Result<Report, CallerError> {
    let files = DataFiles::resolve(&arguments.source, arguments.data_log_dir.as_deref())?;
    let directory = files.list()?;
    directory.require_logs()?;
    let progress = ProgressIndicator::show("reading the logs");
    let end = LogEnd::find(&directory)?;
    drop(progress);
    let mut target = ServerTarget::resolve(&arguments.into, &arguments.client)?;
    if target.digests.is_empty() {
        // Restricted znodes need an owner.
        let credential = format!("replay:{:x}", rand::random::<u128>());
        target.digests.push(credential.into());
    }
    with_session(&target, async |client| {
        let progress = ProgressIndicator::show("loading the snapshot");
        let mut state = load_seed(&directory)?;
        let plan = Plan::read(&directory, &state, &end)?;
        output::print_warnings(&state.warnings);
        require_unused(client, &arguments.into).await?;
        // A wrong port must be reported while the scratch server is still empty.
        let metrics = arguments.metrics.as_ref();
        Usage::read(metrics).await?;
        progress.print_line(&plan.describe(arguments.max_speed));
        progress.set_message("seeding the server".into());
        let mut report = Report::new(state.tree.last_zxid());
        (report.before_seed, report.remaining) = (plan.before_seed, plan.after_seed);
        report.server_version = server::read_version(client, &target);
        report.seeded = seed(client, &state).await?;
        report.adjustments.count_seed(&state.tree);
        let initial_usage = Usage::read(metrics).await;
        let run = Replay {
            pipeline: Pipeline::new(client),
            end: end.zxid,
            is_verified: false,
            max_speed: arguments.max_speed,
            progress,
            stop: stop_on_signal()?,
        };
        run.send_log(&directory, &mut state, &mut report).await?;
        report.missing.extend(end.missing);
        match (initial_usage, Usage::read(metrics).await) {
            (Ok(initial), Ok(usage)) => report.usage = usage.since(initial),
            (Err(why), _) | (_, Err(why)) => output::print_warnings(&[why]),
        }
        Ok(report)
    })
}

async fn require_unused(client: &Client, name: &str) -> Result<(), CallerError> {
    let root = client.children(path::ROOT_PATH, false).await;
    let root = root.map_err(|error| format!("cannot check that {name} is empty: {error}"))?;
    // The cversion of a new root is -1, because `/zookeeper` exists without having been created.
    let stat = &root.stat;
    let is_modified = stat.cversion > 0 || stat.pzxid > 0 || stat.version > 0 || stat.aversion > 0;
    let mut paths = root
        .children
        .iter()
        .map(|it| path::join_child(path::ROOT_PATH, it));
    match paths.find(|path| path != path::ZOOKEEPER_PATH) {
        None if is_modified => Err(format!(
            "{name} is empty, but has been written to before, so it may be the source or in use. \
             Nothing was written; replay only into a scratch server with a new data directory"
        )
        .into()),
        None => Ok(()),
        Some(path) => Err(format!(
            "{name} already has data, such as {}. Nothing was written; replay only into an empty \
             scratch server",
            escape_for_display(&path)
        )
        .into()),
    }
}

/// Creates the znodes of `state`, and returns their number.
async fn seed(client: &Client, state: &RebuiltState) -> Result<usize, CallerError> {
    let mut count = 0;
    for request in requests::seed_requests(&state.tree) {
        if let Some(failure) = request.send(client).await? {
            return Err(format!("cannot seed the server: {failure}").into());
        }
        count += request.created_znodes();
    }
    Ok(count)
}

struct Replay<'a> {
    pipeline: Pipeline<'a>,
    /// The last transaction in the logs when the command started.
    end: Option<Zxid>,
    /// Whether the tree matched the last digest in the log.
    is_verified: bool,
    max_speed: bool,
    progress: ProgressIndicator,
    stop: CancellationToken,
}

impl Replay<'_> {
    /// Sends the transactions that follow `state`, up to `end` or the first gap.
    async fn send_log(
        mut self,
        directory: &DataDirListing,
        state: &mut RebuiltState,
        report: &mut Report,
    ) -> Result<(), CallerError> {
        let mut records = RecordCursor::starting_after(directory, Some(state.tree.last_zxid()));
        let (mut first, mut shown) = (None, None);
        while let Some(entry) = records.next_entry()? {
            if Some(entry.record.header.zxid) > self.end {
                break;
            }
            if let LogContinuity::Missing(why) = entry.before {
                report.gap = Some(why);
                break;
            }
            let header = entry.record.header;
            let requests = Request::from_record(&entry.record, &state.tree);
            report.missing.extend(self.apply_entry(&entry, state));
            if requests.is_empty() {
                report.record_txn(&entry.record.txn, 0);
                continue;
            }
            let (started, first_ms) = *first.get_or_insert((Instant::now(), header.time));
            let offset = time_between(first_ms, header.time);
            let due = started.checked_add(offset).filter(|_| !self.max_speed);
            if shown.replace(started.elapsed().as_secs()) != Some(started.elapsed().as_secs()) {
                let (zxid, remaining) = (header.zxid, report.remaining);
                self.progress
                    .set_message(format!("replaying zxid {zxid}, {remaining} left"));
            }
            let waiting = self.pipeline.wait_for_turn(due, report);
            let Some(waited) = self.stop.run_until_cancelled(waiting).await else {
                report.is_interrupted = true;
                break;
            };
            waited?;
            if let Some(due) = due {
                report.max_delay = report.max_delay.max(Some(due.elapsed()));
            }
            report.logged_duration = report.logged_duration.max(offset);
            report.last_zxid = header.zxid;
            report.record_txn(&entry.record.txn, requests.len());
            for request in requests {
                self.pipeline.wait_for_turn(None, report).await?;
                self.pipeline.send(request, report).await?;
            }
        }
        self.pipeline.drain(report).await?;
        report.duration = first.map_or(Duration::ZERO, |(started, _)| started.elapsed());
        Ok(())
    }

    /// Applies a record to `state`. If the previous epoch's last records may be missing, which zxids
    /// cannot show, returns the evidence.
    fn apply_entry(&mut self, entry: &RecordEntry, state: &mut RebuiltState) -> Option<String> {
        let (last, next) = (state.tree.last_zxid(), entry.record.header.zxid);
        let matches_digest = state.apply_and_verify_record(&entry.record);
        let was_verified = self.is_verified;
        self.is_verified = matches_digest.unwrap_or(was_verified);
        match (&entry.before, matches_digest) {
            (LogContinuity::PossiblyMissing(why), None | Some(false)) => Some(why.clone()),
            (_, Some(false)) if was_verified && next.epoch() > last.epoch() => Some(format!(
                "records between {last} and {next} may be missing (digest mismatch)"
            )),
            _ => None,
        }
    }
}
