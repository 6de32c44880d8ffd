//! Runs the crate test that a patch names, for a bug that no simulator plan exposes.
//!
//! Invariant: a bug counts as found only if exactly one test passes without it and fails with it, so a
//! build error or a renamed test is never a detection.

use std::path::Path;
use std::process::Command;

/// The test in a header of the form `Detected by: cargo test ARGUMENTS`.
#[derive(Debug)]
pub struct CrateTest<'a> {
    pub(crate) mutant_id: &'a str,
    /// The package, the target and, last, the full name of the test.
    pub(crate) arguments: &'a str,
}

impl CrateTest<'_> {
    /// Returns the name of the test, with its modules.
    pub fn name(&self) -> &str {
        self.arguments.rsplit(' ').next().unwrap_or_default()
    }

    /// Returns the name that `plant.sh` gives the test's program.
    fn program(&self) -> String {
        match self.arguments.split(' ').collect::<Vec<_>>()[..] {
            ["-p", package, "--lib", _] => format!("planted-{package}-lib"),
            ["-p", package, "--test", target, _] => format!("planted-{package}-{target}"),
            _ => panic!("{self:?} does not name a package, a target and a test"),
        }
    }

    /// Builds the test in `target_dir`, and runs it without and with the bug.
    ///
    /// # Errors
    /// Returns the reason and Cargo's output, unless the test fails only with the bug.
    pub fn check_detection(&self, target_dir: &Path) -> Result<(), String> {
        let mut cargo = Command::new("cargo");
        cargo
            .current_dir(env!("CARGO_MANIFEST_DIR"))
            .env("CARGO_TARGET_DIR", target_dir)
            .args(["test", "--quiet", "--workspace", "--no-default-features"])
            .args(["--test", &self.program(), self.name(), "--", "--exact"]);
        expect_summary(cargo.env_remove("OX_MUTANT"), ". 1 passed; 0 failed;").map_err(
            |output| format!("{} does not pass without the bug:\n{output}", self.name()),
        )?;
        expect_summary(
            cargo.env("OX_MUTANT", self.mutant_id),
            ". 0 passed; 1 failed;",
        )
        .map_err(|output| format!("{} does not fail with the bug:\n{output}", self.name()))
    }
}

/// Runs `cargo`, and returns its output as an error unless that contains `summary`.
fn expect_summary(cargo: &mut Command, summary: &str) -> Result<(), String> {
    let output = cargo
        .output()
        .map_err(|error| format!("cannot run cargo: {error}"))?;
    let text = String::from_utf8_lossy(&[output.stderr, output.stdout].concat()).into_owned();
    if text.contains(summary) {
        Ok(())
    } else {
        Err(text)
    }
}
