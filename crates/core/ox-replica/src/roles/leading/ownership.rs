//! Tracks the server through which each session may write, and moves sessions between servers.
//!
//! A member that keeps a connection across a leader change must know whether its client has since
//! reconnected elsewhere, or it would resend a stale write. Invariant: no request of the new connection
//! runs until the previous owner has acknowledged the move or, failing that, the move has committed.

use std::collections::{BTreeMap, VecDeque};

use ox_proto::time::MonotonicMs;
use ox_proto::{ServerId, SessionId, Zxid};
use ox_zab::{LinkId, no_op_txn};

use super::LeaderRole;
use crate::event_context::{EventContext, PendingConnect};
use crate::protocol::revalidation::Verdict;

/// How long a reconnection waits for the previous owner before the move is logged.
const NOTICE_TIMEOUT_MS: i64 = 250;

/// The learner that a session is connected to, or `None` for the leader itself.
pub(super) type Owner = Option<OwningLearner>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct OwningLearner {
    link: LinkId,
    /// The learner's ID, or `None` if it had already disconnected.
    server: Option<ServerId>,
}

impl OwningLearner {
    pub(super) fn on_link(context: &EventContext<'_>, link: LinkId) -> Self {
        let server = context.peer.learner_id(link);
        Self { link, server }
    }
}

#[derive(Debug, Default)]
pub(super) struct SessionOwners {
    /// A session that predates this leader has no entry until it reconnects or writes.
    owners: BTreeMap<SessionId, Owner>,
    /// Reconnections in arrival order, in which an observer master expects the responses.
    moves: VecDeque<PendingMove>,
}

#[derive(Debug)]
struct PendingMove {
    session: SessionId,
    requester: Requester,
    previous: PreviousOwner,
}

/// The server to which a client has reconnected.
#[derive(Clone, Copy, Debug)]
pub(super) enum Requester {
    Learner {
        link: LinkId,
        /// Whether it waits for [`Verdict::awaits`]. Otherwise the response must wait.
        can_wait: bool,
    },
    Local(PendingConnect),
    /// A learner that asks whether this leader has ClickHouse's extensions, which it does.
    ExtensionQuery(LinkId),
}

#[derive(Clone, Copy, Debug)]
enum PreviousOwner {
    /// It knows of the move, or does not need to.
    Informed,
    Notified {
        link: LinkId,
        notice: u64,
        deadline: MonotonicMs,
    },
    /// It is disconnected or unknown.
    Unreachable,
}

impl SessionOwners {
    pub(super) fn insert(&mut self, session: SessionId, owner: Owner) {
        self.owners.insert(session, owner);
    }

    pub(super) fn remove(&mut self, session: SessionId) {
        self.owners.remove(&session);
    }

    /// Makes `server` the owner of a session that has none. Returns whether it is the owner. A
    /// learner that rejoins keeps its sessions, because its earlier connection is closed by then.
    pub(super) fn claim(&mut self, session: SessionId, server: Owner) -> bool {
        match (self.owners.entry(session).or_insert(server), server) {
            (Some(owner), Some(learner))
                if owner.server.is_some() && owner.server == learner.server =>
            {
                *owner = learner;
                true
            }
            (owner, _) => *owner == server,
        }
    }

    pub(super) fn poll_timeout(&self) -> Option<MonotonicMs> {
        match self.moves.front().map(|it| it.previous) {
            Some(PreviousOwner::Notified { deadline, .. }) => Some(deadline),
            _ => None,
        }
    }
}

