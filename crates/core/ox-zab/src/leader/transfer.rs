//! Transfers leadership to a follower.
//!
//! The leader keeps serving until a suitable follower has echoed a new round and caught up. It then
//! stops accepting requests, sends one last transaction to the candidates without logging it, and
//! steps down when it is acknowledged. A candidate has the highest zxid, so it wins an ordinary election, also
//! among Apache ZooKeeper voters. Safety does not depend on which server wins.
//!
//! Invariant: no ACKEPOCH is answered after the last transaction has been sent, because
//! the leader's log no longer contains everything that it has proposed.

use ox_proto::time::MonotonicMs;
use ox_proto::{PacketType, QuorumPacket, ServerId, SessionId, Zxid};

use super::{Leader, StepDownReason};
use crate::context::RoleContext;
use crate::event::LinkId;
use crate::learner_handler::{HandlerState, LearnerHandler};
use crate::signal::{Signal, no_op_txn};

/// How long the leader waits for a follower to catch up before it abandons the transfer.
const CATCH_UP_TIMEOUT_MS: i64 = 1000;

/// How long the leader waits for the acknowledgement of the last transaction.
const LAST_ACK_TIMEOUT_MS: i64 = 500;

/// The follower to which leadership is transferred.
#[derive(Clone, Copy, Debug, Hash, PartialEq, Eq)]
pub enum TransferTarget {
    Server(ServerId),
    /// Any follower.
    Any,
    /// The same, provided that the followers form a quorum without this server.
    AnyBeforeShutdown,
}

/// The reason why leadership was not transferred.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TransferError {
    #[error("this server is not the leader of an ensemble")]
    NotLeader,
    #[error("a reconfiguration or another leadership transfer is in progress")]
    Busy,
    #[error("server {} is not a voter that is synchronized with the leader", .0.0)]
    UnsuitableTarget(ServerId),
    #[error("too few voters are synchronized with the leader")]
    NoSuccessor,
    #[error("the target follower did not catch up within 1 s; the leader is unchanged")]
    CatchUpTimeout,
    #[error("timed out waiting for the election of the new leader")]
    ElectionTimeout,
    #[error("server {} was elected instead of the requested server", .0.0)]
    OtherElected(ServerId),
}

/// A leadership transfer in progress.
#[derive(Clone, Copy, Debug, Hash)]
pub(super) struct Transfer {
    phase: TransferPhase,
    pub(super) deadline: MonotonicMs,
}

#[derive(Clone, Copy, Debug, Hash)]
enum TransferPhase {
    /// Waiting for a follower to echo `round` and acknowledge `zxid`.
    CatchingUp {
        target: TransferTarget,
        round: u64,
        zxid: Zxid,
    },
    /// Waiting for the successor on `link` to acknowledge the last transaction, `zxid`.
    Finishing { link: LinkId, zxid: Zxid },
}

impl Leader {
    /// Starts a leadership transfer.
    pub(crate) fn begin_transfer(
        &mut self,
        cx: &mut RoleContext<'_>,
        target: TransferTarget,
    ) -> Result<(), TransferError> {
        if !self.is_serving() {
            return Err(TransferError::NotLeader);
        }
        if self.transfer.is_some() || self.is_reconfiguring() {
            return Err(TransferError::Busy);
        }
        let (mut remaining, mut has_candidate) = (self.quorums.new_ack_tracker(), false);
        for handler in self.handlers.values() {
            if is_candidate(cx, handler, target) {
                remaining.add(handler.server);
                has_candidate = true;
            }
        }
        match target {
            TransferTarget::Server(server) if !has_candidate => {
                return Err(TransferError::UnsuitableTarget(server));
            }
            TransferTarget::Any if !has_candidate => return Err(TransferError::NoSuccessor),
            TransferTarget::AnyBeforeShutdown if !remaining.has_all_quorums() => {
                return Err(TransferError::NoSuccessor);
            }
            TransferTarget::Server(_) | TransferTarget::Any | TransferTarget::AnyBeforeShutdown => {
            }
        }
        self.transfer = Some(Transfer {
            phase: TransferPhase::CatchingUp {
                target,
                round: self.request_round(),
                zxid: self.broadcast.last_proposed(),
            },
            deadline: cx.now.saturating_add(CATCH_UP_TIMEOUT_MS),
        });
        self.advance_confirmations(cx);
        Ok(())
    }

