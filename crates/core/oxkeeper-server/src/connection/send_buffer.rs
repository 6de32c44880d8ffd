//! The output that a connection has taken from its queue, and is passing to its socket.
//!
//! Invariants: the buffer is freed once it is sent. A shared copy counts once against the memory for
//! clients, for as long as any connection has yet to send it.

use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::sync::Arc;

use ox_replica::Splice;

use crate::clients::backlog::ClientMemoryBudget;

/// The maximum number of slices in one vectored write.
const MAX_SLICES: usize = 32;

/// A connection's own bytes, with shared copies between them.
#[derive(Default)]
pub(super) struct SendBuffer {
    own: Vec<u8>,
    own_sent: usize,
    /// The copies that have not been sent completely, in order.
    copies: VecDeque<HeldCopy>,
    len: usize,
    unsent: usize,
}

struct HeldCopy {
    splice: Splice,
    sent: usize,
    budget: Arc<ClientMemoryBudget>,
}

impl HeldCopy {
    fn new(splice: Splice, budget: &Arc<ClientMemoryBudget>) -> Self {
        if splice.copy.add_holder() {
            budget.add(splice.copy.bytes().len());
        }
        Self {
            splice,
            sent: 0,
            budget: Arc::clone(budget),
        }
    }

    fn unsent(&self) -> &[u8] {
        &self.splice.copy.bytes()[self.sent..]
    }
}

impl Drop for HeldCopy {
    fn drop(&mut self) {
        if self.splice.copy.remove_holder() {
            self.budget.subtract(self.splice.copy.bytes().len());
        }
    }
}

impl From<Vec<u8>> for SendBuffer {
    #[inline]
    fn from(own: Vec<u8>) -> Self {
        Self {
            len: own.len(),
            unsent: own.len(),
            own,
            own_sent: 0,
            copies: VecDeque::new(),
        }
    }
}

impl SendBuffer {
    /// Adds a copy behind all earlier ones. Nothing may have been sent yet.
    pub(super) fn push_copy(&mut self, splice: Splice, budget: &Arc<ClientMemoryBudget>) {
        self.len += splice.copy.bytes().len();
        self.unsent = self.len;
        self.copies.push_back(HeldCopy::new(splice, budget));
    }

    /// Returns the total size of the output, including the part that has been sent.
    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn unsent_bytes(&self) -> usize {
        self.unsent
    }

    /// Returns the memory that only this connection holds.
    pub(super) fn own_capacity(&self) -> usize {
        self.own.capacity()
    }

    /// Returns the size of the copies that this connection keeps alive.
    pub(super) fn shared_bytes(&self) -> usize {
        let copies = self.copies.iter();
        copies.map(|held| held.splice.copy.bytes().len()).sum()
    }

    /// Offers at most `limit` unsent bytes to `write`, and returns how many it has taken.
    #[inline]
    pub(super) fn send_with(
        &mut self,
        limit: usize,
        write: impl FnOnce(&[IoSlice<'_>]) -> io::Result<usize>,
    ) -> io::Result<usize> {
        let count = if self.copies.is_empty() {
            let unsent = &self.own[self.own_sent..];
            let count = write(&[IoSlice::new(&unsent[..unsent.len().min(limit)])])?;
            self.own_sent += count;
            count
        } else {
            self.send_vectored(limit, write)?
        };
        self.unsent -= count;
        if self.unsent == 0 {
            *self = Self::default();
        }
        Ok(count)
    }

    #[inline(never)]
    fn send_vectored(
        &mut self,
        mut limit: usize,
        write: impl FnOnce(&[IoSlice<'_>]) -> io::Result<usize>,
    ) -> io::Result<usize> {
        let (mut slices, mut used) = ([IoSlice::new(&[]); MAX_SLICES], 0);
        for part in self.unsent_parts().filter(|part| !part.is_empty()) {
            let part = &part[..part.len().min(limit)];
            slices[used] = IoSlice::new(part);
            used += 1;
            limit -= part.len();
            if used == MAX_SLICES || limit == 0 {
                break;
            }
        }
        let count = write(&slices[..used])?;
        self.advance(count);
        Ok(count)
    }

    fn unsent_parts(&self) -> impl Iterator<Item = &[u8]> {
        let mut start = self.own_sent;
        let end = self.copies.back().map_or(start, |held| held.splice.offset);
        let pairs = self.copies.iter().flat_map(move |held| {
            let offset = held.splice.offset;
            let before = &self.own[std::mem::replace(&mut start, offset)..offset];
            [before, held.unsent()]
        });
        pairs.chain([&self.own[end..]])
    }

    fn advance(&mut self, mut count: usize) {
        while let Some(held) = self.copies.front_mut() {
            let own = count.min(held.splice.offset - self.own_sent);
            let shared = (count - own).min(held.unsent().len());
            self.own_sent += own;
            held.sent += shared;
            count -= own + shared;
            if !held.unsent().is_empty() {
                return;
            }
            self.copies.pop_front();
        }
        self.own_sent += count;
    }
}

#[cfg(test)]
mod tests {
    use ox_replica::SharedCopy;

    use super::*;

    fn buffer_with(splices: &[Splice], budget: &Arc<ClientMemoryBudget>) -> SendBuffer {
        let mut buffer = SendBuffer::from((0..100).collect::<Vec<u8>>());
        for splice in splices {
            buffer.push_copy(splice.clone(), budget);
        }
        buffer
    }

    /// Sends to a socket that takes at most `room` bytes.
    fn send(buffer: &mut SendBuffer, limit: usize, room: usize, out: &mut Vec<u8>) {
        let start = out.len();
        let count = buffer.send_with(limit, |slices| {
            out.extend(slices.iter().flat_map(|slice| slice.iter()).take(room));
            Ok(out.len() - start)
        });
        assert!((1..=limit).contains(&count.unwrap()));
    }

    #[test]
    fn partial_writes_send_every_byte_in_order() {
        let budget = Arc::new(ClientMemoryBudget::new(0));
        // The last copy ends the output, as in a getChildren response.
        let splices: Vec<_> = (1..=50)
            .map(|n| Splice {
                offset: 2 * usize::from(n),
                copy: SharedCopy::new((200..200 + n).collect()),
            })
            .collect();
        for splices in [&splices[..], &splices[..3]] {
            let mut expected = (0..100).collect();
            Splice::insert_all(splices, &mut expected);
            for (limit, room) in [(1, 9), (9, 1), (7, 5), (50, 64), (5000, 5000)] {
                let (mut buffer, mut out) = (buffer_with(splices, &budget), Vec::new());
                while 0 < buffer.unsent_bytes() {
                    send(&mut buffer, limit, room, &mut out);
                }
                assert_eq!(out, expected);
                assert_eq!((buffer.own_capacity(), budget.used_bytes()), (0, 0));
            }
        }
    }

    #[test]
    fn copy_is_counted_once_until_its_last_holder_has_sent_it() {
        let budget = Arc::new(ClientMemoryBudget::new(0));
        let copy = SharedCopy::new(vec![0; 1000]);
        let splices = [Splice { offset: 10, copy }];
        let [mut first, second] = [(); 2].map(|()| buffer_with(&splices, &budget));
        assert_eq!((budget.used_bytes(), second.shared_bytes()), (1000, 1000));
        drop(second);
        send(&mut first, 1009, 1009, &mut Vec::new());
        assert_eq!(budget.used_bytes(), 1000);
        send(&mut first, 1, 1, &mut Vec::new());
        assert_eq!(budget.used_bytes(), 0);
    }
}
