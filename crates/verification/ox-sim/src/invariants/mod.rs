//! Checks the ensemble invariants (P17 and P18) after every step.
//!
//! - Each epoch has at most one leader, and each zxid identifies one transaction.
//! - Committed transactions are durable on a quorum.
//! - All servers apply the same sequence and have equal trees at equal zxids.
//! - Synced data survives a restart, and epochs never decrease.
//! - A server acknowledges only durable transactions.
//!
//! The checks are incremental: a step costs time proportional to its changes. Source: quorum.md 16.

mod fault_model;
mod sessions;
mod strict;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ox_proto::{
    DataLossKind, DataState, EnsembleConfig, Notification, OpCode, PacketType, PeerState,
    QuorumPacket, ServerId, SessionId, TxnHeader, Zxid,
};
use ox_replica::ServerMode;
use ox_zab::{DiskCompletion, contains_quorum};

pub(crate) use self::fault_model::DataLoss;
pub(crate) use self::sessions::SessionObserver;
use self::strict::StrictObservations;
use crate::exemptions::{Exemption, ExemptionCounts};
use crate::node::server_id_for_node;
use crate::queue::NodeIndex;

/// The expected state of one server's data directory.
#[derive(Clone, Debug, Default)]
pub(crate) struct DirectoryModel {
    /// The zxids of all logged records, including unsynced records and records that a snapshot has
    /// replaced.
    log: BTreeSet<Zxid>,
    /// The zxid of the last durable log record.
    durable: Zxid,
    /// The zxid of the last transaction that is visible to clients.
    applied: Zxid,
    /// The zxid of the last snapshot received from another server. The individual records up to
    /// this zxid are unknown.
    base: Zxid,
    accepted: u32,
    current: u32,
    /// The zxids of durable records that were lost in the last injected data loss and have not been
    /// logged again. They still count toward a quorum because the server acknowledged them.
    lost_acknowledged: BTreeSet<Zxid>,
    /// Whether data was lost since the last start, in which case the next start may recover an
    /// older state.
    may_regress: bool,
    /// Whether data was lost and the server has not served clients since.
    is_recovering: bool,
    /// Whether the server is allowed to stay unavailable until it is restarted with
    /// `--repair-from-peers`.
    may_need_repair: bool,
    /// Whether a data file is corrupt. The server detects the corruption only when it reads the
    /// file.
    is_corrupt: bool,
    /// Whether an injected fault has corrupted or edited a file or deleted the snapshots of this
    /// server, or its log mixes the records of two ensembles. The affected files may have been
    /// quarantined since then.
    is_destroyed: bool,
    /// Whether the files were copied since the last start. A server does not detect that a copy
    /// lacks its newest log.
    is_copy: bool,
    /// Whether the directory contains another ensemble's data.
    is_foreign: bool,
    /// The server's last zxid at startup, or `None` if its data was not tampered with. Set when the
    /// data was modified on disk so that the server's tree differs from those of its peers.
    edited: Option<Zxid>,
}

/// One server's view of the membership.
#[derive(Debug, Default)]
struct MembershipView {
    active: Arc<EnsembleConfig>,
    proposed: Option<Arc<EnsembleConfig>>,
    /// The sender of the last snapshot that this server received.
    snapshot_from: Option<NodeIndex>,
    /// The records in that sender's log that no client had seen. The sender may lose them later.
    snapshot_tail: BTreeSet<Zxid>,
}

/// The state of a server that is visible to clients.
pub(crate) struct ClientVisibleState<'a> {
    /// The virtual time.
    pub(crate) now: i64,
    pub(crate) last: Zxid,
    pub(crate) digest: i64,
    /// Whether the tree contains znodes from a different ensemble.
    pub(crate) is_foreign: bool,
    pub(crate) is_leader: bool,
    pub(crate) epoch: Option<u32>,
    pub(crate) config: &'a EnsembleConfig,
}

