//! A server's election connections. Mirrors `ElectionTransport` of ox-zab-net, with the same peer table.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use bytes::Bytes;
use ox_proto::{InitialMessage, InitialMessageParseResult, Notification, ServerId};
use ox_zab::{PeerInput, RelayMessage};
use ox_zab_net::MemberConfigs;
use ox_zab_net::parts::{AcceptDecision, CandidateAddresses, ConnectionHandle, PeerTable};

use crate::env::SimEnv;
use crate::net::{ConnId, ConnectionInitiator, DialResult, PortKind};
use crate::queue::{NodeIndex, ProcessId};

/// The timeout for opening an election connection (`cnxTimeout`), in microseconds.
const CONNECT_TIMEOUT_US: i64 = 5_000_000;

enum ElectionConnectionState {
    /// The connection's initial message has not been fully received yet.
    Arriving(Vec<u8>),
    Established(Box<EstablishedConnection>),
}

struct EstablishedConnection {
    registered: ConnectionHandle,
    /// This server's side of the connection: 0 if it initiated the connection, 1 if it accepted it.
    side: usize,
    arrived: Vec<u8>,
}

pub(crate) struct ElectionConnections {
    id: ProcessId,
    own: ServerId,
    peers: PeerTable,
    conns: BTreeMap<ConnId, ElectionConnectionState>,
    begun: Instant,
}

impl ElectionConnections {
    pub(crate) fn new(id: ProcessId, members: MemberConfigs) -> Self {
        let own = server_id_for_node(id.node_index);
        Self {
            id,
            own,
            peers: PeerTable::new(own, members),
            conns: BTreeMap::new(),
            begun: Instant::now(),
        }
    }

    pub(crate) fn owns_connection(&self, conn: ConnId) -> bool {
        self.conns.contains_key(&conn)
    }

    pub(crate) fn set_members(&mut self, members: MemberConfigs) {
        self.peers.set_members(members);
    }

    pub(crate) fn has_empty_send_queue(&self) -> bool {
        self.peers.has_empty_send_queue()
    }

    /// Sends a vote. A vote addressed to this server is delivered immediately.
    pub(crate) fn send(
        &mut self,
        env: &mut SimEnv,
        recipient: ServerId,
        notification: &Notification,
        inputs: &mut Vec<PeerInput>,
    ) {
        if recipient == self.own {
            inputs.push(PeerInput::Notification {
                from: recipient,
                notification: Box::new(notification.clone()),
            });
            return;
        }
        env.trace.record_line(env.now, || {
            let (node_index, recipient) = (self.id.node_index, node_index_for_server(recipient));
            let Notification {
                state,
                leader,
                zxid,
                election_epoch,
                peer_epoch,
                ..
            } = notification;
            let leader = leader.0.wrapping_sub(1);
            let round = format!("round {election_epoch}, epoch {peer_epoch}");
            format!(
                "server {node_index} {state:?} sends vote to {recipient} for {leader} at {zxid}, {round}"
            )
        });
        self.send_encoded(env, recipient, notification.to_bytes().into());
    }

    /// Sends an encoded election message to another server.
    pub(crate) fn send_encoded(&mut self, env: &mut SimEnv, recipient: ServerId, message: Bytes) {
        let candidates = self.peers.queue_message(recipient, message);
        self.start_connecting(env, recipient, candidates);
        let conn = self.conns.iter().find_map(|(&conn, it)| match it {
            ElectionConnectionState::Established(kept) if kept.registered.server == recipient => {
                Some(conn)
            }
            ElectionConnectionState::Established(_) | ElectionConnectionState::Arriving(_) => None,
        });
        if let Some(conn) = conn {
            self.send_queued_votes(env, conn);
        }
    }

    pub(crate) fn connect_all(&mut self, env: &mut SimEnv) {
        for (server, candidates) in self.peers.connect_all() {
            self.start_connecting(env, server, Some(candidates));
        }
    }

