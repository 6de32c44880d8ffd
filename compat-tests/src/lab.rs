//! Servers on a virtual network, whose members and clients all sit behind the packet router.

use std::fmt;
use std::net::{SocketAddr, TcpStream};
use std::process::Command;
use std::time::{Duration, Instant};

use crate::ensemble::{Ensemble, EnsembleBuilder, HostNamespace};
use crate::faults::namespaces::NETNS_DIR;
use crate::faults::network::VirtualNetwork;
use crate::faults::require_root_and_commands;
use crate::faults::router::{LinkConditions, PacketRouter};
use crate::faults::slow_sync::SlowSync;
use crate::ports::ReservedPort;
use crate::programs::assert_succeeds;
use crate::server::{Server, ServerKind, ServerSetup};
use crate::suite::SkipReason;
use tempfile::TempDir;

/// The longest session timeout of a standalone server, with which a test's clients need no pings.
pub const LONG_SESSION_MS: i32 = 120_000;

#[derive(Clone, Copy)]
pub enum Topology {
    Standalone,
    /// Three members, of which the clients use a follower.
    Ensemble,
}

impl Topology {
    pub fn hosts(self) -> u8 {
        match self {
            Self::Standalone => 1,
            Self::Ensemble => 3,
        }
    }
}

/// Returns the conditions of a link with this round trip and unlimited bandwidth.
pub fn link_with(round_trip: Duration) -> LinkConditions {
    LinkConditions {
        delay: round_trip / 2,
        ..LinkConditions::default()
    }
}

/// A network that must outlive its deployments.
pub struct Lab {
    pub router: PacketRouter,
    unused_hosts: Vec<HostNamespace>,
    _network: VirtualNetwork,
}

impl Lab {
    /// Creates `hosts` hosts with this round trip between them.
    pub fn create(hosts: u8, round_trip: Duration) -> Result<Self, SkipReason> {
        Self::create_with(hosts, round_trip, PacketRouter::start_with_clients)
    }

    /// Like [`Self::create`], but the clients bypass the router, which would limit their rate.
    pub fn create_with_local_clients(hosts: u8, round_trip: Duration) -> Result<Self, SkipReason> {
        Self::create_with(hosts, round_trip, PacketRouter::start)
    }

    fn create_with(
        hosts: u8,
        round_trip: Duration,
        start_router: fn(&VirtualNetwork, u64) -> Result<PacketRouter, SkipReason>,
    ) -> Result<Self, SkipReason> {
        require_root_and_commands(&["nsenter", "ss"])?;
        let network = VirtualNetwork::create(hosts)?;
        let router = start_router(&network, 0)?;
        router.set_conditions(&Vec::from_iter(1..=hosts.into()), link_with(round_trip));
        Ok(Self {
            router,
            unused_hosts: network.host_namespaces(),
            _network: network,
        })
    }

    /// Starts servers on unused hosts. Their syncs are measured, but not prolonged.
    pub fn deploy(
        &mut self,
        kind: ServerKind,
        topology: Topology,
    ) -> Result<Deployment, SkipReason> {
        match topology {
            Topology::Standalone => self.deploy_standalone(kind, Ok),
            Topology::Ensemble => self.deploy_ensemble(kind, |setup| setup),
        }
    }

    pub fn deploy_standalone(
        &mut self,
        kind: ServerKind,
        configure: impl FnOnce(ServerSetup) -> Result<ServerSetup, SkipReason>,
    ) -> Result<Deployment, SkipReason> {
        let host = self.unused_hosts.remove(0);
        let (home, sync) = measured_syncs()?;
        let port = ReservedPort::reserve();
        // `ip netns exec` would remount /sys, and hide the server's cgroup.
        let namespace = format!("--net={NETNS_DIR}/{}", host.name());
        let setup = ServerSetup::new(kind, home.path())
            .with_host(host.host)
            .with_wrapper(&["nsenter", &namespace])
            .with_config("clientPort", &port.number().to_string())
            .with_config("maxSessionTimeout", &LONG_SESSION_MS.to_string());
        Ok(Deployment {
            servers: Servers::Standalone(configure(sync.preload(setup))?.start()?),
            sync,
            _home: home,
        })
    }

