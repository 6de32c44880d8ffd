//! Applies operator errors and accidents to members' data directories.

use std::path::Path;

use ox_proto::DataState;
use ox_txnlog::{parse_log_name, parse_snapshot_name};

use super::Simulation;
use super::operator_actions::ServingRestriction;
use crate::disk::{CorruptionKind, DataFiles};
use crate::invariants::{DataLoss, DirectoryModel};
use crate::node::{
    DATA_LOG_DIR, build_foreign_directory, build_tampered_directory, is_metadata, is_quarantined,
    metadata_path, server_id_for_node,
};
use crate::plan::{OperatorError, ShutdownKind};

/// A backup copy of a member's data directories.
#[derive(Clone)]
pub(super) struct DirectoryBackup {
    files: DataFiles,
    view: DirectoryModel,
}

impl Simulation {
    /// Starts a fault that simulates an operator error. If the error is a restore from an outdated
    /// backup, the backup is taken now and restored when the fault ends.
    pub(super) fn begin_operator_error(
        &mut self,
        fault_index: usize,
        node_index: usize,
        operator_error: &OperatorError,
    ) {
        if *operator_error == OperatorError::Old {
            self.back_up_directory(node_index);
            self.restores.insert(fault_index, node_index);
        } else {
            self.apply_operator_error_if_tolerated(
                node_index,
                operator_error,
                self.plan.faults[fault_index].until,
            );
        }
    }

    pub(super) fn end_operator_error(&mut self, fault_index: usize) {
        if let Some(node_index) = self.restores.remove(&fault_index) {
            let restart = self.env.now + self.choice.next_in_range(1000, 1_000_000);
            self.apply_operator_error_if_tolerated(node_index, &OperatorError::Old, restart);
        }
    }

    fn apply_operator_error_if_tolerated(
        &mut self,
        node_index: usize,
        operator_error: &OperatorError,
        restart_time: i64,
    ) {
        if !self.is_tolerated(node_index, operator_error) {
            return;
        }
        let stopped = self.stop_affected_members(node_index, operator_error);
        // A clean shutdown completes queued writes, which the peers may lack.
        if self.is_tolerated(node_index, operator_error) {
            self.apply_operator_error(node_index, operator_error);
        }
        for node_index in stopped {
            self.nodes[node_index].startup_error = None;
            self.nodes[node_index].schedule_start(&mut self.env, restart_time);
        }
    }

    /// Applies an operator error even if it causes more damage than the ensemble must tolerate. The
    /// member stays down afterwards.
    pub(super) fn force_operator_error(
        &mut self,
        node_index: usize,
        operator_error: &OperatorError,
    ) {
        self.stop_affected_members(node_index, operator_error);
        if !self.is_tolerated(node_index, operator_error) {
            // The edit is rebuilt from a record of the history, which a fork makes ambiguous.
            if *operator_error == OperatorError::Edited {
                return;
            }
            self.env.invariants.suspend_checks();
        }
        self.apply_operator_error(node_index, operator_error);
    }

