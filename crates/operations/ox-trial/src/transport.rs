//! Reaches the members for the survey.
//!
//! Invariant: no session is opened, so the trial adds nothing to the traffic that it reports.

use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::net::IpAddr;
use std::time::Duration;

use ox_admin::cluster::{AdminToken, ClusterStatus};
use ox_cluster::survey::Transport;
use ox_cluster::target::Target;
use ox_command::four_letter_word::query;
use ox_command::membership::{client_address, probe_port, resolve_host};
use ox_config::{ClientConfig, SaslIdentity};
use ox_proto::{Endpoint, EnsembleConfig};
use ox_tls::TlsClient;

/// The time limit for all addresses of one host.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(15);

#[derive(Clone)]
pub(super) struct SessionlessTransport {
    /// The server that the user has named, to which the token belongs.
    target: Option<Endpoint>,
    token: Option<AdminToken>,
    is_on_member_host: bool,
    tls: Option<TlsClient>,
    /// The other members' plaintext ports, to which `tls` does not apply.
    plaintext_ports: BTreeSet<Endpoint>,
}

impl SessionlessTransport {
    pub(super) fn new(
        config: &EnsembleConfig,
        target: Option<Endpoint>,
        is_on_member_host: bool,
        tls: Option<TlsClient>,
        token: Option<AdminToken>,
    ) -> Self {
        let listed = config
            .members
            .values()
            .filter_map(|line| client_address(line, None));
        let plaintext_ports = BTreeSet::from_iter(listed.filter(|at| Some(at) != target.as_ref()));
        Self {
            target,
            token,
            is_on_member_host,
            tls,
            plaintext_ports,
        }
    }

    pub(super) fn target(&self) -> Option<&Endpoint> {
        self.target.as_ref()
    }

    fn tls_for(&self, server: &Endpoint) -> Option<&TlsClient> {
        if self.plaintext_ports.contains(server) {
            None
        } else {
            self.tls.as_ref()
        }
    }
}

impl Transport for SessionlessTransport {
    fn send_four_letter_word(&self, server: &Endpoint, word: &str) -> io::Result<String> {
        query(server, word, self.tls_for(server))
    }

    fn fetch_config(&self, _: &Endpoint) -> io::Result<String> {
        Err(ErrorKind::Unsupported.into())
    }

    fn fetch_view(&self, server: &Endpoint) -> io::Result<ClusterStatus> {
        let client = ClientConfig {
            tls: self.tls_for(server).cloned(),
            sasl: SaslIdentity::None,
            warnings: Vec::new(),
        };
        let token = if Some(server) == self.target() {
            self.token.clone()
        } else {
            None
        };
        Target::new(server.clone(), client, Vec::new(), token).fetch_view(server)
    }

    /// A refusal counts only on a member's host, because a firewall may refuse any other, and not for a
    /// wildcard, which leads to this host whoever it belongs to.
    fn connect(&self, port: &Endpoint) -> io::Result<()> {
        let connected = probe_port(port, CONNECT_TIMEOUT);
        if !self.is_on_member_host || port.is_wildcard() {
            return connected.map_err(io::Error::other);
        }
        connected
    }

    fn resolve_host(&self, host: &str) -> io::Result<Vec<IpAddr>> {
        resolve_host(host, CONNECT_TIMEOUT)
    }
}
