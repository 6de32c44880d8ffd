//! Decides when a leader hands over to a preferred member.
//!
//! Invariant: a leader begins at most one such transfer in ten minutes, and none in its first ten.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use crate::cluster::report::TransferReadiness;
use crate::cluster::{ClusterStatus, Health, Role, Source};

pub(super) const OFFER_INTERVAL: Duration = Duration::from_secs(5);

/// The time between two offers above which the member's health in between is unknown.
const MAX_OFFER_GAP: Duration = Duration::from_secs(20);

/// How long a leader leads before a transfer, and how long it waits after a failed one.
const MIN_TERM: Duration = Duration::from_mins(10);

/// How long the preferred member must have been caught up and healthy.
const MIN_HEALTHY_TIME: Duration = Duration::from_mins(1);

/// Why the leadership cannot move now.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Obstacle {
    #[error("it is not healthy, or has not caught up")]
    Unhealthy,
    #[error("the clients of member {0} could be disconnected")]
    Disconnects(i64),
    #[error("member {0} would not survive an election")]
    FailsElection(i64),
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Decision {
    Wait,
    /// A transfer is due, but this obstacle has appeared.
    Explain(Obstacle),
    Transfer,
}

/// The state of this member's latest term as the leader.
#[derive(Debug, Default)]
pub(in crate::cluster) struct PreferencePolicy(Option<Term>);

#[derive(Debug)]
struct Term {
    epoch: u32,
    earliest_transfer: Instant,
    candidates: BTreeMap<i64, Candidate>,
}

#[derive(Debug)]
struct Candidate {
    last_offer: Instant,
    ready_since: Option<Instant>,
    explained: Option<Obstacle>,
}

impl PreferencePolicy {
    pub(super) fn on_leading(&mut self, epoch: u32, now: Instant) {
        if self.0.as_ref().is_none_or(|term| term.epoch < epoch) {
            self.0 = Some(Term {
                epoch,
                earliest_transfer: now + MIN_TERM,
                candidates: BTreeMap::new(),
            });
        }
    }

    /// Handles the offer of a member that has been serving for the time `serving`.
    pub(super) fn on_offer(
        &mut self,
        member: i64,
        serving: Duration,
        obstacle: Option<Obstacle>,
        now: Instant,
    ) -> Decision {
        let Some(term) = &mut self.0 else {
            return Decision::Wait;
        };
        term.candidates
            .retain(|_, candidate| now - candidate.last_offer <= MAX_OFFER_GAP);
        let candidate = term.candidates.entry(member).or_insert(Candidate {
            last_offer: now,
            ready_since: None,
            explained: None,
        });
        candidate.last_offer = now;
        let is_due = now >= term.earliest_transfer;
        if let Some(obstacle) = obstacle {
            candidate.ready_since = None;
            return if is_due && candidate.explained.replace(obstacle) != Some(obstacle) {
                Decision::Explain(obstacle)
            } else {
                Decision::Wait
            };
        }
        let ready = now - *candidate.ready_since.get_or_insert(now);
        if is_due && ready.min(serving) >= MIN_HEALTHY_TIME {
            term.earliest_transfer = now + MIN_TERM;
            Decision::Transfer
        } else {
            Decision::Wait
        }
    }
}

/// Returns what rules out a transfer to `target`, according to the leader's view of its ensemble.
pub(super) fn find_obstacle(
    status: &ClusterStatus,
    readiness: &BTreeMap<i64, TransferReadiness>,
    target: i64,
) -> Option<Obstacle> {
    let is_ready = status.members.iter().any(|member| {
        member.id == Some(target)
            && member.source == Source::Member
            && member.role == Some(Role::Follower)
            && member.health == Health::Healthy
    });
    let is_lagging = readiness
        .get(&target)
        .is_none_or(|target| target.is_lagging);
    if !is_ready || is_lagging {
        return Some(Obstacle::Unhealthy);
    }
    status.members.iter().find_map(|member| {
        let id = member.id?;
        let own = readiness.get(&id).copied().unwrap_or_default();
        let is_down = member.health == Health::Unavailable && !own.is_connected;
        // The followers of a leader that does not keep connections close theirs too.
        let is_unaffected = member.connections == Some(0) && member.id != status.leader;
        let keeps_clients = own.keeps_connections && (id != target || own.serves_as_leader);
        if is_down {
            None
        } else if !keeps_clients && !is_unaffected {
            Some(Obstacle::Disconnects(id))
        } else if !member.survives_election() {
            Some(Obstacle::FailsElection(id))
        } else {
            None
        }
    })
}

