//! The I/O loop that owns a connection's socket.
//!
//! Invariants: requests are sent in call order, and queued requests are batched into one write.
//! Each response must match the oldest pending request, or the connection is closed. A watch event
//! is delivered before any response that followed it. Source: client-protocol.md 3.1, 3.4 and 14;
//! `org.apache.zookeeper.ClientCnxn`.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use ox_jute::{Decoder, Jute};
use ox_proto::{ErrorCode, OpCode, ReplyHeader, RequestHeader, WatcherEvent, Xid, Zxid};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep_until};

use crate::Error;
use crate::error::check_response_code;
use crate::tracker::{RequestEffect, SessionStateTracker};

/// The largest response that the protocol can express. Child lists are not paginated, so a lower
/// limit would make some znodes impossible to list or delete. Memory is allocated only as bytes
/// arrive, never from a length prefix.
pub(crate) const MAX_RESPONSE_SIZE: usize = i32::MAX as usize;

/// The response size, in bytes, above which the input buffer is released instead of reused.
const MAX_REUSED_INPUT_BUFFER: usize = 16 << 20;

/// Maximum number of requests batched into a single socket write.
const MAX_BATCH_SIZE: usize = 256;

/// Size of the output buffer, in bytes, at which the connection stops dequeuing requests.
const MAX_OUTPUT_BUFFER: usize = 1 << 20;

pub(crate) struct QueuedRequest {
    pub(crate) op: OpCode,
    /// The serialized request body.
    pub(crate) body: Vec<u8>,
    pub(crate) reply: oneshot::Sender<Result<Reply, Error>>,
}

/// A successful response.
#[derive(Clone, Debug)]
pub struct Reply {
    /// The zxid of the write or, for a read, the last zxid that the server had applied.
    pub zxid: Zxid,
    /// The serialized response body, which is empty for some operations.
    pub body: Bytes,
}

struct PendingRequest {
    xid: Xid,
    reply: oneshot::Sender<Result<Reply, Error>>,
    /// The update to apply to the managed session's watches or credentials when the response
    /// arrives.
    effect: Option<RequestEffect>,
}

/// The destination of a connection's watch events.
pub(crate) enum EventSink {
    /// Sends events to the [`Events`](crate::Events) stream of a client that does not reconnect
    /// automatically.
    Channel(mpsc::UnboundedSender<(Zxid, WatcherEvent)>),
    /// Sends events to the state tracker of an automatically reconnecting session. The tracker is
    /// also notified of requests and responses.
    Session(Arc<SessionStateTracker>),
}

impl EventSink {
    pub(crate) fn tracker(&self) -> Option<&Arc<SessionStateTracker>> {
        match self {
            Self::Channel(_) => None,
            Self::Session(tracker) => Some(tracker),
        }
    }

    fn send(&self, zxid: Zxid, event: WatcherEvent) {
        match self {
            Self::Channel(sender) => {
                // The receiver may have been dropped.
                let _ = sender.send((zxid, event));
            }
            Self::Session(tracker) => tracker.on_watch_event(zxid, event),
        }
    }
}

/// The state of an established connection.
pub(crate) struct Connection {
    pub(crate) calls: mpsc::Receiver<QueuedRequest>,
    pub(crate) events: EventSink,
    pub(crate) last_zxid: Arc<AtomicI64>,
    pub(crate) session_timeout: Duration,
    pub(crate) input: BytesMut,
    pub(crate) output: BytesMut,
    pub(crate) requests: PendingRequests,
}

/// The requests that await a response, oldest first.
#[derive(Default)]
pub(crate) struct PendingRequests {
    pending: VecDeque<PendingRequest>,
    last_xid: i32,
}

impl Connection {
    /// Runs until every handle is dropped or the connection closes. Pending requests then fail with
    /// [`Error::ConnectionLoss`].
    pub(crate) async fn run(
        mut self,
        reader: impl AsyncRead + Unpin,
        writer: impl AsyncWrite + Unpin,
    ) {
        match self.run_io_loop(reader, writer).await {
            Ok(()) => tracing::debug!("connection closed"),
            Err(cause) => tracing::debug!(%cause, "connection lost"),
        }
    }

