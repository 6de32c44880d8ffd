//! Dispatches events according to the server's current role.
//!
//! Invariant: a role starts only after the previous one has ended and its state is discarded.
//! Source: `QuorumPeer.java`.

use std::collections::BTreeMap;

use ox_proto::time::MonotonicMs;
use ox_proto::{SessionId, Zxid};
use ox_session::ClientId;
use ox_state::{DatabaseState, DigestLog};
use ox_tree::DataTree;
use ox_zab::{CoreAction, ServingRole};

use crate::event_context::{EventContext, PendingTxn};
use crate::input::{CloseReason, CoreInput};
use crate::output::events::CoreEvent;
use crate::output::mode::ServerMode;
use crate::protocol::request::ClientRequest;
use crate::reads::serve::closes_connection;
use crate::roles::hold::ConnectionHold;
use crate::roles::leaderless::LeaderlessRole;
use crate::roles::leading::LeaderRole;
use crate::roles::learning::LearnerRole;
use crate::roles::local_requests;
use crate::roles::read_only::ReadOnlyRole;
use crate::sessions::local::LocalSessionTracker;
use crate::settings::CoreSettings;
use crate::writes::reconfig::warn_about_member_changes;
use crate::writes::sequence_warning;

/// The server's current role, with the state that is specific to it.
#[derive(Debug)]
pub(crate) enum ServerRole {
    /// The server has no leader and is not serving.
    Idle(LeaderlessRole),
    Leader(Box<LeaderRole>),
    Learner(Box<LearnerRole>),
    /// The server has no leader and is in read-only mode.
    ReadOnly(ReadOnlyRole),
}

impl ServerRole {
    /// Dispatches an input event to the current role.
    pub(crate) fn handle_input(&mut self, context: &mut EventContext<'_>, input: CoreInput) {
        let now = context.now.monotonic_ms;
        match input {
            CoreInput::Connect {
                client,
                ids,
                request,
            } => self.connect(context, client, ids, request),
            CoreInput::Requests { client, requests } => self.on_requests(context, client, requests),
            CoreInput::Disconnected { client } => {
                if let Some(hold) = self.hold_mut() {
                    hold.on_disconnected(context, client);
                }
                context.on_disconnected(client);
            }
            CoreInput::Touched { session, at_ms } => {
                self.touch_session(context, session, at_ms);
            }
            CoreInput::Flushed(zxid) => context
                .peer
                .handle_input(now, ox_zab::PeerInput::Flushed(zxid)),
            CoreInput::Peer(input) => context.peer.handle_input(now, input),
            CoreInput::State { link, state } => {
                let discarded = context.discarded_tree.take();
                let shared = discarded.and_then(|it| it.latest_shared_zxid(&state.tree));
                self.replace_database(context, *state);
                context.digest_check.suspend_comparison();
                let replaced = ox_zab::PeerInput::SnapshotReceived { link, shared };
                context.peer.handle_input(now, replaced);
            }
            CoreInput::Reloaded { done, state } => {
                self.replace_database(context, *state);
                context
                    .peer
                    .handle_input(now, ox_zab::PeerInput::Done(done));
            }
            CoreInput::Restored { state, newest } => {
                self.install_restored_state(context, *state, newest)
            }
            CoreInput::Timeout { delivered } => self.on_timeout(context, delivered),
        }
    }

    /// Processes the pending outputs of the consensus state machine, until the current step is
    /// complete.
    pub(crate) fn drain_peer_outputs(&mut self, context: &mut EventContext<'_>) {
        if matches!(self, Self::ReadOnly(_))
            && !(context.peer.is_electing() && context.peer.may_serve_reads())
        {
            // A leader was elected, so disconnect the read-only clients.
            self.leave_role(context, false);
        }
        if let Self::Leader(leading) = self {
            leading.complete_moves(context);
        }
        while let Some(output) = context.peer.poll_output() {
            match output {
                ox_zab::PeerOutput::Core(output) => {
                    self.handle_peer_output(context, output);
                    if context.workload.is_step_complete() {
                        return;
                    }
                }
                ox_zab::PeerOutput::Disk(request) => {
                    if request.reloads_database() {
                        self.discard_database(context);
                    }
                    context.effects.push_disk_request(request);
                }
                ox_zab::PeerOutput::Network(output) => context.effects.push_network_output(output),
            }
        }
        if !context.database.is_discarded() {
            let digest = context.digest_check.tree_digest(&context.database.tree);
            context.peer.on_applied(digest);
        }
        if let Self::Idle(idle) = self {
            idle.track_election(context);
            idle.enforce_hold_limits(context);
        }
    }