    /// Returns whether the ensemble must keep all its guarantees after this operator error.
    pub(super) fn is_tolerated(
        &mut self,
        node_index: usize,
        operator_error: &OperatorError,
    ) -> bool {
        let (checks, setup) = (&self.env.invariants, &self.env.setup);
        let is_trusted = |node_index: usize| {
            checks.is_intact(node_index) && !self.nodes[node_index].disk.skips_syncs()
        };
        let is_tolerated = match *operator_error {
            _ if self.has_unreplicated_standalone_data() || checks.is_suspended() => false,
            // No data is lost, but an observer has not accepted the same epochs as a voter.
            OperatorError::Swapped(other) => {
                !setup.reconfig
                    && node_index.max(other) < setup.voters
                    && is_trusted(node_index)
                    && is_trusted(other)
            }
            OperatorError::NoNewestLog => checks.tolerates_log_loss(node_index),
            OperatorError::NoLogs
            | OperatorError::NoLogDir
            | OperatorError::NoSnapshots
            | OperatorError::TruncatedMetadata(_)
            | OperatorError::CorruptMetadata => checks.tolerates_detected_loss(node_index),
            OperatorError::Wipe => {
                checks.tolerates_silent_loss(node_index)
                    || checks.tolerates_recognized_wipe(node_index)
                        && self.peers_know_that_voter_joined(node_index)
            }
            OperatorError::Old | OperatorError::Corrupt(..) => {
                checks.tolerates_silent_loss(node_index)
            }
            // Without its metadata, a foreign or incomplete directory is trusted like one written
            // by Apache ZooKeeper, and a leader cannot recognize a foreign follower.
            OperatorError::NoMetadata => {
                is_trusted(node_index)
                    && !checks.has_foreign_directory()
                    && checks.tolerates_silent_loss(node_index)
            }
            OperatorError::CopyOf(other) => {
                is_trusted(other) && checks.tolerates_silent_loss(node_index)
            }
            OperatorError::Foreign { has_id, .. } => {
                has_id
                    && checks.tolerates_silent_loss(node_index)
                    && self.peers_have_cluster_id(node_index)
            }
            OperatorError::Edited => {
                let is_small = setup.server_count() == 3 && setup.standalone_txns > 0;
                // Without a cluster ID, digests of earlier epochs are inconclusive, and a peer
                // accepts the leader's tree.
                is_small
                    && self.peers_have_cluster_id(node_index)
                    && self.nodes[node_index].has_cluster_id(&self.env)
                    && checks.is_intact(node_index)
                    && checks.tolerates_silent_loss(node_index)
            }
            OperatorError::Standalone(_) => false,
        };
        if !is_tolerated {
            self.env
                .count_fault("operator error beyond the fault model");
        }
        is_tolerated
    }

    pub(super) fn back_up_directory(&mut self, node_index: usize) {
        self.backups
            .insert(node_index, self.copy_directory(node_index));
    }

    fn copy_directory(&self, node_index: usize) -> DirectoryBackup {
        DirectoryBackup {
            files: self.nodes[node_index].disk.copy_data_files(),
            view: self.env.invariants.directory_model(node_index),
        }
    }

    fn peers_have_cluster_id(&self, node_index: usize) -> bool {
        let mut peers = self
            .nodes
            .iter()
            .filter(|node| node.node_index != node_index);
        peers.all(|node| node.has_cluster_id(&self.env))
    }

    /// Returns whether every other server has durably recorded that this voter has joined, or is
    /// empty itself.
    fn peers_know_that_voter_joined(&self, node_index: usize) -> bool {
        let voter = server_id_for_node(node_index);
        let mut peers = self
            .nodes
            .iter()
            .filter(|node| node.node_index != node_index);
        peers.all(|node| {
            let has_record = node
                .stored_metadata(&self.env)
                .joined_voters
                .contains(voter);
            has_record && !node.disk.skips_syncs() || self.env.invariants.is_empty(node.node_index)
        })
    }

    /// Stops the members whose directories the operator error modifies, and returns them.
    fn stop_affected_members(
        &mut self,
        node_index: usize,
        operator_error: &OperatorError,
    ) -> Vec<usize> {
        let mut node_indexes = vec![node_index];
        if let OperatorError::Swapped(other) = operator_error {
            node_indexes.push(*other);
        }
        for &node_index in &node_indexes {
            self.nodes[node_index].disk.clear_faults();
            let how = *self
                .choice
                .choose(&[ShutdownKind::Clean, ShutdownKind::Kill]);
            self.shut_down(node_index, how);
        }
        node_indexes
    }

