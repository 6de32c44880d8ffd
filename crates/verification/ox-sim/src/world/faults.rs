//! Starts and ends the faults of a plan.
//!
//! A fault that can lose synced data is injected only if enough intact replicas remain.

use ox_proto::{MemberRole, ReconfigRequest};
use ox_replica::ServerMode;

use super::Simulation;
use crate::disk::{CorruptionKind, DiskFault};
use crate::env::{SimEnv, member_config};
use crate::invariants::DataLoss;
use crate::net::{OneWayPartition, PortKind};
use crate::node::{ServerProcess, server_id_for_node};
use crate::plan::{FaultTarget, InjectedFault, OperatorError, TargetRole};
use crate::queue::{ProcessEvent, ProcessId};

impl Simulation {
    /// Resolves a fault's target to a machine.
    pub(super) fn target_node(&mut self, target: FaultTarget) -> Option<usize> {
        let in_mode = |mode: ServerMode| {
            let is = |process: &ServerProcess| process.mode() == Some(mode);
            self.nodes
                .iter()
                .filter(move |node| node.process.as_ref().is_some_and(|process| is(process)))
                .map(|node| node.node_index)
                .collect::<Vec<_>>()
        };
        let node_indexes = match target {
            FaultTarget::Node(node_index) => vec![node_index],
            FaultTarget::Leader => in_mode(ServerMode::Leader),
            FaultTarget::LeaderOr(other) => {
                let mut processes = self.nodes.iter().map(|node| node.process.as_ref());
                let leader = processes.position(|it| it.is_some_and(|it| it.is_leading()));
                vec![leader.unwrap_or(other)]
            }
            FaultTarget::Spared => return self.spared,
            FaultTarget::Follower => in_mode(ServerMode::Follower),
            FaultTarget::ServerOf(client) => vec![self.clients[client].server()],
        };
        if node_indexes.is_empty() {
            None
        } else {
            Some(*self.choice.choose(&node_indexes))
                .filter(|node_index| *node_index < self.nodes.len())
        }
    }

    fn target_process(&mut self, target: FaultTarget) -> Option<&mut ServerProcess> {
        let node_index = self.target_node(target)?;
        self.nodes[node_index].process.as_deref_mut()
    }

