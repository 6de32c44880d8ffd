//! An ensemble member: its current role, and the state that persists across roles.
//!
//! Invariants: a role starts only when all submitted disk operations are durable, so a power
//! failure cannot invalidate a vote or a registration. A partially synchronized database is
//! reloaded first (ZOOKEEPER-3642). Uncommitted entries that a role leaves in the log remain part
//! of the history (ZOOKEEPER-2845). Source: `QuorumPeer.java`; quorum.md 3.6 and 3.7.

mod accessors;
mod looking;
mod pending_links;
mod recovery_state;
mod requests;

use std::collections::VecDeque;
use std::sync::Arc;

use ox_proto::time::{MonotonicMs, WallMs, earlier};
use ox_proto::{EnsembleConfig, EnsembleMember, MemberRole, PacketType, ServerId, Zxid};

use crate::configs::ConfigState;
use crate::context::RoleContext;
use crate::disconnect_reason::DisconnectReason;
use crate::election::{Election, ElectionSettings, ElectionTiming};
use crate::epochs::PersistedEpochs;
use crate::event::{DiskCompletion, DiskRequest, PeerInput};
use crate::history::LogHistory;
use crate::leader::{Leader, StepDownReason};
use crate::learner::Learner;
use crate::master_selector::MasterSelector;
use crate::output::{CoreAction, PeerOutput, ServingRole};
use crate::recovery::Recovery;
use crate::report::{ReportKind, RoleEnd};
use crate::resumption::HeldEpoch;
use crate::settings::ZabSettings;

use pending_links::PendingLinks;

const HANDED_OVER: &str = "the leader has handed over its leadership";

/// The ensemble state with which a member starts.
#[derive(Clone, Debug, Hash)]
pub struct InitialMembership {
    /// Whether this server is a participant or an observer.
    pub role: MemberRole,
    /// The active configuration.
    pub config: Arc<EnsembleConfig>,
    /// A configuration that was still pending when this server stopped.
    pub proposed: Option<EnsembleConfig>,
    pub epochs: PersistedEpochs,
    pub timing: ElectionTiming,
}

