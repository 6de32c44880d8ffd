//! Describes an ensemble and writes its configuration files.

use std::fmt::Write as _;
use std::fs;
use std::net::Ipv4Addr;
use std::path::Path;
use std::process::Command;

use super::{Ensemble, EnsembleMember};
use crate::faults::namespaces::NETNS_DIR;
use crate::faults::network::VirtualNetwork;
use crate::pki::{CertificateAuthority, CertificateValidity, StoreFormat};
use crate::ports::MemberPorts;
use crate::server::{ServerKind, ServerSetup};
use crate::suite::SkipReason;

/// The last octet of an IP address that no host in the test network has.
const UNUSED_IP_LAST_OCTET: u8 = 253;

/// A builder that configures the members and settings of a test ensemble.
#[derive(Clone, Debug)]
pub struct EnsembleBuilder {
    voters: Vec<ServerKind>,
    observers: Vec<ServerKind>,
    client_ports: ClientPorts,
    lines: Vec<(String, String)>,
    properties: Vec<(String, String)>,
    places: Vec<HostNamespace>,
    /// The host name used in the `server.N` lines, and a wrapper command that runs a server in an
    /// environment where that name resolves.
    name: Option<(String, Vec<String>)>,
    multi_address: bool,
    initial: Option<usize>,
}

/// A network namespace for one member.
#[derive(Clone, Debug)]
pub struct HostNamespace {
    /// The address used by clients and other members.
    pub host: Ipv4Addr,
    /// The address on the second network, which only members use.
    pub second: Ipv4Addr,
    /// The wrapper command that runs a program inside this network namespace.
    pub enter: Vec<String>,
}

impl HostNamespace {
    /// Returns the name under which `ip netns` knows the namespace.
    pub fn name(&self) -> &str {
        self.enter.last().expect("the wrapper names the namespace")
    }

    /// Returns a command that runs its arguments in this namespace.
    pub fn command(&self) -> Command {
        let mut command = Command::new(&self.enter[0]);
        command.args(&self.enter[1..]);
        command
    }

    /// Returns a setup whose server runs in this namespace and sees its cgroup. `ip netns exec` would
    /// remount /sys, and hide the cgroup.
    pub fn enter_with_cgroup(&self, setup: ServerSetup) -> ServerSetup {
        let namespace = format!("--net={NETNS_DIR}/{}", self.name());
        setup.with_wrapper(&["nsenter", &namespace])
    }
}

/// The place in zoo.cfg where the client port is configured.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientPorts {
    /// The client port is set in each server line (`server.1=host:quorum:election:role;host:port`),
    /// so every member knows all client ports.
    InServerLines,
    /// The client port is set with a separate `clientPort` key, as before ZooKeeper 3.5.
    InClientPortKey,
}

impl EnsembleBuilder {
    /// Creates an ensemble configuration with one voter for each entry in `kinds`, and with the
    /// client ports in the `server.N` lines. A short `tickTime` keeps tests fast, and high values
    /// for initLimit and syncLimit keep them stable on slow machines.
    pub fn with_voters(kinds: &[ServerKind]) -> Self {
        let plan = Self {
            voters: kinds.to_vec(),
            observers: Vec::new(),
            client_ports: ClientPorts::InServerLines,
            lines: Vec::new(),
            properties: Vec::new(),
            places: Vec::new(),
            name: None,
            multi_address: false,
            initial: None,
        };
        plan.with_config("tickTime", "500")
            .with_config("initLimit", "40")
            .with_config("syncLimit", "20")
            .with_config("maxSessionTimeout", "120000")
    }

    /// Sets `tickTime`, `initLimit` and `syncLimit` as in `zoo_sample.cfg`.
    #[must_use]
    pub fn with_sample_timing(self) -> Self {
        self.with_config("tickTime", "2000")
            .with_config("initLimit", "10")
            .with_config("syncLimit", "5")
    }

    /// Sets the observers, one for each given server implementation.
    #[must_use]
    pub fn with_observers(mut self, kinds: &[ServerKind]) -> Self {
        self.observers = kinds.to_vec();
        self
    }

