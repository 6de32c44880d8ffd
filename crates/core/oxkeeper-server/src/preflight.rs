//! Checks that a start could use its directories and files.
//!
//! A preflight is `Launch::load`, which reads the configuration, `myid`, the key stores, the JAAS file
//! and the keytabs, followed by [`find_port_clash`] and [`check_files`].
//!
//! Invariants: nothing is changed, locked or bound. The checks apply to the
//! user as whom the calling thread accesses files. A file that a start can do without, or can replace
//! with a copy, is no obstacle.

mod ports;
mod running_state;

use std::fs::File;
use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::Arc;

use ox_config::{Config, FileStamps};
use ox_proto::{DataState, Zxid};
use ox_store::DataDirInspection;
use ox_txnlog::{
    DataDirs, DirError, DryRunDisk, IoContext as _, IoFailure, LOCK_FILE_NAME, RepairRequest,
    RepairRequestStatus, detect_missing_log, list_log_files, list_snapshot_files, logs_cover_range,
    parse_log_name, parse_snapshot_name, read_durable_log_position,
};
use rustix::fs::{Access, AtFlags, CWD, access, accessat};
use rustix::io::Errno;

use crate::dry_run::dry_run_startup;
use crate::error::ServeError;

pub use ports::{find_port_clash, list_ports};
pub use running_state::{DataDirectory, RunningState};

/// Checks the directories and files that a start opens after it has loaded `config`. Adds those on which
/// the result depends to `stamps`.
///
/// # Errors
/// Returns the first obstacle, as the error that a start would report.
pub fn check_files(config: &Config, stamps: &mut FileStamps) -> Result<(), ServeError> {
    let autocreate = config.tree.create_directories;
    check_data_dirs(&config.data_dir, &config.data_log_dir, autocreate, stamps)?;
    if let Some(audit) = &config.audit {
        let path = audit.directory.join(&config.extensions.audit_log_file);
        stamps.record(&audit.directory);
        stamps.record(&path);
        check_writable(&path).map_err(|source| ServeError::AuditLog { path, source })?;
    }
    let ensemble = config.ensemble.as_ref();
    let reconfig = ensemble.and_then(|ensemble| ensemble.reconfig.as_ref());
    // The start writes `zoo.cfg.bak`.
    if let Some(reconfig) = reconfig.filter(|reconfig| reconfig.in_static_file) {
        let path = reconfig.files.path.clone();
        let dir = path.with_file_name(".");
        stamps.record(&dir);
        check_writable(&dir).map_err(|source| ServeError::Backup { path, source })?;
    }
    Ok(())
}

/// Like [`check_files`], for only `dataDir` and `dataLogDir`.
///
/// # Errors
/// Returns the first obstacle.
pub fn check_data_dirs(
    data_dir: &Path,
    data_log_dir: &Path,
    autocreate: bool,
    stamps: &mut FileStamps,
) -> Result<(), ServeError> {
    for dir in [data_dir, data_log_dir] {
        stamps.record(dir);
        stamps.record(&dir.join("version-2"));
    }
    let dirs = DataDirs::open_on_disk(Arc::new(DryRunDisk), data_dir, data_log_dir, autocreate)?;
    check_access(&dirs, stamps).map_err(DirError::from)?;
    // This reads the metadata, the epochs and the sync markers.
    DataDirInspection::inspect(&dirs)?;
    Ok(())
}

/// Returns whether a start with `config` would replace unusable data with that of its peers.
pub fn is_repair_requested(config: &Config) -> bool {
    let request = RepairRequest::in_data_dir(&config.data_dir).status();
    let has_request = matches!(request, RepairRequestStatus::Valid);
    config.ensemble.is_some() && (config.repair_from_peers || has_request)
}

/// Returns whether the names and lengths of the files suggest that [`load_data`] would fail.
///
/// # Errors
/// Returns the error that would prevent the start.
pub fn may_have_lost_files(config: &Config) -> Result<bool, ServeError> {
    let dirs = open_without_writing(config)?;
    let snapshots = list_snapshot_files(&dirs).map_err(DirError::from)?;
    let missing_log = detect_missing_log(&dirs).map_err(DirError::from)?;
    let durable = read_durable_log_position(dirs.disk(), &dirs.log);
    let is_shortened = durable.ok().flatten().is_some_and(|durable| {
        let length = dirs.disk().length(&dirs.log.join(&durable.log));
        length.is_ok_and(|length| length < durable.offset)
    });
    // A member without its newest log starts, and recovers from the others.
    let needs_missing_log = missing_log.is_some() && config.ensemble.is_none();
    Ok(snapshots.is_empty() || is_shortened || needs_missing_log)
}

