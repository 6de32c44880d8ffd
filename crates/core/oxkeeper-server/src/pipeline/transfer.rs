//! Reports the outcome of a leadership transfer to the task that requested it.

use std::time::{Duration, Instant};

use ox_proto::ServerId;
use ox_zab::{Peer, TransferError, TransferTarget};
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

use crate::clients::message::{CoreMessage, TransferResult};
use crate::events::Trigger;

/// How long a requested transfer may take until the new leader is established.
pub(crate) const TRANSFER_TIMEOUT: Duration = Duration::from_secs(10);

/// A transfer whose requester is waiting for the new leader.
#[derive(Debug)]
pub(super) struct PendingTransfer {
    pub(super) target: TransferTarget,
    /// The cause that the timeline records.
    pub(super) trigger: Trigger,
    /// The epoch of the leader that started the transfer.
    pub(super) epoch: u32,
    pub(super) reply: oneshot::Sender<TransferResult>,
}

impl PendingTransfer {
    /// Returns the outcome, once there is one. `serving_epoch` is `None` while there is no leader.
    pub(super) fn outcome(
        &self,
        own: ServerId,
        peer: &Peer,
        serving_epoch: Option<u32>,
    ) -> Option<TransferResult> {
        if serving_epoch? == self.epoch {
            return (!peer.is_transferring()).then_some(Err(TransferError::CatchUpTimeout));
        }
        let leader = peer.leader()?;
        let is_wanted = match self.target {
            TransferTarget::Server(server) => leader == server,
            TransferTarget::Any | TransferTarget::AnyBeforeShutdown => leader != own,
        };
        Some(if is_wanted {
            Ok(leader)
        } else {
            Err(TransferError::OtherElected(leader))
        })
    }
}

/// Asks the core to transfer leadership, and waits until this server follows the new
/// leader or `time_limit` expires.
pub(crate) async fn transfer_leadership(
    core: &mpsc::Sender<CoreMessage>,
    target: TransferTarget,
    trigger: Trigger,
    time_limit: Duration,
) -> TransferResult {
    let started = Instant::now();
    let request = async {
        let (reply, outcome) = oneshot::channel();
        core.send(CoreMessage::Transfer(target, trigger, reply))
            .await
            .ok()?;
        outcome.await.ok()
    };
    let outcome = timeout(time_limit, request).await;
    let leader = outcome
        .map_err(|_| TransferError::ElectionTimeout)?
        .ok_or(TransferError::NotLeader)??;
    let elapsed_ms = started.elapsed().as_millis();
    tracing::info!(sid = leader.0, elapsed_ms, "transferred leadership");
    Ok(leader)
}
