//! Learner links and election messages. A partition delays messages until it heals.

use std::collections::VecDeque;

use ox_proto::{Notification, PacketType, PeerState, QuorumPacket, ServerId, Zxid};
use ox_replica::CoreInput;
use ox_store::ReceivedSnapshotLoader;
use ox_zab::LinkId;

use super::server::SnapshotRecords;
use super::{NodeIndex, SimEvent, SmallEnsembleSim, server_id_for_node};

/// A message in transit.
pub(super) enum LinkMessage {
    Packet(QuorumPacket),
    State(Vec<u8>, SnapshotRecords),
    End,
}

pub(super) struct LinkEndpoint {
    node_index: NodeIndex,
    incarnation: u64,
    is_closed: bool,
    in_transit: VecDeque<LinkMessage>,
    /// Arrival time of the last message.
    last: i64,
    last_activity: i64,
    read_timeout: Option<i64>,
}

pub(super) struct QuorumLink {
    ends: [LinkEndpoint; 2],
    /// The zxid in the last SNAP packet sent on this connection.
    snap: Zxid,
}

impl SmallEnsembleSim {
    fn server_incarnation(&self, node_index: NodeIndex) -> u64 {
        self.servers[node_index].incarnation
    }

    pub(super) fn is_partitioned(&self, from: NodeIndex, to: NodeIndex) -> bool {
        self.cut.contains(&(from, to))
    }

    /// Connects one server to another.
    pub(super) fn connect_servers(
        &mut self,
        from: NodeIndex,
        server: ServerId,
        via_observer_master: bool,
    ) {
        let to = super::node_index(server);
        let delay = self.sample_latency() + 1;
        let incarnation = self.server_incarnation(from);
        let is_there = self
            .servers
            .get(to)
            .is_some_and(|server| server.process.is_some());
        if !is_there || self.is_partitioned(from, to) || self.is_partitioned(to, from) {
            let input = ox_zab::PeerInput::Dialed { server, link: None };
            self.schedule_peer_input(delay + 20, from, incarnation, input);
            return;
        }
        let number = self.next_link;
        self.next_link += 1;
        self.trace_line(|| format!("server {from} connects to server {to}: link {number}"));
        let end = |node_index: NodeIndex, incarnation: u64, now: i64| LinkEndpoint {
            node_index,
            incarnation,
            is_closed: false,
            in_transit: VecDeque::new(),
            last: now,
            last_activity: now,
            read_timeout: None,
        };
        let ends = [
            end(from, incarnation, self.now),
            end(to, self.server_incarnation(to), self.now),
        ];
        let snap = Zxid::ZERO;
        self.links.insert(number, QuorumLink { ends, snap });
        let link = LinkId(number);
        let accepted = match via_observer_master {
            true => ox_zab::PeerInput::AcceptedObserver { link },
            false => ox_zab::PeerInput::Accepted { link },
        };
        let other = self.server_incarnation(to);
        self.schedule_peer_input(0, to, other, accepted);
        let link = Some(link);
        self.schedule_peer_input(
            0,
            from,
            incarnation,
            ox_zab::PeerInput::Dialed { server, link },
        );
    }

    pub(super) fn schedule_peer_input(
        &mut self,
        delay: i64,
        node_index: NodeIndex,
        incarnation: u64,
        input: ox_zab::PeerInput,
    ) {
        self.schedule_event(
            delay,
            SimEvent::Input(node_index, incarnation, Box::new(CoreInput::Peer(input))),
        );
    }

    fn endpoint_index(&self, link: u64, node_index: NodeIndex) -> Option<usize> {
        let link = self.links.get(&link)?;
        let is_own = |end: &LinkEndpoint| {
            end.node_index == node_index && end.incarnation == self.servers[node_index].incarnation
        };
        link.ends.iter().position(is_own)
    }

    /// Sends a message on a quorum connection.
    pub(super) fn send(&mut self, node_index: NodeIndex, link: LinkId, item: LinkMessage) {
        let Some(side) = self.endpoint_index(link.0, node_index) else {
            return;
        };
        if let LinkMessage::Packet(packet) = &item {
            let check = self.check_acked_data_is_durable(node_index, packet);
            self.record_check_result(check);
        }
        self.enqueue_link_message(link.0, 1 - side, item);
    }