    pub(super) fn apply_operator_error(
        &mut self,
        node_index: usize,
        operator_error: &OperatorError,
    ) {
        self.env.trace.record_line(self.env.now, || {
            format!("server {node_index}: injected {operator_error:?}")
        });
        if (0..self.nodes.len())
            .any(|other| other != node_index && !self.env.invariants.is_intact(other))
        {
            self.env
                .count_fault("operator error while another member has lost data");
        }
        if self.env.setup.reconfig {
            self.env
                .count_fault("operator error in a reconfigured ensemble");
        }
        self.env.count_fault(statistics_label(operator_error));
        let before = self.markers.acknowledged_paths();
        let has_metadata = self.nodes[node_index].has_cluster_id(&self.env);
        self.modify_files_and_track_lost_markers(|world| {
            world.modify_data_files(node_index, operator_error)
        });
        if matches!(
            operator_error,
            OperatorError::Corrupt(..) | OperatorError::NoSnapshots | OperatorError::Edited
        ) {
            self.env.invariants.record_unloadable_history(node_index);
        }
        self.holds.remove(&node_index);
        if let OperatorError::Swapped(other) = operator_error {
            self.holds.remove(other);
        }
        let hold = match operator_error {
            _ if self.env.setup.repairs || self.nodes[node_index].repairs => None,
            OperatorError::TruncatedMetadata(..=50) if has_metadata => {
                Some(ServingRestriction::Fenced)
            }
            OperatorError::Standalone(_) => (&self.markers.acknowledged_paths() - &before)
                .pop_last()
                .map(ServingRestriction::Keeps),
            _ => None,
        };
        self.holds.extend(hold.map(|hold| (node_index, hold)));
    }

    fn modify_data_files(&mut self, node_index: usize, operator_error: &OperatorError) {
        let disk = self.nodes[node_index].disk.clone();
        let log = |path: &Path| parse_log_name(path.file_name().filter(|_| !is_quarantined(path))?);
        let state = self.nodes[node_index].stored_metadata(&self.env).state;
        let data_loss = match operator_error {
            OperatorError::Wipe => {
                return self.restore_backup(
                    node_index,
                    DirectoryBackup {
                        files: DataFiles::new(),
                        view: DirectoryModel::default(),
                    },
                );
            }
            OperatorError::Old => {
                return self.restore_backup(node_index, self.backups[&node_index].clone());
            }
            OperatorError::CopyOf(other) => {
                self.nodes[node_index].has_peer_data = true;
                return self.restore_backup(node_index, self.copy_directory(*other));
            }
            OperatorError::Swapped(other) => {
                let files = disk.copy_data_files();
                disk.replace_data_files(self.nodes[*other].disk.copy_data_files());
                self.nodes[*other].disk.replace_data_files(files);
                self.nodes[node_index].has_peer_data = true;
                self.nodes[*other].has_peer_data = true;
                return self
                    .env
                    .invariants
                    .record_directory_swap(node_index, *other);
            }
            &OperatorError::Foreign {
                has_id,
                epoch,
                entries,
            } => {
                let id = has_id.then(|| self.choice.next() | 1);
                disk.replace_data_files(build_foreign_directory(
                    &self.env,
                    &self.nodes[node_index],
                    (epoch, entries),
                    id,
                ));
                return self.env.invariants.record_foreign_directory(node_index);
            }
            OperatorError::Edited => {
                let (epochs, records) = self.env.invariants.record_tree_tampering(node_index);
                let mut files =
                    build_tampered_directory(&self.env, &self.nodes[node_index], epochs, records);
                files.extend(
                    disk.copy_data_files()
                        .into_iter()
                        .filter(|(path, _)| is_metadata(path) || is_quarantined(path)),
                );
                return disk.replace_data_files(files);
            }
            OperatorError::NoNewestLog => {
                let newest = disk
                    .copy_data_files()
                    .keys()
                    .filter_map(|path| log(path))
                    .max();
                disk.delete_files(|path| newest.is_some() && log(path) == newest);
                log_loss_severity(state)
            }
            OperatorError::NoLogs => {
                disk.delete_files(|path| log(path).is_some());
                log_loss_severity(state)
            }
            OperatorError::NoLogDir => {
                disk.delete_files(|path| path.starts_with(DATA_LOG_DIR) || log(path).is_some());
                log_loss_severity(state)
            }
            OperatorError::NoSnapshots => {
                disk.delete_files(|path| {
                    !is_quarantined(path)
                        && path.file_name().and_then(parse_snapshot_name).is_some()
                });
                DataLoss::Unusable
            }
            OperatorError::Corrupt(inject_corruption, prefix) => {
                let what = disk
                    .inject_corruption(&mut self.env.disk, *inject_corruption, prefix)
                    .unwrap_or_default();
                self.env.trace.record_line(self.env.now, || {
                    format!("server {node_index} is corrupt: {what}")
                });
                DataLoss::Corrupt
            }
            OperatorError::TruncatedMetadata(percent) => {
                if let Some((path, mut bytes)) =
                    disk.copy_data_files().remove_entry(&metadata_path())
                {
                    bytes.set_len(bytes.len() * percent / 100);
                    disk.write_durable_file(&path, bytes);
                }
                DataLoss::Unusable
            }
            OperatorError::CorruptMetadata => {
                let path = metadata_path();
                let name = path.file_name().unwrap_or_default().to_string_lossy();
                disk.inject_corruption(&mut self.env.disk, CorruptionKind::Bit, &name);
                DataLoss::Unusable
            }
            OperatorError::NoMetadata => {
                disk.delete_files(is_metadata);
                DataLoss::Unusable
            }
            OperatorError::Standalone(writes) => {
                let paths: Vec<String> = (0..*writes).map(|_| self.markers.next_path()).collect();
                match self.nodes[node_index].run_standalone(&self.env, &paths) {
                    Ok(()) => self.markers.writer.created.extend(paths),
                    Err(why) => self.env.trace.record_line(self.env.now, || {
                        format!("server {node_index} refuses to run standalone: {why}")
                    }),
                }
                DataLoss::Unusable
            }
        };
        self.env.invariants.record_data_loss(node_index, data_loss);
    }