    /// Tells the other members that this server is making progress, although it has not read its
    /// inputs since `busy_since_ms`.
    pub(crate) fn send_heartbeats(
        &mut self,
        context: &mut EventContext<'_>,
        busy_since_ms: MonotonicMs,
    ) {
        let now = context.now.monotonic_ms;
        context.peer.on_busy(now, busy_since_ms);
        match self {
            Self::Leader(leading) => leading.on_busy(context, busy_since_ms),
            Self::Learner(learning) => learning.on_ping(context, Zxid::ZERO),
            Self::Idle(_) | Self::ReadOnly(_) => {}
        }
        for output in context.peer.take_network_outputs() {
            context.effects.push_network_output(output);
        }
    }

    /// Returns whether connections are being kept for the next leader.
    pub(crate) fn is_holding(&self) -> bool {
        matches!(self, Self::Idle(idle) if idle.hold.is_some())
    }

    fn hold_mut(&mut self) -> Option<&mut ConnectionHold> {
        match self {
            Self::Idle(idle) => idle.hold.as_mut(),
            Self::Leader(_) | Self::Learner(_) | Self::ReadOnly(_) => None,
        }
    }

    /// Replaces the database and discards all unapplied transactions. No connection survives this,
    /// because the outcomes of its requests and its watch events are unknown.
    pub(crate) fn replace_database(
        &mut self,
        context: &mut EventContext<'_>,
        state: DatabaseState,
    ) {
        match self {
            Self::Idle(idle) => idle.abandon_hold(context, CloseReason::DataReplaced),
            Self::Leader(_) | Self::Learner(_) | Self::ReadOnly(_) => {
                for client in context.clients.attached_clients() {
                    let state = context.clients.get(client);
                    state.close_on_leader_change = Some(CloseReason::DataReplaced);
                }
            }
        }
        context.pending.clear();
        context.digest_check.on_tree_replaced();
        context.database.replace_state(state);
        *context.discarded_tree = None;
    }

    /// Frees the database before its replacement is loaded, so that only one tree is in memory.
    fn discard_database(&mut self, context: &mut EventContext<'_>) {
        let empty = DatabaseState {
            tree: DataTree::new(context.hash_seed, context.database.tree.options()),
            sessions: BTreeMap::new(),
            digests: DigestLog::default(),
        };
        self.replace_database(context, empty);
        context.database.mark_discarded();
    }

    fn handle_peer_output(&mut self, context: &mut EventContext<'_>, output: CoreAction) {
        match output {
            CoreAction::Commit(zxid) => self.apply_and_respond(context, zxid),
            CoreAction::Append { record, payload } => {
                if let Some(payload) = payload {
                    context
                        .effects
                        .log
                        .push(record.header.zxid, |out| out.extend_from_slice(&payload));
                }
                context.pending.push_back(PendingTxn {
                    record: *record,
                    origin: None,
                });
            }
            CoreAction::Forget { after } => {
                context
                    .pending
                    .retain(|pending| pending.record.header.zxid <= after);
            }
            CoreAction::DiscardDatabase => {
                let fingerprint = context.database.tree.fingerprint();
                self.discard_database(context);
                *context.discarded_tree = Some(fingerprint);
            }
            CoreAction::Apply { record } => self.apply_after_snapshot(context, &record),
            CoreAction::Serve {
                role,
                epoch,
                resumes,
            } => self.start_serving(context, role, epoch, resumes),
            CoreAction::SendSnapshot { link } => context
                .effects
                .push_snapshot_transfer(link, context.database),
            CoreAction::Report(report) => context.effects.report(CoreEvent::Peer(report)),
            CoreAction::StopServing { may_resume } => self.leave_role(context, may_resume),
            CoreAction::Request {
                link,
                data,
                ids,
                is_stale,
            } => {
                if let Self::Leader(leading) = self {
                    leading.on_learner_request(context, link, &data, &ids, is_stale);
                }
            }
            CoreAction::Revalidate { link, data } => {
                if let Self::Leader(leading) = self {
                    leading.revalidate_session(context, link, &data);
                }
            }
            // A follower relays its observers' session activity to the leader.
            CoreAction::Touched { data } => match self {
                Self::Idle(_) | Self::ReadOnly(_) => {}
                Self::Leader(leading) => leading.on_learner_session_touches(context, &data),
                Self::Learner(learning) => {
                    learning.on_observer_session_touches(&data);
                    // The observer's probe must not reach the leader first.
                    learning.report_active_sessions(context);
                }
            },
            CoreAction::SessionExpired(notice) => context.on_expiry_notice(notice),
            CoreAction::Synced => match self {
                Self::Idle(_) | Self::ReadOnly(_) => {}
                Self::Leader(leading) => leading.on_synced(context),
                Self::Learner(learning) => learning.on_sync_response(context),
            },
            CoreAction::Confirmed => {
                context.lease.on_probe_answered();
                context.perform_lease_outputs();
            }
            CoreAction::Relayed(sequence) => {
                context.lease.on_relayed(context.now.monotonic_ms, sequence);
                context.perform_lease_outputs();
            }
            CoreAction::ReportsCollected(coverage) => {
                if let Self::Leader(leading) = self {
                    leading.on_reports_collected(coverage);
                }
            }
            CoreAction::SessionMoved(session) => context.on_move_notice(session),
            CoreAction::RevalidationSent(session) => {
                if let Self::Leader(leading) = self {
                    leading.on_handshake_answered(session, context.now.monotonic_ms);
                }
            }
            CoreAction::Revalidated { data } => match self {
                Self::Idle(_) | Self::ReadOnly(_) => {}
                Self::Leader(leading) => leading.on_revalidated(context),
                Self::Learner(learning) => learning.on_revalidate_response(context, &data),
            },
            // A learner that is not serving yet has no active sessions.
            CoreAction::Pinged { zxid } => {
                if let Self::Learner(learning) = self {
                    learning.on_ping(context, zxid);
                }
            }
        }
    }

