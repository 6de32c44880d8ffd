//! Finds the host of a member whose stored address is a wildcard.
//!
//! A member may list itself as `0.0.0.0`. With `reconfigEnabled`, the first leader's line then
//! becomes part of every member's configuration. Invariant: a host comes only from a configuration,
//! never from what a connecting peer claims, so certificates can be verified against it.

use std::collections::BTreeMap;
use std::path::Path;

use ox_proto::{EnsembleConfig, ServerId, properties};

use super::EnsembleSettings;
use crate::text::read_text_file;

/// The last host other than a wildcard that was configured for each peer. Not part of the stable API.
#[derive(Clone, Debug, Default)]
pub struct KnownHosts {
    own: Option<ServerId>,
    hosts: BTreeMap<ServerId, String>,
}

impl KnownHosts {
    /// Collects the hosts in a member's configuration, and in `zoo.cfg.bak`, which keeps the
    /// `server.N` lines that a reconfiguration removes from `zoo.cfg`.
    pub fn read(ensemble: &EnsembleSettings) -> Self {
        let mut known = Self {
            own: Some(ensemble.id),
            hosts: BTreeMap::new(),
        };
        if let Some(reconfig) = &ensemble.reconfig
            && let Some(original) = read_members(&reconfig.files.path.with_added_extension("bak"))
        {
            known.resolve(&original);
        }
        known.resolve(&ensemble.members);
        known
    }

    /// Records the peers' hosts in `config`, and returns it with their wildcards replaced. The result
    /// is for connecting and authenticating, and must not be stored or proposed.
    pub fn resolve(&mut self, config: &EnsembleConfig) -> EnsembleConfig {
        let mut resolved = config.clone();
        for (&id, member) in resolved
            .members
            .iter_mut()
            .filter(|(id, _)| Some(**id) != self.own)
        {
            for address in &mut member.addresses {
                if !address.quorum_endpoint().is_wildcard() {
                    self.hosts.insert(id, address.host.clone());
                } else if let Some(host) = self.hosts.get(&id) {
                    address.host.clone_from(host);
                }
            }
        }
        resolved
    }
}

fn read_members(path: &Path) -> Option<EnsembleConfig> {
    let entries = properties::parse(&read_text_file(path).ok()?).entries;
    let servers = entries
        .iter()
        .filter(|entry| entry.key.starts_with("server."));
    let lines = servers.map(|entry| format!("{}={}", entry.key, entry.value.trim()));
    EnsembleConfig::parse(&Vec::from_iter(lines).join("\n")).ok()
}
