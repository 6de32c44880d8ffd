//! The task that reads and writes one link's socket.

use std::future::{pending, poll_fn};
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::Poll;
use std::time::Duration;

use ox_tls::MaybeTlsStream;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, timeout, timeout_at};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::event::{CloseReason, LinkEvent};
use super::inbound::{DecodeOutcome, InboundDecoder, IncomingSnapshot};
use super::link::SharedLinkState;
use super::outbound::Source;
use super::queue::{LinkWrite, QueueSizes};
use super::receive_limit::packet_memory;
use super::settings::LinkSettings;

/// The buffer space reserved for each read.
const READ_BUFFER_SIZE: usize = 64 << 10;

/// The buffer space reserved for each read of a snapshot. It is larger because the data of each read
/// is handed to a blocking thread.
const SNAPSHOT_READ_BUFFER_SIZE: usize = 512 << 10;

/// The maximum capacity in bytes of an empty receive buffer. A larger buffer is freed once it is
/// empty.
const MAX_IDLE_CAPACITY: usize = 1 << 20;

/// The number of bytes read from a streaming source for each socket write.
const SOURCE_CHUNK_BYTES: usize = 256 << 10;

/// The minimum interval between reports that a packet is still arriving, or a source still being sent.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(100);

/// The state shared by the tasks that serve leader-learner connections.
pub(super) struct SharedTransportState<E> {
    pub(super) settings: LinkSettings,
    pub(super) events: mpsc::Sender<E>,
    pub(super) tasks: TaskTracker,
    pub(super) stop: CancellationToken,
}

/// Serves a leader-learner connection until it closes, and returns the reason why it closed.
pub(super) async fn run_quorum_connection<E: From<LinkEvent>>(
    shared: &SharedLinkState,
    stream: MaybeTlsStream,
    decoder: InboundDecoder,
    events: &mpsc::Sender<E>,
) -> CloseReason {
    // The halves of a TLS stream do not expose their socket.
    let socket = stream.tcp_stream().as_fd().try_clone_to_owned().ok();
    let (reader, writer) = stream.into_split();
    // A report is dropped if the owner is behind, because the next one replaces it.
    let report_progress = || {
        let _ = events.try_send(LinkEvent::Sending { link: shared.id }.into());
    };
    tokio::select! {
        ended = run_receive_loop(shared, reader, decoder, events) => match ended {
            Ok(never) => match never {},
            Err(reason) => reason,
        },
        ended = run_send_loop(shared, writer, socket, report_progress) => match ended {
            Ok(never) => match never {},
            Err(reason) => reason,
        },
        () = shared.outbound.wait_for_overflow() => CloseReason::Backlog(shared.outbound.queued_bytes()),
    }
}

/// Runs the future `connection_future` and then emits an event reporting that the connection has
/// closed. No event is emitted if the connection's handle is dropped first.
pub(super) async fn run_until_closed<E: From<LinkEvent>>(
    shared: Arc<SharedLinkState>,
    events: &mpsc::Sender<E>,
    connection_future: impl Future<Output = CloseReason>,
) {
    let mut connection = pin!(async {
        let reason = connection_future.await;
        shared.outbound.close();
        tracing::debug!(link = shared.id.0, %reason, "link closed");
        let link = shared.id;
        emit_event(&shared, events, LinkEvent::Closed { link, reason }).await;
    });
    tokio::select! {
        () = shared.dropped.cancelled() => {
            // This task may not have run since the last flush. Write what the socket accepts now.
            let _ = poll_fn(|cx| Poll::Ready(connection.as_mut().poll(cx))).await;
        }
        () = &mut connection => {}
    }
    shared.outbound.close();
}

/// Sends an event to the connection's owner, and closes the connection if the event receiver has
/// been dropped. Never completes if the connection's handle has been dropped.
pub(super) async fn emit_event<E: From<LinkEvent>>(
    shared: &SharedLinkState,
    events: &mpsc::Sender<E>,
    event: LinkEvent,
) {
    if shared.dropped.is_cancelled() {
        return pending().await;
    }
    if events.send(event.into()).await.is_err() {
        shared.dropped.cancel();
    }
}

/// An uninhabited type for the read and write loops, which return only on error.
pub(super) enum Never {}

pub(super) async fn run_receive_loop<E: From<LinkEvent>>(
    shared: &SharedLinkState,
    reader: impl AsyncRead,
    mut decoder: InboundDecoder,
    events: &mpsc::Sender<E>,
) -> Result<Never, CloseReason> {
    let mut reader = pin!(reader);
    let link = shared.id;
    // When the owner last heard of the packet that is arriving.
    let mut reported_at = None;
    let mut received_bytes = 0;
    loop {
        loop {
            let step;
            (decoder, step) = run_decode_step(decoder).await;
            match step? {
                DecodeOutcome::More => break,
                DecodeOutcome::Packets(packets) => {
                    reported_at = None;
                    received_bytes += packet_memory(&packets) as u64;
                    emit_event(shared, events, LinkEvent::Packets { link, packets }).await
                }
                DecodeOutcome::Snapshot(IncomingSnapshot { zxid, sink }) => {
                    emit_event(shared, events, LinkEvent::Snapshot { link, zxid, sink }).await
                }
            }
        }
        if decoder.has_fragments_from_learner() && !shared.has_negotiated.load(Relaxed) {
            return Err(CloseReason::UnexpectedFragment);
        }
        if decoder.has_partial_packet()
            && PROGRESS_INTERVAL <= reported_at.get_or_insert_with(Instant::now).elapsed()
        {
            reported_at = Some(Instant::now());
            emit_event(shared, events, LinkEvent::Receiving { link }).await;
        }
        if decoder.is_in_snapshot() {
            decoder.buffer_mut().reserve(SNAPSHOT_READ_BUFFER_SIZE);
        }
        shared.receive_limit.wait_for_room(received_bytes).await;
        if read_with_timeout(shared, &mut reader, decoder.buffer_mut()).await? == 0 {
            return if decoder.is_at_packet_boundary() {
                Err(CloseReason::Ended)
            } else {
                Err(CloseReason::Broken(io::ErrorKind::UnexpectedEof.into()))
            };
        }
    }
}

