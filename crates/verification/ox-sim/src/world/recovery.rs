//! A simulated operator who follows docs/operating/recovery.md when members do not recover
//! automatically.

use std::cmp::Reverse;

use ox_proto::{DataState, RecoveryCommand};

use super::Simulation;
use super::operator_actions::ServingRestriction;
use crate::exemptions::Exemption;
use crate::plan::{OperatorError, ShutdownKind};

/// How long the simulated operator waits for a member to start serving clients, in virtual
/// microseconds.
const SERVE_TIMEOUT_US: i64 = 2_000_000;

impl Simulation {
    /// Returns whether a member is allowed to stay unavailable until it is restarted with
    /// `--repair-from-peers`.
    pub(super) fn may_wait_for_repair(&self, node_index: usize) -> bool {
        let checks = &self.env.invariants;
        let has_flag = self.env.setup.repairs && !checks.is_suspended();
        !self.is_repaired
            && !has_flag
            && checks.may_need_repair(node_index)
            && !self.nodes[node_index].is_serving()
    }

    /// Runs the simulation until a quorum is serving clients. Performs the manual recovery
    /// procedure (`oxkeeper recover`) if the ensemble is not expected to recover automatically.
    pub(super) fn recover_quorum(&mut self) -> Result<(), String> {
        if self.run_until_converged()? {
            return Ok(());
        }
        if self.is_reconfig_stalled() {
            self.env
                .invariants
                .exemptions
                .record(Exemption::StalledReconfig);
        } else if self.env.invariants.may_need_manual_recovery() {
            self.env
                .invariants
                .exemptions
                .record(Exemption::ManualRecovery);
        } else {
            return Err(format!(
                "E4: the ensemble does not recover; {}",
                self.describe_state()
            ));
        }
        self.run_manual_recovery()
    }

    /// Reconnects all members, and uses `--repair-from-peers` to restart those that are waiting for
    /// repair.
    pub(super) fn repair_members(&mut self) -> Result<(), String> {
        let is_trusted = |node_index| {
            self.env.invariants.is_intact(node_index) && !self.may_wait_for_repair(node_index)
        };
        if (0..self.nodes.len()).all(is_trusted) && self.plan.drill.is_empty() {
            return Ok(());
        }
        self.reconnect_all();
        self.start_all();
        self.run_until_or_timeout(SERVE_TIMEOUT_US, |world| {
            world.nodes.iter().all(|node| node.is_serving())
        })?;
        // An edited tree is noticed only at the next write.
        self.recover_quorum()?;
        for node_index in 0..self.nodes.len() {
            if self.may_wait_for_repair(node_index) {
                self.env
                    .invariants
                    .exemptions
                    .record(Exemption::AwaitsRepair);
                self.restart_with_repair_from_peers(node_index);
            }
        }
        self.is_repaired = true;
        self.recover_quorum()
    }

    pub(super) fn restart_with_repair_from_peers(&mut self, node_index: usize) {
        self.env.trace.record_line(self.env.now, || {
            format!("server {node_index} restarts with --repair-from-peers")
        });
        self.shut_down(node_index, ShutdownKind::Clean);
        self.holds.remove(&node_index);
        self.nodes[node_index].repairs = true;
        self.start(node_index);
    }

    /// Stops all members, runs `oxkeeper recover` on the member `source_node`, starts that member, and
    /// starts the others with `--repair-from-peers`. If `oxkeeper recover` fails, all members stay
    /// down and `false` is returned.
    pub(super) fn start_manual_recovery(&mut self, source_node: usize) -> bool {
        self.env.invariants.suspend_checks();
        self.stop_all(ShutdownKind::Clean);
        let result = self.nodes[source_node].run_recover_command(&self.env);
        self.env.trace.record_line(self.env.now, || {
            format!("oxkeeper recover on {source_node}: {result:?}")
        });
        if result.is_ok() {
            self.env.count_fault("runbook");
            self.holds.clear();
            for node_index in 0..self.nodes.len() {
                self.nodes[node_index].repairs = node_index != source_node;
                self.start(node_index);
            }
        } else if let Some(ServingRestriction::Fenced) = self.holds.get(&source_node) {
            // An interrupted command may already have replaced the corrupt metadata.
            let state = self.nodes[source_node].stored_metadata(&self.env).state;
            if state == DataState::Authoritative(RecoveryCommand::Recover) {
                self.holds.remove(&source_node);
            }
        }
        result.is_ok()
    }

    /// Performs the manual recovery procedure (`oxkeeper recover`) on the member that has the most
    /// data, and checks that all members then serve that member's data.
    fn run_manual_recovery(&mut self) -> Result<(), String> {
        let stuck = self.describe_state();
        self.env
            .trace
            .record_line(self.env.now, || format!("stuck: {stuck}"));
        self.reconnect_all();
        self.shut_down_clients();
        self.stop_all(ShutdownKind::Clean);
        let checks = &self.env.invariants;
        let candidates = self
            .nodes
            .iter()
            .filter(|node| checks.is_voter(node.node_index));
        let mut candidates: Vec<_> = candidates
            .map(|node| {
                (
                    node.node_index,
                    self.marker_znodes_stored_on_member(node.node_index),
                )
            })
            .collect();
        candidates.sort_by_key(|(node_index, held)| {
            Reverse((held.len(), checks.epoch_and_durable_zxid(*node_index)))
        });
        let last = candidates.last().map(|(node_index, _)| *node_index);
        for (keep, held) in candidates {
            let mut is_corrupt = self.env.invariants.is_corrupt(keep);
            if !self.start_manual_recovery(keep) {
                if Some(keep) != last || !self.env.invariants.needs_restore_from_backup() {
                    continue;
                }
                // The real command would fall back to doctor repairs and backups, which are not
                // simulated.
                self.env
                    .invariants
                    .exemptions
                    .record(Exemption::NoLoadableCopy);
                self.apply_operator_error(keep, &OperatorError::Wipe);
                is_corrupt = true;
                if !self.start_manual_recovery(keep) {
                    break;
                }
            }
            self.is_repaired = true;
            let is_outdated = self.has_outdated_recovery_record(keep);
            let mut has_converged = self.run_until_converged()?;
            if !has_converged && is_outdated {
                self.env.invariants.exemptions.record(Exemption::SlowClock);
                has_converged = self.start_manual_recovery(keep) && self.run_until_converged()?;
            }
            if !has_converged {
                return Err(format!(
                    "F2: the runbook does not recover; {}",
                    self.describe_state()
                ));
            }
            return match self.check_marker_znodes_exist_on_servers(held) {
                Err(_) if is_corrupt => {
                    self.env
                        .invariants
                        .exemptions
                        .record(Exemption::CorruptSource);
                    Ok(())
                }
                result => result,
            };
        }
        Err(format!(
            "F2: oxkeeper recover refuses every member; {stuck}"
        ))
    }

    /// Returns whether the last recovery recorded in the metadata of `source_node` is no newer than
    /// one recorded by another member.
    fn has_outdated_recovery_record(&self, source_node: usize) -> bool {
        let recovered_at = |node_index: usize| {
            let metadata = self.nodes[node_index].stored_metadata(&self.env);
            metadata.lineage.restored_at
        };
        (0..self.nodes.len())
            .any(|other| other != source_node && recovered_at(source_node) <= recovered_at(other))
    }

    fn reconnect_all(&mut self) {
        self.plan.healing.core = (0..self.nodes.len()).collect();
        self.env
            .net
            .heal_partitions(self.env.now, None, &mut self.env.queue);
    }
}
