//! Connection setup, packet delivery and connection failures.

use super::*;

impl ModelState {
    /// Closes a crashed server's end of a connection, and drops the messages in flight from that
    /// server.
    pub(super) fn abort_connection(&mut self, link: LinkId, side: usize) {
        if let Some(it) = self.links.get_mut(&link) {
            it.ends[side].is_closed = true;
            it.ends[1 - side].channel.items.clear();
            self.push(link, 1 - side, InFlightMessage::End);
        }
    }

    /// Resets a connection, and drops the messages in flight in both directions.
    pub(super) fn reset_connection(&mut self, link: LinkId) {
        for side in [0, 1] {
            if let Some(it) = self.links.get_mut(&link) {
                it.ends[side].channel.items.clear();
                self.push(link, side, InFlightMessage::End);
            }
        }
    }

    pub(super) fn send(&mut self, index: ServerIndex, link: LinkId, packet: QuorumPacket) {
        let Some(it) = self.links.get_mut(&link) else {
            return;
        };
        let side = it.endpoint_index(index);
        let SimulatedServer { disk, database, .. } = &*self.servers[index];
        let check = match side {
            0 => self
                .checks
                .on_learner_packet(index, disk, it.epoch, &packet),
            _ => {
                if packet.r#type == PacketType::LeaderInfo {
                    it.epoch = Some(packet.zxid.epoch());
                }
                let (epoch, end) = (it.epoch, &mut it.ends[0]);
                self.checks
                    .on_leader_packet(index, disk, database, epoch, end, &packet)
            }
        };
        // A learner's PING only shows that it is alive. It changes nothing if the leader hears from
        // that learner at this instant anyway, and would multiply the number of states.
        let is_echo = side == 0 && packet.r#type == PacketType::Ping && Zxid::ZERO <= packet.zxid;
        let is_heard = it.ends[1].last_read_at == self.now || !it.ends[1].channel.items.is_empty();
        self.assert_no_violation(check);
        if !(is_echo && is_heard) {
            self.push(link, 1 - side, InFlightMessage::Packet(packet));
        }
    }

    /// Queues a message for delivery to the connection endpoint with index `side`.
    pub(super) fn push(&mut self, link: LinkId, side: usize, item: InFlightMessage) {
        let Some(it) = self.links.get_mut(&link) else {
            return;
        };
        let channel = &mut it.ends[side].channel;
        channel.items.push_back(item);
        if !channel.is_scheduled {
            channel.is_scheduled = true;
            self.schedule_now(ScheduledEvent::Deliver { link, side });
        }
    }

    pub(super) fn deliver_next_message(&mut self, link: LinkId, side: usize) {
        let Some(it) = self.links.get_mut(&link) else {
            return;
        };
        let (from, to) = (it.ends[1 - side].index, it.ends[side].index);
        let is_sender_closed = it.ends[1 - side].is_closed;
        let end = &mut it.ends[side];
        let Some(item) = end.channel.items.pop_front() else {
            end.channel.is_scheduled = false;
            if it.is_closed() {
                self.links.remove(&link);
            }
            return;
        };
        if !end.is_closed {
            end.last_read_at = self.now;
            match item {
                InFlightMessage::Packet(packet) => {
                    if packet.r#type == PacketType::Snap {
                        end.snap = packet.zxid;
                    }
                    if side == 1 {
                        self.servers[to].last_packet_at[from] = self.now;
                    }
                    let peer = self.servers[to].peer.as_ref();
                    let leads = peer.is_some_and(|peer| peer.state() == PeerState::Leading);
                    if leads && packet.r#type == PacketType::FollowerInfo {
                        it.accepted = Some(packet.zxid.epoch());
                    }
                    self.handle_input(to, PeerInput::Received { link, packet });
                }
                // A former leader's database may have changed, so its snapshot is not sent.
                InFlightMessage::SnapshotRequest if is_sender_closed => {
                    end.channel.items.clear();
                    end.channel.items.push_back(InFlightMessage::End);
                }
                InFlightMessage::SnapshotRequest => {
                    let snapshot = Snapshot::clone(&self.servers[from].database);
                    end.channel
                        .items
                        .push_front(InFlightMessage::Snapshot(snapshot));
                }
                InFlightMessage::Snapshot(mut snapshot) => {
                    snapshot.zxid = end.snap;
                    let server = &mut self.servers[to];
                    server.database = HashCachingCow::new(snapshot);
                    server.pending.clear();
                    let shared = Some(Zxid::ZERO);
                    self.handle_input(to, PeerInput::SnapshotReceived { link, shared });
                }
                InFlightMessage::End => {
                    end.is_closed = true;
                    self.handle_input(to, PeerInput::Closed { link });
                }
            }
        }
        self.schedule_now(ScheduledEvent::Deliver { link, side });
    }

    /// Closes an endpoint whose read timeout has expired, or rearms the timeout.
    pub(super) fn on_read_timeout(&mut self, link: LinkId, side: usize) {
        let Some(it) = self.links.get_mut(&link) else {
            return;
        };
        let end = &mut it.ends[side];
        let Some(timeout) = end.read_timeout.filter(|_| !end.is_closed) else {
            return;
        };
        let due = end.last_read_at + timeout;
        if self.now < due {
            return self.schedule_after(due - self.now, ScheduledEvent::ReadTimeout { link, side });
        }
        let index = end.index;
        end.is_closed = true;
        self.push(link, 1 - side, InFlightMessage::End);
        self.handle_input(index, PeerInput::TimedOut { link });
        self.handle_input(index, PeerInput::Closed { link });
    }

    pub(super) fn dial(&mut self, index: ServerIndex, target: ServerIndex) {
        let is_up = self.servers[target].peer.is_some();
        let link = is_up.then(|| self.connect(index, target));
        let server = server_id(target);
        self.handle_input(index, PeerInput::Dialed { server, link });
    }

    fn connect(&mut self, dialer: ServerIndex, target: ServerIndex) -> LinkId {
        // The ID must not depend on the order of events, or equal states would hash differently.
        self.dials[dialer][target] += 1;
        let ends = u64::try_from(10 * dialer + target).unwrap();
        let link = LinkId(100 * self.dials[dialer][target] + ends);
        self.links.insert(
            link,
            HashCachingCow::new(SimulatedLink::new(dialer, target, self.now)),
        );
        self.handle_input(target, PeerInput::Accepted { link });
        link
    }
}
