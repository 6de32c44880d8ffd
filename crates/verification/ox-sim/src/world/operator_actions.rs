//! Carries out a sequence of operator actions on an ensemble that has recovered from its faults.
//!
//! The actions may exceed the fault model. Until one does, every invariant applies and the
//! ensemble must serve all acknowledged data without the runbook. After that, two guarantees
//! remain: acknowledged data exists in some file, and the runbook brings the ensemble back.

use super::Simulation;
use crate::disk::DiskFault;
use crate::plan::{FaultTarget, OperatorError, RecoveryScenarioAction, ShutdownKind};
use crate::queue::SimEvent;

/// The timeout, in virtual microseconds, for writing a znode that is used to detect data loss.
const WRITE_TIMEOUT_US: i64 = 2_000_000;

/// How long a member runs with a data directory from a different ensemble, in virtual microseconds.
const FOREIGN_DATA_RUN_DURATION_US: i64 = 6_000_000;

/// A restriction on when a member may serve clients. It applies until the operator repairs the
/// member or modifies its data directory again.
pub(super) enum ServingRestriction {
    /// The member must not serve clients.
    Fenced,
    /// The member may serve clients only if its tree contains the znode at this path. The znode was
    /// written to detect data loss.
    Keeps(String),
}

impl Simulation {
    pub(super) fn run_recovery_scenario(&mut self) -> Result<(), String> {
        if self.plan.drill.is_empty() {
            return Ok(());
        }
        self.is_repaired = false;
        self.shut_down_clients();
        for node_index in 0..self.nodes.len() {
            self.back_up_directory(node_index);
        }
        for action in self.plan.drill.clone() {
            self.env
                .trace
                .record_line(self.env.now, || format!("drill: {action:?}"));
            self.perform_action(action)?;
        }
        self.env
            .trace
            .record_line(self.env.now, || "drill finished".to_owned());
        for node in &self.nodes {
            node.disk.clear_faults();
        }
        self.start_all();
        self.recover_quorum()?;
        self.repair_members()?;
        if !self.env.invariants.is_suspended() {
            self.env.count_fault("drill within the fault model");
            self.check_marker_znodes_exist_on_servers(self.markers.acknowledged_paths())?;
        }
        Ok(())
    }

    fn perform_action(&mut self, action: RecoveryScenarioAction) -> Result<(), String> {
        match action {
            RecoveryScenarioAction::Write => self.create_marker_znode_and_wait()?,
            RecoveryScenarioAction::Stop(node_index, how) => self.shut_down(node_index, how),
            RecoveryScenarioAction::StopAll(how) => self.stop_all(how),
            RecoveryScenarioAction::Start(node_index) => self.start(node_index),
            RecoveryScenarioAction::StartAll => self.start_all(),
            RecoveryScenarioAction::Repair(node_index) => {
                self.restart_with_repair_from_peers(node_index)
            }
            RecoveryScenarioAction::Backup(node_index) => self.back_up_directory(node_index),
            RecoveryScenarioAction::OperatorError(node_index, operator_error) => {
                self.force_operator_error(node_index, &operator_error)
            }
            RecoveryScenarioAction::CopyToAll(source) => {
                self.copy_directory_to_all_members(source)?
            }
            RecoveryScenarioAction::Intrude(epoch) => self.restart_with_foreign_data(epoch)?,
            RecoveryScenarioAction::CutPowerAt(node_index, changes) => {
                self.inject_disk_fault(node_index, DiskFault::CutAt(changes))
            }
            RecoveryScenarioAction::Runbook(node_index) => {
                self.start_manual_recovery(node_index);
            }
            RecoveryScenarioAction::Wait(micros) => self.run_until_or_timeout(micros, |_| false)?,
        }
        Ok(())
    }

    /// Restarts a follower with data from a different ensemble that has no cluster ID. Only an
    /// established leader can detect and reject such data.
    fn restart_with_foreign_data(&mut self, epoch: u32) -> Result<(), String> {
        // The leader would step down at its next rollover, possibly before it has seen the data.
        if self.plan.setup.transfer_at_counter.is_some() {
            return Ok(());
        }
        let checks = &self.env.invariants;
        let is_calm = self
            .nodes
            .iter()
            .all(|node| node.is_serving() && !checks.may_need_repair(node.node_index));
        let Some(node_index) = self.target_node(FaultTarget::Follower).filter(|_| is_calm) else {
            return Ok(());
        };
        if !self.env.invariants.tolerates_silent_loss(node_index) {
            return Ok(());
        }
        self.shut_down(node_index, ShutdownKind::Clean);
        let (has_id, entries) = (false, 5);
        self.apply_operator_error(
            node_index,
            &OperatorError::Foreign {
                has_id,
                epoch,
                entries,
            },
        );
        self.start(node_index);
        self.run_until_or_timeout(FOREIGN_DATA_RUN_DURATION_US, |_| false)?;
        self.restart_with_repair_from_peers(node_index);
        self.run_until_or_timeout(FOREIGN_DATA_RUN_DURATION_US, |world| {
            world.nodes[node_index].is_serving()
        })
    }

