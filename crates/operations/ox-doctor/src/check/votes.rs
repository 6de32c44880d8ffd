//! Decides whether some of the checked directories are a quorum.

use std::collections::BTreeSet;

use ox_command::target::ServerDirs;
use ox_config::read_my_id;
use ox_proto::{EnsembleConfig, ServerId};
use ox_zab::contains_quorum;

use super::summary::DirectorySummary;

/// The member that each directory belongs to.
pub(super) struct DirectoryVotes<'a> {
    config: EnsembleConfig,
    owners: Vec<(&'a ServerDirs, ServerId)>,
}

impl<'a> DirectoryVotes<'a> {
    /// Unless each directory has its own ID in `config`, they are assumed to be voters of equal weight.
    pub(super) fn new(summaries: &'a [DirectorySummary], config: Option<&EnsembleConfig>) -> Self {
        let places = summaries.iter().map(|summary| &summary.place);
        let owners = places
            .clone()
            .filter_map(|place| Some((place, read_my_id(&place.data_dir)?)));
        let owners = Vec::from_iter(owners);
        let ids = BTreeSet::from_iter(owners.iter().map(|(_, id)| id));
        if let Some(config) = config
            && ids
                .iter()
                .filter(|id| config.members.contains_key(id))
                .count()
                == summaries.len()
        {
            return Self {
                config: config.clone(),
                owners,
            };
        }
        // An ensemble normally has an odd number of voters.
        let voters = config.map_or(summaries.len() | 1, |config| config.voters().count());
        let lines =
            (1..=voters.max(summaries.len())).map(|id| format!("server.{id}=host{id}:1:2\n"));
        Self {
            config: EnsembleConfig::parse(&String::from_iter(lines)).unwrap_or_default(),
            owners: Vec::from_iter(places.zip((1..).map(ServerId))),
        }
    }

    pub(super) fn is_quorum(&self, places: &[&ServerDirs]) -> bool {
        let selected = self
            .owners
            .iter()
            .filter(|(place, _)| places.contains(place));
        contains_quorum(
            &self.config,
            &BTreeSet::from_iter(selected.map(|(_, id)| *id)),
        )
    }

    /// Returns whether `places` are a quorum together with the voters whose directories were not checked.
    pub(super) fn may_be_quorum(&self, places: &[&ServerDirs]) -> bool {
        let mut voters = BTreeSet::from_iter(self.config.voters());
        for (_, id) in self
            .owners
            .iter()
            .filter(|(place, _)| !places.contains(place))
        {
            voters.remove(id);
        }
        contains_quorum(&self.config, &voters)
    }
}
