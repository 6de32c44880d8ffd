//! A client that repeats one request, to measure how a member treats clients outside the fleet.

use std::io;
use std::net::SocketAddr;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use compat_tests::wire::{Client, Request};

use super::SESSION_TIMEOUT;

const REQUEST_INTERVAL: Duration = Duration::from_millis(10);

pub(super) struct Probe {
    /// Dropping this stops the thread.
    running: Sender<()>,
    thread: JoinHandle<Outcome>,
}

#[derive(Debug, Default)]
pub(super) struct Outcome {
    /// The longest time until a request succeeded, including any reconnection.
    pub(super) longest_stall: Duration,
    /// The error that ended each lost connection.
    pub(super) disconnects: Vec<io::Error>,
}

impl Probe {
    pub(super) fn start(address: SocketAddr, request: Request) -> Self {
        let client = Client::try_connect(address, SESSION_TIMEOUT).expect("connect a probe");
        let (running, stopped) = mpsc::channel();
        let thread = thread::spawn(move || repeat(client, address, &request, &stopped));
        Self { running, thread }
    }

    pub(super) fn stop(self) -> Outcome {
        drop(self.running);
        self.thread.join().expect("join the probe")
    }
}

fn repeat(
    client: Client,
    address: SocketAddr,
    request: &Request,
    stopped: &Receiver<()>,
) -> Outcome {
    let mut outcome = Outcome::default();
    let mut connected = Some(client);
    let mut first_attempt = None;
    while stopped.recv_timeout(REQUEST_INTERVAL) == Err(RecvTimeoutError::Timeout) {
        let started = *first_attempt.get_or_insert_with(Instant::now);
        let reconnect = || Client::try_connect(address, SESSION_TIMEOUT).ok();
        if let Some(mut client) = connected.take().or_else(reconnect) {
            match client.try_call(request.clone()) {
                Ok(_) => (connected, first_attempt) = (Some(client), None),
                Err(error) => outcome.disconnects.push(error),
            }
        }
        outcome.longest_stall = outcome.longest_stall.max(started.elapsed());
    }
    outcome
}
