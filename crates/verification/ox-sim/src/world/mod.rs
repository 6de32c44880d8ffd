//! The ensemble simulation: an ensemble and its clients in virtual time.

mod faults;
mod file_checks;
mod final_checks;
mod leader_discovery;
mod markers;
mod operator_actions;
mod operator_errors;
mod recovery;
mod restore;
mod session_checks;
mod stalled_reconfig;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ox_check::{Coverage, History};
use ox_proto::{EnsembleConfig, MemberRole, Zxid};
use ox_replica::ServerMode;

use self::markers::MarkerZnodeTracker;
use self::operator_actions::ServingRestriction;
use self::operator_errors::DirectoryBackup;
use self::session_checks::SilenceScan;
use crate::client::SimClient;
use crate::env::{EventTrace, SimEnv, member_config};
use crate::exemptions::ExemptionCounts;
use crate::invariants::{SessionObserver, ZabInvariantChecker};
use crate::journal;
use crate::net::{
    ConnectionInitiator, DialResult, EndpointOwner, LatencySettings, SimNetwork, TcpSegment,
};
use crate::node::{SimNode, build_standalone_directory, server_id_for_node};
use crate::plan::{ClientOp, SimulationPlan, ZnodeMode as NodeMode};
use crate::queue::{EventQueue, ProcessEvent, SimEvent};
use crate::random::SeededRng;

/// The maximum number of events in a run. Exceeding it is reported as a livelock.
const MAX_EVENTS: u64 = 3_000_000;

/// The time allowed for leader election after fault injection ends, in microseconds per millisecond
/// of the maximum election notification interval.
const ELECTION_DEADLINE_FACTOR: i64 = 2000;
const SYNC_DEADLINE_FACTOR: i64 = 6000;

/// The minimum and maximum time after fault injection until a small run counts as stable, in
/// virtual microseconds.
const SMALL_RECOVERY_US: (i64, i64) = (2_500_000, 7_000_000);

/// How long a small run then continues, so that abandoned sessions expire and all events arrive.
const SMALL_STABLE_US: i64 = 4_500_000;

/// The result of a simulation run.
#[derive(Clone, Debug, Default)]
pub struct SimulationResult {
    /// The violation, if there was one.
    pub failure: Option<String>,
    /// A hash of all events, for checking determinism.
    pub hash: u64,
    /// The number of events.
    pub events: u64,
    /// The time from the end of fault injection until the ensemble recovered, in virtual
    /// microseconds.
    pub healed_in: i64,
    /// Number of successful operations.
    pub acknowledged: u64,
    /// Number of successful writes.
    pub writes: u64,
    /// The number of committed transactions.
    pub committed: usize,
    /// The number of epochs that had a leader.
    pub epochs: usize,
    /// Number of occurrences of each kind of fault and of some rare events.
    pub fault_counts: BTreeMap<String, u64>,
    /// What the history checks decided and exempted.
    pub coverage: Coverage,
    /// What the simulator's own checks exempted.
    pub exemptions: ExemptionCounts,
    /// The simulator's trace and the servers' log messages. Empty unless the run was traced.
    pub trace: Vec<String>,
}

pub(crate) struct Simulation {
    plan: SimulationPlan,
    env: SimEnv,
    nodes: Vec<SimNode>,
    clients: Vec<SimClient>,
    /// The index of the first probe client. Probe clients verify that the ensemble has recovered.
    probes: usize,
    history: History,
    coverage: Coverage,
    is_healing: bool,
    silence_scan: SilenceScan,
    /// Whether the simulated operator has completed the documented repair steps, after which every
    /// member must serve clients.
    is_repaired: bool,
    /// Whether half of the committed transactions are deliberately omitted from the history, to
    /// test the consistency checker.
    is_canary: bool,
    /// The random number generator that selects fault targets.
    choice: SeededRng,
    /// The time that the ensemble took to recover after fault injection ended, in virtual
    /// microseconds.
    healed_in: i64,
    /// The number of upcoming leaders to disconnect when they store their epoch.
    leaders_to_interrupt: usize,
    /// The machine of [`FaultTarget::Spared`](crate::plan::FaultTarget::Spared).
    spared: Option<usize>,
    /// The latest backup of each member's data directory.
    backups: BTreeMap<usize, DirectoryBackup>,
    /// Maps the index of a fault to the member whose backup is restored when that fault ends.
    restores: BTreeMap<usize, usize>,
    /// For each member, the version of the configuration that was active when its disk began to
    /// skip syncs.
    skipping_syncs_since: BTreeMap<usize, i64>,
    markers: MarkerZnodeTracker,
    holds: BTreeMap<usize, ServingRestriction>,
    /// The last zxid written in standalone mode before the ensemble was formed.
    last_standalone_zxid: Option<Zxid>,
}

