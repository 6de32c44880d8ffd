//! Responses that a leader withholds until a quorum has confirmed that it still leads.
//!
//! Leadership is confirmed for a request if a quorum echoes a round that was sent after the request
//! arrived, or acknowledges a later proposal. Requests that arrive during a round share the next.
//!
//! Invariant: a barrier is released after the commits of all earlier proposals, and before the
//! commit of any later one.

use std::collections::VecDeque;

use ox_mutant::{Mutant, is_enabled};
use ox_proto::{PacketType, QuorumPacket, SessionId, Zxid};

use super::Leader;
use crate::context::RoleContext;
use crate::event::LinkId;
use crate::learner_handler::HandlerState;
use crate::output::ProcessorAction;
use crate::signal::{Signal, probe_response};

/// The confirmation rounds of a leader, and the responses that wait for them.
#[derive(Clone, Debug, Default, Hash)]
pub(super) struct Confirmations {
    sent: u64,
    confirmed: u64,
    /// The highest round that some response waits for.
    needed: u64,
    barriers: VecDeque<Barrier>,
    /// Pending probes with their rounds. They do not wait for commits. A probe without a link is
    /// this server's own.
    probes: VecDeque<(u64, Option<LinkId>)>,
    /// The number of the last notice about a moved session.
    notices: u64,
}

/// A `sync` or a session revalidation.
#[derive(Clone, Debug, Hash)]
struct Barrier {
    /// The last proposal before the request.
    after: Zxid,
    round: u64,
    /// The response for a learner, or `None` for a local client.
    response: Option<(LinkId, QuorumPacket)>,
}

impl Leader {
    /// Queues a response behind all proposals so far and a confirmation of leadership.
    pub(crate) fn add_barrier(
        &mut self,
        cx: &mut RoleContext<'_>,
        response: Option<(LinkId, QuorumPacket)>,
    ) {
        // An earlier write of the same client may have been dropped, and must not be overtaken.
        if !self.accepts_requests() && !is_enabled(Mutant::H10) {
            return;
        }
        let round = match is_enabled(Mutant::H01) {
            true => 0,
            false => self.request_round(),
        };
        self.confirmations.barriers.push_back(Barrier {
            after: self.broadcast.last_proposed(),
            round,
            response,
        });
        self.advance_confirmations(cx);
    }

    /// Queues the response to a probe from the learner on `link`, or from this server.
    pub(crate) fn add_probe(&mut self, cx: &mut RoleContext<'_>, link: Option<LinkId>) {
        // A learner sends one probe at a time.
        if self.confirmations.probes.iter().any(|it| it.1 == link) {
            return;
        }
        let round = match is_enabled(Mutant::H02) {
            true => 0,
            false => self.request_round(),
        };
        self.confirmations.probes.push_back((round, link));
        self.advance_confirmations(cx);
    }

    /// Returns the number of a round that has not been sent yet.
    pub(super) fn request_round(&mut self) -> u64 {
        self.confirmations.needed = self.confirmations.sent + 1;
        self.confirmations.needed
    }

    /// Records a learner's echo of a signal.
    pub(super) fn on_echo(&mut self, cx: &mut RoleContext<'_>, link: LinkId, signal: Signal) {
        let (sent, notices) = (self.confirmations.sent, self.confirmations.notices);
        let handler = self.handler_mut(link);
        match signal {
            Signal::Round(round) if round <= sent => {
                handler.echoed_round = round;
                self.advance_confirmations(cx);
            }
            Signal::SessionMoved(notice) if notice <= notices => handler.echoed_notice = notice,
            Signal::Round(_) | Signal::SessionMoved(_) | Signal::Beacon { .. } => {}
        }
    }

