//! The shell scripts of this repository pass shellcheck, and its dependencies pass `cargo deny`.

use std::path::Path;
use std::process::Command;

use compat_tests::cache;
use compat_tests::output::Capture as _;
use compat_tests::programs::assert_succeeds;
use compat_tests::suite::{SkipReason, TestCase};
use compat_tests::test_cases;

pub(crate) fn tests() -> Vec<TestCase> {
    test_cases![
        scripts_pass_shellcheck,
        cargo_deny_accepts_licenses_duplicates_and_sources,
    ]
}

fn cargo_deny_accepts_licenses_duplicates_and_sources() -> Result<(), SkipReason> {
    let fetched = cache::cache_dir().join("cargo-deny/bin/cargo-deny");
    let program = match cache::require_command("cargo-deny") {
        Ok(()) => Path::new("cargo-deny"),
        Err(_) if fetched.exists() => &fetched,
        Err(skip) => return Err(skip),
    };
    assert_succeeds(
        Command::new(program)
            .args(["--locked", "check", "licenses", "bans", "sources"])
            .current_dir(cache::repository_root()),
    );
    Ok(())
}

fn scripts_pass_shellcheck() -> Result<(), SkipReason> {
    let program = cache::shellcheck_path()?;
    let root = cache::repository_root();
    let scripts = list_shell_scripts(&root);
    let output = Command::new(program)
        .args([
            "--external-sources",
            "--source-path=SCRIPTDIR",
            "--severity=warning",
        ])
        .args(&scripts)
        .current_dir(&root)
        .capture();
    let findings = &output.stdout;
    assert!(output.status.success(), "{findings}");
    Ok(())
}

/// Returns the shell scripts tracked by Git.
fn list_shell_scripts(root: &Path) -> Vec<String> {
    let output = Command::new("git")
        .args([
            "ls-files",
            "--cached",
            "--others",
            "--exclude-standard",
            "*.sh",
            ".ci/run",
        ])
        .current_dir(root)
        .capture();
    let names = output.expect_utf8().stdout;
    let scripts: Vec<String> = names.lines().map(str::to_owned).collect();
    assert!(!scripts.is_empty(), "no scripts in {}", root.display());
    scripts
}