impl Simulation {
    pub(crate) fn new(plan: SimulationPlan, is_traced: bool) -> Self {
        let seed = plan.seed;
        let setup = plan.setup.clone();
        let servers = setup.server_count();
        let delays = LatencySettings {
            least: setup.latency.0,
            most: setup.latency.1,
            delayed_permille: setup.delayed_permille,
            split_permille: setup.split_permille,
        };
        let initial = Arc::new(build_ensemble_config(setup.voters, setup.observers));
        let mut env = SimEnv {
            now: 0,
            queue: EventQueue::default(),
            net: SimNetwork::new(delays, SeededRng::for_stream(seed, 11)),
            disk: SeededRng::for_stream(seed, 12),
            config: Arc::clone(&initial),
            invariants: ZabInvariantChecker::new(&initial, servers),
            sessions: SessionObserver::default(),
            operators: BTreeSet::new(),
            stable_from: i64::MAX,
            trace: EventTrace::new(is_traced),
            fault_counts: BTreeMap::new(),
            setup,
        };
        env.invariants.uses_observer_masters = env.setup.masters;
        if !env.setup.preset.is_full() {
            env.invariants.enable_strict_checks();
        }
        let mut choice = SeededRng::for_stream(seed, 13);
        let mut nodes: Vec<SimNode> = (0..servers)
            .map(|node_index| SimNode::new(node_index, plan.setup.drifts[node_index]))
            .collect();
        for node in &mut nodes {
            node.write_initial_files(
                env.setup.autocreate,
                &env.initial_config_for(node.node_index),
            );
            let at = choice.next_in_range(0, 300_000);
            node.schedule_start(&mut env, at);
        }
        let last_standalone_zxid = seed_standalone_data(&mut env, &mut nodes[0]);
        let timeouts = plan.setup.clients.iter().copied();
        let probe = i32::try_from(plan.setup.tick_ms * 20).expect("short");
        let timeouts: Vec<i32> = timeouts
            .chain(std::iter::repeat_n(probe, servers))
            .collect();
        let probes = plan.setup.clients.len();
        let mut clients = Vec::new();
        for (index, timeout) in timeouts.into_iter().enumerate() {
            let stream_id = 100 + u64::try_from(index).expect("the client index fits in u64");
            let random = SeededRng::for_stream(seed, stream_id);
            clients.push(SimClient::new(index, servers, timeout, random));
            if index < probes {
                let at =
                    choice.next_in_range(300_000, env.setup.preset.constants().first_connect_by);
                let event = SimEvent::Client {
                    client: index,
                    turn: 0,
                };
                env.queue.push(at, event);
            }
        }
        let markers = MarkerZnodeTracker::new(
            clients.len(),
            servers,
            probe,
            SeededRng::for_stream(seed, 14),
        );
        if plan.setup.marker_every > 0 {
            env.queue.push(plan.setup.marker_every, SimEvent::Marker);
        }
        for (number, timing) in plan.ops.iter().enumerate() {
            env.queue.push(timing.at, SimEvent::Operation { number });
        }
        for (number, timed) in plan.faults.iter().enumerate() {
            env.queue.push(timed.at, SimEvent::Fault { number });
            env.queue.push(timed.until, SimEvent::FaultEnds { number });
        }
        Self {
            plan,
            env,
            nodes,
            clients,
            probes,
            history: History::new(),
            coverage: Coverage::default(),
            is_healing: false,
            silence_scan: SilenceScan::default(),
            is_repaired: false,
            is_canary: false,
            choice,
            healed_in: 0,
            leaders_to_interrupt: 0,
            spared: None,
            backups: BTreeMap::new(),
            restores: BTreeMap::new(),
            skipping_syncs_since: BTreeMap::new(),
            markers,
            holds: BTreeMap::new(),
            last_standalone_zxid,
        }
    }

    /// Makes the simulation deliberately corrupt its recorded history, to test that the consistency
    /// checker detects it.
    pub(crate) fn with_corrupted_history(mut self) -> Self {
        self.is_canary = true;
        self
    }

