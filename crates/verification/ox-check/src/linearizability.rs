//! A linearizability checker for operations on a single value.
//!
//! It uses Wing and Gong's search with Lowe's memoization: each pair of completed operations and
//! resulting state is explored only once. Source: Lowe, Testing for linearizability, 2017.
//!
//! A pending read-only operation that fits the current state is linearized at once, and no
//! alternative is tried, because any valid order stays valid when that operation moves to the front.
//! The search therefore never backtracks on a valid history whose writes each fit only one state.

use std::collections::BTreeSet;

/// The sequential specification of an object whose operations are checked for linearizability.
pub(crate) trait Value: Clone + Ord {
    type Operation;

    /// Returns whether `operation` leaves every state unchanged.
    fn is_read_only(operation: &Self::Operation) -> bool;

    /// Returns the object's state after `operation`, or `None` if the operation's recorded result
    /// is impossible in the current state.
    fn step(&self, operation: &Self::Operation) -> Option<Self>;
}

/// An operation with its invocation and return times.
#[derive(Clone, Debug)]
pub(crate) struct TimedCall<O> {
    pub(crate) called: i64,
    /// The return time, or `i64::MAX` if the operation may take effect at any later time.
    pub(crate) returned: i64,
    pub(crate) operation: O,
}

/// The result of a linearizability search.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum SearchResult {
    /// A linearization exists.
    Linearizable,
    /// No linearization exists. The value is the index of the call whose return could not be
    /// linearized.
    NotLinearizable(usize),
    /// The search exhausted its step budget without reaching a result.
    Undecided,
}

/// An invocation or return event in the doubly linked event list. The entries of linearized
/// operations are unlinked from the list.
#[derive(Clone, Copy, Debug)]
struct ListEntry {
    call: usize,
    is_return: bool,
    next: usize,
    before: usize,
}

/// Searches for a linearization within a step budget, and subtracts the steps used from the budget.
pub(crate) fn search_linearization<V: Value>(
    initial_state: &V,
    calls: &[TimedCall<V::Operation>],
    remaining_steps: &mut usize,
) -> SearchResult {
    let mut list = EntryList::new(calls);
    let mut value = initial_state.clone();
    let mut done = 0_u128;
    let mut tried: BTreeSet<(u128, V)> = BTreeSet::new();
    let mut taken: Vec<(usize, V)> = Vec::new();
    let mut furthest = (0, 0);
    let is_read_only = |call: usize| V::is_read_only(&calls[call].operation);
    let first_candidate = |list: &EntryList, value: &V| {
        let fits = |call| is_read_only(call) && value.step(&calls[call].operation).is_some();
        list.find_pending_call(fits)
            .unwrap_or(list.first_position())
    };
    let mut at = first_candidate(&list, &value);
    while 0 < *remaining_steps {
        *remaining_steps -= 1;
        let Some(entry) = list.entry_at(at) else {
            return SearchResult::Linearizable;
        };
        if entry.is_return {
            // Every operation that has returned must already be linearized.
            furthest = furthest.max((taken.len(), entry.call));
        } else {
            let set = done ^ call_hash(entry.call);
            match value.step(&calls[entry.call].operation) {
                Some(next) if tried.insert((set, next.clone())) => {
                    taken.push((at, std::mem::replace(&mut value, next)));
                    done = set;
                    list.remove_call(at);
                    at = first_candidate(&list, &value);
                    continue;
                }
                Some(_) if is_read_only(entry.call) => {}
                _ => {
                    at = entry.next;
                    continue;
                }
            }
        }
        // Backtrack to the last write.
        loop {
            let Some((undone, old)) = taken.pop() else {
                return SearchResult::NotLinearizable(furthest.1);
            };
            value = old;
            list.restore_call(undone);
            let ListEntry { call, next, .. } = list.entries[undone];
            done ^= call_hash(call);
            if !is_read_only(call) {
                at = next;
                break;
            }
        }
    }
    SearchResult::Undecided
}

