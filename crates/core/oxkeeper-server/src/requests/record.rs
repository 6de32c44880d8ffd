//! The recent requests, watch events and failures of one connection.
//!
//! Requests are numbered and recorded as they arrive. Responses are in request order, so their
//! number finds their entry. Pings can overtake other requests, and are ignored.

use ox_proto::{
    ErrorCode, EventType, MultiOp, OpCode, ReadOperation, Request, WriteOperation, Xid,
};
use ox_replica::{ClientRequest, RequestFailure, RequestPayload, ShortPath, frame_body_len};

const REQUEST_SLOTS: usize = 8;
const MAX_REQUESTS: u64 = REQUEST_SLOTS as u64;
const MAX_EVENTS: usize = 4;
const MAX_FAILURES: usize = 4;

/// The size of a reply header, which ends with the error code, after the frame's length prefix.
const REPLY_HEADER_BYTES: usize = 16;
const PREFIXED_HEADER_BYTES: usize = size_of::<i32>() + REPLY_HEADER_BYTES;

/// The fields between the header and the path of a watch event: its type, the connection's state, and the
/// length of the path.
const EVENT_FIELDS_BYTES: usize = 12;

/// A request. Times are in microseconds since startup.
#[derive(Clone, Copy, Debug)]
pub(super) struct RequestEntry {
    pub(super) received: i64,
    /// The xid until the request is answered, and then the size of its response. A field for each would
    /// cost every connection 256 bytes, because the rings would need a larger allocation.
    xid_or_size: i32,
    pub(super) op: OpCode,
    pub(super) sets_watch: bool,
    /// The result, once the request has been answered.
    pub(super) result: ErrorCode,
    pub(super) path: ShortPath,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct EventEntry {
    pub(super) queued: i64,
    pub(super) kind: Option<EventType>,
    pub(super) path: ShortPath,
}

/// The repetitions of one failure.
#[derive(Clone, Copy, Debug)]
pub(super) struct FailureEntry {
    pub(super) latest: RequestFailure,
    pub(super) count: u64,
    pub(super) first: i64,
    pub(super) last: i64,
}

/// Two ring buffers, which are indexed by the number of a request or event.
#[derive(Debug)]
struct Rings {
    requests: [RequestEntry; REQUEST_SLOTS],
    events: [EventEntry; MAX_EVENTS],
    /// The last request that left the ring while it was the oldest without a response, and its number.
    overdue: Option<(u64, RequestEntry)>,
}

/// The record of one connection. It ignores everything until it is [started](Self::start).
#[derive(Debug, Default)]
pub(crate) struct RequestRecord {
    received: u64,
    answered: u64,
    /// The number of watch events that have been recorded, and of those that a burst has overwritten at once.
    events: usize,
    skipped_events: u64,
    rings: Option<Box<Rings>>,
    /// The least recent failure comes first.
    failures: Vec<FailureEntry>,
}

/// The last frames of a burst of watch events, without their length prefixes.
#[derive(Default)]
pub(crate) struct TailEvents<'a> {
    frames: [&'a [u8]; MAX_EVENTS],
    count: usize,
}

impl<'a> TailEvents<'a> {
    #[inline]
    pub(crate) fn new(mut frames: &'a [u8]) -> Self {
        let mut tail = Self::default();
        while let Some((&length, rest)) = frames.split_first_chunk()
            && let Some((frame, rest)) = rest.split_at_checked(u32::from_be_bytes(length) as usize)
        {
            tail.frames[tail.count % MAX_EVENTS] = frame;
            tail.count += 1;
            frames = rest;
        }
        tail
    }

    /// Returns the number of frames in the whole burst.
    pub(crate) fn count(&self) -> usize {
        self.count
    }
}

impl RequestEntry {
    const EMPTY: Self = Self {
        received: 0,
        xid_or_size: 0,
        op: OpCode::Error,
        sets_watch: false,
        result: ErrorCode::Ok,
        path: ShortPath::EMPTY,
    };