    /// Starts a transfer if the epoch is about to run out of zxids.
    pub(super) fn transfer_before_rollover(&mut self, cx: &mut RoleContext<'_>) {
        let limit = cx.settings.leader.transfer_at_counter;
        if limit <= self.broadcast.last_proposed().counter()
            && self.begin_transfer(cx, TransferTarget::Any).is_ok()
        {
            tracing::info!("the zxid counter is about to roll over; starting a new epoch");
        }
    }

    /// Moves the transfer, if there is one, to its next phase.
    ///
    /// # Errors
    /// Returns the reason for stepping down when the transfer is complete.
    pub(super) fn advance_transfer(
        &mut self,
        cx: &mut RoleContext<'_>,
    ) -> Result<(), StepDownReason> {
        let Some(Transfer { phase, deadline }) = self.transfer else {
            return Ok(());
        };
        match phase {
            TransferPhase::CatchingUp {
                target,
                round,
                zxid,
            } => {
                let ready = self.handlers.links_matching(|it| {
                    is_candidate(cx, it, target) && round <= it.echoed_round && it.has_acked(zxid)
                });
                match ready.first().zip(self.next_zxid()) {
                    Some((&link, zxid)) if !self.is_reconfiguring() => {
                        self.send_last_txn(cx, target, link, zxid);
                    }
                    _ if deadline <= cx.now => {
                        tracing::warn!("abandoning the leadership transfer: no follower caught up");
                        self.transfer = None;
                    }
                    _ => {}
                }
                Ok(())
            }
            TransferPhase::Finishing { link, zxid } => {
                let is_done = self.handlers.get(link).is_none_or(|it| it.has_acked(zxid));
                if is_done || deadline <= cx.now {
                    Err(StepDownReason::Transferred)
                } else {
                    Ok(())
                }
            }
        }
    }

    /// Sends the last transaction to every follower that may be the successor, and waits for the
    /// one on `link`. If a quorum logs it, no member has to discard it later.
    fn send_last_txn(
        &mut self,
        cx: &mut RoleContext<'_>,
        target: TransferTarget,
        link: LinkId,
        zxid: Zxid,
    ) {
        tracing::info!("transferring leadership");
        for learner in self.handlers.links_matching(|_| true) {
            self.send_signal(cx, learner, Signal::Handover.to_packet());
        }
        let mut payload = Vec::new();
        no_op_txn(SessionId::NONE, zxid, cx.wall_ms).encode(&mut payload);
        let proposal = QuorumPacket::with_data(PacketType::Proposal, zxid, payload);
        for candidate in self
            .handlers
            .links_matching(|it| is_candidate(cx, it, target))
        {
            self.handler_mut(candidate).on_proposal_sent(zxid, cx.now);
            cx.send(candidate, proposal.clone());
        }
        self.transfer = Some(Transfer {
            phase: TransferPhase::Finishing { link, zxid },
            deadline: cx.now.saturating_add(LAST_ACK_TIMEOUT_MS),
        });
    }

    fn is_reconfiguring(&self) -> bool {
        self.reconfig.is_some() || self.successor.is_some()
    }

    pub(crate) fn is_transferring(&self) -> bool {
        self.transfer.is_some()
    }

    /// Returns whether this leader accepts requests. It does not after the last transaction of a
    /// transfer; the members resend them to the next leader.
    pub(super) fn accepts_requests(&self) -> bool {
        self.is_serving() && !self.is_finishing_transfer()
    }

    /// Returns whether the last transaction of a transfer has been sent. The leader then steps down
    /// within [`LAST_ACK_TIMEOUT_MS`].
    pub(super) fn is_finishing_transfer(&self) -> bool {
        let phase = self.transfer.map(|transfer| transfer.phase);
        matches!(phase, Some(TransferPhase::Finishing { .. }))
    }
}

fn is_candidate(cx: &RoleContext<'_>, handler: &LearnerHandler, target: TransferTarget) -> bool {
    let is_wanted = match target {
        TransferTarget::Server(server) => server == handler.server,
        TransferTarget::Any | TransferTarget::AnyBeforeShutdown => true,
    };
    is_wanted
        && handler.votes
        && handler.state == HandlerState::Serving
        && cx.configs.committed().voting_weight(handler.server) > 0
}
