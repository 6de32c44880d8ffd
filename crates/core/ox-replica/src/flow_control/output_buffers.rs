//! Immutable buffers that count once as output, for as long as any connection has yet to send them.

use std::sync::Arc;

use bytes::Bytes;
use ox_state::SharedCopy;

use super::account::Ticket;
use super::memory::{ClientMemory, OutputCharge};

/// The memory that the owner of a buffer takes, with its reference count.
const OWNER_BYTES: usize = 80;

/// The unused capacity that is never worth a reallocation.
const MAX_IGNORED_SLACK_BYTES: usize = 512;

struct ChargedBuffer {
    bytes: Vec<u8>,
    _charge: OutputCharge,
}

impl AsRef<[u8]> for ChargedBuffer {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// Charges a buffer that contains `event_bytes` of watch events.
pub(super) fn charge_buffer(
    memory: &Arc<ClientMemory>,
    mut bytes: Vec<u8>,
    event_bytes: usize,
) -> Bytes {
    if bytes.capacity() - bytes.len() > bytes.len().max(MAX_IGNORED_SLACK_BYTES) {
        bytes.shrink_to_fit();
    }
    let total = bytes.capacity() + OWNER_BYTES;
    let is_mostly_events = event_bytes > bytes.len() / 2;
    let mut charge = OutputCharge::new(memory, 0);
    charge.resize(total, if is_mostly_events { total } else { 0 });
    Bytes::from_owner(ChargedBuffer {
        bytes,
        _charge: charge,
    })
}

struct HeldCopy {
    copy: Arc<SharedCopy>,
    memory: Arc<ClientMemory>,
}

impl AsRef<[u8]> for HeldCopy {
    fn as_ref(&self) -> &[u8] {
        self.copy.bytes()
    }
}

impl Drop for HeldCopy {
    fn drop(&mut self) {
        if self.copy.remove_holder() {
            self.memory.output.update_used(self.copy.bytes().len(), 0);
        }
    }
}

/// Charges a shared copy, unless another response holds it already.
pub(super) fn hold_copy(memory: &Arc<ClientMemory>, copy: Arc<SharedCopy>) -> Bytes {
    if copy.add_holder() {
        memory.output.update_used(0, copy.bytes().len());
    }
    let memory = Arc::clone(memory);
    Bytes::from_owner(HeldCopy { copy, memory })
}

/// The most recent buffer of watch events, which the next client with the same events shares.
#[derive(Debug)]
pub struct EventCache<'a> {
    pub(super) memory: &'a Arc<ClientMemory>,
    last: Option<(Bytes, Ticket)>,
}

impl<'a> EventCache<'a> {
    /// Creates an empty cache. It must not outlive the delivery of one batch of outputs.
    #[inline]
    pub fn new(memory: &'a Arc<ClientMemory>) -> Self {
        Self { memory, last: None }
    }

    pub(super) fn get_or_insert(&mut self, events: &[u8]) -> (Bytes, Ticket) {
        self.last.take_if(|(last, _)| last != events);
        let last = self.last.get_or_insert_with(|| {
            let buffer = charge_buffer(self.memory, events.to_vec(), events.len());
            (buffer, self.memory.next_ticket())
        });
        last.clone()
    }
}
