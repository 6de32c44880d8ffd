//! Runs a script against one cluster and records everything that the servers send.
//!
//! Invariant: when a step ends, its effects have been applied on all servers and all its events
//! have arrived. To ensure this, each connection waits for the response to a ping sent after every
//! server has applied the last known transaction.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::Shutdown;
use std::ops::RangeInclusive;
use std::time::{Instant, SystemTime, UNIX_EPOCH};

use compat_tests::wire::{Connection, JuteWriter, ReceiveResult, encode_request, op};

use crate::outcome_counts::{HANDSHAKE_OPCODE, OpcodeCounts, RAW_FRAME_OPCODE, RequestOutcome};
use crate::reader::FrameKind;
use crate::script::{
    ConnectParams, ConnectionLabel, FieldValue, LengthChange, PasswordKind, RequestField, Script,
    ScriptRequest, ScriptStep, ServerAssignedIds, Zxid,
};
use crate::target::{TargetCluster, WAIT_TIMEOUT};

/// A record of everything that a cluster sent on a script's connections during one run.
#[derive(Clone, Debug)]
pub struct Transcript {
    /// The events observed on each connection (received frames, connection closes and read
    /// timeouts), in arrival order.
    pub seen: BTreeMap<ConnectionLabel, Vec<ReceivedItem>>,
    /// The zxids and session IDs that the servers assigned during the run.
    pub assigned: ServerAssignedIds,
    /// The zxids of transactions that ended a session. Such a transaction deletes the session's
    /// ephemeral znodes in an unspecified order.
    pub endings: BTreeSet<i64>,
    /// Successful requests that may have created znodes, with their responses, by zxid.
    pub creates: BTreeMap<i64, (ScriptRequest, Vec<u8>)>,
    /// The permissions of `auth` ACL entries that expand to more than one identity.
    pub shared_perms: BTreeSet<i32>,
    /// The start and end of the run, in Unix milliseconds.
    pub clock: RangeInclusive<i64>,
    /// The number of requests with each outcome, by opcode.
    pub counts: OpcodeCounts,
}

impl Default for Transcript {
    fn default() -> Self {
        let now = unix_time_ms();
        Self {
            seen: BTreeMap::new(),
            assigned: ServerAssignedIds::default(),
            endings: BTreeSet::new(),
            creates: BTreeMap::new(),
            shared_perms: BTreeSet::new(),
            clock: now..=now,
            counts: OpcodeCounts::default(),
        }
    }
}

/// Returns the current time in Unix milliseconds.
fn unix_time_ms() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    let ms = since.unwrap_or_default().as_millis();
    i64::try_from(ms).unwrap_or(i64::MAX)
}

/// An event that a client observed (a received frame, a connection close or a read timeout), with
/// the script step in which it occurred.
#[derive(Clone, Debug)]
pub struct ReceivedItem {
    pub step: usize,
    pub what: ReadOutcome,
}

/// The result of one read from a connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReadOutcome {
    /// A received frame, without its length prefix.
    Frame(FrameKind, Vec<u8>),
    /// The server has closed the connection.
    Closed,
    /// The read timed out while waiting for a frame.
    Timeout,
}

/// Runs a script against a cluster and returns the transcript.
///
/// # Errors
/// Fails if the cluster itself fails. Failures on the script's own connections are recorded in the
/// transcript instead.
pub fn run(script: &Script, target: &mut TargetCluster) -> io::Result<Transcript> {
    let base = target.fetch_barrier_zxid()?;
    let mut run = ScriptRun {
        target,
        open: BTreeMap::new(),
        highest: base,
        last_response_zxid: base,
        step: 0,
        transcript: Transcript::default(),
    };
    run.transcript.assigned.base = base;
    for (number, step) in script.steps.iter().enumerate() {
        // The server may delete znodes before the step that waits for it has begun. The two steps
        // count as one, so the events of the deletion appear in the same step on both clusters.
        if !matches!(step, ScriptStep::Collect(_)) {
            run.step = number;
        }
        run.run_step(step)?;
    }
    run.transcript.clock = *run.transcript.clock.start()..=unix_time_ms();
    Ok(run.transcript)
}

struct ScriptRun<'a> {
    target: &'a mut TargetCluster,
    open: BTreeMap<ConnectionLabel, OpenConnection>,
    /// The highest zxid in any received frame.
    highest: i64,
    /// The highest zxid in a response to one of the script's requests.
    last_response_zxid: i64,
    step: usize,
    transcript: Transcript,
}

struct OpenConnection {
    connection: Connection,
    server: usize,
    /// An upper bound on the number of identities that the connection has authenticated as,
    /// excluding its IP address.
    identities: usize,
}

