//! Tracks data directories that have lost data, and decides which further losses the ensemble must
//! tolerate.
//!
//! Any number of members may be affected in a run, but at every moment the intact members must form
//! a quorum of every configuration in use.

use std::collections::BTreeSet;

use ox_proto::{EnsembleConfig, ServerId, Zxid};
use ox_replica::ServerMode;
use ox_zab::contains_quorum;

use super::{DirectoryModel, ZabInvariantChecker};
use crate::exemptions::Exemption;
use crate::node::{EncodedTxns, server_id_for_node};
use crate::queue::NodeIndex;

/// The severity of a data loss, which determines how the member may behave at its next start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DataLoss {
    /// The member has lost acknowledged data and must catch up automatically.
    Stale,
    /// The member has lost data, and is also allowed to refuse to start or to stop serving until it
    /// is repaired.
    Unusable,
    /// The member's data is corrupt. The same behavior is allowed as for `Unusable`, but the
    /// corruption may go undetected until a later restart.
    Corrupt,
}

impl DirectoryModel {
    fn is_intact(&self) -> bool {
        !self.is_recovering && !self.is_corrupt
    }
}

impl ZabInvariantChecker {
    /// Stops checking the Zab invariants. Called when injected faults may have destroyed
    /// acknowledged writes or caused the servers' histories to diverge.
    pub(crate) fn suspend_checks(&mut self) {
        self.is_suspended = true;
        self.strict = None;
    }

    pub(crate) fn is_suspended(&self) -> bool {
        self.is_suspended
    }

    pub(crate) fn is_intact(&self, node_index: NodeIndex) -> bool {
        self.views[node_index].is_intact()
    }

    /// Returns whether any server has another ensemble's directory.
    pub(crate) fn has_foreign_directory(&self) -> bool {
        self.views.iter().any(|view| view.is_foreign)
    }

    /// Returns whether a server is a voter in the newest active configuration.
    pub(crate) fn is_voter(&self, node_index: NodeIndex) -> bool {
        self.config_before(Zxid(i64::MAX))
            .is_voter(server_id_for_node(node_index))
    }

    /// Returns the version of the newest active configuration.
    pub(crate) fn config_version(&self) -> i64 {
        self.config_before(Zxid(i64::MAX)).version
    }

    pub(crate) fn is_corrupt(&self, node_index: NodeIndex) -> bool {
        self.views[node_index].is_corrupt
    }

    /// Returns whether a server is allowed to refuse to start, or to stop serving, until it is
    /// repaired.
    pub(crate) fn may_need_repair(&self, node_index: NodeIndex) -> bool {
        let view = &self.views[node_index];
        view.may_need_repair || view.is_corrupt || self.is_suspended || self.has_edited_led
    }

    /// Checks a storage error that was not injected. Only a damaged data directory may cause one.
    pub(crate) fn check_storage_error(&mut self, node_index: NodeIndex, reason: &str) {
        if self.may_need_repair(node_index) {
            self.exemptions.record(Exemption::FatalError);
        } else {
            self.record_failure(format!(
                "the disk of server {node_index} failed without an injected fault: {reason}"
            ));
        }
    }

    /// Returns a server's current epoch and the zxid of its last durable log record.
    pub(crate) fn epoch_and_durable_zxid(&self, node_index: NodeIndex) -> (u32, Zxid) {
        (
            self.views[node_index].current,
            self.views[node_index].durable,
        )
    }

    pub(crate) fn directory_model(&self, node_index: NodeIndex) -> DirectoryModel {
        self.views[node_index].clone()
    }

    /// Records that a server's directory has lost data or is corrupt.
    pub(crate) fn record_data_loss(&mut self, node_index: NodeIndex, data_loss: DataLoss) {
        let view = &mut self.views[node_index];
        view.lost_acknowledged
            .extend(view.log.range(..=view.durable));
        (view.may_regress, view.is_recovering) = (true, true);
        view.may_need_repair |= data_loss != DataLoss::Stale;
        view.is_corrupt |= data_loss == DataLoss::Corrupt;
    }

