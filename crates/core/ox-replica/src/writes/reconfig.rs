//! Reconfiguration requests, and the configuration stored in the tree.
//!
//! Invariant: `/zookeeper/config` contains the active configuration whenever clients are served.
//! Source: `PrepRequestProcessor.pRequest2Txn`, case `reconfig`,
//! `QuorumPeer.initConfigInZKDatabase`; quorum.md 11.1 and 11.2.

use std::collections::BTreeSet;

use ox_proto::{EnsembleConfig, PeerAddress, ReconfigError, ReconfigRequest, Txn, path};
use ox_tree::DataTree;
use ox_zab::Peer;

use crate::input::CurrentTime;
use crate::settings::CoreSettings;

/// Validates reconfiguration requests against the leader's state.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReconfigPlanner<'a> {
    is_enabled: bool,
    peer: &'a Peer,
    now: CurrentTime,
}

impl<'a> ReconfigPlanner<'a> {
    /// Creates a validator for reconfiguration requests. `peer` must be the leader.
    pub(crate) fn new(settings: &CoreSettings, peer: &'a Peer, now: CurrentTime) -> Self {
        Self {
            is_enabled: settings.reconfig_enabled,
            peer,
            now,
        }
    }

    /// Returns whether the members allow ACLs to name URI identities.
    pub(crate) fn uses_uri_identities(&self) -> bool {
        self.peer.uses_uri_identities()
    }

    /// Returns the ensemble configuration that would result from a reconfiguration request.
    pub(crate) fn compute_new_config(
        &self,
        request: &ReconfigRequest,
    ) -> Result<EnsembleConfig, ReconfigError> {
        if !self.is_enabled {
            return Err(ReconfigError::Disabled);
        }
        if self.peer.is_standalone() {
            return Err(ReconfigError::Standalone);
        }
        self.peer.plan_reconfig(self.now.monotonic_ms, request)
    }
}

/// Returns the new configuration if `txn` is a reconfiguration.
pub(crate) fn config_from_txn(txn: &Txn) -> Option<EnsembleConfig> {
    let Txn::Reconfig(txn) = txn else {
        return None;
    };
    parse_ensemble_config(txn.data.as_deref().unwrap_or_default())
}

fn parse_ensemble_config(text: &[u8]) -> Option<EnsembleConfig> {
    EnsembleConfig::parse(std::str::from_utf8(text).ok()?).ok()
}

/// Logs a warning if the `server.N` lines differ from the configuration stored in the tree. The
/// stored configuration comes from this server's last start or from the leader's snapshot.
///
/// The two should match unless there was a reconfiguration. Changing a line on only some members
/// can cause a split brain.
pub(crate) fn warn_about_member_changes(tree: &DataTree, current_config: &EnsembleConfig) {
    let shown = tree
        .get_node(path::CONFIG_PATH)
        .and_then(|node| parse_ensemble_config(node.data()?));
    for change in shown
        .map(|shown| describe_member_changes(&shown, current_config))
        .unwrap_or_default()
    {
        tracing::warn!("{change}. All members must have the same server lines");
    }
}

fn describe_member_changes(
    stored_config: &EnsembleConfig,
    current_config: &EnsembleConfig,
) -> Vec<String> {
    if stored_config.version != current_config.version || stored_config.members.is_empty() {
        return Vec::new();
    }
    let ids: BTreeSet<_> = stored_config
        .members
        .keys()
        .chain(current_config.members.keys())
        .collect();
    let line = |config: &EnsembleConfig, id| {
        let member = config.members.get(id)?;
        let address = |address: &PeerAddress| {
            let ports = (address.quorum_port, address.election_port);
            format!("{}:{}:{}", address.host, ports.0, ports.1)
        };
        let addresses: Vec<_> = member.addresses.iter().map(address).collect();
        Some(format!("{}:{}", addresses.join("|"), member.role))
    };
    let mut changes = Vec::new();
    for id in ids {
        let (before, after) = (line(stored_config, id), line(current_config, id));
        if before != after {
            let text = |line: Option<String>| line.unwrap_or_else(|| "absent".to_owned());
            changes.push(format!(
                "server.{} is {} in the configuration, but {} in the stored data",
                id.0,
                text(after),
                text(before)
            ));
        }
    }
    changes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn assert_member_changes(stored_config: &str, current_config: &str, expected: &[&str]) {
        let config = |text| EnsembleConfig::parse(text).unwrap();
        assert_eq!(
            describe_member_changes(&config(stored_config), &config(current_config)),
            expected
        );
    }

    #[test]
    fn changed_server_line_is_reported() {
        let two = "server.1=a:1:2;3\nserver.2=b:1:2\n";
        // The client port is known only for this server.
        assert_member_changes(two, "server.1=a:1:2:participant\nserver.2=b:1:2;9", &[]);
        assert_member_changes(
            two,
            "server.1=a:1:2\nserver.2=c:1:2\nserver.3=d:1:2:observer",
            &[
                "server.2 is c:1:2:participant in the configuration, but b:1:2:participant \
                 in the stored data",
                "server.3 is d:1:2:observer in the configuration, but absent in the stored data",
            ],
        );
        assert_member_changes(two, "server.1=x:1:2\nversion=100000001", &[]);
    }
}
