//! The core's ordered output queue, backed by one byte arena.
//!
//! Transactions are emitted as one batch, after the other outputs or before the next disk request.
//! Consecutive responses to one client are coalesced.
//!
//! Invariant: all other outputs keep their order, so a watch event is queued before the response to
//! its transaction, and before any read that can see the change. An event for many clients is
//! encoded once, and in a [burst] it is also queued once.

pub(crate) mod batch;
mod burst;
pub(crate) mod events;
mod held;
pub(crate) mod mode;
pub(crate) mod reads;
pub(crate) mod state_image;

use std::collections::VecDeque;
use std::ops::Range;

use ox_proto::time::MonotonicMs;
use ox_proto::{EventType, SessionId, Zxid};
use ox_session::ClientId;
use ox_state::Database;
use ox_zab::{DiskRequest, LinkId, NetworkAction};

use crate::output::batch::TxnBatch;
use crate::output::burst::{EventBurst, Multicast};
use crate::output::events::CoreEvent;
use crate::output::held::HeldOutput;
use crate::output::mode::ServerMode;
use crate::output::reads::OutputRoom;
use crate::output::state_image::SyncSnapshotEncoder;
use crate::protocol::reply;
use crate::protocol::request::ResponseInfo;
use crate::reads::sharing::Splice;
use crate::writes::audit::AuditEntry;

/// Why the requests of a session's new connection must wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PauseReason {
    /// An earlier connection to this server has requests in flight. As in Apache ZooKeeper, pings wait
    /// too.
    Predecessor,
    /// The session's move or last write has not been applied. Pings are answered.
    Move,
}

/// An I/O action that the core asks its caller to perform. Borrowed bytes are valid
/// until the next call to [`Core`](crate::Core).
#[derive(Debug)]
pub enum CoreOutput<'a> {
    /// Append these transactions to the log. The caller must report `Flushed` once they are
    /// durable.
    Append(TxnBatch),
    /// Queue these frames for a client.
    Send {
        /// The connection to send the frames on.
        client: ClientId,
        /// One or more complete frames.
        frames: &'a [u8],
        /// The requests that the frames respond to, each with its response length. Empty for watch
        /// events.
        answers: &'a [(ResponseInfo, usize)],
    },
    /// Queue a response that shares a copy.
    SendShared {
        /// The connection to send the response on.
        client: ClientId,
        /// The frame without the copy.
        frame: &'a [u8],
        /// The request that the frame responds to.
        answer: ResponseInfo,
        /// The copy, and its position in `frame`.
        splice: Splice,
    },
    /// The connection's session is established, and it may send requests.
    Established {
        /// The connection whose session was established.
        client: ClientId,
        /// The new or reattached session.
        session: SessionId,
        /// The negotiated timeout in milliseconds.
        timeout_ms: i32,
        /// The last applied zxid if the session is new, or `None` if the client resumed an existing
        /// session.
        created: Option<Zxid>,
        /// The framed connect response.
        frame: &'a [u8],
    },
    /// Pause or resume the requests of a connection. A pause begins before [`Self::Established`].
    Pause {
        /// The session's new connection.
        client: ClientId,
        /// The current reason, or `None` if the pause ends.
        reason: Option<PauseReason>,
    },
    /// A quorum has confirmed the activity of a connection's session. From the first of these on, the
    /// driver follows [`SessionLease`](crate::SessionLease) when it sends output or records activity.
    Confirmed {
        /// The session's connection.
        client: ClientId,
        /// The time of the confirmed activity.
        at_ms: MonotonicMs,
    },
    /// The connection's next close must not send the output that its lease withholds, because that
    /// would restart the client's timer.
    Aborted {
        /// The connection that is about to be closed.
        client: ClientId,
    },
    /// Close the connection after sending all queued frames.
    Close {
        /// The connection to close.
        client: ClientId,
    },
    /// The core has released the connection, and its ID may be reused.
    Release {
        /// The connection whose ID may be reused.
        client: ClientId,
    },
    /// Perform a disk request after all earlier appends.
    Disk(Box<DiskRequest>),
    /// Perform a network action on the connections to other ensemble members.
    Network(NetworkAction),
    /// Send a snapshot (SNAP) to a learner.
    State {
        /// The connection to the learner.
        link: LinkId,
        /// The first chunk of the snapshot, which may be the entire snapshot.
        begin: Vec<u8>,
        /// The serializer for the remaining chunks, if any.
        image: Box<SyncSnapshotEncoder>,
    },
    /// The server's mode has changed.
    Mode {
        /// The new mode, or `None` if the server is not serving.
        mode: Option<ServerMode>,
        /// The leader's epoch, or 0 if there is no leader.
        epoch: u32,
    },
}

