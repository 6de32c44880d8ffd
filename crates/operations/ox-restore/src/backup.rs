//! `oxkeeper backup`: creates and verifies backups.

mod memory;
mod observer;
mod server;

use std::io::{self, Write};
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use jiff::Timestamp;
use ox_command::access::{ClientOptions, ServerTarget, TargetKind};
use ox_command::chroot::ignore_chroot;
use ox_command::init_supervisor::supervise_if_init;
use ox_command::layout::LOCK_FILE_NAME;
use ox_command::output::{
    self, BufferedStdout, ToolOutcome, ignore_broken_pipe, print_warnings, write_json_line,
};
use ox_command::progress::ProgressIndicator;
use ox_command::server_config::load_server_config;
use ox_command::text::{escape_message, format_count};
use ox_config::Config;
use ox_observer::NoLeaderError;
use ox_toolkit::apache_process::find_apache_server;
use ox_toolkit::directory::DataDirListing;
use ox_toolkit::missing_logs::describe_missing_logs;
use ox_toolkit::state::{RebuiltState, RestoreError};
use ox_txnlog::{CallerError, shell_quote};
use serde_json::json;

use crate::archive::{
    BackupArchiveWriter, BackupChainVerifier, BackupDestination, BackupError, BackupManifest,
    BackupOutcome, BackupSeries, BackupSource, OnWarnings, RetentionEvent, SeriesError, SpoolFile,
    verify_checksums,
};
use crate::streams::{BackupInputs, BackupOutput, is_standard_stream};
use memory::RunningServer;
use server::SourceEnsemble;

#[derive(clap::Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
pub struct BackupArgs {
    #[command(subcommand)]
    command: Option<BackupCommand>,
    /// What to back up: the client address of any ensemble member, a member's zoo.cfg (required for
    /// quorum TLS or SASL), or a dataDir. Write a directory named verify as ./verify
    #[arg(value_name = "HOST:PORT|ZOO.CFG|DATADIR", required = true)]
    source: Option<PathBuf>,
    /// The backup file to create, a plain tar archive, or - for standard output
    #[arg(value_name = "FILE", required = true)]
    file: Option<PathBuf>,
    /// Make an incremental backup of the transactions since this earlier backup, or - to read that
    /// backup from standard input
    #[arg(long, value_name = "BACKUP")]
    since: Option<PathBuf>,
    /// Add the time to the file name, verify the backup, and then keep only the newest COUNT backups
    /// made with that name. Exits with 1 if old backups cannot be deleted
    #[arg(long, value_name = "COUNT", conflicts_with = "since")]
    keep: Option<NonZeroUsize>,
    /// The dataLogDir, if zoo.cfg sets one
    #[arg(long, value_name = "DIR")]
    data_log_dir: Option<PathBuf>,
    /// Allow an Apache ZooKeeper leader's snapshot to take this long, such as 30m, if that is more than
    /// two minutes plus one second per MiB. That leader queues all writes on its heap meanwhile
    #[arg(long, value_name = "TIME", value_parser = ox_command::duration::parse_duration)]
    snapshot_timeout: Option<Duration>,
    /// Print the result as one JSON object, to standard error if FILE is -
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    client: ClientOptions,
}

#[derive(clap::Subcommand)]
enum BackupCommand {
    /// Verify backups and list the states that they can restore
    ///
    /// Exits with 3 if a backup is corrupt, or was taken despite a digest mismatch.
    Verify {
        /// A full backup and any incremental backups that follow it. Each can be a file, a pipe, or - for
        /// standard input
        #[arg(value_name = "FILE", required = true)]
        files: Vec<PathBuf>,
        /// Print the result as one JSON object
        #[arg(long)]
        json: bool,
    },
}

pub fn run(arguments: &BackupArgs) -> ExitCode {
    if let Some(code) = supervise_if_init() {
        return code;
    }
    output::run(
        |out| match (&arguments.command, &arguments.source, &arguments.file) {
            (Some(BackupCommand::Verify { files, json }), ..) => {
                let inputs = BackupInputs::receive(files)?;
                verify_backups(&inputs, *json, out)
                    .map_err(|error| inputs.name_streams_in_error(error))
            }
            (None, Some(source), Some(file)) => {
                let request = BackupRequest {
                    arguments,
                    source,
                    file,
                    now_ms: Timestamp::now().as_millisecond(),
                };
                match (is_standard_stream(file), arguments.keep) {
                    (false, None) => request.write_to_file(out),
                    (false, Some(keep)) => request.add_to_series(keep, out),
                    (true, None) => request.write_to_stdout(),
                    (true, Some(_)) => Err("--keep requires a file name instead of -".into()),
                }
            }
            (None, ..) => unreachable!("clap requires a source and a file"),
        },
    )
}

