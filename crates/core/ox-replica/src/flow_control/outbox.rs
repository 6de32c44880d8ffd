//! The unsent responses and watch events of one connection.
//!
//! Invariants: bytes are sent in FIFO order. Everything is charged to an account, except for a
//! small tail of a connection without a backlog. An empty outbox holds no memory.

use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::ops::Range;
use std::sync::Arc;

use super::account::{AccountKind, Ticket};
use super::eviction::Holding;
use super::limits::MOSTLY_EVENTS;
use super::memory::{Charge, ClientMemory};
use super::output_buffers::{
    Allocation, Buffer, EventCache, attach_charge, charge_buffer, hold_copy,
};
use crate::reads::sharing::Splice;

/// The initial capacity of a tail. A new buffer is more likely to be in the CPU cache than an idle one.
const SMALL_BUFFER_BYTES: usize = 512;

/// The maximum number of slices in one vectored write.
const MAX_SLICES: usize = 128;

/// The output queue of one connection.
#[derive(Debug, Default)]
pub struct Outbox {
    tail: Tail,
    /// The older output. A client that keeps up has none.
    backlog: Option<Box<Backlog>>,
}

/// The newest output, in a buffer that no other connection shares.
#[derive(Debug, Default)]
pub struct Tail {
    bytes: Vec<u8>,
    event_bytes: usize,
}

#[derive(Debug)]
struct Backlog {
    chunks: VecDeque<Chunk>,
    len: usize,
    response_bytes: usize,
    /// The index at which an incomplete response belongs.
    gap: Option<usize>,
    is_stalled: bool,
    /// Covers the tail and the queue itself. Each chunk has its own charge.
    charge: Charge,
}

#[derive(Debug)]
struct Chunk {
    buffer: Buffer,
    unsent: Range<usize>,
    response_bytes: usize,
    queued: Ticket,
}

impl Chunk {
    fn bytes(&self) -> &[u8] {
        &self.buffer[self.unsent.clone()]
    }
}

impl Tail {
    /// Returns the frames.
    #[inline]
    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }
}

impl Backlog {
    fn push(&mut self, chunk: Chunk) {
        if !chunk.unsent.is_empty() {
            self.len += chunk.unsent.len();
            self.response_bytes += chunk.response_bytes;
            self.chunks.push_back(chunk);
        }
    }

    /// Appends `buffer` with its shared copies. Its `event_bytes` precede the first copy.
    fn push_spliced(&mut self, buffer: &Buffer, mut event_bytes: usize, splices: Vec<Splice>) {
        let memory = Arc::clone(&self.charge.memory);
        let queued = memory.next_ticket();
        let mut push = |buffer: Buffer, unsent: Range<usize>| {
            let response_bytes = unsent.len() - std::mem::take(&mut event_bytes);
            self.push(Chunk {
                buffer,
                unsent,
                response_bytes,
                queued,
            });
        };
        let mut position = 0;
        for Splice { offset, copy } in splices {
            push(buffer.clone(), position..offset);
            let whole = 0..copy.bytes().len();
            push(hold_copy(&memory, copy), whole);
            position = offset;
        }
        push(buffer.clone(), position..buffer.len());
    }

    fn advance(&mut self, mut count: usize) {
        self.len -= count;
        if count > 0 {
            self.is_stalled = false;
        }
        while count > 0
            && let Some(chunk) = self.chunks.front_mut()
        {
            let sent = count.min(chunk.unsent.len());
            chunk.unsent.start += sent;
            count -= sent;
            let response_bytes = chunk.response_bytes.min(chunk.unsent.len());
            self.response_bytes -= chunk.response_bytes - response_bytes;
            chunk.response_bytes = response_bytes;
            if chunk.unsent.is_empty() {
                self.chunks.pop_front();
            }
        }
    }
}

impl Outbox {
    /// Returns the number of unsent bytes.
    #[inline]
    pub fn unsent_bytes(&self) -> usize {
        self.tail.bytes.len() + self.backlog.as_ref().map_or(0, |backlog| backlog.len)
    }

    /// Returns the number of unsent bytes that are not watch events.
    #[inline]
    pub fn response_bytes(&self) -> usize {
        let backlog = self.backlog.as_ref();
        self.tail.bytes.len() - self.tail.event_bytes
            + backlog.map_or(0, |backlog| backlog.response_bytes)
    }

