//! Infers the cause of each election from what the previous leader and its followers observed.
//!
//! Events are matched by epoch. Invariant: if the evidence allows several causes, all are named.

use std::collections::BTreeMap;

use ox_server::events::{EventKind, Trigger};
use serde::{Deserialize, Serialize};

use super::records::{Located, MemberRecord, Records, all_events};

/// How far apart two effects of one exit or pause can be observed.
const COINCIDENCE_MS: i64 = 2000;

/// How long a leader can take to exit after it has handed over.
const SHUTDOWN_MS: i64 = 15_000;

/// An election that has established a new epoch.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Election {
    /// When the new leader began to serve, in Unix milliseconds.
    pub time_ms: i64,
    pub epoch: u32,
    pub leader: i64,
    pub previous_leader: Option<i64>,
    /// The possible causes. It is empty if they are unknown or hidden.
    pub causes: Vec<ElectionCause>,
    /// The causes in words, unless they are hidden.
    pub explanation: Option<String>,
}

/// What ended the previous leader's epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ElectionCause {
    Startup,
    Crash,
    Restart,
    Pause,
    Partition,
    HungDisk,
    Transfer,
    PreferredLeader,
    FollowersFailed,
    Reconfiguration,
    #[serde(other)]
    Other,
}

impl ElectionCause {
    fn describe(self) -> &'static str {
        match self {
            Self::Startup => "the ensemble started",
            Self::Crash => "crashed or was killed",
            Self::Restart => "was shut down or restarted",
            Self::Pause => "was paused or starved of CPU",
            Self::Partition => "was cut off by a network partition",
            Self::HungDisk => "had a hung disk",
            Self::Transfer => "transferred its leadership",
            Self::PreferredLeader => "transferred its leadership to a preferred leader",
            Self::FollowersFailed => "lost its quorum because followers stopped or stalled",
            Self::Reconfiguration => "was replaced by a reconfiguration",
            Self::Other => "stepped down for a reason that its log names",
        }
    }
}

/// A member's departure from an epoch.
#[derive(Clone, Copy)]
struct Departure<'a> {
    at: Located<'a>,
    leader: i64,
    trigger: Trigger,
}

impl Departure<'_> {
    fn time_ms(&self) -> i64 {
        self.at.event.time_ms
    }

    fn saw_silence(&self) -> bool {
        matches!(
            self.trigger,
            Trigger::LeaderTimedOut | Trigger::LeaderUnresponsive
        )
    }

    /// Returns whether the member has kept running from its departure until `time_ms`.
    fn lasted_until(&self, time_ms: i64) -> bool {
        self.at.record.was_running(self.time_ms()..=time_ms)
    }

    fn is_own(&self) -> bool {
        self.at.member == Some(self.leader)
    }

    fn saw_exit_within(&self, limit_ms: i64) -> bool {
        let period = self.time_ms() - COINCIDENCE_MS..=self.time_ms() + limit_ms;
        self.at.record.has_lost(Some(self.leader), &period)
    }

    /// Returns whether `record` shows a pause that accounts for the silence before this departure.
    fn follows_pause_in(&self, record: &MemberRecord) -> bool {
        let min_length = match self.trigger {
            Trigger::LeaderUnresponsive => 0,
            _ => record.sync_timeout_ms / 2,
        };
        record.pauses().any(|pause| {
            let (start, end) = pause.into_inner();
            min_length <= end - start && (start..=end + COINCIDENCE_MS).contains(&self.time_ms())
        })
    }
}

#[derive(Default)]
struct Epoch<'a> {
    /// The first time at which a member served, and the leader.
    established: Option<(i64, i64)>,
    has_leader_record: bool,
    /// The members that left and did not rejoin.
    departures: BTreeMap<Option<i64>, Departure<'a>>,
}

