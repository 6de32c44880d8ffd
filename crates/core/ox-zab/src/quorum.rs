//! Quorum verification for one configuration, or for two during a reconfiguration.
//!
//! Invariant: any two quorums of a configuration share a voter, and only voters count. Source:
//! `QuorumMaj`, `QuorumHierarchical`, `SyncedLearnerTracker`; quorum.md 1.4.

use std::collections::BTreeSet;
use std::sync::Arc;

use ox_proto::{EnsembleConfig, ServerId};

/// Returns whether `servers` contains a quorum of `config`. Non-voters are ignored.
pub fn contains_quorum(config: &EnsembleConfig, servers: &BTreeSet<ServerId>) -> bool {
    has_quorum(config, |server| servers.contains(&server))
}

/// Returns whether the servers for which the predicate `is_counted` returns true form a quorum.
/// Without groups, a quorum is a majority of the voters. With groups, it is a weighted majority in
/// a majority of the groups, ignoring groups of zero weight.
fn has_quorum(config: &EnsembleConfig, is_counted: impl Fn(ServerId) -> bool) -> bool {
    let is_counted = |server| config.is_voter(server) && is_counted(server);
    if config.groups.is_empty() {
        let (mut held, mut voters) = (0, 0);
        for voter in config.voters() {
            voters += 1;
            held += usize::from(is_counted(voter));
        }
        return held > voters / 2;
    }
    let (mut won, mut groups) = (0, 0);
    for group in config.groups.values() {
        // Sums of `i64` cannot overflow an `i128`. A negative weight would allow disjoint quorums.
        let (mut held, mut total) = (0_i128, 0_i128);
        for &server in group {
            let weight = i128::from(config.voting_weight(server).max(0));
            total += weight;
            held += if is_counted(server) { weight } else { 0 };
        }
        groups += usize::from(total != 0);
        won += usize::from(held > total / 2);
    }
    won > groups / 2
}

/// Returns how many of the voters in `up` may fail in the worst case without loss of the quorum, or
/// `None` if they are not a quorum.
pub fn failures_tolerated(config: &EnsembleConfig, up: &BTreeSet<ServerId>) -> Option<usize> {
    let groups: Vec<Vec<ServerId>> = if config.groups.is_empty() {
        vec![config.voters().collect()]
    } else {
        config
            .groups
            .values()
            .map(|it| it.iter().copied().collect())
            .collect()
    };
    let weight = |id: &ServerId| i128::from(config.voting_weight(*id).max(0));
    // For each group that counts, the fewest failures that leave it without a majority.
    let mut costs = Vec::new();
    for group in groups {
        let total: i128 = group.iter().map(weight).sum();
        let mut left: Vec<_> = group
            .iter()
            .filter(|id| up.contains(id))
            .map(weight)
            .collect();
        left.sort_unstable();
        let before = left.len();
        while left.iter().sum::<i128>() * 2 > total && left.pop().is_some() {}
        if total > 0 {
            costs.push(before - left.len());
        }
    }
    costs.sort_unstable();
    let fatal: usize = costs.iter().take(costs.len().div_ceil(2)).sum();
    fatal.checked_sub(1)
}

/// A set of voter indexes. It allocates only for indexes from 64 on.
#[derive(Clone, Debug, Default, Hash)]
struct VoterBitSet {
    low: u64,
    high: Vec<usize>,
}

impl VoterBitSet {
    #[inline]
    fn insert(&mut self, index: usize) {
        if index < 64 {
            self.low |= 1 << index;
        } else if let Err(at) = self.high.binary_search(&index) {
            self.high.insert(at, index);
        }
    }

    fn remove(&mut self, index: usize) {
        match index {
            ..64 => self.low &= !(1 << index),
            _ => self.high.retain(|other| *other != index),
        }
    }

    fn contains(&self, index: usize) -> bool {
        match index {
            ..64 => self.low & (1 << index) != 0,
            _ => self.high.binary_search(&index).is_ok(),
        }
    }

    /// Returns the number of indexes that are in both sets.
    #[inline]
    fn count_common(&self, other: &Self) -> usize {
        let high = self.high.iter().filter(|index| other.contains(**index));
        (self.low & other.low).count_ones() as usize + high.count()
    }
}

/// The ensemble configurations that each require a quorum, and their voters. This value is cheap to
/// clone, and is shared by the [`AckTracker`]s created from it.
#[derive(Clone, Debug, Hash)]
pub struct RequiredQuorums(Arc<VoterTable>);

