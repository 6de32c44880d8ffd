//! Checks a comparison against the committed list of measures in which Oxkeeper is worse.

use std::collections::BTreeSet;

use compat_tests::suite::{SkipReason, TestCase, print_line};
use compat_tests::test_cases;

const LIST: &str = include_str!("worse-than-apache.txt");

/// The number of measures in the list. It must never be raised.
const LISTED_COUNT: usize = 16;

/// The names of the measures in which Oxkeeper is worse.
pub(super) type Differences = BTreeSet<String>;

/// Calls `compare` with the number of the run, and panics if two runs show the same unlisted
/// difference.
pub(super) fn assert_no_new_difference(
    name: &str,
    mut compare: impl FnMut(u64) -> Result<Differences, SkipReason>,
) -> Result<(), SkipReason> {
    let own = entries().filter(|(test, _)| *test == name);
    let listed: Differences = own.map(|(_, measure)| measure.to_owned()).collect();
    let new = find_unlisted(&listed, |repeat| {
        let found = compare(repeat)?;
        for (label, measures) in [
            ("worse", &found),
            ("listed, but not worse", &(&listed - &found)),
        ] {
            if !measures.is_empty() {
                print_line(format!("   {label}: {name} {}", join(measures)));
            }
        }
        Ok(found)
    })?;
    assert!(
        new.is_empty(),
        "worse than Apache ZooKeeper in two runs, and not listed: {name} {}",
        join(&new)
    );
    Ok(())
}

fn find_unlisted(
    listed: &Differences,
    mut compare: impl FnMut(u64) -> Result<Differences, SkipReason>,
) -> Result<Differences, SkipReason> {
    let suspected = &compare(0)? - listed;
    if suspected.is_empty() {
        return Ok(suspected);
    }
    Ok(&suspected & &compare(1)?)
}

/// Returns the test and the name of each listed measure.
fn entries() -> impl Iterator<Item = (&'static str, &'static str)> {
    let lines = LIST.lines().filter(|line| !line.starts_with('#'));
    let lines = lines.filter_map(|line| line.split_once(' '));
    lines.flat_map(|(test, measures)| {
        measures
            .split_whitespace()
            .map(move |measure| (test, measure))
    })
}

fn join(measures: &Differences) -> String {
    Vec::from_iter(measures.iter().map(String::as_str)).join(" ")
}

pub(super) fn tests() -> Vec<TestCase> {
    test_cases![
        "list_of_differences_only_shrinks" => {
            assert_eq!(entries().count(), LISTED_COUNT);
            Ok(())
        },
        "repeated_unlisted_difference_fails" => {
            let parse = |text: &str| text.split_whitespace().map(str::to_owned).collect();
            for (runs, expected) in [
                (&["listed"][..], ""),
                (&["listed new", "listed other"], ""),
                (&["listed new", "listed new other"], "new"),
            ] {
                let mut runs = runs.iter();
                let compare = |_| Ok(parse(runs.next().expect("no further run is needed")));
                assert_eq!(find_unlisted(&parse("listed"), compare)?, parse(expected));
            }
            Ok(())
        },
    ]
}
