//! Checks free disk space and inodes, and whether old files are purged.

use std::fs;
use std::path::Path;
use std::time::{Duration, SystemTime};

use ox_command::target::ServerDirs;
use ox_config::Config;
use ox_toolkit::snapshot::list_snapshot_files;
use ox_txnlog::{DataDirs, IoContext, IoFailure};
use rustix::fs::statvfs;

use super::purge_estimate::describe_purge;
use super::snapshots::ReplayBase;
use crate::finding::Finding;
use crate::history::LogHistory;
use crate::id::Id;
use crate::report::DiagnosticReport;

/// The number of surplus snapshots above which automatic purging is assumed not to run.
const SNAPSHOT_COUNT_THRESHOLD: usize = 30;

const DAY_MS: i64 = 24 * 60 * 60 * 1000;

pub(super) fn check_disk_space(
    server_dirs: &ServerDirs,
    config: Option<&Config>,
    dirs: &DataDirs,
    base: &ReplayBase,
    history: &LogHistory,
    report: &mut DiagnosticReport,
) -> Result<(), IoFailure> {
    let snapshot = base.newest.as_ref().map(|file| file_size(&file.path));
    let (_, snapshots) = list_snapshot_files(&dirs.snap).unwrap_or_default();
    let autopurge = config
        .map(|config| &config.snapshots)
        .and_then(|settings| Some((settings.purge_interval?, settings.retain)));
    let is_purged = match autopurge {
        Some((interval, retain)) => {
            let times: Vec<SystemTime> = snapshots
                .iter()
                .filter_map(|file| file.path.metadata().ok()?.modified().ok())
                .collect();
            is_autopurge_working(&times, interval, retain)
        }
        None => snapshots.len() <= SNAPSHOT_COUNT_THRESHOLD,
    };
    if !is_purged {
        let what = format!(
            "{} has {} snapshots. {}",
            dirs.snap.display(),
            snapshots.len(),
            describe_purge(server_dirs, None, None)
        );
        report
            .findings
            .push(Finding::new_warning(Id::Purge1, what).with_path(&dirs.snap));
    }
    for dir in dirs.distinct_dirs() {
        let volume = statvfs(dir).map_err(std::io::Error::from);
        let volume = volume.io_context("get file system statistics for", dir)?;
        let free = volume.f_bavail.saturating_mul(volume.f_frsize);
        /// The disk space to allow for small metadata files, epoch files and the start of a new
        /// transaction log, in bytes.
        const HEADROOM_BYTES: u64 = 1 << 20;
        let needed = HEADROOM_BYTES + snapshot.filter(|_| dir == dirs.snap).unwrap_or(0);
        let shown = dir.display();
        let finding = if free < needed {
            Some(Finding::new_problem(
                Id::Disk1,
                format!(
                    "the volume of {shown} has {} MiB free, but the next file needs {} MiB",
                    free >> 20,
                    needed.div_ceil(1 << 20)
                ),
            ))
        // Some file systems do not report inodes.
        } else if volume.f_files > 0 && volume.f_favail < 100 {
            Some(Finding::new_problem(
                Id::Disk1,
                format!("the volume of {shown} has {} inodes left", volume.f_favail),
            ))
        } else {
            let days = days_until_full(dir, free, history).filter(|days| !is_purged && *days < 7);
            days.map(|days| {
                Finding::new_warning(
                    Id::Disk1,
                    format!(
                        "at the current growth rate, the volume of {shown} will be full in \
                     {days} days"
                    ),
                )
            })
        };
        if let Some(mut finding) = finding {
            finding.what += &format!(". {}", describe_purge(server_dirs, Some(dir), None));
            report.findings.push(finding.with_path(dir));
        }
    }
    Ok(())
}

/// Returns whether the snapshots written at `times` are consistent with a purge in every
/// `interval`. Ages count from the newest snapshot, because a stopped server does not purge.
fn is_autopurge_working(times: &[SystemTime], interval: Duration, retain: usize) -> bool {
    let Some(newest) = times.iter().max() else {
        return true;
    };
    let purge_survivors = times.iter().filter(|time| {
        newest
            .duration_since(**time)
            .is_ok_and(|age| age > interval)
    });
    purge_survivors.count() <= retain.saturating_add(SNAPSHOT_COUNT_THRESHOLD)
}

fn file_size(path: &Path) -> u64 {
    path.metadata().map_or(0, |found| found.len())
}

/// Estimates the days until the volume is full, from the average growth since the oldest logged
/// transaction.
fn days_until_full(dir: &Path, free: u64, history: &LogHistory) -> Option<u64> {
    let span = history.last_time?.checked_sub(history.first_time?)?;
    let days = u64::try_from(span / DAY_MS).ok().filter(|days| *days > 0)?;
    let files = fs::read_dir(dir).ok()?.flatten();
    let bytes: u64 = files.map(|file| file_size(&file.path())).sum();
    free.checked_div(bytes / days)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_snapshots_that_a_purge_should_have_deleted_count() {
        let is_working = |count: u64, seconds_apart: u64, retain: usize| {
            let times: Vec<_> = (0..count)
                .map(|index| SystemTime::UNIX_EPOCH + Duration::from_secs(index * seconds_apart))
                .collect();
            is_autopurge_working(&times, Duration::from_secs(3600), retain)
        };
        assert!(is_working(0, 10, 3));
        assert!(is_working(363, 10, 3), "a busy hour");
        assert!(is_working(100, 86_400, 100), "a long retention");
        assert!(!is_working(720, 10, 3), "a missed purge");
        assert!(!is_working(100, 86_400, 3), "no purge at all");
    }
}