    async fn run_io_loop(
        &mut self,
        mut reader: impl AsyncRead + Unpin,
        mut writer: impl AsyncWrite + Unpin,
    ) -> Result<(), ConnectionError> {
        // Like the Java client, ping after one third of the session timeout without a request, and
        // disconnect after two thirds without a response.
        let idle = self.session_timeout / 3;
        let mut batch = Vec::with_capacity(MAX_BATCH_SIZE);
        let mut sent = Instant::now();
        let mut last_received = sent;
        let mut is_flushed = true;
        self.process_frames()?;
        loop {
            tokio::select! {
                biased;
                read = reader.read_buf(&mut self.input) => {
                    if read? == 0 {
                        return Ok(());
                    }
                    last_received = Instant::now();
                    self.process_frames()?;
                }
                count = self.calls.recv_many(&mut batch, MAX_BATCH_SIZE), if self.output.len() < MAX_OUTPUT_BUFFER => {
                    if count == 0 {
                        return Ok(());
                    }
                    for call in batch.drain(..) {
                        let tracker = self.events.tracker();
                        let effect = tracker.and_then(|tracker| tracker.on_request(call.op, &call.body));
                        self.requests.send(call, effect, &mut self.output);
                    }
                }
                written = write_or_flush(&mut writer, &mut self.output), if !(self.output.is_empty() && is_flushed) => {
                    is_flushed = written?;
                    sent = Instant::now();
                }
                () = sleep_until(last_received + 2 * idle) => return Err(ConnectionError::ReadTimeout),
                () = sleep_until(sent + idle), if self.output.is_empty() => {
                    write_ping(&mut self.output);
                }
            }
        }
    }

    /// Decodes every complete frame in the input buffer, and dispatches it as a response or a watch
    /// event.
    fn process_frames(&mut self) -> Result<(), ConnectionError> {
        while let Some(frame) = next_frame(&mut self.input)? {
            self.process_frame(frame)?;
        }
        Ok(())
    }

    fn process_frame(&mut self, frame: Bytes) -> Result<(), ConnectionError> {
        let mut decoder = Decoder::new(&frame).with_limit(MAX_RESPONSE_SIZE);
        let header = ReplyHeader::decode(&mut decoder)?;
        match header.xid {
            Xid::PING => Ok(()),
            Xid::NOTIFICATION => {
                let event = WatcherEvent::decode(&mut decoder)?;
                self.events.send(header.zxid, event);
                Ok(())
            }
            xid => {
                if 0 < header.zxid.0 && 0 < xid.0 {
                    self.last_zxid.store(header.zxid.0, Ordering::Relaxed);
                }
                let body = frame.slice_ref(decoder.remaining());
                let reply = check_response_code(header.err).map(|()| Reply {
                    zxid: header.zxid,
                    body,
                });
                let request = self.requests.remove(xid)?;
                if let (Some(tracker), Some(effect)) = (self.events.tracker(), request.effect) {
                    tracker.on_response(effect, ErrorCode::from_code(header.err));
                }
                // The caller may have cancelled the request.
                let _ = request.reply.send(reply);
                Ok(())
            }
        }
    }
}

impl PendingRequests {
    fn send(&mut self, call: QueuedRequest, effect: Option<RequestEffect>, output: &mut BytesMut) {
        let xid = match call.op {
            OpCode::Auth => Xid::AUTH,
            OpCode::SetWatches | OpCode::SetWatches2 => Xid::SET_WATCHES,
            _ => self.next_xid(),
        };
        write_request(xid, call.op, &call.body, output);
        self.pending.push_back(PendingRequest {
            xid,
            reply: call.reply,
            effect,
        });
    }

    fn next_xid(&mut self) -> Xid {
        self.last_xid = match self.last_xid {
            i32::MAX => 1,
            last => last + 1,
        };
        Xid(self.last_xid)
    }

    /// Removes and returns the pending request with the given `xid`. Auth responses may overtake
    /// other responses; all others must arrive in request order.
    fn remove(&mut self, xid: Xid) -> Result<PendingRequest, ConnectionError> {
        let index = match xid {
            Xid::AUTH => self.pending.iter().position(|call| call.xid == Xid::AUTH),
            _ => self.pending.iter().position(|call| call.xid != Xid::AUTH),
        };
        match index.and_then(|index| self.pending.remove(index)) {
            Some(call) if call.xid == xid => Ok(call),
            _ => Err(ConnectionError::OutOfOrder(xid)),
        }
    }
}

/// Writes as much of `output` as the stream accepts, or flushes the stream if `output` is empty.
/// Returns `true` once everything has been flushed. The explicit flush is needed because a TLS
/// stream may buffer data.
async fn write_or_flush(
    writer: &mut (impl AsyncWrite + Unpin),
    output: &mut BytesMut,
) -> io::Result<bool> {
    if output.is_empty() {
        writer.flush().await.map(|()| true)
    } else {
        writer.write_buf(output).await.map(|_| false)
    }
}

