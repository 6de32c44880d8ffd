//! Detects a `myid` copied from another member, a member that others cannot reach, and an outdated
//! `zoo.cfg`.
//!
//! Invariant: these checks only warn, because NAT or a changing DNS record can make such a setup
//! correct.

use std::net::{IpAddr, ToSocketAddrs, UdpSocket};
use std::path::Path;
use std::sync::mpsc;
use std::time::Duration;

use ox_proto::{EnsembleConfig, ServerId};

use super::members::Membership;
use super::my_id;
use crate::problem::{SettingOrigin, WarningKind};
use crate::reader::ConfigReader;

/// The timeout for resolving a member's addresses.
const RESOLVE_TIMEOUT: Duration = Duration::from_secs(2);

/// Warns if the `server.N` line for `id` resolves to another host while another member's line
/// resolves to this host. In that case, `myid` was probably copied from another member.
pub(super) fn warn_about_copied_myid(
    reader: &mut ConfigReader,
    membership: &Membership,
    data_dir: &Path,
    id: ServerId,
) {
    let is_local = |id: &ServerId| -> Option<bool> {
        resolve_member(membership, *id).map(|found| found.into_iter().any(is_local_address))
    };
    if is_local(&id) != Some(false) {
        return;
    }
    let others = membership.config.members.keys();
    let here = others.filter(|&other| *other != id && is_local(other) == Some(true));
    let here: Vec<_> = here.map(|id| format!("server.{}", id.0)).collect();
    if !here.is_empty() {
        let text = format!(
            "{} is the ID of a server on another host, while this host matches {}; two \
             members with the same ID displace each other",
            id.0,
            here.join(" or ")
        );
        reader.report_warning(SettingOrigin::File(my_id::path(data_dir)), "", text);
        reader.classify_warning(WarningKind::MyId);
    }
}

/// Warns if the `server.N` line for `id` resolves only to loopback addresses while another member is
/// on another host. Debian and Ubuntu map a host's own name to 127.0.1.1.
pub(super) fn warn_about_loopback_address(
    reader: &mut ConfigReader,
    membership: &Membership,
    id: ServerId,
) {
    let own = resolve_member(membership, id).unwrap_or_default();
    let Some(address) = own.first().filter(|_| own.iter().all(IpAddr::is_loopback)) else {
        return;
    };
    let is_remote = |other: &&ServerId| {
        let is_here = |address: IpAddr| address.is_loopback() || is_local_address(address);
        resolve_member(membership, **other).is_some_and(|found| !found.into_iter().any(is_here))
    };
    let remote = membership.config.members.keys().find(is_remote);
    if let Some((remote, (key, origin))) = remote.zip(membership.line_location(id)) {
        let text = format!(
            "this member listens only on the loopback address {address}, which server.{} on \
             another host cannot reach; correct the address or its entry in /etc/hosts, or set \
             quorumListenOnAllIPs=true",
            remote.0
        );
        reader.report_warning(origin, &key, text);
    }
}

/// Resolves all hosts of a member. Returns `None` if a lookup fails or times out.
fn resolve_member(membership: &Membership, id: ServerId) -> Option<Vec<IpAddr>> {
    let addresses = membership.config.members.get(&id)?.addresses.iter();
    let hosts: Vec<_> = addresses.map(|address| address.host.clone()).collect();
    let (sender, receiver) = mpsc::channel();
    // The thread may outlive this call until the system resolver returns.
    std::thread::spawn(move || {
        let look_up = |host: &String| (host.as_str(), 0).to_socket_addrs();
        let found: Result<Vec<_>, _> = hosts.iter().map(look_up).collect();
        let found = found.map(|found| found.into_iter().flatten().map(|found| found.ip()));
        // The receiver may have timed out.
        let _ = sender.send(found.ok().map(Vec::from_iter));
    });
    receiver.recv_timeout(RESOLVE_TIMEOUT).ok().flatten()
}

/// Returns whether `address` is local, by trying to bind it. No packets are sent.
fn is_local_address(address: IpAddr) -> bool {
    match UdpSocket::bind((address, 0)) {
        Ok(_) => true,
        Err(error) => error.kind() != std::io::ErrorKind::AddrNotAvailable,
    }
}

/// Warns if a dynamic configuration file exists that is newer than the one in use. Each
/// reconfiguration writes a new file, so this suggests that an old `zoo.cfg` was restored.
pub(super) fn warn_about_outdated_file(reader: &mut ConfigReader, config: &EnsembleConfig) {
    let SettingOrigin::File(path) = reader.default_origin.clone() else {
        return;
    };
    let Some(name) = path.file_name().and_then(|name| name.to_str()) else {
        return;
    };
    let start = format!("{name}.dynamic.");
    let version = |name: &str| i64::from_str_radix(name.strip_prefix(&start)?, 16).ok();
    let directory = path
        .parent()
        .filter(|directory| !directory.as_os_str().is_empty());
    let entries = directory.unwrap_or(Path::new(".")).read_dir();
    let names = entries.into_iter().flatten().flatten();
    let names = names.filter_map(|entry| entry.file_name().into_string().ok());
    let newest = names.filter_map(|name| Some((version(&name)?, name))).max();
    let Some((_, newest)) = newest.filter(|(version, _)| config.version < *version) else {
        return;
    };
    let text = format!(
        "{newest} is newer than the configuration in use; if this file is an outdated copy, \
         point dynamicConfigFile to the newer one"
    );
    reader.report_warning(SettingOrigin::File(path), "", text);
}