#[derive(Clone, Debug, Hash)]
struct VoterTable {
    /// The voters of all configurations, in ascending order. A voter's index is its bit position.
    voters: Vec<ServerId>,
    configs: Vec<(Arc<EnsembleConfig>, QuorumRule)>,
}

/// How a configuration's quorum is evaluated.
#[derive(Clone, Debug, Hash)]
enum QuorumRule {
    /// A majority of the voters in `mask`.
    Majority { mask: VoterBitSet, voters: usize },
    /// A hierarchical quorum of weighted groups.
    Hierarchical,
}

impl RequiredQuorums {
    /// Creates a requirement for a quorum in each of `configs`, which must not be empty.
    pub fn new(configs: impl IntoIterator<Item = Arc<EnsembleConfig>>) -> Self {
        let configs: Vec<_> = configs.into_iter().collect();
        assert!(
            !configs.is_empty(),
            "at least one configuration is required"
        );
        let voters: BTreeSet<_> = configs.iter().flat_map(|config| config.voters()).collect();
        let voters: Vec<_> = voters.into_iter().collect();
        let configs = configs
            .into_iter()
            .map(|config| {
                let rule = QuorumRule::from_config(&config, &voters);
                (config, rule)
            })
            .collect();
        Self(Arc::new(VoterTable { voters, configs }))
    }

    /// Creates a requirement for a quorum in `committed`, and also in `last_seen` if that
    /// configuration is newer.
    pub fn from_configs(committed: &Arc<EnsembleConfig>, last_seen: &Arc<EnsembleConfig>) -> Self {
        let newer = (last_seen.version > committed.version).then(|| Arc::clone(last_seen));
        Self::new([Arc::clone(committed)].into_iter().chain(newer))
    }

    /// Returns whether `server` is a voter in any of the configurations.
    pub fn is_voter(&self, server: ServerId) -> bool {
        self.0.voter_index(server).is_some()
    }

    /// Returns the voters of all configurations, in ascending order.
    pub fn voters(&self) -> &[ServerId] {
        &self.0.voters
    }

    /// Creates an ACK tracker for these quorums with no acknowledgements yet. It does not allocate
    /// for up to 64 voters.
    #[inline]
    pub fn new_ack_tracker(&self) -> AckTracker {
        AckTracker {
            quorums: self.clone(),
            added: VoterBitSet::default(),
        }
    }
}

impl VoterTable {
    #[inline]
    fn voter_index(&self, server: ServerId) -> Option<usize> {
        self.voters.binary_search(&server).ok()
    }
}

impl QuorumRule {
    fn from_config(config: &EnsembleConfig, all_voters: &[ServerId]) -> Self {
        if !config.groups.is_empty() {
            return Self::Hierarchical;
        }
        let (mut mask, mut voters) = (VoterBitSet::default(), 0);
        for (index, &server) in all_voters.iter().enumerate() {
            if config.is_voter(server) {
                mask.insert(index);
                voters += 1;
            }
        }
        Self::Majority { mask, voters }
    }
}

/// The set of servers that have acknowledged a proposal or a step of the epoch negotiation.
#[derive(Clone, Debug, Hash)]
pub struct AckTracker {
    quorums: RequiredQuorums,
    added: VoterBitSet,
}

impl AckTracker {
    /// Creates an empty ACK tracker that requires a quorum in each of `configs`. To create many
    /// trackers, use [`RequiredQuorums::new_ack_tracker`] instead.
    pub fn new(configs: impl IntoIterator<Item = Arc<EnsembleConfig>>) -> Self {
        RequiredQuorums::new(configs).new_ack_tracker()
    }

    /// Records an acknowledgement from `server`. Returns `false` if it is not a voter in any
    /// configuration.
    #[inline]
    pub fn add(&mut self, server: ServerId) -> bool {
        let Some(index) = self.quorums.0.voter_index(server) else {
            return false;
        };
        self.added.insert(index);
        true
    }

    pub fn remove(&mut self, server: ServerId) {
        if let Some(index) = self.quorums.0.voter_index(server) {
            self.added.remove(index);
        }
    }

    /// Returns whether an acknowledgement from `server` has been recorded.
    pub fn contains(&self, server: ServerId) -> bool {
        self.quorums
            .0
            .voter_index(server)
            .is_some_and(|index| self.added.contains(index))
    }

    /// Returns whether the servers that have acknowledged form a quorum in every configuration.
    #[inline]
    pub fn has_all_quorums(&self) -> bool {
        let mut configs = self.quorums.0.configs.iter();
        configs.all(|(config, rule)| self.has_quorum_of(config, rule))
    }