    /// Runs the simulation until it completes or the first violation is found.
    pub(crate) fn run(mut self) -> SimulationResult {
        let failure = self.run_all_phases().err();
        let mut fault_counts: BTreeMap<String, u64> = BTreeMap::new();
        let expired = self.clients.iter().map(|client| client.expired).sum();
        let counts = (self.env.fault_counts.clone().into_iter())
            .chain(self.nodes.iter().flat_map(|node| node.disk.fault_counts()))
            .chain([
                ("segments delayed by partitions", self.env.net.held),
                ("connections reset", self.env.net.resets),
                ("sessions expired", expired),
            ]);
        for (what, count) in counts {
            *fault_counts.entry(what.to_owned()).or_default() += count;
        }
        SimulationResult {
            failure,
            hash: self.env.trace.hash(),
            events: self.env.trace.events,
            healed_in: self.healed_in,
            acknowledged: self.clients.iter().map(|client| client.acknowledged).sum(),
            writes: self.clients.iter().map(|client| client.writes).sum(),
            committed: self.env.invariants.delivered_txns().count(),
            epochs: self.env.invariants.established_epoch_count(),
            fault_counts,
            coverage: self.coverage,
            exemptions: self.env.invariants.exemptions,
            trace: Vec::new(),
        }
    }

    fn run_all_phases(&mut self) -> Result<(), String> {
        let end = self.plan.healing.at;
        while self.env.queue.next_event_time().is_some_and(|at| at < end) {
            self.process_next_event()?;
        }
        self.env.now = end;
        self.stop_fault_injection();
        if !self.plan.setup.preset.is_full() {
            self.finish_workload()?;
        }
        self.recover_quorum()?;
        self.healed_in = self.env.now.min(self.env.stable_from) - end;
        self.repair_members()?;
        self.check_marker_znodes_exist_on_servers(self.markers.acknowledged_paths())?;
        self.check_history()?;
        (0..self.nodes.len()).try_for_each(|index| self.check_deletion_is_noticed(index))?;
        self.run_restore()?;
        self.run_recovery_scenario()?;
        self.check_disks()?;
        self.check_markers_exist()
    }

    /// Runs the rest of a small run's workload on a healthy ensemble, followed by a quiet period.
    fn finish_workload(&mut self) -> Result<(), String> {
        self.run_until_or_timeout(SMALL_RECOVERY_US.0, |_| false)?;
        self.run_until_or_timeout(SMALL_RECOVERY_US.1 - SMALL_RECOVERY_US.0, Self::has_leader)?;
        if self.has_leader() {
            self.env.stable_from = self.env.now;
            self.history.record_leader_change(0, self.env.now);
            self.run_until_or_timeout(SMALL_STABLE_US, |_| false)?;
            if self.has_converged() {
                return Ok(());
            }
        }
        Err(format!(
            "E4: the ensemble does not recover; {}",
            self.describe_state()
        ))
    }

    /// Runs until the healthy servers are serving and consistent. Returns `false` on timeout.
    fn run_until_converged(&mut self) -> Result<bool, String> {
        let setup = &self.plan.setup;
        let deadline = self.env.now
            + ELECTION_DEADLINE_FACTOR * setup.max_notification_ms.max(4000)
            + SYNC_DEADLINE_FACTOR * setup.init_limit * setup.tick_ms;
        self.env.queue.push(deadline, SimEvent::Wake);
        let mut asked = false;
        while !(asked && self.has_converged()) {
            if !asked && self.has_leader() {
                asked = true;
                self.start_probe_clients();
            }
            if deadline <= self.env.now {
                return Ok(false);
            }
            self.process_next_event()?;
        }
        self.count_servers_without_leader();
        Ok(true)
    }

    /// Returns whether the data written in standalone mode has yet to be replicated.
    fn has_unreplicated_standalone_data(&self) -> bool {
        self.last_standalone_zxid
            .is_some_and(|last| !self.env.invariants.was_delivered(last))
    }

