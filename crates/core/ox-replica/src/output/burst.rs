//! Queues a burst of watch events in memory that grows with the events, not with their recipients.
//!
//! Closing one session may delete a hundred thousand znodes that thousands of clients watch. The events
//! are collected in blocks, and all clients with the same selection from a block get one output.
//! Invariant: each client receives its events in order.

use std::ops::Range;

use ox_session::ClientId;

/// A set of a block's events, with one bit for each.
type Selection = u128;

const BLOCK_EVENTS: usize = Selection::BITS as usize;

/// The same events for several clients.
#[derive(Debug)]
pub(super) struct Multicast {
    frames: Frames,
    /// The clients that have yet to get the events, as a part of [`EventBurst::recipients`].
    recipients: Range<usize>,
}

#[derive(Debug)]
enum Frames {
    /// A part of the output buffer.
    Adjacent(Range<usize>),
    /// A selection from the block that begins at this index of [`EventBurst::events`].
    Scattered(usize, Selection),
    /// The contents of [`EventBurst::gathered`].
    Gathered,
}

#[derive(Debug, Default)]
pub(super) struct EventBurst {
    /// The position of each event in the output buffer.
    events: Vec<Range<usize>>,
    block_start: usize,
    /// Each client's selection from the current block, by client ID.
    selections: Vec<Selection>,
    /// The clients whose selection is not empty.
    selecting: Vec<ClientId>,
    recipients: Vec<ClientId>,
    /// The multicasts that have not moved to the output queue.
    completed: Vec<Multicast>,
    gathered: Vec<u8>,
}

impl EventBurst {
    /// Adds the event at `frame` of the output buffer for one client.
    pub(super) fn push(&mut self, client: ClientId, frame: Range<usize>) {
        let slot = client.0 as usize;
        if self.selections.len() <= slot {
            self.selections.resize(slot + 1, 0);
        }
        let count = self.events.len() - self.block_start;
        let joins_last_event = count > 0
            && self.events.last() == Some(&frame)
            && self.selections[slot] >> (count - 1) == 0;
        if !joins_last_event {
            if count == BLOCK_EVENTS {
                self.end_block();
            }
            self.events.push(frame);
        }
        if self.selections[slot] == 0 {
            self.selecting.push(client);
        }
        self.selections[slot] |= 1 << (self.events.len() - self.block_start - 1);
    }

    /// Ends the burst, and returns its outputs in order.
    pub(super) fn finish(&mut self) -> impl Iterator<Item = Multicast> {
        self.end_block();
        self.completed.drain(..)
    }

    /// Returns the next client of `multicast` and its events, and whether that was the last client. No
    /// other multicast may be polled until then.
    pub(super) fn next_recipient<'a>(
        &'a mut self,
        multicast: &mut Multicast,
        buffer: &'a [u8],
    ) -> (ClientId, &'a [u8], bool) {
        if let Frames::Scattered(block_start, selection) = multicast.frames {
            self.gathered.clear();
            for frame in selected(&self.events[block_start..], selection) {
                self.gathered.extend_from_slice(&buffer[frame.clone()]);
            }
            multicast.frames = Frames::Gathered;
        }
        let frames = match &multicast.frames {
            Frames::Adjacent(frames) => &buffer[frames.clone()],
            Frames::Scattered(..) | Frames::Gathered => &self.gathered,
        };
        let client = self.recipients[multicast.recipients.start];
        multicast.recipients.start += 1;
        (client, frames, multicast.recipients.is_empty())
    }

    fn end_block(&mut self) {
        let mut clients = std::mem::take(&mut self.selecting);
        let selections = std::mem::take(&mut self.selections);
        let selection_of = |client: &ClientId| selections[client.0 as usize];
        clients.sort_by_key(selection_of);
        for group in clients.chunk_by(|one, other| selection_of(one) == selection_of(other)) {
            self.push_multicast(selection_of(&group[0]), group);
        }
        self.selections = selections;
        for client in clients.drain(..) {
            self.selections[client.0 as usize] = 0;
        }
        self.selecting = clients;
        self.block_start = self.events.len();
    }

    fn push_multicast(&mut self, selection: Selection, clients: &[ClientId]) {
        let mut events = selected(&self.events[self.block_start..], selection);
        let first = events.next().expect("a recipient has an event").clone();
        let adjacent = events.try_fold(first, |run, next| {
            (run.end == next.start).then_some(run.start..next.end)
        });
        if let (Some(run), Some(last)) = (&adjacent, self.completed.last_mut())
            && let Frames::Adjacent(before) = &mut last.frames
            && before.end == run.start
            && self.recipients[last.recipients.clone()] == *clients
        {
            before.end = run.end;
            return;
        }
        let start = self.recipients.len();
        self.recipients.extend_from_slice(clients);
        self.completed.push(Multicast {
            frames: adjacent.map_or(
                Frames::Scattered(self.block_start, selection),
                Frames::Adjacent,
            ),
            recipients: start..self.recipients.len(),
        });
    }
}

fn selected(block: &[Range<usize>], selection: Selection) -> impl Iterator<Item = &Range<usize>> {
    let mut rest = selection;
    std::iter::from_fn(move || {
        let index = (rest != 0).then(|| rest.trailing_zeros() as usize)?;
        rest &= rest - 1;
        Some(&block[index])
    })
}