    /// Calls `write` to append complete responses to a buffer, and to list the copies that they share.
    #[inline]
    pub fn write_responses<T>(
        &mut self,
        memory: &Arc<ClientMemory>,
        write: impl FnOnce(&mut Vec<u8>, &mut Vec<Splice>) -> T,
    ) -> T {
        if self.tail.bytes.capacity() == 0 {
            self.tail.bytes.reserve_exact(SMALL_BUFFER_BYTES);
        }
        let mut splices = Vec::new();
        let result = write(&mut self.tail.bytes, &mut splices);
        if !splices.is_empty() || self.tail.bytes.len() > memory.limits.small_message_bytes {
            self.seal_tail(memory, splices);
        } else if self.tail.bytes.is_empty() {
            self.tail = Tail::default();
        }
        self.update_charge();
        result
    }

    /// Appends the response of a [`CoreOutput::SendShared`](crate::CoreOutput::SendShared).
    pub fn push_shared_response(
        &mut self,
        memory: &Arc<ClientMemory>,
        frame: &[u8],
        mut splice: Splice,
    ) {
        self.write_responses(memory, |out, splices| {
            splice.offset += out.len();
            splices.push(splice);
            out.extend_from_slice(frame);
        });
    }

    /// Appends responses that were built in a buffer of their own. Large ones keep their `reservation`,
    /// and do not count as output.
    pub fn push_buffer(
        &mut self,
        memory: &Arc<ClientMemory>,
        mut bytes: Vec<u8>,
        splices: Vec<Splice>,
        reservation: Option<Charge>,
    ) {
        bytes.shrink_to_fit();
        let buffer = match reservation {
            Some(charge) if bytes.len() > memory.limits.small_message_bytes => {
                attach_charge(charge, bytes, 0)
            }
            _ => charge_buffer(memory, bytes, 0),
        };
        let backlog = self.seal_tail(memory, Vec::new());
        backlog.push_spliced(&buffer, 0, splices);
        self.update_charge();
    }

    /// Appends encoded watch events. Clients with a backlog or a large batch share one copy of them.
    #[inline]
    pub fn push_events(&mut self, events: &[u8], cache: &mut EventCache<'_>) {
        let limits = cache.memory.limits;
        if events.len() <= limits.copied_event_bytes
            && self.unsent_bytes() + events.len() <= limits.copied_backlog_bytes
        {
            self.tail.bytes.extend_from_slice(events);
            self.tail.event_bytes += events.len();
        } else {
            let backlog = self.seal_tail(cache.memory, Vec::new());
            let (buffer, queued) = cache.get_or_insert(events);
            backlog.push(Chunk {
                buffer,
                unsent: 0..events.len(),
                response_bytes: 0,
                queued,
            });
        }
        self.update_charge();
    }

    /// Reserves the place of a response that is built in steps, while later events are queued. Nothing
    /// may be sent until [`Self::fill_gap`] or [`Self::discard_from_gap`].
    pub fn begin_gap(&mut self, memory: &Arc<ClientMemory>) {
        let backlog = self.seal_tail(memory, Vec::new());
        backlog.gap = Some(backlog.chunks.len());
        self.update_charge();
    }

    /// Inserts the completed response, unless the outbox has been dropped since the gap began.
    pub fn fill_gap(&mut self, memory: &Arc<ClientMemory>, bytes: Vec<u8>, splices: Vec<Splice>) {
        if let Some(backlog) = &mut self.backlog
            && let Some(gap) = backlog.gap.take()
        {
            let mut later = backlog.chunks.split_off(gap);
            backlog.push_spliced(&charge_buffer(memory, bytes, 0), 0, splices);
            backlog.chunks.append(&mut later);
            self.update_charge();
        }
    }

    /// Discards the output behind a response that will never be complete.
    pub fn discard_from_gap(&mut self) {
        if let Some(backlog) = &mut self.backlog
            && let Some(gap) = backlog.gap.take()
        {
            for chunk in backlog.chunks.drain(gap..) {
                backlog.len -= chunk.unsent.len();
                backlog.response_bytes -= chunk.response_bytes;
            }
            self.tail = Tail::default();
            self.update_charge();
        }
    }

    /// Removes the tail unless older output precedes it, so that it can be sent without a lock. Any
    /// unsent part must be returned with [`Self::put_back`].
    #[inline]
    pub fn take_tail(&mut self) -> Option<Tail> {
        if self.backlog.as_ref().is_some_and(|backlog| backlog.len > 0) {
            return None;
        }
        let tail = std::mem::take(&mut self.tail);
        self.update_charge();
        Some(tail)
    }

    /// Returns all but the first `sent` bytes of `tail` to the front of the queue.
    pub fn put_back(&mut self, memory: &Arc<ClientMemory>, tail: Tail, sent: usize) {
        let response_bytes = tail.bytes.len() - tail.event_bytes;
        let unsent = sent..tail.bytes.len();
        let buffer = charge_buffer(memory, tail.bytes, tail.event_bytes);
        let backlog = self.backlog(memory);
        let newer = backlog.chunks.len();
        backlog.push(Chunk {
            response_bytes: response_bytes.min(unsent.len()),
            buffer,
            unsent,
            queued: memory.next_ticket(),
        });
        backlog.chunks.rotate_left(newer);
        self.update_charge();
    }

