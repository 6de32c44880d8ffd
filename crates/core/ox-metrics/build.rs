//! Sets `OX_BUILD_DATE`, the date in the version string, to the time of the commit.
//!
//! Invariant: the date never depends on the clock or on file times, so builds are reproducible.

use std::env;
use std::fs;
use std::path::Path;
use std::process::Command;

/// Holds the commit time in a source archive, where `git archive` fills it in, and in a packaged
/// crate, where `docker/release/stage.sh` does.
const COMMIT_TIME_FILE: &str = "commit-time";

const REPOSITORY_GIT_DIR: &str = "../../../.git";

/// The last second of the year 9999. Clients expect a year of four digits.
const MAX_TIME_SECONDS: u64 = 253_402_300_799;

fn main() -> Result<(), String> {
    println!("cargo::rerun-if-env-changed=SOURCE_DATE_EPOCH");
    println!("cargo::rerun-if-changed={COMMIT_TIME_FILE}");
    let time = match env::var("SOURCE_DATE_EPOCH") {
        Ok(text) if !text.is_empty() => parse_time(&text)
            .ok_or_else(|| format!("SOURCE_DATE_EPOCH is {text:?}; expected seconds since 1970"))?,
        _ => recorded_time().or_else(head_time).unwrap_or_else(|| {
            println!(
                "cargo::warning=the commit time is unknown, so the version reports 1970; set \
                 SOURCE_DATE_EPOCH"
            );
            0
        }),
    };
    println!("cargo::rustc-env=OX_BUILD_DATE={}", format_time(time));
    Ok(())
}

fn parse_time(text: &str) -> Option<u64> {
    let time = text.trim().parse().ok()?;
    (time <= MAX_TIME_SECONDS).then_some(time)
}

fn recorded_time() -> Option<u64> {
    parse_time(&fs::read_to_string(COMMIT_TIME_FILE).ok()?)
}

fn head_time() -> Option<u64> {
    // A packaged crate may be inside another project's repository.
    if Path::new("Cargo.toml.orig").exists() {
        return None;
    }
    let time = git(&["log", "-1", "--no-show-signature", "--format=%ct"])?;
    // A new date recompiles the server, so other profiles keep that of their first build. PROFILE
    // cannot tell `release` from the profiles that inherit from it.
    if Path::new(&env::var_os("OUT_DIR")?)
        .iter()
        .any(|name| name == "release")
    {
        for name in ["HEAD", "refs/heads", "reftable"] {
            let path = git(&["rev-parse", "--git-path", name])?;
            if Path::new(&path).exists() {
                println!("cargo::rerun-if-changed={path}");
            }
        }
    }
    parse_time(&time)
}

fn git(arguments: &[&str]) -> Option<String> {
    let mut command = Command::new("git");
    command.args(["--git-dir", REPOSITORY_GIT_DIR]);
    let output = command.args(arguments).output().ok()?;
    let text = String::from_utf8(output.stdout).ok()?;
    output.status.success().then(|| text.trim().to_owned())
}

/// Formats a Unix time as `yyyy-MM-dd HH:mm`. A date library would have to be compiled for the
/// host before the server's build could continue.
fn format_time(seconds: u64) -> String {
    let (mut year, mut month, mut days) = (1970_u64, 1, seconds / 86_400);
    loop {
        let is_leap =
            year.is_multiple_of(4) && (!year.is_multiple_of(100) || year.is_multiple_of(400));
        let length = match month {
            2 => 28 + u64::from(is_leap),
            4 | 6 | 9 | 11 => 30,
            _ => 31,
        };
        if days < length {
            break;
        }
        days -= length;
        (year, month) = (year + month / 12, month % 12 + 1);
    }
    let (day, hour, minute) = (days + 1, seconds / 3600 % 24, seconds / 60 % 60);
    format!("{year}-{month:02}-{day:02} {hour:02}:{minute:02}")
}