/// Checks the Zab invariants against everything observed in the simulation so far.
#[derive(Debug, Default)]
pub(crate) struct ZabInvariantChecker {
    views: Vec<DirectoryModel>,
    members: Vec<MembershipView>,
    /// Whether invariant checking is suspended. The Zab invariants no longer apply once an operator
    /// action has caused more damage than the ensemble must tolerate.
    is_suspended: bool,
    /// Whether a member whose data was modified on disk has been leader. If so, the other members
    /// may detect divergence and stop serving.
    has_edited_led: bool,
    /// Whether observers connect to observer masters instead of the leader.
    pub(crate) uses_observer_masters: bool,
    /// Every configuration that was active on any server, by version.
    configs: BTreeMap<i64, Arc<EnsembleConfig>>,
    /// The initial configuration.
    initial: Arc<EnsembleConfig>,
    proposals: BTreeMap<Zxid, Vec<u8>>,
    /// The zxids of reconfiguration transactions.
    reconfigs: BTreeSet<Zxid>,
    /// All transactions that any server has made visible to clients.
    delivered: BTreeSet<Zxid>,
    /// The time at which each of those transactions first became visible.
    delivery_times: BTreeMap<Zxid, i64>,
    /// When a leader applied each transaction in the turn in which it stepped down.
    final_commit_times: BTreeMap<Zxid, i64>,
    digests: BTreeMap<Zxid, (i64, NodeIndex)>,
    established: BTreeMap<u32, NodeIndex>,
    /// The last zxid that the newest established leader has committed, including its initial
    /// history. The leader may step down before its own clients see it.
    committed_by_leader: Zxid,
    /// The sessions whose expiry has become visible since the last check.
    expired_sessions: Vec<SessionId>,
    strict: Option<StrictObservations>,
    failure: Option<String>,
    pub(crate) exemptions: ExemptionCounts,
}

impl DirectoryModel {
    fn contains_record(&self, zxid: Zxid) -> bool {
        zxid <= self.durable && self.log.contains(&zxid)
    }
}

impl ZabInvariantChecker {
    pub(crate) fn new(initial: &Arc<EnsembleConfig>, servers: usize) -> Self {
        Self {
            initial: Arc::clone(initial),
            views: (0..servers).map(|_| DirectoryModel::default()).collect(),
            members: (0..servers)
                .map(|_| MembershipView {
                    active: Arc::clone(initial),
                    ..MembershipView::default()
                })
                .collect(),
            ..Self::default()
        }
    }

    /// Returns the first invariant violation, if any.
    pub(crate) fn first_violation(&self) -> Option<&str> {
        self.failure.as_deref()
    }

    pub(crate) fn record_failure(&mut self, message: String) {
        self.failure.get_or_insert(message);
    }

    /// Reports an invariant violation, unless checking is suspended because the fault model was
    /// exceeded.
    pub(crate) fn report_violation(&mut self, message: String) {
        if self.is_suspended {
            self.exemptions.record(Exemption::BeyondFaultModel);
        } else {
            self.record_failure(message);
        }
    }

    /// Returns all transactions that have been visible to clients, in zxid order, with their
    /// payloads and the times at which they became visible.
    pub(crate) fn delivered_txns(&self) -> impl Iterator<Item = (Zxid, &[u8], i64)> {
        (self.delivery_times.iter()).map(|(zxid, at)| (*zxid, &self.proposals[zxid][..], *at))
    }

    pub(crate) fn take_expired_sessions(&mut self) -> Vec<SessionId> {
        std::mem::take(&mut self.expired_sessions)
    }

    /// Returns the number of epochs that had a leader.
    pub(crate) fn established_epoch_count(&self) -> usize {
        self.established.len()
    }

    /// Returns the latest epoch that had a leader.
    pub(crate) fn newest_epoch(&self) -> u32 {
        let newest = self.established.last_key_value();
        newest.map_or(0, |(epoch, _)| *epoch)
    }

    fn last_delivered(&self) -> Zxid {
        self.delivered.last().copied().unwrap_or(Zxid::ZERO)
    }

