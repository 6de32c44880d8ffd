//! P12: sequence numbers increase with zxids for as long as the parent exists, so none is reused.
//! After 2147483647 they wrap to the lowest negative number.
//!
//! Source: client-protocol.md 6.5.

use std::collections::BTreeMap;

use crate::context::CheckContext;
use crate::history::OpId;
use crate::property::ConsistencyProperty;
use crate::report::CheckReport;
use crate::request::{Request, RequestOutcome, Response};
use crate::txn::TxnChange;
use crate::writes::sequential_name;

/// The sequence numbers assigned under each parent znode. A parent that is deleted and recreated
/// gets a new entry. The inner map is keyed by (zxid, index in the multi) and holds the sequence
/// number and the operation ID.
type SequenceNumbers = BTreeMap<(String, Lifetime), BTreeMap<(i64, usize), (i32, OpId)>>;

/// Tells apart the znodes that had the same path: the zxid that created one, and how often the same
/// transaction created that path again.
type Lifetime = (i64, usize);

pub(crate) fn check_sequence_numbers(context: &CheckContext<'_>, report: &mut CheckReport) {
    let mut numbers = SequenceNumbers::new();
    for (id, write) in &context.replies {
        let mut unmatched = 0;
        let mut record = |place, request: &_, outcome: &_| {
            if let Err(text) = record_sequence_number(
                context,
                &mut numbers,
                (write.zxid, place),
                &mut unmatched,
                *id,
                request,
                outcome,
            ) {
                report.add_violation(ConsistencyProperty::Sequential, &[*id], text);
            }
        };
        match (&write.request, &write.outcome) {
            (Request::Multi(parts), RequestOutcome::Ok(Response::Multi(outcomes))) => {
                for (place, (part, outcome)) in parts.iter().zip(outcomes).enumerate() {
                    record(place, part, outcome);
                }
            }
            (request, outcome) => record(0, request, outcome),
        }
    }
    for ((parent, _), numbers) in &numbers {
        report
            .coverage
            .add_decided(ConsistencyProperty::Sequential, numbers.len());
        let mut last: Option<(i32, OpId)> = None;
        for (number, id) in numbers.values() {
            let wraps = |before: i32| before > i32::MAX - 1_000_000 && *number < 0;
            if let Some((before, earlier)) = last
                && *number <= before
                && !wraps(before)
            {
                let text = format!("{number} after {before} in {parent}");
                report.add_violation(ConsistencyProperty::Sequential, &[earlier, *id], text);
            }
            last = Some((*number, *id));
        }
    }
}

/// Records the sequence number of a created znode.
fn record_sequence_number(
    context: &CheckContext<'_>,
    numbers: &mut SequenceNumbers,
    log_position: (i64, usize),
    unmatched: &mut usize,
    id: OpId,
    request: &Request,
    outcome: &RequestOutcome,
) -> Result<(), String> {
    let Request::Create { path, mode, .. } = request else {
        return Ok(());
    };
    let (RequestOutcome::Ok(Response::Path(given) | Response::Created(given, _)), true) =
        (outcome, mode.is_sequential())
    else {
        return Ok(());
    };
    let suffix = given.strip_prefix(&**path);
    let number = suffix.and_then(|suffix| suffix.parse().ok());
    let number = number.filter(|number| sequential_name(path, *number) == **given);
    let number = number.ok_or_else(|| format!("{path} was given the name {given}"))?;
    let parent = path.rsplit_once('/').map_or("", |(parent, _)| parent);
    let key = if parent.is_empty() { "/" } else { parent };
    let lifetime = parent_lifetime(context, log_position.0, unmatched, key, given);
    numbers
        .entry((key.to_owned(), lifetime))
        .or_default()
        .insert(log_position, (number, id));
    Ok(())
}

