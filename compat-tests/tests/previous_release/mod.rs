//! Compares what scripts see of every subcommand and script with the previous release.
//!
//! Each release runs the rows of `commands.txt` with its own servers, tools and scripts. Every
//! difference must be listed in `differences.txt`, and every listed difference must occur.

mod coverage;
mod installation;
mod outcome;
mod tables;

use std::path::PathBuf;
use std::process::Command;
use std::{env, thread};

use compat_tests::cache::repository_root;
use compat_tests::output::CommandOutput;
use compat_tests::programs::assert_succeeds;
use compat_tests::server::oxkeeper_binary;
use compat_tests::suite::{SkipReason, TestCase, print_line};
use compat_tests::test_cases;

use installation::{Installation, Release};
use tables::{Row, Situation};

pub(crate) fn tests() -> Vec<TestCase> {
    let mut tests = test_cases![
        coverage::every_subcommand_and_script_has_a_row,
        outcome::changed_shapes_are_reported,
        outcome::changed_values_are_not_reported,
    ];
    tests.extend(Situation::ALL.map(|situation| {
        TestCase::new(format!("compared_{}", situation.name()), move || {
            compare(situation)
        })
    }));
    tests
}

fn compare(situation: Situation) -> Result<(), SkipReason> {
    let read = |name| {
        env::var(name)
            .map_err(|_| SkipReason(format!("{name} is not set: run make compat-commands")))
    };
    let binary = PathBuf::from(read("OX_RELEASED_BIN")?);
    let source = tempfile::tempdir().expect("create a temporary directory");
    let script = r#"set -o pipefail; git archive "$0" bin | tar -x -C "$1""#;
    let mut extract = Command::new("bash");
    extract
        .args(["-c", script, &read("OX_RELEASED_COMMIT")?])
        .arg(source.path());
    assert_succeeds(extract.current_dir(repository_root()));
    let previous = Release {
        binary,
        scripts: source.path().join("bin"),
    };
    let current = Release {
        binary: oxkeeper_binary(),
        scripts: repository_root().join("bin"),
    };

    let mut rows = tables::read_rows();
    rows.retain(|row| row.situations.contains(&situation));
    let (before, after) = thread::scope(|scope| {
        let before = scope.spawn(|| run_rows(&previous, situation, &rows));
        let after = run_rows(&current, situation, &rows);
        (before.join().expect("run the previous release"), after)
    });
    let problems = find_problems(situation, &rows, &before?, &after?);
    print_line(format!("   compared {} command lines", rows.len()));
    assert!(problems.is_empty(), "\n{}\n", problems.join("\n"));
    Ok(())
}

fn run_rows(
    release: &Release,
    situation: Situation,
    rows: &[Row],
) -> Result<Vec<CommandOutput>, SkipReason> {
    let installation = Installation::create(release, situation)?;
    rows.iter().map(|row| installation.run(row)).collect()
}

/// Returns the differences that are not listed, in the format of the list, and the outdated entries.
fn find_problems(
    situation: Situation,
    rows: &[Row],
    before: &[CommandOutput],
    after: &[CommandOutput],
) -> Vec<String> {
    let name = situation.name();
    let mut intended = tables::read_intended_differences();
    intended.retain(|entry| entry.situations.contains(&situation));
    let mut unused: Vec<_> = intended.iter().collect();
    let mut problems = Vec::new();
    for ((row, before), after) in rows.iter().zip(before).zip(after) {
        let command = &row.command;
        if outcome::is_usage_error(after) {
            problems.push(format!("invalid row: {name} | {command}: {}", after.stderr));
        }
        let mut unlisted = outcome::compare(before, after);
        unused.retain(|entry| !unlisted.iter().any(|found| entry.matches(command, found)));
        unlisted.retain(|found| !intended.iter().any(|entry| entry.matches(command, found)));
        if !unlisted.is_empty() || env::var_os("OX_SHOW_OUTPUT").is_some() {
            let [before, after] = [before, after].map(outcome::summarize);
            print_line(format!("$ {command}\nprevious: {before}\ncurrent: {after}"));
        }
        problems.extend(
            unlisted
                .iter()
                .map(|found| format!("not listed: {name} | {command} | {found}")),
        );
    }
    problems.extend(unused.iter().map(|entry| {
        format!(
            "listed, but not found: {name} | {} | {}",
            entry.command, entry.difference
        )
    }));
    problems
}
