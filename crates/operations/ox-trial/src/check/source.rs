//! Identifies the running server and its version.

mod changes;

use std::path::Path;

use ox_command::four_letter_word::query_srvr;
use ox_command::layout::LOCK_FILE_NAME;
use ox_command::srvr::{Mode, SrvrResponse, is_oxkeeper_version};
use ox_config::{Config, ConfigSources, ServerEndpoint};
use ox_platform::JavaProcess;
use ox_proto::{Endpoint, Zxid};
use ox_toolkit::apache_process::find_config_file;

use super::report::{Release, Report};

pub(crate) use changes::list_changes;

/// The server that Oxkeeper would replace.
pub(super) struct RunningServer {
    /// The ports on which it listens, if it can be inspected.
    ports: Option<Vec<u16>>,
    pub(super) progress: Option<Progress>,
}

impl RunningServer {
    pub(super) fn may_hold(&self, port: u16) -> bool {
        self.ports
            .as_ref()
            .is_none_or(|ports| ports.contains(&port))
    }
}

/// The state that a server reports in `srvr`.
#[derive(Clone, Copy)]
pub(super) struct Progress {
    pub(super) zxid: Zxid,
    znodes: usize,
    pub(super) is_observer: bool,
}

impl Progress {
    fn from_srvr(srvr: &SrvrResponse) -> Option<Self> {
        Some(Self {
            zxid: srvr.zxid?,
            znodes: srvr.node_count?,
            is_observer: srvr.mode == Some(Mode::Observer),
        })
    }

    /// Returns whether the server had applied transactions that a tree loaded later lacks.
    pub(super) fn is_ahead_of(&self, zxid: Zxid, znodes: usize) -> bool {
        // The start of an epoch is in no log, so only the size can tell. `srvr` counts the root twice.
        zxid < self.zxid && (self.zxid.counter() > 0 || self.znodes > znodes + 1)
    }
}

/// Checks the server that is running with `config`, and returns it if there is one.
pub(super) fn check(
    config: &Config,
    process: Option<&JavaProcess>,
    runs_oxkeeper: bool,
    report: &mut Report,
) -> Option<RunningServer> {
    let pid = process
        .map(|it| it.pid)
        .or_else(|| find_lock_holder(config));
    let mut server = RunningServer {
        ports: pid.and_then(|pid| ox_platform::current().listening_ports(pid)),
        progress: None,
    };
    let srvr = query_server(config, process, &server).unwrap_or_default();
    server.progress = Progress::from_srvr(&srvr);
    report.mode = srvr.mode;
    let served = srvr.version;
    let is_running = process.is_some() || served.is_some();
    let version = served.or_else(|| {
        process?
            .arguments
            .iter()
            .find_map(|it| find_jar_version(it))
    });
    // `srvr` gives no version without a quorum or a plaintext port.
    if runs_oxkeeper || version.as_deref().is_some_and(is_oxkeeper_version) {
        report.version = version;
        report.runs_oxkeeper = true;
        return Some(server);
    }
    let remedy = "run this check on the server's host, as its user or root, while it is running";
    match (process, is_running) {
        (Some(_), _) => {}
        (None, true) => report.add_unknown(
            "a server is running on the client port, but no JVM that uses this configuration can be inspected",
            format!("{remedy}, or stop the server first"),
        ),
        (None, false) => report.add_warning(
            "the server is not running, so flags that its launcher adds were not checked",
            remedy,
        ),
    }
    let release = version.as_deref().and_then(parse_release);
    report.release = release;
    changes::report_changes(config, release, report);
    report.version = release.and(version).map(|it| {
        format!(
            "Apache ZooKeeper {}",
            it.split(['-', ',']).next().unwrap_or(&it)
        )
    });
    is_running.then_some(server)
}

/// Returns the PID of the Oxkeeper server that has locked `dataDir`.
fn find_lock_holder(config: &Config) -> Option<u32> {
    let is_lock = |file: &Path| file.ends_with(LOCK_FILE_NAME);
    let found = ox_platform::current().find_open_file(&config.data_dir, &is_lock);
    Some(found.ok()??.0)
}

/// Sends `srvr` to the server's plaintext client port, which an edited `config` may not name.
fn query_server(
    config: &Config,
    process: Option<&JavaProcess>,
    server: &RunningServer,
) -> Option<SrvrResponse> {
    let checked = config.client.as_ref().map(|listen| {
        Endpoint::new(
            listen.address.as_deref().unwrap_or("localhost"),
            listen.port,
        )
    });
    let own = process.and_then(find_config_file).and_then(|file| {
        let sources = ConfigSources {
            arguments: vec![file.to_string_lossy().into_owned()],
            ..ConfigSources::default()
        };
        let found = ServerEndpoint::from_sources(&sources).ok()?;
        (!found.secure).then(|| Endpoint::new(found.host, found.port))
    });
    let endpoints = checked.into_iter().chain(own);
    endpoints
        .filter(|endpoint| server.may_hold(endpoint.port))
        .find_map(|endpoint| query_srvr(&endpoint, None).ok())
}

/// Returns the version in the name of ZooKeeper's jar in a class path.
fn find_jar_version(class_path: &str) -> Option<String> {
    class_path.split([':', '/']).find_map(|name| {
        let version = name.strip_prefix("zookeeper-")?.strip_suffix(".jar")?;
        parse_release(version).map(|_| version.to_owned())
    })
}

/// Parses the first three numbers of a version, which a vendor may have extended.
fn parse_release(version: &str) -> Option<Release> {
    let mut numbers = version.split(['.', '-']).map(|number| number.parse().ok());
    let (major, minor) = (numbers.next()??, numbers.next()??);
    Some((major, minor, numbers.next().flatten().unwrap_or(0)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn start_of_an_epoch_is_not_missing_data() {
        let parse = |zxid| {
            let srvr = SrvrResponse::parse(&format!("Zxid: {zxid}\nNode count: 7\n"));
            Progress::from_srvr(&srvr).unwrap()
        };
        assert!(!parse("0x200000000").is_ahead_of(Zxid::new(1, 9), 6));
        assert!(parse("0x200000000").is_ahead_of(Zxid::ZERO, 4));
        assert!(parse("0x200000001").is_ahead_of(Zxid::new(1, 9), 6));
        assert!(!parse("0x200000001").is_ahead_of(Zxid::new(2, 2), 4));
    }

    #[test]
    fn vendor_suffixes_are_ignored() {
        for version in [
            "3.5.5",
            "3.5.5-78--1",
            "3.5.5.7.1.7.0-551",
            "3.5.5-cdh6.3.2",
        ] {
            assert_eq!(parse_release(version), Some((3, 5, 5)), "{version}");
        }
    }

    #[test]
    fn version_is_found_in_the_class_path() {
        let class_path = "/opt/zookeeper-3.1/zookeeper-jute-3.6.4.jar:/lib/zookeeper-3.6.3.jar";
        assert_eq!(find_jar_version(class_path).as_deref(), Some("3.6.3"));
        assert_eq!(find_jar_version("/opt/zookeeper/lib/*"), None);
    }
}
