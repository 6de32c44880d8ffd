//! Checks that this host can provide the server's ports, disk space and memory.

use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};

use indicatif::HumanBytes;
use ox_config::{Config, EnsembleSettings};
use ox_proto::PeerAddress;
use ox_server::preflight::{find_port_clash, list_ports};
use rustix::fs::statvfs;

use super::report::Report;
use super::source::RunningServer;

/// Checks that the ports can be bound once the running server, if any, has stopped.
pub(super) fn check_ports(config: &Config, server: Option<&RunningServer>, report: &mut Report) {
    let secure = config.tls.client.as_ref();
    if config.client.is_none() && secure.is_none_or(|tls| tls.listen.is_none()) {
        let (what, remedy) = (
            "no client port is configured",
            "set clientPort or secureClientPort",
        );
        match config.ensemble {
            // A member may exist only to vote.
            Some(_) => report.add_warning(what, remedy),
            None => report.add_blocker(what, remedy),
        }
    }
    if let Some(clash) = find_port_clash(config) {
        report.add_blocker(clash, "choose another port");
    }
    for (name, host, port) in list_ports(config) {
        match probe_port(config, host.as_deref(), port) {
            Err(error)
                if error.kind() == ErrorKind::AddrInUse
                    && server.is_some_and(|it| it.may_hold(port)) => {}
            Err(error) => report.add_blocker(
                format!(
                    "cannot listen on the {name} {}:{port}: {error}",
                    host.as_deref().unwrap_or("*")
                ),
                match (error.kind(), name) {
                    (ErrorKind::AddrNotAvailable, "quorum port" | "election port") => {
                        "run this check on the server's host; if this is a NAT or service \
                         address, set quorumListenOnAllIPs=true"
                    }
                    _ => "run this check on the server's host, and free the port or correct the address",
                },
            ),
            Ok(()) => {}
        }
    }
    if let Some(ensemble) = &config.ensemble {
        check_shared_quorum_port(config, ensemble, report);
        check_stored_wildcard(ensemble, report);
    }
}

/// Warns if this member's wildcard is in the configuration that all members share.
fn check_stored_wildcard(ensemble: &EnsembleSettings, report: &mut Report) {
    let is_shared = ensemble
        .reconfig
        .as_ref()
        .is_some_and(|reconfig| !reconfig.in_static_file);
    let mut addresses = ensemble.members.members[&ensemble.id].addresses.iter();
    if is_shared && addresses.all(|address| address.election_endpoint().is_wildcard()) {
        report.add_warning(
            "the dynamic configuration lists this member with a wildcard address, which Apache \
             ZooKeeper members on other hosts cannot connect to, so it may not rejoin them after a restart",
            "switch this member last, or first give it its host name with reconfig",
        );
    }
}

/// Reports each member on this host that has the same quorum port. That works in Apache ZooKeeper,
/// where only the leader listens on it.
fn check_shared_quorum_port(config: &Config, ensemble: &EnsembleSettings, report: &mut Report) {
    let resolve = |host: &str| -> Vec<IpAddr> {
        let found = ox_net::resolve_host_blocking(host, 0, config.families);
        found.iter().flatten().map(SocketAddr::ip).collect()
    };
    let is_local = |ip: &IpAddr| {
        ip.is_loopback()
            || ip.is_unspecified()
            || ox_platform::current().local_addresses().contains(ip)
    };
    let conflicts = |own: &PeerAddress, other: &PeerAddress| {
        // Members with the same election port are on different hosts, even if a proxy or a service
        // address makes them appear local.
        if own.quorum_port != other.quorum_port || own.election_port == other.election_port {
            return false;
        }
        let (ours, theirs) = (resolve(&own.host), resolve(&other.host));
        if ensemble.settings.listen_on_all_addresses || ours.iter().any(IpAddr::is_unspecified) {
            theirs.iter().any(is_local)
        } else {
            theirs
                .iter()
                .any(|ip| ip.is_unspecified() || ours.contains(ip))
        }
    };
    let members = &ensemble.members.members;
    for (id, member) in members.iter().filter(|(id, _)| **id != ensemble.id) {
        let mut own = members[&ensemble.id].addresses.iter();
        if let Some(own) = own.find(|own| member.addresses.iter().any(|it| conflicts(own, it))) {
            report.add_blocker(
                format!(
                    "server.{} is on this host and has the same quorum port, {}, on which Oxkeeper \
                     listens even when it is not the leader",
                    id.0, own.quorum_port
                ),
                "give each member on this host its own quorum port, in every member's configuration",
            );
        }
    }
}

/// Binds a port without listening, which does not keep a starting server from binding it.
fn probe_port(config: &Config, host: Option<&str>, port: u16) -> io::Result<()> {
    let addresses = match host {
        Some(host) => ox_net::resolve_host_blocking(host, port, config.families)?,
        None => vec![SocketAddr::from((Ipv4Addr::UNSPECIFIED, port))],
    };
    let results = addresses
        .into_iter()
        .map(|address| ox_platform::current().reserve_port(address).map(drop));
    // A name may also resolve to an address family that this host lacks.
    let rank = |result: &io::Result<()>| match result {
        Err(error) if error.kind() == ErrorKind::AddrInUse => 0,
        Ok(()) => 1,
        Err(_) => 2,
    };
    results.min_by_key(rank).unwrap_or(Ok(()))
}

/// Checks the memory and disk space for a tree of `tree_bytes`. Returns the memory to provision.
pub(super) fn check_capacity(config: &Config, tree_bytes: u64, report: &mut Report) -> u64 {
    /// The sizing guideline in `docs/operating/production.md`.
    const BUFFER_BYTES: u64 = 256 << 20;
    let recommended = tree_bytes * 3 + BUFFER_BYTES;
    let remedy = format!("provide {} of memory", HumanBytes(recommended));
    let limit = ox_server::tree_memory_limit(&config.overload).map(|bytes| bytes as u64);
    let total = ox_platform::current().memory_limit();
    if let Some(limit) = limit.filter(|limit| *limit <= tree_bytes) {
        let what = format!(
            "the tree exceeds the memory limit of {}, so writes that grow it would be rejected",
            HumanBytes(limit)
        );
        report.add_blocker(
            what,
            format!("{remedy}, and raise or remove memoryLimitInMb"),
        );
    } else if total < recommended {
        let what = format!(
            "this host or cgroup has only {} of memory",
            HumanBytes(total)
        );
        report.add_warning(what, remedy);
    }
    for (dir, needed, purpose) in [
        (&config.data_dir, tree_bytes, "snapshot"),
        (
            &config.data_log_dir,
            config.log.preallocate,
            "transaction log",
        ),
    ] {
        // Some file systems report no size.
        let volume = statvfs(nearest_existing_dir(dir))
            .ok()
            .filter(|it| it.f_blocks > 0);
        let free = volume.map(|it| it.f_bavail.saturating_mul(it.f_frsize));
        if let Some(free) = free.filter(|free| *free < needed) {
            let what = format!(
                "{} has {} of free disk space, but the next {purpose} needs about {}",
                dir.display(),
                HumanBytes(free),
                HumanBytes(needed)
            );
            report.add_blocker(
                what,
                "enlarge the volume, or delete old files with 'oxkeeper purge'",
            );
        }
    }
    recommended
}

fn nearest_existing_dir(dir: &Path) -> PathBuf {
    let found = dir.ancestors().find(|dir| dir.exists());
    found.unwrap_or(".".as_ref()).to_owned()
}