/// Returns the elections that the records show, oldest first.
pub(super) fn find_elections(records: &Records<'_>) -> Vec<Election> {
    let mut epochs = BTreeMap::<u32, Epoch<'_>>::new();
    for at in all_events(records) {
        match at.event.kind {
            EventKind::Serving {
                epoch,
                leader: Some(leader),
            } => {
                let epoch = epochs.entry(epoch).or_default();
                epoch.established.get_or_insert((at.event.time_ms, leader));
                epoch.has_leader_record |= at.member == Some(leader);
                epoch.departures.remove(&at.member);
            }
            EventKind::ElectionStarted {
                epoch,
                leader,
                trigger,
            } => {
                let departures = &mut epochs.entry(epoch).or_default().departures;
                departures.insert(
                    at.member,
                    Departure {
                        at,
                        leader,
                        trigger,
                    },
                );
            }
            _ => {}
        }
    }
    let mut elections = Vec::new();
    let mut previous = Vec::<Departure<'_>>::new();
    let mut previous_number = 0;
    for (number, epoch) in epochs {
        // Without either, the members have only joined a leader that was elected at an unknown time.
        if let Some((time_ms, leader)) = epoch.established
            && let is_witnessed = previous.iter().any(|left| left.lasted_until(time_ms))
            && (epoch.has_leader_record || is_witnessed)
        {
            // While a member was down, unrecorded epochs may have passed, or its leader may have
            // continued without it.
            let is_related = is_witnessed
                || number - previous_number == 1 && previous.iter().any(Departure::is_own);
            let (previous_leader, causes, explanation) = if is_related {
                explain(records, &previous, time_ms)
            } else {
                explain_without_departures(records, number, time_ms)
            };
            elections.push(Election {
                time_ms,
                epoch: number,
                leader,
                previous_leader,
                causes,
                explanation: Some(explanation),
            });
        }
        previous = epoch.departures.into_values().collect();
        previous_number = number;
    }
    elections
}

/// The previous leader, the possible causes, and their description.
type Explanation = (Option<i64>, Vec<ElectionCause>, String);

fn explain_without_departures(records: &Records<'_>, epoch: u32, elected_ms: i64) -> Explanation {
    let is_new = |record: &&MemberRecord| {
        let mut started = record
            .runs()
            .filter(|run| run[0].kind == EventKind::ServerStarted && run[0].time_ms <= elected_ms);
        started.any(|run| {
            let first_epoch = run.iter().find_map(|event| match event.kind {
                EventKind::Serving {
                    epoch,
                    leader: Some(_),
                } => Some(epoch),
                _ => None,
            });
            // Only the current run cannot have lost the event.
            first_epoch.map_or(record.reach.started_ms <= run[0].time_ms, |first| {
                first == epoch
            })
        })
    };
    let new = records
        .iter()
        .filter_map(|(_, record)| *record)
        .filter(is_new);
    if records.len() < 2 * new.count() {
        let cause = ElectionCause::Startup;
        (None, vec![cause], cause.describe().to_owned())
    } else {
        (
            None,
            Vec::new(),
            "no record reaches back to the previous leader".to_owned(),
        )
    }
}

/// Explains an election that follows at least one departure.
fn explain(records: &Records<'_>, departures: &[Departure<'_>], elected_ms: i64) -> Explanation {
    let leader = departures[0].leader;
    let own = departures.iter().copied().find(Departure::is_own);
    // A follower that was paused, or left long before or after the others, says nothing about the leader.
    let mut witnesses = departures.to_vec();
    witnesses.retain(|witness| {
        !witness.is_own()
            && own.is_none_or(|own| {
                witness.lasted_until(own.time_ms() - 2 * own.at.record.sync_timeout_ms)
            })
            && !witness.follows_pause_in(witness.at.record)
            && witness.time_ms() <= elected_ms + COINCIDENCE_MS
    });
    let last_ms = witnesses.iter().map(Departure::time_ms).max().unwrap_or(0);
    witnesses.retain(|witness| last_ms - witness.at.record.sync_timeout_ms <= witness.time_ms());
    let causes = match own {
        Some(own) => causes_from_leader(records, &own, &witnesses),
        None => causes_from_followers(records, leader, &witnesses, last_ms),
    };
    let words: Vec<_> = causes.iter().map(|cause| cause.describe()).collect();
    (
        Some(leader),
        causes,
        format!(
            "the previous leader, member {leader}, {}",
            words.join(", or ")
        ),
    )
}

