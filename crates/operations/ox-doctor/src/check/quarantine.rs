//! Reports quarantined data, which is kept until the operator deletes it.

use std::fs;
use std::path::Path;

use ox_server::service::describe_saved_tree;
use ox_txnlog::quarantine::{QuarantineReason, list_entries};
use ox_txnlog::{DataDirs, IoContext, IoFailure, list_snapshots, shell_quote};

use crate::finding::Finding;
use crate::id::Id;
use crate::report::DiagnosticReport;

/// The file name prefix with which earlier Oxkeeper releases marked quarantined data files.
const LEGACY_QUARANTINE_PREFIX: &str = "oxkeeper.damaged.";

/// The maximum expected size of a leader's uncommitted proposals. Quarantining a log tail up to
/// this size is normal after a leader crash.
const MAX_UNCOMMITTED_BYTES: u64 = 16 << 20;

pub(super) fn report_quarantined_files(
    dirs: &DataDirs,
    report: &mut DiagnosticReport,
) -> Result<(), IoFailure> {
    let mut warn = |path: &Path, what: String| {
        report
            .findings
            .push(Finding::new_warning(Id::Dir4, what).with_path(path));
    };
    for entry in list_entries(dirs)? {
        if entry.reason == QuarantineReason::Superseded {
            continue;
        }
        let roots = Vec::from_iter(entry.dirs.distinct_dirs().filter_map(Path::parent));
        let bytes: u64 = entry.dirs.distinct_dirs().map(directory_size).sum();
        // Any leader crash can leave such an entry, so it does not indicate a fault.
        let is_log_tail = entry.reason == QuarantineReason::Trunc
            && !list_snapshots(&entry.dirs).is_ok_and(|found| !found.is_empty());
        if is_log_tail && bytes <= MAX_UNCOMMITTED_BYTES {
            continue;
        }
        let names = Vec::from_iter(roots.iter().map(|root| shell_quote(root)));
        if let Some(what) = describe_saved_tree(dirs, &entry) {
            warn(&entry.path(), what);
            continue;
        }
        let what = format!(
            "{} KiB of replaced data are quarantined in {}. To list the transactions: oxkeeper log dump {}",
            bytes.div_ceil(1024),
            names.join(" and "),
            names.last().map_or("", String::as_str),
        );
        warn(&entry.path(), what);
    }
    for dir in dirs.distinct_dirs() {
        let files = fs::read_dir(dir).io_context("list", dir)?.flatten();
        let files = files.filter(|file| {
            file.file_name()
                .to_string_lossy()
                .starts_with(LEGACY_QUARANTINE_PREFIX)
        });
        let sizes = Vec::from_iter(files.flat_map(|file| file.metadata().map(|it| it.len())));
        if !sizes.is_empty() {
            let what = format!(
                "{} KiB of replaced data are in {} files {}/{LEGACY_QUARANTINE_PREFIX}*, from an earlier release. To \
                 read one: oxkeeper log dump FILE",
                sizes.iter().sum::<u64>().div_ceil(1024),
                sizes.len(),
                dir.display()
            );
            warn(dir, what);
        }
    }
    Ok(())
}

/// Returns the total size of the readable files directly in `directory`.
fn directory_size(directory: &Path) -> u64 {
    let entries = directory.read_dir().into_iter().flatten().flatten();
    let files = entries.flat_map(|entry| entry.metadata());
    files.filter(|it| it.is_file()).map(|it| it.len()).sum()
}