    /// Returns the size of the response without its length prefix. The request must have been answered.
    pub(super) fn response_bytes(&self) -> u32 {
        self.xid_or_size.unsigned_abs()
    }

    #[inline]
    fn set(&mut self, request: &ClientRequest) {
        self.received = request.received;
        self.xid_or_size = request.xid.0;
        self.op = request.op;
        self.result = ErrorCode::Ok;
        let (path, sets_watch) = match &request.work {
            RequestPayload::Request(Request::Read(
                ReadOperation::Exists(read)
                | ReadOperation::GetData(read)
                | ReadOperation::GetChildren(read)
                | ReadOperation::GetChildren2(read),
            )) => (Some(&*read.path), read.watch),
            RequestPayload::Request(
                Request::Write(WriteOperation::Multi(ops))
                | Request::Read(ReadOperation::MultiRead(ops)),
            ) => (ops.first().map(MultiOp::path), false),
            other => (other.path(), false),
        };
        self.sets_watch = sets_watch;
        self.path.set(path.unwrap_or_default().as_bytes());
    }
}

fn slot(number: u64) -> usize {
    (number % MAX_REQUESTS) as usize
}

impl RequestRecord {
    /// Allocates the rings, before the first request of a session.
    pub(crate) fn start(&mut self) {
        let event = EventEntry {
            queued: 0,
            kind: None,
            path: ShortPath::EMPTY,
        };
        self.rings = Some(Box::new(Rings {
            requests: [RequestEntry::EMPTY; _],
            events: [event; _],
            overdue: None,
        }));
    }

    /// Counts newly decoded requests, and records the last of them.
    #[inline]
    pub(crate) fn on_received<'a>(
        &mut self,
        requests: impl DoubleEndedIterator<Item = &'a ClientRequest> + Clone,
    ) {
        let Some(rings) = &mut self.rings else {
            return;
        };
        let requests = requests.filter(|request| request.op != OpCode::Ping);
        let start = self.received;
        self.received += requests.clone().count() as u64;
        let oldest_kept = self.received.saturating_sub(MAX_REQUESTS);
        if self.answered < oldest_kept && start <= self.answered + MAX_REQUESTS {
            let mut entry = rings.requests[slot(self.answered)];
            if self.answered == start
                && let Some(first) = requests.clone().next()
            {
                entry.set(first);
            }
            rings.overdue = Some((self.answered, entry));
        }
        let mut number = self.received;
        for request in requests.rev() {
            if number == oldest_kept {
                break;
            }
            number -= 1;
            rings.requests[slot(number)].set(request);
        }
    }

    /// Records that the response `frame` to the oldest unanswered request has been queued.
    #[inline]
    pub(crate) fn on_response(&mut self, op: OpCode, frame: &[u8]) {
        if op == OpCode::Ping {
            return;
        }
        if (1..=MAX_REQUESTS).contains(&self.received.wrapping_sub(self.answered))
            && let Some(rings) = &mut self.rings
            && let Some(header) = frame.first_chunk::<PREFIXED_HEADER_BYTES>()
        {
            let entry = &mut rings.requests[slot(self.answered)];
            entry.xid_or_size = frame_body_len(frame).try_into().unwrap_or(i32::MAX);
            let &[.., a, b, c, d] = header;
            if [a, b, c, d] != [0; 4]
                && let Some(result) = ErrorCode::from_code(i32::from_be_bytes([a, b, c, d]))
            {
                entry.result = result;
            }
        }
        self.answered += 1;
    }