#[derive(Debug)]
enum QueuedOutput {
    /// An output that borrows nothing from the queue.
    Ready(CoreOutput<'static>),
    Events(Multicast),
    Send {
        client: ClientId,
        frames: Range<usize>,
        answers: Range<usize>,
    },
    SendShared {
        client: ClientId,
        frame: Range<usize>,
        answer: ResponseInfo,
        splice: Splice,
    },
    Established {
        client: ClientId,
        session: SessionId,
        timeout_ms: i32,
        created: Option<Zxid>,
        frame: Range<usize>,
    },
}

/// The queue of outputs that have not been polled yet.
#[derive(Debug, Default)]
pub(crate) struct OutputQueue {
    bytes: Vec<u8>,
    answers: Vec<(ResponseInfo, usize)>,
    steps: VecDeque<QueuedOutput>,
    /// Transactions to append to the log after all other queued outputs.
    pub(crate) log: TxnBatch,
    /// The room for the responses to reads, which they use up.
    pub(crate) room: OutputRoom,
    /// Audit log entries, which the caller fetches separately from the other outputs.
    pub(crate) audited: Vec<AuditEntry>,
    /// Events for operators. In `steps`, they would interrupt the coalescing of watch events.
    pub(crate) reported: Vec<CoreEvent>,
    /// The most recently encoded watch event, whose bytes are shared by all clients that receive
    /// it.
    event: Option<(Zxid, EventType, String, Range<usize>)>,
    /// The number of watch events that have been queued with no other output in between.
    consecutive_events: usize,
    /// The bursts of watch events in this turn.
    burst: Option<Box<EventBurst>>,
    /// While connections are held, their responses and watch events.
    held: Option<HeldOutput>,
}

impl OutputQueue {
    /// The maximum capacity in bytes that the frame buffer retains when the queue is empty.
    const MAX_RETAINED_BYTES: usize = 1 << 20;

    /// The number of entries for which the queue keeps room when it is empty.
    const MAX_RETAINED_STEPS: usize = 16 << 10;

    /// The number of consecutive watch events from which they form a burst. For fewer, grouping the
    /// recipients would cost more than it saves.
    const BURST_THRESHOLD_EVENTS: usize = 64;

    /// Returns the next output.
    #[inline]
    pub(crate) fn poll(&mut self) -> Option<CoreOutput<'_>> {
        self.end_burst();
        let Some(step) = self.steps.pop_front() else {
            return self.finish_turn().map(CoreOutput::Append);
        };
        Some(match step {
            QueuedOutput::Ready(output) => output,
            QueuedOutput::Events(multicast) => self.poll_multicast(multicast),
            QueuedOutput::Send {
                client,
                frames,
                answers,
            } => CoreOutput::Send {
                client,
                frames: &self.bytes[frames],
                answers: &self.answers[answers],
            },
            QueuedOutput::SendShared {
                client,
                frame,
                answer,
                splice,
            } => CoreOutput::SendShared {
                client,
                frame: &self.bytes[frame],
                answer,
                splice,
            },
            QueuedOutput::Established {
                client,
                session,
                timeout_ms,
                created,
                frame,
            } => CoreOutput::Established {
                client,
                session,
                timeout_ms,
                created,
                frame: &self.bytes[frame],
            },
        })
    }