    /// Starts serving clients as a leader or learner.
    fn start_serving(
        &mut self,
        context: &mut EventContext<'_>,
        role: ServingRole,
        epoch: u32,
        resumes: bool,
    ) {
        let mode = if context.peer.is_standalone() {
            ServerMode::Standalone
        } else {
            ServerMode::from_role(role)
        };
        let leader = context
            .peer
            .leader()
            .filter(|_| mode != ServerMode::Standalone);
        context.effects.report(CoreEvent::Serving {
            mode,
            epoch,
            leader,
        });
        context.digest_check.resume_comparison();
        (context.digest_check).report_mismatch(context.peer, context.counters, context.now);
        let mut idle = self.begin_role(context, mode, epoch, resumes);
        let is_same_leader = idle
            .hold
            .as_ref()
            .is_some_and(|hold| hold.epoch == Some(epoch));
        let resumed = idle.hold.take().map(|hold| hold.resume(context));
        *self = match role {
            ServingRole::Leading => {
                if !context.peer.is_standalone() {
                    // Every server in this epoch reports this zxid, and no server in an older one
                    // can.
                    context.database.tree.advance_to_epoch_start(epoch);
                }
                let mut leading = Box::new(LeaderRole::new(context));
                leading.start_expiry(context);
                Self::Leader(leading)
            }
            ServingRole::Following | ServingRole::Observing => {
                Self::Learner(Box::new(LearnerRole::new(epoch)))
            }
        };
        if let Some(extensions) = &context.settings.clickhouse {
            match self {
                Self::Learner(learning) => learning.query_extensions(context),
                _ => extensions.on_leader_known(&context.database.tree, true),
            }
        }
        sequence_warning::warn_about_high_sequence_counters(&context.database.tree);
        for (client, requests) in resumed.unwrap_or_default() {
            self.resume_connection(context, client, requests, is_same_leader);
        }
        self.admit_waiting_clients(context, idle);
    }

    /// Reports a kept connection's session to the leader, and resends its requests. The same leader
    /// hears only of activity that it may have missed, or a flapping link would keep dead sessions open.
    fn resume_connection(
        &mut self,
        context: &mut EventContext<'_>,
        client: ClientId,
        requests: Vec<ClientRequest>,
        is_same_leader: bool,
    ) {
        let (now, state) = (context.now.monotonic_ms, context.clients.get(client));
        let (Some(session), timeout_ms) = (state.session, state.timeout_ms) else {
            return;
        };
        if is_same_leader {
            let active_at = state.active_at;
            // Without a lease, no report is confirmed. A live client pings after a third of its timeout.
            let is_recent = now - active_at < i64::from(timeout_ms) / 2;
            let may_be_lost = context
                .lease
                .has_unconfirmed_activity(client)
                .unwrap_or(is_recent);
            if may_be_lost || context.is_local_session(session) {
                self.touch_session(context, session, active_at);
            }
        } else {
            // A new leader knows only the timeout with which the session was created.
            self.touch_session(context, session, now);
            if let Self::Leader(leading) = self {
                leading.renew_session(session, timeout_ms, now);
            }
        }
        context.lease.on_resumed(now);
        self.on_requests(context, client, requests);
    }