    pub(super) fn inject_fault(&mut self, fault_index: usize) {
        if self.is_healing {
            return;
        }
        let timed = self.plan.faults[fault_index].clone();
        let until = timed.until;
        match timed.fault {
            InjectedFault::Kill(target) => {
                if let Some(node_index) = self.target_node(target) {
                    self.env.count_fault("kill");
                    self.nodes[node_index].kill_process(&mut self.env, "killed");
                    self.nodes[node_index].schedule_start(&mut self.env, until);
                }
            }
            InjectedFault::Stop(target) => {
                if let Some(node_index) = self.target_node(target) {
                    self.nodes[node_index].stop(&mut self.env);
                    self.nodes[node_index].schedule_start(&mut self.env, until);
                }
            }
            InjectedFault::StopAll => {
                for node in &mut self.nodes {
                    node.stop(&mut self.env);
                    let at = until + self.choice.next_in_range(0, 500_000);
                    node.schedule_start(&mut self.env, at);
                }
            }
            InjectedFault::PowerCut(target) => {
                if let Some(node_index) = self.target_node(target) {
                    self.cut_power(node_index, until);
                }
            }
            InjectedFault::PowerCutAll => {
                for node_index in 0..self.nodes.len() {
                    self.cut_power(node_index, until);
                }
            }
            InjectedFault::Disk(target, fault) => {
                if let Some(node_index) = self.target_node(target) {
                    self.inject_disk_fault(node_index, fault);
                }
            }
            InjectedFault::SkippedSyncs(target, skipped_syncs) => {
                if let Some(node_index) = self.target_node(target) {
                    self.env.trace.record_line(self.env.now, || {
                        format!("server {node_index} skips syncs: {skipped_syncs:?}")
                    });
                    if !self.nodes[node_index].disk.skips_syncs() {
                        let version = self.env.invariants.config_version();
                        self.skipping_syncs_since.insert(node_index, version);
                    }
                    self.nodes[node_index]
                        .disk
                        .start_skipping_syncs(skipped_syncs);
                }
            }
            InjectedFault::OperatorError(target, operator_error) => {
                if let Some(node_index) = self.target_node(target) {
                    self.begin_operator_error(fault_index, node_index, &operator_error);
                }
            }
            InjectedFault::SlowDisk(target) => {
                if let Some(process) = self.target_process(target) {
                    process.slow_until = until;
                    self.env.count_fault("slow disk");
                }
            }
            InjectedFault::SlowLink {
                machine,
                bytes_per_second,
            } => {
                self.env.count_fault("slow link");
                self.env.net.bandwidths.insert(machine, bytes_per_second);
            }
            InjectedFault::SlowUpload {
                client,
                bytes_per_second,
            } => {
                self.env.count_fault("slow upload");
                let machine = self.nodes.len() + client;
                self.env
                    .net
                    .upload_bandwidths
                    .insert(machine, bytes_per_second);
            }
            InjectedFault::StalledReader(client) => {
                self.env.count_fault("stalled reader");
                self.clients[client].set_stalled(&mut self.env, &mut self.history, true);
            }
            InjectedFault::MemoryPressure(target) => {
                if let Some(process) = self.target_process(target) {
                    process.connections.no_memory_until = until;
                }
            }
            InjectedFault::FullQueue(target) => {
                if let Some(process) = self.target_process(target) {
                    process.connections.full_queue_until = until;
                }
            }
            InjectedFault::RateLimit(target) => {
                if let Some(process) = self.target_process(target) {
                    process.connections.rate_limit_until = until;
                }
            }
            InjectedFault::SlowDisksExceptFollower => {
                self.spared = self.target_node(FaultTarget::Follower);
                let others = (self.nodes.iter_mut())
                    .filter(|node| self.spared.is_some_and(|it| it != node.node_index));
                for process in others.filter_map(|node| node.process.as_mut()) {
                    process.slow_until = until;
                    self.env.count_fault("slow disk");
                }
            }
            InjectedFault::Pause(target) => {
                if let Some(node_index) = self.target_node(target) {
                    self.env.count_fault("pause");
                    self.env
                        .trace
                        .record_line(self.env.now, || format!("server {node_index} is paused"));
                    let node = &mut self.nodes[node_index];
                    node.paused_until = node.paused_until.max(until);
                }
            }
            InjectedFault::Cut { ways, ports } => {
                self.env.count_fault("partition");
                self.env.trace.record_line(self.env.now, || {
                    format!("partition {ways:?}, port mask {ports}")
                });
                for (from, to) in ways {
                    self.env.net.add_partition(OneWayPartition {
                        fault: fault_index,
                        from,
                        to,
                        ports,
                    });
                }
            }
            InjectedFault::Isolate {
                target_node,
                inwards,
                outwards,
                ports,
            } => {
                if let Some(node_index) = self.target_node(target_node) {
                    self.env.count_fault("isolation");
                    self.env
                        .trace
                        .record_line(self.env.now, || format!("server {node_index} is isolated"));
                    self.isolate_node(fault_index, node_index, (inwards, outwards), ports);
                }
            }
            InjectedFault::IsolateLeaderWithFollower => {
                let targets = [FaultTarget::Leader, FaultTarget::Follower];
                if let [Some(leader), Some(follower)] = targets.map(|it| self.target_node(it)) {
                    self.isolate_group(fault_index, &[leader, follower]);
                }
            }
            // A transfer is a write, and nothing writes until the ensemble has formed.
            InjectedFault::Transfer(_) if self.has_unreplicated_standalone_data() => {}
            InjectedFault::Transfer(to) => {
                if let Some(node_index) = self.target_node(FaultTarget::Leader)
                    && self.nodes[node_index].paused_until <= self.env.now
                    && let Some(process) = &mut self.nodes[node_index].process
                {
                    process.transfer_leadership(&mut self.env, to);
                }
            }
            InjectedFault::Reset { percent } => {
                for conn in self.env.net.connection_ids() {
                    if self.choice.chance_percent(percent) {
                        let env = &mut self.env;
                        env.net.reset_connection(env.now, conn, &mut env.queue);
                    }
                }
            }
            InjectedFault::Disconnect(target) => {
                if let Some(node_index) = self.target_node(target) {
                    self.reset_quorum_connections(node_index);
                }
            }
            InjectedFault::InterruptLeaders(count) => self.leaders_to_interrupt = count,
            InjectedFault::Reconfig { by, mut parts } => {
                // Shrinking the ensemble could leave a corrupt directory as the only copy.
                if (0..self.nodes.len())
                    .any(|node_index| self.env.invariants.is_corrupt(node_index))
                {
                    parts.retain(|(_, part)| *part == TargetRole::Participant);
                }
                if let Some(node_index) = self.target_node(by) {
                    let request = reconfig_request(&parts);
                    self.nodes[node_index].submit_reconfig(&mut self.env, request);
                }
            }
            InjectedFault::WallJump(target, ms) => {
                if let Some(node_index) = self.target_node(target) {
                    self.env.count_fault("wall clock jump");
                    self.env.trace.record_line(self.env.now, || {
                        format!("server {node_index}: wall clock jumps by {ms} ms")
                    });
                    self.nodes[node_index].shift_wall_clock(ms);
                }
            }
        }
    }

