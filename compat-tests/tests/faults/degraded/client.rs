//! A client with the Java client's timers, which records what it experiences.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use compat_tests::ensemble::wait_for;
use compat_tests::wire::{
    Client, JuteReader, ReceiveResult, connect_request, op, path_body, session_password,
};
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};

use super::outcome::ClientOutcome;
use super::schedule::Load;
use super::writes::AcknowledgedWrites;

/// The znode that the clients read and write.
pub(super) const PATH: &str = "/degraded";

const REQUEST_INTERVAL: Duration = Duration::from_millis(200);
const SATURATING_WINDOW: usize = 400;
const MAX_PING_INTERVAL: Duration = Duration::from_secs(10);

/// The state that the clients of one run share.
#[derive(Default)]
pub(super) struct Progress {
    /// The number of clients that have opened their first session.
    pub(super) started: AtomicUsize,
    pub(super) is_over: AtomicBool,
    pub(super) writes: AcknowledgedWrites,
}

/// Ends the clients' threads, also after a panic.
pub(super) struct EndOfRun<'a>(pub(super) &'a Progress);

impl Drop for EndOfRun<'_> {
    fn drop(&mut self) {
        self.0.is_over.store(true, Ordering::Relaxed);
    }
}

pub(super) struct ObservedClient<'a> {
    pub(super) members: &'a [SocketAddr],
    pub(super) first_member: SocketAddr,
    pub(super) timeout: Duration,
    pub(super) load: Load,
    pub(super) seed: u64,
    pub(super) progress: &'a Progress,
}

impl ObservedClient<'_> {
    /// Keeps a session until the run is over.
    pub(super) fn run(&self) -> ClientOutcome {
        let mut random = StdRng::seed_from_u64(self.seed);
        let mut outcome = ClientOutcome::default();
        let mut client = wait_for("a session", || {
            self.connect(self.first_member, 0, self.timeout)
        });
        self.progress.started.fetch_add(1, Ordering::Relaxed);
        let mut answered_at = Instant::now();
        // Spread the pings of different clients over their interval.
        let mut first_ping = self.ping_interval().mul_f64(random.random());
        // The Java client tries the members in turn, in an order that it shuffles once.
        let mut members = self.members.to_vec();
        members.shuffle(&mut random);
        let rotation = members.iter().cycle();
        let mut rotation = rotation.skip_while(|it| **it != self.first_member).skip(1);
        while let Some(in_flight) =
            self.serve_until_lost(&mut client, first_ping, &mut answered_at, &mut outcome)
        {
            outcome.failed += in_flight;
            // The Java client also fails its queued requests when a connection attempt fails.
            let mut queued = self.window() - in_flight;
            outcome.disconnects += 1;
            first_ping = self.ping_interval();
            let (mut session, xid) = (client.session, client.next_xid());
            drop(client);
            client = loop {
                std::thread::sleep(Duration::from_millis(random.random_range(0..1000)));
                if self.is_over() {
                    return self.finish(outcome, answered_at);
                }
                let member = *rotation.next().expect("there are members");
                match self.connect(member, session, self.timeout / 3) {
                    Some(client) if client.timeout_ms > 0 => break client,
                    Some(_) => (outcome.expired, session) = (outcome.expired + 1, 0),
                    None => outcome.failed += std::mem::take(&mut queued),
                }
            };
            client.continue_xids_from(xid);
        }
        self.finish(outcome, answered_at)
    }

    fn finish(&self, mut outcome: ClientOutcome, answered_at: Instant) -> ClientOutcome {
        self.record_stall(&mut outcome, answered_at.elapsed());
        outcome
    }

    fn record_stall(&self, outcome: &mut ClientOutcome, stall: Duration) {
        let longest = match self.load {
            Load::Idle => return,
            Load::Reads => &mut outcome.longest_read_stall,
            Load::Writes(_) | Load::Saturated => &mut outcome.longest_stall,
        };
        *longest = stall.max(*longest);
    }

    fn is_over(&self) -> bool {
        self.progress.is_over.load(Ordering::Relaxed)
    }

    /// Returns the number of requests that this client keeps in flight.
    fn window(&self) -> usize {
        match self.load {
            Load::Idle => 0,
            Load::Reads | Load::Writes(_) => 1,
            Load::Saturated => SATURATING_WINDOW,
        }
    }

    fn ping_interval(&self) -> Duration {
        (self.timeout / 3).min(MAX_PING_INTERVAL)
    }

    fn connect(&self, member: SocketAddr, session: i64, time_limit: Duration) -> Option<Client> {
        let timeout_ms = self
            .timeout
            .as_millis()
            .try_into()
            .expect("the timeout is short");
        let request = connect_request(session, &session_password(session), timeout_ms, 0);
        let mut client = Client::connect_with_request(member, &request, time_limit).ok()?;
        let stream = client.connection().stream();
        stream.set_write_timeout(Some(self.timeout * 2 / 3)).ok()?;
        Some(client)
    }

    /// Sends pings and requests. Returns the number of requests that were lost with the connection,
    /// or `None` if the run is over.
    fn serve_until_lost(
        &self,
        client: &mut Client,
        first_ping: Duration,
        answered_at: &mut Instant,
        outcome: &mut ClientOutcome,
    ) -> Option<usize> {
        let (bytes, interval) = match self.load {
            Load::Idle | Load::Reads => (0, REQUEST_INTERVAL),
            Load::Writes(bytes) => (bytes, REQUEST_INTERVAL),
            Load::Saturated => (100, Duration::ZERO),
        };
        let path = path_body(PATH);
        let (opcode, request) = match self.load {
            Load::Reads => (op::EXISTS, path.write_bool(false)),
            _ => (
                op::SET_DATA,
                path.write_buffer(Some(&vec![7; bytes])).write_int(-1),
            ),
        };
        let (mut heard_at, mut in_flight) = (Instant::now(), 0);
        let mut next_ping = heard_at + first_ping;
        while !self.is_over() {
            let now = Instant::now();
            while in_flight < self.window() && *answered_at + interval <= now {
                client.send(opcode, &request);
                (in_flight, next_ping) = (in_flight + 1, now + self.ping_interval());
            }
            if next_ping <= now {
                client.send_ping();
                next_ping = now + self.ping_interval();
            }
            let wait = (next_ping - now).clamp(Duration::from_millis(1), REQUEST_INTERVAL / 4);
            match client.connection().receive_frame(wait) {
                ReceiveResult::Frame(frame) => {
                    heard_at = Instant::now();
                    let mut header = JuteReader(&frame);
                    let (xid, _zxid, error) =
                        (header.read_int(), header.read_long(), header.read_int());
                    in_flight -= usize::from(xid >= 0);
                    if xid >= 0 && error != 0 {
                        outcome.failed += 1;
                    } else if xid >= 0 {
                        self.record_stall(outcome, answered_at.elapsed());
                        *answered_at = heard_at;
                        if opcode == op::SET_DATA {
                            self.progress.writes.record(header.read_stat().version);
                        }
                    }
                }
                received
                    if received == ReceiveResult::Closed
                        || self.timeout * 2 / 3 <= heard_at.elapsed() =>
                {
                    return Some(in_flight);
                }
                _ => {}
            }
        }
        None
    }
}