    /// Performs the setup that is common to all roles that serve clients. Returns the state that
    /// the server had while it was waiting for a leader.
    fn begin_role(
        &mut self,
        context: &mut EventContext<'_>,
        mode: ServerMode,
        epoch: u32,
        resumes: bool,
    ) -> LeaderlessRole {
        let Self::Idle(idle) = self else {
            panic!("cannot enter {mode} mode while another role is active");
        };
        let close_reason = idle.hold.as_ref().and_then(|_| match mode {
            ServerMode::ReadOnly => Some(CloseReason::Timeout),
            ServerMode::Leader if !context.settings.leader_serves => Some(CloseReason::NotServing),
            _ => ConnectionHold::close_reason(context, resumes),
        });
        if let Some(reason) = close_reason {
            idle.abandon_hold(context, reason);
        }
        assert!(
            !context.database.is_discarded(),
            "cannot serve without a database"
        );
        context.effects.push_mode_change(Some(mode), epoch);
        publish_config(context);
        context
            .clients
            .skip_used_session_ids(context.settings, context.database, context.now);
        if idle.hold.is_none() {
            *context.local = LocalSessionTracker::new(context.settings);
        }
        std::mem::take(idle)
    }

    /// Leaves the current role. Connections with a session are held if `may_resume` is
    /// set. Otherwise they are closed, although their in-flight writes may still commit.
    /// Clients that do not have a session yet stay connected and wait for the next leader.
    pub(crate) fn leave_role(&mut self, context: &mut EventContext<'_>, may_resume: bool) {
        context.effects.push_mode_change(None, 0);
        context.clients.expiring.clear();
        context.digest_check.on_role_ended();
        context.lease.on_role_ended();
        context.clients.cancel_reconnections();
        for pending in context.pending.iter_mut() {
            pending.origin = None;
        }
        let mut idle = LeaderlessRole::default();
        idle.hold = ConnectionHold::begin(context, may_resume);
        if idle.hold.is_none() {
            *context.local = None;
        }
        context.discard_draining_requests();
        let (mut done, mut connecting) = (Vec::new(), Vec::new());
        for (id, client) in context.clients.iter_mut() {
            if client.active_session().is_some() {
                continue;
            }
            // Requests that are still in transit must not reach the next role.
            client.session = None;
            client.close_on_leader_change = None;
            context.database.watches.remove_client(id);
            match (client.is_closed, std::mem::take(&mut client.connecting)) {
                (true, _) => done.push(id),
                (false, true) => connecting.push(id),
                // The connection is already closing.
                (false, false) => {}
            }
        }
        for id in connecting {
            idle.queue_connect_request(context, id);
        }
        for id in done {
            context.release_client_if_closed_and_idle(id);
        }
        *self = Self::Idle(idle);
    }

    fn on_requests(
        &mut self,
        context: &mut EventContext<'_>,
        client: ClientId,
        mut requests: Vec<ClientRequest>,
    ) {
        let Some(session) = context
            .clients
            .find_client(client)
            .and_then(|state| state.session)
        else {
            return;
        };
        if let Some(hold) = self.hold_mut() {
            return hold.defer_requests(client, requests);
        }
        if matches!(self, Self::Leader(_)) && 1 < requests.len() {
            let paths = requests.iter().filter_map(|request| request.work.path());
            context.database.tree.prefetch_paths(paths);
        }
        let (mut is_touched, mut may_write) = (false, None);
        for request in &mut requests {
            if !is_touched && !self.touch_session(context, session, context.now.monotonic_ms) {
                // The session may still exist in the next epoch, but this request is lost.
                let state = context.clients.get(client);
                state.close_on_leader_change = Some(CloseReason::SessionChanged);
                return;
            }
            may_write = may_write.filter(|_| is_touched);
            // Touch the session once per batch, unless a request can change the session.
            is_touched = !request.work.is_close_session() && context.local.is_none();
            if request.work.is_close_session() && context.is_local_session(session) {
                return local_requests::close_local_session(
                    context,
                    client,
                    session,
                    request.take(),
                );
            }
            // A rejected request closes the connection, and no later request may take effect.
            let may_close = closes_connection(request);
            match self {
                Self::Idle(_) => {}
                Self::Leader(leading) => {
                    leading.handle_client_request(context, client, session, request, &mut may_write)
                }
                Self::Learner(learning) => {
                    learning.handle_client_request(context, client, session, request)
                }
                Self::ReadOnly(role) => {
                    role.handle_client_request(context, client, session, request.take())
                }
            }
            if may_close && context.clients.get(client).session.is_none() {
                return;
            }
        }
    }