/// A backup to take.
struct BackupRequest<'a> {
    arguments: &'a BackupArgs,
    source: &'a Path,
    /// The destination as specified on the command line.
    file: &'a Path,
    /// The start time, in milliseconds since the Unix epoch.
    now_ms: i64,
}

/// What a backup was read from.
enum Origin {
    Files,
    /// The memory of a standalone server, with the cause of its files alarm.
    MemoryDuringAlarm(String),
    /// The memory of a standalone server that has raised no alarm, with the damage in its files.
    MemoryAfterDamage(String),
    Leader(String),
}

impl Origin {
    fn describe(&self) -> Option<String> {
        match self {
            Self::Files => None,
            Self::MemoryDuringAlarm(fault) => Some(format!(
                "Read from the server's memory, because it has raised its files alarm: {fault}."
            )),
            Self::MemoryAfterDamage(_) => {
                Some("Read from the server's memory, because its files are damaged.".to_owned())
            }
            Self::Leader(leader) => Some(format!("Read from the leader, {leader}.")),
        }
    }

    /// Returns a warning about damage that no alarm reports, although the backup is not affected.
    fn describe_damage(&self) -> Option<String> {
        let Self::MemoryAfterDamage(damage) = self else {
            return None;
        };
        Some(format!(
            "the server's files are damaged: {damage}. Do not stop the server, because it may not \
             start again; 'oxkeeper doctor check zoo.cfg' shows how to replace its files"
        ))
    }
}

