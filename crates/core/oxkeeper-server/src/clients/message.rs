//! The messages that connections and services send to the core.

use std::sync::Arc;

use ox_proto::{ConnectRequest, Id, ServerId, Zxid};
use ox_replica::{AdmittedRequests, TrackedSessions};
use ox_session::ClientId;
use ox_store::ReplacementSnapshot;
use ox_zab::{TransferError, TransferTarget};
use tokio::sync::oneshot;

use super::client::ClientHandle;
use crate::events::Trigger;
use crate::link_traffic::ObserverReport;

/// The new leader, or the reason why leadership was not transferred.
pub(crate) type TransferResult = Result<ServerId, TransferError>;

/// A message from a connection to the core.
#[derive(Debug)]
pub(crate) enum CoreMessage {
    /// A connect request.
    Connect {
        client: Arc<ClientHandle>,
        ids: Arc<[Id]>,
        request: ConnectRequest,
    },
    /// Requests from one client, in order.
    Requests {
        client: ClientId,
        admitted: AdmittedRequests,
    },
    /// The connection has closed.
    Disconnected { client: ClientId },
    /// Queries the tracked sessions.
    Sessions(oneshot::Sender<TrackedSessions>),
    /// Queries the observers connected to this server.
    Observers(oneshot::Sender<Vec<ObserverReport>>),
    /// Resets the observer statistics.
    ResetObservers,
    /// Replaces the database with a restored state. The reply is sent once the new state is
    /// durable. No reply is sent if this server is not the leader.
    Restore(Box<ReplacementSnapshot>, oneshot::Sender<Zxid>),
    /// Transfers leadership. The reply is sent once this server follows the new leader.
    Transfer(TransferTarget, Trigger, oneshot::Sender<TransferResult>),
}