    /// Records that a server may no longer be able to load its snapshots and transaction logs.
    pub(crate) fn record_unloadable_history(&mut self, node_index: NodeIndex) {
        self.views[node_index].is_destroyed = true;
    }

    /// Returns whether the injected faults have left no voter with loadable data, so that a backup
    /// is needed.
    pub(crate) fn needs_restore_from_backup(&self) -> bool {
        let mut views = self.views.iter().enumerate();
        views.all(|(node_index, view)| view.is_destroyed || !self.is_voter(node_index))
    }

    /// Records that a server's data directory was replaced. `view` describes the new directory.
    pub(crate) fn record_directory_replaced(
        &mut self,
        node_index: NodeIndex,
        view: DirectoryModel,
    ) {
        self.record_data_loss(node_index, DataLoss::Stale);
        self.views[node_index] = DirectoryModel {
            lost_acknowledged: std::mem::take(&mut self.views[node_index].lost_acknowledged),
            may_regress: true,
            is_recovering: true,
            ..view
        };
    }

    /// Records that a server's directory was replaced with one from another ensemble.
    pub(crate) fn record_foreign_directory(&mut self, node_index: NodeIndex) {
        let view = DirectoryModel {
            is_foreign: true,
            may_need_repair: true,
            ..DirectoryModel::default()
        };
        self.record_directory_replaced(node_index, view);
    }

    /// Records that a znode was modified directly in a server's data files. Returns the server's
    /// epochs and log records.
    pub(crate) fn record_tree_tampering(
        &mut self,
        node_index: NodeIndex,
    ) -> ((u32, u32), EncodedTxns) {
        self.record_data_loss(node_index, DataLoss::Unusable);
        let view = &mut self.views[node_index];
        view.edited = Some(view.durable);
        let record = |zxid: &Zxid| Some((*zxid, self.proposals.get(zxid)?.clone()));
        let records = view.log.range(..=view.durable).filter_map(record);
        ((view.accepted, view.current), records.collect())
    }

    /// Records that the directories of two stopped servers were swapped.
    pub(crate) fn record_directory_swap(&mut self, first: NodeIndex, second: NodeIndex) {
        self.views.swap(first, second);
        self.views[first].is_copy = true;
        self.views[second].is_copy = true;
    }

    /// Records that a server has moved all of its snapshots and transaction logs to quarantine.
    pub(super) fn record_quarantine(&mut self, node_index: NodeIndex) {
        let view = &mut self.views[node_index];
        (view.is_recovering, view.is_corrupt, view.is_foreign) = (true, false, false);
        (view.edited, view.current) = (None, 0);
    }

    /// Records that a server is serving clients, and marks it as recovered unless its tree contains
    /// an undetected modification.
    pub(super) fn record_serving(&mut self, node_index: NodeIndex, mode: ServerMode) {
        let view = &mut self.views[node_index];
        self.has_edited_led |= mode == ServerMode::Leader && view.edited.is_some();
        if view.edited.is_none() {
            (view.is_recovering, view.may_need_repair) = (false, false);
        }
    }

    /// Returns whether the ensemble is allowed to stay unavailable until an operator recovers it
    /// manually. This is allowed in any of these cases:
    ///
    /// - More faults were injected than the ensemble must tolerate.
    /// - A member whose data was modified on disk has been leader.
    /// - A reconfiguration left no quorum of intact members.
    pub(crate) fn may_need_manual_recovery(&self) -> bool {
        self.is_suspended || self.has_edited_led || !self.is_quorum(|_, view| view.is_intact())
    }

    /// Returns whether the ensemble tolerates a detectable data loss on this server.
    pub(crate) fn tolerates_detected_loss(&self, node_index: NodeIndex) -> bool {
        self.is_quorum(|other, view| other != node_index && view.is_intact())
    }

    /// Returns whether the ensemble tolerates the loss of this server's disk, provided that the
    /// other members know that it has held data.
    pub(crate) fn tolerates_recognized_wipe(&self, node_index: NodeIndex) -> bool {
        self.tolerates_detected_loss(node_index) && !self.could_revive_old_config(node_index)
    }