    pub fn deploy_ensemble(
        &mut self,
        kind: ServerKind,
        configure: impl Fn(ServerSetup) -> ServerSetup,
    ) -> Result<Deployment, SkipReason> {
        let hosts = Vec::from_iter(self.unused_hosts.drain(..3));
        let (home, sync) = measured_syncs()?;
        let mut ensemble = EnsembleBuilder::with_voters(&[kind; 3])
            .with_sample_timing()
            .with_namespaces(hosts.clone())
            .build();
        for sid in ensemble.server_ids() {
            ensemble.update_setup(sid, |setup| configure(sync.preload(setup)));
        }
        ensemble.start_all()?;
        Ok(Deployment {
            servers: Servers::Ensemble(ensemble, hosts),
            sync,
            _home: home,
        })
    }
}

fn measured_syncs() -> Result<(TempDir, SlowSync), SkipReason> {
    let dir = tempfile::tempdir().expect("create a temporary directory");
    let sync = SlowSync::new(dir.path())?;
    sync.set_duration(Duration::ZERO);
    Ok((dir, sync))
}

enum Servers {
    Standalone(Server),
    Ensemble(Ensemble, Vec<HostNamespace>),
}

pub struct Deployment {
    servers: Servers,
    pub sync: SlowSync,
    _home: TempDir,
}

impl Deployment {
    /// Returns the server that the clients use.
    pub fn server(&self) -> &Server {
        match &self.servers {
            Servers::Standalone(server) => server,
            Servers::Ensemble(ensemble, _) => ensemble.server(ensemble.learner_ids()[0]),
        }
    }

    pub fn all_servers(&self) -> Vec<&Server> {
        match &self.servers {
            Servers::Standalone(server) => vec![server],
            Servers::Ensemble(ensemble, _) => {
                let ids = ensemble.server_ids().into_iter();
                ids.map(|sid| ensemble.server(sid)).collect()
            }
        }
    }

    pub fn measure_conditions(&self) -> Conditions {
        Conditions {
            sync: self.sync.median_duration(),
            client_round_trip: median_connect_time(self.server().address()),
            member_round_trip: match &self.servers {
                Servers::Standalone(_) => None,
                Servers::Ensemble(ensemble, hosts) => {
                    let millis = quorum_round_trip_ms(ensemble, hosts);
                    Some(Duration::from_secs_f64(millis / 1e3))
                }
            },
        }
    }
}

/// The measured sync time and round trips of a deployment.
pub struct Conditions {
    sync: Duration,
    client_round_trip: Duration,
    member_round_trip: Option<Duration>,
}

impl Conditions {
    /// Returns the least time for a write to [`Deployment::server`]. Through a follower, the request,
    /// the proposal, the acknowledgment and the commit each cross a link.
    pub fn write_limit(&self) -> Duration {
        self.client_round_trip + 2 * self.member_round_trip.unwrap_or_default() + self.sync
    }
}

impl fmt::Display for Conditions {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (sync, client) = (self.sync, self.client_round_trip);
        write!(formatter, "sync {sync:.2?}, client round trip {client:.2?}")?;
        if let Some(members) = self.member_round_trip {
            write!(formatter, ", member round trip {members:.2?}")?;
        }
        Ok(())
    }
}

fn median_connect_time(address: SocketAddr) -> Duration {
    let mut times = [(); 9].map(|()| {
        let started = Instant::now();
        let _stream = TcpStream::connect(address).expect("connect to the server");
        started.elapsed()
    });
    times.sort_unstable();
    times[times.len() / 2]
}

/// Returns the shortest round trip that the kernel has seen from the follower to the leader.
fn quorum_round_trip_ms(ensemble: &Ensemble, hosts: &[HostNamespace]) -> f64 {
    let (_, port) = ensemble.peer_ports(ensemble.wait_for_leader());
    let follower = hosts[ensemble.learner_ids()[0] - 1].name();
    let filter = format!("dport = :{port}");
    let sockets =
        assert_succeeds(Command::new("ss").args(["--net", follower, "--tcp", "--info", &filter]));
    let mut fields = sockets.split_whitespace();
    let found = fields.find_map(|field| field.strip_prefix("minrtt:")?.parse().ok());
    found.unwrap_or_else(|| panic!("no round trip in:\n{sockets}"))
}
