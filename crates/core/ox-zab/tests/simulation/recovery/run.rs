//! Runs production peers on the model's directories. Events are delivered in the order in which
//! they occur, and time advances only when none is ready.

use std::collections::{BTreeMap, VecDeque};

use ox_proto::time::{MonotonicMs, WallMs};
use ox_proto::{
    DataState, EnsembleConfig, Notification, PacketType, PeerState, QuorumPacket, ServerId, Zxid,
};
use ox_zab::{
    CoreAction, DiskRequest, LinkId, LogEntry, LogSearchResult, NetworkAction, Peer, PeerInput,
    PeerOutput, ServingRole, StartupState, TransferTarget,
};

use super::directory::{History, Software, build_write};
use super::model::ModelState;
use crate::simulation::support::{build_reconfig_payload, reconfig_settings};

/// How long the members may take to elect a leader and synchronize.
const SETTLE_MS: i64 = 4000;

/// How much longer they may take if their trees differ. This is `initLimit`.
const DISPUTE_MS: i64 = 10_000;

/// The zxid of the PING that announces a cluster ID.
const ANNOUNCEMENT: Zxid = Zxid((0x84_u64 << 56).cast_signed());

enum Event {
    Input(PeerInput),
    Disk(DiskRequest),
    Append(LogEntry),
    Snapshot(LinkId, History),
}

struct Process {
    peer: Peer,
    database: History,
    uncommitted: BTreeMap<Zxid, LogEntry>,
    role: Option<ServingRole>,
    last_vote: Option<Notification>,
}

pub(super) struct Run {
    pub(super) state: ModelState,
    /// The state after each disk operation, if the model has a crash left.
    pub(super) crash_states: Vec<ModelState>,
    processes: BTreeMap<ServerId, Process>,
    events: VecDeque<(ServerId, Event)>,
    links: BTreeMap<LinkId, [ServerId; 2]>,
    next_link: u64,
    delivers_votes: bool,
    now: MonotonicMs,
}

impl Run {
    pub(super) fn new(state: ModelState) -> Self {
        Self {
            state,
            crash_states: Vec::new(),
            processes: BTreeMap::new(),
            events: VecDeque::new(),
            links: BTreeMap::new(),
            next_link: 0,
            delivers_votes: true,
            now: MonotonicMs::START,
        }
    }

    pub(super) fn start(&mut self, id: ServerId, repairs: bool) {
        let mut settings = reconfig_settings(id.0);
        settings
            .reconfig
            .take_if(|_| !self.state.is_reconfig_enabled);
        settings.keeps_connections = false;
        settings.observers.keep_log = false;
        settings.observers.election_delay_ms = 0;
        settings.observers.seed = (self.state.step * 10 + id.0).cast_unsigned();
        let startup = StartupState {
            repairs,
            now_ms: WallMs(self.state.wall_ms()),
            ..StartupState::default()
        };
        let dir = self.state.dir_mut(id);
        dir.classify(None);
        let mut peer = dir.build_peer(settings, startup);
        peer.start(self.now);
        let process = Process {
            peer,
            database: dir.history.clone(),
            uncommitted: BTreeMap::new(),
            role: None,
            last_vote: None,
        };
        self.processes.insert(id, process);
        self.perform_outputs(id);
    }

    pub(super) fn stop(&mut self, id: ServerId) {
        self.processes.remove(&id);
    }

    /// Starts two members, and elects `leader` with obsolete votes, whatever its history.
    pub(super) fn start_with_stale_votes(&mut self, leader: ServerId, follower: ServerId) {
        self.delivers_votes = false;
        self.start(leader, false);
        self.start(follower, false);
        let Some(mut vote) = self.processes[&leader].last_vote.clone() else {
            return;
        };
        let voters: Vec<_> = self.state.dirs[&leader].config.voters().collect();
        for &from in &voters {
            self.notify(from, leader, vote.clone());
        }
        if self.protocol(leader, follower) == Software::Current {
            // The status is from before the leader's directory was changed.
            let mut status = self.processes[&follower].peer.data_status();
            status.state = DataState::Healthy;
            vote.data = Some(status);
        }
        for &from in &voters {
            vote.state = Some(if from == leader {
                PeerState::Leading
            } else {
                PeerState::Following
            });
            self.notify(from, follower, vote.clone());
        }
    }