    fn enqueue_link_message(&mut self, link: u64, side: usize, item: LinkMessage) {
        let at = self.now + self.sample_latency();
        let Some(it) = self.links.get_mut(&link) else {
            return;
        };
        let end = &mut it.ends[side];
        end.in_transit.push_back(item);
        end.last = end.last.max(at);
        let delay = end.last - self.now;
        self.schedule_event(delay, SimEvent::Link(link, side));
    }

    pub(super) fn deliver_link_message(&mut self, link: u64, side: usize) {
        let Some(it) = self.links.get(&link) else {
            return;
        };
        let (from, to) = (it.ends[1 - side].node_index, it.ends[side].node_index);
        if self.is_partitioned(from, to) {
            return self.schedule_event(20, SimEvent::Link(link, side));
        }
        let now = self.now;
        let Some(it) = self.links.get_mut(&link) else {
            return;
        };
        let end = &mut it.ends[side];
        let Some(item) = end.in_transit.pop_front() else {
            return;
        };
        if end.is_closed {
            return;
        }
        end.last_activity = now;
        let (node_index, incarnation) = (end.node_index, end.incarnation);
        let name = LinkId(link);
        match item {
            LinkMessage::Packet(packet) => {
                self.trace.update_hash(packet.zxid.0.cast_unsigned());
                self.trace
                    .record_packet(now * 1000, node_index, name, &packet);
                if packet.r#type == PacketType::Snap {
                    it.snap = packet.zxid;
                }
                self.record_ping_sessions(node_index, &packet);
                let input = ox_zab::PeerInput::Received { link: name, packet };
                self.deliver_input(node_index, incarnation, CoreInput::Peer(input));
            }
            LinkMessage::State(bytes, records) => {
                let zxid = it.snap;
                let Some(process) = &self.servers[node_index].process else {
                    return;
                };
                let mut state = ReceivedSnapshotLoader::new(&process.settings);
                let fed = state.feed(&bytes);
                match fed.map(|(_, done)| done) {
                    Ok(true) => match state.into_state(zxid) {
                        Ok(state) => {
                            self.on_database_replaced(node_index, zxid, records);
                            let input = CoreInput::State { link: name, state };
                            self.deliver_input(node_index, incarnation, input);
                        }
                        Err(error) => self.record_check_result(Err(format!(
                            "failed to load a snapshot: {error}"
                        ))),
                    },
                    Ok(false) => {
                        self.record_check_result(Err("received an incomplete snapshot".to_owned()))
                    }
                    Err(error) => {
                        self.record_check_result(Err(format!("failed to load a snapshot: {error}")))
                    }
                }
            }
            LinkMessage::End => {
                end.is_closed = true;
                let input = ox_zab::PeerInput::Closed { link: name };
                self.deliver_input(node_index, incarnation, CoreInput::Peer(input));
            }
        }
    }

    /// Closes a server's end of a quorum connection.
    pub(super) fn close(&mut self, node_index: NodeIndex, link: LinkId) {
        let Some(side) = self.endpoint_index(link.0, node_index) else {
            return;
        };
        if let Some(it) = self.links.get_mut(&link.0) {
            it.ends[side].is_closed = true;
        }
        self.enqueue_link_message(link.0, 1 - side, LinkMessage::End);
    }

    pub(super) fn set_read_timeout(
        &mut self,
        node_index: NodeIndex,
        link: LinkId,
        timeout_ms: i64,
    ) {
        let Some(side) = self.endpoint_index(link.0, node_index) else {
            return;
        };
        let now = self.now;
        if let Some(it) = self.links.get_mut(&link.0) {
            it.ends[side].read_timeout = Some(timeout_ms);
            it.ends[side].last_activity = now;
        }
        self.schedule_event(timeout_ms, SimEvent::ReadTimeout(link.0, side));
    }

    pub(super) fn check_read_timeout(&mut self, link: u64, side: usize) {
        let now = self.now;
        let Some(it) = self.links.get_mut(&link) else {
            return;
        };
        let end = &mut it.ends[side];
        let Some(read_timeout) = end.read_timeout.filter(|_| !end.is_closed) else {
            return;
        };
        let due = end.last_activity + read_timeout;
        if now < due {
            return self.schedule_event(due - now, SimEvent::ReadTimeout(link, side));
        }
        self.reset_link(link);
    }

    /// Resets a quorum connection on both sides, dropping all messages in transit.
    pub(super) fn reset_link(&mut self, link: u64) {
        let Some(it) = self.links.remove(&link) else {
            return;
        };
        self.trace_line(|| format!("link {link} was reset"));
        for end in it.ends {
            if !end.is_closed {
                let delay = self.sample_latency();
                let closed = ox_zab::PeerInput::Closed { link: LinkId(link) };
                self.schedule_peer_input(delay, end.node_index, end.incarnation, closed);
            }
        }
    }

    pub(super) fn reset_links_of(&mut self, node_index: NodeIndex) {
        let of = |link: &QuorumLink| link.ends.iter().any(|end| end.node_index == node_index);
        let links: Vec<u64> = self
            .links
            .iter()
            .filter(|(_, l)| of(l))
            .map(|(n, _)| *n)
            .collect();
        for link in links {
            self.reset_link(link);
        }
    }

    pub(super) fn reset_random_link(&mut self) {
        let links: Vec<u64> = self.links.keys().copied().collect();
        if !links.is_empty() {
            let link = *self.random.choose(&links);
            self.reset_link(link);
        }
    }

    pub(super) fn send_vote(&mut self, from: NodeIndex, to: ServerId, notification: Notification) {
        self.rules.record_vote(from, &notification);
        let to = super::node_index(to);
        self.sequence += 1;
        let number = self.sequence;
        self.votes.insert((from, to), (number, notification));
        let delay = self.sample_latency();
        self.schedule_event(delay, SimEvent::Vote(from, to, number));
    }

    pub(super) fn deliver_vote(&mut self, from: NodeIndex, to: NodeIndex, sequence_number: u64) {
        let Some((latest, notification)) = self.votes.get(&(from, to)) else {
            return;
        };
        if *latest != sequence_number {
            return;
        }
        if self.is_partitioned(from, to) {
            return self.schedule_event(20, SimEvent::Vote(from, to, sequence_number));
        }
        let notification = notification.clone();
        self.trace_line(|| {
            let vote = (notification.leader.0, notification.zxid);
            let round = notification.election_epoch;
            let (state, epoch) = (notification.state, notification.peer_epoch);
            format!(
                "server {to} received a vote from {from}: {state:?} {vote:?} round {round} \
             epoch {epoch}"
            )
        });
        let input = ox_zab::PeerInput::Notification {
            from: server_id_for_node(from),
            notification: Box::new(notification),
        };
        let incarnation = self.server_incarnation(to);
        self.deliver_input(to, incarnation, CoreInput::Peer(input));
    }

    /// Resends the other servers' latest votes to a restarted server.
    pub(super) fn resend_votes(&mut self, to: NodeIndex) {
        let votes: Vec<_> = self.votes.iter().filter(|((_, t), _)| *t == to).collect();
        let votes: Vec<_> = votes.into_iter().map(|((f, _), (n, _))| (*f, *n)).collect();
        for (from, number) in votes {
            let delay = self.sample_latency();
            self.schedule_event(delay, SimEvent::Vote(from, to, number));
        }
    }

    /// Records the session activity that a learner reports to the leader in a ping packet.
    fn record_ping_sessions(&mut self, node_index: NodeIndex, packet: &QuorumPacket) {
        if self.peer_state(node_index) != Some(PeerState::Leading) {
            return;
        }
        let data = packet.data.clone().unwrap_or_default();
        let pairs = match packet.r#type {
            PacketType::Ping | PacketType::Revalidate => data.chunks_exact(12),
            _ => return,
        };
        let process = self.servers[node_index].process.as_ref();
        let tracked = process.and_then(|process| process.core.tracked_sessions().global);
        let open: Vec<_> = tracked
            .into_iter()
            .flat_map(|t| t.into_values().flatten())
            .collect();
        for pair in pairs {
            let session = pair.first_chunk().copied().map_or(0, i64::from_be_bytes);
            if open.iter().any(|one| one.0 == session) {
                self.record_session_activity(node_index, session, self.now);
            }
        }
    }
}
