//! A connection whose socket, clock and core are fields that a test sets.

use std::io::{IoSlice, Write as _};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Wake, Waker};

use ox_proto::time::MonotonicMs;
use ox_replica::{
    AccountKind, AccountLimits, AuthSettings, ClientMemory, ConnectionAction, ConnectionDriver,
    ConnectionFlow, ConnectionState, Database, DatabaseAccess, EstimateSource, Eviction,
    FlowLimits, Outbox, PacketLimits, PauseReason, SessionLease,
};
use ox_session::ClientId;

use crate::large_operations::read_context;

pub(crate) const TIMEOUT_MS: i32 = 6000;

pub(crate) fn memory_with(output: usize, input: usize) -> Arc<ClientMemory> {
    let limits = AccountLimits {
        output,
        deferred: output,
        input,
        large_reads: input,
    };
    ClientMemory::new(&FlowLimits::DEFAULT, limits)
}

pub(crate) fn large_memory() -> Arc<ClientMemory> {
    memory_with(1 << 30, 1 << 30)
}

#[derive(Default)]
struct WakeFlag(AtomicBool);

impl Wake for WakeFlag {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// A driver whose renewals are confirmed at once.
pub(crate) struct TestDriver {
    memory: Arc<ClientMemory>,
    pub(crate) protocol: ConnectionState,
    wake_flag: Arc<WakeFlag>,
    pub(crate) outbox: Outbox,
    /// The socket's receive queue.
    pub(crate) input: Vec<u8>,
    /// The number of bytes that the socket will accept.
    pub(crate) socket_room: usize,
    pub(crate) unacknowledged_bytes: usize,
    pub(crate) is_writing: bool,
    /// The number of requests that have gone to the core, which answers none.
    pub(crate) in_flight: usize,
    /// The number of turns that the connection has waited for.
    pub(crate) turns: usize,
    pub(crate) pause_reason: Option<PauseReason>,
    pub(crate) has_lease: bool,
    pub(crate) withholds_output: bool,
    pub(crate) is_rate_limited: bool,
    pub(crate) now: MonotonicMs,
    pub(crate) renewed_at: MonotonicMs,
    pub(crate) is_closing: bool,
    pub(crate) eviction: Option<Eviction>,
}

/// Why [`TestDriver::run`] has returned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Wait {
    Input,
    Socket,
    Memory(AccountKind),
    Confirmation,
    Hold,
}

impl TestDriver {
    pub(crate) fn new(memory: &Arc<ClientMemory>) -> Self {
        let limits = PacketLimits {
            packet: 1 << 20,
            record: 1 << 20,
        };
        Self {
            memory: Arc::clone(memory),
            protocol: ConnectionState::new(limits, false, [].into()),
            wake_flag: Arc::default(),
            outbox: Outbox::default(),
            input: Vec::new(),
            socket_room: 0,
            unacknowledged_bytes: 1,
            is_writing: false,
            in_flight: 0,
            turns: 0,
            pause_reason: None,
            has_lease: false,
            withholds_output: false,
            is_rate_limited: false,
            now: MonotonicMs(0),
            renewed_at: MonotonicMs(0),
            is_closing: false,
            eviction: None,
        }
    }

    pub(crate) fn new_flow(&mut self) -> ConnectionFlow {
        let memory = Arc::clone(&self.memory);
        ConnectionFlow::new(self, memory)
    }

    pub(crate) fn take_wake_up(&self) -> bool {
        self.wake_flag.0.swap(false, Ordering::Relaxed)
    }

    pub(crate) fn queue_response(&mut self, bytes: usize) {
        self.outbox
            .write_responses(&self.memory, |out, _| out.resize(out.len() + bytes, 0));
    }