impl BackupRequest<'_> {
    fn write_to_file(&self, out: &mut BufferedStdout) -> Result<ToolOutcome, CallerError> {
        let (mut outcome, origin) = self.take(BackupDestination::File(self.file))?;
        let lines = describe_backup(&outcome, &origin, self.file);
        self.print_result(self.file, &outcome.manifest, &lines, out)?;
        outcome.warnings.extend(origin.describe_damage());
        Ok(report_warnings(&outcome.warnings))
    }

    /// Writes nothing until the backup is complete and known to be intact, because the
    /// reader of a pipe does not see the exit code.
    fn write_to_stdout(&self) -> Result<ToolOutcome, CallerError> {
        let (output, spool) = (BackupOutput::open()?, SpoolFile::create()?);
        let (outcome, origin) = self.take(BackupDestination::Spool(&spool))?;
        if report_warnings(&outcome.warnings) == ToolOutcome::Bad {
            eprintln!(
                "Nothing was written. To keep a backup despite the warnings, write it to a file."
            );
            return Ok(ToolOutcome::Bad);
        }
        output.send(&spool)?;
        let lines = describe_backup(&outcome, &origin, Path::new("The backup"));
        self.print_result(self.file, &outcome.manifest, &lines, &mut io::stderr())?;
        Ok(report_warnings(origin.describe_damage().as_slice()))
    }

    fn add_to_series(
        &self,
        keep: NonZeroUsize,
        out: &mut BufferedStdout,
    ) -> Result<ToolOutcome, CallerError> {
        let series = BackupSeries::new(self.file)?;
        let (outcome, origin) = self.take(BackupDestination::File(
            &series.unverified_path(self.now_ms),
        ))?;
        let progress = ProgressIndicator::show("verifying");
        let added = series.add(outcome);
        drop(progress);
        let newest = match added {
            Err(error @ SeriesError::Unverified(_)) => {
                eprintln!("{}", escape_message(&error.to_string()));
                return Ok(ToolOutcome::Bad);
            }
            added => added?,
        };
        let (path, manifest) = (newest.backup.path.display(), &newest.backup.manifest);
        let mut lines = vec![format!("{path} is verified and contains {manifest}.")];
        lines.extend(origin.describe());
        if let Some(damage) = origin.describe_damage() {
            lines.push("No backups were deleted.".to_owned());
            self.print_result(&newest.backup.path, manifest, &lines, out)?;
            return Ok(report_warnings(&[damage]));
        }
        let (file, manifest) = (newest.backup.path.clone(), manifest.clone());
        let mut warnings = Vec::new();
        let deleted = newest.delete_expired(keep, &mut |event| match event {
            RetentionEvent::Deleted(path) => lines.push(format!("Deleted {}.", path.display())),
            RetentionEvent::KeptAsBase { path, incremental } => lines.push(format!(
                "Kept {}, because {} continues from it.",
                path.display(),
                incremental.display()
            )),
            RetentionEvent::KeptAsAhead(path) => warnings.push(format!(
                "kept {}, because its zxid is later than the new backup's; delete it if the source was reset \
                 or restored on purpose",
                path.display()
            )),
            RetentionEvent::Corrupt(error) => {
                warnings.push(format!("{error}; it does not count for --keep"));
            }
        });
        self.print_result(&file, &manifest, &lines, out)?;
        // These warnings are about older backups, so they do not affect the exit code.
        report_warnings(&warnings);
        deleted?;
        Ok(ToolOutcome::Good)
    }

    fn print_result(
        &self,
        file: &Path,
        manifest: &BackupManifest,
        lines: &[String],
        out: &mut impl Write,
    ) -> io::Result<()> {
        if !self.arguments.json {
            return print_lines(lines, out);
        }
        let result = json!({"file": file.to_string_lossy(), "manifest": manifest, "notes": lines});
        ignore_broken_pipe(write_json_line(out, &result))
    }

    fn take(
        &self,
        destination: BackupDestination<'_>,
    ) -> Result<(BackupOutcome, Origin), CallerError> {
        let base_path = self.arguments.since.as_ref();
        let since = base_path.map(read_base_manifest).transpose()?;
        let (mut outcome, origin) = self.take_from_source(destination, since.as_ref())?;
        // An incremental backup is only as good as the one that it continues.
        if outcome.manifest.base_zxid().is_some()
            && let Some((base, path)) = since.zip(base_path)
        {
            outcome.warnings.extend(base.describe_source_mismatch(path));
        }
        Ok((outcome, origin))
    }

    fn take_from_source(
        &self,
        destination: BackupDestination<'_>,
        since: Option<&BackupManifest>,
    ) -> Result<(BackupOutcome, Origin), CallerError> {
        let Self {
            arguments,
            source,
            file,
            now_ms,
        } = *self;
        let progress = ProgressIndicator::show("backing up");
        let of_files = |data_dir: &Path, configured_log_dir: Option<&Path>, on_warnings| {
            if arguments.data_log_dir.is_none() {
                require_current_logs(data_dir, configured_log_dir)?;
            }
            let data_log_dir = arguments.data_log_dir.as_deref().or(configured_log_dir);
            let source = BackupSource {
                data_dir: data_dir.to_path_buf(),
                data_log_dir: data_log_dir.map(Path::to_path_buf),
            };
            source.write_backup(destination, since, now_ms, on_warnings)
        };
        let of_ensemble = |mut ensemble: SourceEnsemble| {
            ensemble.voters.snapshot_timeout = arguments.snapshot_timeout.unwrap_or_default();
            let (outcome, leader) =
                server::back_up_ensemble(ensemble, destination, since, now_ms, &progress)?;
            Ok((outcome, Origin::Leader(leader.to_string())))
        };
        match source.to_str() {
            Some(server) if TargetKind::of(server) == TargetKind::Servers => {
                // Validate the destination before connecting.
                BackupArchiveWriter::create(destination, now_ms)?;
                let mut target = ServerTarget::resolve(server, &arguments.client)?;
                ignore_chroot(&mut target);
                of_ensemble(SourceEnsemble::from_server(server, &target, file)?)
            }
            _ if source.is_file() => {
                let config = load_server_config(source, &arguments.client);
                if let Ok(config) = &config
                    && let Some(ensemble) = SourceEnsemble::from_config(source, config)?
                {
                    return of_ensemble(ensemble)
                        .map_err(|error| suggest_directory(error, config, file));
                }
                let server = RunningServer::find(source, &arguments.client);
                if let Some(server) = &server
                    && let Some(fault) = &server.files_alarm
                {
                    return self.take_during_alarm(server, fault, destination);
                }
                let config = config?;
                let of_files = |on_warnings| {
                    of_files(&config.data_dir, Some(&config.data_log_dir), on_warnings)
                };
                // A directory that the caller names says nothing about the server's own files.
                match server.filter(|_| arguments.data_log_dir.is_none()) {
                    Some(server) => self.take_from_files_or_memory(&server, of_files, destination),
                    None => Ok((of_files(OnWarnings::WriteBackup)?, Origin::Files)),
                }
            }
            _ => Ok((
                of_files(source, None, OnWarnings::WriteBackup)?,
                Origin::Files,
            )),
        }
    }

    fn take_during_alarm(
        &self,
        server: &RunningServer,
        fault: &str,
        destination: BackupDestination<'_>,
    ) -> Result<(BackupOutcome, Origin), CallerError> {
        let backup = BackupArchiveWriter::create(destination, self.now_ms)?;
        let state = server.read_state().map_err(|error| {
            format!(
                "the server has raised its files alarm ({fault}), and its memory cannot be read: \
                 {error}. Do not stop it; 'oxkeeper cluster status {}' shows how to save its tree",
                shell_quote(self.source)
            )
        })?;
        let outcome = self.write_memory_state(backup, state)?;
        Ok((outcome, Origin::MemoryDuringAlarm(fault.to_owned())))
    }

    /// Backs up the files of a running server, or its memory if they are damaged.
    fn take_from_files_or_memory(
        &self,
        server: &RunningServer,
        of_files: impl Fn(OnWarnings) -> Result<BackupOutcome, BackupError>,
        destination: BackupDestination<'_>,
    ) -> Result<(BackupOutcome, Origin), CallerError> {
        let failure = match of_files(OnWarnings::Fail) {
            Ok(outcome) => return Ok((outcome, Origin::Files)),
            Err(failure) => failure,
        };
        let Some(damage) = failure.describe_damage() else {
            return Err(failure.into());
        };
        let mut state = match server.read_state() {
            Ok(state) => state,
            Err(error) => {
                // A backup with warnings is better than none.
                let unread = format!("the server's memory cannot be read: {error}");
                let mut outcome = of_files(OnWarnings::WriteBackup)
                    .map_err(|failure| format!("{failure}. Do not stop the server; {unread}"))?;
                outcome.warnings.push(unread);
                return Ok((outcome, Origin::Files));
            }
        };
        // The server may have loaded the wrong data, unless it has another tree at the same zxid.
        if let BackupError::Suspect {
            mismatch: Some((mismatch, tip)),
            ..
        } = failure
            && (state.tree.last_zxid() != tip.zxid || state.tree.digest() == tip.digest)
        {
            state.record_mismatch(mismatch);
        }
        let backup = BackupArchiveWriter::create(destination, self.now_ms)?;
        let outcome = self.write_memory_state(backup, state)?;
        Ok((outcome, Origin::MemoryAfterDamage(damage)))
    }

    fn write_memory_state(
        &self,
        backup: BackupArchiveWriter,
        state: RebuiltState,
    ) -> Result<BackupOutcome, CallerError> {
        let source = self.source.display().to_string();
        let epoch = state.tree.last_zxid().epoch();
        let since = self.arguments.since.as_ref();
        Ok(BackupOutcome {
            manifest: backup.write_full_backup(&state, source, epoch)?,
            instead: since.map(|_| "the server's logs may lack transactions".to_owned()),
            warnings: state.warnings,
        })
    }
}