    /// Records activity on a session. Returns false if the leader knows that the session is
    /// closing. In that case its requests are dropped, and the client is disconnected when the
    /// session closes.
    fn touch_session(
        &mut self,
        context: &mut EventContext<'_>,
        session: SessionId,
        touch_time_ms: MonotonicMs,
    ) -> bool {
        if !context.peer.is_standalone() {
            context.record_activity(session, touch_time_ms);
        }
        match self {
            Self::Idle(_) => {
                if let Some(client) = context.clients.find_by_session(session) {
                    client.active_at = client.active_at.max(touch_time_ms);
                }
                false
            }
            Self::Leader(leading) => leading.touch_session(context, session, touch_time_ms),
            Self::Learner(learning) => {
                learning.touch_session(context, session, touch_time_ms);
                true
            }
            Self::ReadOnly(_) => {
                context.touch_local_session(session, touch_time_ms);
                true
            }
        }
    }

    fn on_timeout(&mut self, context: &mut EventContext<'_>, votes_delivered: bool) {
        if cfg!(debug_assertions) {
            // There may be too many watches to check on every turn.
            context.database.watches.assert_invariants();
        }
        let now = context.now.monotonic_ms;
        if now.has_reached(context.peer.poll_timeout()) {
            context.peer.handle_input(
                now,
                ox_zab::PeerInput::Timeout {
                    delivered: votes_delivered,
                },
            );
        }
        if !self.is_holding() {
            local_requests::expire_local_sessions(context);
        }
        context.close_overdue_connections();
        if context.lease.is_probe_due(now) {
            if let Self::Learner(learning) = self {
                learning.report_active_sessions(context);
            }
            context.send_probe();
        }
        if now.has_reached(context.lease.relay_due_at()) {
            if let Self::Learner(learning) = self {
                learning.report_active_sessions(context);
            }
            context.relay_activity();
        }
        match self {
            Self::Idle(idle) => {
                idle.track_election(context);
                if now.has_reached(idle.read_only_deadline(context.settings)) {
                    let idle = self.begin_role(context, ServerMode::ReadOnly, 0, false);
                    *self = Self::ReadOnly(ReadOnlyRole);
                    self.admit_waiting_clients(context, idle);
                } else {
                    idle.close_timed_out_connections(context);
                }
            }
            Self::Leader(leading) => {
                leading.expire_sessions(context);
                leading.reap_expired_znodes(context);
            }
            Self::Learner(_) | Self::ReadOnly(_) => {}
        }
    }

    /// Returns the role's next deadline.
    pub(crate) fn poll_timeout(&self, settings: &CoreSettings) -> Option<MonotonicMs> {
        match self {
            Self::Idle(idle) => idle.poll_timeout(settings),
            Self::Leader(leading) => leading.poll_timeout(),
            Self::Learner(_) | Self::ReadOnly(_) => None,
        }
    }

    /// Returns the global sessions keyed by expiry time, if this server is the leader.
    pub(crate) fn tracked_sessions(&self) -> Option<BTreeMap<MonotonicMs, Vec<SessionId>>> {
        match self {
            Self::Leader(leading) => Some(leading.tracked_sessions()),
            Self::Idle(_) | Self::Learner(_) | Self::ReadOnly(_) => None,
        }
    }

    /// Asserts that the core's state is consistent after an event has been handled.
    pub(crate) fn assert_invariants(&self, context: &EventContext<'_>) {
        let zxids = context
            .pending
            .iter()
            .map(|pending| pending.record.header.zxid);
        assert!(zxids.is_sorted(), "the log is in order");
        context.clients.assert_invariants();
        match self {
            Self::Idle(idle) if idle.hold.is_some() => {}
            Self::Idle(_) => {
                assert!(
                    !context.database.is_awaiting_leader(),
                    "reads are paused without a hold"
                );
                assert!(
                    context.local.is_none(),
                    "local sessions must end with their role"
                );
                assert!(
                    !context.clients.has_attached_sessions(),
                    "an idle server has no attached sessions"
                );
            }
            Self::Leader(leading) => leading.assert_invariants(),
            Self::Learner(learning) => learning.assert_invariants(),
            Self::ReadOnly(_) => {}
        }
    }
}

/// Writes this member's configuration to `/zookeeper/config`, overwriting the configuration that
/// came from a leader or a snapshot.
fn publish_config(context: &mut EventContext<'_>) {
    if !context.peer.is_standalone() {
        let config = context.peer.config();
        let tree = &mut context.database.tree;
        warn_about_member_changes(tree, config);
        let (text, version) = (config.to_string(), Zxid(config.version));
        tree.set_config(&text, version, context.now.wall_ms.0);
    }
}
