//! Records which voters have held the cluster's data, and recognizes those that return without it.
//!
//! The leader adds each voter that has stored a transaction, and announces the record to its
//! learners. No acknowledgement waits for the record, so it can lack a voter that has just joined.

use std::collections::BTreeSet;

use ox_proto::{DataDirMetadata, DataStatus, ServerId, ServerSet, Zxid};

use super::{Leadership, MemberView, Recovery};
use crate::history::LogHistory;

impl Recovery {
    /// Returns whether `server` is known to have held this member's data.
    pub(crate) fn has_joined(&self, history: &LogHistory, server: ServerId) -> bool {
        let ours = self.status(history);
        !ours.is_empty() && ours.joined_voters.contains(server)
    }

    /// Handles an acknowledgement that can show that a learner has data.
    pub(crate) fn on_first_ack(&mut self, view: &MemberView<'_>, leader: &Leadership) {
        self.store(DataDirMetadata {
            joined_voters: self.joined_voters_of_leader(view, leader),
            ..self.startup.metadata
        });
    }

    /// Returns the record of an established leader.
    pub(super) fn joined_voters_of_leader(
        &self,
        view: &MemberView<'_>,
        leader: &Leadership,
    ) -> ServerSet {
        if view.history.flushed_zxid() == Zxid::ZERO {
            return self.startup.metadata.joined_voters;
        }
        let holders = leader.learners_with_data | ServerSet::from_iter([view.own]);
        self.joined_voters_with(view, holders & voter_set(view))
    }

    /// Returns the stored record without the removed voters, and with `added`.
    pub(super) fn joined_voters_with(&self, view: &MemberView<'_>, added: ServerSet) -> ServerSet {
        (self.startup.metadata.joined_voters & voter_set(view)) | added
    }

    /// Returns the voters that have no data, although this member or an acceptable candidate knows
    /// that they have joined.
    pub(super) fn emptied_voters(
        &self,
        view: &MemberView<'_>,
        refused_candidates: &BTreeSet<ServerId>,
    ) -> BTreeSet<ServerId> {
        let ours = self.status(view.history);
        let status_of = |id| -> Option<&DataStatus> {
            if id == view.own {
                Some(&ours)
            } else {
                self.peer_status(id)
            }
        };
        let quorums = view.configs.required_quorums();
        let voters = || quorums.voters().iter().copied();
        let joined = voters()
            .filter(|id| !refused_candidates.contains(id))
            .filter_map(status_of)
            .filter(|status| !status.is_empty())
            .fold(ServerSet::default(), |joined, status| {
                joined | status.joined_voters
            });
        voters()
            .filter(|&id| joined.contains(id))
            .filter(|&id| status_of(id).is_some_and(|status| status.is_uninitialized))
            .collect()
    }
}

fn voter_set(view: &MemberView<'_>) -> ServerSet {
    let quorums = view.configs.required_quorums();
    quorums.voters().iter().copied().collect()
}
