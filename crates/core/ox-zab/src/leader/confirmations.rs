//! Responses that a leader withholds until a quorum has confirmed that it still leads.
//!
//! Leadership is confirmed for a request if a quorum echoes a round that was sent after the request
//! arrived, or acknowledges a later proposal. Requests that arrive during a round share the next. A
//! forwarded barrier needs no round if its follower and the leader are a quorum (decision 0039).
//!
//! Invariant: a barrier is released before the commit of any later proposal. A `sync` is released
//! after the commits of all earlier proposals, and a revalidation after those that the core names.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use ox_proto::{PacketType, QuorumPacket, SessionId, Zxid};

use super::Leader;
use crate::context::RoleContext;
use crate::event::LinkId;
use crate::output::CoreAction;
use crate::signal::{
    Signal, is_probe_from, is_probe_session, leading_session, revalidation_response,
};

/// The confirmation rounds of a leader, and the responses that wait for them.
#[derive(Clone, Debug, Default, Hash)]
pub(super) struct Confirmations {
    sent: u64,
    confirmed: u64,
    /// The highest round that some response waits for.
    needed: u64,
    syncs: VecDeque<Barrier>,
    /// The revalidations of each learner, and of this server under `None`. No queue is empty.
    revalidations: BTreeMap<Option<LinkId>, VecDeque<Barrier>>,
    /// Pending probes, which do not wait for commits.
    probes: VecDeque<Probe>,
    /// The number of the last notice about a moved session.
    notices: u64,
}

/// The maximum number of pending probes. Further ones are treated as ordinary revalidations.
const MAX_PROBES: usize = 4096;

#[derive(Clone, Copy, Debug, Hash)]
struct Probe {
    round: u64,
    /// The learner's connection and the session in its request, or `None` for this server's probe.
    from: Option<(LinkId, SessionId)>,
    /// Whether an observer master has relayed it.
    is_relayed: bool,
}

/// A `sync` or a session revalidation.
#[derive(Clone, Debug, Hash)]
struct Barrier {
    /// The last proposal before the request.
    after: Zxid,
    /// The last of those proposals that must commit first.
    awaits: Zxid,
    round: u64,
    /// The learner that gets the response, or `None` for a local client.
    link: Option<LinkId>,
    response: QuorumPacket,
}

impl Confirmations {
    #[inline]
    fn has_barriers(&self) -> bool {
        !(self.syncs.is_empty() && self.revalidations.is_empty())
    }
}

impl Leader {
    /// Queues a SYNC response behind all proposals so far and a confirmation of leadership.
    pub(crate) fn add_sync(&mut self, cx: &mut RoleContext<'_>, link: Option<LinkId>) {
        let response = QuorumPacket::without_data(PacketType::Sync, Zxid::ZERO);
        if let Some(barrier) = self.new_barrier(link, response, self.broadcast.last_proposed()) {
            self.confirmations.syncs.push_back(barrier);
            self.advance_confirmations(cx);
        }
    }

    /// Queues a REVALIDATE response behind the proposal `awaits` and a confirmation of leadership.
    /// Each link gets its responses in order, as an observer master expects.
    pub(crate) fn add_revalidation(
        &mut self,
        cx: &mut RoleContext<'_>,
        link: Option<LinkId>,
        response: QuorumPacket,
        awaits: Zxid,
    ) {
        if let Some(barrier) = self.new_barrier(link, response, awaits) {
            let queue = self.confirmations.revalidations.entry(link).or_default();
            queue.push_back(barrier);
            self.advance_confirmations(cx);
        }
    }

    fn new_barrier(
        &mut self,
        link: Option<LinkId>,
        response: QuorumPacket,
        awaits: Zxid,
    ) -> Option<Barrier> {
        // An earlier write of the same client may have been dropped, and must not be overtaken.
        if !self.accepts_requests() {
            return None;
        }
        let round = if link.is_some_and(|link| self.forms_quorum_with(link)) {
            self.confirmations.confirmed
        } else {
            self.request_round()
        };
        Some(Barrier {
            after: self.broadcast.last_proposed(),
            awaits,
            round,
            link,
            response,
        })
    }

    /// Returns whether this server and the learner on `link` are a quorum. Both were in this epoch
    /// after a request on that link was sent, so no later leader had committed anything by then.
    fn forms_quorum_with(&self, link: LinkId) -> bool {
        let mut pair = self.quorums.new_ack_tracker();
        pair.add(self.own);
        if let Some(handler) = self.handlers.get(link)
            && handler.votes
        {
            pair.add(handler.server);
        }
        pair.has_all_quorums()
    }

    /// Handles REVALIDATE, which is either a probe or a request for the core.
    pub(super) fn on_revalidate(&mut self, cx: &mut RoleContext<'_>, link: LinkId, data: Bytes) {
        let has_room = self.confirmations.probes.len() < MAX_PROBES;
        let handler = self.handler_mut(link);
        let is_relayed = !is_probe_from(handler.server, &data);
        // An observer master expects the responses for its observers in request order.
        let may_overtake = !is_relayed || handler.revalidations == 0;
        match leading_session(&data).filter(|&session| is_probe_session(session)) {
            Some(session) if has_room && may_overtake => {
                self.add_probe(cx, Some((link, session)), is_relayed);
            }
            _ => {
                handler.revalidations += 1;
                cx.push_output(CoreAction::Revalidate { link, data });
            }
        }
    }