    /// Returns whether clients may have seen a transaction.
    pub(crate) fn was_delivered(&self, zxid: Zxid) -> bool {
        self.delivered.contains(&zxid)
    }

    pub(crate) fn on_append(&mut self, node_index: NodeIndex, zxid: Zxid, payload: &[u8]) {
        match self.proposals.get(&zxid) {
            None => {
                self.proposals.insert(zxid, payload.to_vec());
                if has_opcode(payload, OpCode::Reconfig) {
                    self.reconfigs.insert(zxid);
                }
            }
            Some(known) if known == payload => {}
            Some(_) => self.report_violation(format!(
                "I9: server {node_index} logged a different transaction with zxid {zxid}"
            )),
        }
        let view = &mut self.views[node_index];
        if let Some(last) = view.log.last()
            && zxid <= *last
        {
            let last = *last;
            return self.report_violation(format!(
                "L4: server {node_index} appended {zxid} after {last}"
            ));
        }
        view.log.insert(zxid);
        let is_ours = |view: &DirectoryModel| !view.is_foreign && view.log.contains(&zxid);
        if view.is_foreign && self.views.iter().any(is_ours) {
            // The record's digest is that of another tree, so the log fails its check at startup.
            self.record_unloadable_history(node_index);
        }
    }

    pub(crate) fn on_flush(&mut self, node_index: NodeIndex, zxid: Zxid) {
        let view = &mut self.views[node_index];
        view.durable = view.durable.max(zxid);
        view.lost_acknowledged
            .retain(|it| zxid < *it || !view.log.contains(it));
    }

    /// Records the start of a log truncation, which a power failure may interrupt. Returns the last
    /// durable zxid.
    pub(crate) fn begin_truncation(&mut self, node_index: NodeIndex, target_zxid: Zxid) -> Zxid {
        let view = &mut self.views[node_index];
        let target_zxid = view.durable.min(target_zxid);
        std::mem::replace(&mut view.durable, target_zxid)
    }

    pub(crate) fn on_server_started(
        &mut self,
        node_index: NodeIndex,
        last_zxid: Zxid,
        (accepted, current): (u32, Option<u32>),
    ) {
        let view = &mut self.views[node_index];
        let (durable, before) = (view.durable, (view.accepted, view.current));
        let now = (accepted, current.unwrap_or(0));
        view.is_copy = false;
        // A server that never had data may have reset its epoch and crashed before reporting that.
        let is_epoch_reset = now.1 == 0 && view.log.is_empty();
        let may_regress = std::mem::take(&mut view.may_regress) || view.is_corrupt;
        // The start of an epoch is not a transaction. A leader's snapshot of the same history may have
        // a lower zxid, and startup completes its installation.
        let mut lost = view.log.range(..=durable).filter(|it| last_zxid < **it);
        let has_lost_writes = durable.counter() != 0 || lost.any(|it| it.counter() != 0);
        let violation = if last_zxid < durable && has_lost_writes {
            Some(format!(
                "P8: server {node_index} started at {last_zxid}, but had synced {durable}"
            ))
        } else if now.0 < before.0 || now.1 < before.1 && !is_epoch_reset {
            Some(format!(
                "L1: server {node_index} started with epochs {now:?}, but had stored {before:?}"
            ))
        } else {
            None
        };
        if let Some(violation) = violation {
            // A server without a current epoch has no vote until it is synchronized.
            if may_regress || current.is_none() && view.is_recovering {
                self.exemptions.record(Exemption::LostSyncedData);
            } else {
                self.report_violation(violation);
            }
        }
        if current.is_none() && last_zxid == Zxid::ZERO {
            self.record_quarantine(node_index);
        }
        let view = &mut self.views[node_index];
        if view.is_foreign {
            (view.accepted, view.current) = now;
            return;
        }
        view.log.retain(|zxid| *zxid <= last_zxid);
        let is_new = match last_zxid.counter() {
            0 => before.1 < last_zxid.epoch(),
            _ => !view.log.contains(&last_zxid),
        };
        if is_new {
            // The leader's snapshot was already durable when power failed.
            self.on_snapshot_installed(node_index, last_zxid);
        }
        let view = &mut self.views[node_index];
        // Recovery syncs all the data that it loads.
        view.durable = last_zxid;
        // A mismatch during replay is inconclusive, because the snapshot may be fuzzy.
        view.edited = view.edited.and(Some(last_zxid));
        view.applied = Zxid::ZERO;
        (view.accepted, view.current) = now;
    }

