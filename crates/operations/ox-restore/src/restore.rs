//! `oxkeeper restore`: restores an earlier state to a new data directory or into a running
//! ensemble.

mod point_in_time;
mod sessions;
mod subtree;

use std::io::Write;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use jiff::Timestamp;
use ox_command::access::ClientOptions;
use ox_command::chroot::prefixed_path;
use ox_command::memory_budget::{memory_budget, run_with_limit};
use ox_command::output::{self, BufferedStdout, ToolOutcome, print_warnings, write_json_line};
use ox_command::progress::ProgressIndicator;
use ox_command::text::{escape_message, format_count};
use ox_proto::{SessionId, Zxid, path};
use ox_toolkit::client_ids::parse_session_id;
use ox_toolkit::data_files::DataFiles;
use ox_toolkit::directory::DataDirListing;
use ox_toolkit::filter::ZxidRange;
use ox_toolkit::state::RebuiltState;
use ox_toolkit::time::{format_local_time, format_utc_time};
use ox_txnlog::{CallerError, shell_quote};
use serde_json::json;

use crate::apply::Destination;
use crate::archive::{BackupManifest, check_chain};
use crate::new_data_dir::RestoreTarget;
use crate::plan::{RestorePlan, iter_desired_znodes};
use crate::restore::point_in_time::{RestorePoint, parse_restore_point};
use crate::restore::sessions::{EndedSessions, end_sessions};
use crate::restore::subtree::retain_only_subtree;
use crate::streams::BackupInputs;
use crate::undo::{UndoGoals, UndoSelection};

const STOP_APPLICATIONS_WARNING: &str = "Stop every application before the servers start with this \
    data. Versions, epochs and ID counters go back, so a running application can delete its own files, \
    and a restarted one can lose data. Check what was lost with oxkeeper compare before you start \
    them; see \"Applications after a full restore\" in the manual.";

#[derive(clap::Args)]
#[command(group(clap::ArgGroup::new("target").required(true)))]
pub struct RestoreArgs {
    /// A server's dataDir or zoo.cfg, or a full backup and its incremental backups. Each backup can be a file, a
    /// pipe, or - for standard input. Sources are not modified, and the server may be running
    #[arg(value_name = "DATADIR|ZOO.CFG|BACKUP", required = true)]
    sources: Vec<PathBuf>,
    /// The restore point: the last zxid to include, such as 0x200000011, or a time, such as
    /// 2026-11-22T10:00 (local) or 2026-11-22T10:00Z (UTC). Required for a dataDir, except with --undo; defaults to the
    /// end of the backups
    #[arg(long, value_name = "ZXID|TIME", value_parser = parse_restore_point)]
    at: Option<RestorePoint>,
    /// With --into, invert the changes in this inclusive range of zxids, and keep the znodes that have
    /// been changed since. oxkeeper history prints the range. Separate several ranges with commas
    #[arg(long, value_name = "FIRST..LAST", value_delimiter = ',', conflicts_with_all = ["at", "to", "only_missing", "end_sessions"])]
    undo: Vec<ZxidRange>,
    /// With --undo, invert only the changes of these sessions, separated by commas
    #[arg(long, value_name = "ID", value_delimiter = ',', value_parser = parse_session_id, allow_negative_numbers = true, requires = "undo", conflicts_with_all = ["at", "to", "only_missing"])]
    session: Vec<SessionId>,
    /// Restore only this subtree
    #[arg(long, value_name = "ZNODE", value_parser = parse_znode_path)]
    path: Option<String>,
    /// Restore to a new directory, or to a stopped server's dataDir whose version-2 is missing or empty
    #[arg(long, value_name = "DIR", group = "target")]
    to: Option<PathBuf>,
    /// With --to, end all sessions and delete their ephemeral znodes, so that no client keeps an
    /// outdated lock or watch. Set it to false for a rehearsal, or on every member if no write is lost
    #[arg(long, value_name = "BOOL", action = clap::ArgAction::Set, num_args = 0..=1, require_equals = true, default_value_t = true, default_missing_value = "true", conflicts_with = "into")]
    end_sessions: bool,
    /// Restore into the running ensemble of this server. Prints the changes, and applies them only
    /// with --yes
    #[arg(long, value_name = "HOST:PORT|ZOO.CFG", group = "target")]
    into: Option<String>,
    /// With --into, only create missing znodes. Existing znodes keep their data and ACLs, and none is
    /// deleted
    #[arg(long, conflicts_with = "to")]
    only_missing: bool,
    /// Apply the changes printed by --into
    #[arg(long, requires = "into")]
    yes: bool,
    /// The dataLogDir, if zoo.cfg sets one
    #[arg(long, value_name = "DIR")]
    data_log_dir: Option<PathBuf>,
    /// Print one JSON object per line
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    client: ClientOptions,
}