    /// Sets where in zoo.cfg the client ports are configured.
    #[must_use]
    pub fn client_ports(mut self, client_ports: ClientPorts) -> Self {
        self.client_ports = client_ports;
        self
    }

    /// Sets a key in every member's zoo.cfg.
    #[must_use]
    pub fn with_config(mut self, key: &str, value: &str) -> Self {
        self.lines.push((key.to_owned(), value.to_owned()));
        self
    }

    /// Sets a Java system property on every member.
    #[must_use]
    pub fn with_property(mut self, name: &str, value: &str) -> Self {
        self.properties.push((name.to_owned(), value.to_owned()));
        self
    }

    /// Requires TLS and SASL on the quorum ports, with the credentials in `dir`.
    pub fn with_quorum_tls_and_sasl(mut self, dir: &Path) -> Result<Self, SkipReason> {
        let authority = CertificateAuthority::new(&dir.join("pki"))?;
        authority.issue("member", "CN=Member", CertificateValidity::Now);
        self.lines
            .extend(authority.config_entries("ssl.quorum", "member", StoreFormat::Pkcs12));
        for key in [
            "sslQuorum",
            "quorum.auth.enableSasl",
            "quorum.auth.learnerRequireSasl",
            "quorum.auth.serverRequireSasl",
        ] {
            self = self.with_config(key, "true");
        }
        let module = "org.apache.zookeeper.server.auth.DigestLoginModule required";
        let sections = format!(
            "QuorumServer {{ {module} user_member=\"secret\"; }};\n\
             QuorumLearner {{ {module} username=\"member\" password=\"secret\"; }};\n"
        );
        let jaas = dir.join("jaas.conf");
        fs::write(&jaas, sections).expect("write the file");
        Ok(self
            .with_property("java.security.auth.login.config", &jaas.to_string_lossy())
            .with_property("zookeeper.fips-mode", "false"))
    }

    /// Returns the members' system properties as `-D` flags, separated by spaces.
    pub fn property_flags(&self) -> String {
        let flags = self
            .properties
            .iter()
            .map(|(name, value)| format!("-D{name}={value}"));
        flags.collect::<Vec<_>>().join(" ")
    }

    /// Runs each member in one of these network namespaces instead of on loopback.
    #[must_use]
    pub fn with_namespaces(mut self, namespaces: Vec<HostNamespace>) -> Self {
        self.places = namespaces;
        self
    }

    /// Uses the host name `name` instead of the loopback address in the `server.N` lines.
    /// `wrapper_command` must run the server in an environment where that name resolves.
    #[must_use]
    pub fn with_host_name(mut self, name: &str, wrapper_command: Vec<String>) -> Self {
        self.name = Some((name.to_owned(), wrapper_command));
        self
    }

    /// Configures each member with multiple addresses: one on each of the two networks, and one
    /// that is unreachable.
    #[must_use]
    pub fn with_multi_address(mut self) -> Self {
        self.multi_address = true;
        self.with_property("zookeeper.multiAddress.enabled", "true")
    }

    /// Limits the initial membership to the given number of voters. The remaining servers are
    /// configured to join later: each one lists only the initial members and itself in its
    /// configuration.
    #[must_use]
    pub fn with_initial_voters(mut self, voters: usize) -> Self {
        self.initial = Some(voters);
        self
    }

    /// Starts the ensemble in its own temporary directory, and waits until all members are serving.
    #[track_caller]
    pub fn start(&self) -> Result<Ensemble, SkipReason> {
        let mut ensemble = self.build();
        ensemble.start_all()?;
        Ok(ensemble)
    }

    /// Configures the ensemble in its own temporary directory, without starting it.
    pub fn build(&self) -> Ensemble {
        let dir = tempfile::tempdir().expect("create a temporary directory");
        let mut ensemble = self.write_configs(dir.path());
        ensemble.temp_dir = Some(dir);
        ensemble
    }

    /// Returns the number of voters and observers.
    pub(crate) fn member_count(&self) -> usize {
        self.voters.len() + self.observers.len()
    }