impl ScriptRun<'_> {
    fn run_step(&mut self, step: &ScriptStep) -> io::Result<()> {
        match step {
            ScriptStep::Connect(connect) => {
                self.connect(connect)?;
                self.await_responses(connect.label, &connect.pipelined);
                self.wait_for_step_effects(self.resolve_server_index(connect.server))
            }
            ScriptStep::Batch { on, requests } => {
                let Some(open) = self.open.get_mut(on) else {
                    self.count_unsent_requests(requests);
                    return Ok(());
                };
                let server = open.server;
                for request in requests {
                    open.identities += usize::from(request.opcode() == Some(op::AUTH));
                    if 1 < open.identities
                        && let ScriptRequest::Op { body, .. } = request
                    {
                        collect_auth_entry_perms(body, &mut self.transcript.shared_perms);
                    }
                }
                let assigned = &self.transcript.assigned;
                let frames = requests
                    .iter()
                    .flat_map(|request| request.encode_frame(assigned));
                open.connection.send(&frames.collect::<Vec<u8>>());
                self.await_responses(*on, requests);
                self.wait_for_step_effects(server)
            }
            ScriptStep::Drop(label) => {
                self.close_connection(*label);
                Ok(())
            }
            ScriptStep::Expire { of, server } => {
                self.expire_session(*of, self.resolve_server_index(*server))
            }
            ScriptStep::Collect(count) => {
                self.wait_for_zxid(0, self.last_response_zxid + count)?;
                self.wait_for_step_effects(0)?;
                // A reaper pass that starts before a deletion is applied attempts it again.
                self.last_response_zxid = self.target.fetch_barrier_zxid()?;
                self.transcript
                    .assigned
                    .collections
                    .push(self.last_response_zxid);
                Ok(())
            }
        }
    }

    /// Maps a script's server index to a server in this cluster, so that scripts written for an
    /// ensemble also run on a standalone server.
    fn resolve_server_index(&self, script_index: usize) -> usize {
        script_index % self.target.members.len()
    }

    fn connect(&mut self, connect: &ConnectParams) -> io::Result<()> {
        let server = self.resolve_server_index(connect.server);
        let mut connection = Connection::open(self.target.members[server].address)?;
        let assigned = &self.transcript.assigned;
        let mut bytes = connect.encode_frame(assigned);
        let pipelined = connect.pipelined.iter();
        bytes.extend(pipelined.flat_map(|request| request.encode_frame(assigned)));
        connection.send(&bytes);
        let label = connect.label;
        let end;
        match connection.receive_frame(WAIT_TIMEOUT) {
            ReceiveResult::Frame(frame) => {
                // A timeout of 0 is a refusal.
                let refused = frame.get(4..8) == Some(&[0; 4]);
                end = RequestOutcome::Responded(if refused { REFUSED_HANDSHAKE_CODE } else { 0 });
                if let Some(id) = frame.get(8..16) {
                    let id = i64::from_be_bytes(id.try_into().expect("eight bytes"));
                    if id != 0 {
                        self.transcript.assigned.sessions.insert(label, id);
                    }
                }
                self.record_item(label, ReadOutcome::Frame(FrameKind::Connect, frame));
                let open = OpenConnection {
                    connection,
                    server,
                    identities: 0,
                };
                self.open.insert(label, open);
            }
            ReceiveResult::Closed => {
                end = RequestOutcome::Closed;
                self.record_item(label, ReadOutcome::Closed);
            }
            ReceiveResult::Timeout => {
                end = RequestOutcome::TimedOut;
                self.record_item(label, ReadOutcome::Timeout);
            }
        }
        self.transcript.counts.record_outcome(HANDSHAKE_OPCODE, end);
        Ok(())
    }

    /// Waits for a response to each of the requests.
    fn await_responses(&mut self, label: ConnectionLabel, requests: &[ScriptRequest]) {
        for (index, request) in requests.iter().enumerate() {
            let opcode = request.opcode().unwrap_or_default();
            let counted = request.opcode().unwrap_or(RAW_FRAME_OPCODE);
            if !self.open.contains_key(&label) {
                return self.count_unsent_requests(&requests[index..]);
            }
            while let Some(open) = self.open.get_mut(&label) {
                match open.connection.receive_frame(WAIT_TIMEOUT) {
                    ReceiveResult::Frame(frame) => {
                        let kind = self.classify_frame(opcode, &frame);
                        self.record_create(request, &frame);
                        self.last_response_zxid = self
                            .last_response_zxid
                            .max(parse_reply_zxid(&frame).unwrap_or_default());
                        if opcode == op::CLOSE_SESSION
                            && kind != FrameKind::Event
                            && let Some(zxid) = parse_reply_zxid(&frame)
                        {
                            self.transcript.endings.insert(zxid);
                        }
                        let error = reply_error_code(opcode, &frame).unwrap_or_default();
                        self.record_item(label, ReadOutcome::Frame(kind, frame));
                        if kind != FrameKind::Event {
                            self.transcript
                                .counts
                                .record_outcome(counted, RequestOutcome::Responded(error));
                            break;
                        }
                    }
                    ReceiveResult::Closed => {
                        self.transcript
                            .counts
                            .record_outcome(counted, RequestOutcome::Closed);
                        self.on_closed(label);
                    }
                    ReceiveResult::Timeout => {
                        self.transcript
                            .counts
                            .record_outcome(counted, RequestOutcome::TimedOut);
                        self.record_item(label, ReadOutcome::Timeout);
                        return;
                    }
                }
            }
        }
    }

    /// Counts requests that were not sent because their connection was closed.
    fn count_unsent_requests(&mut self, requests: &[ScriptRequest]) {
        for request in requests {
            let opcode = request.opcode().unwrap_or(RAW_FRAME_OPCODE);
            self.transcript
                .counts
                .record_outcome(opcode, RequestOutcome::Unsent);
        }
    }

    /// Records a successful request that may have created znodes.
    fn record_create(&mut self, request: &ScriptRequest, frame: &[u8]) {
        const CREATE_OPCODES: [i32; 5] = [
            op::CREATE,
            op::CREATE2,
            op::CREATE_CONTAINER,
            op::CREATE_TTL,
            op::MULTI,
        ];
        let may_create = |opcode| CREATE_OPCODES.contains(&opcode);
        let succeeded = frame.get(12..16) == Some(&[0; 4]);
        if request.opcode().is_some_and(may_create)
            && succeeded
            && !frame.starts_with(&NOTIFICATION_XID)
            && let Some(zxid) = parse_reply_zxid(frame)
        {
            self.transcript
                .creates
                .insert(zxid, (request.clone(), frame.to_vec()));
        }
    }

    /// Records the zxid in a received frame, and returns the frame's kind, such as a reply or a
    /// watch event.
    fn classify_frame(&mut self, opcode: i32, frame: &[u8]) -> FrameKind {
        self.highest = self
            .highest
            .max(parse_reply_zxid(frame).unwrap_or_default());
        if frame.starts_with(&NOTIFICATION_XID) {
            FrameKind::Event
        } else {
            FrameKind::Reply(opcode)
        }
    }

    fn expire_session(&mut self, label: ConnectionLabel, server: usize) -> io::Result<()> {
        let mut connect = ConnectParams::new_session(label, server);
        connect.session_of = Some(label);
        connect.password = PasswordKind::Right;
        connect.timeout = 0;
        connect.last_zxid = Zxid::Literal(0);
        connect.cut = LengthChange::None;
        if !self.transcript.assigned.sessions.contains_key(&label) {
            return Ok(());
        }
        // Its server may notice the move late, so the connection is closed here.
        self.close_connection(label);
        if 1 < self.target.members.len() {
            // The old server may still report a touch with the old timeout.
            std::thread::sleep(SESSION_REPORT_DELAY);
        }
        self.connect(&connect)?;
        let taken = self.open.contains_key(&label);
        let response = self.transcript.seen[&label].last();
        let refused = response.is_some_and(|seen| match &seen.what {
            ReadOutcome::Frame(_, frame) => frame.get(4..8) == Some(&[0; 4]),
            ReadOutcome::Closed | ReadOutcome::Timeout => true,
        });
        self.close_connection(label);
        if taken && !refused {
            let before = self.target.wait_until_synced()?;
            self.wait_for_zxid(server, self.highest + 1)?;
            let after = self.target.wait_until_synced()?;
            self.transcript.endings.extend(before + 1..=after);
        }
        self.wait_for_step_effects(server)
    }

    /// Waits until the server has applied the `expected` zxid, or until the timeout. Used for
    /// transactions that the server generates itself.
    fn wait_for_zxid(&mut self, server: usize, expected: i64) -> io::Result<()> {
        let deadline = Instant::now() + WAIT_TIMEOUT;
        while self.target.last_applied_zxid(server)? < expected {
            if deadline < Instant::now() {
                // If they are missing, the zxids of later responses will differ.
                return Ok(());
            }
            std::thread::sleep(POLL_INTERVAL);
        }
        Ok(())
    }

    /// Waits until all effects of a script step that ran on `server` have been applied.
    fn wait_for_step_effects(&mut self, server: usize) -> io::Result<()> {
        self.highest = self.highest.max(self.target.last_applied_zxid(server)?);
        self.target.wait_for_zxid(self.highest)?;
        let ping = encode_request(PING_XID, op::PING, &JuteWriter::new());
        let labels: Vec<ConnectionLabel> = self.open.keys().copied().collect();
        for open in self.open.values_mut() {
            open.connection.send(&ping);
        }
        for label in labels {
            while let Some(open) = self.open.get_mut(&label) {
                match open.connection.receive_frame(WAIT_TIMEOUT) {
                    ReceiveResult::Frame(frame) if frame.starts_with(&PING_XID.to_be_bytes()) => {
                        break;
                    }
                    ReceiveResult::Frame(frame) => {
                        let kind = self.classify_frame(0, &frame);
                        self.record_item(label, ReadOutcome::Frame(kind, frame));
                    }
                    ReceiveResult::Closed => self.on_closed(label),
                    ReceiveResult::Timeout => {
                        self.record_item(label, ReadOutcome::Timeout);
                        self.open.remove(&label);
                    }
                }
            }
        }
        Ok(())
    }

    /// Closes the client side of a connection, and waits for the server to close its side.
    fn close_connection(&mut self, label: ConnectionLabel) {
        if let Some(mut open) = self.open.remove(&label) {
            // This fails if the server has closed the connection before.
            let _ = open.connection.stream().shutdown(Shutdown::Write);
            loop {
                match open.connection.receive_frame(WAIT_TIMEOUT) {
                    ReceiveResult::Frame(frame) => {
                        let kind = self.classify_frame(0, &frame);
                        self.record_item(label, ReadOutcome::Frame(kind, frame));
                    }
                    // The server closed its side, as expected.
                    ReceiveResult::Closed => return,
                    ReceiveResult::Timeout => return self.record_item(label, ReadOutcome::Timeout),
                }
            }
        }
    }

    fn on_closed(&mut self, label: ConnectionLabel) {
        self.open.remove(&label);
        self.record_item(label, ReadOutcome::Closed);
    }

    fn record_item(&mut self, label: ConnectionLabel, outcome: ReadOutcome) {
        let seen = self.transcript.seen.entry(label).or_default();
        seen.push(ReceivedItem {
            step: self.step,
            what: outcome,
        });
    }
}

