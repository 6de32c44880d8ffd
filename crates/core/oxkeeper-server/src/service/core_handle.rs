//! Requests from a service to the core task.

use std::net::SocketAddr;
use std::sync::Arc;

use ox_proto::{Id, OpCode, ServerId, SessionId, Zxid};
use ox_store::ReplacementSnapshot;
use ox_zab::{TransferError, TransferTarget};
use tokio::sync::{mpsc, oneshot};

use super::local_session::{self, RequestError, TemporaryClient, execute_in_temporary_session};
use crate::clients::message::CoreMessage;
use crate::context::ServerContext;
use crate::events::Trigger;
use crate::four_letter::SessionDump;
use crate::link_traffic::ObserverReport;
use crate::pipeline::transfer::{TRANSFER_TIMEOUT, transfer_leadership};
use crate::reports;

/// A handle for sending requests to the core task. A clean shutdown waits until all
/// handles are dropped.
#[derive(Clone)]
pub struct CoreHandle {
    context: Arc<ServerContext>,
    pub(crate) core: mpsc::Sender<CoreMessage>,
}

impl CoreHandle {
    pub(crate) fn new(context: Arc<ServerContext>, core: mpsc::Sender<CoreMessage>) -> Self {
        Self { context, core }
    }

    /// Executes one encoded request in a temporary session, on behalf of a client with the given
    /// address and identities, and returns the response frame. ACLs, quotas and auditing apply as
    /// usual.
    ///
    /// # Errors
    /// Fails if the request could not be submitted, or if its outcome is unknown.
    pub async fn execute_request(
        &self,
        address: SocketAddr,
        ids: Arc<[Id]>,
        op: OpCode,
        record: Vec<u8>,
    ) -> Result<Vec<u8>, RequestError> {
        let client = TemporaryClient {
            address,
            ids,
            via: "console",
        };
        execute_in_temporary_session(&self.context, &self.core, client, op, record).await
    }

    /// Like [`Self::execute_request`], as a superuser. The caller must have authorized the client at
    /// `address`.
    ///
    /// # Errors
    /// Fails in the same cases.
    pub async fn execute_as_superuser(
        &self,
        address: SocketAddr,
        op: OpCode,
        record: Vec<u8>,
    ) -> Result<Vec<u8>, RequestError> {
        let required = local_session::required_identities(&self.context);
        let client = TemporaryClient {
            address,
            ids: required.chain([Id::new("super", "")]).collect(),
            via: "cluster",
        };
        execute_in_temporary_session(&self.context, &self.core, client, op, record).await
    }

    /// Closes a client's session, which deletes its ephemeral znodes. Returns `false` if the session
    /// does not exist, or is local to another member.
    ///
    /// # Errors
    /// Fails if the request could not be submitted, or if its outcome is unknown.
    pub async fn close_session(&self, session: SessionId) -> Result<bool, RequestError> {
        local_session::close_session(&self.context, &self.core, session).await
    }

    /// Returns the sessions with their expiry times and connections.
    pub async fn list_sessions(&self) -> SessionDump {
        reports::list_sessions(&self.context, &self.core).await
    }

    /// Returns the observers that replicate from this server.
    pub async fn observer_reports(&self) -> Vec<ObserverReport> {
        self.send_and_await_reply(CoreMessage::Observers)
            .await
            .unwrap_or_default()
    }

    /// Resets the traffic counters of the observers that replicate from this server.
    pub async fn reset_observer_stats(&self) {
        // There is nothing to reset if the core has stopped.
        let _ = self.core.send(CoreMessage::ResetObservers).await;
    }

    /// Replaces the server's data with a restored snapshot, and returns the new zxid once the
    /// snapshot is durable on this server. Returns `None` if the server is stopping, or is neither
    /// the leader nor standalone.
    pub async fn restore_snapshot(&self, replacement: Box<ReplacementSnapshot>) -> Option<Zxid> {
        self.send_and_await_reply(|reply| CoreMessage::Restore(replacement, reply))
            .await
    }

    /// Transfers this server's leadership to `to`, or to any follower, and returns the new leader
    /// once this server follows it.
    ///
    /// # Errors
    /// Fails if this server is not the leader, if no suitable follower catches up, or if another
    /// server is elected.
    pub async fn transfer_leadership(
        &self,
        to: Option<ServerId>,
    ) -> Result<ServerId, TransferError> {
        let target = to.map_or(TransferTarget::Any, TransferTarget::Server);
        transfer_leadership(&self.core, target, Trigger::Handover, TRANSFER_TIMEOUT).await
    }

    /// Like [`Self::transfer_leadership`], but records `leader.preferred` as the cause.
    ///
    /// # Errors
    /// Fails in the same cases.
    pub async fn transfer_to_preferred(&self, to: ServerId) -> Result<ServerId, TransferError> {
        let (target, trigger) = (TransferTarget::Server(to), Trigger::PreferredLeader);
        transfer_leadership(&self.core, target, trigger, TRANSFER_TIMEOUT).await
    }

    async fn send_and_await_reply<T>(
        &self,
        build_message: impl FnOnce(oneshot::Sender<T>) -> CoreMessage,
    ) -> Option<T> {
        let (reply, response) = oneshot::channel();
        self.core.send(build_message(reply)).await.ok()?;
        response.await.ok()
    }
}