/// Reads more bytes, within the read timeout. The timeout starts only after any snapshot or log
/// transfer to the peer has finished, because no response is expected before then.
async fn read_with_timeout(
    shared: &SharedLinkState,
    reader: &mut (impl AsyncRead + Unpin),
    buffer: &mut Vec<u8>,
) -> Result<usize, CloseReason> {
    if buffer.is_empty() && MAX_IDLE_CAPACITY < buffer.capacity() {
        *buffer = Vec::new();
    }
    buffer.reserve(READ_BUFFER_SIZE);
    let mut from = Instant::now();
    loop {
        match timeout_at(from + shared.read_timeout(), reader.read_buf(buffer)).await {
            Ok(read) => return read.map_err(CloseReason::Broken),
            Err(_) => match shared.read_timeout_restart_after(from) {
                Some(later) => from = later,
                None => return Err(CloseReason::ReadTimeout),
            },
        }
    }
}

/// Runs one decoding step, on a blocking thread if it loads snapshot data.
async fn run_decode_step(
    mut decoder: InboundDecoder,
) -> (InboundDecoder, Result<DecodeOutcome, CloseReason>) {
    let slow = decoder.may_block();
    let step = move || {
        let step = decoder.decode_next();
        (decoder, step)
    };
    if slow {
        run_blocking(step).await
    } else {
        step()
    }
}

/// Writes the queued data. `socket` is used once, to limit its buffer when overtaking is turned on.
/// `report_progress` is called while a source is being written.
pub(super) async fn run_send_loop(
    shared: &SharedLinkState,
    writer: impl AsyncWrite,
    mut socket: Option<OwnedFd>,
    report_progress: impl Fn(),
) -> Result<Never, CloseReason> {
    let mut writer = pin!(writer);
    loop {
        match shared.outbound.next().await {
            LinkWrite::Chunk(chunk) => {
                if let Some(socket) = socket.take_if(|_| chunk.limits_socket) {
                    // Best effort: without the limit, urgent packets wait for a full socket buffer.
                    let _ = ox_platform::current()
                        .limit_unsent_bytes(socket.as_fd(), QueueSizes::DEFAULT.socket_bytes);
                }
                write_all_with_timeout(shared, &mut writer, &chunk.bytes, || {}).await?;
                shared.outbound.on_written(chunk);
            }
            LinkWrite::Source(source) => {
                write_source(shared, &mut writer, source, &report_progress).await?
            }
        }
    }
}

/// Writes all bytes. Each partial write restarts the timeout and calls `on_progress`.
async fn write_all_with_timeout(
    shared: &SharedLinkState,
    writer: &mut (impl AsyncWrite + Unpin),
    mut bytes: &[u8],
    mut on_progress: impl FnMut(),
) -> Result<(), CloseReason> {
    while !bytes.is_empty() {
        match timeout(shared.read_timeout(), writer.write(bytes)).await {
            Err(_) => return Err(CloseReason::WriteTimeout),
            Ok(Err(error)) => return Err(CloseReason::Broken(error)),
            Ok(Ok(0)) => return Err(CloseReason::Broken(io::ErrorKind::WriteZero.into())),
            Ok(Ok(taken)) => bytes = &bytes[taken..],
        }
        on_progress();
    }
    // With TLS, written data may still be buffered.
    match timeout(shared.read_timeout(), writer.flush()).await {
        Err(_) => Err(CloseReason::WriteTimeout),
        Ok(flushed) => flushed.map_err(CloseReason::Broken),
    }
}

/// Reads a streaming data source, such as a snapshot, on a blocking thread and writes its bytes to
/// the socket.
async fn write_source(
    shared: &SharedLinkState,
    writer: &mut (impl AsyncWrite + Unpin),
    mut source: Box<dyn Source>,
    report_progress: impl Fn(),
) -> Result<(), CloseReason> {
    let mut reported_at = Instant::now();
    let mut on_progress = || {
        shared.restart_read_timeout();
        if reported_at.elapsed() >= PROGRESS_INTERVAL {
            reported_at = Instant::now();
            report_progress();
        }
    };
    let mut chunk = Vec::new();
    loop {
        let produced;
        (source, chunk, produced) = run_blocking(move || {
            let produced = fill_chunk(source.as_mut(), &mut chunk);
            (source, chunk, produced)
        })
        .await;
        let more = produced.map_err(CloseReason::Source)?;
        write_all_with_timeout(shared, writer, &chunk, &mut on_progress).await?;
        if !more {
            return Ok(());
        }
        chunk.clear();
    }
}

fn fill_chunk(source: &mut dyn Source, chunk: &mut Vec<u8>) -> io::Result<bool> {
    while chunk.len() < SOURCE_CHUNK_BYTES {
        if !source.read_next_chunk(chunk)? {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Runs `task` on the blocking thread pool.
async fn run_blocking<T: Send + 'static>(task: impl FnOnce() -> T + Send + 'static) -> T {
    match spawn_blocking(task)
        .await
        .map_err(|error| error.try_into_panic())
    {
        Ok(done) => done,
        Err(Ok(panic)) => std::panic::resume_unwind(panic),
        // The runtime is shutting down, and this task with it.
        Err(Err(_)) => pending().await,
    }
}