    pub(crate) fn on_server_stopped(&mut self, node_index: NodeIndex) {
        self.views[node_index].applied = Zxid::ZERO;
    }

    pub(crate) fn on_mode_changed(
        &mut self,
        node_index: NodeIndex,
        mode: Option<ServerMode>,
        epoch: u32,
    ) {
        if let Some(mode) = mode.filter(|mode| *mode != ServerMode::ReadOnly) {
            self.record_serving(node_index, mode);
        }
        if mode == Some(ServerMode::Leader) {
            let (view, config) = (
                &self.views[node_index],
                self.members[node_index].active.version,
            );
            let earlier = view.log.range(..Zxid::new(epoch, 0)).next_back();
            self.committed_by_leader = earlier.copied().unwrap_or_default();
            let mut newest = self.reconfigs.iter().rev();
            let newest = newest.find(|zxid| view.log.contains(zxid));
            if let Some(newest) = newest.filter(|newest| config < newest.0) {
                self.report_violation(format!(
                    "R5: server {node_index} leads with configuration {config:x}, which is older \
                     than {newest}"
                ));
            }
            let other = *self.established.entry(epoch).or_insert(node_index);
            if other != node_index {
                self.report_violation(format!(
                    "I8: servers {node_index} and {other} both lead epoch {epoch}"
                ));
            }
        }
    }

    pub(crate) fn on_disk_completion(&mut self, node_index: NodeIndex, done: DiskCompletion) {
        // This invariant applies even when the fault model is exceeded.
        if let DiskCompletion::Truncated { last } | DiskCompletion::Installed { last } = done
            && last == Zxid::ZERO
            && !self.views[node_index].log.is_disjoint(&self.delivered)
        {
            self.record_failure(format!(
                "F5: server {node_index} discarded its data to follow an empty leader"
            ));
        }
        match done {
            DiskCompletion::EpochAccepted(epoch) => {
                let view = &mut self.views[node_index];
                let before = std::mem::replace(&mut view.accepted, epoch);
                if epoch < before {
                    self.report_violation(format!(
                        "L1: server {node_index} accepted epoch {epoch} after epoch {before}"
                    ));
                }
            }
            DiskCompletion::CurrentEpochStored(epoch) => {
                let view = &mut self.views[node_index];
                let accepted = view.accepted;
                let before = std::mem::replace(&mut view.current, epoch);
                if epoch < before || accepted < epoch {
                    self.report_violation(format!(
                        "L2: server {node_index} moved from epoch {before} to {epoch} with \
                         accepted epoch {accepted}"
                    ));
                }
            }
            DiskCompletion::Truncated { last } => self.record_truncation(node_index, last),
            DiskCompletion::Installed { last } => {
                self.check_installed_snapshot(node_index, last);
                self.on_snapshot_installed(node_index, last);
            }
            DiskCompletion::Reloaded { last } => {
                self.views[node_index].log.retain(|zxid| *zxid <= last);
                self.views[node_index].applied = Zxid::ZERO;
            }
            DiskCompletion::EpochReset => self.views[node_index].current = 0,
            DiskCompletion::Quarantined { is_foreign } => {
                if !self.is_intact(node_index) {
                    self.record_data_loss(node_index, DataLoss::Stale);
                }
                if is_foreign {
                    self.views[node_index].accepted = 0;
                }
                self.record_truncation(node_index, Zxid::ZERO);
                self.record_quarantine(node_index);
            }
            DiskCompletion::EpochAnnounced(_)
            | DiskCompletion::NotTruncated
            | DiskCompletion::ConfigStored
            | DiskCompletion::MetadataStored => {}
        }
    }

