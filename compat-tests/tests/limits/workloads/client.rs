//! One healthy client, with the timers of the Java client: it pings after a third of its session
//! timeout, and gives up if nothing arrives for two thirds.

use std::collections::VecDeque;
use std::io;
use std::time::{Duration, Instant};

use compat_tests::wire::{
    EVENT_XID, JuteReader, JuteWriter, PING_XID, Request, SESSION_EXPIRED, connect_request,
    encode_request, new_session_request, op, session_password,
};

use super::plan::Watch;
use super::requests::{Requests, writer_of};
use super::transport::Transport;

/// The event that Apache sends before it closes a connection.
const SESSION_EVENT: i32 = -1;
/// How long a server may take for a handshake, while all clients connect at once.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(60);

/// The times that all clients of a run share.
#[derive(Clone, Copy)]
pub(super) struct Timetable {
    pub(super) start: Instant,
    /// No request is issued after this time.
    pub(super) stop: Instant,
    /// No response or event counts after this time.
    pub(super) end: Instant,
}

/// What one client has observed.
#[derive(Default)]
pub(super) struct Record {
    pub(super) completed: usize,
    /// The latency of each request. An unanswered one counts until the end of the run.
    pub(super) latencies: Vec<Duration>,
    /// When each write was issued.
    pub(super) writes: Vec<Instant>,
    /// The writer and arrival time of each event of a recursive watch.
    pub(super) events: Vec<(usize, Instant)>,
    /// Why the client lost its connection or session.
    pub(super) loss: Option<String>,
}

pub(super) struct Client<'a> {
    transport: Transport,
    requests: Requests<'a>,
    session: i64,
    session_timeout: Duration,
    next_xid: i32,
    last_sent: Instant,
    /// When each unanswered request was issued.
    in_flight: VecDeque<Instant>,
    /// When each free position of the pipeline may be used again.
    free_slots: VecDeque<Instant>,
    record: Record,
}

impl<'a> Client<'a> {
    /// Opens a session or resumes the `previous` one, and adds the recursive watch.
    pub(super) fn connect(
        mut transport: Transport,
        requests: Requests<'a>,
        previous: Option<i64>,
    ) -> io::Result<Self> {
        let timeout_ms = requests.group().session_timeout_ms;
        let session_timeout = Duration::from_millis(timeout_ms);
        let requested = i32::try_from(timeout_ms).expect("the value is in range");
        let (handshake, time_limit) = match previous {
            Some(id) => (
                connect_request(id, &session_password(id), requested, 0),
                session_timeout * 2 / 3,
            ),
            None => (new_session_request(requested), HANDSHAKE_TIMEOUT),
        };
        transport.enqueue(&handshake)?;
        let deadline = Instant::now() + time_limit;
        let session = loop {
            transport.exchange(deadline)?;
            if let Some(packet) = transport.take_packet() {
                let mut response = JuteReader(packet);
                let _version = response.read_int();
                if response.read_int() != requested {
                    return Err(io::Error::other("the session was refused"));
                }
                break response.read_long();
            }
            if Instant::now() > deadline {
                return Err(io::ErrorKind::TimedOut.into());
            }
        };
        let mut client = Self {
            transport,
            requests,
            session,
            session_timeout,
            next_xid: 1,
            last_sent: Instant::now(),
            in_flight: VecDeque::new(),
            free_slots: VecDeque::new(),
            record: Record::default(),
        };
        if let Some(request) = client.requests.add_watch() {
            client.issue(&request)?;
        }
        client.finish_preparation()?;
        Ok(client)
    }

    /// Closes the connection, and returns the ID of the session, which stays open.
    pub(super) fn disconnect(self) -> i64 {
        self.session
    }

    /// Keeps the session alive until the run starts.
    pub(super) fn ping(&mut self) -> io::Result<()> {
        self.send(PING_XID, &(op::PING, JuteWriter::new()))?;
        self.exchange(Instant::now())
    }

