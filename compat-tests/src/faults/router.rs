//! Routes the IP packets between the hosts of a [`VirtualNetwork`] through this process, which drops,
//! delays and paces them. TCP retransmission and congestion control are therefore real.
//!
//! Invariant: traffic between a host and the test process is not affected with
//! [`Routing::Hosts`].

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tun_tap::{Iface, Mode};

use super::network::VirtualNetwork;
use super::run;
use crate::ensemble::ServerId;
use crate::suite::SkipReason;

/// The transmission time that a paced link buffers before it drops packets.
const BUFFER_TIME: Duration = Duration::from_millis(100);

const ETHERNET_MTU: usize = 1500;
const JUMBO_MTU: usize = 9000;
/// The nice value of the threads of [`Routing::LowOverhead`].
const RAISED_PRIORITY: i32 = -10;

/// The ID of the test process and its children. Hosts are numbered from 1.
const CLIENTS: ServerId = 0;

/// The conditions in one direction between two hosts. The default is a perfect link.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct LinkConditions {
    /// The one-way delay.
    pub delay: Duration,
    /// The fraction of packets that is dropped.
    pub loss: f64,
    /// The bandwidth in Mbit/s, if it is limited.
    pub megabits: Option<u32>,
}

impl LinkConditions {
    /// A link that drops every packet.
    pub const OUTAGE: Self = Self {
        delay: Duration::ZERO,
        loss: 1.0,
        megabits: None,
    };

    /// Returns a link with this round trip and unlimited bandwidth.
    pub fn with_round_trip(round_trip: Duration) -> Self {
        Self {
            delay: round_trip / 2,
            ..Self::default()
        }
    }
}

/// The traffic that passes through the router.
#[derive(Clone, Copy, Debug)]
pub enum Routing {
    /// The traffic between the hosts. The clients bypass the router, which would limit their rate.
    Hosts,
    /// Also that of the clients, which are the test process and its children. All clients share one
    /// link to each host.
    HostsAndClients,
    /// Like `HostsAndClients`, but keeps the delays accurate on a busy machine: the links carry jumbo
    /// frames, and the router's threads get a higher priority if that is permitted.
    LowOverhead,
}

type LinkTable = Arc<Mutex<BTreeMap<(ServerId, ServerId), LinkConditions>>>;

/// A packet and the time at which it arrives.
type Transit = (Instant, Vec<u8>);

/// A network namespace whose packets are routed.
struct Endpoint {
    id: ServerId,
    address: Ipv4Addr,
    /// The name of the namespace, or `None` for that of the test process.
    namespace: Option<String>,
}

/// A packet router. Its threads run until the network is deleted.
#[derive(Debug)]
pub struct PacketRouter {
    hosts: usize,
    links: LinkTable,
}

impl PacketRouter {
    /// Takes over the traffic. `seed` determines which packets are lost.
    pub(crate) fn start(
        network: &VirtualNetwork,
        routing: Routing,
        seed: u64,
    ) -> Result<Self, SkipReason> {
        // On Linux, the priority belongs to a thread, and the threads that it spawns inherit it.
        let start_with_priority = || {
            let _ = rustix::process::setpriority_process(None, RAISED_PRIORITY);
            Self::start_between(&all_endpoints(network), seed, JUMBO_MTU)
        };
        match routing {
            Routing::Hosts => Self::start_between(&host_endpoints(network), seed, ETHERNET_MTU),
            Routing::HostsAndClients => {
                Self::start_between(&all_endpoints(network), seed, ETHERNET_MTU)
            }
            Routing::LowOverhead => thread::scope(|scope| scope.spawn(start_with_priority).join())
                .expect("start the router"),
        }
    }

    fn start_between(endpoints: &[Endpoint], seed: u64, mtu: usize) -> Result<Self, SkipReason> {
        let devices = endpoints
            .iter()
            .map(|endpoint| create_device(endpoint, endpoints, mtu));
        let devices: Vec<_> = devices
            .collect::<Result<_, _>>()
            .map_err(|error| SkipReason(format!("cannot create a TUN device: {error}")))?;
        let links = LinkTable::default();
        for (source, device) in endpoints.iter().zip(&devices) {
            let from = source.id;
            let mut routes = BTreeMap::new();
            for (to, target) in endpoints.iter().zip(&devices) {
                let (sender, receiver) = channel();
                let target = Arc::clone(target);
                thread::spawn(move || deliver(&receiver, &target));
                routes.insert(to.address, (to.id, sender, Instant::now()));
            }
            let (device, links) = (Arc::clone(device), Arc::clone(&links));
            thread::spawn(move || forward(from, &device, routes, &links, seed));
        }
        let hosts = endpoints.iter().filter(|end| end.id != CLIENTS).count();
        Ok(Self { hosts, links })
    }

