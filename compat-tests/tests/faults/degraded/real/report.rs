//! The results of one run with real clients, and their comparison with Apache ZooKeeper's.

use std::collections::BTreeMap;
use std::time::Duration;

use compat_tests::suite::{TestCase, print_line};
use compat_tests::test_cases;

use super::drivers::Library;
use super::history::HolderOutcome;
use super::situation::{SITUATIONS, Situation};
use crate::faults::degraded::known::Differences;

/// How long a dead client's lock may outlast its timeout: three ticks.
const EXPIRY_DELAY: Duration = Duration::from_secs(6);

/// The holders that are counted together.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Group {
    Majority,
    /// Their member is paused, cut off or killed.
    Minority,
    /// They are behind on their watch events.
    Watchers,
}

type Measure = fn(&HolderOutcome) -> bool;

const LOCKS: Measure = |holder| holder.lost_lock;
const SESSIONS: Measure = |holder| holder.lost_session;
const OVERLAPS: Measure = |holder| !holder.overlap.is_zero();

#[derive(Default)]
pub(super) struct Report {
    /// The outcomes of each row, by session timeout.
    rows: BTreeMap<(Group, Library), BTreeMap<Duration, Vec<HolderOutcome>>>,
    /// The session timeout of each dead client, and how long it kept its lock within the run.
    pub(super) dead_clients: Vec<(Duration, Duration)>,
}

impl Report {
    pub(super) fn add(
        &mut self,
        group: Group,
        library: Library,
        timeout: Duration,
        outcome: HolderOutcome,
    ) {
        let row = self.rows.entry((group, library)).or_default();
        row.entry(timeout).or_default().push(outcome);
    }

    pub(super) fn find_violation(&self, situation: Situation) -> Option<&'static str> {
        if self
            .rows
            .values()
            .flat_map(BTreeMap::values)
            .flatten()
            .any(OVERLAPS)
        {
            return Some("a holder claimed a lock that was free");
        }
        let majority = self.rows.iter().filter(|(key, _)| key.0 == Group::Majority);
        let mut holders = majority.flat_map(|(_, row)| row.values().flatten());
        // A bare quorum is lost with the paused follower, so the other members are no majority.
        let is_bare_quorum = matches!(situation, Situation::FollowerPauseInBareQuorum(_));
        if !is_bare_quorum && holders.any(LOCKS) {
            return Some("a holder on the majority lost its lock");
        }
        let is_late = |&(timeout, held): &(Duration, Duration)| timeout + EXPIRY_DELAY < held;
        self.dead_clients
            .iter()
            .any(is_late)
            .then_some("a dead client kept its lock")
    }

    /// Returns the measures in which any library exceeds `reference` by more than the noise margin: a
    /// sixth of the holders, rounded. Their values are the totals of all libraries.
    pub(super) fn differences(&self, reference: &Self) -> Differences {
        let mut differences = Differences::new();
        for (key @ (group, _), row) in &self.rows {
            for (timeout, own) in row {
                let other = reference.rows.get(key).and_then(|row| row.get(timeout));
                let other = other.map_or(&[][..], Vec::as_slice);
                let margin = (own.len() + 3) / 6;
                for (name, measure) in [("locks", LOCKS), ("sessions", SESSIONS)] {
                    if count(own, measure) > count(other, measure) + margin {
                        differences.insert(
                            format!("{group:?}:{name}:{}", timeout.as_secs()).to_lowercase(),
                            self.total(*group, *timeout, measure) as f64,
                        );
                    }
                }
            }
        }
        differences
    }

    fn total(&self, group: Group, timeout: Duration, measure: Measure) -> usize {
        let rows = self.rows.iter().filter(|(key, _)| key.0 == group);
        let cells = rows.filter_map(|(_, row)| row.get(&timeout));
        cells.map(|cell| count(cell, measure)).sum()
    }

    /// Prints a row for each group and library. Slashes separate the counts of the session timeouts.
    pub(super) fn print(&self, situation: &str, server: &str) {
        for ((group, library), row) in &self.rows {
            let measures: [Measure; 5] = [
                |_| true,
                LOCKS,
                SESSIONS,
                |holder| holder.abandoned,
                OVERLAPS,
            ];
            let counts = measures.map(|measure| {
                let counts = row.values().map(|cell| count(cell, measure).to_string());
                Vec::from_iter(counts).join("/")
            });
            let longest = |duration: fn(&HolderOutcome) -> Duration| {
                let durations = row.values().flatten().map(duration);
                durations.max().unwrap_or_default().as_secs_f64()
            };
            print_line(format!(
                "| {situation} | {server} | {group:?} | {library:?} | {} | {:.1} | {:.1} |",
                counts.join(" | "),
                longest(|holder| holder.overlap),
                longest(|holder| holder.longest_disconnect),
            ));
        }
        for (timeout, held) in &self.dead_clients {
            print_line(format!(
                "   {server}: a dead client with a timeout of {timeout:?} kept its lock for {held:.1?}"
            ));
        }
    }
}

fn count(holders: &[HolderOutcome], measure: Measure) -> usize {
    holders.iter().filter(|holder| measure(holder)).count()
}

/// Returns a report of eight holders, with these numbers of lost locks, lost sessions and overlaps.
fn sample(locks: u8, sessions: u8, overlaps: u8) -> Report {
    let mut report = Report::default();
    for index in 0..8 {
        let outcome = HolderOutcome {
            lost_lock: index < locks,
            lost_session: index < sessions,
            overlap: Duration::from_millis((index < overlaps).into()),
            ..HolderOutcome::default()
        };
        report.add(
            Group::Majority,
            Library::Go,
            Duration::from_secs(6),
            outcome,
        );
    }
    report
}

pub(super) fn tests() -> Vec<TestCase> {
    test_cases![
        "lost_locks_count_beyond_the_noise_margin" => {
            let compare = |own: Report| Vec::from_iter(own.differences(&sample(2, 0, 0)));
            assert_eq!(compare(sample(3, 1, 0)), []);
            assert_eq!(compare(sample(4, 1, 0)), [("majority:locks:6".to_owned(), 4.0)]);
            assert_eq!(compare(sample(2, 2, 0)), [("majority:sessions:6".to_owned(), 2.0)]);
            Ok(())
        },
        "one_overlap_or_late_expiry_is_a_violation" => {
            for (overlaps, held, expected) in [(0, 12, false), (1, 12, true), (0, 13, true)] {
                let mut report = sample(0, 0, overlaps);
                report.dead_clients = vec![[6, held].map(Duration::from_secs).into()];
                assert_eq!(report.find_violation(Situation::Healthy).is_some(), expected);
            }
            Ok(())
        },
        "one_lost_majority_lock_is_a_violation_except_in_a_bare_quorum" => {
            let lost = HolderOutcome { lost_lock: true, ..HolderOutcome::default() };
            for &(name, situation) in SITUATIONS {
                let mut report = sample(0, 0, 0);
                for group in [Group::Minority, Group::Watchers] {
                    report.add(group, Library::Curator, Duration::from_secs(6), lost);
                }
                assert_eq!(report.find_violation(situation), None, "{name}");
                report.add(Group::Majority, Library::Go, Duration::from_secs(18), lost);
                let is_exempt = name == "follower_pause_bare_quorum";
                assert_eq!(report.find_violation(situation).is_none(), is_exempt, "{name}");
            }
            assert!(sample(8, 8, 1).find_violation(Situation::FollowerPauseInBareQuorum(5)).is_some());
            Ok(())
        },
    ]
}
