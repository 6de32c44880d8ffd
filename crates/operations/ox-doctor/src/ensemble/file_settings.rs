//! The settings in a `zoo.cfg` that a running server should have.

use std::path::{Path, PathBuf};

use ox_config::Config;
use ox_proto::EnsembleConfig;

use super::member::QueriedMember;
use crate::check::list_differing_entries;

/// The settings that should be equal on all members.
pub(super) const SHARED_SETTINGS: [&str; 5] = [
    "tickTime",
    "initLimit",
    "syncLimit",
    "minSessionTimeout",
    "maxSessionTimeout",
];

/// The settings in a `zoo.cfg` that are compared with those of the running servers.
#[derive(Clone, Debug)]
pub(crate) struct FileSettings {
    pub(super) path: PathBuf,
    /// The effective values of the shared settings.
    pub(super) values: Vec<(&'static str, u128)>,
    /// The members, or `None` for a standalone server.
    pub(super) members: Option<EnsembleConfig>,
    pub(super) is_observer: bool,
    /// Whether the server was started with another file, so that a reload would not apply this one.
    pub(super) is_draft: bool,
}

impl FileSettings {
    pub(crate) fn new(path: &Path, config: &Config, is_draft: bool) -> Self {
        let sessions = &config.sessions;
        let ensemble = config.ensemble.as_ref();
        let values = [
            Some(sessions.tick.as_millis()),
            ensemble.map(|ensemble| ensemble.settings.init_limit.count.into()),
            ensemble.map(|ensemble| ensemble.settings.sync_limit.count.into()),
            Some(sessions.min_timeout.as_millis()),
            Some(sessions.max_timeout.as_millis()),
        ];
        let values = SHARED_SETTINGS.into_iter().zip(values);
        Self {
            path: path.to_owned(),
            values: values
                .filter_map(|(key, value)| Some((key, value?)))
                .collect(),
            members: ensemble.map(|ensemble| ensemble.members.clone()),
            is_observer: ensemble.is_some_and(|ensemble| !ensemble.members.is_voter(ensemble.id)),
            is_draft,
        }
    }

    /// Returns each setting that `member` runs with another value, with that value and this file's.
    pub(super) fn differing_values(
        &self,
        member: &QueriedMember,
    ) -> Vec<(&'static str, u128, u128)> {
        Vec::from_iter(self.values.iter().filter_map(|&(key, configured)| {
            let running: u128 = member.setting(key)?.parse().ok()?;
            (running != configured).then_some((key, running, configured))
        }))
    }

    /// Returns the membership entries that differ from those that `member` read at startup.
    pub(super) fn differing_members(&self, member: &QueriedMember) -> Option<Vec<String>> {
        let running = member.reports.as_ref()?.static_members.as_ref()?;
        let running = EnsembleConfig::parse(running).ok()?;
        // The running members have been through the same conversion.
        let configured = EnsembleConfig::parse(&self.members.as_ref()?.to_string()).ok()?;
        Some(list_differing_entries(&running, &configured))
    }
}
