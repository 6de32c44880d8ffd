//! Checks access to a server's files: as the caller, or as the server's user.
//!
//! Invariant: an obstacle for a user who is only assumed to be the server's is a warning.

use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use ox_command::target::ServerDirs;
use ox_config::{Config, FileStamps, Launch};
use ox_server::preflight::{check_data_dirs, check_files};
use ox_toolkit::apache_process::find_apache_process;
use ox_toolkit::oxkeeper_process::{OxkeeperProcess, is_draft_config};

use super::obstacle::Obstacle;
use crate::finding::Severity;

pub(super) const ROOT: u32 = 0;

/// Returns the first obstacle that this thread's user would meet in the files of `config`.
pub fn check_as_caller(config: &Config) -> Option<Obstacle> {
    let checked = check_files(config, &mut FileStamps::default());
    checked.err().map(Obstacle::from)
}

/// Repeats the preflight as the running server's user, or else as the owner of `dataDir`. `config` is
/// what the caller has loaded from `launch`. Only root can check for another user.
///
/// # Errors
/// Returns a description of what was not checked, if this process cannot act as that user.
pub fn check_as_server(launch: &Launch, config: &Config) -> Result<Vec<Obstacle>, String> {
    let path = config_file(launch);
    let pid = find_server_pid(launch);
    let is_draft = path.is_some_and(|path| is_draft_config(path, &config.data_dir));
    if pid.is_some() && config.data_dir.is_relative() && !config.data_dir.exists() {
        return Err(
            "file permissions were not checked, because dataDir is a relative path; run \
                    this check in the server's working directory"
                .to_owned(),
        );
    }
    // A pipe can be read only once.
    let can_reload = path.is_some();
    let mut launch = launch.clone();
    // The server never opens a draft, so its user needs no access to it, or to its directory.
    if is_draft {
        launch.preload_config_file();
    }
    let load = || {
        if can_reload {
            launch.repeat().load()
        } else {
            Ok(config.clone())
        }
    };
    as_server_user(pid, &config.data_dir, || match load() {
        Ok(mut config) => {
            if is_draft && let Some(ensemble) = &mut config.ensemble {
                ensemble.reconfig = None;
            }
            Vec::from_iter(check_as_caller(&config))
        }
        Err(errors) => Obstacle::from_config_errors(&errors),
    })
}

/// Returns the process of the Apache or Oxkeeper server that runs with the configuration file of `launch`.
pub(super) fn find_server_pid(launch: &Launch) -> Option<u32> {
    let path = config_file(launch)?;
    if let Some(apache) = find_apache_process(path) {
        return Some(apache.pid);
    }
    let oxkeeper = OxkeeperProcess::find(path).or_else(|| OxkeeperProcess::find_started_with(path));
    oxkeeper?.pid()
}

/// Returns the configuration file of `launch`, unless it has none, or reads a pipe.
pub(super) fn config_file(launch: &Launch) -> Option<&Path> {
    match &launch.sources.arguments[..] {
        [path] => Some(Path::new(path)).filter(|path| path.is_file()),
        _ => None,
    }
}

/// Like [`check_as_server`], for directories without a configuration.
pub(crate) fn check_dirs_as_owner(dirs: &ServerDirs) -> Result<Vec<Obstacle>, String> {
    as_server_user(None, &dirs.data_dir, || {
        let stamps = &mut FileStamps::default();
        let checked = check_data_dirs(&dirs.data_dir, &dirs.data_log_dir, true, stamps);
        Vec::from_iter(checked.err().map(Obstacle::from))
    })
}

fn as_server_user(
    pid: Option<u32>,
    data_dir: &Path,
    check: impl FnOnce() -> Vec<Obstacle>,
) -> Result<Vec<Obstacle>, String> {
    let platform = ox_platform::current();
    let owner = data_dir.metadata().ok().map(|dir| dir.uid());
    let identity = match pid {
        Some(pid) => Some(platform.access_files_as(pid)),
        None if owner.is_none_or(|owner| owner == platform.file_user()) => None,
        None => Some(platform.access_files_as_owner(data_dir)),
    };
    let _identity = identity.transpose().map_err(|error| {
        format!("file permissions were not checked as the server's user: {error}")
    })?;
    let (user, mut obstacles) = (platform.file_user(), check());
    for Obstacle { finding, .. } in &mut obstacles {
        if pid.is_none() {
            finding.severity = Severity::Warning;
            finding.what += &format!(
                " (assuming that the server runs as user {user}, who owns {})",
                data_dir.display()
            );
        } else {
            finding.what += &describe_server_user(user);
        }
    }
    Ok(obstacles)
}

/// Returns the suffix of an obstacle that the running server's user has met.
pub(super) fn describe_server_user(user: u32) -> String {
    if user == ROOT {
        String::new()
    } else {
        format!(" (checked as user {user}, who runs the server)")
    }
}
