//! Immutable buffers that count once as output, for as long as any connection has yet to send them.

use std::ops::Deref;
use std::sync::Arc;

use ox_state::SharedCopy;

use super::account::{AccountKind, Ticket};
use super::limits::MOSTLY_EVENTS;
use super::memory::{Charge, ClientMemory};

/// The memory that the owner of a buffer takes, with its reference count.
const OWNER_BYTES: usize = 80;

/// The unused capacity that is never worth a reallocation.
const MAX_IGNORED_SLACK_BYTES: usize = 512;

/// The bytes of one or more chunks of output.
#[derive(Clone, Debug)]
pub(super) enum Buffer {
    Owned(Arc<ChargedBuffer>),
    Shared(Arc<HeldCopy>),
}

/// A block of memory that an outbox keeps alive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Allocation {
    /// Identifies a block that several outboxes share.
    pub address: usize,
    /// The capacity, including the part that is unused or has been sent.
    pub bytes: usize,
    /// The account that it counts against.
    pub kind: AccountKind,
}

impl Buffer {
    pub(super) fn allocation(&self) -> Allocation {
        let (bytes, kind) = match self {
            Self::Owned(buffer) => (buffer.bytes.capacity() + OWNER_BYTES, buffer.charge.kind),
            Self::Shared(held) => (held.copy.bytes().len(), AccountKind::Output),
        };
        Allocation {
            address: self.as_ptr().addr(),
            bytes,
            kind,
        }
    }
}

impl Deref for Buffer {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        match self {
            Self::Owned(buffer) => &buffer.bytes,
            Self::Shared(held) => held.copy.bytes(),
        }
    }
}

#[derive(Debug)]
pub(super) struct ChargedBuffer {
    bytes: Vec<u8>,
    charge: Charge,
}

/// Charges a buffer that contains `event_bytes` of watch events as output.
pub(super) fn charge_buffer(
    memory: &Arc<ClientMemory>,
    bytes: Vec<u8>,
    event_bytes: usize,
) -> Buffer {
    attach_charge(
        Charge::new(memory, AccountKind::Output, 0),
        bytes,
        event_bytes,
    )
}

/// Resizes `charge` to a buffer, which then owns it.
pub(super) fn attach_charge(mut charge: Charge, mut bytes: Vec<u8>, event_bytes: usize) -> Buffer {
    if bytes.capacity() - bytes.len() > bytes.len().max(MAX_IGNORED_SLACK_BYTES) {
        bytes.shrink_to_fit();
    }
    let total = bytes.capacity() + OWNER_BYTES;
    let is_mostly_events = event_bytes > MOSTLY_EVENTS.of(bytes.len());
    charge.resize(total, if is_mostly_events { total } else { 0 });
    Buffer::Owned(Arc::new(ChargedBuffer { bytes, charge }))
}

#[derive(Debug)]
pub(super) struct HeldCopy {
    copy: Arc<SharedCopy>,
    memory: Arc<ClientMemory>,
}

impl Drop for HeldCopy {
    fn drop(&mut self) {
        if self.copy.remove_holder() {
            self.memory.output.charge(&mut self.copy.bytes().len(), 0);
        }
    }
}

/// Charges a shared copy, unless another response holds it already.
pub(super) fn hold_copy(memory: &Arc<ClientMemory>, copy: Arc<SharedCopy>) -> Buffer {
    if copy.add_holder() {
        memory.output.charge(&mut 0, copy.bytes().len());
    }
    let memory = Arc::clone(memory);
    Buffer::Shared(Arc::new(HeldCopy { copy, memory }))
}

/// The most recent buffer of watch events, which the next client with the same events shares.
#[derive(Debug)]
pub struct EventCache<'a> {
    pub(super) memory: &'a Arc<ClientMemory>,
    last: Option<(Buffer, Ticket)>,
}

impl<'a> EventCache<'a> {
    /// Creates an empty cache. It must not outlive the delivery of one batch of outputs.
    #[inline]
    pub fn new(memory: &'a Arc<ClientMemory>) -> Self {
        Self { memory, last: None }
    }

    pub(super) fn get_or_insert(&mut self, events: &[u8]) -> (Buffer, Ticket) {
        self.last.take_if(|(last, _)| **last != *events);
        let last = self.last.get_or_insert_with(|| {
            let buffer = charge_buffer(self.memory, events.to_vec(), events.len());
            (buffer, self.memory.next_ticket())
        });
        last.clone()
    }
}
