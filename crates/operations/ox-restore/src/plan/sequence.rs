//! Raises a parent's sequence counter to its recorded value, and past its restored children.

use std::fmt;

use ox_command::sequence_counter::{build_counter_requests, build_counter_step};
use ox_command::text::escape_for_display;
use ox_proto::MultiOp;
use ox_toolkit::operation::is_within_subtree;

/// The maximum amount by which a sequence counter is advanced. Each increment adds about 100 bytes
/// to the transaction log, so a counter that needs more increments is reported but not advanced.
const MAX_COUNTER_INCREMENTS: i64 = 10_000_000;

/// A znode's sequence counter that must be advanced so that new sequential children sort after the
/// existing ones.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SequenceCounterUpdate {
    pub path: String,
    /// The value that the counter will have once all other changes have been applied.
    from: i64,
    /// The target value of the counter, which is greater than the sequence number of every child.
    to: i64,
    /// The value of the counter in the export or backup, or 0 if it is unknown.
    recorded: i64,
    /// Raising the counter of a container without children would make the server delete it.
    is_empty_container: bool,
}

impl SequenceCounterUpdate {
    /// Describes the consequence of not applying this update, for the given reason.
    pub(crate) fn describe_failure(&self, reason: impl fmt::Display) -> String {
        format!(
            "cannot raise the sequence counter of {} from {} to {}: {reason}. Sequence numbers will \
             repeat, which makes ClickHouse discard inserts. oxkeeper copy and oxkeeper restore --to \
             preserve all counters",
            escape_for_display(&self.path),
            self.from,
            self.to
        )
    }

    fn step(&self) -> ([MultiOp; 2], usize) {
        build_counter_step(&self.path)
    }

    fn step_count(&self) -> usize {
        usize::try_from(self.to - self.from).unwrap_or(0)
    }

    /// Returns approximately how many bytes the update adds to the transaction log.
    pub(crate) fn estimated_log_bytes(&self) -> usize {
        self.step_count().saturating_mul(self.step().1)
    }

    /// Returns the number of requests that [`Self::build_multi_requests`] builds.
    pub(crate) fn request_count(&self, max_bytes: usize) -> usize {
        let per_transaction = (max_bytes / self.step().1).max(1);
        self.step_count().div_ceil(per_transaction)
    }

    /// Returns the multi requests that advance the counter, each at most `max_bytes` bytes long.
    pub(crate) fn build_multi_requests(
        &self,
        max_bytes: usize,
    ) -> impl Iterator<Item = Vec<MultiOp>> + use<> {
        build_counter_requests(&self.path, self.step_count(), max_bytes)
    }
}

impl fmt::Display for SequenceCounterUpdate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (path, from, to) = (escape_for_display(&self.path), self.from, self.to);
        write!(f, "raise  {path} sequence counter from {from} to {to}")
    }
}

/// Finds znodes whose sequence counter lags behind its recorded value or the sequence numbers of
/// their children. Znodes must be visited in depth-first order.
#[derive(Debug, Default)]
pub(super) struct SequenceCounterTracker {
    /// The current znode and its ancestors.
    branch: Vec<SequenceCounterUpdate>,
    too_low: Vec<SequenceCounterUpdate>,
}

impl SequenceCounterTracker {
    /// Records a znode that will exist after the restore. `counter` is its current sequence
    /// counter, or `None` if the znode has yet to be created.
    pub(super) fn visit_znode(&mut self, path: &str, counter: Option<i32>, recorded: i32) {
        while let Some(left) = self
            .branch
            .pop_if(|above| !is_within_subtree(path, &above.path))
        {
            self.too_low
                .extend((left.from < left.to.max(left.recorded)).then_some(left));
        }
        if let Some(parent) = self.branch.last_mut() {
            parent.is_empty_container = false;
            parent.from += i64::from(counter.is_none());
            parent.to = parent
                .to
                .max(sequence_number(path).map_or(0, |it| i64::from(it) + 1));
        }
        self.branch.push(SequenceCounterUpdate {
            path: path.to_owned(),
            from: counter.map_or(0, i64::from),
            to: 0,
            recorded: recorded.into(),
            is_empty_container: false,
        });
    }

