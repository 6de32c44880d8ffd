//! Detects an Apache ZooKeeper server that uses the data directory as another user, such as root.
//!
//! Such a server takes no lock, and its open files are hidden. It reveals itself by its command line,
//! and by a newest log that this user cannot write.
//!
//! Invariant: a server whose directory is unknown prevents the start only while this server's client
//! port is in use. One in another PID namespace, or hidden by `hidepid`, cannot be detected.

use std::fs::File;
use std::io::ErrorKind;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, TcpListener};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use ox_config::Config;
use ox_platform::java::{HBASE_MAIN_CLASS, is_server_class};
use ox_proto::properties;
use ox_txnlog::{DataDirs, DirError, list_log_files, read_config_bytes};

/// Fails if the owner of the newest log still runs a server that may be writing to it.
pub(crate) fn check_not_running(dirs: &DataDirs, config: &Config) -> Result<(), DirError> {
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
        let Some(arguments) = arguments.filter(|arguments| !arguments.is_empty()) else {
            continue;
        };
        let is_same_dir = uses_same_log_dir(dirs, arguments);
        if is_same_dir.unwrap_or_else(|| is_client_port_in_use(config)) {
            tracing::error!(
                "user {owner} wrote the newest transaction log, and still runs a ZooKeeper server"
            );
            return Err(DirError::Locked(dirs.log.clone()));
        }
        if is_same_dir.is_none() {
            tracing::warn!(
                "user {owner} wrote the newest transaction log, and runs a ZooKeeper server on \
                 another port; make sure that it does not use {}",
                dirs.log.display()
            );
        }
    }
    Ok(())
}

/// Returns whether a server writes its logs to `dirs`, or `None` if its arguments do not show that.
/// Relative paths cannot be resolved, because another user's working directory is hidden.
fn uses_same_log_dir(dirs: &DataDirs, arguments: &[String]) -> Option<bool> {
    let configured = match arguments {
        [config] => read_log_dir(dirs, Path::new(config)),
        _ => arguments.get(1).map(PathBuf::from),
    };
    let id = |dir: &Path| dir.metadata().ok().map(|it| (it.dev(), it.ino()));
    let other = configured.filter(|dir| dir.is_absolute())?;
    Some(id(&other.join("version-2"))? == id(&dirs.log)?)
}

/// Returns whether a client port is bound. The server itself binds it only after loading the data,
/// which may replace the newest log.
fn is_client_port_in_use(config: &Config) -> bool {
    let tls = config.tls.client.as_ref();
    let secure = tls.and_then(|tls| tls.listen.as_ref());
    let hosts: [IpAddr; 2] = [Ipv4Addr::UNSPECIFIED.into(), Ipv6Addr::UNSPECIFIED.into()];
    let ports = config.client.iter().chain(secure);
    ports
        .flat_map(|listen| hosts.map(|host| (host, listen.port)))
        .filter_map(|address| TcpListener::bind(address).err())
        .any(|error| error.kind() == ErrorKind::AddrInUse)
}

fn read_log_dir(dirs: &DataDirs, config: &Path) -> Option<PathBuf> {
    let config = Some(config).filter(|it| it.is_absolute() && it.is_file())?;
    let entries = properties::parse(&read_config_bytes(dirs.disk(), config).ok()?).entries;
    let last = |key| entries.iter().rfind(|entry| entry.key == key);
    let entry = last("dataLogDir").or_else(|| last("dataDir"))?;
    Some(PathBuf::from(&entry.value))
}