    /// Applies `conditions` to the links from and to the `affected` hosts. All other links between
    /// hosts become perfect.
    pub fn set_conditions(&self, affected: &[ServerId], conditions: LinkConditions) {
        let mut links = self.links.lock().expect("no thread has panicked");
        links.retain(|&(from, to), _| from == CLIENTS || to == CLIENTS);
        for &host in affected {
            for other in 1..=self.hosts {
                links.extend([((host, other), conditions), ((other, host), conditions)]);
            }
        }
    }

    /// Applies `conditions` to all links between hosts.
    pub fn set_all_conditions(&self, conditions: LinkConditions) {
        self.set_conditions(&Vec::from_iter(1..=self.hosts), conditions);
    }

    /// Applies `conditions` to the links between the clients and each host.
    pub fn set_client_conditions(&self, conditions: LinkConditions) {
        let mut links = self.links.lock().expect("no thread has panicked");
        for host in 1..=self.hosts {
            links.extend([((CLIENTS, host), conditions), ((host, CLIENTS), conditions)]);
        }
    }
}

fn all_endpoints(network: &VirtualNetwork) -> Vec<Endpoint> {
    let mut endpoints = host_endpoints(network);
    endpoints.push(Endpoint {
        id: CLIENTS,
        address: network.bridge_address(),
        namespace: None,
    });
    endpoints
}

fn host_endpoints(network: &VirtualNetwork) -> Vec<Endpoint> {
    let hosts = (1..).zip(network.host_namespaces());
    let endpoints = hosts.map(|(id, host)| Endpoint {
        id,
        address: host.host,
        namespace: Some(host.name().to_owned()),
    });
    endpoints.collect()
}

/// Creates a device in an endpoint's namespace, and routes the other endpoints' addresses to it.
fn create_device(endpoint: &Endpoint, all: &[Endpoint], mtu: usize) -> Result<Arc<Iface>, String> {
    let name = format!("oxt{}-{}", std::process::id(), endpoint.id);
    let device = Iface::without_packet_info(&name, Mode::Tun).map_err(|error| error.to_string())?;
    let mut ip = vec!["ip"];
    if let Some(namespace) = &endpoint.namespace {
        run(&["ip", "link", "set", &name, "netns", namespace])?;
        ip.extend(["-n", namespace]);
    }
    let run_ip = |args: String| run(&Vec::from_iter(ip.iter().copied().chain(args.split(' '))));
    run_ip(format!("link set {name} mtu {mtu} txqueuelen 10000 up"))?;
    for other in all.iter().filter(|other| other.id != endpoint.id) {
        run_ip(format!(
            "route add {}/32 dev {name} src {} congctl cubic",
            other.address, endpoint.address
        ))?;
    }
    Ok(Arc::new(device))
}

/// Queues the packets of one host. `routes` has the ID and queue of each destination, and the time
/// until which the link to it is busy.
fn forward(
    from: ServerId,
    device: &Iface,
    mut routes: BTreeMap<Ipv4Addr, (ServerId, Sender<Transit>, Instant)>,
    links: &LinkTable,
    seed: u64,
) {
    let mut random = StdRng::seed_from_u64(seed ^ from as u64);
    let mut buffer = [0; JUMBO_MTU];
    while let Ok(length) = device.recv(&mut buffer) {
        let is_ipv4 = buffer[0] >> 4 == 4;
        let destination = Ipv4Addr::new(buffer[16], buffer[17], buffer[18], buffer[19]);
        let Some((to, queue, busy_until)) = routes.get_mut(&destination).filter(|_| is_ipv4) else {
            continue;
        };
        let link = links
            .lock()
            .expect("no thread has panicked")
            .get(&(from, *to))
            .copied();
        let (link, now) = (link.unwrap_or_default(), Instant::now());
        if random.random_bool(link.loss) || now + BUFFER_TIME < *busy_until {
            continue;
        }
        let nanos = |megabits| length as u64 * 8000 / u64::from(megabits);
        *busy_until = now.max(*busy_until) + Duration::from_nanos(link.megabits.map_or(0, nanos));
        let sent = queue.send((*busy_until + link.delay, buffer[..length].to_vec()));
        sent.expect("the link outlives its queue");
    }
}

fn deliver(queue: &Receiver<Transit>, target: &Iface) {
    for (due, packet) in queue {
        thread::sleep(due.saturating_duration_since(Instant::now()));
        // A packet for a deleted host is lost.
        let _ = target.send(&packet);
    }
}
