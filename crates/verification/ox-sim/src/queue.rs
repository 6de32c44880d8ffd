//! The queue of events in virtual time.

use std::cmp::Ordering;
use std::collections::BinaryHeap;

use ox_zab::{LinkId, LogSearchResult};

use crate::net::ConnId;

/// The zero-based index of a server's machine.
pub(crate) type NodeIndex = usize;

/// Identifies one start of a server's process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ProcessId {
    pub(crate) node_index: NodeIndex,
    pub(crate) incarnation: u64,
}

/// An event that a server process has scheduled for itself.
#[derive(Debug)]
pub(crate) enum ProcessEvent {
    /// A learner retries a connection attempt.
    Redial(LinkId),
    /// The core's timer of this generation fires.
    Timer(u64),
    /// The disk completes its oldest job.
    Disk,
    /// The server checks whether its transaction log has been idle since this number of batches.
    Idle(u64),
    /// The server writes the next chunk of a snapshot.
    Snapshot,
    /// The server reads the next chunk of a snapshot or log to send to a learner.
    Pull(LinkId),
    /// The server checks the read timeout of a quorum connection.
    ReadTimeout(LinkId),
    /// The server checks whether a client has failed to establish a session within the timeout.
    HandshakeTimeout(ConnId),
    /// A client connection's timer fires, or its socket accepts more output.
    Connection(ConnId),
    /// A closed client connection is reset, unless the client has closed it too.
    Linger(ConnId),
    /// The server finishes searching its transaction log for the records that a learner needs.
    Found(LinkId, LogSearchResult),
    /// The server purges its old snapshots and transaction logs.
    Purge,
}

impl ProcessId {
    pub(crate) fn schedule(self, queue: &mut EventQueue, time: i64, event: ProcessEvent) {
        queue.push(time, SimEvent::Process(self, event));
    }
}

#[derive(Debug)]
pub(crate) enum SimEvent {
    /// The next segment reaches one side of a connection.
    Deliver {
        conn: ConnId,
        side: usize,
    },
    /// The SYN of a connection attempt arrives or is retransmitted.
    Dial {
        dial: usize,
    },
    /// A connection attempt completes.
    Dialed {
        dial: usize,
    },
    Process(ProcessId, ProcessEvent),
    /// A machine's process starts, unless the machine has restarted since.
    Start(ProcessId),
    /// A client's timer fires.
    Client {
        client: usize,
        turn: u64,
    },
    /// A server has read some of a client's bytes, so that the client may send more.
    ClientWritable {
        client: usize,
    },
    /// A client's next operation is due.
    Operation {
        number: usize,
    },
    /// The next marker znode, which is used to detect data loss, is due to be written.
    Marker,
    /// A deadline expires, such as the end of a wait between two simulated operator actions.
    Wake,
    /// A fault begins.
    Fault {
        number: usize,
    },
    FaultEnds {
        number: usize,
    },
}

struct ScheduledEvent {
    at: i64,
    number: u64,
    /// Whether the event is already due and only waits for a paused server.
    is_deferred: bool,
    event: SimEvent,
}

impl Ord for ScheduledEvent {
    fn cmp(&self, other: &Self) -> Ordering {
        (other.at, other.number).cmp(&(self.at, self.number))
    }
}

impl PartialOrd for ScheduledEvent {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for ScheduledEvent {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other) == Ordering::Equal
    }
}

impl Eq for ScheduledEvent {}

/// The queue of scheduled simulation events. Events with the same time are delivered in insertion
/// order.
#[derive(Default)]
pub(crate) struct EventQueue {
    heap: BinaryHeap<ScheduledEvent>,
    number: u64,
}

impl EventQueue {
    pub(crate) fn push(&mut self, time: i64, event: SimEvent) {
        self.schedule(time, false, event);
    }

    /// Postpones an event of a paused server until the planned end of the pause.
    pub(crate) fn defer(&mut self, until: i64, event: SimEvent) {
        self.schedule(until, true, event);
    }

    /// Makes all deferred events due at `now`, for pauses that end earlier than planned.
    pub(crate) fn release_deferred(&mut self, now: i64) {
        let mut events = std::mem::take(&mut self.heap).into_vec();
        for event in events.iter_mut().filter(|event| event.is_deferred) {
            event.at = now;
        }
        self.heap = events.into();
    }

    fn schedule(&mut self, time: i64, is_deferred: bool, event: SimEvent) {
        self.number += 1;
        let number = self.number;
        self.heap.push(ScheduledEvent {
            at: time,
            number,
            is_deferred,
            event,
        });
    }

    pub(crate) fn pop(&mut self) -> Option<(i64, SimEvent)> {
        self.heap.pop().map(|item| (item.at, item.event))
    }

    /// Returns the time of the next event.
    pub(crate) fn next_event_time(&self) -> Option<i64> {
        self.heap.peek().map(|item| item.at)
    }
}