/// Returns the lifetime of `parent` in which transaction `zxid` created `child`. A multi may delete
/// or create the parent as well. `unmatched` is the index of its first part after the previous child.
fn parent_lifetime(
    context: &CheckContext<'_>,
    zxid: i64,
    unmatched: &mut usize,
    parent: &str,
    child: &str,
) -> Lifetime {
    let creates = |part: &TxnChange, wanted: &str| matches!(part, TxnChange::Create { path, .. } if **path == *wanted);
    let index = context.find_txn_index(zxid);
    if let Some(TxnChange::Multi(parts)) = index.map(|index| &context.txns[index].change) {
        let skipped = parts[*unmatched..].iter().position(|it| creates(it, child));
        *unmatched += skipped.map_or(0, |skipped| skipped + 1);
        let (before, after) = parts.split_at(*unmatched);
        if before.iter().any(|it| creates(it, parent)) {
            return (zxid, after.iter().filter(|it| creates(it, parent)).count());
        }
    }
    let node = (context.model).node_at(parent, context.txn_count_up_to(zxid - 1));
    (node.map_or(0, |node| node.czxid), 0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::request::CreateMode;
    use crate::testing::{
        HistoryBuilder, create_request, create_request_with_mode, delete_request,
    };

    fn build_valid_history() -> (HistoryBuilder, [OpId; 3]) {
        let mut builder = HistoryBuilder::new();
        let a = builder.connect(1);
        let sequential_name =
            || create_request_with_mode("/q/n-", CreateMode::PersistentSequential);
        builder.write(a, create_request("/q"));
        let first = builder.write(a, sequential_name());
        builder.write(a, delete_request("/q/n-0000000000"));
        let second = builder.write(a, sequential_name());
        let third = builder.write(
            a,
            Request::Multi(vec![sequential_name(), sequential_name()]),
        );
        // A recreated parent restarts the sequence.
        for number in 1..4 {
            builder.write(a, delete_request(&format!("/q/n-{number:010}")));
        }
        builder.write(a, delete_request("/q"));
        builder.write(a, create_request("/q"));
        builder.write(a, sequential_name());
        (builder, [first, second, third])
    }

    #[track_caller]
    fn assert_name_is_violation(index: usize, name: &str) {
        let (mut builder, ids) = build_valid_history();
        builder.operation_mut(ids[index]).outcome = RequestOutcome::Ok(Response::Path(name.into()));
        builder.assert_violates(ConsistencyProperty::Sequential);
    }

    #[test]
    fn sequence_numbers_increase() {
        build_valid_history().0.assert_valid();
    }

    /// Deletes and recreates a parent in the multis that create its sequential children.
    fn build_history_with_replaced_parent() -> (HistoryBuilder, OpId) {
        let mut builder = HistoryBuilder::new();
        let a = builder.connect(1);
        let child = || create_request_with_mode("/q/n-", CreateMode::PersistentSequential);
        let delete = |number: i32| delete_request(&format!("/q/n-{number:010}"));
        let mut last = None;
        for _ in 0..2 {
            let first_child = [create_request("/q"), child(), delete(0)];
            let replaced = [&first_child[..], &[delete_request("/q")], &first_child[..]];
            builder.write(a, Request::Multi(replaced.concat()));
            let parts = vec![child(), delete(1), delete_request("/q")];
            last = Some(builder.write(a, Request::Multi(parts)));
        }
        (builder, last.unwrap())
    }

    #[test]
    fn multi_that_replaces_the_parent_restarts_the_sequence() {
        build_history_with_replaced_parent().0.assert_valid();
    }

    #[test]
    fn duplicate_in_a_multi_that_deletes_the_parent_is_detected() {
        let (mut builder, last) = build_history_with_replaced_parent();
        let RequestOutcome::Ok(Response::Multi(outcomes)) =
            &mut builder.operation_mut(last).outcome
        else {
            panic!("the multi failed");
        };
        outcomes[0] = RequestOutcome::Ok(Response::Path("/q/n-0000000000".into()));
        builder.assert_violates(ConsistencyProperty::Sequential);
    }

    #[test]
    fn duplicate_sequence_number_is_detected() {
        assert_name_is_violation(1, "/q/n-0000000000");
    }

    #[test]
    fn out_of_order_sequence_number_is_detected() {
        assert_name_is_violation(0, "/q/n-0000000009");
        assert_name_is_violation(1, "/q/n-0000000002");
    }

    #[test]
    fn non_numeric_suffix_is_detected() {
        assert_name_is_violation(1, "/q/n-1");
        assert_name_is_violation(1, "/q/m-0000000001");
    }
}
