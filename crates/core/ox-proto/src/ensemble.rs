//! Ensemble membership configuration and its text form.
//!
//! Servers exchange the text in elections and in NEWLEADER, and store it in `/zookeeper/config`.
//! Source: `QuorumPeer.QuorumServer`, `QuorumMaj`, `QuorumHierarchical`; quorum.md 1.2 and 1.3.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use crate::{Endpoint, ServerId};

mod change;
mod parse;
#[cfg(test)]
mod tests;

pub use change::{ReconfigError, ReconfigRules};
pub use parse::{ConfigTextError, MemberError};

/// The role of an ensemble member: voting participant or non-voting observer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum MemberRole {
    #[default]
    Participant,
    /// A non-voting member that receives committed transactions.
    Observer,
}

/// One address of a member.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct PeerAddress {
    /// A host name or IP address. IPv6 addresses have no brackets.
    pub host: String,
    /// The port that learners connect to.
    pub quorum_port: u16,
    /// The port for leader election.
    pub election_port: u16,
}

impl PeerAddress {
    pub fn quorum_endpoint(&self) -> Endpoint {
        Endpoint::new(self.host.clone(), self.quorum_port)
    }

    pub fn election_endpoint(&self) -> Endpoint {
        Endpoint::new(self.host.clone(), self.election_port)
    }
}

/// A member's client address, from its `server.N` line.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ClientAddress {
    /// A host name or IP address. Defaults to `0.0.0.0`.
    pub host: String,
    pub port: u16,
}

impl ClientAddress {
    /// The wildcard address, used if a `server.N` line specifies no client host.
    pub const ANY_HOST: &str = "0.0.0.0";
}

/// An ensemble member, as defined by a `server.N` line.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct EnsembleMember {
    pub role: MemberRole,
    /// The member's quorum and election addresses, in order. There is at least one. Multiple
    /// addresses require `multiAddress.enabled`.
    pub addresses: Vec<PeerAddress>,
    /// The plaintext client address, if specified.
    pub client: Option<ClientAddress>,
    /// The TLS client address, if specified. Apache ZooKeeper supports it only since 3.10.
    pub secure_client: Option<ClientAddress>,
}

/// A membership configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct EnsembleConfig {
    /// The zxid of the reconfiguration that created this configuration, or 0.
    pub version: i64,
    pub members: BTreeMap<ServerId, EnsembleMember>,
    /// The groups of a hierarchical quorum, by group ID. With groups, a quorum is a weighted
    /// majority in a majority of the groups. Without groups, it is a majority of the participants.
    pub groups: BTreeMap<i64, BTreeSet<ServerId>>,
    /// The voting weight of each participant. Used only if groups are configured.
    pub weights: BTreeMap<ServerId, i64>,
}

impl EnsembleConfig {
    pub fn voters(&self) -> impl Iterator<Item = ServerId> + '_ {
        self.members
            .iter()
            .filter(|(_, member)| member.role == MemberRole::Participant)
            .map(|(&id, _)| id)
    }

    pub fn is_voter(&self, server: ServerId) -> bool {
        self.members
            .get(&server)
            .is_some_and(|member| member.role == MemberRole::Participant)
    }

    /// Returns a member's voting weight. A member with weight 0 is never elected.
    pub fn voting_weight(&self, server: ServerId) -> i64 {
        if self.groups.is_empty() {
            1
        } else {
            self.weights.get(&server).copied().unwrap_or(1)
        }
    }
}

/// Formats the role as it appears in a `server.N` line.
impl fmt::Display for MemberRole {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Participant => "participant",
            Self::Observer => "observer",
        })
    }
}

/// Formats the address as `host:quorumPort:electionPort`.
impl fmt::Display for PeerAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (host, quorum, election) = (&self.host, self.quorum_port, self.election_port);
        if host.contains(':') {
            write!(f, "[{host}]:{quorum}:{election}")
        } else {
            write!(f, "{host}:{quorum}:{election}")
        }
    }
}

/// Formats the member as the value of a `server.N` line.
impl fmt::Display for EnsembleMember {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut addresses: Vec<_> = self.addresses.iter().collect();
        addresses.sort();
        for (index, address) in addresses.into_iter().enumerate() {
            let separator = if index == 0 { "" } else { "|" };
            write!(f, "{separator}{address}")?;
        }
        write!(f, ":{}", self.role)?;
        match (&self.client, &self.secure_client) {
            (None, None) => Ok(()),
            (Some(client), None) => write!(f, ";{client}"),
            (None, Some(secure)) => write!(f, ";;{secure}"),
            (Some(client), Some(secure)) => write!(f, ";{client};{secure}"),
        }
    }
}

/// Formats the address as `host:port`.
impl fmt::Display for ClientAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.host.contains(':') {
            write!(f, "[{}]:{}", self.host, self.port)
        } else {
            write!(f, "{}:{}", self.host, self.port)
        }
    }
}

/// Formats the configuration in the text format that servers send to each other.
impl fmt::Display for EnsembleConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (id, member) in &self.members {
            writeln!(f, "server.{}={member}", id.0)?;
        }
        for (group, members) in &self.groups {
            let members: Vec<_> = members.iter().map(|id| id.0.to_string()).collect();
            writeln!(f, "group.{group}={}", members.join(":"))?;
        }
        if !self.groups.is_empty() {
            for (id, weight) in &self.weights {
                writeln!(f, "weight.{}={weight}", id.0)?;
            }
        }
        write!(f, "version={:x}", self.version)
    }
}
