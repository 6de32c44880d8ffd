//! Summarizes changes by writer and subtree, which shows who fills the log, deletes or leaks znodes.
//!
//! Invariant: every change is counted exactly once, and memory is bounded. When there are too many
//! subtrees, those with a small share since they were first seen are folded into their parents. This
//! is lossy counting on a hierarchy, so an active subtree is found however late it appears.

mod activity;
mod paths;
mod rows;
mod session_count;
mod subtrees;

use std::collections::BTreeMap;
use std::net::IpAddr;

use ox_proto::SessionId;

use super::{ChangeKind, RemainingZnodes, SessionAddresses, ZnodeChangeEvent};
use activity::Counts;
use paths::{clip, parent};
use subtrees::Subtrees;

pub use activity::{Activity, Measure};

/// The number of counted subtrees, over all writers, above which half of them are folded.
const MAX_SUBTREES: usize = 2048;

/// The number of writers above which the minor ones are folded too.
const MAX_WRITERS: usize = MAX_SUBTREES / 4;

/// Folding first keeps the subtrees with more than one in this many of any measure.
const INITIAL_RESOLUTION: u64 = 256;

/// Who made a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Writer {
    Host(IpAddr),
    /// A session whose address is unknown.
    Session(SessionId),
    /// The server, which removes containers and TTL znodes.
    Server,
    /// The hosts that have no row of their own.
    OtherHosts,
    /// The sessions whose address is unknown, and that have no row of their own.
    OtherSessions,
}

impl Writer {
    /// Returns the group that can stand in for this writer.
    fn group(self) -> Option<Self> {
        match self {
            Self::Host(_) => Some(Self::OtherHosts),
            Self::Session(_) => Some(Self::OtherSessions),
            Self::Server | Self::OtherHosts | Self::OtherSessions => None,
        }
    }
}

type Writers = BTreeMap<Writer, Subtrees>;

fn count_subtrees(writers: &Writers) -> usize {
    writers.values().map(Subtrees::len).sum()
}

/// Moves a writer's counts to its group, if it has one.
fn move_to_group(writers: &mut Writers, writer: Writer, root: &str) {
    if let Some(group) = writer.group()
        && let Some(subtrees) = writers.remove(&writer)
    {
        writers.entry(group).or_default().absorb(subtrees, root);
    }
}

/// The result of a [`WriterSummary`].
#[derive(Debug)]
pub struct WriterTable {
    /// At most 20 rows. Those of one writer are adjacent.
    pub rows: Vec<(Writer, Activity)>,
    /// The number of remaining znodes whose creation was not counted.
    pub older_znodes: usize,
    /// Whether a row can lack changes that are counted for an enclosing subtree or for a group.
    pub is_approximate: bool,
}

/// Counts the changes within one subtree.
pub struct WriterSummary<'a> {
    root: &'a str,
    addresses: &'a SessionAddresses,
    writers: Writers,
    subtree_count: usize,
    totals: Counts,
    /// The totals when subtrees were last folded.
    totals_at_fold: Option<Counts>,
}

impl<'a> WriterSummary<'a> {
    pub fn new(root: &'a str, addresses: &'a SessionAddresses) -> Self {
        Self {
            root,
            addresses,
            writers: Writers::new(),
            subtree_count: 0,
            totals: Counts::default(),
            totals_at_fold: None,
        }
    }

    pub fn on_change(&mut self, event: &ZnodeChangeEvent<'_>) {
        let measure = match event.kind {
            ChangeKind::Created => Measure::Creates,
            ChangeKind::DataSet => Measure::Sets,
            ChangeKind::AclSet => Measure::AclChanges,
            ChangeKind::Deleted => Measure::Deletes,
            ChangeKind::DeletedWithSession => Measure::DeletesOnClose,
        };
        let mut counts = Counts::of(measure, 1);
        counts.add(&Counts::of(Measure::Operations, 1));
        if matches!(measure, Measure::Creates | Measure::Sets) {
            let value = event.after.value.as_ref();
            let data = value.and_then(|value| value.data.as_deref());
            counts.add(&Counts::of(
                Measure::Bytes,
                data.map_or(0, <[u8]>::len) as u64,
            ));
        }
        self.count(event.session, event.time, event.path, &counts);
    }

    /// Counts the remaining znodes whose creation time passes `is_listed`, and selects the rows.
    pub fn finish(
        mut self,
        remaining: &RemainingZnodes,
        is_listed: impl Fn(i64) -> bool,
    ) -> WriterTable {
        let mut older_znodes = 0;
        for (path, known) in &remaining.0 {
            match known.creation {
                Some((session, time)) if is_listed(time) => {
                    self.count(session, time, path, &Counts::of(Measure::Remaining, 1));
                }
                _ => older_znodes += 1,
            }
        }
        WriterTable {
            rows: rows::select(self.writers, self.root, &self.totals),
            older_znodes,
            is_approximate: self.totals_at_fold.is_some(),
        }
    }

    fn count(&mut self, session: SessionId, time: i64, path: &str, counts: &Counts) {
        let writer = match self.addresses.address_of(session) {
            _ if session == SessionId::NONE => Writer::Server,
            Some(address) => Writer::Host(address),
            None => Writer::Session(session),
        };
        let path = clip(path, self.root);
        // A busy znode is of interest by itself, and a creation or deletion only with its siblings.
        let is_update = counts[Measure::Sets] + counts[Measure::AclChanges] > 0;
        let key = if is_update {
            path
        } else {
            parent(path, self.root)
        };
        let subtrees = self.writers.entry(writer).or_default();
        let before = subtrees.len();
        subtrees
            .get_or_insert(key, || {
                Activity::new(path, time, self.totals_at_fold.unwrap_or_default())
            })
            .record(session, time, path, counts, self.root);
        self.subtree_count += subtrees.len() - before;
        self.totals.add(counts);
        if self.subtree_count > MAX_SUBTREES {
            self.shrink();
        }
    }

    /// Folds ever larger subtrees, until at most half of the limit remain. At a resolution of 0, each
    /// writer has one.
    fn shrink(&mut self) {
        let (root, totals) = (self.root, self.totals);
        let mut resolution = INITIAL_RESOLUTION;
        while self.subtree_count > MAX_SUBTREES / 2 {
            let is_major = |activity: &Activity| {
                let since_first_seen = totals.subtract(&activity.earlier_totals);
                activity.counts.has_share_of(&since_first_seen, resolution)
            };
            let fold = |writers: &mut Writers| {
                for subtrees in writers.values_mut() {
                    subtrees.fold(root, is_major);
                }
            };
            fold(&mut self.writers);
            if self.writers.len() > MAX_WRITERS {
                let writers = self.writers.iter();
                let minor = writers.filter(|(_, subtrees)| !subtrees.iter().any(is_major));
                for writer in Vec::from_iter(minor.map(|(writer, _)| *writer)) {
                    move_to_group(&mut self.writers, writer, root);
                }
                fold(&mut self.writers);
            }
            self.subtree_count = count_subtrees(&self.writers);
            resolution /= 2;
        }
        self.totals_at_fold = Some(totals);
    }
}

#[cfg(test)]
mod tests;