    /// Records that a server has installed a snapshot from another server.
    fn on_snapshot_installed(&mut self, node_index: NodeIndex, last_zxid: Zxid) {
        let reaches =
            |view: &DirectoryModel| view.log.last().is_some_and(|highest| last_zxid <= *highest);
        let source = self.views.iter().position(reaches);
        let mut log: BTreeSet<Zxid> = self.delivered.range(..=last_zxid).copied().collect();
        if let Some(source) = source {
            log.extend(self.views[source].log.range(..=last_zxid).copied());
        }
        let tail = &self.members[node_index].snapshot_tail;
        if tail.contains(&last_zxid) {
            log.extend(tail.range(..=last_zxid));
        }
        let sender = self.members[node_index].snapshot_from;
        let sender = sender.map(|sender| &self.views[sender]);
        // After the runbook has recovered an empty tree, its zxid exceeds those of the lost records.
        if self.is_suspended && sender.is_some_and(|sender| sender.log.is_empty()) {
            log.clear();
        }
        // A snapshot carries over any edit in the sender's tree.
        let is_edited = sender.is_some_and(|sender| sender.edited.is_some());
        let view = &mut self.views[node_index];
        view.edited = is_edited.then_some(last_zxid);
        view.is_foreign = false;
        view.log = log;
        view.durable = last_zxid;
        view.applied = Zxid::ZERO;
        view.base = last_zxid;
    }

    fn record_truncation(&mut self, node_index: NodeIndex, last_zxid: Zxid) {
        let view = &mut self.views[node_index];
        let gone: Vec<Zxid> = view
            .log
            .iter()
            .copied()
            .filter(|zxid| last_zxid < *zxid)
            .collect();
        view.log.retain(|zxid| *zxid <= last_zxid);
        view.durable = view.durable.min(last_zxid);
        view.applied = view.applied.min(last_zxid);
        for zxid in gone {
            if self.delivered.contains(&zxid) && !self.is_durable_on_quorum(zxid) {
                self.report_violation(format!(
                    "P15: server {node_index} truncated {zxid}, which was visible to clients"
                ));
            }
        }
    }

    /// Returns whether a transaction is durable on a quorum of the configuration that was active at
    /// its zxid. A reconfiguration must also be durable on a quorum of the new configuration.
    fn is_durable_on_quorum(&self, zxid: Zxid) -> bool {
        let holds = |(_, view): &(NodeIndex, &DirectoryModel)| {
            view.contains_record(zxid) || view.lost_acknowledged.contains(&zxid)
        };
        let holders = self.views.iter().enumerate().filter(holds);
        let holders: BTreeSet<ServerId> = holders
            .map(|(node_index, _)| server_id_for_node(node_index))
            .collect();
        let before = self.config_before(zxid);
        contains_quorum(before, &holders)
            && self
                .configs
                .get(&zxid.0)
                .is_none_or(|new| contains_quorum(new, &holders))
    }

    fn config_before(&self, zxid: Zxid) -> &EnsembleConfig {
        let before = self.configs.range(..zxid.0).next_back();
        before.map_or(&self.initial, |(_, config)| config)
    }

    /// Records the configuration that a server loaded at startup. Its configuration files may not
    /// include the latest reconfiguration.
    pub(crate) fn record_initial_config(
        &mut self,
        node_index: NodeIndex,
        config: &Arc<EnsembleConfig>,
    ) {
        self.members[node_index].active = Arc::clone(&self.initial);
        self.on_config_activated(node_index, config);
    }

    /// Records that a server is receiving a snapshot from `sender`.
    pub(crate) fn on_snapshot_transfer(&mut self, node_index: NodeIndex, sender: NodeIndex) {
        let (delivered, log) = (self.last_delivered(), &self.views[sender].log);
        let tail = log.iter().rev().take_while(|&&zxid| delivered < zxid);
        let member = &mut self.members[node_index];
        (member.snapshot_from, member.snapshot_tail) = (Some(sender), tail.copied().collect());
    }