/// The state in which a server would begin.
pub struct LoadedData {
    pub state: DataState,
    /// Whether it would run standalone on the data of an ensemble member.
    pub is_former_member: bool,
}

/// Loads the data as a start would.
///
/// # Errors
/// Returns the error that would prevent the start.
pub fn load_data(config: &Config) -> Result<LoadedData, ServeError> {
    let dirs = open_without_writing(config)?;
    let metadata = dry_run_startup(config, &dirs)?.data.metadata;
    Ok(LoadedData {
        state: metadata.state,
        is_former_member: config.ensemble.is_none()
            && ox_store::last_replicated_zxid(&dirs, &metadata).is_some(),
    })
}

fn open_without_writing(config: &Config) -> Result<DataDirs, DirError> {
    let (data, logs) = (&config.data_dir, &config.data_log_dir);
    DataDirs::open_on_disk(Arc::new(DryRunDisk), data, logs, true)
}

fn check_access(dirs: &DataDirs, stamps: &mut FileStamps) -> Result<(), IoFailure> {
    for dir in dirs.distinct_dirs() {
        check_writable(dir).io_context("write to", dir)?;
        for name in dirs.disk().list(dir).io_context("list", dir)? {
            if parse_log_name(&name).is_none() && parse_snapshot_name(&name).is_none() {
                stamps.record(&dir.join(name));
            }
        }
        let lock = dir.join(LOCK_FILE_NAME);
        check_writable(&lock).or_else(|_| check_readable(&lock, stamps))?;
    }
    let snapshot = find_readable_snapshot(dirs, stamps)?;
    let logs = list_log_files(dirs.disk(), &dirs.log).io_context("list", &dirs.log)?;
    let earlier = logs.partition_point(|&(_, first)| first <= snapshot);
    let replayed = &logs[earlier.saturating_sub(1)..];
    replayed
        .iter()
        .try_for_each(|(path, _)| check_readable(path, stamps))
}

/// Returns the zxid after which a start replays the logs. It falls back to an older snapshot only if the
/// logs hold everything that a newer one has.
fn find_readable_snapshot(dirs: &DataDirs, stamps: &mut FileStamps) -> Result<Zxid, IoFailure> {
    let snapshots = list_snapshot_files(dirs)?;
    let Some((newest, older)) = snapshots.split_first() else {
        return Ok(Zxid::ZERO);
    };
    let Err(failure) = check_readable(&newest.path, stamps) else {
        return Ok(newest.zxid);
    };
    let mut older = older.iter();
    match older.find(|file| check_readable(&file.path, stamps).is_ok()) {
        Some(file) if logs_cover_range(dirs, file.zxid, newest.zxid)? => Ok(file.zxid),
        _ => Err(failure),
    }
}

fn check_readable(path: &Path, stamps: &mut FileStamps) -> Result<(), IoFailure> {
    stamps.record(path);
    match File::open(path) {
        // A running server may have purged the file.
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        opened => opened.map(drop).io_context("read", path),
    }
}

/// Checks that `path` could be written, or created together with its parents.
///
/// # Errors
/// Returns the error that writing it would cause.
pub fn check_writable(path: &Path) -> io::Result<()> {
    let is_missing = |path: &Path| {
        let found = path.symlink_metadata();
        found.is_err_and(|error| error.kind() == ErrorKind::NotFound)
    };
    let existing = path.ancestors().find(|path| !is_missing(path));
    let existing = existing.unwrap_or(Path::new("."));
    let needed = if existing.metadata()?.is_dir() {
        Access::WRITE_OK | Access::EXEC_OK
    } else {
        Access::WRITE_OK
    };
    match accessat(CWD, existing, needed, AtFlags::EACCESS) {
        // The seccomp filters of old container runtimes reject `faccessat2`.
        Err(Errno::PERM) => Ok(access(existing, needed)?),
        checked => Ok(checked?),
    }
}