fn causes_from_leader(
    records: &Records<'_>,
    own: &Departure<'_>,
    witnesses: &[Departure<'_>],
) -> Vec<ElectionCause> {
    use ElectionCause::{
        FollowersFailed, HungDisk, Other, Partition, Pause, Reconfiguration, Restart, Transfer,
    };
    let any = |test: &dyn Fn(&Departure<'_>) -> bool| witnesses.iter().any(test);
    match own.trigger {
        Trigger::Handover => vec![Transfer],
        Trigger::PreferredLeader => vec![ElectionCause::PreferredLeader],
        Trigger::Shutdown => vec![Restart],
        Trigger::Reconfiguration => vec![Reconfiguration],
        Trigger::Paused => vec![Pause],
        _ if any(&|witness| witness.saw_silence() && witness.follows_pause_in(own.at.record)) => {
            vec![Pause]
        }
        Trigger::SlowDisk => vec![HungDisk],
        // The failure timeout can be shorter than the shortest pause that is measured.
        Trigger::QuorumLost if any(&|witness| witness.trigger == Trigger::LeaderUnresponsive) => {
            vec![Partition, Pause]
        }
        Trigger::QuorumLost if any(&|witness| witness.saw_silence()) => vec![Partition],
        Trigger::QuorumLost => {
            let has_failed = |record: &MemberRecord| {
                let period = own.time_ms() - record.sync_timeout_ms..=own.time_ms();
                record.was_down(&period) || own.follows_pause_in(record)
            };
            let failed = records.iter().filter(|(member, record)| {
                *member != own.at.member && record.is_some_and(has_failed)
            });
            let period = own.time_ms() - own.at.record.sync_timeout_ms / 2..=own.time_ms();
            let saw_exit = records
                .iter()
                .any(|(member, _)| own.at.record.has_lost(*member, &period));
            if saw_exit && records.len() <= 2 * failed.count() {
                vec![FollowersFailed]
            } else {
                vec![FollowersFailed, Partition]
            }
        }
        _ => vec![Other],
    }
}

fn causes_from_followers(
    records: &Records<'_>,
    leader: i64,
    witnesses: &[Departure<'_>],
    left_ms: i64,
) -> Vec<ElectionCause> {
    use ElectionCause::{
        Crash, HungDisk, Other, Partition, Pause, Reconfiguration, Restart, Transfer,
    };
    let count = |trigger| {
        witnesses
            .iter()
            .filter(|witness| witness.trigger == trigger)
            .count()
    };
    let own = records
        .iter()
        .find_map(|(member, record)| record.filter(|_| *member == Some(leader)));
    let until = |limit_ms| left_ms - COINCIDENCE_MS..=left_ms + limit_ms;
    if own.is_some_and(|record| record.has_stopped(&until(COINCIDENCE_MS))) {
        return vec![Restart];
    }
    let has_survived = own.is_some_and(|record| {
        record.was_running(left_ms - record.sync_timeout_ms..=left_ms + COINCIDENCE_MS)
    });
    // After a quick restart, a new election connection replaces the old one before its loss is reported.
    let has_exited = |limit_ms| {
        own.is_some_and(|record| record.has_started(&until(limit_ms)))
            || !has_survived
                && witnesses
                    .iter()
                    .any(|witness| witness.saw_exit_within(limit_ms))
    };
    let mut causes = if count(Trigger::Handover) > 0 {
        vec![if has_exited(SHUTDOWN_MS) {
            Restart
        } else {
            Transfer
        }]
    } else if count(Trigger::Reconfiguration) > 0 {
        vec![Reconfiguration]
    } else if witnesses.iter().any(Departure::saw_silence) {
        vec![Pause, Partition, Crash]
    } else if !has_exited(COINCIDENCE_MS) {
        vec![Crash, Restart, Pause, Partition, HungDisk, Other]
    } else if records.len() < 2 * count(Trigger::LeaderAborted) {
        // With this many followers, a clean shutdown would have handed over.
        vec![Crash]
    } else {
        vec![Crash, Restart]
    };
    causes.retain(|cause| !has_survived || !matches!(cause, Crash | Restart));
    causes
}