    fn finish_preparation(&mut self) -> io::Result<()> {
        while !self.in_flight.is_empty() {
            self.exchange(Instant::now() + self.session_timeout)?;
        }
        self.free_slots.clear();
        self.record = Record::default();
        Ok(())
    }

    /// Issues the group's requests, beginning `offset` after the start. `burst` has the frames of the
    /// group's burst.
    pub(super) fn run(mut self, times: Timetable, offset: Duration, burst: &[u8]) -> Record {
        let group = self.requests.group();
        self.transport
            .set_behavior(group.reading, group.upload_bytes_per_second);
        if !group.operations.is_empty() {
            let slots = if group.burst { 1 } else { group.depth };
            self.free_slots.resize(slots, times.start + offset);
        }
        let result = self.run_until_end(times, burst);
        self.record.loss = result.err().map(|error| error.to_string());
        let unanswered = self.in_flight.iter().map(|&issued| times.end - issued);
        self.record.latencies.extend(unanswered);
        self.record
    }

    fn run_until_end(&mut self, times: Timetable, burst: &[u8]) -> io::Result<()> {
        loop {
            let now = Instant::now();
            if now >= times.end {
                return Ok(());
            }
            while now < times.stop && self.free_slots.pop_front_if(|due| *due <= now).is_some() {
                if self.requests.group().burst {
                    self.last_sent = now;
                    self.transport.enqueue(burst)?;
                    continue;
                }
                let (operation, request) = self.requests.take_next();
                if operation.is_write() {
                    self.record.writes.push(now);
                }
                self.issue(&request)?;
            }
            let due = self.free_slots.front().filter(|_| now < times.stop);
            self.exchange(due.map_or(times.end, |&due| due.min(times.end)))?;
        }
    }

    fn issue(&mut self, request: &Request) -> io::Result<()> {
        self.in_flight.push_back(Instant::now());
        self.next_xid += 1;
        self.send(self.next_xid, request)
    }

    fn send(&mut self, xid: i32, request: &Request) -> io::Result<()> {
        self.last_sent = Instant::now();
        let (opcode, body) = request;
        self.transport.enqueue(&encode_request(xid, *opcode, body))
    }

    /// Runs the timers, and handles what arrives until `deadline` at the latest.
    fn exchange(&mut self, deadline: Instant) -> io::Result<()> {
        let ping_interval = self.session_timeout / 3;
        if self.last_sent.elapsed() >= ping_interval {
            self.send(PING_XID, &(op::PING, JuteWriter::new()))?;
        }
        let read_timeout = ping_interval * 2;
        let timer =
            (self.last_sent + ping_interval).min(self.transport.last_received() + read_timeout);
        self.transport.exchange(deadline.min(timer))?;
        if self.transport.last_received().elapsed() >= read_timeout {
            return Err(io::Error::other("read timed out"));
        }
        self.handle_packets()
    }

    fn handle_packets(&mut self) -> io::Result<()> {
        let group = self.requests.group();
        let now = Instant::now();
        while let Some(packet) = self.transport.take_packet() {
            let mut packet = JuteReader(packet);
            let (xid, _zxid, error) = (packet.read_int(), packet.read_long(), packet.read_int());
            if error == SESSION_EXPIRED {
                return Err(io::Error::other("session expired"));
            }
            assert_eq!(error, 0, "request {xid} failed in {group:?}");
            match xid {
                PING_XID => {}
                EVENT_XID => {
                    let (kind, _state) = (packet.read_int(), packet.read_int());
                    if kind != SESSION_EVENT && matches!(group.watch, Some(Watch::Recursive(_))) {
                        let writer = writer_of(&packet.read_string()).expect("a client's znode");
                        self.record.events.push((writer, now));
                    }
                }
                _ if group.burst && self.in_flight.is_empty() => self.record.completed += 1,
                _ => {
                    let issued = self.in_flight.pop_front().expect("a request is in flight");
                    self.record.completed += 1;
                    self.record.latencies.push(now - issued);
                    let interval = Duration::from_millis(group.interval_ms);
                    self.free_slots.push_back(issued + interval);
                }
            }
        }
        Ok(())
    }
}