    /// Records the latest proposed configuration that a server has seen.
    pub(crate) fn record_proposed_config(
        &mut self,
        node_index: NodeIndex,
        config: Option<Arc<EnsembleConfig>>,
    ) {
        self.members[node_index].proposed = config;
    }

    /// Checks the reconfiguration invariants R1 and R2 when a server activates a configuration.
    pub(crate) fn on_config_activated(
        &mut self,
        node_index: NodeIndex,
        config: &Arc<EnsembleConfig>,
    ) {
        let version = config.version;
        let before =
            std::mem::replace(&mut self.members[node_index].active, Arc::clone(config)).version;
        if version == 0 || version == before {
            return;
        }
        let known = self.configs.entry(version).or_insert(Arc::clone(config));
        if known != config {
            return self.report_violation(format!(
                "R1: server {node_index} has a different configuration with version {version:x}"
            ));
        }
        if version < before {
            self.report_violation(format!(
                "R1: server {node_index} reverted from configuration {before:x} to {version:x}"
            ));
        }
        // A later leader may complete the reconfiguration without its transaction.
        let zxid = Zxid(version);
        let epoch = self.newest_epoch().max(self.views[node_index].current);
        let is_of_current_epoch = zxid.epoch() == epoch && self.reconfigs.contains(&zxid);
        if before != 0 && is_of_current_epoch && !self.is_durable_on_quorum(zxid) {
            self.report_violation(format!(
                "R2: server {node_index} activated {zxid} before it was durable on the old and \
                 new quorums"
            ));
        }
    }

    /// Checks a server's current client-visible state against the invariants.
    pub(crate) fn check_visible_state(
        &mut self,
        node_index: NodeIndex,
        visible: &ClientVisibleState<'_>,
    ) {
        let ClientVisibleState {
            last,
            digest,
            is_leader,
            config,
            ..
        } = *visible;
        let before = self.views[node_index].applied;
        if last == before {
            return;
        }
        if visible.is_foreign {
            return self.report_violation(format!(
                "P8: server {node_index} serves another ensemble's data"
            ));
        }
        // The next successful transaction reveals the divergence. Failed transactions have no
        // digest.
        let has_digest_since = |since| {
            let applied = self.views[node_index].log.range(..=last).rev();
            applied
                .take_while(|&&zxid| since < zxid)
                .any(|zxid| !has_opcode(&self.proposals[zxid], OpCode::Error))
        };
        let (known, other) = match self.views[node_index].edited {
            None => *self.digests.entry(last).or_insert((digest, node_index)),
            Some(since) if is_leader || !has_digest_since(since) || last.counter() == 0 => {
                self.exemptions.record(Exemption::EditedTree);
                (digest, node_index)
            }
            Some(_) => self
                .digests
                .get(&last)
                .copied()
                .unwrap_or((digest, node_index)),
        };
        if known != digest {
            self.report_violation(format!(
                "P17: servers {node_index} and {other} have different digests at {last}"
            ));
        }
        let newest = self.last_delivered();
        let fresh: Vec<Zxid> = if newest < last {
            self.proposals
                .range(..=last)
                .rev()
                .map(|(zxid, _)| *zxid)
                .take_while(|zxid| newest < *zxid)
                .collect()
        } else {
            Vec::new()
        };
        for zxid in fresh.into_iter().rev() {
            if !self.views[node_index].log.contains(&zxid) {
                continue;
            }
            if !is_leader && self.committed_by_leader < zxid {
                self.report_violation(format!(
                    "I1: server {node_index} delivered {zxid} before any leader did"
                ));
            }
            // The NEWLEADER acknowledgements prove that quorums of both configurations have the
            // leader's initial history.
            let is_own = visible.epoch == Some(zxid.epoch());
            let is_closed = !config.is_voter(server_id_for_node(node_index))
                && config.version < zxid.0
                && is_own;
            if is_leader && is_closed {
                self.report_violation(format!(
                    "R4: server {node_index} committed {zxid} but is no longer a voter"
                ));
            }
            if !self.is_durable_on_quorum(zxid) {
                self.report_violation(format!(
                    "P5: server {node_index} committed {zxid}, which is not durable on a quorum"
                ));
            }
            self.delivered.insert(zxid);
            let at = self.final_commit_times.remove(&zxid).unwrap_or(visible.now);
            self.delivery_times.insert(zxid, at);
            self.expired_sessions
                .extend(expired_session(&self.proposals[&zxid]));
        }
        let view = &self.views[node_index];
        let known = before.max(view.base);
        if known < last {
            let range = (
                std::ops::Bound::Excluded(known),
                std::ops::Bound::Included(last),
            );
            let ours = view.log.range(range);
            let others = self.delivered.range(range);
            if let Some((ours, others)) = ours.zip(others).find(|(ours, others)| ours != others) {
                let what = format!(
                    "I4: server {node_index} delivered {ours} where another server delivered {others}"
                );
                self.report_violation(what);
            }
        }
        self.views[node_index].applied = last;
    }

