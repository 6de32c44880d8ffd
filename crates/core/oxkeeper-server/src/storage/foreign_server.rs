//! Detects an Apache ZooKeeper server that uses the data directory as another user, such as root.
//!
//! Such a server takes no lock, and its open files are hidden. It reveals itself by its command line,
//! and by a newest log that this user cannot write.
//!
//! Invariant: a visible server counts as using the directory, unless it is known to use another. One
//! in another PID namespace, or hidden by `hidepid`, cannot be detected.

use std::fs::File;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use ox_platform::java::{HBASE_MAIN_CLASS, is_server_class};
use ox_proto::properties;
use ox_txnlog::{DataDirs, DirError, list_log_files, read_config_bytes};

/// Fails if the owner of the newest log still runs a server that may be writing to it.
pub(crate) fn check_not_running(dirs: &DataDirs) -> Result<(), DirError> {
    let logs = list_log_files(dirs.disk(), &dirs.log).unwrap_or_default();
    let newest = logs.last().map(|(path, _)| path).filter(|path| {
        let opened = File::options().write(true).open(path);
        opened.is_err_and(|error| error.kind() == ErrorKind::PermissionDenied)
    });
    let owner = newest.and_then(|path| Some(path.metadata().ok()?.uid()));
    // This process may itself have been started with the command line of a JVM.
    let Some(owner) = owner.filter(|&uid| uid != rustix::process::geteuid().as_raw()) else {
        return Ok(());
    };
    for line in ox_platform::current().command_lines_of_user(owner) {
        let is_main = |word: &String| is_server_class(word) || word == HBASE_MAIN_CLASS;
        let arguments = line.iter().position(is_main).map(|main| &line[main + 1..]);
        if arguments.is_some_and(|it| !it.is_empty() && !uses_other_log_dir(dirs, it)) {
            tracing::error!(
                "user {owner} wrote the newest transaction log, and still runs a ZooKeeper server"
            );
            return Err(DirError::Locked(dirs.log.clone()));
        }
    }
    Ok(())
}

/// Returns whether a server's arguments prove that it writes its logs elsewhere.
fn uses_other_log_dir(dirs: &DataDirs, arguments: &[String]) -> bool {
    let configured = match arguments {
        [config] => read_log_dir(dirs, Path::new(config)),
        _ => arguments.get(1).map(PathBuf::from),
    };
    let id = |dir: &Path| dir.metadata().ok().map(|it| (it.dev(), it.ino()));
    let other = configured.filter(|dir| dir.is_absolute());
    let other = other.and_then(|dir| id(&dir.join("version-2")));
    other.is_some_and(|other| Some(other) != id(&dirs.log))
}

fn read_log_dir(dirs: &DataDirs, config: &Path) -> Option<PathBuf> {
    let config = Some(config).filter(|it| it.is_absolute() && it.is_file())?;
    let entries = properties::parse(&read_config_bytes(dirs.disk(), config).ok()?).entries;
    let last = |key| entries.iter().rfind(|entry| entry.key == key);
    let entry = last("dataLogDir").or_else(|| last("dataDir"))?;
    Some(PathBuf::from(&entry.value))
}
