//! A simulated machine with its disk, clocks and server process.

mod backlog_checks;
mod connections;
mod directory;
mod disk_queue;
mod links;
mod members;
mod metadata;
mod operator;
mod process;
mod restore;
mod start;
mod turns;
mod votes;

use std::path::Path;

use ox_proto::{EnsembleConfig, ReconfigRequest};
use ox_replica::ServerMode;
use ox_tree::TreeOptions;

pub(crate) use connections::MAX_FRAME_BYTES;
pub(crate) use directory::{
    EncodedTxns, NEAR_OVERFLOW_ZNODE_PATH, STANDALONE_ROOT, build_foreign_directory,
    build_standalone_directory, build_tampered_directory,
};
pub(crate) use metadata::{is_metadata, is_quarantined, metadata_path};
pub(crate) use process::ServerProcess;
pub(crate) use start::{DATA_DIR, DATA_LOG_DIR, open_dirs, store_settings};
pub(crate) use votes::server_id_for_node;

use crate::disk::{SimDisk, SparseBuffer};
use crate::env::SimEnv;
use crate::net::{ConnId, ConnectionInitiator, DialResult, PortKind, TcpSegment};
use crate::plan::EnsembleSetup;
use crate::queue::{NodeIndex, ProcessEvent, ProcessId, SimEvent};

fn tree_options(setup: &EnsembleSetup) -> TreeOptions {
    TreeOptions {
        extended_types: setup.preset.is_full(),
        emulate_353_ttl: false,
        digest: true,
    }
}

/// Returns whether an error message describes an injected disk fault.
fn is_injected_error(text: &str) -> bool {
    let causes = ["os error 5", "no storage space", "simulated power loss"];
    causes.iter().any(|cause| text.contains(cause))
}

pub(crate) struct SimNode {
    pub(crate) node_index: NodeIndex,
    pub(crate) disk: SimDisk,
    /// Clock drift in parts per million. A positive value makes the clock run fast.
    pub(crate) drift: i64,
    pub(crate) wall_offset_ms: i64,
    /// The number of process restarts. Events that were scheduled before the latest restart are
    /// ignored.
    pub(crate) incarnation: u64,
    pub(crate) process: Option<Box<ServerProcess>>,
    pub(crate) is_powered: bool,
    pub(crate) paused_until: i64,
    /// Whether the server is started with `--repair-from-peers`. Cleared once it serves clients.
    pub(crate) repairs: bool,
    /// Whether an operator has ever given this server a peer's data directory.
    pub(crate) has_peer_data: bool,
    /// The startup error, if the server refuses to start because its data is corrupt.
    pub(crate) startup_error: Option<String>,
    /// The incarnation whose files were last checked, and the time of its next check.
    pub(crate) next_file_check: (u64, i64),
}

impl SimNode {
    pub(crate) fn new(node_index: NodeIndex, drift: i64) -> Self {
        Self {
            node_index,
            disk: SimDisk::new(),
            drift,
            wall_offset_ms: 0,
            incarnation: 0,
            process: None,
            is_powered: true,
            paused_until: 0,
            repairs: false,
            has_peer_data: false,
            startup_error: None,
            next_file_check: (0, 0),
        }
    }

    /// Writes the initial files for a member of a new ensemble. A server that is not listed in
    /// `initial` is added to its own copy of that configuration.
    pub(crate) fn write_initial_files(&self, autocreate: bool, initial: &EnsembleConfig) {
        members::write_initial_config(&self.disk, self.node_index, initial);
        if !autocreate {
            self.disk.write_durable_file(
                &Path::new(DATA_DIR).join("initialize"),
                SparseBuffer::default(),
            );
        }
    }

    /// Shifts the wall clock by `ms`.
    pub(crate) fn shift_wall_clock(&mut self, ms: i64) {
        self.wall_offset_ms += ms;
        if let Some(process) = &mut self.process {
            process.shift_wall_clock(ms);
        }
    }

    /// Kills the process. Peers see their connections close, unless the machine has lost power.
    pub(crate) fn kill_process(&mut self, env: &mut SimEnv, reason: &str) {
        env.trace.record_line(env.now, || {
            format!("server {} stopped: {reason}", self.node_index)
        });
        self.incarnation += 1;
        if self.process.take().is_some() {
            env.invariants.on_server_stopped(self.node_index);
        }
        for (conn, side) in env.net.connections_of_machine(self.node_index) {
            if self.is_powered {
                env.net
                    .send(env.now, conn, side, TcpSegment::Reset, &mut env.queue);
                env.net.drop_silently(conn, side);
            } else {
                env.net.drop_silently(conn, side);
            }
        }
        self.disk.attach_to_new_process();
        self.paused_until = env.now;
    }