    /// Removes the next event from the queue, advances the virtual time to it, and dispatches it.
    fn process_next_event(&mut self) -> Result<(), String> {
        let Some((at, event)) = self.env.queue.pop() else {
            return Err("deadlock: the event queue is empty".to_owned());
        };
        self.env.now = at.max(self.env.now);
        self.env.trace.events += 1;
        if self.env.trace.events > MAX_EVENTS {
            return Err(format!(
                "livelock: event limit exceeded; {}",
                self.describe_state()
            ));
        }
        self.env.trace.update_hash(u64::try_from(at).unwrap_or(0));
        self.dispatch_event(event);
        self.check_session_lifetimes();
        self.check_files()?;
        match self.env.invariants.first_violation() {
            Some(what) => Err(format!("at {} us: {what}", self.env.now)),
            None => self.check_serving_restrictions(),
        }
    }

    fn dispatch_event(&mut self, event: SimEvent) {
        let node_index = self.receiving_server(&event);
        if let Some(node_index) = node_index
            && let until = self.nodes[node_index].paused_until
            && self.env.now < until
        {
            return self.env.queue.defer(until, event);
        }
        if self.env.trace.is_traced {
            let starts = match event {
                SimEvent::Start(id) => Some(id.node_index),
                _ => None,
            };
            journal::set_context(self.env.now, node_index.or(starts));
        }
        match event {
            SimEvent::Deliver { conn, side } => self.deliver_segment(conn, side),
            SimEvent::Dial { dial } => self.deliver_syn(dial),
            SimEvent::Dialed { dial } => self.on_dial_result(dial),
            SimEvent::Start(id) if self.nodes[id.node_index].process_id() == id => {
                self.nodes[id.node_index].start(&mut self.env);
            }
            SimEvent::Process(id, ProcessEvent::Disk) if self.should_interrupt_leader(id) => {
                self.interrupt_leader(id);
            }
            SimEvent::Process(id, event) => {
                self.nodes[id.node_index].on_event(&mut self.env, id, event)
            }
            SimEvent::Client { client, turn: 0 }
                if client < self.probes && self.has_unreplicated_standalone_data() =>
            {
                // Clients are moved to the ensemble only after it has formed.
                self.env.queue.push(self.env.now + 300_000, event);
            }
            SimEvent::Client { client, turn } => {
                self.with_client(client, |it, env, history| it.on_timer(env, history, turn));
            }
            SimEvent::ClientWritable { client } => self.with_client(client, SimClient::poll_socket),
            SimEvent::Marker if !self.is_healing => {
                if !self.has_unreplicated_standalone_data() {
                    self.create_marker_znode();
                }
                let at = self.env.now + self.plan.setup.marker_every;
                self.env.queue.push(at, SimEvent::Marker);
            }
            SimEvent::Operation { .. } if self.has_unreplicated_standalone_data() => {}
            SimEvent::Operation { number } => {
                let timing = &self.plan.ops[number];
                let op = timing.op.clone();
                self.clients[timing.client].submit_operation(&mut self.env, &mut self.history, op);
            }
            SimEvent::Fault { number } => self.inject_fault(number),
            SimEvent::FaultEnds { number } => self.end_fault(number),
            SimEvent::Start(_) | SimEvent::Marker | SimEvent::Wake => {}
        }
    }

    /// Calls `action` with the client at `index` and the history in which that client's operations are
    /// recorded.
    fn with_client(
        &mut self,
        index: usize,
        action: impl FnOnce(&mut SimClient, &mut SimEnv, &mut History),
    ) {
        match self.clients.get_mut(index) {
            Some(client) => action(client, &mut self.env, &mut self.history),
            None => action(
                &mut self.markers.writer,
                &mut self.env,
                &mut self.markers.history,
            ),
        }
    }

    /// Returns the server whose process receives this event.
    fn receiving_server(&self, event: &SimEvent) -> Option<usize> {
        match event {
            SimEvent::Deliver { conn, side } => {
                match self.env.net.connection(*conn)?.sides[*side].owner {
                    EndpointOwner::Server(id) => Some(id.node_index),
                    EndpointOwner::Client { .. } => None,
                }
            }
            SimEvent::Process(id, _) => Some(id.node_index),
            _ => None,
        }
    }

