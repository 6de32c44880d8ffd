//! A TCP proxy between one learner and the quorum port of another member.
//!
//! Its threads run until the test program exits.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread;
use std::time::Duration;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Direction {
    ToLeader,
    ToLearner,
}

#[derive(Clone)]
pub(crate) struct Relay {
    pub(crate) port: u16,
    state: Arc<Mutex<RelayState>>,
}

#[derive(Default)]
struct RelayState {
    pipes: Vec<Pipe>,
    blocked: Vec<Direction>,
    uplink_bytes_per_second: Option<u32>,
    is_severed: bool,
    rejected_connections: usize,
}

/// One direction of a connection.
struct Pipe {
    direction: Direction,
    destination: TcpStream,
    buffer: Vec<u8>,
}

impl Relay {
    pub(crate) fn start(leader: SocketAddr) -> Self {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("bind a port");
        let relay = Self {
            port: listener.local_addr().expect("get the address").port(),
            state: Arc::default(),
        };
        let acceptor = relay.clone();
        thread::spawn(move || {
            for learner in listener.incoming().flatten() {
                acceptor.on_connection(&learner, leader);
            }
        });
        relay
    }

    /// Buffers the data that travels in one direction. A close still passes, and discards that data.
    pub(crate) fn block(&self, direction: Direction) {
        self.lock().blocked.push(direction);
    }

    /// Limits the bandwidth towards the leader.
    pub(crate) fn limit_uplink(&self, bytes_per_second: u32) {
        self.lock().uplink_bytes_per_second = Some(bytes_per_second);
    }

    /// Delivers the buffered data, and forwards both directions again.
    pub(crate) fn unblock(&self) {
        let mut state = self.lock();
        state.blocked.clear();
        state.flush();
    }

    /// Closes the learner's side of every connection without notifying the leader, and rejects new
    /// connections.
    pub(crate) fn sever(&self) {
        let mut state = self.lock();
        state.is_severed = true;
        for pipe in &state.pipes {
            if pipe.direction == Direction::ToLearner {
                // This fails if the connection is already closed.
                let _ = pipe.destination.shutdown(Shutdown::Both);
            }
        }
    }

    /// Closes both sides of every connection.
    pub(crate) fn disconnect(&self) {
        for pipe in &self.lock().pipes {
            // This fails if the connection is already closed.
            let _ = pipe.destination.shutdown(Shutdown::Both);
        }
    }

    pub(crate) fn rejected_connections(&self) -> usize {
        self.lock().rejected_connections
    }

    fn on_connection(&self, learner: &TcpStream, leader: SocketAddr) {
        let mut state = self.lock();
        if state.is_severed {
            state.rejected_connections += 1;
            return;
        }
        let Ok(leader) = &TcpStream::connect(leader) else {
            return;
        };
        for (source, destination, direction) in [
            (learner, leader, Direction::ToLeader),
            (leader, learner, Direction::ToLearner),
        ] {
            // If the connection is already closed, the next read shows it.
            let _ = destination.set_nodelay(true);
            let (relay, index) = (self.clone(), state.pipes.len());
            state.pipes.push(Pipe {
                direction,
                destination: destination.try_clone().expect("clone the socket"),
                buffer: Vec::new(),
            });
            let source = source.try_clone().expect("clone the socket");
            thread::spawn(move || relay.forward(source, index));
        }
    }

    fn forward(&self, mut source: TcpStream, pipe: usize) {
        let mut chunk = [0; 64 * 1024];
        while let Ok(count @ 1..) = source.read(&mut chunk) {
            let mut state = self.lock();
            state.pipes[pipe].buffer.extend(&chunk[..count]);
            state.flush();
            if state.pipes[pipe].direction == Direction::ToLeader
                && let Some(rate) = state.uplink_bytes_per_second
            {
                drop(state);
                thread::sleep(Duration::from_secs(count as u64) / rate);
            }
        }
        let state = self.lock();
        if !state.is_severed {
            // This fails if the connection is already closed.
            let _ = state.pipes[pipe].destination.shutdown(Shutdown::Both);
        }
    }

    fn lock(&self) -> MutexGuard<'_, RelayState> {
        self.state.lock().expect("lock the relay")
    }
}

impl RelayState {
    fn flush(&mut self) {
        for pipe in &mut self.pipes {
            if !self.blocked.contains(&pipe.direction) {
                // The opposite direction reports a closed connection.
                let _ = pipe.destination.write_all(&pipe.buffer);
                pipe.buffer.clear();
            }
        }
    }
}
