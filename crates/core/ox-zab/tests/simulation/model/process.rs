//! Drives one server: starts it, passes it inputs, performs its outputs and crashes it.

use ox_proto::time::MonotonicMs;

use super::*;

impl ModelState {
    pub(super) fn start(&mut self, index: ServerIndex) {
        let server = &mut *self.servers[index];
        if server.peer.is_some() {
            return;
        }
        server.incarnation += 1;
        let (state, epoch) = match (server.disk.load(), server.disk.recovered_epoch()) {
            (Ok(state), Ok(epoch)) => (state, epoch),
            failed => self.panic_with_violation(&format!("{index} cannot start: {failed:?}")),
        };
        server.disk.current = epoch;
        server.database = HashCachingCow::new(state);
        let key = hash_of(&(index, server.incarnation, &server.disk, self.now));
        let started = self.cache.get_or_run(key, || self.start_peer(index));
        self.apply_transition(index, started);
    }

    /// Starts a peer from its disk. Any state that this reads must be part of the cache key in
    /// [`Self::start`].
    fn start_peer(&self, index: ServerIndex) -> Peer {
        let server = &self.servers[index];
        let mut history = LogHistory::new(server.disk.snapshot.zxid, 1000);
        for entry in &server.disk.log {
            history.push_recovered_entry(entry.zxid, &entry.payload);
        }
        let settings = ZabSettings {
            tick_ms: TICK_MS,
            sync_limit: SYNC_LIMIT,

            observers: ObserverSettings {
                master_limit: None,
                reconnect_delay_ms: 100,
                election_delay_ms: 200,
                keep_log: true,
                seed: server.incarnation,
            },
            max_record: 1000,
            ..default_settings(server_id(index).0)
        };
        let membership = InitialMembership {
            proposed: None,
            role: self.config.members[&server_id(index)].role,
            config: Arc::clone(&self.config),
            epochs: PersistedEpochs {
                accepted: server.disk.accepted,
                current: server.disk.current,
            },
            timing: ElectionTiming {
                min_notification_interval_ms: 100,
                max_notification_interval_ms: 1600,
                finalize_wait_ms: 60,
            },
        };
        let mut peer = Peer::new_member(settings, membership, history);
        // No disk is lost here, so the record of joined voters starts complete. Its updates would
        // multiply the states, and the recovery model covers them.
        peer.set_startup_state(ox_zab::StartupState {
            metadata: ox_proto::DataDirMetadata {
                joined_voters: (1..=3).map(ServerId).collect(),
                ..server.disk.metadata
            },
            is_initialized: true,
            ..Default::default()
        });
        peer.start(MonotonicMs(self.now));
        peer
    }

    /// Crashes a server. Its first `completed_ops` pending disk operations complete before the crash.
    pub(super) fn crash_server(&mut self, index: ServerIndex, completed_ops: usize) {
        if self.servers[index].peer.take().is_none() {
            return;
        }
        for _ in 0..completed_ops {
            self.perform_disk_operation(index);
        }
        let server = &mut *self.servers[index];
        server.disk.queue.clear();
        server.is_disk_busy = false;
        server.pending.clear();
        server.serves = None;
        server.timer.0 = i64::MAX;

        server.incarnation += 1;
        let incarnation = server.incarnation;
        self.checks.on_stopped_serving(index);

        let links: Vec<_> = self.links.keys().copied().collect();
        for link in links {
            let ends = &self.links[&link].ends;
            if ends.iter().any(|end| end.index == index && !end.is_closed) {
                let side = self.links[&link].endpoint_index(index);
                self.abort_connection(link, side);
            }
        }
        for other in 0..self.servers.len() {
            if other != index {
                self.schedule_now(ScheduledEvent::PeerDown {
                    index: other,
                    server: index,
                    incarnation,
                });
            }
        }
    }

    pub(super) fn handle_input(&mut self, index: ServerIndex, input: PeerInput) {
        let Some(peer) = &self.servers[index].peer else {
            return;
        };
        let check = match input {
            PeerInput::Flushed(zxid) => {
                self.checks.on_flushed(index, zxid);
                Ok(())
            }
            PeerInput::Done(DiskCompletion::EpochAccepted(epoch))
                if peer.state() == PeerState::Leading =>
            {
                self.checks.on_leader_epoch(index, epoch)
            }
            _ => Ok(()),
        };
        self.assert_no_violation(check);
        self.call_peer(index, PeerCall::Input(input));
    }

