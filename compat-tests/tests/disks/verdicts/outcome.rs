//! Observes what a restart has really done, through the client port. It asks none of the tools.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::time::Duration;

use compat_tests::mntr::parse_mntr_metric;
use compat_tests::wire::{Client, op, request};
use ox_launch::{WAIT_TIMEOUT, parse_mode, send_four_letter_word};

use super::launcher::Daemon;
use super::site::{SNAP_COUNT, Site};
use super::wait::poll;

/// How long a restarted server may take to serve, and then to write a snapshot.
const RESTART_TIMEOUT: Duration = Duration::from_secs(40);

#[derive(Debug)]
pub(super) enum Outcome {
    /// The server has its ID and role and every acknowledged write, and can log and snapshot more.
    Good {
        /// Whether it uses another `dataDir` or `dataLogDir` than before.
        has_moved: bool,
    },
    Bad(String),
}

/// Examines the server that has replaced member `id`.
pub(super) fn observe(site: &Site, id: usize, daemon: &Daemon) -> Outcome {
    match examine(site, id, daemon) {
        Ok(has_moved) => Outcome::Good { has_moved },
        Err(reason) => Outcome::Bad(reason),
    }
}

/// Returns whether the server has moved, or why the restart is bad.
fn examine(site: &Site, id: usize, daemon: &Daemon) -> Result<bool, String> {
    let member = site.member(id);
    let ports = [member.ports.client, member.spare_port.number()];
    let addresses = ports.map(|port| SocketAddr::from((Ipv4Addr::LOCALHOST, port)));
    let (address, mode) = wait_while_running(daemon, "serve", || {
        let mode_at = |address| Some((address, parse_mode(&ask(address, "srvr"))?.to_owned()));
        addresses.into_iter().find_map(mode_at)
    })?;
    let conf = ask(address, "conf");
    let setting = |key: &str| {
        let mut lines = conf.lines().filter_map(|line| line.split_once('='));
        let found = lines.find(|(name, _)| *name == key);
        found.unwrap_or_else(|| panic!("no {key} in:\n{conf}")).1
    };
    if site.layout.is_ensemble && mode == "standalone" {
        return Err("it runs standalone".to_owned());
    }
    if site.layout.is_ensemble && setting("serverId") != id.to_string() {
        return Err(format!("its ID is now {}", setting("serverId")));
    }
    read_and_write(site, address)?;
    wait_while_running(daemon, "write a snapshot", || {
        let count = parse_mntr_metric::<u64>(&ask(address, "mntr"), "cnt_snapshottime");
        count.filter(|count| *count > 0)
    })?;
    let installed = site.layout.data_dirs();
    let installed = installed.map(|dir| {
        site.home(id)
            .join(dir)
            .join("version-2")
            .canonicalize()
            .ok()
    });
    let in_use = ["dataDir", "dataLogDir"].map(|key| Path::new(setting(key)).canonicalize().ok());
    Ok(in_use != installed)
}

fn read_and_write(site: &Site, address: SocketAddr) -> Result<(), String> {
    let client = Client::try_connect(address, WAIT_TIMEOUT);
    let mut client = client.map_err(|error| format!("it opens no session: {error}"))?;
    let paths = site.acknowledged.iter();
    let read = client.pipeline(paths.map(|path| request::read(op::EXISTS, path, false)));
    read.map_err(|error| format!("it has lost acknowledged writes: {error}"))?;
    // Unlike a create, this works at the memory limit.
    let writes = (0..=SNAP_COUNT).map(|_| request::set_data(&site.acknowledged[0], b""));
    let written = client.pipeline(writes);
    written.map_err(|error| format!("it accepts no writes: {error}"))
}

fn ask(address: SocketAddr, word: &str) -> String {
    send_four_letter_word(address, word, RESTART_TIMEOUT).unwrap_or_default()
}

fn wait_while_running<T>(
    daemon: &Daemon,
    goal: &str,
    check: impl Fn() -> Option<T>,
) -> Result<T, String> {
    let result = poll(RESTART_TIMEOUT, || {
        if daemon.is_running() {
            check().map(Ok)
        } else {
            Some(Err(format!("it is down, and did not {goal}")))
        }
    });
    result.unwrap_or_else(|| Err(format!("it is running, but did not {goal}")))
}
