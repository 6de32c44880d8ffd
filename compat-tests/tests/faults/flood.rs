//! Clients that write without waiting for responses, and fill a member's queues as soon as it stalls.
//!
//! Each write is sent by itself, so that it occupies one place in the request processor's channel.

use std::io::ErrorKind;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use compat_tests::ensemble::wait_for;
use compat_tests::wire::{Client, op, set_data_body};

pub(crate) const FLOOD_PATH: &str = "/flood";

const CLIENTS_PER_SERVER: usize = 24;
const MAX_WRITES_IN_FLIGHT: usize = 96;
const WRITE_INTERVAL: Duration = Duration::from_millis(15);

/// The writes in flight per client until its server is silent for [`STALL_THRESHOLD`]. With queues
/// that are always full, the recorded clients would time out even between faults.
const STEADY_WRITES_IN_FLIGHT: usize = 2;
const STALL_THRESHOLD: Duration = Duration::from_millis(500);

/// Long enough that no session expires while the members are compared.
pub(crate) const FLOOD_TIMEOUT_MS: i32 = 3_600_000;

/// The running clients. Dropping this waits for their last responses.
pub(crate) struct WriteFlood {
    shared: Arc<FloodState>,
    threads: Vec<JoinHandle<()>>,
}

#[derive(Default)]
struct FloodState {
    is_stopped: AtomicBool,
    connections: AtomicUsize,
    /// The number of times that a client has reached [`MAX_WRITES_IN_FLIGHT`] on a connection.
    saturated: AtomicUsize,
}

impl WriteFlood {
    /// Creates [`FLOOD_PATH`], and returns once all clients are connected.
    pub(crate) fn start(servers: &[SocketAddr]) -> Self {
        let mut client = Client::connect(servers[0]);
        client.create(FLOOD_PATH, b"", 0);
        client.close();
        let shared = Arc::<FloodState>::default();
        let spawn = |server| {
            let shared = Arc::clone(&shared);
            thread::spawn(move || shared.run_client(server))
        };
        let threads = servers
            .repeat(CLIENTS_PER_SERVER)
            .into_iter()
            .map(spawn)
            .collect();
        let flood = Self { shared, threads };
        wait_for("the flood to connect", || {
            (flood.threads.len() <= flood.shared.connections.load(Ordering::Relaxed)).then_some(())
        });
        flood
    }

    /// Returns the number of connections that have had the maximum number of writes in flight.
    pub(crate) fn saturated_connections(&self) -> usize {
        self.shared.saturated.load(Ordering::Relaxed)
    }

    pub(crate) fn wait_until_saturated(&self) {
        wait_for("the flood to saturate the server", || {
            (self.threads.len() <= self.saturated_connections()).then_some(())
        });
    }
}

impl Drop for WriteFlood {
    fn drop(&mut self) {
        self.shared.is_stopped.store(true, Ordering::Relaxed);
        for thread in self.threads.drain(..).filter(|_| !thread::panicking()) {
            thread.join().expect("the thread does not panic");
        }
    }
}

impl FloodState {
    fn run_client(&self, server: SocketAddr) {
        while !self.is_stopped.load(Ordering::Relaxed) {
            match Client::open_session(server, FLOOD_TIMEOUT_MS) {
                Ok(client) => self.write_until_disconnected(client),
                Err(_) => thread::sleep(10 * WRITE_INTERVAL),
            }
        }
    }

    fn write_until_disconnected(&self, mut client: Client) {
        self.connections.fetch_add(1, Ordering::Relaxed);
        let (write, mut in_flight, mut was_saturated) =
            (set_data_body(FLOOD_PATH, &[0], -1), 0, false);
        // A burst delays responses, and must not trigger the next burst.
        let (mut answered, mut is_recovering) = (Instant::now(), false);
        while !self.is_stopped.load(Ordering::Relaxed) {
            let window = if is_recovering || answered.elapsed() < STALL_THRESHOLD {
                STEADY_WRITES_IN_FLIGHT
            } else {
                MAX_WRITES_IN_FLIGHT
            };
            if in_flight < window {
                client.send(op::SET_DATA, &write);
                in_flight += 1;
            } else if in_flight == MAX_WRITES_IN_FLIGHT
                && !std::mem::replace(&mut was_saturated, true)
            {
                self.saturated.fetch_add(1, Ordering::Relaxed);
            }
            let sent = Instant::now();
            loop {
                match client
                    .receive_reply_with_timeout(WRITE_INTERVAL.saturating_sub(sent.elapsed()))
                {
                    Ok(_) => {
                        is_recovering = STEADY_WRITES_IN_FLIGHT < in_flight
                            || STALL_THRESHOLD <= answered.elapsed();
                        (in_flight, answered) = (in_flight - 1, Instant::now());
                    }
                    Err(error) if error.kind() == ErrorKind::TimedOut => break,
                    Err(_) => return,
                }
            }
        }
        while 0 < in_flight && client.receive_reply().is_ok() {
            in_flight -= 1;
        }
    }
}