    #[inline(never)]
    fn poll_multicast(&mut self, mut multicast: Multicast) -> CoreOutput<'_> {
        let burst = self.burst.as_mut().expect("a burst outlives its outputs");
        let (client, frames, is_last) = burst.next_recipient(&mut multicast, &self.bytes);
        if !is_last {
            self.steps.push_front(QueuedOutput::Events(multicast));
        }
        CoreOutput::Send {
            client,
            frames,
            answers: &[],
        }
    }

    /// Resets the empty queue, and returns the transactions to log.
    fn finish_turn(&mut self) -> Option<TxnBatch> {
        self.bytes.clear();
        self.bytes.shrink_to(Self::MAX_RETAINED_BYTES);
        self.answers.clear();
        if self.steps.capacity().max(self.answers.capacity()) > Self::MAX_RETAINED_STEPS {
            self.steps = VecDeque::new();
            self.answers = Vec::new();
        }
        self.burst = None;
        self.event = None;
        if !self.reported.is_empty() {
            self.reported = Vec::new();
        }
        self.log.take_if_not_empty()
    }

    /// Queues a response.
    #[inline]
    pub(crate) fn push_response(
        &mut self,
        client: ClientId,
        response_info: ResponseInfo,
        write: impl FnOnce(&mut Vec<u8>),
    ) {
        if let Some(held) = &mut self.held {
            return held.push(client, Some(response_info), write);
        }
        let frames = self.write(write);
        self.push_written_response(client, response_info, frames);
    }

    #[inline]
    fn push_written_response(
        &mut self,
        client: ClientId,
        response_info: ResponseInfo,
        frames: Range<usize>,
    ) {
        let place = self.answers.len();
        self.answers.push((response_info, frames.len()));
        match self.steps.back_mut() {
            Some(QueuedOutput::Send {
                client: last,
                frames: before,
                answers: response_info,
            }) if *last == client
                && response_info.start < response_info.end
                && before.end == frames.start =>
            {
                (before.end, response_info.end) = (frames.end, place + 1);
            }
            _ => self.push(QueuedOutput::Send {
                client,
                frames,
                answers: place..place + 1,
            }),
        }
    }

    /// Queues frames that are not responses to pipelined requests.
    pub(crate) fn send(&mut self, client: ClientId, write: impl FnOnce(&mut Vec<u8>)) {
        let frames = self.write(write);
        self.push(QueuedOutput::Send {
            client,
            frames,
            answers: 0..0,
        });
    }

    /// Queues a connect response.
    pub(crate) fn push_connect_response(
        &mut self,
        client: ClientId,
        session: SessionId,
        timeout_ms: i32,
        creation_zxid: Option<Zxid>,
        write: impl FnOnce(&mut Vec<u8>),
    ) {
        let frame = self.write(write);
        self.push(QueuedOutput::Established {
            client,
            session,
            timeout_ms,
            created: creation_zxid,
            frame,
        });
    }

    /// Queues a watch event for one client.
    pub(crate) fn push_event(
        &mut self,
        client: ClientId,
        zxid: Zxid,
        event: EventType,
        path: &str,
    ) {
        if let Some(held) = &mut self.held {
            let write = |out: &mut _| reply::write_watch_event(out, zxid, event, path);
            return held.push(client, None, write);
        }
        let frames = match &self.event {
            Some((z, e, p, frames)) if (*z, *e, p.as_str()) == (zxid, event, path) => {
                frames.clone()
            }
            _ => {
                let frames = self.write(|out| reply::write_watch_event(out, zxid, event, path));
                self.event = Some((zxid, event, path.to_owned(), frames.clone()));
                frames
            }
        };
        self.consecutive_events += 1;
        if self.consecutive_events > Self::BURST_THRESHOLD_EVENTS {
            return self.burst.get_or_insert_default().push(client, frames);
        }
        self.steps.push_back(QueuedOutput::Send {
            client,
            frames,
            answers: 0..0,
        });
    }

    #[inline]
    fn push_ready(&mut self, output: CoreOutput<'static>) {
        self.push(QueuedOutput::Ready(output));
    }

    #[inline]
    fn push(&mut self, output: QueuedOutput) {
        self.end_burst();
        self.steps.push_back(output);
    }

    fn end_batch(&mut self) {
        if let Some(batch) = self.log.take_if_not_empty() {
            self.push_ready(CoreOutput::Append(batch));
        }
    }

    #[inline]
    fn end_burst(&mut self) {
        if std::mem::take(&mut self.consecutive_events) > Self::BURST_THRESHOLD_EVENTS {
            self.queue_burst();
        }
    }

    #[cold]
    fn queue_burst(&mut self) {
        if let Some(burst) = &mut self.burst {
            self.steps.extend(burst.finish().map(QueuedOutput::Events));
        }
    }

    /// Closes a connection after its output.
    pub(crate) fn close(&mut self, client: ClientId) {
        if !(self.held.as_mut()).is_some_and(|held| held.close_later(client)) {
            self.push_ready(CoreOutput::Close { client });
        }
    }

    #[cold]
    pub(crate) fn report(&mut self, event: CoreEvent) {
        self.reported.push(event);
    }

    pub(crate) fn push_pause(&mut self, client: ClientId, reason: Option<PauseReason>) {
        self.push_ready(CoreOutput::Pause { client, reason });
    }

    pub(crate) fn push_confirmation(&mut self, client: ClientId, at_ms: MonotonicMs) {
        self.push_ready(CoreOutput::Confirmed { client, at_ms });
    }

    pub(crate) fn push_abort(&mut self, client: ClientId) {
        self.push_ready(CoreOutput::Aborted { client });
    }

    pub(crate) fn push_release(&mut self, client: ClientId) {
        self.discard_held_output(client);
        self.push_ready(CoreOutput::Release { client });
    }

    /// Withholds responses and watch events from now on.
    pub(crate) fn begin_hold(&mut self) {
        self.held = Some(HeldOutput::default());
    }

    /// Queues the withheld output.
    pub(crate) fn end_hold(&mut self) {
        for (client, held) in self.held.take().unwrap_or_default().into_clients() {
            let mut rest = &held.bytes[..];
            for (length, info) in held.frames {
                let frame;
                (frame, rest) = rest.split_at(length);
                let write = |out: &mut Vec<u8>| out.extend_from_slice(frame);
                match info {
                    Some(info) => self.push_response(client, info, write),
                    None => self.send(client, write),
                }
            }
            if held.closes {
                self.close(client);
            }
        }
    }

    /// Ends the hold without sending the withheld output.
    pub(crate) fn discard_all_held_output(&mut self) {
        for (client, held) in self.held.take().unwrap_or_default().into_clients() {
            if held.closes {
                self.close(client);
            }
        }
    }

    pub(crate) fn discard_held_output(&mut self, client: ClientId) {
        if let Some(held) = &mut self.held {
            held.discard(client);
        }
    }

    /// Returns whether withheld output has been dropped because there was too much.
    pub(crate) fn is_held_output_full(&self) -> bool {
        self.held.as_ref().is_some_and(HeldOutput::is_full)
    }

    /// Starts sending a snapshot of the current database to a learner.
    pub(crate) fn push_snapshot_transfer(&mut self, link: LinkId, database: &Database) {
        let mut begin = Vec::new();
        let image = Box::new(SyncSnapshotEncoder::begin_snapshot(database, &mut begin));
        self.push_ready(CoreOutput::State { link, begin, image });
    }

    pub(crate) fn push_disk_request(&mut self, request: Box<DiskRequest>) {
        self.end_batch();
        self.push_ready(CoreOutput::Disk(request));
    }

    #[inline]
    pub(crate) fn push_network_output(&mut self, output: NetworkAction) {
        self.push_ready(CoreOutput::Network(output));
    }

    pub(crate) fn push_mode_change(&mut self, mode: Option<ServerMode>, epoch: u32) {
        self.end_batch();
        self.push_ready(CoreOutput::Mode { mode, epoch });
    }

    fn write(&mut self, write: impl FnOnce(&mut Vec<u8>)) -> Range<usize> {
        let start = self.bytes.len();
        write(&mut self.bytes);
        start..self.bytes.len()
    }
}

