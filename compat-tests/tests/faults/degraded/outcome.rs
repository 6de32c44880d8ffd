//! The results of one run, and their comparison with Apache ZooKeeper's.

use std::fmt;
use std::time::Duration;

use compat_tests::suite::SkipReason;

use super::known::Differences;

/// What one client, or several together, have experienced.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ClientOutcome {
    pub(super) disconnects: usize,
    pub(super) expired: usize,
    /// The number of requests that failed or were lost with their connection or a failed reconnection.
    pub(super) failed: usize,
    /// The longest time between two successful writes.
    pub(super) longest_stall: Duration,
    pub(super) longest_read_stall: Duration,
}

impl ClientOutcome {
    pub(super) fn merge(self, other: Self) -> Self {
        Self {
            disconnects: self.disconnects + other.disconnects,
            expired: self.expired + other.expired,
            failed: self.failed + other.failed,
            longest_stall: self.longest_stall.max(other.longest_stall),
            longest_read_stall: self.longest_read_stall.max(other.longest_read_stall),
        }
    }

    /// Returns the measures that exceed `reference` by more than the noise margin: a quarter,
    /// plus one for a count or one second for a stall.
    fn worse_measures(self, reference: Self) -> impl Iterator<Item = (&'static str, f64)> {
        let exceeds =
            |own: usize, other: usize| (own > other + other / 4 + 1).then_some(own as f64);
        let outlasts = |own: Duration, other: Duration| {
            (own > other * 5 / 4 + Duration::from_secs(1)).then_some(own.as_secs_f64())
        };
        let measures = [
            (
                "disconnects",
                exceeds(self.disconnects, reference.disconnects),
            ),
            ("expired_sessions", exceeds(self.expired, reference.expired)),
            ("failed_requests", exceeds(self.failed, reference.failed)),
            (
                "write_stall",
                outlasts(self.longest_stall, reference.longest_stall),
            ),
            (
                "read_stall",
                outlasts(self.longest_read_stall, reference.longest_read_stall),
            ),
        ];
        measures
            .into_iter()
            .filter_map(|(name, value)| Some((name, value?)))
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct Outcome {
    /// The session timeout and the outcome of each client.
    pub(super) clients: Vec<(Duration, ClientOutcome)>,
    pub(super) snapshot_transfers: usize,
    /// The highest peak resident memory of a member.
    pub(super) peak_mib: u64,
    /// The growth of all data directories.
    pub(super) disk_growth_mib: u64,
}

impl Outcome {
    /// Returns the total for the sessions whose timeout is at least `shortest`.
    fn total_from(&self, shortest: Duration) -> ClientOutcome {
        let clients = self
            .clients
            .iter()
            .filter(|(timeout, _)| shortest <= *timeout);
        let outcomes = clients.map(|(_, outcome)| *outcome);
        outcomes.fold(ClientOutcome::default(), ClientOutcome::merge)
    }

    /// Returns the measures that are worse than in `reference`. Sessions whose leases outlast
    /// `interruption` are also compared separately, so that a listed cost of leases cannot hide them.
    pub(super) fn differences(
        &self,
        reference: &Self,
        interruption: Option<Duration>,
    ) -> Differences {
        let measures = self.total().worse_measures(reference.total());
        let mut differences: Differences = measures
            .map(|(name, value)| (name.to_owned(), value))
            .collect();
        // A lease tolerates an interruption of 0.3 of the session timeout, but may withhold reads earlier.
        if let Some(shortest) = interruption.map(|duration| duration * 10 / 3) {
            let mut tolerant = self.total_from(shortest);
            tolerant.longest_read_stall = Duration::ZERO;
            let measures = tolerant.worse_measures(reference.total_from(shortest));
            differences
                .extend(measures.map(|(name, value)| (format!("long_sessions:{name}"), value)));
        }
        differences
    }

    fn total(&self) -> ClientOutcome {
        self.total_from(Duration::ZERO)
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let total = self.total();
        write!(
            f,
            "{} | {} | {} | {:.1} | {:.1} | {} | {} | {}",
            total.disconnects,
            total.expired,
            total.failed,
            total.longest_stall.as_secs_f64(),
            total.longest_read_stall.as_secs_f64(),
            self.snapshot_transfers,
            self.peak_mib,
            self.disk_growth_mib,
        )
    }
}

pub(super) fn comparison_fires_beyond_the_noise_margin() -> Result<(), SkipReason> {
    let outcome = |disconnects, expired, failed, seconds| ClientOutcome {
        disconnects,
        expired,
        failed,
        longest_stall: Duration::from_secs(seconds),
        longest_read_stall: Duration::ZERO,
    };
    let reference = outcome(4, 0, 8, 4);
    for (own, expected) in [
        (outcome(6, 1, 11, 6), None),
        (outcome(7, 0, 0, 0), Some(("disconnects", 7.0))),
        (outcome(0, 2, 0, 0), Some(("expired_sessions", 2.0))),
        (outcome(0, 0, 12, 0), Some(("failed_requests", 12.0))),
        (outcome(0, 0, 0, 7), Some(("write_stall", 7.0))),
        (
            ClientOutcome {
                longest_read_stall: Duration::from_secs(2),
                ..reference
            },
            Some(("read_stall", 2.0)),
        ),
    ] {
        assert_eq!(
            Vec::from_iter(own.worse_measures(reference)),
            expected.as_slice(),
            "{own:?}"
        );
    }
    let run = |disconnects| Outcome {
        clients: vec![(Duration::from_secs(10), outcome(disconnects, 0, 0, 0))],
        ..Outcome::default()
    };
    let differences = |seconds| {
        Vec::from_iter(
            run(2)
                .differences(&run(0), Some(Duration::from_secs(seconds)))
                .into_keys(),
        )
    };
    assert_eq!(differences(4), ["disconnects"]);
    assert_eq!(differences(3), ["disconnects", "long_sessions:disconnects"]);
    Ok(())
}
