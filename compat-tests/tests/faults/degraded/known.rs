//! Checks a comparison against the committed list of measures in which Oxkeeper is worse.

use std::collections::BTreeMap;

use compat_tests::suite::{SkipReason, TestCase, print_line};
use compat_tests::test_cases;

const LIST: &str = include_str!("worse-than-apache.txt");

/// The measures in which Oxkeeper is worse, each with Oxkeeper's count or seconds.
pub(super) type Differences = BTreeMap<String, f64>;

/// Calls `compare` with the number of the run, and panics if two runs show the same difference that
/// is unlisted or above its ceiling.
pub(super) fn assert_no_new_difference(
    name: &str,
    mut compare: impl FnMut(u64) -> Result<Differences, SkipReason>,
) -> Result<(), SkipReason> {
    let ceilings = ceilings_by_test().remove(name).unwrap_or_default();
    let new = find_unexcused(&ceilings, |repeat| {
        let found = compare(repeat)?;
        let mut unused = ceilings.clone();
        unused.retain(|measure, _| !found.contains_key(measure));
        for (label, measures) in [("worse", &found), ("listed, but not worse", &unused)] {
            if !measures.is_empty() {
                print_line(format!("   {label}: {name} {}", join(measures)));
            }
        }
        Ok(found)
    })?;
    assert!(
        new.is_empty(),
        "worse than Apache ZooKeeper in two runs: {name} {}; the list allows [{}]",
        join(&new),
        join(&ceilings)
    );
    Ok(())
}

fn find_unexcused(
    ceilings: &Differences,
    mut compare: impl FnMut(u64) -> Result<Differences, SkipReason>,
) -> Result<Differences, SkipReason> {
    let mut run = |repeat| -> Result<Differences, SkipReason> {
        let mut found = compare(repeat)?;
        found.retain(|measure, value| {
            ceilings
                .get(measure)
                .is_none_or(|ceiling| *ceiling < *value)
        });
        Ok(found)
    };
    let mut suspected = run(0)?;
    if !suspected.is_empty() {
        let repeated = run(1)?;
        suspected.retain(|measure, _| repeated.contains_key(measure));
    }
    Ok(suspected)
}

fn ceilings_by_test() -> BTreeMap<&'static str, Differences> {
    let lines = LIST.lines().filter(|line| !line.starts_with('#'));
    let lines = lines.filter_map(|line| line.split_once(' '));
    lines
        .map(|(test, entries)| (test, parse(entries)))
        .collect()
}

fn parse(entries: &str) -> Differences {
    let parse_entry = |entry: &str| {
        let (measure, value) = entry.split_once('=').expect("an entry is MEASURE=CEILING");
        (
            measure.to_owned(),
            value.parse().expect("a ceiling is a number"),
        )
    };
    entries.split_whitespace().map(parse_entry).collect()
}

fn join(measures: &Differences) -> String {
    let entries = measures
        .iter()
        .map(|(measure, value)| format!("{measure}={value:.1}"));
    Vec::from_iter(entries).join(" ")
}

pub(super) fn tests() -> Vec<TestCase> {
    test_cases![
        listed_difference_fails_above_its_ceiling,
        repeated_unlisted_difference_fails
    ]
}

fn listed_difference_fails_above_its_ceiling() -> Result<(), SkipReason> {
    for ceilings in ceilings_by_test().values() {
        assert!(find_unexcused(ceilings, |_| Ok(ceilings.clone()))?.is_empty());
        let mut above = ceilings.clone();
        above.values_mut().for_each(|value| *value += 0.1);
        assert_eq!(find_unexcused(ceilings, |_| Ok(above.clone()))?, above);
    }
    Ok(())
}

fn repeated_unlisted_difference_fails() -> Result<(), SkipReason> {
    for (runs, expected) in [
        (&["listed=3"][..], ""),
        (&["listed=4 new=1", "listed=3 other=1"], ""),
        (&["listed=3 new=1", "listed=4 new=2 other=1"], "new=1"),
    ] {
        let mut runs = runs.iter();
        let compare = |_| Ok(parse(runs.next().expect("no further run is needed")));
        assert_eq!(
            find_unexcused(&parse("listed=3"), compare)?,
            parse(expected)
        );
    }
    Ok(())
}