/// Appends the command that backs up the member's own files, if `error` is the lack of a leader.
fn suggest_directory(error: CallerError, config: &Config, file: &Path) -> CallerError {
    if !error.is::<NoLeaderError>() {
        return error;
    }
    let mut arguments = format!("{} {}", shell_quote(&config.data_dir), shell_quote(file));
    if config.data_log_dir != config.data_dir {
        arguments += &format!(" --data-log-dir {}", shell_quote(&config.data_log_dir));
    }
    format!(
        "{error}. To back up this member's own files, which may lack the latest writes, run: \
         oxkeeper backup {arguments}"
    )
    .into()
}

/// Fails if a backup of these directories might lack the latest transactions.
fn require_current_logs(data_dir: &Path, log_dir: Option<&Path>) -> Result<(), BackupError> {
    let directory = DataDirListing::open(data_dir, log_dir)?;
    if log_dir.is_none() {
        directory.require_latest_state()?;
    }
    // Oxkeeper records its newest log next to the snapshots, and the backup checks that record.
    let is_from_oxkeeper = |dir: &PathBuf| dir.join(LOCK_FILE_NAME).exists();
    if directory.version_dirs.first().is_some_and(is_from_oxkeeper)
        && find_apache_server(data_dir).is_none()
    {
        return Ok(());
    }
    let log_dir = log_dir.unwrap_or(data_dir);
    match describe_missing_logs(&directory, log_dir).map_err(RestoreError::Io)? {
        None => Ok(()),
        Some(why) => Err(BackupError::Suspect {
            why: format!(
                "{why}, so the backup could lack recent changes. Check dataLogDir, and that its volume \
             is mounted. If there are no other logs, add --data-log-dir {}",
                shell_quote(log_dir)
            ),
            mismatch: None,
        }),
    }
}