    /// Returns whether a server's directory has no transaction and no epoch.
    pub(crate) fn is_empty(&self, node_index: NodeIndex) -> bool {
        let view = &self.views[node_index];
        view.log.is_empty() && view.current == 0 && !view.is_foreign
    }

    /// Returns whether the ensemble tolerates the loss of this server's newest log.
    pub(crate) fn tolerates_log_loss(&self, node_index: NodeIndex) -> bool {
        if self.views[node_index].is_copy {
            self.tolerates_silent_loss(node_index)
        } else {
            self.tolerates_detected_loss(node_index)
        }
    }

    /// Returns whether the ensemble tolerates an undetected data loss on this server. This requires
    /// a quorum of intact peers that have the server's log records and its accepted epoch.
    pub(crate) fn tolerates_silent_loss(&self, node_index: NodeIndex) -> bool {
        if self.could_revive_old_config(node_index) {
            return false;
        }
        let own = &self.views[node_index];
        // A server that has lost committed records must not also forget that it has lost them.
        let lost = own.lost_acknowledged.intersection(&self.delivered);
        self.is_quorum(|other, view| {
            let mut newest = own.log.iter().rev().take(200);
            other != node_index
                && view.is_intact()
                && own.accepted <= view.accepted
                && newest.all(|zxid| view.contains_record(*zxid))
                && lost.clone().all(|zxid| view.contains_record(*zxid))
        })
    }

    /// Returns whether this server, if it forgot its reconfigurations, would form a quorum of an
    /// earlier configuration, alone or with the servers that have not seen a later one or have lost
    /// their data. It reverts to that configuration if its configuration file is read-only, and a
    /// removed server restarts with an unversioned configuration, which any vote replaces.
    fn could_revive_old_config(&self, node_index: NodeIndex) -> bool {
        let newest = self.config_version();
        let mut configs = self.configs.values().chain([&self.initial]);
        configs.any(|config| {
            let is_unaware = |other: &NodeIndex| {
                let member = &self.members[*other];
                let known = member.proposed.iter().chain([&member.active]);
                let has_missed = known.map(|it| it.version).max() <= Some(config.version);
                config.version < newest && (has_missed || self.views[*other].is_recovering)
            };
            let unaware = (0..self.members.len()).filter(is_unaware);
            let servers = unaware.chain([node_index]).map(server_id_for_node);
            contains_quorum(config, &servers.collect())
        })
    }

    /// Returns whether the servers selected by `predicate` form a quorum in the newest active
    /// configuration, and in every later configuration that any server has seen.
    fn is_quorum(&self, predicate: impl Fn(NodeIndex, &DirectoryModel) -> bool) -> bool {
        let views = self.views.iter().enumerate();
        let chosen = views.filter(|(node_index, view)| predicate(*node_index, view));
        let newest: &EnsembleConfig = self.config_before(Zxid(i64::MAX));
        // An observer reaches a new leader only through an observer master that is already serving,
        // so it cannot help to activate a configuration that promotes it.
        let reaches_leader = |server: &ServerId| {
            let is_observer = newest.members.contains_key(server) && !newest.is_voter(*server);
            !(self.uses_observer_masters && is_observer)
        };
        let chosen: BTreeSet<_> = chosen
            .map(|(node_index, _)| server_id_for_node(node_index))
            .filter(reaches_leader)
            .collect();
        let seen = self
            .members
            .iter()
            .filter_map(|member| member.proposed.as_deref());
        let mut later = seen.filter(|config| newest.version < config.version);
        // A server that has missed the activation still needs a quorum of the previous configuration.
        let mut pending = self.members.iter().filter(|member| {
            (member.proposed.as_ref()).is_some_and(|it| it.version == newest.version)
        });
        pending.all(|member| contains_quorum(&member.active, &chosen))
            && contains_quorum(newest, &chosen)
            && later.all(|config| contains_quorum(config, &chosen))
    }
}