/// Parses and validates a znode path.
pub(crate) fn parse_znode_path(text: &str) -> Result<String, String> {
    if path::is_valid(text) {
        Ok(text.to_owned())
    } else {
        Err("expected an absolute znode path without a trailing slash, such as /app/config".into())
    }
}

pub fn run(arguments: &RestoreArgs) -> ExitCode {
    output::run(|out| {
        let inputs = BackupInputs::receive(&arguments.sources)?;
        inputs
            .verify_streams()
            .map_err(|error| inputs.name_streams(&format!("{error}. Nothing was restored.")))?;
        let paths = inputs.paths.iter();
        let mismatches: Vec<_> = paths
            .filter_map(|path| describe_mismatch_of_backup(path))
            .map(|text| inputs.name_streams(&text))
            .collect();
        print_warnings(&mismatches);
        let code = run_restore(arguments, &inputs, out)
            .map_err(|error| inputs.name_streams_in_error(error))?;
        Ok(if code == ExitCode::SUCCESS && !mismatches.is_empty() {
            ToolOutcome::Bad.into()
        } else {
            code
        })
    })
}

/// Returns a warning if `path` is a backup that was taken despite a digest mismatch.
pub(crate) fn describe_mismatch_of_backup(path: &Path) -> Option<String> {
    BackupManifest::read(path)
        .ok()?
        .describe_source_mismatch(path)
}

fn run_restore(
    arguments: &RestoreArgs,
    inputs: &BackupInputs,
    out: &mut BufferedStdout,
) -> Result<ExitCode, CallerError> {
    let mut sources = Vec::new();
    let mut are_backups = true;
    for path in &inputs.paths {
        let files = DataFiles::resolve(path, arguments.data_log_dir.as_deref())?;
        are_backups &= files.data.is_file();
        sources.extend([files.data].into_iter().chain(files.logs));
    }
    let source = DataDirListing::open_all(sources.iter().map(PathBuf::as_path))?;
    let target = arguments.to.as_deref();
    let target = target
        .map(|dir| RestoreTarget::validate_dir(dir, &source))
        .transpose()?;
    let end = if are_backups {
        check_chain(inputs.paths.iter().map(PathBuf::as_path))?
    } else {
        Zxid::ZERO
    };
    if let Some(server) = arguments
        .into
        .as_deref()
        .filter(|_| !arguments.undo.is_empty())
    {
        return run_undo(arguments, server, inputs, &sources, out);
    }
    let progress = ProgressIndicator::show("reading");
    // A restore into a directory may be the only way back, so it can use all the memory.
    let limit = arguments.into.as_ref().and_then(|_| memory_budget());
    let at = arguments.at;
    if at.is_none() && !are_backups {
        return Err("--at is required to restore from a data directory".into());
    }
    let mut past = run_with_limit(limit, move || load_state(&source, at))?;
    drop(progress);
    let last = past.tree.last_zxid();
    if arguments.at.is_none() && last < end {
        return Err(format!(
            "the backups end at {end}, but are readable only up to {last}. Run oxkeeper \
             backup verify to find the corrupt backup, or restore the readable part with \
             --at {last}"
        )
        .into());
    }
    if let Err(differs) = past.verify_digests() {
        return Err(format!(
            "{differs}. Nothing was restored. {}",
            differs.recovery_advice()
        )
        .into());
    }
    for warning in &past.warnings {
        eprintln!("warning: {}", escape_message(&inputs.name_streams(warning)));
    }
    let resolve = |server| Destination::resolve(server, &arguments.client);
    let destination = arguments.into.as_deref().map(resolve).transpose()?;
    let chroot = destination
        .as_ref()
        .map_or(path::ROOT_PATH, |server| &server.chroot);
    let top = &prefixed_path(chroot, arguments.path.as_deref().unwrap_or(path::ROOT_PATH));
    retain_only_subtree(&mut past.tree, top)?;
    let ended = (target.is_some() && arguments.end_sessions).then(|| end_sessions(&mut past));
    let written = target.map(|target| {
        let _progress = ProgressIndicator::show("writing");
        target.write(&past)
    });
    let file = written.transpose()?.map(|file| file.path);
    print_state(&past, last, ended, file.as_deref(), arguments.json, out)?;
    if let Some(destination) = &destination {
        let wanted = iter_desired_znodes(&past.tree, top).map(Ok);
        let plan = if arguments.only_missing {
            RestorePlan::for_missing_znodes(top)
        } else {
            RestorePlan::new(top)
        };
        return crate::reconcile::reconcile_subtree(
            wanted,
            plan,
            destination,
            arguments.yes,
            arguments.json,
            out,
        );
    }
    Ok(ExitCode::SUCCESS)
}