/// Reads the manifest of the backup that an incremental one continues from.
fn read_base_manifest(base: &PathBuf) -> Result<BackupManifest, CallerError> {
    let inputs = BackupInputs::receive(std::slice::from_ref(base))?;
    let manifest = inputs
        .verify_streams()
        .and_then(|()| BackupManifest::read(&inputs.paths[0]));
    manifest.map_err(|error| inputs.name_streams_in_error(error.into()))
}

fn describe_backup(outcome: &BackupOutcome, origin: &Origin, name: &Path) -> Vec<String> {
    let instead = outcome.instead.iter();
    instead
        .map(|why| format!("This is a full backup, because {why}."))
        .chain([format!("{} contains {}.", name.display(), outcome.manifest)])
        .chain(origin.describe())
        .collect()
}

/// Prints lines for people. A closed pipe is ignored, so that it cannot hide the exit code.
fn print_lines(lines: &[String], out: &mut impl Write) -> io::Result<()> {
    let printed = lines
        .iter()
        .try_for_each(|line| writeln!(out, "{}", escape_message(line)));
    ignore_broken_pipe(printed.and_then(|()| out.flush()))
}

fn report_warnings(warnings: &[String]) -> ToolOutcome {
    print_warnings(warnings);
    if warnings.is_empty() {
        ToolOutcome::Good
    } else {
        ToolOutcome::Bad
    }
}

fn verify_backups(
    inputs: &BackupInputs,
    json: bool,
    out: &mut BufferedStdout,
) -> Result<ToolOutcome, CallerError> {
    let progress = ProgressIndicator::show("reading");
    let (mut lines, mut wrong, mut warnings) = (Vec::new(), Vec::new(), Vec::new());
    let intact = verify_checksums(&inputs.paths, &mut |error| wrong.push(error.to_string()));
    let mut chain = BackupChainVerifier::default();
    for backup in &intact {
        let path = backup.path.display();
        let found = chain.replay_backup(backup)?;
        if found.is_empty() {
            lines.push(inputs.name_streams(&format!("{path} contains {}.", backup.manifest)));
            let znodes = chain
                .znode_count()
                .map(|count| format_count(count, "znode"));
            lines.extend(znodes.map(|znodes| format!("Its tree has {znodes}.")));
        }
        let mismatch = backup.manifest.describe_source_mismatch(&backup.path);
        warnings.extend(mismatch.map(|text| inputs.name_streams(&text)));
        wrong.extend(found.iter().map(|text| format!("{path}: {text}")));
    }
    lines.extend(chain.spans.iter().map(ToString::to_string));
    drop(progress);
    let is_intact = wrong.is_empty() && warnings.is_empty();
    if json {
        let problems: Vec<_> = wrong.iter().map(|text| inputs.name_streams(text)).collect();
        let result = json!({
            "intact": is_intact,
            "made": intact.iter().map(|backup| &backup.manifest.made).max(),
            "notes": lines,
            "problems": problems,
            "warnings": warnings,
            "znodes": chain.znode_count(),
        });
        ignore_broken_pipe(write_json_line(out, &result))?;
    } else {
        print_lines(&lines, out)?;
    }
    print_warnings(&warnings);
    for text in &wrong {
        eprintln!("{}", escape_message(&inputs.name_streams(text)));
    }
    Ok(if is_intact {
        ToolOutcome::Good
    } else {
        ToolOutcome::Bad
    })
}
