//! Decides whether an election must wait, because some of its voters have lost their data.
//!
//! Two quorums share a voter, which passes each committed transaction on to the next leader. An
//! *emptied* voter cannot do that: it has held the cluster's data, and has returned without any.

use std::collections::BTreeSet;
use std::fmt;

use ox_proto::ServerId;

use crate::quorum::RequiredQuorums;

/// The reason why a quorum of voters does not elect a leader.
#[derive(Clone, Debug, Hash, PartialEq, Eq)]
pub struct VoterWait {
    /// The participants that have lost their data.
    pub emptied: Vec<ServerId>,
    /// The voters that do not take part.
    pub absent: Vec<ServerId>,
}

impl VoterWait {
    /// Returns the wait, if the absent and the emptied voters could have committed a transaction
    /// that no other participant has.
    pub(crate) fn find(
        quorums: &RequiredQuorums,
        emptied: &BTreeSet<ServerId>,
        takes_part: impl Fn(ServerId) -> bool,
    ) -> Option<Self> {
        let voters = || quorums.voters().iter().copied();
        let is_emptied = |&voter: &ServerId| emptied.contains(&voter) && takes_part(voter);
        let emptied: Vec<_> = voters().filter(is_emptied).collect();
        if emptied.is_empty() {
            return None;
        }
        let absent: Vec<_> = voters().filter(|&voter| !takes_part(voter)).collect();
        let mut unknown = quorums.new_ack_tracker();
        for &voter in emptied.iter().chain(&absent) {
            unknown.add(voter);
        }
        let may_lose_writes = !absent.is_empty() && unknown.has_any_quorum();
        may_lose_writes.then_some(Self { emptied, absent })
    }
}

impl fmt::Display for VoterWait {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let list = |servers: &[ServerId]| {
            Vec::from_iter(servers.iter().map(|id| format!("server.{}", id.0))).join(", ")
        };
        let (emptied, absent) = (list(&self.emptied), list(&self.absent));
        write!(
            f,
            "the election is waiting for {absent}, which may have the only copy of acknowledged \
             writes, because {emptied} restarted with an empty data directory. Start {absent}, \
             or recover the ensemble if it is running but fenced or recovering. To accept the loss \
             of those writes instead, stop the applications, create the file \"initialize\" in \
             the dataDir of {emptied}, and restart {emptied}"
        )
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use ox_proto::EnsembleConfig;

    use super::*;
    use crate::testing::config_with_voters;

    /// Returns the awaited voters, or none if the election may proceed.
    fn awaited(configs: &[EnsembleConfig], intact: &[i64], emptied: &[i64]) -> Vec<i64> {
        let quorums = RequiredQuorums::new(configs.iter().cloned().map(Arc::new));
        let takes_part = |id: ServerId| intact.contains(&id.0) || emptied.contains(&id.0);
        let emptied = emptied.iter().copied().map(ServerId).collect();
        let wait = VoterWait::find(&quorums, &emptied, takes_part);
        wait.map_or_default(|wait| wait.absent.iter().map(|id| id.0).collect())
    }

    #[test]
    fn election_waits_unless_the_intact_participants_overlap_every_quorum() {
        type Ids = &'static [i64];
        let cases: [(i64, Ids, Ids, Ids); 8] = [
            (3, &[1, 2], &[], &[]),
            (3, &[1], &[2], &[3]),
            (3, &[1, 3], &[2], &[]),
            (3, &[1], &[2, 3], &[]),
            (4, &[1, 2], &[3], &[]),
            (5, &[1, 2], &[3], &[4, 5]),
            (5, &[1, 2], &[3, 4], &[5]),
            (5, &[1, 2, 5], &[3], &[]),
        ];
        for (voters, intact, emptied, expected) in cases {
            let found = awaited(&[config_with_voters(voters)], intact, emptied);
            assert_eq!(found, expected, "{intact:?} and {emptied:?} of {voters}");
        }
    }

    #[test]
    fn weights_decide_which_participants_overlap_every_quorum() {
        let mut config = config_with_voters(3);
        config.groups.insert(1, (1..=3).map(ServerId).collect());
        config.weights = [(1, 2), (2, 1), (3, 1)]
            .map(|(id, weight)| (ServerId(id), weight))
            .into();
        assert!(awaited(&[config.clone()], &[1], &[2]).is_empty());
        assert_eq!(awaited(&[config], &[2], &[1]), [3]);
    }

    #[test]
    fn quorum_of_a_pending_configuration_counts_too() {
        let configs = [config_with_voters(3), config_with_voters(5)];
        assert_eq!(awaited(&configs, &[1, 2], &[3]), [4, 5]);
        assert!(awaited(&configs, &[1, 2, 4], &[3]).is_empty());
    }
}