    fn deliver_segment(&mut self, conn: crate::net::ConnId, side: usize) {
        let env = &mut self.env;
        let Some(segment) = env
            .net
            .take_due_segment(env.now, conn, side, &mut env.queue)
        else {
            return;
        };
        let Some(it) = env.net.connection(conn) else {
            return;
        };
        let to = &it.sides[side];
        let (owner, machine, is_open) = (to.owner, to.machine, to.is_open);
        let is_there = is_open
            && match owner {
                EndpointOwner::Server(id) => self.nodes[id.node_index].process_id() == id,
                EndpointOwner::Client { .. } => true,
            };
        if !is_there {
            // The kernel responds on behalf of a terminated process, unless the machine has no
            // power.
            let answers = self.nodes.get(machine).is_none_or(|node| node.is_powered);
            let is_data = matches!(segment, TcpSegment::Bytes(_));
            if answers && is_data && it.sides[1 - side].is_open {
                env.net
                    .send(env.now, conn, side, TcpSegment::Reset, &mut env.queue);
            }
            env.net.remove_if_closed(conn);
            return;
        }
        match owner {
            EndpointOwner::Server(id) => self.nodes[id.node_index].on_receive(env, conn, segment),
            EndpointOwner::Client { client } => {
                self.with_client(client, |it, env, history| {
                    it.on_receive(env, history, conn, segment)
                });
            }
        }
    }

    /// Delivers or drops the SYN of a connection attempt.
    fn deliver_syn(&mut self, dial_index: usize) {
        let env = &mut self.env;
        let Some(dial) = env.net.dials.get(dial_index) else {
            return;
        };
        let (from, to, port) = (dial.from, dial.to, dial.port);
        let (pause, deadline, dialer) = (dial.pause, dial.deadline, dial.dialer);
        let node = &self.nodes[to];
        let is_lost = env.net.is_partitioned(from, to, port)
            || env.net.is_partitioned(to, from, port)
            || !node.is_powered;
        if is_lost {
            let next = env.now + pause;
            if deadline <= next {
                env.net.dials[dial_index].result = Some(DialResult::TimedOut);
                return env
                    .queue
                    .push(deadline, SimEvent::Dialed { dial: dial_index });
            }
            env.net.dials[dial_index].pause = (2 * pause).min(2_000_000);
            return env.queue.push(next, SimEvent::Dial { dial: dial_index });
        }
        let back = env.now + env.net.sample_latency();
        let listens = node
            .process
            .as_ref()
            .is_some_and(|process| process.is_listening_on(port));
        let result = if listens {
            let owner = endpoint_owner_for(dialer);
            let acceptor = (EndpointOwner::Server(node.process_id()), to);
            let conn = env.net.connect(env.now, port, (owner, from), acceptor);
            env.net.delay_until(conn, 0, back);
            self.nodes[to].on_accept(env, conn, port, from);
            DialResult::Connected(conn)
        } else {
            DialResult::Refused
        };
        env.net.dials[dial_index].result = Some(result);
        env.queue.push(back, SimEvent::Dialed { dial: dial_index });
    }

    fn on_dial_result(&mut self, dial_index: usize) {
        let env = &mut self.env;
        let Some(dial) = env.net.dials.get(dial_index) else {
            return;
        };
        let (dialer, result) = (dial.dialer, dial.result.unwrap_or(DialResult::TimedOut));
        if let EndpointOwner::Server(id) = endpoint_owner_for(dialer)
            && let until = self.nodes[id.node_index].paused_until
            && env.now < until
        {
            return env
                .queue
                .defer(until, SimEvent::Dialed { dial: dial_index });
        }
        env.net.dials.remove(dial_index);
        match dialer {
            ConnectionInitiator::Election(id, _) | ConnectionInitiator::Link(id, _) => {
                if self.nodes[id.node_index].process_id() == id {
                    self.nodes[id.node_index].on_dial_result(env, dialer, result);
                }
            }
            ConnectionInitiator::Client { client, turn } => {
                self.with_client(client, |it, env, history| {
                    it.on_dial_result(env, history, turn, result)
                });
            }
        }
    }

    fn describe_state(&self) -> String {
        let send_to_client = |node: &SimNode| match &node.process {
            None => format!(
                "{}: down{}",
                node.node_index,
                node.startup_error.as_deref().unwrap_or_default()
            ),
            Some(process) => format!(
                "{}: {:?} {:?} epoch {} at {} {:?} {:?}",
                node.node_index,
                process.core().peer().state(),
                process.mode(),
                process.epoch(),
                process.database().tree.last_zxid(),
                process.core().peer().epochs(),
                process.core().peer().data_report(),
            ),
        };
        let nodes: Vec<String> = self.nodes.iter().map(send_to_client).collect();
        let busy: Vec<usize> = (0..self.clients.len())
            .filter(|client| !self.clients[*client].is_quiescent())
            .collect();
        format!(
            "healthy servers {:?}; {}; waiting clients: {busy:?}",
            self.plan.healing.core,
            nodes.join("; ")
        )
    }

