//! Runs libFuzzer on each target in a worker process, and prints a summary table.
//!
//! Invariant: only failing inputs are written to the repository.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::Command;

use clap::Parser;
use sha1::{Digest as _, Sha1};

use crate::harness::{FuzzTarget, INPUT_TIMEOUT, input_dir, run_input};
use crate::targets::FUZZ_TARGETS;

/// The environment variable that names a worker's target.
const TARGET_VARIABLE: &str = "OX_FUZZ_TARGET";

/// The number of lines that are printed from the end of a failed worker's log.
const LOG_TAIL_LINES: usize = 25;

/// The exit code of libFuzzer after a crash, as opposed to a timeout.
const CRASH_EXIT_CODE: i32 = 77;

/// Fuzz Oxkeeper's parsers.
#[derive(Parser)]
struct Arguments {
    /// Duration per target, in seconds.
    #[arg(long, default_value_t = 60, value_parser = clap::value_parser!(u32).range(1..))]
    seconds: u32,
    /// Seed for the mutator.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Run only the targets whose names contain this string. May be repeated.
    #[arg(long, value_parser = parse_filter)]
    target: Vec<String>,
    /// The directory in which the corpus accumulates.
    #[arg(long, required_unless_present = "input")]
    corpus: Option<PathBuf>,
    /// Run this file as the only input.
    #[arg(long, conflicts_with = "corpus")]
    input: Option<PathBuf>,
}

fn parse_filter(filter: &str) -> Result<String, String> {
    let matches = FUZZ_TARGETS
        .iter()
        .any(|target| target.name.contains(filter));
    matches.then(|| filter.to_owned()).ok_or_else(|| {
        let names: Vec<_> = FUZZ_TARGETS.iter().map(|target| target.name).collect();
        format!("expected one of {}", names.join(", "))
    })
}

/// Returns the target of this process if it is a worker.
///
/// # Panics
/// Panics if the environment names an unknown target.
pub fn worker_target() -> Option<FuzzTarget> {
    let name = std::env::var(TARGET_VARIABLE).ok()?;
    let target = FUZZ_TARGETS.iter().find(|target| target.name == name);
    Some(*target.expect(TARGET_VARIABLE))
}

/// Runs the targets that the command line selects, and returns the exit code.
pub fn run_command_line() -> i32 {
    match run_targets(&Arguments::parse(), &mut io::stdout()) {
        Ok(failed) => i32::from(failed > 0),
        Err(error) => {
            eprintln!("ox-fuzz: {error}");
            1
        }
    }
}

/// Returns the number of targets that failed.
fn run_targets(arguments: &Arguments, out: &mut impl Write) -> io::Result<usize> {
    let (mut passed, mut failed, mut skipped) = (0, 0, 0);
    if let Some(corpus) = &arguments.corpus {
        writeln!(out, "the corpus and the logs are in {}", corpus.display())?;
        writeln!(
            out,
            "{:17} {:>10} {:>7} {:>7}  result",
            "target", "inputs", "kept", "edges"
        )?;
    }
    let only = &arguments.target;
    for target in FUZZ_TARGETS {
        if !only.is_empty()
            && !only
                .iter()
                .any(|filter| target.name.contains(filter.as_str()))
        {
            skipped += 1;
            continue;
        }
        write!(out, "{:17} ", target.name)?;
        out.flush()?;
        let failure = match (&arguments.input, &arguments.corpus) {
            (Some(path), _) => run_input(target, &fs::read(path)?)
                .err()
                .map(|kind| kind.to_string()),
            (None, Some(corpus)) => fuzz(target, arguments, corpus, out)?,
            (None, None) => unreachable!("clap requires one of them"),
        };
        if let Some(failure) = failure {
            failed += 1;
            writeln!(out, "FAILED: {failure}")?;
        } else {
            passed += 1;
            writeln!(out, "ok")?;
        }
    }
    writeln!(out, "{passed} passed, {failed} failed, {skipped} skipped")?;
    Ok(failed)
}

