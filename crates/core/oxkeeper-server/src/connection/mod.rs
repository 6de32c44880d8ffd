//! The connection task, which moves bytes between a client socket and its [`ConnectionState`].
//!
//! It executes the received reads under one lock and sends their responses in one write. Writes,
//! and reads that follow them, go to the core. Invariants: responses are sent in
//! request order. Regardless of client behaviour, memory is bounded by [`ox_replica::ClientMemory`].
//! Source: `NIOServerCnxn.java`; client-protocol.md 1, 2, 9.2 and 12.

mod authentication;
mod clickhouse;
mod close_events;
mod closing;
mod control;
mod driver;
mod first_packet;
mod four_letter_words;
mod identities;
mod injected_loss;
mod large_read;
pub(crate) mod listener;
mod listing;
mod reads;
pub(crate) mod reconfig_access;
mod sending;
mod shutdown;
mod socket;
mod stream;
#[cfg(test)]
mod tests;
mod throttling;
mod tls;
mod waits;

use std::future::poll_fn;
use std::io::{self, ErrorKind};
use std::pin::pin;
use std::sync::Arc;

use ox_metrics::hot_paths::RequestSampler;
use ox_proto::{ConnectRequest, OpCode, SessionId};
use ox_replica::{
    AuthDecision, AuthSettings, ConnectionFlow, ConnectionState, FlowLimits, PacketLimits,
    ProtocolError,
};
use ox_tls::TLS_HANDSHAKE_RECORD_TYPE;
use ox_tree::PrefetchRange;
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::time::timeout;

use crate::address::java_host_address;
use crate::clients::client::ClientHandle;
use crate::clients::message::CoreMessage;
use crate::clients::resumes::Ticket;
use crate::context::ServerContext;
use crate::requests::RequestRecord;
use authentication::Authenticator;
use first_packet::FirstPacket;
use shutdown::ShutdownSignal;
use stream::ClientStream;
use tls::AcceptedConnection;

/// The buffer size for one socket read, in bytes.
const READ_BUFFER_SIZE: usize = FlowLimits::DEFAULT.input_bytes;

thread_local! {
    /// A per-thread read buffer, so that idle connections do not need their own buffers.
    static READ_BUFFER: std::cell::RefCell<Box<[u8; READ_BUFFER_SIZE]>> =
        std::cell::RefCell::new(Box::new([0; READ_BUFFER_SIZE]));
}

/// Serves a connection until it closes.
///
/// The futures for the first and last steps are boxed, which keeps an idle connection's task small.
async fn run_client_connection(
    stream: TcpStream,
    client: Arc<ClientHandle>,
    context: Arc<ServerContext>,
    core_tx: mpsc::Sender<CoreMessage>,
    shutdown: Arc<ShutdownSignal>,
) {
    let accept = Box::pin(tls::accept_connection(stream, &client, &context));
    let Some(accepted) = shutdown.run_until_raised(accept).await.flatten() else {
        context.clients.table.mark_closed(&client);
        context.clients.table.release_id(client.id);
        return;
    };
    let mut connection =
        ClientConnection::new(accepted, Arc::clone(&client), Arc::clone(&context), core_tx);
    let served = {
        let (handle, state) = (PrefetchRange::of(&*client), PrefetchRange::of(&connection));
        let mut serve = pin!(connection.serve_client());
        // With many connections, the state of each leaves the CPU cache between two polls.
        let serve = poll_fn(move |cx| {
            handle.prefetch();
            PrefetchRange::of(&*serve).prefetch();
            state.prefetch();
            serve.as_mut().poll(cx)
        });
        shutdown.run_until_raised(serve).await
    };
    let close_reason = served.unwrap_or(Err(CloseReason::Stop));
    Box::pin(connection.close(close_reason, &shutdown)).await;
}

/// The reason for closing a connection immediately, without flushing its responses.
enum CloseReason {
    /// The server is shutting down.
    Stop,
    /// The client violated the protocol or a limit, or timed out.
    Client(String),
    /// The socket failed, or the client disconnected.
    Io(io::Error),
}

