//! `oxkeeper rollback-check`: confirms that Apache ZooKeeper may be started on a server's data.
//!
//! Invariants: nothing is modified, and whatever cannot be checked counts as unsafe.

mod data;
mod layout;
mod old_versions;
mod permissions;
mod uri_identities;

use std::fmt::Display;
use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use std::time::{Duration, Instant};

use ox_command::layout::{LOCK_FILE_NAME, is_locked};
use ox_command::output::{self, ignore_broken_pipe};
use ox_command::text::escape_message;
use ox_toolkit::apache_process::find_apache_server;
use ox_toolkit::directory_in_use::{
    HIDDEN_SERVER_REMEDY, describe_hidden_server, running_server_pid,
};
use ox_txnlog::{DataDirs, DirError, DryRunDisk, IoContext, IoFailure};

use layout::Layout;

const EXIT_UNSAFE: u8 = 3;
const POLL_INTERVAL: Duration = Duration::from_millis(50);

#[derive(clap::Args)]
pub struct RollbackCheckArgs {
    /// The server's zoo.cfg. A relative dataDir is resolved against the current directory
    #[arg(value_name = "ZOO.CFG")]
    config: PathBuf,
    /// How long to wait for the server to exit
    #[arg(long, value_name = "SECONDS", default_value_t = 60)]
    timeout: u64,
    /// The release to return to, such as 3.4.14. Without it, files that only 3.4 or 3.5 cannot read
    /// cause a warning
    #[arg(long, value_name = "VERSION", value_parser = old_versions::parse_minor_version)]
    apache_version: Option<u32>,
}

/// A reason not to start Apache ZooKeeper.
struct Obstacle {
    reason: String,
    remedy: String,
}

impl Obstacle {
    fn new(reason: impl Display, remedy: impl Display) -> Self {
        Self {
            reason: reason.to_string(),
            remedy: remedy.to_string(),
        }
    }
}

impl From<IoFailure> for Obstacle {
    fn from(failure: IoFailure) -> Self {
        Self::new(
            failure,
            "run this command as root or as the server's user, and make the file readable",
        )
    }
}

pub fn run(arguments: &RollbackCheckArgs) -> ExitCode {
    let (text, code) = match check(arguments) {
        Ok(summary) => (format!("safe: {summary}"), ExitCode::SUCCESS),
        Err(Obstacle { reason, remedy }) => (
            format!("unsafe: {reason}\nremedy: {remedy}"),
            ExitCode::from(EXIT_UNSAFE),
        ),
    };
    output::run(|out| {
        ignore_broken_pipe(writeln!(out, "{}", escape_message(&text)))?;
        Ok(code)
    })
}

fn check(arguments: &RollbackCheckArgs) -> Result<String, Obstacle> {
    let layout = Layout::read(&arguments.config)?;
    let disk = Arc::new(DryRunDisk);
    let dirs = match DataDirs::open_on_disk(disk, &layout.data_dir, &layout.data_log_dir, false) {
        Ok(dirs) => dirs,
        Err(DirError::Missing(dir)) => return Err(layout.no_data_in(&dir)),
        Err(DirError::Io(failure)) => return Err(failure.into()),
        Err(error) => return Err(Obstacle::new(error, "see 'oxkeeper doctor explain DIR-1'")),
    };
    wait_for_exit(&dirs, Duration::from_secs(arguments.timeout))?;
    // A reconfiguration may have rewritten the file in the meantime.
    let layout = Layout::read(&arguments.config)?;
    permissions::check(&dirs)?;
    let store = data::check(&layout, &dirs)?;
    if let Some(warning) = uri_identities::describe_entries(&store.state.tree) {
        output::print_warnings(&[warning]);
    }
    let unreadable = old_versions::find_unreadable_data(&dirs, &store)?.into_iter();
    for (minor, obstacle) in unreadable.chain(old_versions::find_dynamic_config(&layout)) {
        match arguments.apache_version {
            Some(wanted) if wanted <= minor => return Err(obstacle),
            Some(_) => {}
            None => output::print_warnings(&[obstacle.reason]),
        }
    }
    // A supervisor may have restarted the server during the check.
    wait_for_exit(&dirs, Duration::ZERO)?;
    Ok(format!(
        "Apache ZooKeeper may be started on {} (zxid {}, {} znodes)",
        layout.data_dir.display(),
        store.state.tree.last_zxid(),
        store.state.tree.node_count()
    ))
}

fn wait_for_exit(dirs: &DataDirs, timeout: Duration) -> Result<(), Obstacle> {
    let started = Instant::now();
    for dir in dirs.distinct_dirs() {
        while let Some(obstacle) = find_running_server(dir)? {
            if timeout <= started.elapsed() {
                return Err(obstacle);
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }
    Ok(())
}

fn find_running_server(dir: &Path) -> Result<Option<Obstacle>, IoFailure> {
    Ok(match find_user_of(dir)? {
        Some(user) => Some(Obstacle::new(
            format!("{user} is still running on {}", dir.display()),
            "stop the server, or wait longer with --timeout",
        )),
        None => {
            describe_hidden_server(dir).map(|hidden| Obstacle::new(hidden, HIDDEN_SERVER_REMEDY))
        }
    })
}

/// Describes the process that is using the `version-2` directory `dir`, if there is one.
fn find_user_of(dir: &Path) -> Result<Option<String>, IoFailure> {
    let lock = dir.join(LOCK_FILE_NAME);
    if lock.exists() {
        // An unreadable file would count as unlocked.
        File::open(&lock).io_context("open", &lock)?;
    }
    if is_locked(dir) {
        return Ok(Some("Oxkeeper".to_owned()));
    }
    if let Some(pid) = dir.parent().and_then(find_apache_server) {
        return Ok(Some(format!("Apache ZooKeeper (process {pid})")));
    }
    // The volume may not support locks, or the lock file may have been deleted.
    Ok(running_server_pid(dir)?.map(|pid| format!("process {pid}")))
}
