//! Estimates what a purge would free, and recognizes logs that a purge cannot shrink.
//!
//! Invariant: no snapshot or log is decoded. The estimate assumes that the newest snapshots are valid.

use std::fs::File;
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;

use ox_command::layout::VERSION_DIR_NAME;
use ox_command::target::ServerDirs;
use ox_toolkit::snapshot::list_snapshot_files;
use ox_txnlog::{MIN_RETAINED_SNAPSHOTS, RealDisk, list_log_files, shell_quote};
use rustix::fs::statvfs;

/// The share of their volume from which the logs that a purge keeps are worth an explanation.
const LARGE_LOG_PERCENT: u64 = 25;

/// Disk usage in bytes.
#[derive(Debug, Default)]
struct Usage {
    freed: u64,
    kept_snapshots: u64,
    kept_logs: u64,
    /// The size of the logs' volume, if its file system reports one.
    log_volume: Option<u64>,
}

impl Usage {
    fn has_large_logs(&self) -> bool {
        let threshold = self.log_volume.map(|size| size / 100 * LARGE_LOG_PERCENT);
        threshold.is_some_and(|bytes| self.kept_logs >= bytes.max(self.freed + self.kept_snapshots))
    }

    fn describe(&self, config: Option<&Path>) -> String {
        let mut text = match self.freed {
            0 => "A purge would free nothing now".to_owned(),
            bytes => format!("A purge would free {} MiB", bytes.div_ceil(1 << 20)),
        };
        if self.has_large_logs()
            && let Some(volume) = self.log_volume
        {
            let config = shell_quote(config.unwrap_or("zoo.cfg".as_ref()));
            text += &format!(
                ". Recent logs take {} MiB of the volume's {} MiB, and even autopurge keeps them until \
                 there are newer snapshots. A lower snapSizeLimitInKb causes those sooner. To find the \
                 client that wrote the logs, run: oxkeeper history {config} / --recursive",
                self.kept_logs >> 20,
                volume >> 20
            );
        }
        text
    }
}

/// Returns whether a purge would free anything, or the logs that it keeps are large.
pub(super) fn has_excess_files(dirs: &ServerDirs) -> bool {
    let usage = measure(dirs, None);
    usage.freed > 0 || usage.has_large_logs()
}

/// Describes what a purge would free on the volume of `volume`, or on all volumes. `config` is the
/// server's `zoo.cfg`, if that is known.
pub(super) fn describe_purge(
    dirs: &ServerDirs,
    volume: Option<&Path>,
    config: Option<&Path>,
) -> String {
    measure(dirs, volume).describe(config)
}

fn measure(dirs: &ServerDirs, volume: Option<&Path>) -> Usage {
    /// The unit of `st_blocks`.
    const BLOCK_BYTES: u64 = 512;
    let device = volume
        .and_then(|dir| dir.metadata().ok())
        .map(|found| found.dev());
    let size = |path: &Path| match path.metadata() {
        // Apache ZooKeeper's logs are sparse.
        Ok(found) if device.is_none_or(|device| device == found.dev()) => {
            found.len().min(found.blocks().saturating_mul(BLOCK_BYTES))
        }
        _ => 0,
    };
    let (_, snapshots) = list_snapshot_files(&dirs.data_dir).unwrap_or_default();
    let (kept, old) = snapshots.split_at(snapshots.len().min(MIN_RETAINED_SNAPSHOTS));
    let log_dir = dirs.data_log_dir.join(VERSION_DIR_NAME);
    let logs = list_log_files(&RealDisk, &log_dir).unwrap_or_default();
    let covered = kept.last().map_or(0, |oldest| {
        logs.partition_point(|(_, zxid)| *zxid <= oldest.zxid)
    });
    let (old_logs, kept_logs) = logs.split_at(covered.saturating_sub(1));
    // The rest of the open log is only preallocated.
    let newest = kept_logs.last().map(|(path, _)| path.as_path());
    let written = |path: &Path| {
        if newest == Some(path) {
            size(path).min(length_without_padding(path).unwrap_or(u64::MAX))
        } else {
            size(path)
        }
    };
    let old_files = old
        .iter()
        .map(|file| &file.path)
        .chain(old_logs.iter().map(|(path, _)| path));
    Usage {
        freed: old_files.map(|path| size(path)).sum(),
        kept_snapshots: kept.iter().map(|file| size(&file.path)).sum(),
        kept_logs: kept_logs.iter().map(|(path, _)| written(path)).sum(),
        log_volume: statvfs(&log_dir)
            .ok()
            .map(|found| found.f_blocks.saturating_mul(found.f_frsize))
            .filter(|bytes| *bytes > 0),
    }
}