    /// Shuts the process down gracefully, as if it had received SIGTERM.
    pub(crate) fn stop(&mut self, env: &mut SimEnv) {
        if let Some(process) = self.process.take() {
            env.count_fault("clean shutdown");
            // A failure here is the same as a crash.
            let _ = process.close(env);
            env.invariants.on_server_stopped(self.node_index);
        }
        self.kill_process(env, "clean shutdown");
        if self.disk.has_lost_power() {
            self.disk.simulate_power_loss(&mut env.disk);
        }
    }

    /// Returns whether the process serves clients as a member of a quorum.
    pub(crate) fn is_serving(&self) -> bool {
        let mode = self.process.as_ref().and_then(|process| process.mode());
        mode.is_some_and(|mode| mode != ServerMode::ReadOnly)
    }

    /// Simulates power loss, which kills the process and may lose unsynced data.
    pub(crate) fn cut_power(&mut self, env: &mut SimEnv, reason: &str) {
        self.is_powered = false;
        self.kill_process(env, reason);
        self.disk.simulate_power_loss(&mut env.disk);
    }

    /// Schedules the server process to start at `time`, unless it is already running by then.
    pub(crate) fn schedule_start(&mut self, env: &mut SimEnv, time: i64) {
        env.queue.push(time, SimEvent::Start(self.process_id()));
    }

    /// Submits a reconfiguration request to this server.
    pub(crate) fn submit_reconfig(&mut self, env: &mut SimEnv, request: ReconfigRequest) {
        if let Some(process) = &mut self.process {
            process.submit_reconfig(env, request);
        }
    }

    /// Passes an event to the process that scheduled it, if that process is still running.
    pub(crate) fn on_event(&mut self, env: &mut SimEnv, id: ProcessId, event: ProcessEvent) {
        if let Some(process) = self.process.as_mut().filter(|process| process.id == id) {
            process.on_event(env, event);
        }
        self.check_fatal_error(env);
    }

    /// Handles a segment received on a connection.
    pub(crate) fn on_receive(&mut self, env: &mut SimEnv, conn: ConnId, segment: TcpSegment) {
        if let Some(process) = &mut self.process {
            process.on_receive(env, conn, segment);
        }
        self.check_fatal_error(env);
    }

    pub(crate) fn on_accept(
        &mut self,
        env: &mut SimEnv,
        conn: ConnId,
        port: PortKind,
        machine: usize,
    ) {
        if let Some(process) = &mut self.process {
            process.on_accept(env, conn, port, machine);
        }
    }

    pub(crate) fn on_dial_result(
        &mut self,
        env: &mut SimEnv,
        dialer: ConnectionInitiator,
        result: DialResult,
    ) {
        if let Some(process) = &mut self.process {
            process.on_dial_result(env, dialer, result);
        }
        self.check_fatal_error(env);
    }

    /// Checks whether the process has hit a fatal error.
    fn check_fatal_error(&mut self, env: &mut SimEnv) {
        self.repairs &= !self.is_serving();
        let Some(fatal_error) = self
            .process
            .as_ref()
            .and_then(|process| process.fatal_error())
        else {
            return;
        };
        let why = fatal_error.to_owned();
        self.on_fatal_error(env, &why);
    }

    /// Terminates the process after a fatal error and schedules a restart.
    pub(crate) fn on_fatal_error(&mut self, env: &mut SimEnv, reason: &str) {
        if !self.disk.has_lost_power() && !is_injected_error(reason) {
            env.invariants.check_storage_error(self.node_index, reason);
        }
        self.crash_and_restart(env, reason);
    }

    /// Kills the process and schedules a restart. In a small run, half of these crashes include a
    /// power failure.
    pub(crate) fn crash_and_restart(&mut self, env: &mut SimEnv, reason: &str) {
        let preset = env.setup.preset;
        if self.disk.has_lost_power() || !preset.is_full() && env.disk.chance_percent(50) {
            self.cut_power(env, reason);
            self.is_powered = true;
        } else {
            env.count_fault("fatal error");
            self.kill_process(env, reason);
        }
        let (least, most) = preset.constants().restart_delay;
        let later = env.now + env.disk.next_in_range(least, most);
        self.schedule_start(env, later);
    }

    pub(crate) fn process_id(&self) -> ProcessId {
        ProcessId {
            node_index: self.node_index,
            incarnation: self.incarnation,
        }
    }
}