const PING_XID: i32 = -2;
/// The xid that marks a frame as a watch event.
pub(crate) const NOTIFICATION_XID: [u8; 4] = [0xff; 4];
/// The interval between polls while waiting for server-generated transactions.
const POLL_INTERVAL: std::time::Duration = std::time::Duration::from_millis(5);

/// How long to wait for a learner to report its active sessions to the leader. This is three times
/// the maximum reporting interval of half a tick.
const SESSION_REPORT_DELAY: std::time::Duration = std::time::Duration::from_millis(150);

/// Collects the permissions of all `auth` ACL entries.
fn collect_auth_entry_perms(body: &[RequestField], perms: &mut BTreeSet<i32>) {
    for field in body {
        let (FieldValue::Vector(records) | FieldValue::Sequence(records)) = &field.part else {
            continue;
        };
        for record in records {
            match record.as_slice() {
                [perm, scheme, _] if scheme.part == FieldValue::Text(Some(b"auth".to_vec())) => {
                    if let FieldValue::Int(perm) = perm.part {
                        perms.insert(perm);
                    }
                }
                record => collect_auth_entry_perms(record, perms),
            }
        }
    }
}

/// The error code (session expired) under which a refused handshake is recorded in the outcome
/// counts.
const REFUSED_HANDSHAKE_CODE: i32 = -112;

/// Returns the error code of a reply. For a failed multi, the code is read from the first
/// operation's result.
fn reply_error_code(opcode: i32, frame: &[u8]) -> Option<i32> {
    let int = |at: usize| {
        let bytes = frame.get(at..at + 4)?;
        Some(i32::from_be_bytes(bytes.try_into().ok()?))
    };
    // Each result starts with its type and a done flag; only the terminator has no payload.
    let rolled_back = opcode == op::MULTI && int(16) == Some(-1) && frame.get(20) == Some(&0);
    match int(12)? {
        0 if rolled_back => int(21).map(|error| if error == 0 { ROLLED_BACK_CODE } else { error }),
        error => Some(error),
    }
}

/// The error code of multi operations that were rolled back because another one failed.
const ROLLED_BACK_CODE: i32 = -2;

fn parse_reply_zxid(frame: &[u8]) -> Option<i64> {
    let bytes = frame.get(4..12)?;
    Some(i64::from_be_bytes(bytes.try_into().ok()?))
}