/// Returns the length of a file without its trailing zeros.
fn length_without_padding(path: &Path) -> io::Result<u64> {
    const CHUNK_BYTES: usize = 64 << 10;
    let file = File::open(path)?;
    let mut end = file.metadata()?.len();
    let zeros = vec![0; CHUNK_BYTES];
    let mut chunk = zeros.clone();
    while end > 0 {
        chunk.truncate(usize::try_from(end).unwrap_or(usize::MAX));
        let start = end - chunk.len() as u64;
        file.read_exact_at(&mut chunk, start)?;
        // Comparing slices is much faster than searching them.
        if !zeros.starts_with(&chunk)
            && let Some(last) = chunk.iter().rposition(|byte| *byte != 0)
        {
            return Ok(start + last as u64 + 1);
        }
        end = start;
    }
    Ok(0)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn only_files_before_the_retained_snapshots_are_freed() {
        let root = tempfile::tempdir().unwrap();
        let dir = root.path().join(VERSION_DIR_NAME);
        fs::create_dir(&dir).unwrap();
        let dirs = ServerDirs::from_paths(root.path(), None).unwrap();
        let add = |names: &[&str]| {
            for name in names {
                fs::write(dir.join(name), [1; 100]).unwrap();
            }
            let usage = measure(&dirs, None);
            (usage.freed, usage.kept_snapshots, usage.kept_logs)
        };
        assert_eq!(add(&["snapshot.0", "log.1"]), (0, 100, 100));
        assert_eq!(
            describe_purge(&dirs, None, None),
            "A purge would free nothing now"
        );
        let later = ["snapshot.5", "log.6", "snapshot.9", "log.a", "snapshot.c"];
        assert_eq!(add(&later), (100, 300, 300));
        assert_eq!(add(&["snapshot.f"]), (300, 300, 200));
    }

    #[test]
    fn logs_are_explained_only_if_they_are_a_large_part_of_the_volume() {
        let describe = |logs_mib: u64, volume_mib: Option<u64>| {
            let usage = Usage {
                kept_logs: logs_mib << 20,
                log_volume: volume_mib.map(|mib| mib << 20),
                ..Usage::default()
            };
            usage.describe(None)
        };
        assert_eq!(describe(21, Some(300)), "A purge would free nothing now");
        assert_eq!(describe(75, None), "A purge would free nothing now");
        let text = describe(75, Some(300));
        assert!(text.contains("75 MiB of the volume's 300 MiB"), "{text}");
        assert!(text.ends_with("history zoo.cfg / --recursive"), "{text}");
    }

    #[test]
    fn preallocation_is_not_counted_as_log_data() {
        let root = tempfile::tempdir().unwrap();
        let dir = root.path().join(VERSION_DIR_NAME);
        fs::create_dir(&dir).unwrap();
        let mut log = vec![1; 70_000];
        log.resize(300_000, 0);
        fs::write(dir.join("log.1"), log).unwrap();
        let dirs = ServerDirs::from_paths(root.path(), None).unwrap();
        let usage = measure(&dirs, None);
        assert_eq!(usage.kept_logs, 70_000);
        assert!(usage.log_volume > Some(300_000));
    }
}
