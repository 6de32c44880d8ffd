//! Checks file ownership and `myid`.

use std::fs::{self, Metadata};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use ox_command::target::ServerDirs;
use ox_txnlog::{DataDirs, IoContext, IoFailure};

use crate::finding::Finding;
use crate::id::Id;
use crate::report::DiagnosticReport;

/// The server IDs that Apache ZooKeeper accepts.
const VALID_SERVER_IDS: std::ops::RangeInclusive<i64> = 0..=255;

pub(super) fn check_ownership(
    server_dirs: &ServerDirs,
    dirs: &DataDirs,
    report: &mut DiagnosticReport,
) -> Result<(), IoFailure> {
    for dir in dirs.distinct_dirs() {
        check_file_owners(dir, report)?;
    }
    check_myid_file(&server_dirs.data_dir.join("myid"), report);
    Ok(())
}

/// Reports files that the directory's owner cannot write. The server is assumed to run as that
/// user.
fn check_file_owners(dir: &Path, report: &mut DiagnosticReport) -> Result<(), IoFailure> {
    let directory = fs::metadata(dir).io_context("read", dir)?;
    let mut unwritable = Vec::new();
    for entry in fs::read_dir(dir).io_context("list", dir)? {
        let path = entry.io_context("list", dir)?.path();
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        // Old snapshots are only read and deleted.
        let is_written = ["log.", "currentEpoch", "acceptedEpoch", "oxkeeper."];
        if is_written.iter().any(|begin| name.starts_with(begin))
            && let Ok(file) = fs::metadata(&path)
            && !is_writable_by_dir_owner(&directory, &file)
        {
            unwritable.push((path, file.uid()));
        }
    }
    if let Some((path, owner)) = unwritable.first() {
        let more = match unwritable.len() {
            1 => String::new(),
            count => format!("; {} other files are also affected", count - 1),
        };
        let what = format!(
            "{} is owned by UID {owner}, but its directory is owned by UID {}{more}",
            path.display(),
            directory.uid()
        );
        report
            .findings
            .push(Finding::new_problem(Id::Dir2, what).with_path(path));
    }
    Ok(())
}

fn is_writable_by_dir_owner(directory: &Metadata, file: &Metadata) -> bool {
    let (by_group, by_all) = (0o020, 0o002);
    directory.uid() == 0
        || directory.uid() == file.uid()
        || (directory.gid() == file.gid() && file.mode() & by_group != 0)
        || file.mode() & by_all != 0
}

fn check_myid_file(path: &Path, report: &mut DiagnosticReport) {
    let Ok(text) = fs::read(path) else {
        return;
    };
    let text = String::from_utf8_lossy(&text);
    // Apache ZooKeeper reads only the first line.
    let line = text.lines().next().unwrap_or_default().trim();
    if line
        .parse()
        .is_ok_and(|id: i64| VALID_SERVER_IDS.contains(&id))
    {
        return;
    }
    let shown: String = line.chars().take(40).collect();
    let what = format!(
        "{} contains \"{shown}\", which is not a valid server ID",
        path.display()
    );
    report
        .findings
        .push(Finding::new_problem(Id::Id1, what).with_path(path));
}