#[cfg(test)]
mod tests {
    use ox_server::health::Problem;

    use super::*;
    use crate::cluster::MemberStatus;

    /// Returns the seconds at which a leader transfers, if each transfer fails. `state` gives the
    /// member's seconds of service and the obstacle at each time, or `None` while it is down.
    fn transfers(state: impl Fn(u64) -> Option<(u64, Option<Obstacle>)>) -> Vec<u64> {
        let (mut policy, start) = (PreferencePolicy::default(), Instant::now());
        Vec::from_iter((0..1500).step_by(5).filter(|&second| {
            let now = start + Duration::from_secs(second);
            policy.on_leading(1, now);
            state(second).is_some_and(|(serving, obstacle)| {
                policy.on_offer(3, Duration::from_secs(serving), obstacle, now)
                    == Decision::Transfer
            })
        }))
    }

    #[test]
    fn transfer_waits_for_the_term_and_for_a_healthy_minute() {
        assert_eq!(transfers(|now| Some((now, None))), [600, 1200]);
        let recovers = |now| Some((now, (now < 700).then_some(Obstacle::Unhealthy)));
        assert_eq!(transfers(recovers), [760, 1360]);
        let is_silent = |now| (550..590).contains(&now);
        assert_eq!(
            transfers(|now| (!is_silent(now)).then_some((now, None))),
            [650, 1250]
        );
    }

    #[test]
    fn member_that_keeps_restarting_never_leads() {
        assert_eq!(transfers(|now| Some((now % 50, None))), [0; 0]);
    }

    #[test]
    fn new_epoch_starts_a_new_term() {
        let (mut policy, start) = (PreferencePolicy::default(), Instant::now());
        let decisions = (0..1000).step_by(5).map(|second| {
            let now = start + Duration::from_secs(second);
            policy.on_leading(1 + u32::from(second >= 500), now);
            policy.on_offer(3, MIN_TERM, None, now)
        });
        assert!(
            decisions
                .into_iter()
                .all(|decision| decision == Decision::Wait)
        );
    }

    #[test]
    fn transfer_must_not_disconnect_clients() {
        type Edit = fn(&mut MemberStatus, &mut TransferReadiness);
        let cases: [(i64, Edit, Option<Obstacle>); 10] = [
            (2, |_, _| {}, None),
            (
                3,
                |member, _| member.health = Health::Degraded,
                Some(Obstacle::Unhealthy),
            ),
            (3, |_, own| own.is_lagging = true, Some(Obstacle::Unhealthy)),
            (
                3,
                |_, own| own.serves_as_leader = false,
                Some(Obstacle::Disconnects(3)),
            ),
            (
                2,
                |_, own| own.keeps_connections = false,
                Some(Obstacle::Disconnects(2)),
            ),
            (
                2,
                |member, own| (member.connections, own.keeps_connections) = (Some(0), false),
                None,
            ),
            (
                1,
                |member, own| (member.connections, own.keeps_connections) = (Some(0), false),
                Some(Obstacle::Disconnects(1)),
            ),
            (
                2,
                |member, own| {
                    (member.health, *own) = (Health::Unavailable, TransferReadiness::default())
                },
                None,
            ),
            (
                2,
                |member, _| member.health = Health::Unavailable,
                Some(Obstacle::FailsElection(2)),
            ),
            (
                2,
                |member, _| member.problems.push(Problem::UnwritableDirectory),
                Some(Obstacle::FailsElection(2)),
            ),
        ];
        for (index, (edited, edit, expected)) in cases.into_iter().enumerate() {
            let mut status = ClusterStatus {
                leader: Some(1),
                ..ClusterStatus::default()
            };
            let mut readiness = BTreeMap::new();
            for id in 1..=3 {
                let mut member = MemberStatus {
                    id: Some(id),
                    source: Source::Member,
                    role: Some(if id == 1 {
                        Role::Leader
                    } else {
                        Role::Follower
                    }),
                    health: Health::Healthy,
                    connections: Some(5),
                    ..MemberStatus::default()
                };
                let mut own = TransferReadiness {
                    keeps_connections: true,
                    serves_as_leader: true,
                    is_connected: true,
                    is_lagging: false,
                };
                if id == edited {
                    edit(&mut member, &mut own);
                }
                status.members.push(member);
                readiness.insert(id, own);
            }
            assert_eq!(
                find_obstacle(&status, &readiness, 3),
                expected,
                "case {index}"
            );
        }
    }
}