    /// Starts a round if one is needed, and releases the responses that are ready.
    pub(super) fn advance_confirmations(&mut self, cx: &mut RoleContext<'_>) {
        while self.confirmations.confirmed < self.confirmations.needed {
            let Confirmations {
                sent, confirmed, ..
            } = self.confirmations;
            if confirmed == sent {
                self.confirmations.sent += 1;
                for link in self.handlers.links_matching(|it| it.votes) {
                    self.send_pending_round(cx, link);
                }
            } else if self.is_echoed_by_quorum(sent) {
                self.confirmations.confirmed = sent;
            } else {
                break;
            }
        }
        let (confirmed, committed) = (self.confirmations.confirmed, self.broadcast.committed());
        while let Some((_, link)) = (self.confirmations.probes).pop_front_if(|it| it.0 <= confirmed)
        {
            match link.map(|link| (link, self.handlers.get(link))) {
                None => cx.push_output(ProcessorAction::Confirmed),
                Some((link, Some(handler))) => cx.send(link, probe_response(handler.server)),
                Some((_, None)) => {}
            }
        }
        self.release_barriers(cx, |it| it.round <= confirmed && it.after <= committed);
    }

    /// Sends the unconfirmed round, if there is one, to a follower.
    pub(super) fn send_pending_round(&mut self, cx: &mut RoleContext<'_>, link: LinkId) {
        let Confirmations {
            sent, confirmed, ..
        } = self.confirmations;
        if confirmed < sent && self.handler_mut(link).votes {
            self.send_signal(cx, link, Signal::Round(sent).to_packet());
        }
    }

    fn is_echoed_by_quorum(&self, round: u64) -> bool {
        let mut echoed = self.quorums.new_ack_tracker();
        echoed.add(self.own);
        for handler in self.handlers.values() {
            if handler.votes && round <= handler.echoed_round {
                echoed.add(handler.server);
            }
        }
        echoed.has_all_quorums()
    }

    /// Releases the barriers that precede `zxid`, whose acknowledgement by a quorum confirms them.
    pub(super) fn release_barriers_before(&mut self, cx: &mut RoleContext<'_>, zxid: Zxid) {
        if !is_enabled(Mutant::R06) {
            self.release_barriers(cx, |it| it.after < zxid);
        }
    }

    fn release_barriers(&mut self, cx: &mut RoleContext<'_>, is_ready: impl Fn(&Barrier) -> bool) {
        while let Some(barrier) = self.confirmations.barriers.pop_front_if(|it| is_ready(it)) {
            match barrier.response {
                Some((link, packet)) => self.handlers.send(cx, link, packet),
                None => cx.push_output(ProcessorAction::Synced),
            }
        }
    }

    /// Returns the number of `sync` requests and revalidations that have no response yet.
    pub(crate) fn barrier_count(&self) -> usize {
        self.confirmations.barriers.len()
    }

    /// Tells a learner that one of its sessions has moved. Returns the number of the notice, or
    /// `None` if the learner is no longer connected.
    pub(crate) fn send_move_notice(
        &mut self,
        cx: &mut RoleContext<'_>,
        link: LinkId,
        session: SessionId,
    ) -> Option<u64> {
        self.confirmations.notices += 1;
        let notice = self.confirmations.notices;
        let mut packet = Signal::SessionMoved(notice).to_packet();
        packet.data = Some(session.0.to_be_bytes().to_vec().into());
        self.send_signal(cx, link, packet);
        self.handlers.is_serving(link).then_some(notice)
    }

    /// Sends a signal to a learner that is serving clients.
    pub(super) fn send_signal(
        &mut self,
        cx: &mut RoleContext<'_>,
        link: LinkId,
        packet: QuorumPacket,
    ) {
        let handler = self.handlers.get_mut(link);
        let Some(handler) = handler.filter(|it| it.state == HandlerState::Serving) else {
            return;
        };
        // Release 6a9a9e0 compares the zxid of its first PING with its log.
        if !std::mem::replace(&mut handler.has_signals, true) {
            let zxid = self.broadcast.last_proposed();
            cx.send_without_data(link, PacketType::Ping, zxid);
        }
        cx.send(link, packet);
    }
}