    fn start_connecting(
        &mut self,
        env: &mut SimEnv,
        server: ServerId,
        candidates: Option<CandidateAddresses>,
    ) {
        if candidates.is_some() {
            let dialer = ConnectionInitiator::Election(self.id, server);
            let deadline = env.now + CONNECT_TIMEOUT_US;
            env.start_connection_attempt(
                dialer,
                self.id.node_index,
                node_index_for_server(server),
                PortKind::Election,
                deadline,
            );
        }
    }

    /// Handles the result of a connection attempt.
    pub(crate) fn on_dial_result(
        &mut self,
        env: &mut SimEnv,
        server: ServerId,
        result: DialResult,
        inputs: &mut Vec<PeerInput>,
    ) {
        match result {
            DialResult::Connected(conn) => {
                let message = InitialMessage {
                    server: self.own,
                    addresses: self.peers.own_addresses(),
                };
                env.send(conn, 0, message.to_bytes(false));
                if server < self.own {
                    let registered = self.peers.register_connection(server, true);
                    self.register_connection(env, conn, 0, registered);
                    return;
                }
                env.close(conn, 0);
                self.peers
                    .on_dial_back_requested(server, self.current_instant(env));
            }
            DialResult::Refused => {
                if self.peers.is_disconnected_member(server) {
                    inputs.push(PeerInput::PeerDisconnected { server });
                }
            }
            DialResult::TimedOut => {}
        }
        let next = self.peers.on_dial_failed(server);
        self.start_connecting(env, server, next);
    }

    pub(crate) fn on_accept(&mut self, conn: ConnId) {
        self.conns
            .insert(conn, ElectionConnectionState::Arriving(Vec::new()));
    }

    fn register_connection(
        &mut self,
        env: &mut SimEnv,
        conn: ConnId,
        side: usize,
        handle: ConnectionHandle,
    ) {
        if let Some(again) = &handle.resend {
            env.send(conn, side, with_length_prefix(again));
        }
        let kept = EstablishedConnection {
            registered: handle,
            side,
            arrived: Vec::new(),
        };
        self.conns
            .insert(conn, ElectionConnectionState::Established(Box::new(kept)));
        self.close_superseded_connections(env);
        self.send_queued_votes(env, conn);
    }

    fn send_queued_votes(&mut self, env: &mut SimEnv, conn: ConnId) {
        let Some(ElectionConnectionState::Established(kept)) = self.conns.get(&conn) else {
            return;
        };
        let (server, number) = (kept.registered.server, kept.registered.number);
        while let Some(message) = self.peers.take_next_message(server, number) {
            env.send(conn, kept.side, with_length_prefix(&message));
        }
    }

    /// Closes election connections that have been replaced by newer ones.
    fn close_superseded_connections(&mut self, env: &mut SimEnv) {
        let is_replaced = |it: &ElectionConnectionState| match it {
            ElectionConnectionState::Established(kept) => kept.registered.replaced.is_cancelled(),
            ElectionConnectionState::Arriving(_) => false,
        };
        let replaced: Vec<ConnId> = self
            .conns
            .iter()
            .filter(|(_, it)| is_replaced(it))
            .map(|(&conn, _)| conn)
            .collect();
        for conn in replaced {
            if let Some(ElectionConnectionState::Established(kept)) = self.conns.remove(&conn) {
                env.close(conn, kept.side);
                let time = self.current_instant(env);
                self.peers
                    .on_closed(kept.registered.server, kept.registered.number, time);
            }
        }
    }

    /// Handles bytes received on an election connection.
    pub(crate) fn on_receive(
        &mut self,
        env: &mut SimEnv,
        conn: ConnId,
        bytes: &[u8],
        inputs: &mut Vec<PeerInput>,
    ) {
        match self.conns.get_mut(&conn) {
            None => {}
            Some(ElectionConnectionState::Arriving(buffer)) => {
                buffer.extend_from_slice(bytes);
                self.on_handshake_bytes(env, conn, inputs);
            }
            Some(ElectionConnectionState::Established(kept)) => {
                kept.arrived.extend_from_slice(bytes);
                self.decode_votes(env, conn, inputs);
            }
        }
    }