/// The reason for closing a connection.
#[derive(Debug, thiserror::Error)]
enum ConnectionError {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Frame(#[from] ox_jute::FrameError),
    #[error(transparent)]
    Decode(#[from] ox_jute::DecodeError),
    #[error("received an out-of-order response with xid {}", .0.0)]
    OutOfOrder(Xid),
    #[error("timed out waiting for data from the server")]
    ReadTimeout,
}

fn next_frame(input: &mut BytesMut) -> Result<Option<Bytes>, ox_jute::FrameError> {
    let Some(length) = ox_jute::FrameSplitter::new(input, MAX_RESPONSE_SIZE)
        .next_frame()?
        .map(<[u8]>::len)
    else {
        return Ok(None);
    };
    let frame = input.split_to(4 + length).freeze();
    if length > MAX_REUSED_INPUT_BUFFER {
        *input = BytesMut::from(&input[..]);
    }
    Ok(Some(frame.slice(4..)))
}

fn write_request(xid: Xid, op: OpCode, body: &[u8], output: &mut BytesMut) {
    let mut header = Vec::with_capacity(8);
    RequestHeader {
        xid,
        r#type: op.code(),
    }
    .encode(&mut header);
    let length = i32::try_from(header.len() + body.len()).expect("a frame is smaller than 2 GiB");
    output.extend_from_slice(&length.to_be_bytes());
    output.extend_from_slice(&header);
    output.extend_from_slice(body);
}

fn write_ping(output: &mut BytesMut) {
    write_request(Xid::PING, OpCode::Ping, &[], output);
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Sends requests with the opcodes `ops`, delivers responses with the given `xids` in order,
    /// and asserts which requests were completed.
    #[track_caller]
    fn assert_completed_requests(
        ops: &[OpCode],
        xids: &[i32],
        completed: &[usize],
        expect_in_order: bool,
    ) {
        let mut requests = PendingRequests::default();
        let mut output = BytesMut::new();
        let mut callers: Vec<_> = ops
            .iter()
            .map(|&op| {
                let (reply, caller) = oneshot::channel();
                let body = Vec::new();
                requests.send(QueuedRequest { op, body, reply }, None, &mut output);
                caller
            })
            .collect();
        let mut in_order = true;
        for &xid in xids {
            let reply = Ok(Reply {
                zxid: Zxid(1),
                body: Bytes::new(),
            });
            match requests.remove(Xid(xid)) {
                Ok(request) => request.reply.send(reply).unwrap(),
                Err(_) => in_order = false,
            }
        }
        assert_eq!(in_order, expect_in_order);
        let done: Vec<_> = (0..ops.len())
            .filter(|&index| matches!(callers[index].try_recv(), Ok(Ok(_))))
            .collect();
        assert_eq!(done, completed);
    }

    #[test]
    fn responses_must_match_request_order() {
        let reads = [OpCode::GetData, OpCode::Exists, OpCode::GetData];
        assert_completed_requests(&reads, &[1, 2], &[0, 1], true);
        assert_completed_requests(&reads, &[2], &[], false);
        assert_completed_requests(&reads, &[1, 2, 3, 4], &[0, 1, 2], false);
    }

    #[test]
    fn auth_responses_may_arrive_out_of_order() {
        let ops = [OpCode::GetData, OpCode::Auth, OpCode::GetData];
        assert_completed_requests(&ops, &[-4], &[1], true);
        assert_completed_requests(&ops, &[-4, 1, 2], &[0, 1, 2], true);
        assert_completed_requests(&ops, &[1, 2, -4], &[0, 1, 2], true);
        assert_completed_requests(&ops, &[-4, -4], &[1], false);
    }

    #[test]
    fn set_watches_response_must_arrive_in_order() {
        let ops = [OpCode::GetData, OpCode::SetWatches2, OpCode::GetData];
        assert_completed_requests(&ops, &[1, -8, 2], &[0, 1, 2], true);
        assert_completed_requests(&ops, &[-8], &[], false);
    }

    #[test]
    fn xid_wraps_around_to_one() {
        let mut requests = PendingRequests {
            last_xid: i32::MAX,
            ..PendingRequests::default()
        };
        assert_eq!(requests.next_xid(), Xid(1));
    }

    #[test]
    fn partial_frame_is_not_consumed() {
        let mut output = BytesMut::new();
        write_request(Xid(7), OpCode::GetData, b"abc", &mut output);
        let mut part = BytesMut::from(&output[..output.len() - 1]);
        assert!(matches!(next_frame(&mut part), Ok(None)));
        let frame = next_frame(&mut output);
        assert_eq!(
            frame.as_ref().map(|frame| frame.as_deref()),
            Ok(Some(&b"\0\0\0\x07\0\0\0\x04abc"[..]))
        );
        assert!(output.is_empty());
    }
}