/// Hashes a call index, so that a sum of hashes identifies a set of calls.
fn call_hash(call: usize) -> u128 {
    let mix = |seed: u64| {
        let mut x = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15);
        x = (x ^ (x >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        x = (x ^ (x >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        x ^ (x >> 31)
    };
    let seed = u64::try_from(call).unwrap_or(u64::MAX);
    (u128::from(mix(2 * seed + 1)) << 64) | u128::from(mix(2 * seed + 2))
}

struct EntryList {
    /// The list entries in time order, preceded by a sentinel entry.
    entries: Vec<ListEntry>,
    /// The index in `entries` of each call's return event.
    returns: Vec<usize>,
}

impl EntryList {
    fn new<O>(calls: &[TimedCall<O>]) -> Self {
        let mut timeline: Vec<(i64, bool, usize)> = Vec::new();
        for (index, call) in calls.iter().enumerate() {
            timeline.push((call.called, false, index));
            timeline.push((call.returned, true, index));
        }
        // At equal times, invocations sort before returns, so that the calls overlap.
        timeline.sort_unstable();
        let mut entries = vec![ListEntry {
            call: usize::MAX,
            is_return: false,
            next: 1,
            before: 0,
        }];
        let mut returns = vec![0; calls.len()];
        for (_, is_return, call) in timeline {
            let position = entries.len();
            if is_return {
                returns[call] = position;
            }
            entries.push(ListEntry {
                call,
                is_return,
                next: position + 1,
                before: position - 1,
            });
        }
        Self { entries, returns }
    }

    fn first_position(&self) -> usize {
        self.entries[0].next
    }

    /// Returns the position of a call that satisfies `predicate` and precedes every return.
    fn find_pending_call(&self, predicate: impl Fn(usize) -> bool) -> Option<usize> {
        let mut position = self.first_position();
        loop {
            let entry = self.entry_at(position).filter(|entry| !entry.is_return)?;
            if predicate(entry.call) {
                return Some(position);
            }
            position = entry.next;
        }
    }

    /// Returns the entry at `position`, or `None` if `position` is past the end of the list.
    fn entry_at(&self, position: usize) -> Option<ListEntry> {
        self.entries.get(position).copied()
    }

    fn unlink_entry(&mut self, position: usize) {
        let ListEntry { next, before, .. } = self.entries[position];
        self.entries[before].next = next;
        if let Some(entry) = self.entries.get_mut(next) {
            entry.before = before;
        }
    }

    fn relink_entry(&mut self, position: usize) {
        let ListEntry { next, before, .. } = self.entries[position];
        self.entries[before].next = position;
        if let Some(entry) = self.entries.get_mut(next) {
            entry.before = position;
        }
    }

    fn remove_call(&mut self, call: usize) {
        self.unlink_entry(call);
        self.unlink_entry(self.returns[self.entries[call].call]);
    }

    /// Reinserts a removed call. Calls must be restored in reverse order of removal.
    fn restore_call(&mut self, call: usize) {
        self.relink_entry(self.returns[self.entries[call].call]);
        self.relink_entry(call);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    impl Value for i64 {
        /// A register operation: a flag that is `true` for a write and `false` for a read, and the
        /// value written or read.
        type Operation = (bool, Self);

        fn is_read_only((writes, _): &(bool, Self)) -> bool {
            !writes
        }

        fn step(&self, (writes, value): &(bool, Self)) -> Option<Self> {
            (*writes || self == value).then_some(*value)
        }
    }

    fn make_register_call(
        call_time: i64,
        return_time: i64,
        is_write: bool,
        value: i64,
    ) -> TimedCall<(bool, i64)> {
        let operation = (is_write, value);
        TimedCall {
            called: call_time,
            returned: return_time,
            operation,
        }
    }

    #[test]
    fn overlapping_calls_linearize_in_any_order() {
        let calls = [
            make_register_call(0, 10, true, 1),
            make_register_call(1, 4, false, 0),
            make_register_call(5, 9, false, 1),
        ];
        assert_eq!(
            search_linearization(&0, &calls, &mut 100),
            SearchResult::Linearizable
        );
    }

    #[test]
    fn stale_read_after_newer_read_is_not_linearizable() {
        let calls = [
            make_register_call(0, 10, true, 1),
            make_register_call(1, 4, false, 1),
            make_register_call(5, 9, false, 0),
        ];
        assert_eq!(
            search_linearization(&0, &calls, &mut 100),
            SearchResult::NotLinearizable(2)
        );
    }

    #[test]
    fn search_stops_when_step_budget_is_exhausted() {
        let calls = [
            make_register_call(0, 10, true, 1),
            make_register_call(0, 10, false, 0),
        ];
        assert_eq!(
            search_linearization(&0, &calls, &mut 1),
            SearchResult::Undecided
        );
    }

    #[test]
    fn search_of_long_history_finishes_within_step_budget() {
        let mut calls = Vec::new();
        for round in 0..1000 {
            let at = round * 10;
            for client in 0..4 {
                calls.push(make_register_call(
                    at + client,
                    at + 9,
                    true,
                    round * 10 + client,
                ));
            }
            calls.push(make_register_call(at + 5, at + 9, false, round * 10 + 2));
        }
        assert_eq!(
            search_linearization(&0, &calls, &mut 3_000_000),
            SearchResult::Linearizable
        );
        calls.push(make_register_call(20_000, 20_001, false, 17));
        let last = calls.len() - 1;
        assert_eq!(
            search_linearization(&0, &calls, &mut 3_000_000),
            SearchResult::NotLinearizable(last)
        );
    }

    #[test]
    fn concurrent_reads_do_not_multiply_the_steps() {
        let mut calls = vec![make_register_call(0, 10, true, 1)];
        calls.extend((0..60).map(|read| make_register_call(1, 10, false, read % 2)));
        assert_eq!(
            search_linearization(&0, &calls, &mut 200),
            SearchResult::Linearizable
        );
        calls.push(make_register_call(11, 12, false, 0));
        assert_eq!(
            search_linearization(&0, &calls, &mut 200),
            SearchResult::NotLinearizable(61)
        );
    }

    /// Tries every order of `calls` that respects their times.
    fn has_valid_order(value: i64, calls: &[TimedCall<(bool, i64)>]) -> bool {
        calls.is_empty()
            || (0..calls.len()).any(|index| {
                let mut rest = calls.to_vec();
                let first = rest.remove(index);
                rest.iter().all(|call| first.called <= call.returned)
                    && value
                        .step(&first.operation)
                        .is_some_and(|next| has_valid_order(next, &rest))
            })
    }

    #[test]
    fn search_agrees_with_exhaustive_enumeration() {
        for seed in 0..3000 {
            let calls: [_; 7] = std::array::from_fn(|index| {
                let [start, length, kind, value, ..] =
                    call_hash(7 * seed + index).to_le_bytes().map(i64::from);
                make_register_call(start % 8, start % 8 + length % 6, kind % 2 == 0, value % 3)
            });
            let result = search_linearization(&0, &calls, &mut 100_000);
            assert_eq!(
                result == SearchResult::Linearizable,
                has_valid_order(0, &calls),
                "{calls:?}"
            );
        }
    }
}
