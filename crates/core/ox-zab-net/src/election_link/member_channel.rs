//! Requests and responses between the members of an ensemble, outside the Zab protocol.
//!
//! A call uses two control connections. The caller announces a random nonce to the target. The
//! target connects back, presents the nonce, and receives the request and sends the response on that
//! second connection. Invariant: both connections are made to configured addresses only. A request
//! therefore comes from the process that listens on the caller's election address, and only the
//! process on the target's election address can read or answer it. Source: decision 0029.

use std::collections::HashMap;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::time::Duration;
use std::{fmt, io};

use ox_proto::ServerId;
use ox_tls::MaybeTlsStream;
use parking_lot::Mutex;
use tokio::io::AsyncReadExt;
use tokio::sync::{Semaphore, oneshot};
use tokio_util::sync::{CancellationToken, DropGuard};

use super::SharedElectionState;
use super::control::{self, Header, MemberCallError, Operation};
use super::support::Implementation;

/// The maximum number of outgoing calls in progress. Further calls wait.
const MAX_OUTGOING_CALLS: usize = 32;

/// The maximum number of incoming calls in progress. Further calls are refused.
const MAX_INCOMING_CALLS: usize = 64;

/// The maximum number of incoming calls that are being handled or hold a response.
const MAX_RUNNING_HANDLERS: usize = 8;

/// The time after which an incoming call is aborted, whatever the caller's timeout.
const MAX_CALL_TIME: Duration = Duration::from_secs(120);

/// The refusal of an announcement by a member that is overloaded. It is part of the protocol.
const BUSY: &str = "too many requests are in progress";

type Nonce = [u8; 32];
type ResponseFuture = Pin<Box<dyn Future<Output = Vec<u8>> + Send>>;

struct Handler {
    handle: Arc<dyn Fn(ServerId, Vec<u8>) -> ResponseFuture + Send + Sync>,
    /// Cancelled when the handler is dropped, which aborts its running futures.
    removed: CancellationToken,
    _cancel_on_drop: DropGuard,
}

/// An outgoing call that waits for its target to connect back.
struct PendingCall {
    target: ServerId,
    fetched: oneshot::Sender<MaybeTlsStream>,
}

/// Invalidates a nonce when its call ends or is cancelled.
struct NonceGuard<'a>(&'a MemberChannel, Nonce);

impl Drop for NonceGuard<'_> {
    fn drop(&mut self) {
        self.0.pending.lock().remove(&self.1);
    }
}

/// Sends requests to other members and dispatches their requests to a handler. It needs no leader.
pub struct MemberChannel {
    transport: Mutex<Weak<SharedElectionState>>,
    handler: Mutex<Option<Handler>>,
    pending: Mutex<HashMap<Nonce, PendingCall>>,
    outgoing: Semaphore,
    incoming: Semaphore,
    running: Semaphore,
}

impl Default for MemberChannel {
    fn default() -> Self {
        Self {
            transport: Mutex::default(),
            handler: Mutex::default(),
            pending: Mutex::default(),
            outgoing: Semaphore::new(MAX_OUTGOING_CALLS),
            incoming: Semaphore::new(MAX_INCOMING_CALLS),
            running: Semaphore::new(MAX_RUNNING_HANDLERS),
        }
    }
}

impl fmt::Debug for MemberChannel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MemberChannel").finish_non_exhaustive()
    }
}

impl MemberChannel {
    /// The maximum size of a request.
    pub const MAX_REQUEST_BYTES: usize = control::MAX_REQUEST_BYTES;

    /// The maximum size of a response. The caller of a larger one gets [`MemberCallError::Refused`].
    pub const MAX_RESPONSE_BYTES: usize = 16 << 20;

    /// Sets the function that receives the caller's ID and request, and returns the response. It is
    /// removed when the election transport stops.
    pub fn set_handler<F, Fut>(&self, handler: F)
    where
        F: Fn(ServerId, Vec<u8>) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Vec<u8>> + Send + 'static,
    {
        let removed = CancellationToken::new();
        *self.handler.lock() = Some(Handler {
            handle: Arc::new(move |from, request| Box::pin(handler(from, request))),
            _cancel_on_drop: removed.clone().drop_guard(),
            removed,
        });
    }

    /// Drops the handler and aborts its running futures.
    pub fn clear_handler(&self) {
        *self.handler.lock() = None;
    }

    /// Sends a request to a member, which may be this server, and waits for the response. The
    /// request is handled at most once.
    ///
    /// # Errors
    /// Fails if no response arrives within `timeout`; see [`MemberCallError`].
    pub async fn call(
        &self,
        to: ServerId,
        request: Vec<u8>,
        timeout: Duration,
    ) -> Result<Vec<u8>, MemberCallError> {
        if request.len() > Self::MAX_REQUEST_BYTES {
            return Err(MemberCallError::RequestTooLarge);
        }
        let mesh = self.transport.lock().upgrade();
        let mesh = mesh.ok_or(MemberCallError::NotRunning)?;
        let call = async {
            let _permit = self.outgoing.acquire().await;
            if to == mesh.settings.server {
                (self.handle(to, request).await).map_err(MemberCallError::Refused)
            } else {
                self.call_remote(&mesh, to, request).await
            }
        };
        let call = tokio::time::timeout(timeout, call);
        match mesh.stop.run_until_cancelled(call).await {
            Some(Ok(Err(MemberCallError::Unsupported)))
                if mesh.support.implementation(to) == Some(Implementation::Oxkeeper) =>
            {
                Err(io::Error::other("the member has closed the connection").into())
            }
            Some(Ok(outcome)) => outcome,
            Some(Err(_)) => Err(MemberCallError::TimedOut),
            None => Err(MemberCallError::NotRunning),
        }
    }