    /// Records a failure, before its response.
    pub(crate) fn on_failure(&mut self, failure: &RequestFailure, now: i64) {
        let recorded = self.recorded_numbers();
        let Some(rings) = &mut self.rings else {
            return;
        };
        // The header of a multi's response reports no error, and any of its operations can fail.
        let is_failed = |number: &u64| rings.requests[slot(*number)].xid_or_size == failure.xid.0;
        if let Some(number) = (recorded.start.max(self.answered)..recorded.end).find(is_failed) {
            let entry = &mut rings.requests[slot(number)];
            entry.result = failure.error;
            if failure.multi_op.is_some() {
                entry.path = failure.path;
            }
        }
        let mut entry = FailureEntry {
            latest: *failure,
            count: 1,
            first: now,
            last: now,
        };
        let failures = &mut self.failures;
        if let Some(index) = (failures.iter()).position(|known| failure.repeats(&known.latest)) {
            let earlier = failures.remove(index);
            entry.count += earlier.count;
            entry.first = earlier.first;
        } else if failures.len() == MAX_FAILURES {
            failures.remove(0);
        }
        failures.push(entry);
    }

    /// Records the watch events among frames that have been queued.
    #[inline]
    pub(crate) fn on_events(&mut self, tail: &TailEvents<'_>, now: i64) {
        let Some(rings) = &mut self.rings else {
            return;
        };
        let skipped = tail.count.saturating_sub(MAX_EVENTS);
        self.skipped_events += skipped as u64;
        for index in skipped..tail.count {
            let frame = tail.frames[index % MAX_EVENTS];
            if let Some((header, event)) = frame.split_first_chunk::<REPLY_HEADER_BYTES>()
                && header.starts_with(&Xid::NOTIFICATION.0.to_be_bytes())
                && let Some((&[_, _, _, kind, ..], path)) =
                    event.split_first_chunk::<EVENT_FIELDS_BYTES>()
            {
                let entry = &mut rings.events[self.events % MAX_EVENTS];
                entry.queued = now;
                entry.kind = EventType::from_code(kind.into());
                entry.path.set(path);
                self.events += 1;
            }
        }
    }

    fn recorded_numbers(&self) -> std::ops::Range<u64> {
        self.received.saturating_sub(MAX_REQUESTS)..self.received
    }

    /// Returns the number of requests that have arrived.
    pub(crate) fn request_count(&self) -> u64 {
        self.received
    }

    /// Returns the number of watch events that have been queued.
    pub(super) fn event_count(&self) -> u64 {
        self.events as u64 + self.skipped_events
    }

    pub(crate) fn unanswered_count(&self) -> u64 {
        self.received.saturating_sub(self.answered)
    }

    /// Returns the recorded requests, oldest first, and whether each has been answered.
    pub(super) fn requests(&self) -> impl Iterator<Item = (&RequestEntry, bool)> {
        self.recorded_numbers().filter_map(|number| {
            let entry = &self.rings.as_ref()?.requests[slot(number)];
            Some((entry, number < self.answered))
        })
    }

    /// Returns the oldest unanswered request, unless it was in the middle of a pipelined batch.
    pub(super) fn oldest_unanswered(&self) -> Option<&RequestEntry> {
        let rings = self.rings.as_ref()?;
        match &rings.overdue {
            Some((number, entry)) if *number == self.answered => Some(entry),
            _ => (self.recorded_numbers().contains(&self.answered))
                .then(|| &rings.requests[slot(self.answered)]),
        }
    }

    /// Returns the recorded events, oldest first.
    pub(super) fn events(&self) -> impl Iterator<Item = &EventEntry> {
        let numbers = self.events.saturating_sub(MAX_EVENTS)..self.events;
        numbers.filter_map(|number| Some(&self.rings.as_ref()?.events[number % MAX_EVENTS]))
    }

    pub(super) fn failures(&self) -> &[FailureEntry] {
        &self.failures
    }

    /// Returns the time of the last failure, in microseconds since startup.
    pub(crate) fn last_failure_micros(&self) -> Option<i64> {
        self.failures.last().map(|failure| failure.last)
    }

    pub(super) fn heap_bytes(&self) -> usize {
        size_of::<Rings>() + self.failures.capacity() * size_of::<FailureEntry>()
    }
}