    /// Records that the last visited znode is a container.
    pub(super) fn mark_as_container(&mut self) {
        if let Some(last) = self.branch.last_mut() {
            last.is_empty_container = true;
        }
    }

    /// Returns the sequence counters to advance. A counter that is too far behind its recorded value
    /// is added to `unreachable`, and one that is too far behind a child's name to `notes`.
    pub(super) fn into_counter_advances(
        mut self,
        notes: &mut Vec<String>,
        unreachable: &mut Vec<SequenceCounterUpdate>,
    ) -> Vec<SequenceCounterUpdate> {
        self.too_low.append(&mut self.branch);
        self.too_low.retain(|update| !update.is_empty_container);
        self.too_low.retain_mut(|update| {
            let (from, named, recorded) = (update.from, update.to, update.recorded);
            let is_reachable = |target: &i64| target - from <= MAX_COUNTER_INCREMENTS;
            let reachable = [named, recorded].into_iter().filter(is_reachable);
            update.to = reachable.fold(from, i64::max);
            if !is_reachable(&recorded) {
                unreachable.push(SequenceCounterUpdate {
                    from: update.to,
                    to: recorded,
                    ..update.clone()
                });
            } else if !is_reachable(&named) {
                notes.push(format!(
                    "the sequence counter of {} stays at {}, although a child's name ends in {:010}: \
                     if that is a sequence number, new sequential children will sort before it. A full \
                     restore with --to preserves counters",
                    escape_for_display(&update.path),
                    update.to,
                    named - 1
                ));
            }
            from < update.to
        });
        self.too_low
    }
}

/// Returns the sequence number at the end of a path.
fn sequence_number(path: &str) -> Option<i32> {
    let digits = path.get(path.len().checked_sub(10)?..)?;
    let is_number = digits.bytes().all(|byte| byte.is_ascii_digit());
    digits.parse().ok().filter(|_| is_number)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counter_is_raised_only_where_it_would_be_behind() {
        let mut sequences = SequenceCounterTracker::default();
        for (path, counter) in [
            ("/", Some(5)),
            ("/ahead", Some(50)),
            ("/ahead/n-0000000009", None),
            ("/dense", None),
            ("/dense/0000000000", None),
            ("/q", Some(2)),
            ("/q/a-0000000009", None),
            ("/q/a-0000000009/x", None),
            ("/q/b-0000000004", Some(0)),
            ("/times", None),
            ("/times/1700000000", None),
        ] {
            sequences.visit_znode(path, counter, 0);
        }
        let mut notes = Vec::new();
        let advances = sequences.into_counter_advances(&mut notes, &mut Vec::new());
        let lines: Vec<_> = advances.iter().map(ToString::to_string).collect();
        assert_eq!(lines, ["raise  /q sequence counter from 3 to 10"]);
        assert!(matches!(&notes[..], [note] if note.contains("/times stays at 1")));
        let sizes: Vec<_> = advances[0]
            .build_multi_requests(400)
            .map(|ops| ops.len())
            .collect();
        assert_eq!(sizes, [6, 6, 2]);
        assert_eq!(advances[0].request_count(400), sizes.len());
    }

    #[test]
    fn recorded_counter_is_reached_or_reported() {
        let mut sequences = SequenceCounterTracker::default();
        for (path, counter, recorded) in [
            ("/ahead", Some(50), 20),
            ("/empty", None, 20),
            ("/far", None, 20_000_000),
            ("/far/n-0000000004", None, 0),
            ("/full", None, 1),
            ("/full/a", None, 0),
        ] {
            sequences.visit_znode(path, counter, recorded);
        }
        let mut unreachable = Vec::new();
        let advances = sequences.into_counter_advances(&mut Vec::new(), &mut unreachable);
        let ranges = |updates: &[SequenceCounterUpdate]| -> Vec<_> {
            let range = |it: &SequenceCounterUpdate| format!("{} {} {}", it.path, it.from, it.to);
            updates.iter().map(range).collect()
        };
        assert_eq!(ranges(&advances), ["/empty 0 20", "/far 1 5"]);
        assert_eq!(ranges(&unreachable), ["/far 5 20000000"]);
    }
}