    /// Checks that no member serves clients while the state of its data directory forbids it.
    /// Members that run with `--repair-from-peers` are exempt.
    pub(super) fn check_serving_restrictions(&mut self) -> Result<(), String> {
        let mut adopted = Vec::new();
        for (&node_index, hold) in &self.holds {
            let node = &self.nodes[node_index];
            let Some(process) = node.process.as_ref().filter(|_| node.is_serving()) else {
                continue;
            };
            match hold {
                ServingRestriction::Fenced => {
                    return Err(format!("F4: {node_index} serves with corrupt metadata"));
                }
                ServingRestriction::Keeps(path)
                    if process.database().tree.get_node(path).is_none() =>
                {
                    return Err(format!(
                        "F4: server {node_index} lost {path}, which it wrote in standalone mode"
                    ));
                }
                // The ensemble has adopted the write, so the normal checks apply from now on.
                ServingRestriction::Keeps(_) if !process.core().peer().is_standalone() => {
                    adopted.push(node_index)
                }
                ServingRestriction::Keeps(_) => {}
            }
        }
        self.holds
            .retain(|node_index, _| !adopted.contains(node_index));
        Ok(())
    }

    /// Copies one member's data directory to all members, and checks that identical copies of a
    /// healthy directory form a quorum without manual recovery.
    fn copy_directory_to_all_members(&mut self, source: usize) -> Result<(), String> {
        let checks = &self.env.invariants;
        let is_healthy =
            !checks.is_suspended() && checks.is_intact(source) && self.nodes[source].is_serving();
        self.env.invariants.suspend_checks();
        for node in &self.nodes {
            node.disk.clear_faults();
        }
        self.stop_all(ShutdownKind::Clean);
        for node_index in (0..self.nodes.len()).filter(|node_index| *node_index != source) {
            self.force_operator_error(node_index, &OperatorError::CopyOf(source));
        }
        self.start_all();
        if is_healthy {
            self.env.count_fault("identical copies");
            let held = self.marker_znodes_stored_on_member(source);
            self.is_repaired = true;
            if !self.run_until_converged()? {
                return Err(format!(
                    "F3: members with identical directories failed to form a quorum; {}",
                    self.describe_state()
                ));
            }
            self.check_marker_znodes_exist_on_servers(held)?;
            self.is_repaired = false;
            self.shut_down_clients();
        }
        Ok(())
    }

    pub(super) fn shut_down(&mut self, node_index: usize, shutdown_kind: ShutdownKind) {
        let (node, env) = (&mut self.nodes[node_index], &mut self.env);
        match shutdown_kind {
            ShutdownKind::Clean => node.stop(env),
            ShutdownKind::PowerCut if !env.invariants.is_corrupt(node_index) => {
                node.cut_power(env, "power loss");
                node.is_powered = true;
            }
            ShutdownKind::Kill | ShutdownKind::PowerCut => node.kill_process(env, "killed"),
        }
    }

    pub(super) fn stop_all(&mut self, shutdown_kind: ShutdownKind) {
        (0..self.nodes.len()).for_each(|node_index| self.shut_down(node_index, shutdown_kind));
    }

    /// Starts a member immediately, even if it previously refused to start.
    pub(super) fn start(&mut self, node_index: usize) {
        let node = &mut self.nodes[node_index];
        (node.is_powered, node.startup_error) = (true, None);
        let now = self.env.now;
        node.schedule_start(&mut self.env, now);
    }

    pub(super) fn start_all(&mut self) {
        (0..self.nodes.len()).for_each(|node_index| self.start(node_index));
    }

    /// Terminates all clients. This is necessary after a rollback, because servers reject a client
    /// that has seen a higher zxid than their own.
    pub(super) fn shut_down_clients(&mut self) {
        for index in 0..=self.clients.len() {
            self.with_client(index, |client, env, history| {
                client.simulate_exit(env, history)
            });
        }
    }

    /// Opens a new session on a serving member, creates a znode that is used to detect data loss,
    /// and waits for the response.
    fn create_marker_znode_and_wait(&mut self) -> Result<(), String> {
        let serving = self.nodes.iter().filter(|node| node.is_serving());
        let serving: Vec<usize> = serving.map(|node| node.node_index).collect();
        if !serving.is_empty() {
            self.markers.writer.only = Some(*self.choice.choose(&serving));
            self.create_marker_znode();
            self.run_until_or_timeout(WRITE_TIMEOUT_US, |world| {
                world.markers.writer.is_quiescent()
            })?;
            self.shut_down_clients();
        }
        Ok(())
    }

    pub(super) fn run_until_or_timeout(
        &mut self,
        micros: i64,
        is_done: impl Fn(&Self) -> bool,
    ) -> Result<(), String> {
        let end = self.env.now + micros;
        self.env.queue.push(end, SimEvent::Wake);
        while self.env.now < end && !is_done(self) {
            self.process_next_event()?;
        }
        Ok(())
    }
}
