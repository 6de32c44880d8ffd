//! What the core reports to operators. The driver adds the clients' addresses, and logs the events.

use ox_proto::{ServerId, SessionId, Zxid};
use ox_session::ClientId;
use ox_zab::PeerReport;

use crate::input::CloseReason;
use crate::output::mode::ServerMode;
use crate::protocol::failure::RequestFailure;
use crate::protocol::request::ClosingRejection;

/// An event that needs no action from the driver.
#[derive(Debug)]
pub enum CoreEvent {
    Peer(Box<PeerReport>),
    /// This server leads, or has synchronized with its leader.
    Serving {
        mode: ServerMode,
        epoch: u32,
        leader: Option<ServerId>,
    },
    /// A connect request was refused.
    Refused {
        client: ClientId,
        session: SessionId,
        reason: Refusal,
    },
    /// The core closes a connection that has a session.
    Detached(ClientId, DetachReason),
    /// The core closes a connection, because there is no room for a response that has grown to `bytes`
    /// while its read waited. The driver should evict it.
    ResponseTooLarge {
        client: ClientId,
        bytes: usize,
    },
    /// A request has failed. Its response follows.
    RequestFailed(ClientId, Box<RequestFailure>),
    /// A multiRead of `ops` operations has exceeded a limit.
    MultiReadRejected {
        client: ClientId,
        ops: usize,
    },
    /// A session was closed on request. `client` is the requester, if it is connected to this server.
    SessionClosed {
        session: SessionId,
        client: Option<ClientId>,
    },
    /// A session has expired. The timeout of a local session is not reported.
    SessionExpired {
        session: SessionId,
        timeout_ms: Option<i32>,
    },
}

/// Why a connect request was refused.
#[derive(Clone, Copy, Debug)]
pub enum Refusal {
    Expired,
    WrongPassword,
    NoLeader,
    ReadOnly,
    /// `leaderServes` is `no`.
    NotServing,
    ClientAhead {
        seen: Zxid,
        last: Zxid,
    },
}

/// Why the core closes a connection that has a session.
#[derive(Clone, Copy, Debug)]
pub enum DetachReason {
    Expired,
    /// Another connection has resumed or closed the session.
    Moved,
    Rejected(ClosingRejection),
    Aborted(CloseReason),
}