impl LeaderRole {
    /// Renews the session of a reconnecting client and moves it to `requester`. The response
    /// follows once the previous owner is informed and a quorum has confirmed this leader.
    pub(super) fn move_session(
        &mut self,
        context: &mut EventContext<'_>,
        session: SessionId,
        timeout_ms: i32,
        requester: Requester,
    ) {
        let now = context.now.monotonic_ms;
        self.tracker.begin_handshake(session);
        let mut previous = PreviousOwner::Informed;
        if self.renew_session(session, timeout_ms, now) {
            let owner = match requester {
                Requester::Learner { link, .. } | Requester::ExtensionQuery(link) => {
                    Some(OwningLearner::on_link(context, link))
                }
                Requester::Local(_) => None,
            };
            let before = self.owners.owners.insert(session, owner);
            if context.peer.logs_moves_from_learners() && matches!(before, Some(Some(_))) {
                // An observer behind that learner may have had the session, and gets no notice.
                previous = PreviousOwner::Unreachable;
            } else if before != Some(owner) && context.peer.tracks_session_moves() {
                previous = inform_previous_owner(context, session, before);
            }
        }
        self.owners.moves.push_back(PendingMove {
            session,
            requester,
            previous,
        });
        self.complete_moves(context);
    }

    /// Passes on the reconnections whose previous owner has answered or timed out.
    pub(crate) fn complete_moves(&mut self, context: &mut EventContext<'_>) {
        let now = context.now.monotonic_ms;
        while let Some(&PendingMove {
            session,
            requester,
            previous,
        }) = self.owners.moves.front()
        {
            let must_log = match previous {
                PreviousOwner::Informed => false,
                PreviousOwner::Unreachable => true,
                PreviousOwner::Notified {
                    link,
                    notice,
                    deadline,
                } => {
                    let is_silent = !context.peer.is_move_acknowledged(link, notice);
                    if is_silent && now < deadline {
                        return;
                    }
                    is_silent
                }
            };
            self.owners.moves.pop_front();
            let is_open = self.tracker.is_open(session);
            if must_log && is_open {
                self.log_move(context, session);
            }
            self.queue_verdict(context, session, is_open, requester);
        }
    }

    fn queue_verdict(
        &mut self,
        context: &mut EventContext<'_>,
        session: SessionId,
        is_valid: bool,
        requester: Requester,
    ) {
        let headers = context.pending.iter().map(|txn| &txn.record.header);
        let last_txn = headers.rev().find(|header| header.client_id == session);
        let mut verdict = Verdict {
            session,
            is_valid: is_valid || matches!(requester, Requester::ExtensionQuery(_)),
            awaits: last_txn.map(|header| header.zxid),
        };
        let (link, can_wait) = match requester {
            Requester::Learner { link, can_wait } => (Some(link), can_wait),
            Requester::ExtensionQuery(link) => (Some(link), false),
            Requester::Local(pending_connect) => {
                self.reconnections.push_back((pending_connect, verdict));
                (None, true)
            }
        };
        let send_after = verdict.awaits.take_if(|_| !can_wait).unwrap_or(Zxid::ZERO);
        let now = context.now.monotonic_ms;
        context
            .peer
            .add_revalidation(now, link, verdict.to_packet(), send_after);
    }

    fn log_move(&mut self, context: &mut EventContext<'_>, session: SessionId) {
        if let Some(zxid) = Self::allocate_zxid(context) {
            let record = no_op_txn(session, zxid, context.now.wall_ms);
            self.prep.begin_txn();
            self.log_and_propose(context, record.header, record.txn, None);
        }
    }
}

fn inform_previous_owner(
    context: &mut EventContext<'_>,
    session: SessionId,
    owner: Option<Owner>,
) -> PreviousOwner {
    let now = context.now.monotonic_ms;
    match owner {
        None => PreviousOwner::Unreachable,
        Some(None) => {
            context.on_move_notice(session);
            PreviousOwner::Informed
        }
        Some(Some(OwningLearner { link, .. })) => {
            match context.peer.send_move_notice(now, link, session) {
                Some(notice) => PreviousOwner::Notified {
                    link,
                    notice,
                    deadline: now + NOTICE_TIMEOUT_MS,
                },
                None => PreviousOwner::Unreachable,
            }
        }
    }
}