impl From<io::Error> for CloseReason {
    fn from(error: io::Error) -> Self {
        match error.downcast::<ox_clickhouse_codec::CodecError>() {
            Ok(malformed) => Self::Client(malformed.to_string()),
            Err(error) => Self::Io(error),
        }
    }
}

struct ClientConnection {
    socket: ClientStream,
    client: Arc<ClientHandle>,
    context: Arc<ServerContext>,
    core: mpsc::Sender<CoreMessage>,
    has_used_main_queue: bool,
    /// Whether a closeSession has been passed to the core.
    has_requested_close: bool,
    /// The place of the connect request in the queue of resumed sessions.
    resume_ticket: Option<Ticket>,
    protocol: ConnectionState,
    authenticator: Authenticator,
    /// Whether the last send has left output in the outbox.
    has_unsent_output: bool,
    check_timer: waits::CheckTimer,
    /// The earliest time at which the rate limits allow the received requests to run, in
    /// microseconds since startup.
    due: i64,
    /// Samples this connection's requests to track the most frequently requested paths.
    sampler: RequestSampler,
    /// Always `None`, except on a test server.
    pending_loss: Option<Box<injected_loss::PendingLoss>>,
}

impl ClientConnection {
    fn new(
        accepted: AcceptedConnection,
        client: Arc<ClientHandle>,
        context: Arc<ServerContext>,
        core: mpsc::Sender<CoreMessage>,
    ) -> Self {
        let AcceptedConnection {
            socket,
            ids: certificate_ids,
        } = accepted;
        let address = java_host_address(client.address.ip());
        let ids = [AuthSettings::address_id(&address)]
            .into_iter()
            .chain(certificate_ids.iter().cloned());
        Self {
            protocol: new_protocol_state(&context, ids.collect()),
            authenticator: Authenticator::new(&client, &context, certificate_ids),
            sampler: RequestSampler::new(client.id.0),
            socket: ClientStream::new(socket),
            client,
            context,
            core,
            has_used_main_queue: false,
            has_requested_close: false,
            resume_ticket: None,
            has_unsent_output: false,
            check_timer: None,
            due: 0,
            pending_loss: None,
        }
    }

    async fn serve_client(&mut self) -> Result<(), CloseReason> {
        let Some(request) = Box::pin(self.serve_first_packet()).await? else {
            return Ok(());
        };
        let client = Arc::clone(&self.client);
        let session = pin!(self.serve_session(request));
        client.run_until_closed(session).await.unwrap_or(Ok(()))
    }

    /// Serves a session. Closing the connection cancels this at any `await`.
    async fn serve_session(&mut self, request: Box<ConnectRequest>) -> Result<(), CloseReason> {
        Box::pin(self.establish_session(*request)).await?;
        self.process_requests().await
    }

    /// Returns the connect request, or serves the command that the client has sent instead.
    async fn serve_first_packet(&mut self) -> Result<Option<Box<ConnectRequest>>, CloseReason> {
        let time_limit = self.context.config.limits.sessionless_timeout;
        let Ok(packet) = timeout(time_limit, self.read_first_packet()).await else {
            self.context.metrics.sessionless_connections_expired.add(1);
            if self.protocol.partial_packet().is_empty() {
                // A port probe is not a refused client.
                return Err(CloseReason::Io(ErrorKind::TimedOut.into()));
            }
            return Err(CloseReason::Client(
                "timed out waiting for the connect request".into(),
            ));
        };
        match packet? {
            FirstPacket::Connect(request) => return Ok(Some(Box::new(request))),
            FirstPacket::FourLetterWord(response) => {
                let client = Arc::clone(&self.client);
                let respond = pin!(self.respond(response));
                let responded = client.run_until_closed(respond);
                responded.await.unwrap_or(Ok(()))?;
            }
            FirstPacket::OtherCommand => {
                self.serve_keeper_command().await;
                self.serve_control_request().await?;
            }
        }
        Ok(None)
    }