    /// Offers at most `limit` bytes of the output before the tail to `write`, and removes what it takes.
    ///
    /// # Errors
    /// Returns the error of `write`.
    pub fn send_backlog(
        &mut self,
        mut limit: usize,
        write: impl FnOnce(&[IoSlice<'_>]) -> io::Result<usize>,
    ) -> io::Result<usize> {
        let Some(backlog) = &mut self.backlog else {
            return Ok(0);
        };
        debug_assert!(backlog.gap.is_none(), "a response is incomplete");
        let mut slices = [IoSlice::new(&[]); MAX_SLICES];
        let mut used = 0;
        for chunk in backlog.chunks.iter().take(MAX_SLICES) {
            let length = chunk.unsent.len().min(limit);
            slices[used] = IoSlice::new(&chunk.bytes()[..length]);
            used += 1;
            limit -= length;
            if limit == 0 {
                break;
            }
        }
        let count = write(&slices[..used])?;
        backlog.advance(count);
        self.update_charge();
        Ok(count)
    }

    /// Removes and returns all output.
    pub fn take_all(&mut self) -> Vec<u8> {
        let outbox = std::mem::take(self);
        Vec::from_iter(outbox.parts()).concat()
    }

    /// Returns the unsent bytes in order.
    pub fn parts(&self) -> impl Iterator<Item = &[u8]> {
        let chunks = self.backlog.iter().flat_map(|backlog| &backlog.chunks);
        chunks.map(Chunk::bytes).chain([self.tail.bytes()])
    }

    /// Returns the memory that must be charged for the output. A shared block may appear several times.
    pub fn allocations(&self) -> impl Iterator<Item = Allocation> {
        self.backlog.iter().flat_map(|backlog| {
            let own = Allocation {
                address: std::ptr::from_ref(&**backlog).addr(),
                bytes: backlog.chunks.capacity() * size_of::<Chunk>() + self.tail.bytes.capacity(),
                kind: AccountKind::Output,
            };
            let chunks = backlog.chunks.iter();
            chunks.map(|chunk| chunk.buffer.allocation()).chain([own])
        })
    }

    /// Returns what disconnecting this client could free, or `None` if it holds nothing.
    pub fn holding(&self) -> Option<Holding> {
        let backlog = self.backlog.as_ref()?;
        let has_events = |chunk: &&Chunk| chunk.response_bytes < chunk.unsent.len();
        Some(Holding {
            bytes: backlog.len + backlog.charge.bytes,
            event_bytes: backlog.len - backlog.response_bytes,
            oldest_event: backlog.chunks.iter().find(has_events).map(|it| it.queued),
            is_stalled: backlog.is_stalled,
        })
    }

    pub(crate) fn set_stalled(&mut self, is_stalled: bool) {
        if let Some(backlog) = &mut self.backlog {
            backlog.is_stalled = is_stalled;
        }
    }

    fn backlog(&mut self, memory: &Arc<ClientMemory>) -> &mut Backlog {
        self.backlog.get_or_insert_with(|| {
            Box::new(Backlog {
                chunks: VecDeque::new(),
                len: 0,
                response_bytes: 0,
                gap: None,
                is_stalled: false,
                charge: Charge::new(memory, AccountKind::Output, 0),
            })
        })
    }

    /// Moves the tail to the backlog, with the copies that belong in it.
    #[inline(never)]
    fn seal_tail(&mut self, memory: &Arc<ClientMemory>, splices: Vec<Splice>) -> &mut Backlog {
        let Tail { bytes, event_bytes } = std::mem::take(&mut self.tail);
        let backlog = self.backlog(memory);
        if !bytes.is_empty() {
            let buffer = charge_buffer(memory, bytes, event_bytes);
            backlog.push_spliced(&buffer, event_bytes, splices);
        }
        backlog
    }

    #[inline]
    fn update_charge(&mut self) {
        if self.backlog.is_some() {
            self.update_backlog_charge();
        }
    }

    #[inline(never)]
    fn update_backlog_charge(&mut self) {
        self.backlog
            .take_if(|backlog| backlog.len == 0 && backlog.gap.is_none());
        let Some(backlog) = &mut self.backlog else {
            return;
        };
        let queue_bytes = backlog.chunks.capacity() * size_of::<Chunk>();
        let is_mostly_events = backlog.len - backlog.response_bytes > MOSTLY_EVENTS.of(backlog.len);
        backlog.charge.resize(
            queue_bytes + self.tail.bytes.capacity(),
            if is_mostly_events { queue_bytes } else { 0 },
        );
    }
}
