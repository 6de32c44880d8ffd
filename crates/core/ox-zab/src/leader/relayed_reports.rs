//! Determines which relayed session reports a leader has received (decision 0033).
//!
//! Invariant: a report that a quorum relayed precedes some voter's echo of every later round, unless
//! it was lost with that voter's connection. [`ReportCoverage`] accounts for both cases.

use std::collections::BTreeMap;

use ox_proto::ServerId;
use ox_proto::time::MonotonicMs;

use super::Leader;
use crate::context::RoleContext;
use crate::event::LinkId;
use crate::expiry::ReportCoverage;
use crate::learner_handler::HandlerState;
use crate::output::CoreAction;
use crate::quorum::AckTracker;
use crate::signal::Signal;

#[derive(Clone, Debug, Default, Hash)]
pub(super) struct RelayedReports {
    /// How long a member that may have lost reports gets no permit, or `None` if no member gets one.
    probation_ms: Option<i64>,
    members: BTreeMap<ServerId, RelayMember>,
    /// Until when reports that were relayed under earlier configurations may have been lost.
    lost_until: Option<MonotonicMs>,
    collection: Option<Collection>,
}

#[derive(Clone, Copy, Debug, Default, Hash)]
struct RelayMember {
    /// The connection on which the member may relay. It can do so until it notices a disconnection.
    permit: Option<LinkId>,
    /// When the member last rejoined after it had a permit.
    lost_until: Option<MonotonicMs>,
}

/// The latest round that was requested for an expiry.
#[derive(Clone, Copy, Debug, Hash)]
struct Collection {
    round: u64,
    requested_at: MonotonicMs,
    result: Option<ReportCoverage>,
}

impl RelayedReports {
    /// Handles a learner that is about to serve on a new connection.
    pub(super) fn on_joined(&mut self, server: ServerId, now: MonotonicMs) {
        if let Some(member) = self.members.get_mut(&server)
            && member.permit.take().is_some()
        {
            member.lost_until = Some(now);
        }
    }
}

impl Leader {
    pub(crate) fn permit_relays(&mut self, cx: &mut RoleContext<'_>, max_timeout_ms: i32) {
        // Every silent session expires within this time, so a flapping link delays it only once.
        let margin = cx.settings.tick_ms.saturating_mul(2);
        self.reports.probation_ms = Some(margin.saturating_add(max_timeout_ms.into()));
        self.send_relay_permits(cx);
    }

    /// Sends a permit to each member that serves without one and is not on probation.
    pub(super) fn send_relay_permits(&mut self, cx: &mut RoleContext<'_>) {
        let Some(probation_ms) = self.reports.probation_ms else {
            return;
        };
        let links = self.handlers.links_matching(|handler| {
            handler.state == HandlerState::Serving && cx.configs.contains(handler.server)
        });
        for link in links {
            let server = self.handler_mut(link).server;
            let member = self.reports.members.entry(server).or_default();
            let is_on_probation = member
                .lost_until
                .is_some_and(|at| cx.now - at < probation_ms);
            if member.permit.is_none() && !is_on_probation {
                member.permit = Some(link);
                self.send_signal(cx, link, Signal::RelayPermit(link.0).to_packet());
            }
        }
    }

    /// Starts a round for an expiry, unless the previous one is unanswered.
    pub(crate) fn collect_reports(&mut self, cx: &mut RoleContext<'_>) {
        if (self.reports.collection).is_none_or(|last| last.result.is_some()) {
            self.reports.collection = Some(Collection {
                round: self.request_round(),
                requested_at: cx.now,
                result: None,
            });
            self.advance_confirmations(cx);
        }
        self.update_report_coverage(cx);
    }

    /// Emits the coverage once a quorum has echoed the round, and again if a later echo extends it.
    pub(super) fn update_report_coverage(&mut self, cx: &mut RoleContext<'_>) {
        let reports = &mut self.reports;
        let Some(collection) = &mut reports.collection else {
            return;
        };
        let mut echoes = vec![(None, self.own)];
        for handler in self.handlers.values() {
            if handler.votes && collection.round <= handler.echoed_round {
                let member = reports.members.get(&handler.server);
                echoes.push((member.and_then(|member| member.lost_until), handler.server));
            }
        }
        echoes.sort_unstable();
        let mut quorum = self.quorums.new_ack_tracker();
        let Some((lost_until, _)) = echoes.into_iter().find(|&(_, server)| {
            quorum.add(server);
            quorum.has_all_quorums()
        }) else {
            return;
        };
        let coverage = ReportCoverage {
            since: lost_until.max(reports.lost_until),
            until: collection.requested_at,
        };
        if (collection.result).is_none_or(|last| coverage.since < last.since) {
            collection.result = Some(coverage);
            cx.push_output(CoreAction::ReportsCollected(coverage));
        }
        if coverage.since == reports.lost_until {
            reports.collection = None;
        }
    }

    /// Carries the losses of the voters that acknowledged a reconfiguration over to the new
    /// configuration, whose quorums need not intersect those that relayed reports.
    pub(super) fn inherit_lost_reports(&mut self, now: MonotonicMs, acks: &AckTracker) {
        for (&server, member) in &self.reports.members {
            if acks.contains(server) {
                // A follower can acknowledge proposals before it has finished rejoining.
                let is_rejoining =
                    (member.permit).is_some_and(|link| !self.handlers.is_serving(link));
                let lost_until = is_rejoining.then_some(now).or(member.lost_until);
                self.reports.lost_until = self.reports.lost_until.max(lost_until);
            }
        }
    }
}
