//! The counts of one writer in one subtree.

use std::ops::Index;

use ox_proto::SessionId;

use super::paths::common_ancestor;
use super::session_count::SessionCount;

/// A quantity by which writers are ranked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Measure {
    /// The size of the created and the set values.
    Bytes,
    Operations,
    Deletes,
    AclChanges,
    /// The created znodes that still exist.
    Remaining,
    Creates,
    Sets,
    /// The ephemeral znodes that were deleted with their session.
    DeletesOnClose,
}

impl Measure {
    pub(super) const ALL: [Self; 8] = [
        Self::Bytes,
        Self::Operations,
        Self::Deletes,
        Self::AclChanges,
        Self::Remaining,
        Self::Creates,
        Self::Sets,
        Self::DeletesOnClose,
    ];
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Counts([u64; Measure::ALL.len()]);

impl Counts {
    pub(super) fn of(measure: Measure, count: u64) -> Self {
        let mut counts = Self::default();
        counts.0[measure as usize] = count;
        counts
    }

    pub(super) fn add(&mut self, other: &Self) {
        for (count, other) in self.0.iter_mut().zip(&other.0) {
            *count += other;
        }
    }

    pub(super) fn subtract(&self, earlier: &Self) -> Self {
        Self(std::array::from_fn(|at| self.0[at] - earlier.0[at]))
    }

    /// Returns whether any count is more than one in `resolution` of its total.
    pub(super) fn has_share_of(&self, totals: &Self, resolution: u64) -> bool {
        let mut counts = self.0.iter().zip(&totals.0);
        counts.any(|(count, total)| count.saturating_mul(resolution) > *total)
    }

    /// Returns the largest share that a count has of its total, in millionths.
    pub(super) fn largest_share_of(&self, totals: &Self) -> u128 {
        let counts = self.0.iter().zip(&totals.0);
        let shares = counts.filter_map(|(count, total)| {
            (u128::from(*count) * 1_000_000).checked_div(u128::from(*total))
        });
        shares.max().unwrap_or(0)
    }
}

impl Index<Measure> for Counts {
    type Output = u64;

    fn index(&self, measure: Measure) -> &u64 {
        &self.0[measure as usize]
    }
}

/// What a writer did in a subtree.
#[derive(Debug)]
pub struct Activity {
    /// The root of the smallest subtree that contains the changes.
    pub subtree: String,
    /// The time of the first change, in milliseconds since the Unix epoch.
    pub first_time: i64,
    pub last_time: i64,
    pub(super) counts: Counts,
    /// The totals of all writers at the last fold before this activity was first seen.
    pub(super) earlier_totals: Counts,
    sessions: SessionCount,
}

impl Activity {
    pub(super) fn new(path: &str, time: i64, earlier_totals: Counts) -> Self {
        Self {
            subtree: path.to_owned(),
            first_time: time,
            last_time: time,
            counts: Counts::default(),
            earlier_totals,
            sessions: SessionCount::default(),
        }
    }

    pub fn count(&self, measure: Measure) -> u64 {
        self.counts[measure]
    }

    /// Returns the number of sessions, which is an estimate if there are many.
    pub fn session_count(&self) -> u64 {
        self.sessions.get()
    }

    pub fn is_session_count_exact(&self) -> bool {
        self.sessions.is_exact()
    }

    pub(super) fn record(
        &mut self,
        session: SessionId,
        time: i64,
        path: &str,
        counts: &Counts,
        root: &str,
    ) {
        self.widen(path, root);
        self.first_time = self.first_time.min(time);
        self.last_time = self.last_time.max(time);
        self.counts.add(counts);
        if session != SessionId::NONE {
            self.sessions.insert(session);
        }
    }

    pub(super) fn merge(&mut self, other: &Self, root: &str) {
        self.widen(&other.subtree, root);
        self.first_time = self.first_time.min(other.first_time);
        self.last_time = self.last_time.max(other.last_time);
        self.counts.add(&other.counts);
        self.sessions.merge(&other.sessions);
    }

    fn widen(&mut self, path: &str, root: &str) {
        let length = common_ancestor(&self.subtree, path, root).len();
        self.subtree.truncate(length);
    }
}