    async fn establish_session(&mut self, request: ConnectRequest) -> Result<(), CloseReason> {
        let session = request.session_id;
        self.check_not_cut_off(session)?;
        self.request_session(request).await?;
        // Early requests are buffered until the session exists. Keep reading while there is space,
        // to detect a disconnect: a client that has left must not create a session or take its
        // session back from another server.
        while self.client.session_id().is_none() {
            let client = Arc::clone(&self.client);
            let has_room = self.protocol.partial_packet().len() < READ_BUFFER_SIZE;
            tokio::select! {
                () = client.wait_for_wake() => {}
                read = self.buffer_early_requests(), if has_room => read?,
            }
        }
        self.report_if_new_session(session);
        // A cut-off during the handshake could not find this connection by its session.
        self.check_not_cut_off(session)?;
        self.client.with_requests(RequestRecord::start);
        Ok(())
    }

    fn check_not_cut_off(&self, session: SessionId) -> Result<(), CloseReason> {
        if self.context.clients.is_cut_off(session) {
            let reason = format!("the test has cut off session {session}");
            return Err(CloseReason::Client(reason));
        }
        Ok(())
    }

    async fn request_session(&mut self, request: ConnectRequest) -> Result<(), CloseReason> {
        self.acquire_connection_tokens(&request)?;
        self.context.metrics.connection_request_count.add(1);
        self.client.with_stats(|stats| stats.record_received(1));
        self.client
            .set_connect_time(self.context.clock.elapsed_micros());
        let resumes = request.session_id != SessionId::NONE;
        let message = CoreMessage::Connect {
            client: Arc::clone(&self.client),
            ids: Arc::clone(self.protocol.identities()),
            request,
        };
        if resumes {
            self.resume_ticket = Some(self.context.clients.resumes.push(message));
            return Ok(());
        }
        let core = self.core.clone();
        let mut send = pin!(core.send(message));
        // Clients that leave while the queue is full must give up their places.
        loop {
            let has_room = self.protocol.partial_packet().len() < READ_BUFFER_SIZE;
            tokio::select! {
                biased;
                sent = &mut send => break sent.map_err(server_is_stopping)?,
                read = self.buffer_early_requests(), if has_room => read?,
            }
        }
        self.has_used_main_queue = true;
        Ok(())
    }