    fn restore_backup(&mut self, node_index: usize, backup: DirectoryBackup) {
        self.nodes[node_index].disk.replace_data_files(backup.files);
        self.env
            .invariants
            .record_directory_replaced(node_index, backup.view);
    }
}

/// Returns the severity of losing logs from a directory whose stored state is `state`.
///
/// A forked directory that lacks a log is fenced. A leader's directory is still forked for a moment
/// after a quorum has received its standalone writes.
fn log_loss_severity(state: DataState) -> DataLoss {
    match state {
        DataState::Forked => DataLoss::Unusable,
        _ => DataLoss::Stale,
    }
}

/// Returns the label under which an operator error is counted in the fault statistics.
fn statistics_label(operator_error: &OperatorError) -> &'static str {
    match operator_error {
        OperatorError::Wipe => "directory wiped",
        OperatorError::Foreign { has_id: true, .. } => "foreign directory",
        OperatorError::Foreign { .. } => "foreign directory without a cluster ID",
        OperatorError::Old => "old copy restored",
        OperatorError::CopyOf(_) => "peer's directory copied",
        OperatorError::Swapped(_) => "directories swapped",
        OperatorError::NoNewestLog => "newest log deleted",
        OperatorError::NoLogs | OperatorError::NoLogDir => "all logs deleted",
        OperatorError::NoSnapshots => "all snapshots deleted",
        OperatorError::Edited => "znode edited",
        OperatorError::Corrupt(..) => "file corrupted",
        OperatorError::TruncatedMetadata(_) | OperatorError::CorruptMetadata => {
            "metadata corrupted"
        }
        OperatorError::NoMetadata => "metadata deleted",
        OperatorError::Standalone(_) => "standalone run",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_forked_member_may_need_repair_after_losing_logs() {
        for state in DataState::ALL {
            let must_catch_up = log_loss_severity(state) == DataLoss::Stale;
            assert_eq!(must_catch_up, state != DataState::Forked, "{state:?}");
        }
    }
}