    pub(super) fn attach(&self, mesh: &Arc<SharedElectionState>) {
        *self.transport.lock() = Arc::downgrade(mesh);
    }

    async fn call_remote(
        &self,
        mesh: &SharedElectionState,
        target: ServerId,
        request: Vec<u8>,
    ) -> Result<Vec<u8>, MemberCallError> {
        let nonce: Nonce = rand::random();
        let (fetched, connected_back) = oneshot::channel();
        let call = PendingCall { target, fetched };
        self.pending.lock().insert(nonce, call);
        let _guard = NonceGuard(self, nonce);
        let mut first = control::open_configured(mesh, target, Operation::Announce, &nonce).await?;
        let mut second = tokio::select! {
            Ok(stream) = connected_back => stream,
            // The first connection carries nothing but a refusal.
            frame = control::read_frame(&mut first, 0) => {
                return Err(match frame {
                    Err(MemberCallError::Refused(reason)) if reason != BUSY => {
                        MemberCallError::NoConnectionBack(reason)
                    }
                    Err(error) => error,
                    Ok(_) => MemberCallError::Unsupported,
                });
            }
        };
        control::write_frame(&mut second, &Ok(request)).await?;
        control::read_frame(&mut second, Self::MAX_RESPONSE_BYTES).await
    }

    /// Passes a connection to the call whose nonce it presents, or closes it.
    pub(super) fn on_fetch(&self, stream: MaybeTlsStream, header: &Header) {
        let call = self.pending.lock().remove(&header.argument[..]);
        if let Some(call) = call.filter(|call| call.target == header.from) {
            // The call may have timed out.
            let _ = call.fetched.send(stream);
        }
    }

    /// Runs the handler. Returns the response, or the reason why there is none.
    async fn handle(&self, from: ServerId, request: Vec<u8>) -> Result<Vec<u8>, String> {
        let unavailable = || "it is starting or stopping".to_owned();
        let parts = |it: &Handler| (Arc::clone(&it.handle), it.removed.clone());
        let handler = self.handler.lock().as_ref().map(parts);
        let (handle, removed) = handler.ok_or_else(unavailable)?;
        let response = removed.run_until_cancelled(handle(from, request)).await;
        let response = response.ok_or_else(unavailable)?;
        match response.len() {
            ..=Self::MAX_RESPONSE_BYTES => Ok(response),
            length => Err(format!(
                "the response of {length} bytes exceeds the limit of {}",
                Self::MAX_RESPONSE_BYTES
            )),
        }
    }

    /// Handles a fetched request and sends the response. A handler that has started runs to
    /// completion even if the caller disconnects, so that a command is not left half done.
    async fn respond(&self, from: ServerId, mut stream: MaybeTlsStream, request: Vec<u8>) {
        let _permit = tokio::select! {
            permit = self.running.acquire() => permit,
            _ = stream.read_u8() => return,
        };
        let response = self.handle(from, request).await;
        if let Err(error) = control::write_frame(&mut stream, &response).await {
            tracing::debug!(sid = from.0, %error, "cannot send the response to a member's request");
        }
    }
}

/// Fetches an announced request from the caller's configured address, and responds to it.
pub(super) async fn on_announced(
    mesh: &SharedElectionState,
    mut first: MaybeTlsStream,
    header: Header,
) {
    let Ok(_permit) = mesh.channel.incoming.try_acquire() else {
        return control::send_reply(mesh, &mut first, Err(BUSY.to_owned())).await;
    };
    match fetch_request(mesh, &header).await {
        Ok((second, request)) => {
            drop(first);
            let respond = mesh.channel.respond(header.from, second, request);
            // On a timeout, the caller sees the connection close.
            let _ = tokio::time::timeout(MAX_CALL_TIME, respond).await;
        }
        Err(error) => {
            let reason = format!(
                "cannot confirm the request at the configured address of server {}: {error}",
                header.from.0
            );
            control::send_reply(mesh, &mut first, Err(reason)).await;
        }
    }
}

async fn fetch_request(
    mesh: &SharedElectionState,
    header: &Header,
) -> Result<(MaybeTlsStream, Vec<u8>), MemberCallError> {
    let nonce = &header.argument;
    let mut stream = control::open_configured(mesh, header.from, Operation::Fetch, nonce).await?;
    let request = control::read_frame(&mut stream, MemberChannel::MAX_REQUEST_BYTES);
    let request = tokio::time::timeout(mesh.settings.handshake_timeout, request).await;
    let request = request.map_err(io::Error::from)??;
    Ok((stream, request))
}