/// An ensemble member or a standalone server.
///
/// # Driving a peer
///
/// The driver passes one [`PeerInput`] at a time, with the current time, and then drains and performs
/// all [`PeerOutput`]s. It calls [`handle_input`](Self::handle_input) with [`PeerInput::Timeout`] at the time returned
/// by [`poll_timeout`](Self::poll_timeout), which can change after every input.
///
/// - *Ordering.* Outputs for the same component are performed in order; see [`PeerOutput`].
/// - *Durability.* An output that depends on a disk write is emitted only after the driver has
///   reported that write: [`PeerInput::Flushed`] for log entries, and [`PeerInput::Done`] for a
///   [`DiskRequest`]. Report a write only once it would survive a power
///   failure. Report every request, even if the role that issued it has ended.
/// - *The leader's log.* The driver itself logs the entries that it passes to
///   [`propose`](Self::propose). Entries received from a leader are emitted as [`CoreAction::Append`].
/// - *The database.* It reflects every [`CoreAction::Commit`] and [`CoreAction::Apply`], and any snapshot
///   reported by [`PeerInput::SnapshotReceived`].
///
/// ```
/// # use std::{collections::VecDeque, sync::Arc};
/// # use ox_proto::time::MonotonicMs;
/// # use ox_proto::{EnsembleConfig, MemberRole, ServerId, Zxid};
/// # use ox_zab::*;
/// # let settings = ZabSettings::with_tick_ms(ServerId(1), 1000);
/// # let membership = InitialMembership {
/// #     role: MemberRole::Participant,
/// #     config: Arc::new(EnsembleConfig::parse("server.1=localhost:2888:3888").unwrap()),
/// #     proposed: None,
/// #     epochs: PersistedEpochs { accepted: 0, current: Some(0) },
/// #     timing: ElectionTiming::default(),
/// # };
/// # let history = LogHistory::new(Zxid::ZERO, 500);
/// # let done = |request| match request {
/// #     DiskRequest::AcceptEpoch(epoch) => DiskCompletion::EpochAccepted(epoch),
/// #     DiskRequest::StoreCurrentEpoch(epoch) => DiskCompletion::CurrentEpochStored(epoch),
/// #     DiskRequest::StoreMetadata(_) => DiskCompletion::MetadataStored,
/// #     other => panic!("{other:?}"),
/// # };
/// let mut peer = Peer::new_member(settings, membership, history);
/// // Pending inputs. In this example, only the disk produces any.
/// let mut inputs = VecDeque::new();
/// let mut now = MonotonicMs::START;
/// peer.start(now);
/// let epoch = 'serving: loop {
///     while let Some(output) = peer.poll_output() {
///         match output {
///             PeerOutput::Core(CoreAction::Serve { epoch, .. }) => break 'serving epoch,
///             PeerOutput::Core(output) => unreachable!("unexpected output: {output:?}"),
///             PeerOutput::Disk(request) => inputs.push_back(PeerInput::Done(done(*request))),
///             PeerOutput::Network(_) => {} // There is no other member.
///         }
///     }
///     let input = inputs.pop_front().unwrap_or_else(|| {
///         now = peer.poll_timeout().expect("a timer is set");
///         PeerInput::Timeout { delivered: true }
///     });
///     peer.handle_input(now, input);
/// };
/// assert_eq!(epoch, 1);
/// ```
#[derive(Clone, Debug, Hash)]
pub struct Peer {
    settings: ZabSettings,
    configs: ConfigState,
    epochs: PersistedEpochs,
    history: LogHistory,
    election: Election,
    state: RoleState,
    /// Whether the election state machine has been notified that the current epoch is established.
    is_established: bool,
    /// Whether a reconfiguration has designated the leader, so that the next role starts without an
    /// election.
    is_appointed: bool,
    /// Whether the current role has started in that way.
    has_appointed_role: bool,
    /// The number of consecutive times that this server disconnected from a leader before serving
    /// clients.
    failures: usize,
    /// Whether no follower connected the last time that this server was elected.
    was_unreachable: bool,
    /// Whether a standalone server has reported that it has no zxids left.
    is_exhausted: bool,
    /// The earliest start of the next election.
    election_at: MonotonicMs,
    /// The number of disk requests in flight.
    disk_requests: usize,
    /// Whether the in-memory database differs from the disk: it has been discarded, or contains a
    /// received snapshot that has not been stored yet, or transactions applied by an observer that
    /// does not write a log.
    needs_reload: bool,
    /// Whether a log truncation (TRUNC) failed and no synchronization has completed since, so that
    /// a snapshot must be requested.
    needs_snapshot: bool,
    /// A lower bound for this server's next epoch as leader, such as a higher epoch that a member
    /// has already accepted.
    min_epoch: u32,
    /// The last epoch in which this server served clients, if their connections may resume.
    held: Option<HeldEpoch>,
    /// The leader of the held epoch, until it sends a vote.
    silent_leader: Option<ServerId>,
    /// When bytes last arrived from another member.
    heard_at: Option<MonotonicMs>,
    pending_links: PendingLinks,
    /// Selects the server that this peer connects to when it is an observer.
    masters: MasterSelector,
    recovery: Recovery,
    /// The current Unix time, in milliseconds.
    wall_ms: WallMs,
    outputs: VecDeque<PeerOutput>,
}

#[derive(Clone, Debug, Hash)]
enum RoleState {
    /// A standalone server, which leads without an election.
    Standalone(Box<Leader>),
    /// Waiting for the disk to become idle before an election.
    Waiting,
    Looking,
    Leading(Box<Leader>),
    Learning(Box<Learner>),
}

