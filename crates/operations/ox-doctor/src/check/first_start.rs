//! Distinguishes a server that has never started from one whose data directory is lost.
//!
//! An unmounted volume can leave no evidence, so even a first start gets a note.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use ox_command::layout::VERSION_DIR_NAME;
use ox_command::target::{CheckTarget, ServerDirs};
use ox_config::Config;
use ox_txnlog::{IoContext, IoFailure, parse_log_name, parse_snapshot_name};

use crate::finding::Finding;
use crate::id::Id;
use crate::report::DiagnosticReport;

/// The files next to `version-2` that only a running server writes.
const SERVER_FILES: [&str; 2] = ["oxkeeper.addresses", "oxkeeper.token"];

/// Reports what it means that the server would create the directory `missing`.
pub(super) fn report_missing_directory(
    missing: &Path,
    config: &Config,
    targets: &[CheckTarget],
    report: &mut DiagnosticReport,
) -> Result<(), IoFailure> {
    let missing = missing.display();
    let advice = "check that its volumes are mounted, and that dataDir and dataLogDir are correct";
    let own = ServerDirs::from_config(config);
    // Next to another member's data, an empty directory counts against the quorum.
    let others = targets.iter().filter_map(|target| match target {
        CheckTarget::Config(_, config) => Some(config.data_dir.as_path()),
        CheckTarget::Directory(place) => Some(place.data_dir.as_path()),
        _ => None,
    });
    for dir in own.distinct_dirs().chain(others) {
        if let Some(evidence) = find_evidence_of_use(dir)? {
            let text = format!(
                "missing data directory {missing}, although {} suggests that this is not a new \
                 installation. Before you start the server, {advice}",
                evidence.display()
            );
            report
                .findings
                .push(Finding::new_problem(Id::Dir1, text).with_path(&config.data_dir));
            return Ok(());
        }
    }
    report.notes.push(format!(
        "{missing} does not exist, and will be created at the first start. If this server has run \
         before, {advice}"
    ));
    let expects_data = config
        .ensemble
        .as_ref()
        .is_some_and(|ensemble| !ensemble.settings.create_database);
    let is_initialized = own
        .distinct_dirs()
        .any(|dir| dir.join("initialize").exists());
    if expects_data && !is_initialized && !report.has_leader {
        let text = "this member has no data, and cannot vote because db.autocreate is false. Only \
                    for a new ensemble, create the file \"initialize\" in dataDir";
        report
            .findings
            .push(Finding::new_warning(Id::Dir1, text).with_path(&config.data_dir));
    }
    Ok(())
}

/// Returns a file that a server has written in `dir`, or a link to a volume that is missing.
fn find_evidence_of_use(dir: &Path) -> Result<Option<PathBuf>, IoFailure> {
    let files = dir.join(VERSION_DIR_NAME);
    if let Some(link) = files
        .ancestors()
        .find(|path| path.is_symlink() && !path.exists())
    {
        return Ok(Some(link.to_path_buf()));
    }
    let is_evidence = |path: &PathBuf| {
        let name = path.file_name().unwrap_or_default();
        SERVER_FILES.iter().any(|file| name == *file)
            || parse_log_name(name).is_some()
            || parse_snapshot_name(name).is_some()
            || list(&path.join(VERSION_DIR_NAME)).is_ok_and(|nested| !nested.is_empty())
    };
    let others = list(dir)?.into_iter().filter(is_evidence);
    Ok(list(&files)?.into_iter().chain(others).min())
}

fn list(dir: &Path) -> Result<Vec<PathBuf>, IoFailure> {
    match dir.read_dir() {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
        entries => {
            let entries = entries.io_context("list", dir)?.flatten();
            Ok(entries.map(|entry| entry.path()).collect())
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::check::check_offline_targets;
    use crate::finding::Severity;

    const MEMBERS: &str = "initLimit=10\nsyncLimit=5\nserver.1=127.0.0.1:1:2\n\
                           server.2=127.0.0.1:3:4\nserver.3=127.0.0.1:5:6\n";

    /// Returns the DIR-1 finding of a server that has only these files.
    fn check(settings: &str, files: &[&str]) -> Option<Finding> {
        let home = tempfile::tempdir().unwrap();
        for path in files.iter().map(|name| home.path().join(name)) {
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, "1").unwrap();
        }
        let (config, dir) = (home.path().join("zoo.cfg"), home.path().display());
        fs::write(
            &config,
            format!("clientPort=7\ndataDir={dir}/data\ndataLogDir={dir}/logs\n{settings}"),
        )
        .unwrap();
        let target = CheckTarget::from_argument(config.to_str().unwrap(), None).unwrap();
        let report = check_offline_targets(&[target], false, 0);
        let found = report
            .findings
            .into_iter()
            .find(|found| found.id == Id::Dir1);
        assert!(found.is_some() || report.notes.concat().contains("first start"));
        found
    }

    #[test]
    fn first_start_is_not_a_fault() {
        assert_eq!(check("", &[]), None);
        assert_eq!(check(MEMBERS, &["data/myid", "data/lost+found/1"]), None);
    }

    #[test]
    fn evidence_of_earlier_use_is_a_problem() {
        for file in [
            "logs/version-2/log.1",
            "data/oxkeeper.addresses",
            "data/zk/version-2/snapshot.0",
        ] {
            let found = check(MEMBERS, &["data/myid", file]).unwrap();
            assert_eq!(found.severity, Severity::Problem);
            assert!(found.what.contains("mounted") && !found.what.contains("autocreate"));
        }
    }

    #[test]
    fn settings_that_prevent_a_first_start_are_reported() {
        let found = check("datadir.autocreate=false", &[]).unwrap();
        assert!(found.what.contains("autocreate is false"));
        let settings = format!("{MEMBERS}db.autocreate=false");
        assert!(
            check(&settings, &["data/myid"])
                .unwrap()
                .what
                .contains("initialize")
        );
        assert_eq!(check(&settings, &["data/myid", "data/initialize"]), None);
    }
}
