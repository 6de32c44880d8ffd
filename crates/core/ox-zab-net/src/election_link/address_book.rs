//! The IP addresses at which members were seen, for use while their DNS records are stale.
//!
//! Invariant: a sighting is only a hint. Election and quorum connections use an address only after
//! [`locator`](super::locator) has confirmed it, and only for a limited time. Source: decision 0029.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use ox_proto::ServerId;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;

/// How long a confirmed address is used before it must be confirmed again.
const CONFIRMATION_LIFETIME: Duration = Duration::from_secs(60);

/// How long an address is left alone after something other than the member answered there.
const REJECTION_LIFETIME: Duration = Duration::from_secs(30);

/// The IP address at which each member was last seen.
pub type MemberSightings = BTreeMap<ServerId, IpAddr>;

/// The remote address of an election connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Sighting {
    pub(super) ip: IpAddr,
    /// Distinguishes successive connections with the same address.
    serial: u64,
}

#[derive(Debug, Default)]
struct Entry {
    sighting: Option<Sighting>,
    confirmed: Option<(IpAddr, Instant)>,
    rejected: BTreeMap<IpAddr, Instant>,
    is_searching: bool,
}

#[derive(Debug, Default)]
pub(super) struct AddressBook {
    entries: Mutex<BTreeMap<ServerId, Entry>>,
    /// Notified of everything that may let a search or a connection attempt proceed.
    pub(super) changes: watch::Sender<()>,
    /// All sightings, as of the last time that a member's address changed.
    pub(super) moves: watch::Sender<MemberSightings>,
}

impl AddressBook {
    fn with_entry<T>(&self, server: ServerId, action: impl FnOnce(&mut Entry) -> T) -> T {
        action(self.entries.lock().entry(server).or_default())
    }

    pub(super) fn sighting(&self, server: ServerId) -> Option<Sighting> {
        self.entries.lock().get(&server)?.sighting
    }

    /// Records the remote address of an election connection with a member.
    pub(super) fn on_sighting(&self, server: ServerId, ip: IpAddr) {
        let previous = self.with_entry(server, |entry| {
            entry.confirmed.take_if(|(confirmed, _)| *confirmed != ip);
            let serial = entry.sighting.map_or(0, |it| it.serial + 1);
            entry.sighting.replace(Sighting { ip, serial })
        });
        if previous.is_some_and(|previous| previous.ip != ip) {
            self.publish_sightings();
        }
        self.changes.send_replace(());
    }

    pub(super) fn confirmed(&self, server: ServerId) -> Option<IpAddr> {
        let (ip, at) = self.entries.lock().get(&server)?.confirmed?;
        (at.elapsed() < CONFIRMATION_LIFETIME).then_some(ip)
    }

    /// Records that a member answers at `ip` and not at its configured address.
    pub(super) fn confirm(&self, server: ServerId, ip: IpAddr) {
        self.with_entry(server, |entry| entry.confirmed = Some((ip, Instant::now())));
        self.on_sighting(server, ip);
        self.publish_sightings();
    }

    pub(super) fn clear_confirmation(&self, server: ServerId) {
        self.with_entry(server, |entry| entry.confirmed = None);
    }

    pub(super) fn reject(&self, server: ServerId, ip: IpAddr) {
        self.with_entry(server, |Entry { rejected, .. }| {
            rejected.retain(|_, at| at.elapsed() < REJECTION_LIFETIME);
            rejected.insert(ip, Instant::now());
        });
    }

    pub(super) fn is_rejected(&self, server: ServerId, ip: IpAddr) -> bool {
        let entries = self.entries.lock();
        let at = entries.get(&server).and_then(|it| it.rejected.get(&ip));
        at.is_some_and(|at| at.elapsed() < REJECTION_LIFETIME)
    }

    /// Marks a search as running. Returns `false` if one is running already.
    pub(super) fn begin_search(&self, server: ServerId) -> bool {
        self.with_entry(server, |entry| {
            !std::mem::replace(&mut entry.is_searching, true)
        })
    }

    pub(super) fn end_search(&self, server: ServerId) {
        self.with_entry(server, |entry| entry.is_searching = false);
        self.changes.send_replace(());
    }

    fn publish_sightings(&self) {
        let entries = self.entries.lock();
        let sightings = entries
            .iter()
            .filter_map(|(&server, entry)| Some((server, entry.sighting?.ip)));
        self.moves.send_replace(sightings.collect());
    }
}
