//! Finds the quorum addresses of an ensemble's voters.

use ox_client::Error;
use ox_config::Config;
use ox_proto::{Endpoint, EnsembleConfig, ErrorCode};
use ox_server::QuorumCredentials;
use ox_txnlog::CallerError;

use crate::access::ServerTarget;
use crate::config_znode::{is_own_membership, is_standalone};
use crate::four_letter_word::query;
use crate::remote_tree;

/// The voting members of an ensemble, and the credentials for their quorum ports.
#[derive(Clone)]
pub(crate) struct VotingMembers {
    /// The name and quorum addresses of each voter.
    pub(super) members: Vec<(String, Vec<Endpoint>)>,
    pub(super) credentials: QuorumCredentials,
    /// The host that a wildcard address stands for.
    own_host: String,
}

impl VotingMembers {
    /// Uses the `membership` that `server` reported, without credentials.
    pub(crate) fn from_server(membership: &str, server: &Endpoint) -> Result<Self, CallerError> {
        Ok(Self {
            members: voter_quorum_addresses(&EnsembleConfig::parse(membership)?, &server.host),
            credentials: QuorumCredentials::default(),
            own_host: server.host.clone(),
        })
    }

    /// Uses the credentials in a member's configuration.
    pub(crate) fn from_config(
        config: &Config,
        members: &EnsembleConfig,
    ) -> Result<Self, CallerError> {
        Ok(Self {
            members: voter_quorum_addresses(members, "localhost"),
            credentials: QuorumCredentials::from_config(config)?,
            own_host: "localhost".into(),
        })
    }

    pub(crate) fn reconfigure(&mut self, config: &EnsembleConfig) {
        self.members = voter_quorum_addresses(config, &self.own_host);
    }
}

/// Returns the members of the ensemble that `server` belongs to, or `None` if it is standalone.
pub(crate) fn read_membership(
    server: &Endpoint,
    target: &ServerTarget,
) -> Result<Option<String>, CallerError> {
    let mut target = target.clone();
    target.servers.hosts = vec![server.to_string()];
    let tls = target.words.tls.as_ref();
    let znode =
        remote_tree::with_session(&target, async |client| match client.config(false).await {
            Err(Error::Server(ErrorCode::NoNode)) => Ok(None),
            read => Ok(Some(read?.data.unwrap_or_default())),
        })?;
    let srvr = query(server, "srvr", tls).unwrap_or_default();
    let conf = query(server, "conf", tls).unwrap_or_default();
    if let Some((_, members)) = conf.split_once("membership: \n") {
        return Ok(Some(members.trim_end().to_owned()));
    }
    if is_standalone(&srvr) {
        return Ok(None);
    }
    let znode = znode.ok_or_else(|| {
        format!(
            "{server} has no /zookeeper/config, as before ZooKeeper 3.5; pass a member's zoo.cfg"
        )
    })?;
    let znode = String::from_utf8_lossy(&znode).into_owned();
    if !znode.contains("server.") {
        return Ok(None);
    }
    let runtime = tokio::runtime::Builder::new_current_thread().build()?;
    if runtime.block_on(is_own_membership(&znode, server, &srvr, tls.is_some())) {
        Ok(Some(znode))
    } else {
        Err(format!(
            "{server} is not listed in its own /zookeeper/config, which may have been copied from \
             another ensemble. Pass a member's zoo.cfg or its own address, or add conf to \
             4lw.commands.whitelist"
        )
        .into())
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
