//! Control requests: single requests on a client port that need neither a session nor a leader.
//!
//! The client sends [`ControlEndpoint::MAGIC`], and the server responds with a frame that holds a
//! random challenge. The client may then authenticate with the auth and SASL packets of the client
//! protocol. A packet with any other opcode is the request. The server responds with one frame and
//! closes the connection. The registered handler defines both bodies, and authorizes the request.

use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;

use ox_proto::Id;
use parking_lot::Mutex;

/// A control request and its sender.
pub struct ControlRequest {
    pub address: SocketAddr,
    /// The identities that the connection has authenticated.
    pub ids: Arc<[Id]>,
    /// The challenge that was sent on this connection.
    pub challenge: Vec<u8>,
    pub body: Vec<u8>,
}

type ControlFuture = Pin<Box<dyn Future<Output = Vec<u8>> + Send>>;
type ControlHandler = Arc<dyn Fn(ControlRequest) -> ControlFuture + Send + Sync>;

/// Holds the handler of control requests. Without one, control connections are closed.
#[derive(Default)]
pub struct ControlEndpoint(Mutex<Option<ControlHandler>>);

impl ControlEndpoint {
    /// The first bytes of a control connection. As a packet length, they exceed any usable limit.
    pub const MAGIC: [u8; 4] = *b"oxk1";

    /// Registers the function that computes the response to each request.
    pub fn set_handler<F>(&self, handler: impl Fn(ControlRequest) -> F + Send + Sync + 'static)
    where
        F: Future<Output = Vec<u8>> + Send + 'static,
    {
        *self.0.lock() = Some(Arc::new(move |request| Box::pin(handler(request))));
    }

    /// Drops the handler. A service must call this when the server stops.
    pub fn clear_handler(&self) {
        self.0.lock().take();
    }

    /// Starts handling a request. Returns `None` if there is no handler.
    pub(crate) fn dispatch(&self, request: ControlRequest) -> Option<ControlFuture> {
        let handler = self.0.lock().clone()?;
        Some(handler(request))
    }
}
