//! Fault injection for real processes: power loss, full and failing disks, packet loss, and failing
//! system calls.
//!
//! Invariant: mounts, namespaces and processes are cleaned up on drop, even after a panic, and
//! after `namespaces::enter` even on SIGKILL. If the machine does not support a fault, the result
//! is a `SkipReason` with the reason.

pub mod cgroup;
pub mod disk;
pub mod mock_cgroup;
pub mod namespaces;
pub mod network;
pub mod router;
pub mod slow_sync;
pub mod tracer;

use std::process::{Command, Output};

use rand::SeedableRng;
use rand::rngs::StdRng;

use crate::cache;
use crate::suite::{SkipReason, print_line};

/// Skips the test unless it runs as root and all these commands are available.
pub fn require_root_and_commands(commands: &[&str]) -> Result<(), SkipReason> {
    if !rustix::process::geteuid().is_root() {
        return Err(SkipReason("needs root".into()));
    }
    commands
        .iter()
        .try_for_each(|command| cache::require_command(command))
}

/// Runs an external command and returns its stdout. If the command fails, the error contains its
/// output.
pub fn run(args: &[&str]) -> Result<String, String> {
    let output = Command::new(args[0])
        .args(&args[1..])
        .output()
        .map_err(|error| format!("{}: {error}", args[0]))?;
    stdout_if_successful(args, &output)
}

/// Returns the stdout of a successful command, or an error that describes the failure.
pub(crate) fn stdout_if_successful(args: &[&str], output: &Output) -> Result<String, String> {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    if output.status.success() {
        return Ok(text(&output.stdout));
    }
    Err(format!(
        "{}: {} {}",
        args.join(" "),
        output.status,
        text(&output.stderr)
    ))
}

/// Returns a random number generator seeded from `OX_SEED`, or with a random seed if that is unset.
/// Prints the seed so that the run can be reproduced.
pub fn seeded_rng() -> StdRng {
    let seed: u64 = std::env::var("OX_SEED").map_or_else(
        |_| rand::random(),
        |text| text.parse().expect("OX_SEED is a number"),
    );
    print_line(format!("   OX_SEED={seed}"));
    StdRng::seed_from_u64(seed)
}
