//! Finds the quorum addresses of an ensemble's voters.

use std::time::Duration;

use ox_config::{Config, KnownHosts};
use ox_proto::{Endpoint, EnsembleConfig};
use ox_server::QuorumCredentials;
use ox_txnlog::CallerError;

/// The voting members of an ensemble, and the credentials for their quorum ports.
#[derive(Clone)]
pub struct VotingMembers {
    /// The name and quorum addresses of each voter.
    pub(crate) members: Vec<(String, Vec<Endpoint>)>,
    pub(crate) credentials: QuorumCredentials,
    known_hosts: KnownHosts,
    /// The host that any other wildcard address stands for.
    own_host: String,
    /// How long an Apache ZooKeeper leader's snapshot may take, if that exceeds the default limit.
    pub snapshot_timeout: Duration,
}

impl VotingMembers {
    /// Uses the `membership` that `server` reported, without credentials.
    pub fn from_server(membership: &str, server: &Endpoint) -> Result<Self, CallerError> {
        Ok(Self {
            members: voter_quorum_addresses(&EnsembleConfig::parse(membership)?, &server.host),
            credentials: QuorumCredentials::default(),
            known_hosts: KnownHosts::default(),
            own_host: server.host.clone(),
            snapshot_timeout: Duration::ZERO,
        })
    }

    /// Uses the credentials in a member's configuration.
    pub fn from_config(config: &Config, members: &EnsembleConfig) -> Result<Self, CallerError> {
        let mut known_hosts = config
            .ensemble
            .as_ref()
            .map(KnownHosts::read)
            .unwrap_or_default();
        Ok(Self {
            members: voter_quorum_addresses(&known_hosts.resolve(members), "localhost"),
            known_hosts,
            credentials: QuorumCredentials::from_config(config)?,
            own_host: "localhost".into(),
            snapshot_timeout: Duration::ZERO,
        })
    }

    pub(crate) fn reconfigure(&mut self, config: &EnsembleConfig) {
        self.members = voter_quorum_addresses(&self.known_hosts.resolve(config), &self.own_host);
    }
}

/// Returns the name and quorum addresses of each voter.
fn voter_quorum_addresses(
    config: &EnsembleConfig,
    queried_host: &str,
) -> Vec<(String, Vec<Endpoint>)> {
    let voters = config.voters().map(|id| {
        let addresses = config.members[&id].addresses.iter().map(|address| {
            let Endpoint { host, port } = address.quorum_endpoint();
            // Replace a wildcard address with the host that the user named.
            match host.as_str() {
                "0.0.0.0" | "::" => Endpoint::new(queried_host, port),
                _ => Endpoint::new(host, port),
            }
        });
        let addresses: Vec<Endpoint> = addresses.collect();
        let names: Vec<String> = addresses.iter().map(ToString::to_string).collect();
        (
            format!("server.{} at {}", id.0, names.join(" or ")),
            addresses,
        )
    });
    voters.collect()
}