#[cfg(test)]
mod tests {
    use ox_proto::{OpCode, Xid};

    use std::collections::BTreeMap;

    use super::*;

    /// Drains the queue, and returns the bytes and the number of queue entries for each client.
    fn collect_sent_bytes(queue: &mut OutputQueue) -> BTreeMap<ClientId, (Vec<u8>, usize)> {
        let mut sent = BTreeMap::<_, (Vec<u8>, usize)>::new();
        while let Some(output) = queue.poll() {
            let CoreOutput::Send { client, frames, .. } = output else {
                panic!("{output:?}");
            };
            let (bytes, pieces) = sent.entry(client).or_default();
            bytes.extend_from_slice(frames);
            *pieces += 1;
        }
        sent
    }

    #[test]
    fn coalescing_preserves_ordering_barriers() {
        let (mut effects, client) = (OutputQueue::default(), ClientId(1));
        for n in 1..=6 {
            effects.log.push(Zxid(n.into()), |out| out.push(0));
            let answers = ResponseInfo {
                op: OpCode::SetData,
                xid: Xid(n),
                received: 0,
                write: true,
            };
            effects.push_response(if n == 6 { ClientId(2) } else { client }, answers, |out| {
                out.push(0)
            });
            match n {
                2 => effects.push_event(client, Zxid(2), EventType::NodeDeleted, "/"),
                4 => effects.push_disk_request(Box::new(DiskRequest::Reload)),
                _ => {}
            }
        }
        let mut told = Vec::new();
        while let Some(output) = effects.poll() {
            told.push(match output {
                CoreOutput::Append(batch) => format!("log {}", batch.iter().len()),
                CoreOutput::Send { answers: [], .. } => "event".into(),
                CoreOutput::Send { answers, .. } => {
                    answers.iter().map(|(it, _)| it.xid.0.to_string()).collect()
                }
                _ => "disk".into(),
            });
        }
        assert_eq!(
            told,
            ["12", "event", "34", "log 4", "disk", "5", "6", "log 2"]
        );
    }