    fn on_handshake_bytes(&mut self, env: &mut SimEnv, conn: ConnId, inputs: &mut Vec<PeerInput>) {
        let Some(ElectionConnectionState::Arriving(buffer)) = self.conns.get(&conn) else {
            return;
        };
        let mut length = 0;
        let message = loop {
            match InitialMessage::parse(&buffer[..length]) {
                Ok(InitialMessageParseResult::Complete(message)) => break message,
                Ok(InitialMessageParseResult::Incomplete(more))
                    if length + more <= buffer.len() =>
                {
                    length += more
                }
                Ok(InitialMessageParseResult::Incomplete(_)) => return,
                Err(_) => {
                    self.conns.remove(&conn);
                    return env.close(conn, 1);
                }
            }
        };
        let rest = buffer[length..].to_vec();
        self.conns.remove(&conn);
        match self.peers.on_accepted(message) {
            AcceptDecision::Keep(server) => {
                let registered = self.peers.register_connection(server, false);
                self.register_connection(env, conn, 1, registered);
                self.on_receive(env, conn, &rest, inputs);
            }
            AcceptDecision::DialBack(server, candidates) => {
                env.close(conn, 1);
                self.close_superseded_connections(env);
                self.start_connecting(env, server, candidates);
            }
            AcceptDecision::Own | AcceptDecision::TooManyNonMembers(_) => env.close(conn, 1),
        }
    }

    fn decode_votes(&mut self, env: &mut SimEnv, conn: ConnId, inputs: &mut Vec<PeerInput>) {
        let Some(ElectionConnectionState::Established(kept)) = self.conns.get_mut(&conn) else {
            return;
        };
        let from = kept.registered.server;
        loop {
            let Some(prefix) = kept.arrived.first_chunk::<4>() else {
                return;
            };
            let length = usize::try_from(i32::from_be_bytes(*prefix)).unwrap_or(0);
            if !(1..=Notification::MAX_LENGTH).contains(&length) {
                return self.on_connection_closed(env, conn, false, inputs);
            }
            if kept.arrived.len() < 4 + length {
                return;
            }
            let message: Vec<u8> = kept.arrived.drain(..4 + length).skip(4).collect();
            if let Some(notification) = Notification::parse(&message) {
                inputs.push(PeerInput::Notification {
                    from,
                    notification: Box::new(notification),
                });
            }
            if let Some(message) = RelayMessage::parse(&message).map(Box::new) {
                env.trace.record_line(env.now, || {
                    let (to, from) = (self.id.node_index, node_index_for_server(from));
                    format!("server {to} receives a relay message from {from}")
                });
                inputs.push(PeerInput::Relay { from, message });
            }
        }
    }

    /// Cleans up after an election connection was closed or sent invalid data.
    pub(crate) fn on_connection_closed(
        &mut self,
        env: &mut SimEnv,
        conn: ConnId,
        closed_by_peer: bool,
        inputs: &mut Vec<PeerInput>,
    ) {
        let side = match self.conns.remove(&conn) {
            Some(ElectionConnectionState::Established(kept)) => {
                let server = kept.registered.server;
                let time = self.current_instant(env);
                let should_delete = self.peers.on_closed(server, kept.registered.number, time);
                if closed_by_peer && should_delete {
                    inputs.push(PeerInput::PeerDisconnected { server });
                }
                kept.side
            }
            Some(ElectionConnectionState::Arriving(_)) => 1,
            None => return,
        };
        env.close(conn, side);
    }

    fn current_instant(&self, env: &SimEnv) -> Instant {
        self.begun + Duration::from_micros(u64::try_from(env.now).unwrap_or(0))
    }
}

pub(crate) fn server_id_for_node(node_index: NodeIndex) -> ServerId {
    ServerId(i64::try_from(node_index).expect("the server index fits in i64") + 1)
}

pub(crate) fn node_index_for_server(server: ServerId) -> NodeIndex {
    usize::try_from(server.0 - 1).expect("server IDs start at 1")
}

fn with_length_prefix(message: &[u8]) -> Vec<u8> {
    let length = i32::try_from(message.len()).expect("a vote's length fits in i32");
    [&length.to_be_bytes()[..], message].concat()
}