    /// Returns whether the servers that have acknowledged form a quorum in some configuration.
    pub(crate) fn has_any_quorum(&self) -> bool {
        let mut configs = self.quorums.0.configs.iter();
        configs.any(|(config, rule)| self.has_quorum_of(config, rule))
    }

    #[inline]
    fn has_quorum_of(&self, config: &EnsembleConfig, rule: &QuorumRule) -> bool {
        match rule {
            QuorumRule::Majority { mask, voters } => self.added.count_common(mask) > voters / 2,
            QuorumRule::Hierarchical => has_quorum(config, |server| self.contains(server)),
        }
    }
}

#[cfg(test)]
mod tests {
    use ox_proto::{EnsembleMember, MemberRole};

    use super::*;

    fn member_with_role(role: MemberRole) -> EnsembleMember {
        EnsembleMember {
            role,
            addresses: Vec::new(),
            client: None,
            secure_client: None,
        }
    }

    /// Builds a configuration with the given voters, and server 90 as an observer.
    fn config_with_voters(voters: impl IntoIterator<Item = i64>) -> EnsembleConfig {
        let mut config = EnsembleConfig::default();
        config
            .members
            .insert(ServerId(90), member_with_role(MemberRole::Observer));
        for id in voters {
            let member = member_with_role(MemberRole::Participant);
            config.members.insert(ServerId(id), member);
        }
        config
    }

    fn config_with_groups(groups: &[&[i64]], weights: &[(i64, i64)]) -> EnsembleConfig {
        let mut config = config_with_voters(groups.concat());
        for (group, servers) in (1..).zip(groups) {
            config
                .groups
                .insert(group, servers.iter().copied().map(ServerId).collect());
        }
        config.weights = weights
            .iter()
            .map(|&(id, weight)| (ServerId(id), weight))
            .collect();
        config
    }

    #[test]
    fn tolerated_failures_are_the_fewest_that_lose_the_quorum_minus_one() {
        let configs = [
            config_with_voters(1..=3),
            config_with_voters(1..=4),
            config_with_voters(1..=5),
            config_with_groups(&[&[1, 2, 3]], &[(1, 3)]),
            config_with_groups(&[&[1, 2], &[3, 4, 5], &[6]], &[(3, 2), (6, 0)]),
            config_with_groups(&[&[1, 2, 3], &[4, 5, 6], &[7]], &[]),
        ];
        for config in configs {
            let ids = Vec::from_iter(config.members.keys().copied());
            let select = |mask: u32| {
                let selected = (0..).zip(&ids).filter(|(bit, _)| mask & (1 << bit) != 0);
                BTreeSet::from_iter(selected.map(|(_, id)| *id))
            };
            for up in 0..1_u32 << ids.len() {
                let fatal = (0..=up)
                    .filter(|failed| failed & !up == 0)
                    .filter(|failed| !contains_quorum(&config, &select(up & !failed)));
                let fewest = fatal.map(u32::count_ones).min().unwrap() as usize;
                let tolerated = failures_tolerated(&config, &select(up));
                assert_eq!(tolerated, fewest.checked_sub(1), "{config} {up:b}");
            }
        }
    }

    /// Asserts that `contains_quorum` and the ACK tracker both give the expected result.
    #[track_caller]
    fn assert_quorum(config: &EnsembleConfig, servers: &[i64], expected: bool) {
        let servers: BTreeSet<_> = servers.iter().copied().map(ServerId).collect();
        assert_eq!(contains_quorum(config, &servers), expected, "{servers:?}");
        let mut tracker = AckTracker::new([Arc::new(config.clone())]);
        for &server in &servers {
            assert_eq!(tracker.add(server), config.is_voter(server));
        }
        assert_eq!(tracker.has_all_quorums(), expected, "{servers:?}");
    }

    #[test]
    fn majority_requires_more_than_half() {
        assert_quorum(&config_with_voters([]), &[], false);
        assert_quorum(&config_with_voters([]), &[90], false);
        assert_quorum(&config_with_voters([1]), &[], false);
        assert_quorum(&config_with_voters([1]), &[1], true);
        assert_quorum(&config_with_voters([1, 2]), &[2], false);
        assert_quorum(&config_with_voters([1, 2, 3]), &[1, 3], true);
        assert_quorum(&config_with_voters([1, 2, 3, 4]), &[1, 4], false);
        assert_quorum(&config_with_voters([1, 2, 3, 4]), &[1, 2, 4], true);
        assert_quorum(&config_with_voters([1, 2, 3, 4, 5]), &[1, 2], false);
        assert_quorum(&config_with_voters([1, 2, 3, 4, 5]), &[1, 2, 5], true);
    }