    /// Returns the servers that are expected to serve clients: all healthy servers, except those
    /// that may be waiting for an operator to repair them.
    fn servers_expected_to_serve(&self) -> impl Iterator<Item = usize> {
        let core = self.plan.healing.core.iter().copied();
        core.filter(|&node_index| {
            !self.may_wait_for_repair(node_index) && !self.cannot_discover_leader(node_index)
        })
    }

    /// Returns whether all servers that are expected to serve clients are serving under the same
    /// leader.
    fn has_leader(&self) -> bool {
        let mut epochs = Vec::new();
        let mut leaders = 0;
        for node_index in self.servers_expected_to_serve() {
            let Some(process) = &self.nodes[node_index].process else {
                return false;
            };
            match process.mode() {
                None | Some(ServerMode::ReadOnly) => return false,
                Some(ServerMode::Leader) => leaders += 1,
                Some(_) => {}
            }
            epochs.push(process.epoch());
        }
        epochs.dedup();
        leaders == 1 && epochs.len() == 1
    }

    /// Connects a probe client to each healthy server and issues a write, to verify that the
    /// ensemble has recovered.
    fn start_probe_clients(&mut self) {
        for node_index in self.servers_expected_to_serve().collect::<Vec<_>>() {
            let client = self.probes + node_index;
            self.clients[client].only = Some(node_index);
            self.clients[client].connect_if_idle(&mut self.env);
            for number in 0..3 {
                let op = ClientOp::Create {
                    path: format!("/p{node_index}-"),
                    data: format!("{number}"),
                    mode: NodeMode::PersistentSequential,
                };
                self.clients[client].submit_operation(&mut self.env, &mut self.history, op);
            }
        }
    }

    /// Returns whether all requests have completed and all servers are consistent.
    fn has_converged(&self) -> bool {
        if !self.has_leader() || !self.clients.iter().all(SimClient::is_quiescent) {
            return false;
        }
        let mut last = None;
        for node_index in self.servers_expected_to_serve() {
            let Some(process) = &self.nodes[node_index].process else {
                continue;
            };
            let tree = &process.database().tree;
            // Until the first transaction of an epoch, only some members report its zxid.
            let epoch_start = Zxid::new(process.epoch(), 0);
            let now = (tree.last_zxid().max(epoch_start), tree.digest());
            let has_more = now.0 < process.core().peer().history().last_zxid();
            if has_more || !process.is_quiescent() || *last.get_or_insert(now) != now {
                return false;
            }
        }
        true
    }
}

/// Initializes the first server with data written in standalone mode, and delays its start. Returns
/// the last zxid of that data.
fn seed_standalone_data(env: &mut SimEnv, node: &mut SimNode) -> Option<Zxid> {
    if env.setup.standalone_txns == 0 {
        return None;
    }
    let (written, records) = build_standalone_directory(env, node);
    let mut files = node.disk.copy_data_files();
    files.extend(written);
    node.disk.replace_data_files(files);
    for (zxid, payload) in &records {
        env.invariants.on_append(node.node_index, *zxid, payload);
    }
    let last = records.last()?.0;
    env.invariants.on_flush(node.node_index, last);
    node.incarnation += 1;
    node.schedule_start(env, 2_000_000);
    Some(last)
}

fn endpoint_owner_for(dialer: ConnectionInitiator) -> EndpointOwner {
    match dialer {
        ConnectionInitiator::Client { client, .. } => EndpointOwner::Client { client },
        ConnectionInitiator::Election(id, _) | ConnectionInitiator::Link(id, _) => {
            EndpointOwner::Server(id)
        }
    }
}

fn build_ensemble_config(voters: usize, observers: usize) -> EnsembleConfig {
    let role = |node_index: usize| {
        if node_index < voters {
            MemberRole::Participant
        } else {
            MemberRole::Observer
        }
    };
    let members = (0..voters + observers).map(|node_index| {
        (
            server_id_for_node(node_index),
            member_config(node_index, role(node_index)),
        )
    });
    EnsembleConfig {
        members: members.collect(),
        ..EnsembleConfig::default()
    }
}