/// Fuzzes one target and prints its statistics. Returns a description of the failure, if any.
fn fuzz(
    target: &FuzzTarget,
    arguments: &Arguments,
    corpus_root: &Path,
    out: &mut impl Write,
) -> io::Result<Option<String>> {
    let corpus = corpus_root.join(target.name);
    fs::create_dir_all(&corpus)?;
    let log_path = corpus.with_extension("log");
    let scratch = tempfile::tempdir()?;
    let [dictionary, artifact] = ["dictionary", "artifact"].map(|name| scratch.path().join(name));
    fs::write(&dictionary, format_dictionary(target))?;
    let stored = ["corpus", "regressions"].map(|kind| input_dir(kind, target));
    let status = worker_command(target, &artifact)?
        .arg(format!("-max_total_time={}", arguments.seconds))
        .arg(format!("-seed={}", arguments.seed % (1 << 32)))
        .arg(format!("-max_len={}", target.max_len))
        .arg(format!("-dict={}", dictionary.display()))
        .args(["-print_final_stats=1", "-print_funcs=0"])
        // libFuzzer writes only to the first directory.
        .arg(&corpus)
        .args(stored.iter().filter(|dir| dir.is_dir()))
        .stderr(File::create(&log_path)?)
        .status()?;
    let log = String::from_utf8_lossy(&fs::read(&log_path)?).into_owned();
    let [inputs, kept, edges] = ["stat::number_of_executed_units:", " corp:", " cov:"]
        .map(|label| last_number_after(label, &log).unwrap_or(0));
    write!(out, "{inputs:10} {kept:7} {edges:7}  ")?;
    if status.success() && edges > 0 {
        return Ok(None);
    }
    let lines: Vec<_> = log.lines().collect();
    let tail = lines[lines.len().saturating_sub(LOG_TAIL_LINES)..].join("\n  ");
    if !artifact.exists() {
        return Ok(Some(format!("{status}, and no input was saved\n  {tail}")));
    }
    let input = if status.code() == Some(CRASH_EXIT_CODE) {
        minimize(target, &artifact)?
    } else {
        fs::read(&artifact)?
    };
    let path = save_regression(target, &input)?;
    Ok(Some(format!("{}\n  {tail}", path.display())))
}

/// Returns the command for a worker that writes a failing input to `artifact`.
fn worker_command(target: &FuzzTarget, artifact: &Path) -> io::Result<Command> {
    let mut command = Command::new(std::env::current_exe()?);
    command
        .env(TARGET_VARIABLE, target.name)
        // A backtrace would push the panic message out of the printed part of the log.
        .env("RUST_BACKTRACE", "0")
        .arg(format!("-timeout={}", INPUT_TIMEOUT.as_secs()))
        .arg(format!("-exact_artifact_path={}", artifact.display()));
    Ok(command)
}

fn format_dictionary(target: &FuzzTarget) -> String {
    // libFuzzer rejects an empty file.
    let mut text = format!("# {}\n", target.name);
    for word in target.dictionary {
        text.push('"');
        text.extend(word.iter().map(|byte| format!("\\x{byte:02x}")));
        text.push_str("\"\n");
    }
    text
}

fn last_number_after(label: &str, log: &str) -> Option<u64> {
    let (_, rest) = log.rsplit_once(label)?;
    rest.trim_start()
        .split(['/', ' ', '\n'])
        .next()?
        .parse()
        .ok()
}

/// Returns a shorter input that also crashes, or the original if libFuzzer finds none.
fn minimize(target: &FuzzTarget, artifact: &Path) -> io::Result<Vec<u8>> {
    let minimized = artifact.with_extension("minimized");
    worker_command(target, &minimized)?
        .args(["-minimize_crash=1", "-runs=2000"])
        .arg(artifact)
        .output()?;
    fs::read(minimized).or_else(|_| fs::read(artifact))
}

fn save_regression(target: &FuzzTarget, input: &[u8]) -> io::Result<PathBuf> {
    let dir = input_dir("regressions", target);
    fs::create_dir_all(&dir)?;
    let path = dir.join(hex::encode(&Sha1::digest(input)[..4]));
    fs::write(&path, input)?;
    Ok(path)
}