    pub(super) fn leader(&self) -> Option<ServerId> {
        let mut ids = self.processes.keys().copied();
        ids.find(|id| self.processes[id].role == Some(ServingRole::Leading))
    }

    /// Returns the history that a member serves, if it is serving.
    pub(super) fn served_history(&self, id: ServerId) -> Option<&History> {
        let process = self.processes.get(&id)?;
        process.role.and(Some(&process.database))
    }

    /// Runs until all started members serve, or the time for that is over.
    pub(super) fn settle(&mut self) {
        let mut dirs = self.state.dirs.values();
        let may_wait = self.delivers_votes
            && dirs.any(|dir| {
                dir.history.unlogged_change != 0 || dir.metadata.state == DataState::Unverified
            });
        let end = self.now + SETTLE_MS + if may_wait { DISPUTE_MS } else { 0 };
        loop {
            while let Some((id, event)) = self.events.pop_front() {
                self.deliver(id, event);
            }
            let timers = self
                .processes
                .iter()
                .filter_map(|(&id, process)| Some((process.peer.poll_timeout()?, id)));
            let Some((at, id)) = timers.min() else {
                return;
            };
            if end < at || self.now < at && self.processes.values().all(|it| it.role.is_some()) {
                return;
            }
            self.now = self.now.max(at);
            self.queue(id, PeerInput::Timeout { delivered: true });
        }
    }

    /// Proposes a write or a reconfiguration, if there is a leader.
    pub(super) fn propose(&mut self, config: Option<EnsembleConfig>) {
        let Some(leader) = self.leader() else { return };
        let process = self.processes.get_mut(&leader).unwrap();
        let mut entry = build_write(process.peer.next_zxid().unwrap(), self.state.step);
        match config {
            None => process
                .peer
                .propose(self.now, entry.zxid, entry.payload.clone()),
            Some(mut config) => {
                config.version = entry.zxid.0;
                entry.payload = build_reconfig_payload(&config);
                process
                    .peer
                    .propose_reconfig(self.now, entry.zxid, entry.payload.clone(), config);
            }
        }
        process.uncommitted.insert(entry.zxid, entry.clone());
        self.perform_outputs(leader);
        self.events.push_back((leader, Event::Append(entry)));
        self.settle();
    }

    /// Runs the leader's next timer, at which it records the voters that have joined.
    pub(super) fn await_heartbeat(&mut self) {
        let Some(leader) = self.leader() else { return };
        self.now = self.processes[&leader].peer.poll_timeout().unwrap();
        self.settle();
    }

    /// Starts a leadership transfer that no election follows.
    pub(super) fn hand_over(&mut self) {
        let Some(leader) = self.leader() else { return };
        self.delivers_votes = false;
        let peer = &mut self.processes.get_mut(&leader).unwrap().peer;
        peer.transfer_leadership(self.now, TransferTarget::Any)
            .unwrap();
        self.perform_outputs(leader);
        self.settle();
    }

    fn queue(&mut self, id: ServerId, input: PeerInput) {
        self.events.push_back((id, Event::Input(input)));
    }

    fn deliver(&mut self, id: ServerId, event: Event) {
        let Some(process) = self.processes.get_mut(&id) else {
            return;
        };
        let dir = self.state.dir_mut(id);
        let input = match event {
            Event::Input(input) => input,
            Event::Disk(request) => PeerInput::Done(dir.perform(request, &mut process.database)),
            Event::Append(entry) => PeerInput::Flushed(dir.history.entries.push_mut(entry).zxid),
            Event::Snapshot(link, snapshot) => {
                let mut writes = process.database.writes().into_iter();
                let shared = writes.rfind(|it| snapshot.entries.contains(it));
                let shared = Some(shared.map_or(Zxid::ZERO, |it| it.zxid));
                process.database = snapshot;
                PeerInput::SnapshotReceived { link, shared }
            }
        };
        let is_disk_operation = matches!(input, PeerInput::Done(_) | PeerInput::Flushed(_));
        process.peer.handle_input(self.now, input);
        self.perform_outputs(id);
        if is_disk_operation && let Some(crashes) = self.state.crashes.checked_sub(1) {
            self.crash_states.push(ModelState {
                crashes,
                ..self.state.clone()
            });
        }
    }