    /// Queues this server's own probe.
    pub(crate) fn add_local_probe(&mut self, cx: &mut RoleContext<'_>) {
        self.add_probe(cx, None, false);
    }

    fn add_probe(
        &mut self,
        cx: &mut RoleContext<'_>,
        from: Option<(LinkId, SessionId)>,
        is_relayed: bool,
    ) {
        let round = self.request_round();
        self.confirmations.probes.push_back(Probe {
            round,
            from,
            is_relayed,
        });
        self.advance_confirmations(cx);
    }

    fn answer_probe(&self, cx: &mut RoleContext<'_>, probe: Probe) {
        match probe.from {
            Some((link, session)) => {
                self.handlers
                    .send(cx, link, revalidation_response(session, false));
            }
            None => cx.push_output(CoreAction::Confirmed),
        }
    }

    /// Answers the relayed probes on `link`. They all arrived before the revalidation that is about
    /// to be answered, so its confirmation covers them.
    fn on_revalidation_confirmed(&mut self, cx: &mut RoleContext<'_>, link: LinkId) {
        let mut probes = std::mem::take(&mut self.confirmations.probes);
        probes.retain(|&probe| {
            let is_earlier = probe.is_relayed && probe.from.is_some_and(|from| from.0 == link);
            if is_earlier {
                self.answer_probe(cx, probe);
            }
            !is_earlier
        });
        self.confirmations.probes = probes;
        if let Some(handler) = self.handlers.get_mut(link) {
            handler.revalidations = handler.revalidations.saturating_sub(1);
        }
    }

    /// Returns the number of a round that has not been sent yet.
    pub(super) fn request_round(&mut self) -> u64 {
        self.confirmations.needed = self.confirmations.sent + 1;
        self.confirmations.needed
    }

    /// Records a learner's echo of a signal, or its report about an observer.
    pub(super) fn on_echo(&mut self, cx: &mut RoleContext<'_>, link: LinkId, signal: Signal) {
        let (sent, notices) = (self.confirmations.sent, self.confirmations.notices);
        let handler = self.handler_mut(link);
        match signal {
            Signal::Round(round) if round <= sent => {
                handler.echoed_round = round;
                self.advance_confirmations(cx);
                self.update_report_coverage(cx);
            }
            Signal::SessionMoved(notice) if notice <= notices => handler.echoed_notice = notice,
            Signal::ObserverSupport {
                observer,
                is_supported,
            } => self.on_observer_support(cx, observer, is_supported),
            Signal::Round(_)
            | Signal::SessionMoved(_)
            | Signal::Beacon { .. }
            | Signal::UriIdentities { .. }
            | Signal::ClusterId
            | Signal::RelayPermit(_)
            | Signal::Handover => {}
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
                // A reconfiguration can complete the round without another echo.
                self.update_report_coverage(cx);
            } else {
                break;
            }
        }
        let (confirmed, committed) = (self.confirmations.confirmed, self.broadcast.committed());
        while let Some(probe) = (self.confirmations.probes).pop_front_if(|it| it.round <= confirmed)
        {
            self.answer_probe(cx, probe);
        }
        if self.confirmations.has_barriers() {
            self.release_barriers(cx, |it| it.round <= confirmed && it.awaits <= committed);
        }
    }

    /// Sends the unconfirmed round, if there is one, to a follower.
    pub(super) fn send_pending_round(&mut self, cx: &mut RoleContext<'_>, link: LinkId) {
        let Confirmations {
            sent, confirmed, ..
        } = self.confirmations;
        let handler = self.handler_mut(link);
        if confirmed < sent && handler.votes && handler.echoed_round < sent {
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
    #[inline]
    pub(super) fn release_barriers_before(&mut self, cx: &mut RoleContext<'_>, zxid: Zxid) {
        if self.confirmations.has_barriers() {
            self.release_barriers(cx, |it| it.after < zxid);
        }
    }

    #[inline(never)]
    fn release_barriers(&mut self, cx: &mut RoleContext<'_>, is_ready: impl Fn(&Barrier) -> bool) {
        while let Some(sync) = self.confirmations.syncs.pop_front_if(|it| is_ready(it)) {
            match sync.link {
                Some(link) => self.handlers.send(cx, link, sync.response),
                None => cx.push_output(CoreAction::Synced),
            }
        }
        if self.confirmations.revalidations.is_empty() {
            return;
        }
        let mut queues = std::mem::take(&mut self.confirmations.revalidations);
        queues.retain(|_, queue| {
            while let Some(Barrier { link, response, .. }) = queue.pop_front_if(|it| is_ready(it)) {
                if let Some(link) = link {
                    self.on_revalidation_confirmed(cx, link);
                    if let Some(session) = response.data.as_deref().and_then(leading_session) {
                        cx.push_output(CoreAction::RevalidationSent(session));
                    }
                    self.handlers.send(cx, link, response);
                } else {
                    let data = response.data.unwrap_or_default();
                    cx.push_output(CoreAction::Revalidated { data });
                }
            }
            !queue.is_empty()
        });
        self.confirmations.revalidations = queues;
    }

    /// Returns the number of `sync` requests and revalidations that have no response yet.
    pub(crate) fn barrier_count(&self) -> usize {
        let revalidations = self.confirmations.revalidations.values();
        self.confirmations.syncs.len() + revalidations.map(VecDeque::len).sum::<usize>()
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
        let last = self.broadcast.last_proposed();
        self.handlers.send_signal(cx, link, packet, last);
    }
}