    /// Like [`Self::build`], but gives each member a host on a new virtual network.
    pub fn build_on_network(self) -> Result<Ensemble, SkipReason> {
        let hosts = u8::try_from(self.member_count());
        let network = VirtualNetwork::create(hosts.expect("fewer than 256 members"))?;
        let mut ensemble = self.with_namespaces(network.host_namespaces()).build();
        ensemble.network = Some(network);
        Ok(ensemble)
    }

    /// Configures the ensemble in `base_dir`, without starting it.
    pub fn write_configs(&self, base_dir: &Path) -> Ensemble {
        let kinds: Vec<ServerKind> = self.voters.iter().chain(&self.observers).copied().collect();
        let ports = |index: usize| match self.places.get(index) {
            Some(place) => MemberPorts::with_default_ports(place.host),
            None => MemberPorts::reserve(),
        };
        let ports: Vec<MemberPorts> = (0..kinds.len()).map(ports).collect();
        let server_lines: Vec<(String, String)> = ports
            .iter()
            .enumerate()
            .map(|(index, ports)| self.server_line(index, ports))
            .collect();
        let members = kinds
            .iter()
            .zip(ports)
            .enumerate()
            .map(|(index, (kind, ports))| {
                let dir = base_dir.join(format!("server-{}", index + 1));
                let mut setup = ServerSetup::new(*kind, &dir);
                let initial = self.initial.unwrap_or(usize::MAX);
                let own = server_lines.iter().enumerate();
                let own = own.filter(|(line, _)| *line < initial || *line == index);
                let own = own.map(|(_, line)| line);
                for (key, value) in own.chain(&self.lines) {
                    setup = setup.with_config(key, value);
                }
                for (name, value) in &self.properties {
                    setup = setup.with_property(name, value);
                }
                if self.voters.len() <= index {
                    setup = setup.with_config("peerType", "observer");
                }
                if let Some((_, enter)) = &self.name {
                    let args: Vec<&str> = enter.iter().map(String::as_str).collect();
                    setup = setup.with_wrapper(&args);
                }
                if let Some(place) = self.places.get(index) {
                    let args: Vec<&str> = place.enter.iter().map(String::as_str).collect();
                    setup = setup.with_host(place.host).with_wrapper(&args);
                }
                let client = ports.client;
                setup = match self.client_ports {
                    ClientPorts::InServerLines => setup.with_port_in_server_line(client),
                    ClientPorts::InClientPortKey => setup
                        .with_config("clientPort", &client.to_string())
                        .with_config("clientPortAddress", &ports.host.to_string()),
                };
                let data = dir.join("data");
                fs::create_dir_all(&data).expect("create the directory");
                fs::write(data.join("myid"), format!("{}\n", index + 1)).expect("write the file");
                let (_, line) = &server_lines[index];
                EnsembleMember {
                    kind: *kind,
                    line: line.clone(),
                    setup,
                    ports,
                    server: None,
                    paused: false,
                    runs: 0,
                }
            });
        Ensemble {
            members: members.collect(),
            base_dir: base_dir.to_owned(),
            expects_files_alarm: false,
            network: None,
            temp_dir: None,
        }
    }

    fn server_line(&self, index: usize, ports: &MemberPorts) -> (String, String) {
        let role = if index < self.voters.len() {
            "participant"
        } else {
            "observer"
        };
        let MemberPorts {
            host,
            quorum,
            election,
            ..
        } = ports;
        let host = match &self.name {
            Some((name, _)) => name.clone(),
            None => host.to_string(),
        };
        let mut value = format!("{host}:{quorum}:{election}:{role}");
        if self.multi_address {
            let second = self.places[index].second;
            let [a, b, c, _] = second.octets();
            for more in [second, Ipv4Addr::new(a, b, c, UNUSED_IP_LAST_OCTET)] {
                write!(value, "|{more}:{quorum}:{election}:{role}").expect("write to a String");
            }
        }
        if self.client_ports == ClientPorts::InServerLines {
            write!(value, ";{host}:{}", ports.client).expect("write to a String");
        }
        (format!("server.{}", index + 1), value)
    }
}