impl RoleState {
    /// Returns the leader state of a leading or standalone server.
    fn leader_mut(&mut self) -> Option<&mut Leader> {
        match self {
            Self::Standalone(leader) | Self::Leading(leader) => Some(leader),
            Self::Waiting | Self::Looking | Self::Learning(_) => None,
        }
    }
}

impl Peer {
    /// Creates an ensemble member whose log is `history`.
    pub fn new_member(
        settings: ZabSettings,
        membership: InitialMembership,
        history: LogHistory,
    ) -> Self {
        let InitialMembership {
            role,
            config,
            proposed,
            epochs,
            timing,
        } = membership;
        let mut configs = ConfigState::new(settings.own, settings.reconfig.is_some(), role, config);
        if let Some(proposed) = proposed {
            configs.record_proposed_config(proposed);
        }
        configs.take_changed_flag();
        let election = Election::new(ElectionSettings {
            server: settings.own,
            role,
            committed: Arc::clone(configs.committed()),
            last_seen: Arc::clone(configs.last_seen()),
            reconfig_enabled: configs.is_reconfig_enabled(),
            timing,
        });
        let masters = MasterSelector::new(&settings.observers, configs.committed());
        Self {
            settings,
            configs,
            epochs,
            history,
            election,
            state: RoleState::Waiting,
            is_established: false,
            is_appointed: false,
            has_appointed_role: false,
            failures: 0,
            was_unreachable: false,
            is_exhausted: false,
            election_at: MonotonicMs::START,
            disk_requests: 0,
            needs_reload: false,
            needs_snapshot: false,
            min_epoch: 0,
            held: None,
            silent_leader: None,
            heard_at: None,
            pending_links: PendingLinks::default(),
            masters,
            recovery: Recovery::default(),
            wall_ms: WallMs::default(),
            outputs: VecDeque::new(),
        }
    }

    /// Creates a standalone server whose log ends at `last_zxid`. It behaves as a single-member
    /// ensemble that holds no elections and negotiates no epochs.
    pub fn new_standalone(settings: ZabSettings, last_zxid: Zxid) -> Self {
        let own = settings.own;
        let itself = EnsembleMember {
            role: MemberRole::Participant,
            addresses: Vec::new(),
            client: None,
            secure_client: None,
        };
        let config = EnsembleConfig {
            members: [(own, itself)].into(),
            ..EnsembleConfig::default()
        };
        let epochs = PersistedEpochs {
            accepted: last_zxid.epoch(),
            current: Some(last_zxid.epoch()),
        };
        let membership = InitialMembership {
            role: MemberRole::Participant,
            config: Arc::new(config),
            proposed: None,
            epochs,
            timing: ElectionTiming::default(),
        };
        let mut peer = Self::new_member(settings, membership, LogHistory::new(last_zxid, 0));
        peer.is_established = true;
        let leader = Leader::new_standalone(own, Arc::clone(peer.configs.committed()), last_zxid);
        peer.state = RoleState::Standalone(Box::new(leader));
        peer
    }

    /// Starts the peer. An ensemble member starts an election, and a standalone server starts
    /// serving.
    pub fn start(&mut self, now: MonotonicMs) {
        if self.configs.has_pending_config() {
            self.split_role_and_context(now).1.publish_members();
        }
        match self.state {
            RoleState::Standalone(_) => {
                let epoch = self.history.last_zxid().epoch();
                let role = ServingRole::Leading;
                self.split_role_and_context(now)
                    .1
                    .push_output(CoreAction::Serve {
                        role,
                        epoch,
                        resumes: false,
                    });
            }
            _ => self.start_election_if_ready(now),
        }
    }

    /// Sets the Unix time in milliseconds, for the timestamp of a transfer's last transaction.
    pub fn set_wall_time(&mut self, wall_ms: WallMs) {
        self.wall_ms = wall_ms;
    }

    /// Sets the memory of the process in bytes, on which [`Self::receive_room`] depends.
    #[inline]
    pub fn set_available_memory(&mut self, bytes: u64) {
        self.history.set_available_memory(bytes);
    }