    #[test]
    fn observers_and_non_members_do_not_count() {
        assert_quorum(&config_with_voters([1, 2, 3]), &[1, 90], false);
        assert_quorum(
            &config_with_voters([1, 2, 3]),
            &[1, 7, 8, -5, i64::MAX],
            false,
        );
        assert_quorum(&config_with_groups(&[&[1, 2, 3]], &[]), &[1, 7, 90], false);
    }

    #[test]
    fn hierarchical_quorum_needs_weighted_majority_of_groups() {
        let nine = config_with_groups(&[&[1, 2, 3], &[4, 5, 6], &[7, 8, 9]], &[]);
        assert_quorum(&nine, &[1, 2, 4, 5], true);
        assert_quorum(&nine, &[1, 2, 4, 7], false);
        assert_quorum(&nine, &[1, 2, 3, 4, 7], false);
        let heavy = config_with_groups(&[&[1, 2, 3]], &[(1, 3)]);
        assert_quorum(&heavy, &[1], true);
        assert_quorum(&heavy, &[2, 3], false);
    }

    #[test]
    fn zero_weight_group_is_ignored() {
        let groups: &[&[i64]] = &[&[1, 2, 3], &[4, 5]];
        let config = config_with_groups(groups, &[(4, 0), (5, 0)]);
        assert_quorum(&config, &[1, 2], true);
        assert_quorum(&config, &[1, 4, 5], false);
        let weightless = config_with_groups(groups, &[(1, 0), (2, 0), (3, 0), (4, 0), (5, 0)]);
        assert_quorum(&weightless, &[1, 2, 3, 4, 5], false);
    }

    #[test]
    fn weights_do_not_overflow() {
        let config = config_with_groups(
            &[&[1, 2, 3]],
            &[(1, i64::MAX), (2, i64::MAX), (3, i64::MAX)],
        );
        assert_quorum(&config, &[1], false);
        assert_quorum(&config, &[1, 2], true);
    }

    #[test]
    fn negative_weight_counts_as_zero() {
        let config = config_with_groups(&[&[1, 2, 3]], &[(1, -9), (2, i64::MIN)]);
        assert_quorum(&config, &[], false);
        assert_quorum(&config, &[1, 2], false);
        assert_quorum(&config, &[3], true);
    }

    #[test]
    fn two_configurations_need_a_quorum_each() {
        let old = Arc::new(config_with_voters([1, 2, 3]));
        let mut new = config_with_voters([3, 4, 5]);
        new.version = 7;
        let new = Arc::new(new);
        let mut tracker = RequiredQuorums::from_configs(&old, &new).new_ack_tracker();
        for server in [1, 2, 3] {
            assert!(tracker.add(ServerId(server)));
        }
        assert!(!tracker.has_all_quorums());
        tracker.add(ServerId(5));
        assert!(tracker.has_all_quorums());
        tracker.remove(ServerId(3));
        assert!(!tracker.has_all_quorums() && !tracker.contains(ServerId(3)));
        // A last-seen configuration that is not newer is ignored.
        let mut tracker = RequiredQuorums::from_configs(&new, &old).new_ack_tracker();
        assert!(!tracker.add(ServerId(1)));
        tracker.add(ServerId(4));
        tracker.add(ServerId(5));
        assert!(tracker.has_all_quorums());
    }

    #[test]
    fn duplicate_ack_counts_once() {
        let mut tracker = AckTracker::new([Arc::new(config_with_voters([1, 2, 3]))]);
        tracker.add(ServerId(2));
        tracker.add(ServerId(2));
        assert!(tracker.contains(ServerId(2)) && !tracker.has_all_quorums());
        tracker.remove(ServerId(90));
        assert!(!tracker.contains(ServerId(90)));
    }

    #[test]
    fn voter_set_adds_and_removes_low_and_high_indexes() {
        let (mut set, indexes) = (VoterBitSet::default(), [200, 0, 64, 63, 64]);
        indexes.into_iter().for_each(|index| set.insert(index));
        assert_eq!(set.count_common(&set), 4);
        set.remove(63);
        set.remove(64);
        assert_eq!(
            indexes.map(|index| set.contains(index)),
            [true, true, false, false, false]
        );
    }

    #[test]
    fn tracker_supports_large_ensembles() {
        for voters in [64, 65, 128, 129, 1000] {
            let config = config_with_voters(1..=voters);
            let enough: Vec<_> = (1..=voters / 2 + 1).collect();
            assert_quorum(&config, &enough, true);
            assert_quorum(&config, &enough[1..], false);
        }
    }
}