    fn reset_quorum_connections(&mut self, node_index: usize) {
        let env = &mut self.env;
        env.trace
            .record_line(env.now, || format!("server {node_index} is disconnected"));
        for (conn, _) in env.net.connections_of_machine(node_index) {
            if (env.net.connection(conn)).is_some_and(|it| it.port == PortKind::Quorum) {
                env.net.reset_connection(env.now, conn, &mut env.queue);
            }
        }
    }

    /// Returns whether [`InjectedFault::InterruptLeaders`] applies to a process's next disk job.
    pub(super) fn should_interrupt_leader(&self, id: ProcessId) -> bool {
        let node = &self.nodes[id.node_index];
        0 < self.leaders_to_interrupt
            && !self.is_healing
            && node.process_id() == id
            && (node.process.as_ref()).is_some_and(|it| it.is_storing_new_epoch())
    }

    /// Disconnects a new leader, and then completes the write of its epoch.
    pub(super) fn interrupt_leader(&mut self, id: ProcessId) {
        let node_index = id.node_index;
        self.env.count_fault("leader interrupted");
        self.leaders_to_interrupt -= 1;
        self.reset_quorum_connections(node_index);
        self.nodes[node_index].on_event(&mut self.env, id, ProcessEvent::Disk);
        if self.leaders_to_interrupt == 0 {
            self.nodes[node_index].crash_and_restart(&mut self.env, "interrupted");
        }
    }

    fn cut_power(&mut self, node_index: usize, restart_time: i64) {
        // After a power cut, corruption at the end of a log looks like a torn write.
        if self.env.invariants.is_corrupt(node_index) {
            return;
        }
        if self.nodes[node_index].disk.skips_syncs() {
            // A member that forgets a reconfiguration may complete a quorum of the old one.
            let is_same_config =
                self.skipping_syncs_since[&node_index] == self.env.invariants.config_version();
            let loss = OperatorError::Corrupt(CorruptionKind::Zeros, String::new());
            if self.is_tolerated(node_index, &loss) && is_same_config {
                self.env
                    .invariants
                    .record_data_loss(node_index, DataLoss::Corrupt)
            } else {
                self.nodes[node_index].disk.perform_skipped_syncs()
            }
        }
        self.env.count_fault("power loss");
        self.nodes[node_index].cut_power(&mut self.env, "power loss");
        self.nodes[node_index].schedule_start(&mut self.env, restart_time);
    }

    pub(super) fn inject_disk_fault(&mut self, node_index: usize, fault: DiskFault) {
        match fault {
            DiskFault::CutAt(_)
                if self.env.invariants.is_corrupt(node_index)
                    || self.nodes[node_index].disk.skips_syncs() =>
            {
                return;
            }
            DiskFault::SyncError
            | DiskFault::CutAt(_)
            | DiskFault::Full
            | DiskFault::WriteBack
            | DiskFault::ReadError(_)
            | DiskFault::ConfigReadOnly => {}
        }
        self.env.trace.record_line(self.env.now, || {
            format!("disk fault on server {node_index}: {fault:?}")
        });
        self.nodes[node_index]
            .disk
            .inject_fault(fault, &mut self.env.disk);
    }

    /// Partitions the servers in `group` from the other servers, but not from the clients.
    fn isolate_group(&mut self, fault: usize, group: &[usize]) {
        self.env.count_fault("partition");
        (self.env.trace).record_line(self.env.now, || format!("servers {group:?} are isolated"));
        for other in (0..self.nodes.len()).filter(|other| !group.contains(other)) {
            for (from, to) in group.iter().flat_map(|&it| [(it, other), (other, it)]) {
                let ports = 15;
                (self.env.net).add_partition(OneWayPartition {
                    fault,
                    from,
                    to,
                    ports,
                });
            }
        }
    }

    fn isolate_node(
        &mut self,
        fault: usize,
        node_index: usize,
        (inwards, outwards): (bool, bool),
        ports: u8,
    ) {
        for other in 0..self.nodes.len() + self.clients.len() {
            if other == node_index {
                continue;
            }
            for (from, to, is_cut) in [(other, node_index, inwards), (node_index, other, outwards)]
            {
                if is_cut {
                    self.env.net.add_partition(OneWayPartition {
                        fault,
                        from,
                        to,
                        ports,
                    });
                }
            }
        }
    }