    #[test]
    fn event_burst_is_coalesced_in_per_client_order() {
        let clients = [1, 2, 3].map(ClientId);
        let mut effects = OutputQueue::default();
        let mut expected = BTreeMap::<_, Vec<u8>>::new();
        for n in 0..3000 {
            let path = format!("/{n}");
            for client in clients {
                // One client watches only every second znode.
                if client == clients[2] && n % 2 == 1 {
                    continue;
                }
                effects.push_event(client, Zxid(7), EventType::NodeDeleted, &path);
                let wanted = expected.entry(client).or_default();
                reply::write_watch_event(wanted, Zxid(7), EventType::NodeDeleted, &path);
            }
            if n == 2000 {
                // Events are not reordered across another output.
                effects.send(clients[0], |out| out.push(9));
                expected.entry(clients[0]).or_default().push(9);
            }
        }
        let sent = collect_sent_bytes(&mut effects);
        for client in clients {
            assert!(sent[&client].0 == expected[&client], "{client:?}");
        }
        let pieces = clients.map(|client| sent[&client].1);
        assert!(pieces.iter().all(|count| *count < 100), "{pieces:?}");
        assert!(effects.poll().is_none());
    }

    #[test]
    fn interleaved_burst_is_queued_once_and_its_memory_is_freed() {
        let mut effects = OutputQueue::default();
        for n in 0..10_000 {
            for client in (1..=100).map(ClientId) {
                effects.push_event(client, Zxid(7), EventType::NodeDeleted, &format!("/a/{n}"));
            }
            effects.push_event(ClientId(0), Zxid(7), EventType::NodeChildrenChanged, "/a");
        }
        effects.end_burst();
        assert!(effects.steps.len() < 500, "{}", effects.steps.len());
        for client in (0..100_000).map(ClientId) {
            effects.send(client, |_| {});
        }
        let sent = collect_sent_bytes(&mut effects);
        assert!(sent[&ClientId(1)].0 == sent[&ClientId(100)].0);
        assert!(effects.burst.is_none() && effects.steps.capacity() == 0);
    }
}