    fn perform_outputs(&mut self, id: ServerId) {
        loop {
            let Process { peer, database, .. } = self.processes.get_mut(&id).unwrap();
            match peer.poll_output() {
                Some(PeerOutput::Core(action)) => self.perform_core_action(id, action),
                Some(PeerOutput::Network(action)) => self.perform_network_action(id, action),
                Some(PeerOutput::Disk(request)) => {
                    self.events.push_back((id, Event::Disk(*request)))
                }
                None => return peer.on_applied(database.tip().digest),
            }
        }
    }

    fn perform_core_action(&mut self, id: ServerId, action: CoreAction) {
        let process = self.processes.get_mut(&id).unwrap();
        match action {
            CoreAction::Append { ref record, .. } | CoreAction::Apply { ref record } => {
                let (zxid, mut bytes) = (record.header.zxid, Vec::new());
                record.encode(&mut bytes);
                let entry = LogEntry {
                    zxid,
                    payload: bytes.into(),
                };
                process.uncommitted.insert(zxid, entry.clone());
                match action {
                    CoreAction::Append { payload: None, .. } => {}
                    CoreAction::Append { .. } => self.events.push_back((id, Event::Append(entry))),
                    _ => process.database.entries.push(entry),
                }
            }
            CoreAction::Commit(zxid) => {
                process
                    .database
                    .entries
                    .push(process.uncommitted.remove(&zxid).unwrap());
                if process.role == Some(ServingRole::Leading) {
                    self.state.on_served_by_leader(&process.database);
                }
            }
            CoreAction::Serve { role, .. } => {
                process.role = Some(role);
                self.state.wiped.remove(&id);
                if role == ServingRole::Leading {
                    self.state.on_served_by_leader(&process.database);
                }
            }
            CoreAction::StopServing { .. } => process.role = None,
            _ => {}
        }
    }

    fn perform_network_action(&mut self, id: ServerId, action: NetworkAction) {
        match action {
            NetworkAction::Notify { to, notification } if self.delivers_votes => {
                self.notify(id, to, *notification)
            }
            NetworkAction::Notify { notification, .. } => {
                self.processes.get_mut(&id).unwrap().last_vote = Some(*notification);
            }
            NetworkAction::Dial { server } if self.processes.contains_key(&server) => {
                self.next_link += 1;
                let link = LinkId(self.next_link);
                self.links.insert(link, [id, server]);
                self.queue(server, PeerInput::Accepted { link });
                self.queue(
                    id,
                    PeerInput::Dialed {
                        server,
                        link: Some(link),
                    },
                );
            }
            NetworkAction::Send { link, packet } => self.send(id, link, packet),
            NetworkAction::Search { link, .. } => {
                let found = LogSearchResult::Unusable;
                self.queue(id, PeerInput::LogSearched { link, found });
            }
            NetworkAction::Close { link } => {
                if let Some(to) = self.other_end(id, link) {
                    self.links.remove(&link);
                    self.queue(to, PeerInput::Closed { link });
                }
            }
            _ => {}
        }
    }

    fn other_end(&self, id: ServerId, link: LinkId) -> Option<ServerId> {
        self.links
            .get(&link)?
            .iter()
            .copied()
            .find(|&end| end != id)
    }

    /// Returns the software whose protocol two members share.
    fn protocol(&self, one: ServerId, other: ServerId) -> Software {
        let dirs = &self.state.dirs;
        dirs[&one].software.min(dirs[&other].software)
    }

    fn notify(&mut self, from: ServerId, to: ServerId, mut notification: Notification) {
        notification
            .data
            .take_if(|_| self.protocol(from, to) == Software::Apache);
        self.queue(
            to,
            PeerInput::Notification {
                from,
                notification: Box::new(notification),
            },
        );
    }

    fn send(&mut self, from: ServerId, link: LinkId, mut packet: QuorumPacket) {
        let Some(to) = self.other_end(from, link) else {
            return;
        };
        let (kind, zxid) = (packet.r#type, packet.zxid);
        match (self.protocol(from, to), &mut packet.data) {
            (Software::Current, _) | (_, None) => {}
            (_, Some(data)) if kind == PacketType::LeaderInfo => data.truncate(size_of::<i32>()),
            _ if zxid == ANNOUNCEMENT => return,
            _ => {}
        }
        self.queue(to, PeerInput::Received { link, packet });
        if kind == PacketType::Snap {
            let snapshot = History {
                snapshot: zxid,
                ..self.processes[&from].database.clone()
            };
            self.events.push_back((to, Event::Snapshot(link, snapshot)));
        }
    }
}
