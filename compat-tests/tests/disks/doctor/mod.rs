//! Tests that `oxkeeper doctor` detects and explains injected faults, and repairs them where
//! possible. Oxkeeper and Apache ZooKeeper must then start from the result.
//!
//! `files` uses the corrupt directories in `fixtures/datadirs`, and `offline_faults` injects the
//! other on-disk faults. `ensembles` covers running servers, configurations and server logs, and
//! `online_faults` injects faults into running servers. `advice` follows the printed remedies.
//! `lost_files` changes the files of running servers.

mod advice;
mod ensembles;
mod files;
mod lost_files;
mod offline_faults;
mod online_faults;

use compat_tests::output::{Capture as _, CommandOutput};
use compat_tests::programs::oxkeeper_command;
use compat_tests::suite::TestCase;

pub(crate) fn tests() -> Vec<TestCase> {
    let mut tests = files::tests();
    tests.extend(offline_faults::tests());
    tests.extend(ensembles::tests());
    tests.extend(online_faults::tests());
    tests.extend(advice::tests());
    tests.extend(lost_files::tests());
    tests
}

/// Runs `oxkeeper doctor` with these arguments.
fn run_doctor(args: &[&str]) -> CommandOutput {
    run_oxkeeper(&[&["doctor"], args].concat())
}

fn run_oxkeeper(args: &[&str]) -> CommandOutput {
    oxkeeper_command(args).capture().expect_utf8()
}