    /// Handles one input event.
    pub fn handle_input(&mut self, now: MonotonicMs, input: PeerInput) {
        match input {
            PeerInput::Received { .. } | PeerInput::Receiving { .. } => self.heard_at = Some(now),
            _ => self.update_shared_state(now, &input),
        }
        match self.state {
            RoleState::Standalone(_) | RoleState::Leading(_) => self.handle_as_leader(now, input),
            RoleState::Learning(_) => self.handle_as_learner(now, input),
            RoleState::Waiting | RoleState::Looking => self.handle_input_while_looking(now, input),
        }
        self.assert_invariants();
    }

    /// Handles a restore that has replaced the database, snapshots and transaction logs.
    /// `last_zxid` is the last zxid of the restored data, and `highest_zxid` is the highest zxid
    /// that its znodes refer to. A leader steps down, is re-elected because its data is the newest,
    /// and then synchronizes the other members.
    pub fn on_restored(&mut self, now: MonotonicMs, last_zxid: Zxid, highest_zxid: Zxid) {
        self.history.reset_to_snapshot(last_zxid);
        self.recovery.on_restored();
        match &self.state {
            RoleState::Standalone(_) => {
                let config = Arc::clone(self.configs.committed());
                let leader = Leader::new_standalone(self.settings.own, config, last_zxid);
                self.state = RoleState::Standalone(Box::new(leader));
                self.start(now);
            }
            RoleState::Leading(_) => {
                // The next epoch must be higher than any that the znodes refer to.
                self.min_epoch = self.min_epoch.max(highest_zxid.epoch());
                self.step_down(now, &StepDownReason::Restored);
            }
            RoleState::Waiting | RoleState::Looking | RoleState::Learning(_) => {
                panic!("only a leader's history can be restored")
            }
        }
        self.assert_invariants();
    }

    /// Checks the consistency of all state in debug builds. The epoch, commit and durability
    /// invariants are asserted where they are relied on, in every build.
    fn assert_invariants(&self) {
        if !cfg!(debug_assertions) {
            return;
        }
        self.history.assert_invariants();
        self.election.assert_invariants();
        match &self.state {
            RoleState::Standalone(leader) | RoleState::Leading(leader) => {
                leader.assert_invariants(&self.history)
            }
            RoleState::Learning(learner) => learner.assert_invariants(),
            RoleState::Waiting | RoleState::Looking => {}
        }
    }

    /// Updates the role-independent state before the current role handles an `input` other than a
    /// packet.
    #[inline(never)]
    fn update_shared_state(&mut self, now: MonotonicMs, input: &PeerInput) {
        match *input {
            PeerInput::Notification {
                from,
                ref notification,
            } => {
                self.heard_at = Some(now);
                self.silent_leader.take_if(|it| *it == from);
                self.with_recovery(now, |it, view| it.on_peer_status(view, from, notification));
                self.with_recovery(now, |it, view| it.on_vote(view, from, notification));
                self.update_voting_constraints(now);
                self.election.on_notification(now, from, notification);
                self.drain_election_outputs(now);
            }
            PeerInput::PeerDisconnected { server } => {
                self.recovery.on_peer_closed(server);
                self.update_voting_constraints(now);
                // The leader has probably exited, so do not wait for the connection attempt. After a
                // reconfiguration, however, Apache ZooKeeper closes all of its election connections.
                if let RoleState::Learning(learner) = &self.state
                    && !self.has_appointed_role
                    && learner.leader() == server
                    && learner.is_connecting()
                {
                    self.disconnect_from_leader(now, &DisconnectReason::Unreachable);
                }
                self.election.on_closed(now, server);
                self.drain_election_outputs(now);
            }
            PeerInput::SnapshotReceived { .. } => self.needs_reload = true,
            PeerInput::Flushed(zxid) => self.history.mark_flushed(zxid),
            PeerInput::Done(done) => self.on_disk_completion(now, done),
            PeerInput::Timeout { .. } if matches!(self.state, RoleState::Leading(_)) => {
                self.store_uri_identities(now, self.configs.uses_uri_identities());
            }
            PeerInput::Accepted { .. }
            | PeerInput::AcceptedObserver { .. }
            | PeerInput::Relay { .. }
            | PeerInput::Dialed { .. }
            | PeerInput::Closed { .. }
            | PeerInput::Received { .. }
            | PeerInput::Receiving { .. }
            | PeerInput::Sending { .. }
            | PeerInput::TimedOut { .. }
            | PeerInput::LogSearched { .. }
            | PeerInput::Timeout { .. } => {}
        }
    }

