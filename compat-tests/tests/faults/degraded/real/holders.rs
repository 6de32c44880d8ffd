//! Places the lock holders on the members, and collects their histories.

use std::net::SocketAddr;
use std::thread::sleep;
use std::time::{Duration, Instant};

use compat_tests::ensemble::wait_for;

use super::cluster::{Cluster, EVENTS};
use super::drivers::{Drivers, Library};
use super::history::{Event, History};
use super::relay::start_slow_relay;
use super::situation::{Role, Situation};

/// The number of holders for each member, library and session timeout.
const PER_MEMBER: u32 = 4;

pub(super) struct Holder {
    pub(super) library: Library,
    pub(super) timeout: Duration,
    pub(super) is_watcher: bool,
    pub(super) history: History,
    servers: Vec<SocketAddr>,
    /// The holder's offset within its ping interval.
    phase: Duration,
}

pub(super) struct Holders {
    drivers: Drivers,
    /// The index of a holder is its ID.
    holders: Vec<Holder>,
}

impl Holders {
    /// Returns when every holder has its lock or has failed.
    pub(super) fn acquire(drivers: Drivers, cluster: &Cluster, situation: Situation) -> Self {
        let holders = place(cluster, situation);
        let mut this = Self { drivers, holders };
        this.send_in_phase(|id, holder| {
            let servers = Vec::from_iter(holder.servers.iter().map(ToString::to_string));
            format!(
                "open {id} {} {}",
                holder.timeout.as_millis(),
                servers.join(",")
            )
        });
        wait_for("all locks", || {
            let is_settled = |holder: &Holder| {
                holder
                    .history
                    .first(&[Event::Acquired, Event::Ended])
                    .is_some()
            };
            this.update().iter().all(is_settled).then_some(())
        });
        for (id, holder) in this.holders.iter().enumerate() {
            if holder.is_watcher {
                this.drivers
                    .send(holder.library, &format!("watch {id} {EVENTS}"));
            }
        }
        this
    }

    /// Spreads the pings evenly, because the time since the last one decides who survives a fault.
    pub(super) fn spread_pings(&mut self) {
        self.send_in_phase(|id, _| format!("touch {id}"));
    }

    /// Adds the new events to the histories, and returns the holders.
    pub(super) fn update(&mut self) -> &[Holder] {
        for (id, time, event) in self.drivers.take_events() {
            self.holders[id].history.0.push((time, event));
        }
        &self.holders
    }

    fn send_in_phase(&mut self, command: impl Fn(usize, &Holder) -> String) {
        let started = Instant::now();
        for (id, holder) in self.holders.iter().enumerate() {
            sleep(holder.phase.saturating_sub(started.elapsed()));
            self.drivers.send(holder.library, &command(id, holder));
        }
    }
}

/// Returns the holders in the order of their phases.
fn place(cluster: &Cluster, situation: Situation) -> Vec<Holder> {
    let mut servers =
        [Role::Leader, Role::Follower, Role::OtherFollower].map(|role| cluster.address(role));
    let mut holders = Vec::new();
    for &seconds in situation.session_timeouts() {
        let timeout = Duration::from_secs(seconds);
        let holder = |library, servers: &[_], index: u32| Holder {
            library,
            timeout,
            is_watcher: false,
            history: History::default(),
            servers: servers.to_vec(),
            phase: timeout / 3 * index / (3 * PER_MEMBER),
        };
        for index in 0..3 * PER_MEMBER {
            // kazoo keeps this order, so its second choice must vary too.
            let mut order = servers;
            order[1..].rotate_left(usize::from(index % 2 == 1));
            holders.extend(Library::ALL.map(|library| holder(library, &order, index)));
            servers.rotate_left(1);
        }
        if situation == Situation::EventBacklog {
            let relay = start_slow_relay(cluster.address(Role::Follower));
            holders.push(Holder {
                is_watcher: true,
                ..holder(Library::Curator, &[relay], 0)
            });
        }
    }
    holders.sort_by_key(|holder| holder.phase);
    holders
}