    pub(super) fn end_fault(&mut self, fault_index: usize) {
        if self.is_healing {
            return;
        }
        match self.plan.faults[fault_index].fault {
            InjectedFault::Cut { .. }
            | InjectedFault::Isolate { .. }
            | InjectedFault::IsolateLeaderWithFollower => {
                let env = &mut self.env;
                env.trace
                    .record_line(env.now, || format!("fault {fault_index} ends"));
                env.net
                    .heal_partitions(env.now, Some(fault_index), &mut env.queue);
            }
            InjectedFault::PowerCut(_) | InjectedFault::PowerCutAll => {
                // If a later fault partitioned the same path, that partition heals slightly early.
                for node in &mut self.nodes {
                    if !node.is_powered {
                        node.is_powered = true;
                        let at = self.env.now + 1;
                        node.schedule_start(&mut self.env, at);
                    }
                }
            }
            InjectedFault::SkippedSyncs(..) => {
                for node_index in 0..self.nodes.len() {
                    if self.nodes[node_index].disk.skips_syncs() {
                        self.cut_power(node_index, self.env.now);
                        self.nodes[node_index].is_powered = true;
                        let at = self.env.now + self.choice.next_in_range(1000, 1_000_000);
                        self.nodes[node_index].schedule_start(&mut self.env, at);
                    }
                }
            }
            InjectedFault::SlowLink { machine, .. } => _ = self.env.net.bandwidths.remove(&machine),
            InjectedFault::SlowUpload { client, .. } => {
                self.env.net.end_slow_upload(self.nodes.len() + client);
            }
            InjectedFault::StalledReader(client) => {
                self.clients[client].set_stalled(&mut self.env, &mut self.history, false);
            }
            InjectedFault::OperatorError(..) => self.end_operator_error(fault_index),
            InjectedFault::Disk(_, DiskFault::Full) => {
                for node in &self.nodes {
                    node.disk.clear_disk_full_fault();
                }
            }
            _ => {}
        }
    }

    /// Stops fault injection. From now on, no faults affect the servers that the simulation plan
    /// designates as healthy.
    pub(super) fn stop_fault_injection(&mut self) {
        self.is_healing = true;
        let now = self.env.now;
        self.env
            .trace
            .record_line(now, || "fault injection stopped".to_owned());
        self.env.net.delays.delayed_permille = 0;
        self.env.net.bandwidths.clear();
        self.env.net.upload_bandwidths.clear();
        let SimEnv { net, queue, .. } = &mut self.env;
        net.heal_partitions(now, None, queue);
        queue.release_deferred(now);
        for client in &mut self.clients {
            client.stop();
            client.set_stalled(&mut self.env, &mut self.history, false);
        }
        let voters = self.plan.setup.voters;
        // Only servers with intact data count.
        let is_healthy_voter = |node_index: &&usize| {
            **node_index < voters && self.env.invariants.is_intact(**node_index)
        };
        let (is_down, inwards, outwards) = self.plan.healing.others;
        let are_all_well = !is_down && !inwards && !outwards;
        let able = self
            .plan
            .healing
            .core
            .iter()
            .filter(is_healthy_voter)
            .count();
        if are_all_well
            || able <= voters / 2
            || self.plan.setup.reconfig
            || self.has_unreplicated_standalone_data()
        {
            self.plan.healing.core = (0..self.nodes.len()).collect();
        }
        for node_index in 0..self.nodes.len() {
            let is_core = self.plan.healing.core.contains(&node_index);
            let node = &mut self.nodes[node_index];
            node.paused_until = now;
            node.disk.clear_faults();
            if let Some(process) = &mut node.process {
                process.slow_until = now;
                process.connections.no_memory_until = now;
                process.connections.full_queue_until = now;
                process.connections.rate_limit_until = now;
            }
            if is_down && !is_core {
                node.is_powered = false;
                node.kill_process(&mut self.env, "stays down for the rest of the faults");
                continue;
            }
            node.is_powered = true;
            if node.process.is_none() {
                node.schedule_start(&mut self.env, now + 1000);
            }
            if !is_core {
                self.isolate_node(usize::MAX, node_index, (inwards, outwards), 15);
            }
        }
    }
}

/// Builds the reconfig request that assigns the given role to each listed server.
fn reconfig_request(role_changes: &[(usize, TargetRole)]) -> ReconfigRequest {
    let (mut joining, mut leaving) = (Vec::new(), Vec::new());
    for &(node_index, part) in role_changes {
        let id = server_id_for_node(node_index).0;
        let role = match part {
            TargetRole::Participant => MemberRole::Participant,
            TargetRole::Observer => MemberRole::Observer,
            TargetRole::None => {
                leaving.push(id.to_string());
                continue;
            }
        };
        joining.push(format!("server.{id}={}", member_config(node_index, role)));
    }
    ReconfigRequest {
        joining_servers: Some(joining.join(",")),
        leaving_servers: Some(leaving.join(",")),
        new_members: None,
        current_config_id: -1,
    }
}
