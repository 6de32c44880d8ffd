//! Sends and receives length-prefixed messages on an established election connection.
//!
//! Invariant: only complete messages are delivered, and memory is allocated as bytes arrive, not
//! from the length prefix. Source: `QuorumCnxManager.SendWorker`, `RecvWorker`; quorum.md 2.3.

use std::io::{self, Cursor};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use bytes::Bytes;
use ox_proto::{InitialMessage, InitialMessageParseResult, Notification, ServerId};
use ox_tls::MaybeTlsStream;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::time::timeout;

use super::SharedElectionState;
use super::peers::ConnectionHandle;
use super::support::Implementation;
use crate::socket;

/// Serves a connection until it fails or is replaced, or until the election transport stops.
/// `buffered_bytes` holds bytes that have already been read from the stream. If the peer closed the
/// connection and no other has replaced it, a close event is queued.
pub(super) async fn run_election_connection(
    mesh: Arc<SharedElectionState>,
    stream: MaybeTlsStream,
    buffered_bytes: Vec<u8>,
    connection: ConnectionHandle,
) {
    let (server, number) = (connection.server, connection.number);
    mesh.support.forget(server);
    if let Ok(address) = stream.peer_addr() {
        mesh.peers
            .lock()
            .set_remote_ip(server, number, address.ip());
    }
    let (reader, mut writer) = stream.into_split();
    let mut reader = Cursor::new(buffered_bytes).chain(reader);
    let ended = tokio::select! {
        () = mesh.stop.cancelled() => None,
        () = connection.replaced.cancelled() => None,
        ended = receive_messages(&mesh, server, &mut reader) => Some(ended),
        ended = send_queued_messages(&mesh, &connection, &mut writer) => Some(ended),
    };
    if ended.is_some() {
        mesh.support.forget(server);
    } else if connection.is_being_replaced.load(Ordering::Relaxed) {
        // The peer closes this connection once it has accepted the new one. If it were closed
        // earlier, a peer that was merely slow would conclude that this server is down.
        let mut sink = tokio::io::sink();
        let drain = tokio::io::copy(&mut reader, &mut sink);
        let drain = timeout(mesh.settings.handshake_timeout, drain);
        mesh.stop.run_until_cancelled(drain).await;
    }
    let mut is_lost = false;
    let by_peer = match ended {
        None => false,
        Some(Ok(())) => {
            tracing::debug!(sid = server.0, "election connection closed");
            true
        }
        Some(Err(error)) => {
            tracing::warn!(sid = server.0, %error, "election connection failed");
            is_lost = socket::is_unreachable_error(&error);
            // On invalid data, it is this server that closed the connection.
            error.kind() != io::ErrorKind::InvalidData
        }
    };
    // Hold the lock for both steps, so that a new connection's first message cannot precede the
    // close event.
    let mut peers = mesh.peers.lock();
    let is_gone = peers.on_closed(server, number, Instant::now());
    if by_peer && is_gone {
        mesh.inbox.push_close_event(server);
    }
    // After a timeout, the member may be reachable on another network. After a close that may be
    // part of a dial-back, dialing shows whether the member is down, which the election waits for.
    let is_uncertain = by_peer && !is_gone && peers.claim_redial(server, Instant::now());
    let again = (is_lost || is_uncertain)
        .then(|| peers.redial_disconnected_peer(server))
        .flatten();
    drop(peers);
    mesh.spawn_dial(server, again);
}

async fn receive_messages(
    mesh: &SharedElectionState,
    server: ServerId,
    mut reader: impl AsyncRead + Unpin,
) -> io::Result<()> {
    while let Some(message) = read_message(&mut reader).await? {
        mesh.peers.lock().on_received(server);
        record_implementation(mesh, server, &message);
        mesh.inbox.push_message(server, message);
    }
    Ok(())
}

/// Records which implementation a member runs. Only Oxkeeper appends a data status to its votes.
fn record_implementation(mesh: &SharedElectionState, server: ServerId, message: &[u8]) {
    let is_member = mesh.peers.lock().is_member(server);
    if is_member && let Some(vote) = Notification::parse(message) {
        let implementation = match vote.data {
            Some(_) => Implementation::Oxkeeper,
            None => Implementation::Apache,
        };
        if mesh.support.on_vote(server, implementation) {
            // A running search can now ask this member.
            mesh.addresses.changes.send_replace(());
        }
    }
}

async fn send_queued_messages(
    mesh: &SharedElectionState,
    connection: &ConnectionHandle,
    mut writer: impl AsyncWrite + Unpin,
) -> io::Result<()> {
    if let Some(again) = &connection.resend {
        write_message(&mut writer, again).await?;
    }
    loop {
        let message = mesh
            .peers
            .lock()
            .take_next_message(connection.server, connection.number);
        match message {
            Some(message) => write_message(&mut writer, &message).await?,
            None => connection.wake.notified().await,
        }
    }
}

/// Reads the next message, or returns `None` at the end of the stream.
pub(super) async fn read_message(
    reader: &mut (impl AsyncRead + Unpin),
) -> io::Result<Option<Vec<u8>>> {
    let mut prefix = [0; 4];
    if reader.read(&mut prefix[..1]).await? == 0 {
        return Ok(None);
    }
    reader.read_exact(&mut prefix[1..]).await?;
    let claimed = i32::from_be_bytes(prefix);
    let length = match usize::try_from(claimed) {
        Ok(length @ 1..=Notification::MAX_LENGTH) => length,
        Ok(_) | Err(_) => {
            let reason = format!("invalid election message length: {claimed}");
            return Err(io::Error::new(io::ErrorKind::InvalidData, reason));
        }
    };
    let mut message = Vec::new();
    let whole = reader.take(length as u64).read_to_end(&mut message).await? == length;
    if whole {
        Ok(Some(message))
    } else {
        Err(io::ErrorKind::UnexpectedEof.into())
    }
}

/// Writes a message and its length prefix in a single write.
pub(super) async fn write_message(
    writer: &mut (impl AsyncWrite + Unpin),
    message: &Bytes,
) -> io::Result<()> {
    let length = i32::try_from(message.len()).map_err(io::Error::other)?;
    let framed = [&length.to_be_bytes()[..], message].concat();
    writer.write_all(&framed).await?;
    writer.flush().await
}

/// Reads the initial message without consuming any later bytes.
pub(super) async fn read_initial_message(
    reader: &mut (impl AsyncRead + Unpin),
) -> io::Result<InitialMessage> {
    let mut bytes = [0; InitialMessage::MAX_LENGTH];
    let mut length = 0;
    loop {
        let progress = InitialMessage::parse(&bytes[..length])
            .map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
        match progress {
            InitialMessageParseResult::Complete(message) => return Ok(message),
            InitialMessageParseResult::Incomplete(more) => {
                reader.read_exact(&mut bytes[length..length + more]).await?;
                length += more;
            }
        }
    }
}