    /// Handles a completed disk request.
    fn on_disk_completion(&mut self, now: MonotonicMs, completion: DiskCompletion) {
        self.disk_requests = self.disk_requests.saturating_sub(1);
        match completion {
            DiskCompletion::EpochAccepted(epoch) => {
                self.epochs.accepted = self.epochs.accepted.max(epoch);
            }
            DiskCompletion::EpochAnnounced(_)
            | DiskCompletion::ConfigStored
            | DiskCompletion::MetadataStored => {}
            DiskCompletion::CurrentEpochStored(epoch) => {
                assert!(
                    epoch <= self.epochs.accepted,
                    "an epoch is accepted before it becomes current"
                );
                self.epochs.current = Some(epoch);
                self.needs_snapshot = false;
                self.with_recovery(now, |it, _| it.on_epoch_entered());
            }
            DiskCompletion::EpochReset => self.epochs.current = Some(0),
            DiskCompletion::Quarantined { is_foreign } => {
                if is_foreign {
                    self.epochs.accepted = 0;
                }
                self.epochs.current = None;
                (self.needs_reload, self.needs_snapshot) = (false, false);
                self.history.reset_to_snapshot(Zxid::ZERO);
            }
            DiskCompletion::Truncated { last } => {
                self.history.truncate(last);
                self.split_role_and_context(now)
                    .1
                    .push_output(CoreAction::Forget { after: last });
            }
            // The driver may have freed the database for a reload that did not happen.
            DiskCompletion::NotTruncated => (self.needs_snapshot, self.needs_reload) = (true, true),
            DiskCompletion::Installed { last } | DiskCompletion::Reloaded { last } => {
                self.needs_reload = false;
                self.history.reset_to_snapshot(last);
                if matches!(completion, DiskCompletion::Installed { .. }) {
                    self.recovery.on_snapshot_installed();
                }
            }
        }
        if self.disk_requests == 0 {
            self.with_recovery(now, |it, view| it.on_disk_requests_done(view));
        }
    }

    /// Returns the next effect to perform.
    #[inline]
    pub fn poll_output(&mut self) -> Option<PeerOutput> {
        self.outputs.pop_front()
    }

    /// Returns a leader's next disk request, ahead of its other effects.
    pub fn poll_disk_request(&mut self) -> Option<DiskRequest> {
        let is_for_disk = |output: &PeerOutput| matches!(output, PeerOutput::Disk(_));
        let at = self.outputs.iter().position(is_for_disk)?;
        match self.outputs.remove(at)? {
            PeerOutput::Disk(request) => Some(*request),
            PeerOutput::Core(_) | PeerOutput::Network(_) => None,
        }
    }

    /// Returns when [`PeerInput::Timeout`] is due.
    pub fn poll_timeout(&self) -> Option<MonotonicMs> {
        match &self.state {
            RoleState::Standalone(_) => None,
            RoleState::Waiting if self.is_disk_idle() => Some(self.election_at),
            RoleState::Waiting => None,
            RoleState::Learning(learner) => learner.poll_timeout(),
            RoleState::Looking => earlier(
                self.election.poll_timeout(),
                self.recovery.dispute_deadline(),
            ),
            RoleState::Leading(leader) => Some(leader.poll_timeout()),
        }
    }

