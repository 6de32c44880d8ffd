//! The hook through which `oxkeeper test-server` closes a connection at a chosen request.
//!
//! Invariant: no setting, command or request installs it.

use ox_proto::{OpCode, SessionId};

/// Decides whether a connection is lost at a request, given its session, operation and paths.
pub(crate) type RequestFilter =
    Box<dyn Fn(SessionId, OpCode, &[&str]) -> Option<ConnectionLoss> + Send + Sync>;

/// The loss of a connection at one request. Earlier requests are answered, and later ones are
/// discarded.
pub struct ConnectionLoss {
    /// Whether the request is applied first. Its response is never sent.
    pub applies_request: bool,
    /// Runs just before the connection closes, unless it ends earlier for another reason.
    pub on_loss: Box<dyn FnOnce() + Send + Sync>,
}
