//! A client without a socket. Its requests take the same path as any other client's.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ox_jute::{Decoder, Jute, end_frame, start_frame};
use ox_proto::{
    ConnectRequest, ErrorCode, Id, OpCode, ReplyHeader, RequestHeader, SessionId, Xid, Zxid,
};
use ox_replica::{
    ConnectionState, LargeRequestReservation, Outbox, PacketLimits, ProtocolError, Submission,
};
use ox_session::derive_session_password;
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

use crate::clients::client::ClientHandle;
use crate::clients::message::CoreMessage;
use crate::clients::ports::ClientPortKind;
use crate::connection::reconfig_access;
use crate::context::ServerContext;
use crate::throttle::wait_for_part;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// The timeout of the temporary session in milliseconds. If the session cannot be closed, it
/// expires after this time.
const SESSION_TIMEOUT_MS: i32 = 10_000;

/// The number of attempts to close a session whose client keeps reconnecting.
const MAX_CLOSE_ATTEMPTS: usize = 5;

/// The reason why a request did not receive a response.
#[derive(Debug, thiserror::Error)]
pub enum RequestError {
    #[error("The server has reached its connection limit")]
    TooManyConnections,
    #[error("The server is stopping")]
    Stopping,
    #[error("The server has no leader and cannot accept changes")]
    NoLeader,
    #[error("The server has lost its leader. The change may still be applied")]
    LeaderLost,
    #[error(
        "The ensemble did not respond within 10 seconds. The change may still be applied: check the \
         znode before you retry"
    )]
    TimedOut,
    #[error("{0}")]
    TooLarge(String),
}

/// The client on whose behalf a temporary session runs.
pub(super) struct TemporaryClient {
    pub(super) address: SocketAddr,
    pub(super) ids: Arc<[Id]>,
    /// The interface that the client has used, for the session's events.
    pub(super) via: &'static str,
}

/// Opens a session, executes one request, and closes the session.
pub(super) async fn execute_in_temporary_session(
    context: &Arc<ServerContext>,
    core_tx: &mpsc::Sender<CoreMessage>,
    caller: TemporaryClient,
    op: OpCode,
    record: Vec<u8>,
) -> Result<Vec<u8>, RequestError> {
    let TemporaryClient { address, ids, via } = caller;
    let table = &context.clients.table;
    let client = table.admit_connection(ClientPortKind::Plain, address);
    let client = client.map_err(|_| RequestError::TooManyConnections)?;
    record_users(context, &client, &ids);
    client.add_user("via", via);
    let session = LocalSession::new(context, core_tx, client, ids);
    let (reply, response) = oneshot::channel();
    // A separate task closes the session even if the caller is cancelled.
    tokio::spawn(session.run(op, record, reply));
    response.await.unwrap_or(Err(RequestError::Stopping))
}

/// Names the users of a temporary session, for its events.
fn record_users(context: &ServerContext, client: &ClientHandle, ids: &[Id]) {
    for id in ids {
        match (
            id.scheme.as_str(),
            id.id.split_once(':'),
            context.security.auth.digest,
        ) {
            // Credentials without a colon may be a bare password.
            ("digest", Some((user, hash)), Some(algorithm))
                if algorithm.hash_credentials(user.as_bytes()) != hash =>
            {
                client.add_user("digest", user)
            }
            ("sasl" | "x509", ..) => client.add_user(&id.scheme, &id.id),
            _ => {}
        }
    }
}

/// Returns one identity for each scheme without which the server accepts no request.
pub(super) fn required_identities(context: &ServerContext) -> impl Iterator<Item = Id> {
    let schemes = context.security.auth.required_schemes.iter();
    schemes.map(|scheme| Id::new(scheme, ""))
}

/// Attaches to an existing session and closes it, as its own client would. Returns `false` if the
/// session does not exist. The caller must have authorized this; no connection limit applies.
pub(super) async fn close_session(
    context: &Arc<ServerContext>,
    core_tx: &mpsc::Sender<CoreMessage>,
    session: SessionId,
) -> Result<bool, RequestError> {
    if session == SessionId::NONE {
        return Ok(false);
    }
    let address = SocketAddr::from((Ipv4Addr::UNSPECIFIED, 0));
    let ids: Arc<[Id]> = required_identities(context).collect();
    let mut attempt = 1;
    loop {
        let client = context.clients.table.admit_exempt_connection(address);
        let local = LocalSession::new(context, core_tx, client, Arc::clone(&ids));
        // A separate task releases the connection even if the caller is cancelled.
        let closing = tokio::spawn(async move {
            let closed = timeout(REQUEST_TIMEOUT, local.attach_and_close(session)).await;
            local.disconnect().await;
            closed.unwrap_or(Err(RequestError::TimedOut))
        });
        match closing.await.unwrap_or(Err(RequestError::Stopping)) {
            // The client has taken its session back.
            Err(RequestError::LeaderLost) if attempt < MAX_CLOSE_ATTEMPTS => attempt += 1,
            // The interrupted attempt has succeeded.
            Ok(false) if attempt > 1 => return Ok(true),
            outcome => return outcome,
        }
    }
}

/// Returns the response to a request that was rejected before it reached the core.
fn error_frame(xid: Xid, error: ErrorCode) -> Vec<u8> {
    let mut frame = Vec::new();
    let start = start_frame(&mut frame);
    let (zxid, err) = (Zxid(-1), error.code());
    ReplyHeader { xid, zxid, err }.encode(&mut frame);
    end_frame(&mut frame, start);
    frame
}

struct LocalSession {
    client: Arc<ClientHandle>,
    context: Arc<ServerContext>,
    core: mpsc::Sender<CoreMessage>,
    ids: Arc<[Id]>,
}