    /// Removes and returns at most `limit` bytes of output.
    pub(crate) fn write(&mut self, limit: usize) -> Vec<u8> {
        let mut sent = Vec::new();
        while sent.len() < limit && self.outbox.unsent_bytes() > 0 {
            let room = limit - sent.len();
            if let Some(tail) = self.outbox.take_tail() {
                let count = tail.bytes().len().min(room);
                sent.extend_from_slice(&tail.bytes()[..count]);
                if count < tail.bytes().len() {
                    self.outbox.put_back(&self.memory, tail, count);
                }
            } else {
                let write = |parts: &[IoSlice<'_>]| sent.write_vectored(parts);
                self.outbox.send_backlog(room, write).expect("a vector");
            }
        }
        sent
    }

    pub(crate) fn decode(&mut self, bytes: &[u8]) {
        let auth = AuthSettings::default();
        self.protocol
            .decode_received_bytes(bytes, 0, &auth, &mut |_, _, _| unreachable!())
            .expect("valid packets");
    }

    fn read(&mut self, limit: usize) -> Vec<u8> {
        let rest = self.input.split_off(limit.min(self.input.len()));
        std::mem::replace(&mut self.input, rest)
    }

    /// Performs actions until the connection must wait for more than a turn.
    pub(crate) fn run(&mut self, flow: &mut ConnectionFlow, database: &Database) -> Wait {
        let auth = AuthSettings::default();
        let mut reader = read_context(ClientId(1), &auth);
        loop {
            match flow.poll_action(self) {
                ConnectionAction::Receive(limit) => {
                    let bytes = self.read(limit);
                    self.decode(&bytes);
                    flow.on_received(self, bytes.len(), false);
                }
                ConnectionAction::ReceiveDeferred(limit) => {
                    let bytes = self.read(limit);
                    flow.on_deferred(self, Some(&bytes));
                }
                ConnectionAction::Decode(bytes) => self.decode(&bytes),
                ConnectionAction::ServeReads { batch, size_limit } => {
                    reader.max_response_size = size_limit.unwrap_or(usize::MAX);
                    let access = DatabaseAccess::Shared(database);
                    let reason = self.outbox.write_responses(&self.memory, |out, splices| {
                        let out = (out, splices);
                        self.protocol
                            .serve_reads(batch, access, reader, out, &mut |_, _, _| true)
                    });
                    flow.on_reads_served(self, reason);
                }
                ConnectionAction::ServeLargeRead => match flow.reserve_large_response(1) {
                    Some(_) => drop(self.protocol.pop_request()),
                    None => flow.on_large_reads_exhausted(self),
                },
                ConnectionAction::Submit(requests) => self.in_flight += requests.len(),
                ConnectionAction::EstimateAndSubmit => {
                    let session = reader.session;
                    let source = EstimateSource { database, session };
                    self.in_flight += flow.take_requests(self, Some(source)).len();
                }
                ConnectionAction::Send => {
                    let count = self.write(self.socket_room).len();
                    self.socket_room -= count;
                    self.is_writing = self.outbox.unsent_bytes() > 0;
                    flow.on_sent(self, count);
                }
                ConnectionAction::AwaitTurn | ConnectionAction::AwaitTransferTurn => {
                    self.turns += 1
                }
                ConnectionAction::HoldInput => return Wait::Hold,
                ConnectionAction::AwaitConfirmation => return Wait::Confirmation,
                ConnectionAction::AwaitActivity { for_input } => match flow.awaited_account() {
                    Some(memory) => return Wait::Memory(memory),
                    None if !for_input => return Wait::Socket,
                    None if self.input.is_empty() => return Wait::Input,
                    None => flow.on_readable(),
                },
                action => panic!("{action:?}"),
            }
        }
    }

    /// Runs the checks of a connection that waits for `wait` during the next `duration_ms`.
    pub(crate) fn pass_time(&mut self, flow: &mut ConnectionFlow, wait: Wait, duration_ms: i64) {
        let end = self.now + duration_ms;
        while !self.is_closing
            && let Some(due) = flow.schedule_check(self, wait == Wait::Input)
            && due <= end
        {
            self.now = due;
            flow.on_check_due(self);
        }
        self.now = end;
    }
}

impl ConnectionDriver for TestDriver {
    fn protocol(&mut self) -> &mut ConnectionState {
        &mut self.protocol
    }

    fn with_outbox<T>(&mut self, f: impl FnOnce(&mut Outbox) -> T) -> T {
        f(&mut self.outbox)
    }

    fn waker(&self) -> Waker {
        Arc::clone(&self.wake_flag).into()
    }

    fn is_closing(&self) -> bool {
        self.is_closing
    }

    fn pause_reason(&self) -> Option<PauseReason> {
        self.pause_reason
    }

    fn now(&self) -> MonotonicMs {
        self.now
    }

    fn session_timeout_ms(&self) -> i32 {
        TIMEOUT_MS
    }

    fn lease(&self) -> Option<SessionLease> {
        self.has_lease.then_some(SessionLease {
            confirmed_ms: self.renewed_at,
            timeout_ms: TIMEOUT_MS,
        })
    }

    fn unread_bytes(&self) -> usize {
        self.input.len()
    }

    fn unacknowledged_bytes(&self) -> Option<usize> {
        Some(self.unacknowledged_bytes)
    }

    fn is_rate_limited(&self) -> bool {
        self.is_rate_limited
    }

    fn withholds_output(&self) -> bool {
        self.withholds_output
    }

    fn requests_in_flight(&self) -> usize {
        self.in_flight
    }

    fn is_writing(&self) -> bool {
        self.is_writing
    }

    fn encoded_block_bytes(&self) -> Option<usize> {
        None
    }

    fn renew_session(&mut self) {
        self.renewed_at = self.now;
    }

    fn begin_closing(&mut self) {
        self.is_closing = true;
    }

    fn disconnect_silent_client(&mut self) {
        self.is_closing = true;
    }

    fn evict(&mut self, eviction: Eviction) {
        self.eviction = Some(eviction);
        self.outbox = Outbox::default();
        self.is_closing = true;
    }
}