    fn call_peer(&mut self, index: ServerIndex, call: PeerCall) {
        if let Some(peer) = &self.servers[index].peer {
            self.apply_transition(index, self.cache.call(peer, self.now, call));
        }
    }

    /// Replaces a server's peer, performs its outputs and arms its timer.
    fn apply_transition(&mut self, index: ServerIndex, transition: Transition) {
        self.servers[index].peer = Some(transition.peer);
        let mut replies = Vec::new();
        for output in transition.outputs.iter().cloned() {
            match output {
                PeerOutput::Core(action) => self.handle_core_action(index, action, &mut replies),
                PeerOutput::Disk(request) => self.handle_disk_request(index, *request),
                PeerOutput::Network(action) => self.handle_network_action(index, action),
            }
        }
        for reply in replies {
            self.call_peer(index, PeerCall::SendToLeader(reply));
        }
        let server = &mut *self.servers[index];
        let Some(peer) = &server.peer else {
            return;
        };
        let state = peer.state();
        // Avoid copying the shared vote record unless the leadership has changed.
        let check = if self.votes.is_leading(index) == (state == PeerState::Leading) {
            Ok(())
        } else {
            self.votes
                .check_peer_state(index, server_id(index), state, VOTER_COUNT)
        };
        let at = peer.poll_timeout().map_or(i64::MAX, |due| due.0);
        if at != server.timer.0 {
            server.timer = (at, server.timer.1 + 1);
            if at != i64::MAX {
                let (incarnation, generation) = (server.incarnation, server.timer.1);
                let delay = (at - self.now).max(0);
                self.schedule_after(
                    delay,
                    ScheduledEvent::Timer {
                        index,
                        incarnation,
                        generation,
                    },
                );
            }
        }
        self.assert_no_violation(check);
    }

    /// Performs `output`, and adds the packets that it sends to the leader to `replies`.
    fn handle_core_action(
        &mut self,
        index: ServerIndex,
        output: CoreAction,
        replies: &mut Vec<QuorumPacket>,
    ) {
        match output {
            CoreAction::SendSnapshot { link } => {
                if let Some(it) = self.links.get(&link) {
                    let side = it.endpoint_index(index);
                    self.push(link, 1 - side, InFlightMessage::SnapshotRequest);
                }
            }
            CoreAction::Append { record, payload } => {
                let zxid = record.header.zxid;
                let payload = payload.expect("voters always have a log");
                let entry = LogEntry { zxid, payload };
                self.servers[index].pending.push_back(entry.clone());
                self.enqueue_disk_op(index, DiskOp::Append(entry));
            }
            CoreAction::Forget { after } => {
                self.servers[index]
                    .pending
                    .retain(|entry| entry.zxid <= after);
            }
            CoreAction::Commit(zxid) => self.commit_transaction(index, zxid),
            CoreAction::Apply { record } => {
                let mut payload = Vec::new();
                record.encode(&mut payload);
                let entry = LogEntry {
                    zxid: record.header.zxid,
                    payload: payload.into(),
                };
                let database = &mut *self.servers[index].database;
                let added = database.apply_entry(&entry);
                database.zxid = database.zxid.max(entry.zxid);
                self.assert_no_violation(added);
            }
            CoreAction::Serve { role, epoch, .. } => {
                let server = &mut *self.servers[index];
                server.serves = Some((role, epoch));
                server.last_packet_at = [self.now; VOTER_COUNT];
                let check = match role {
                    ServingRole::Leading => {
                        let database = &mut *server.database;
                        database.zxid = database.zxid.max(Zxid::new(epoch, 0));
                        self.checks.on_established(index, epoch, database)
                    }
                    ServingRole::Following | ServingRole::Observing => {
                        self.checks.on_serving(index, &server.database)
                    }
                };
                self.assert_no_violation(check);
            }
            CoreAction::StopServing { .. } => {
                self.servers[index].serves = None;
                self.checks.on_stopped_serving(index);
            }

            CoreAction::Pinged { zxid } => {
                replies.push(QuorumPacket::with_data(
                    PacketType::Ping,
                    zxid,
                    Bytes::new(),
                ));
            }
            CoreAction::DiscardDatabase
            | CoreAction::Report(_)
            | CoreAction::Request { .. }
            | CoreAction::Revalidate { .. }
            | CoreAction::Touched { .. }
            | CoreAction::SessionExpired(_)
            | CoreAction::Confirmed
            | CoreAction::Relayed(_)
            | CoreAction::ReportsCollected(_)
            | CoreAction::SessionMoved(_)
            | CoreAction::Synced
            | CoreAction::RevalidationSent(_)
            | CoreAction::Revalidated { .. } => {}
        }
    }