    /// Checks that a member that is being repaired does not vote for any candidate. Such a vote is
    /// allowed only while an operator performs the manual recovery procedure.
    pub(crate) fn check_vote(
        &mut self,
        node_index: NodeIndex,
        recipient: ServerId,
        vote: &Notification,
    ) {
        self.record_vote(node_index, vote);
        // A notification to an observer only echoes the observer's vote.
        if !self.members[node_index].active.is_voter(recipient) {
            return;
        }
        let state = vote.data.map(|status| status.state);
        let is_repairing = state == Some(DataState::Recovering(DataLossKind::All));
        if is_repairing && vote.state == Some(PeerState::Looking) && vote.zxid > Zxid::ZERO {
            self.report_violation(format!(
                "F6: server {node_index} voted while being repaired"
            ));
        }
    }

    /// Records that a leader has applied up to `last` and stepped down. Its clients get those
    /// responses, although it no longer serves when its state is next checked.
    pub(crate) fn on_step_down(&mut self, now: i64, epoch: u32, last: Zxid) {
        let checked = self.last_delivered().max(Zxid::new(epoch, 0));
        for (&zxid, _) in self.proposals.range(checked..) {
            if checked < zxid && zxid <= last && self.is_durable_on_quorum(zxid) {
                self.final_commit_times.entry(zxid).or_insert(now);
            }
        }
    }

    /// Records a packet from an established leader.
    pub(crate) fn on_leader_packet(&mut self, packet: &QuorumPacket) {
        if matches!(packet.r#type, PacketType::Commit | PacketType::Inform) {
            self.committed_by_leader = self.committed_by_leader.max(packet.zxid);
        }
    }

    pub(crate) fn check_learner_packet(&mut self, node_index: NodeIndex, packet: &QuorumPacket) {
        let zxid = packet.zxid;
        if packet.r#type == PacketType::Ack && zxid.counter() != 0 {
            let view = &self.views[node_index];
            if view.durable < zxid || !view.log.contains(&zxid) {
                let durable = view.durable;
                self.report_violation(format!(
                    "P3: server {node_index} acknowledged {zxid}, but its last durable zxid is \
                     {durable}"
                ));
            }
        }
    }
}

/// Returns the session that an encoded transaction closes without a client's request.
fn expired_session(payload: &[u8]) -> Option<SessionId> {
    let header: TxnHeader = ox_jute::decode(payload).ok()?;
    (header.op == OpCode::CloseSession && header.cxid == 0).then_some(header.client_id)
}

/// Returns whether an encoded transaction has the opcode `opcode`. The opcode is the last field of
/// the transaction header.
fn has_opcode(payload: &[u8], opcode: OpCode) -> bool {
    let op = payload.get(28..).and_then(<[u8]>::first_chunk::<4>);
    op.is_some_and(|op| i32::from_be_bytes(*op) == opcode.code())
}
