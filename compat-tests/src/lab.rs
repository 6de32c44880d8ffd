//! Servers on a virtual network, behind a packet router that delays, limits and drops their traffic.

use std::fmt;
use std::net::{SocketAddr, TcpStream};
use std::process::Command;
use std::time::{Duration, Instant};

use crate::ensemble::{Ensemble, EnsembleBuilder, HostNamespace};
use crate::faults::network::VirtualNetwork;
use crate::faults::require_root_and_commands;
use crate::faults::router::{LinkConditions, PacketRouter, Routing};
use crate::faults::slow_sync::SlowSync;
use crate::ports::ReservedPort;
use crate::programs::assert_succeeds;
use crate::server::{Server, ServerKind, ServerSetup};
use crate::suite::SkipReason;
use tempfile::TempDir;

/// The longest session timeout of a standalone server, with which a test's clients need no pings.
pub const LONG_SESSION_MS: i32 = 120_000;

/// The servers of a [`Deployment`].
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

/// Hosts and their router. It must outlive the servers on its hosts.
pub struct Lab {
    pub router: PacketRouter,
    used_hosts: usize,
    network: VirtualNetwork,
}

impl Lab {
    /// Creates `hosts` hosts with perfect links. `seed` determines which packets a lossy link drops.
    pub fn create(hosts: u8, routing: Routing, seed: u64) -> Result<Self, SkipReason> {
        let network = VirtualNetwork::create(hosts)?;
        Ok(Self {
            router: PacketRouter::start(&network, routing, seed)?,
            used_hosts: 0,
            network,
        })
    }

    /// Creates `hosts` hosts with this round trip between them.
    pub fn with_round_trip(
        hosts: u8,
        routing: Routing,
        round_trip: Duration,
    ) -> Result<Self, SkipReason> {
        let lab = Self::create(hosts, routing, 0)?;
        let link = LinkConditions::with_round_trip(round_trip);
        lab.router.set_all_conditions(link);
        Ok(lab)
    }

    /// Returns all hosts, in the order of their numbers.
    pub fn hosts(&self) -> Vec<HostNamespace> {
        self.network.host_namespaces()
    }

    fn take_hosts(&mut self, count: usize) -> Vec<HostNamespace> {
        let hosts = self.hosts()[self.used_hosts..][..count].to_vec();
        self.used_hosts += count;
        hosts
    }

    /// Configures an ensemble on unused hosts, without starting it. The members of the first ensemble
    /// have the numbers of their hosts as IDs.
    pub fn build(&mut self, builder: EnsembleBuilder) -> Ensemble {
        let hosts = self.take_hosts(builder.member_count());
        builder.with_namespaces(hosts).build()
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
        let host = self.take_hosts(1).remove(0);
        let (home, sync) = measured_syncs()?;
        let port = ReservedPort::reserve();
        let setup = host
            .enter_with_cgroup(ServerSetup::new(kind, home.path()))
            .with_host(host.host)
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
        let hosts = self.take_hosts(3);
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
    require_root_and_commands(&["nsenter", "ss"])?;
    let dir = tempfile::tempdir().expect("create a temporary directory");
    let sync = SlowSync::new(dir.path())?;
    sync.set_duration(Duration::ZERO);
    Ok((dir, sync))
}

enum Servers {
    Standalone(Server),
    Ensemble(Ensemble, Vec<HostNamespace>),
}

/// Running servers whose syncs are measured.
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