impl LocalSession {
    fn new(
        context: &Arc<ServerContext>,
        core_tx: &mpsc::Sender<CoreMessage>,
        client: Arc<ClientHandle>,
        ids: Arc<[Id]>,
    ) -> Self {
        Self {
            client,
            context: Arc::clone(context),
            core: core_tx.clone(),
            ids,
        }
    }

    async fn run(
        self,
        op: OpCode,
        record: Vec<u8>,
        reply: oneshot::Sender<Result<Vec<u8>, RequestError>>,
    ) {
        let response = timeout(REQUEST_TIMEOUT, async {
            self.connect(SessionId::NONE, SESSION_TIMEOUT_MS).await?;
            self.send_request(op, &record).await
        });
        // The caller may have been cancelled.
        let _ = reply.send(response.await.unwrap_or(Err(RequestError::TimedOut)));
        if self.client.session_id().is_some() && self.client.outstanding_requests() == 0 {
            let _ = timeout(
                REQUEST_TIMEOUT,
                self.send_request(OpCode::CloseSession, &[]),
            )
            .await;
        }
        self.disconnect().await;
    }

    async fn attach_and_close(&self, session: SessionId) -> Result<bool, RequestError> {
        // Attaching sets the session's timeout, which must not change if the close fails.
        let timeout_ms = {
            let database = self.context.storage.database.read();
            database.sessions.get(&session).copied()
        };
        let timeout_ms = timeout_ms.unwrap_or(SESSION_TIMEOUT_MS);
        match self.connect(session, timeout_ms).await {
            Ok(()) => {}
            // Only the rejection of an expired session has a response.
            Err(RequestError::NoLeader) if !self.take_output().is_empty() => return Ok(false),
            Err(error) => return Err(error),
        }
        let output = self.send_request(OpCode::CloseSession, &[]).await?;
        match ReplyHeader::decode(&mut Decoder::new(output.get(4..).unwrap_or_default())) {
            Ok(header) if header.err == 0 => Ok(true),
            Ok(_) | Err(_) => Err(RequestError::LeaderLost),
        }
    }

    async fn disconnect(&self) {
        self.client.discard_output();
        self.context.clients.table.mark_closed(&self.client);
        let client = self.client.id;
        // There is nothing to release if the core has stopped.
        let _ = self.core.send(CoreMessage::Disconnected { client }).await;
    }

    async fn connect(&self, session_id: SessionId, timeout_ms: i32) -> Result<(), RequestError> {
        self.client
            .set_connect_time(self.context.clock.elapsed_micros());
        let request = ConnectRequest {
            protocol_version: 0,
            last_zxid_seen: Zxid(0),
            timeout_ms,
            session_id,
            password: Some(Bytes::copy_from_slice(&derive_session_password(session_id))),
            read_only: Some(false),
        };
        self.send(CoreMessage::Connect {
            client: Arc::clone(&self.client),
            ids: Arc::clone(&self.ids),
            request,
        })
        .await?;
        while self.client.session_id().is_none() {
            if self.client.is_closing() {
                return Err(RequestError::NoLeader);
            }
            self.client.wait_for_wake().await;
        }
        self.take_output();
        Ok(())
    }

    async fn send_request(&self, op: OpCode, record: &[u8]) -> Result<Vec<u8>, RequestError> {
        let context = &*self.context;
        let mut packet = Vec::with_capacity(record.len() + 12);
        let start = start_frame(&mut packet);
        let header = RequestHeader {
            xid: Xid(1),
            r#type: op.code(),
        };
        header.encode(&mut packet);
        packet.extend_from_slice(record);
        end_frame(&mut packet, start);

        let limits = PacketLimits {
            packet: context.config.limits.jute_max_buffer,
            record: context.config.limits.max_record_size(),
        };
        let forwards = context.config.ensemble.is_some();
        let mut protocol = ConnectionState::new(limits, forwards, Arc::clone(&self.ids));
        let now = context.clock.elapsed_micros();
        let mut identify =
            |_, _, _: &_| Err(ProtocolError::Rejected("unexpected credentials".into()));
        let received =
            protocol.decode_received_bytes(&packet, now, &context.security.auth, &mut identify);
        received.map_err(|fault| RequestError::TooLarge(fault.to_string()))?;
        let requests = protocol.take_requests_for_core(0, 0, None);
        let denial = |request| reconfig_access::denial(&context.config.auth, request);
        if let Some(error) = requests.iter().find_map(denial) {
            return Ok(error_frame(header.xid, error));
        }

        if let Some(throttle) = &context.throttles.requests {
            let slot = throttle.acquire_slot().await;
            throttle.take_slots(slot, 0);
        }
        self.client.on_requests_submitted(requests.len());
        let intake = &context.throttles.intake;
        let mut submission = Submission::new(requests, LargeRequestReservation::default(), intake);
        while !submission.is_complete() {
            let admitted = wait_for_part(&mut submission, intake).await;
            let client = self.client.id;
            self.send(CoreMessage::Requests { client, admitted })
                .await?;
        }
        while self.client.outstanding_requests() > 0 {
            if self.client.is_closing() {
                return Err(RequestError::LeaderLost);
            }
            self.client.wait_for_wake().await;
        }
        Ok(self.take_output())
    }

    async fn send(&self, message: CoreMessage) -> Result<(), RequestError> {
        let sent = self.core.send(message).await;
        sent.map_err(|_| RequestError::Stopping)
    }

    /// Removes and returns all output bytes that are queued for the client.
    fn take_output(&self) -> Vec<u8> {
        self.client.with_outbox(Outbox::take_all)
    }
}