/// Rebuilds the state at the restore point, or else the latest one.
fn load_state(
    source: &DataDirListing,
    at: Option<RestorePoint>,
) -> Result<RebuiltState, CallerError> {
    let Some(at) = at else {
        return Ok(RebuiltState::load_latest(source)?);
    };
    let zxid = at.resolve_to_zxid(source, Timestamp::now().as_millisecond())?;
    let loaded = RebuiltState::load(source, zxid);
    let is_exact = loaded
        .as_ref()
        .is_ok_and(|past| past.tree.last_zxid() == zxid);
    if let RestorePoint::ZxidOrTimestamp { time, .. } = at
        && !is_exact
    {
        return Err(format!(
            "--at {number}: the number is ambiguous. If it is a Unix \
             timestamp, use --at {}; if it is a zxid, use --at {zxid}",
            format_utc_time(time),
            number = zxid.0,
        )
        .into());
    }
    Ok(loaded?)
}

fn run_undo(
    arguments: &RestoreArgs,
    server: &str,
    inputs: &BackupInputs,
    sources: &[PathBuf],
    out: &mut BufferedStdout,
) -> Result<ExitCode, CallerError> {
    let destination = Destination::resolve(server, &arguments.client)?;
    let subtree = arguments.path.as_deref().unwrap_or(path::ROOT_PATH);
    let mut selection = UndoSelection {
        ranges: arguments.undo.clone(),
        sessions: arguments.session.clone(),
        subtree: prefixed_path(&destination.chroot, subtree),
    };
    selection.sessions.sort_unstable();
    crate::remote_tree::reject_reserved_path(&selection.subtree)?;
    // The logs are listed after this, so that those of a serving member reach it.
    let committed = crate::undo::live::fetch_last_zxid(&destination)?;
    let memory_limit = memory_budget();
    let read_goals = || {
        let _progress = ProgressIndicator::show("reading");
        let source = DataDirListing::open_all(sources.iter().map(PathBuf::as_path))?;
        let selection = selection.clone();
        run_with_limit(memory_limit, move || UndoGoals::read(&source, &selection))
    };
    let mut goals = read_goals()?;
    if goals.ends_before(committed) {
        drop(goals);
        std::thread::sleep(crate::undo::live::LAGGING_MEMBER_DELAY);
        goals = read_goals()?;
    }
    for warning in &goals.warnings {
        eprintln!("warning: {}", escape_message(&inputs.name_streams(warning)));
    }
    crate::undo::live::undo_changes(
        &goals,
        committed,
        memory_limit,
        &destination,
        arguments.yes,
        arguments.json,
        out,
    )
}

/// Describes the state that was restored at `zxid`, and the snapshot `file` if one was written.
fn print_state(
    state: &RebuiltState,
    zxid: Zxid,
    ended: Option<EndedSessions>,
    file: Option<&Path>,
    json: bool,
    out: &mut BufferedStdout,
) -> std::io::Result<()> {
    let znodes = state.tree.node_count();
    if json {
        let mut result = json!({
            "zxid": zxid.to_string(),
            "time": state.last_txn_time_ms().map(format_utc_time),
            "znodes": znodes,
            "file": file.map(Path::to_string_lossy),
        });
        if let Some(ended) = ended {
            result["endedSessions"] = ended.sessions.into();
            result["deletedEphemerals"] = ended.ephemerals.into();
        }
        return write_json_line(out, &result);
    }
    write!(out, "State at transaction {zxid}")?;
    if let Some(time) = state.last_txn_time_ms() {
        write!(out, ", committed {}", format_local_time(time))?;
    }
    writeln!(out, ": {}.", format_count(znodes, "znode"))?;
    let Some(file) = file else {
        return Ok(());
    };
    if let Some(ended) = ended {
        writeln!(
            out,
            "Ended {} and deleted {}, which advances the zxid to {}.",
            format_count(ended.sessions, "session"),
            format_count(ended.ephemerals, "ephemeral znode"),
            state.tree.last_zxid()
        )?;
    }
    writeln!(out, "Restored to {}.", file.display())?;
    if let Some(data_dir) = file.ancestors().nth(2)
        && file.metadata()?.uid() == 0
    {
        writeln!(
            out,
            "Only root can read the data. If the server runs as another user, run: chown -R USER {}",
            shell_quote(data_dir)
        )?;
    }
    writeln!(out, "{STOP_APPLICATIONS_WARNING}")?;
    if zxid.epoch() > 0 {
        writeln!(
            out,
            "Stop all ensemble members and restore this state on each before starting any of them."
        )?;
    }
    writeln!(
        out,
        "If zoo.cfg sets dataLogDir, move its version-2 away: Oxkeeper refuses to start with the \
         old logs, and Apache ZooKeeper would replay them."
    )
}