    /// Reads more bytes from the client and buffers them until the session is established.
    async fn buffer_early_requests(&mut self) -> Result<(), CloseReason> {
        loop {
            self.socket.readable().await?;
            match with_read_buffer(|scratch| -> io::Result<usize> {
                let count = self.socket.read_available(scratch)?;
                self.protocol.buffer_bytes_before_session(&scratch[..count]);
                Ok(count)
            }) {
                Ok(0) => return Err(CloseReason::Io(ErrorKind::UnexpectedEof.into())),
                Ok(_) => return Ok(()),
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// Reads and decodes at most `limit` bytes. Returns their number, or that of the encoded bytes if
    /// it is larger.
    fn read_available(&mut self, limit: usize) -> Result<usize, CloseReason> {
        let count =
            with_read_buffer(
                |scratch| match self.socket.read_available(&mut scratch[..limit]) {
                    Ok(0) => Err(CloseReason::Io(ErrorKind::UnexpectedEof.into())),
                    Ok(count) => self.decode_input(&scratch[..count]).map(|()| count),
                    Err(error) if error.kind() == ErrorKind::WouldBlock => Ok(0),
                    Err(error) => Err(error.into()),
                },
            )?;
        Ok(count.max(self.socket.take_encoded_count()))
    }

    /// Reads at most `limit` bytes, and leaves them to `flow`.
    fn defer_available(&mut self, flow: &mut ConnectionFlow, limit: usize) -> io::Result<()> {
        with_read_buffer(|scratch| {
            let bytes = match self.socket.read_available(&mut scratch[..limit]) {
                Ok(0) => None,
                Ok(count) => Some(&scratch[..count]),
                Err(error) if error.kind() == ErrorKind::WouldBlock => Some(&[][..]),
                Err(error) => return Err(error),
            };
            flow.on_deferred(self, bytes);
            Ok(())
        })
    }

    #[inline]
    fn decode_input(&mut self, bytes: &[u8]) -> Result<(), CloseReason> {
        if large_read::completes_large_request(self.protocol.partial_packet(), bytes.len()) {
            large_read::run_blocking(|| self.decode_received_bytes(bytes))
        } else {
            self.decode_received_bytes(bytes)
        }
    }

    /// Decodes received bytes into requests.
    fn decode_received_bytes(&mut self, new_bytes: &[u8]) -> Result<(), CloseReason> {
        let Self {
            protocol,
            authenticator,
            context,
            client,
            ..
        } = self;
        let mut has_authenticated = false;
        let waiting = protocol.queued_request_count();
        let mut identify = |xid, credentials, ids: &_| {
            let decision = authenticator.handle_auth_request(xid, credentials, ids);
            has_authenticated |= matches!(decision, Ok(AuthDecision::As(_)));
            decision
        };
        let received = protocol
            .decode_received_bytes(
                new_bytes,
                context.clock.elapsed_micros(),
                &context.security.auth,
                &mut identify,
            )
            .map_err(|fault| {
                if let ProtocolError::RequestLength(_, failure) = &fault {
                    let now = context.clock.elapsed_micros();
                    client.with_requests(|record| record.on_failure(failure, now));
                }
                close_reason(&fault, client)
            })?;
        if received.packets > 0 {
            let bytes = u64::try_from(received.bytes).unwrap_or(0);
            context.metrics.packets_received.add(received.packets);
            context.metrics.bytes_received_count.add(bytes);
            client.add_received_bytes(received.bytes);
            client.with_activity(|activity| {
                activity.stats.record_received(received.packets);
                (activity.requests).on_received(protocol.newest_requests(waiting));
            });
        }
        if has_authenticated {
            let mut database = context.storage.database.write();
            database.set_client_identities(client.id, Arc::clone(protocol.identities()));
        }
        let load = &context.diagnostics.subtree_load;
        if load.is_sampled() {
            load.record(protocol.newest_requests(waiting));
        }
        self.reject_unauthorized_reconfigs(waiting);
        if !self.context.throttles.rules.is_empty() {
            self.apply_rate_limits(waiting);
        }
        if self.context.clients.request_filter.get().is_some() {
            self.filter_requests(waiting);
        }
        Ok(())
    }
}

fn server_is_stopping<E>(_: E) -> CloseReason {
    CloseReason::Stop
}

/// Creates the protocol state of a connection that has the identities `ids`.
fn new_protocol_state(context: &ServerContext, ids: Arc<[ox_proto::Id]>) -> ConnectionState {
    let limits = PacketLimits {
        packet: context.config.limits.jute_max_buffer,
        record: context.config.limits.max_record_size(),
    };
    let mut protocol = ConnectionState::new(limits, context.config.ensemble.is_some(), ids);
    if let Some(extensions) = &context.clickhouse {
        protocol.enable_clickhouse_extensions(extensions.clone());
    }
    protocol
}

/// Converts a protocol error to the close reason that is logged.
fn close_reason(protocol_error: &ProtocolError, client: &ClientHandle) -> CloseReason {
    let (ox_jute::FrameError::Length { length, limit }, op) = match protocol_error {
        ProtocolError::Length(error) => (error, None),
        ProtocolError::RequestLength(error, failure) => {
            (error, (failure.op != OpCode::Error).then_some(failure.op))
        }
        _ => return CloseReason::Client(protocol_error.to_string()),
    };
    if let Some(reason) = tls::describe_proxy_header(length.to_be_bytes()) {
        return CloseReason::Client(reason);
    }
    // A TLS handshake record starts with its content type and version.
    let meaning = match (length.to_be_bytes(), op) {
        (_, Some(op)) => format!(": the operation is {}", op.name()),
        ([TLS_HANDSHAKE_RECORD_TYPE, 3, ..], None) => {
            ": this is a TLS ClientHello, but TLS is not enabled on this port".to_owned()
        }
        (_, None) => String::new(),
    };
    CloseReason::Client(format!(
        "Len error. A message from /{} with advertised length of {length} is either a \
         malformed message or too large to process (length is greater than \
         jute.maxbuffer={limit}){meaning}",
        client.address,
    ))
}

fn with_read_buffer<T>(f: impl FnOnce(&mut [u8]) -> T) -> T {
    READ_BUFFER.with_borrow_mut(|scratch| f(&mut scratch[..]))
}
