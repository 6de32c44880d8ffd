//! Tests what is published to registries, and the release tooling, with the scripts in
//! `drivers/release`.
//!
//! The slow tests run only if `OX_RELEASE` names the output directory of `make dist`
//! (`make compat-release`).

use std::time::Duration;

use compat_tests::cache;
use compat_tests::programs::{assert_succeeds, command_with_timeout, driver_source_path};
use compat_tests::server::oxkeeper_binary;
use compat_tests::suite::{SkipReason, TestCase};

/// Long enough to compile the server and its dependencies.
const SCRIPT_TIMEOUT: Duration = Duration::from_secs(2 * 3600);

/// A test as (name, script, prerequisites).
type ScriptTest = (&'static str, &'static str, &'static [Prerequisite]);

enum Prerequisite {
    Command(&'static str),
    /// A directory that `fetch.sh` populates.
    Download(&'static str),
    /// A program in `PATH`, or in the cache directory of the same name.
    Tool(&'static str),
    Root,
}

use Prerequisite::{Command, Download, Root, Tool};

const QUICK_TESTS: &[ScriptTest] = &[
    ("names_derive_from_the_repository_url", "names.sh", &[]),
    (
        "windows_checkout_is_byte_identical",
        "windows-files.sh",
        &[],
    ),
    (
        "workflows_pass_actionlint_and_call_make_targets",
        "workflows.sh",
        &[Tool("actionlint")],
    ),
    ("failed_download_is_an_error_in_ci", "strict-fetch.sh", &[]),
    (
        "make_run_works_without_proc_and_shellflags",
        "macos-tools.sh",
        &[Root, Command("unshare"), Command("python3")],
    ),
    ("build_date_is_the_commit_time", "build-date.sh", &[]),
    (
        "publishing_resumes_after_a_rate_limit",
        "publishing.sh",
        &[Command("python3")],
    ),
    (
        "candidate_resumes_and_repeats_only_affected_suites",
        "candidate.sh",
        &[Command("python3")],
    ),
    (
        "candidate_must_pass_before_tagging",
        "tagging.sh",
        &[Command("python3")],
    ),
];

const SLOW_TESTS: &[ScriptTest] = &[
    (
        "wheel_passes_twine_and_serves",
        "wheel.sh",
        &[Download("release")],
    ),
    (
        "sbom_is_valid_and_matches_the_notice",
        "sbom.sh",
        &[Download("release")],
    ),
    (
        "configured_names_resolve_from_local_repositories",
        "configured-names.sh",
        &[Command("go"), Command("mvn"), Command("dpkg-deb")],
    ),
    (
        "signed_release_is_verified_and_attached",
        "signing.sh",
        &[Command("gpg")],
    ),
    (
        "windows_checkout_builds_the_images_and_renders_the_chart",
        "windows-build.sh",
        &[Root, Command("podman"), Download("base-image")],
    ),
    (
        "one_image_tag_covers_both_architectures",
        "image-index.sh",
        &[Root, Command("podman")],
    ),
    ("cargo_install_from_git_serves", "cargo-git.sh", &[]),
    ("packaged_crates_build_and_serve", "crates.sh", &[]),
];

pub(crate) fn test_cases() -> impl Iterator<Item = TestCase> {
    let slow_tests = match std::env::var_os("OX_RELEASE") {
        Some(_) => SLOW_TESTS,
        None => &[],
    };
    let tests = QUICK_TESTS.iter().chain(slow_tests);
    tests.map(|&(name, script, prerequisites)| {
        TestCase::new(format!("release::{name}"), move || {
            prerequisites.iter().try_for_each(Prerequisite::require)?;
            let script = driver_source_path("release").join(script);
            assert_succeeds(
                command_with_timeout(SCRIPT_TIMEOUT, script).env("OXKEEPER_BIN", oxkeeper_binary()),
            );
            Ok(())
        })
    })
}

impl Prerequisite {
    fn require(&self) -> Result<(), SkipReason> {
        let is_downloaded = |name| cache::cache_dir().join(name).join(".stamp").exists();
        match *self {
            Download(name) | Tool(name) if is_downloaded(name) => Ok(()),
            Download(name) => Err(SkipReason(format!(
                "no {name} in the cache directory: run compat-tests/fetch.sh release images"
            ))),
            Command(name) | Tool(name) => cache::require_command(name),
            Root if rustix::process::geteuid().is_root() => Ok(()),
            Root => Err(SkipReason("requires root".into())),
        }
    }
}