    /// Passes an event to the leader, and starts an election if it steps down.
    fn handle_as_leader(&mut self, now: MonotonicMs, input: PeerInput) {
        let is_timeout = matches!(input, PeerInput::Timeout { .. });
        let is_first_write = matches!(input, PeerInput::Flushed(zxid) if zxid.counter() == 1);
        // A learner has joined, or has stored the first transaction of the epoch.
        let is_first_ack = matches!(&input, PeerInput::Received { packet, .. }
            if packet.zxid.counter() <= 1 && packet.r#type == PacketType::Ack);
        let (state, mut cx) = self.split_role_and_context(now);
        let outcome = match state {
            RoleState::Leading(leader) => leader.handle_input(&mut cx, input),
            // A standalone server ignores network events.
            RoleState::Standalone(leader) if matches!(input, PeerInput::Flushed(_)) => {
                leader.handle_input(&mut cx, input)
            }
            _ => return cx.close_unused_connection(&input),
        };
        if let Err(reason) = outcome {
            return self.step_down(now, &reason);
        }
        self.publish_role_once_serving(now);
        if (is_timeout || is_first_write || is_first_ack)
            && let RoleState::Leading(leader) = &self.state
            && let Some(leadership) = leader.leadership()
        {
            let seed = self.random_seed(now);
            self.with_recovery(now, |it, view| {
                if is_first_ack {
                    it.on_first_ack(view, &leadership);
                } else {
                    it.on_leader_tick(view, &leadership, seed);
                }
            });
        }
        self.drain_election_outputs(now);
    }

    /// Passes an event to the learner, and starts an election if the learner disconnects from its
    /// leader.
    fn handle_as_learner(&mut self, now: MonotonicMs, mut input: PeerInput) {
        self.inspect_leader_input(now, &mut input);
        let (state, mut cx) = self.split_role_and_context(now);
        let RoleState::Learning(learner) = state else {
            return;
        };
        match learner.handle_input(&mut cx, input) {
            Ok(()) => self.publish_role_once_serving(now),
            Err(reason) => self.disconnect_from_leader(now, &reason),
        }
        self.drain_election_outputs(now);
    }

    fn disconnect_from_leader(&mut self, now: MonotonicMs, reason: &DisconnectReason) {
        let RoleState::Learning(learner) = &self.state else {
            return;
        };
        let (leader, master) = (learner.leader(), learner.upstream_server());
        let end = match reason {
            DisconnectReason::Lost if learner.expects_handover() => RoleEnd::Handover,
            DisconnectReason::Lost if leader == master => RoleEnd::LinkLost {
                // A leader does not hand over in an epoch without transactions.
                expects_handover: learner.held_epoch().is_some()
                    && Zxid::new(learner.epoch(), 0) < self.history.committed_zxid(),
            },
            DisconnectReason::Unresponsive => RoleEnd::LeaderUnresponsive,
            DisconnectReason::Reconfigured { .. } => RoleEnd::Reconfigured,
            _ => RoleEnd::Other,
        };
        if end == RoleEnd::Handover {
            tracing::info!(sid = master.0, "{HANDED_OVER}");
            self.report_role_end(now, end, HANDED_OVER);
        } else {
            tracing::warn!(
                sid = master.0,
                "disconnecting from the leader or observer master: {reason}"
            );
            self.report_role_end(now, end, &reason.to_string());
        }
        if let DisconnectReason::Reconfigured { designated } = *reason {
            self.propagate_configs();
            if let Some((designated, zxid)) = designated {
                self.skip_next_election((designated != leader).then_some(designated), zxid);
            }
        }
        // Update the data state first, so that the next vote reports it.
        self.with_recovery(now, |it, view| it.on_disconnecting(view, leader, reason));
        if matches!(self.state, RoleState::Learning(_)) {
            self.end_role(now);
        }
    }

    fn step_down(&mut self, now: MonotonicMs, reason: &StepDownReason) {
        if let StepDownReason::HigherAcceptedEpoch(epoch) = *reason {
            self.min_epoch = self.min_epoch.max(epoch);
        }
        match reason {
            StepDownReason::Transferred => tracing::info!("stepping down as leader: {reason}"),
            _ => tracing::warn!("stepping down as leader: {reason}"),
        }
        let end = match reason {
            StepDownReason::Transferred => RoleEnd::Handover,
            StepDownReason::QuorumLost | StepDownReason::QuorumTimedOut { .. } => {
                RoleEnd::QuorumLost
            }
            StepDownReason::Stalled(_) => RoleEnd::Stalled,
            StepDownReason::SlowDisk => RoleEnd::SlowDisk,
            StepDownReason::HandedOver => RoleEnd::Reconfigured,
            _ => RoleEnd::Other,
        };
        self.report_role_end(now, end, &reason.to_string());
        match *reason {
            // The followers are electing right now. If this server can send but not receive, its vote
            // would win them over to a leader that they cannot reach.
            StepDownReason::QuorumTimedOut { next_tick } => self.end_role_and_wait(now, next_tick),
            _ => self.end_role(now),
        }
    }

    /// Ends the role because of the state of the data, which the recovery machine has logged.
    fn end_role_for_recovery(&mut self, now: MonotonicMs) {
        if matches!(&self.state, RoleState::Learning(learner) if learner.expects_handover()) {
            self.report_role_end(now, RoleEnd::Handover, HANDED_OVER);
        } else {
            let message = "the members' data differs; see this server's log";
            self.report_role_end(now, RoleEnd::Other, message);
        }
        self.end_role(now);
    }

    fn report_role_end(&mut self, now: MonotonicMs, end: RoleEnd, message: &str) {
        let (_, mut cx) = self.split_role_and_context(now);
        cx.report(ReportKind::RoleEnded(end), message.to_owned());
    }

    /// Propagates configuration changes. Once this server is serving clients as leader or learner,
    /// also updates its vote with the established epoch.
    #[inline]
    fn publish_role_once_serving(&mut self, now: MonotonicMs) {
        self.propagate_configs();
        if !self.is_established {
            self.establish_epoch_if_serving(now);
        }
    }

    #[cold]
    fn establish_epoch_if_serving(&mut self, now: MonotonicMs) {
        let epoch = match &self.state {
            RoleState::Leading(leader) if leader.is_serving() => leader.epoch(),
            RoleState::Learning(learner) if learner.is_serving() => learner.epoch(),
            _ => return,
        };
        (self.is_established, self.was_unreachable) = (true, false);
        self.election.on_epoch_established(epoch.into());
        self.with_recovery(now, |it, view| {
            it.on_started_serving();
            it.store_term_history(view);
        });
        self.store_uri_identities(now, self.configs.uses_uri_identities());
    }

    /// Passes changed configurations to the election and to the observer master selector.
    #[inline]
    fn propagate_configs(&mut self) {
        if self.configs.take_changed_flag() {
            self.on_configs_changed();
        }
    }

    #[cold]
    fn on_configs_changed(&mut self) {
        let (committed, last_seen) = (self.configs.committed(), self.configs.last_seen());
        self.masters.set_voters(committed);
        let (committed, last_seen) = (Arc::clone(committed), Arc::clone(last_seen));
        let role = self.configs.role();
        self.election.set_configs(committed, last_seen, role);
    }

    #[inline]
    fn split_role_and_context(&mut self, now: MonotonicMs) -> (&mut RoleState, RoleContext<'_>) {
        let context = RoleContext {
            now,
            wall_ms: self.wall_ms,
            recovery: &self.recovery,
            settings: &self.settings,
            configs: &mut self.configs,
            epochs: self.epochs,
            needs_snapshot: self.needs_snapshot,
            held: self.held,
            history: &mut self.history,
            election: &mut self.election,
            outputs: &mut self.outputs,
            disk_requests: &mut self.disk_requests,
        };
        (&mut self.state, context)
    }
}

#[cfg(test)]
mod tests;