    fn handle_disk_request(&mut self, index: ServerIndex, request: DiskRequest) {
        match request {
            DiskRequest::Install(_) => {
                let state = Snapshot::clone(&self.servers[index].database);
                self.enqueue_disk_op(index, DiskOp::Install(state));
            }
            request => {
                if let DiskRequest::AcceptEpoch(epoch) = request {
                    self.check_epoch_is_new(index, epoch);
                }
                self.enqueue_disk_op(index, DiskOp::Request(request));
            }
        }
    }

    fn handle_network_action(&mut self, index: ServerIndex, output: NetworkAction) {
        match output {
            NetworkAction::Notify { to, notification } => {
                self.votes.on_sent(index, &notification);
                let (from, to) = (index, server_index(to));
                self.schedule_now(ScheduledEvent::Vote {
                    from,
                    to,
                    notification: Rc::new(*notification),
                });
            }
            NetworkAction::DialPeers
            | NetworkAction::Relay { .. }
            | NetworkAction::Overtaking { .. }
            | NetworkAction::Members { .. } => {}
            NetworkAction::Dial { server } => self.schedule_now(ScheduledEvent::Dial {
                index,
                incarnation: self.servers[index].incarnation,
                target: server_index(server),
            }),
            NetworkAction::Send { link, packet } => self.send(index, link, packet),
            NetworkAction::DialMaster { .. } | NetworkAction::SendLog { .. } => {
                unreachable!("the model has no observers and no usable on-disk log")
            }
            NetworkAction::ReadTimeout { link, after_ms } => {
                let now = self.now;
                let Some(it) = self.links.get_mut(&link) else {
                    return;
                };
                let side = it.endpoint_index(index);
                let end = &mut it.ends[side];
                end.read_timeout = Some(after_ms);
                end.last_read_at = now;
                // Always schedule a new event, because an earlier one may have a later deadline.
                self.schedule_after(after_ms, ScheduledEvent::ReadTimeout { link, side });
            }
            NetworkAction::Close { link } => {
                if let Some(it) = self.links.get_mut(&link) {
                    let side = it.endpoint_index(index);
                    it.ends[side].is_closed = true;
                    self.push(link, 1 - side, InFlightMessage::End);
                }
            }
            NetworkAction::Search { link, zxid, to } => {
                assert!(zxid < to, "entries in memory need no search");
                let incarnation = self.servers[index].incarnation;
                self.schedule_now(ScheduledEvent::LogSearched {
                    index,
                    incarnation,
                    link,
                });
            }
        }
    }

    pub(super) fn commit_transaction(&mut self, index: ServerIndex, zxid: Zxid) {
        let server = &mut *self.servers[index];
        let entry = server.pending.pop_front();
        let Some(entry) = entry.filter(|entry| entry.zxid == zxid) else {
            self.panic_with_violation(&format!("I5: {index} commits {zxid} out of order"));
        };
        let added = server.database.apply_entry(&entry);
        server.database.zxid = server.database.zxid.max(zxid);
        self.assert_no_violation(added);
        if let Some((ServingRole::Leading, _)) = self.servers[index].serves {
            let disks = self.servers.iter().map(|server| &*server.disk);
            self.assert_no_violation(self.checks.on_committed(index, zxid, disks));
        }
        let check = self.checks.on_applied(index, &self.servers[index].database);
        self.assert_no_violation(check);
    }

    pub(super) fn propose_transaction(&mut self, index: ServerIndex) {
        let server = &self.servers[index];
        let (Some((ServingRole::Leading, _)), Some(peer)) = (server.serves, &server.peer) else {
            return;
        };
        let Some(zxid) = peer.next_zxid() else {
            return;
        };
        self.proposals += 1;
        let client = i64::try_from(self.proposals).unwrap();
        let (_, payload) = build_noop_record(zxid, client, 0);
        let check = self.checks.on_proposed(index, zxid, payload.clone());
        self.assert_no_violation(check);
        let entry = LogEntry {
            zxid,
            payload: payload.clone(),
        };
        self.servers[index].pending.push_back(entry.clone());
        self.enqueue_disk_op(index, DiskOp::Append(entry));
        self.call_peer(index, PeerCall::Propose(zxid, payload));
    }
}
