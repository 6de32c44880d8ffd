//! Tests `oxkeeper test-server` and its client libraries as packaged for users, including the
//! examples in `docs/getting-started/testing.md`.

use compat_tests::suite::{self, TestCase, TestFn};

mod curator;
mod fixtures;
mod go;
mod java;
mod project;
mod python;
mod supervisor;

const TESTS: &[(&str, TestFn)] = &[
    (
        "restart_keeps_port_and_data",
        supervisor::restart_preserves_port_and_data,
    ),
    (
        "every_server_can_be_partitioned",
        supervisor::every_server_can_be_partitioned,
    ),
    (
        "no_vote_crosses_a_partition",
        supervisor::election_traffic_uses_relays,
    ),
    (
        "two_of_five_can_be_partitioned",
        supervisor::majority_of_five_servers_serves_during_partition,
    ),
    (
        "invalid_command_gets_one_error",
        supervisor::invalid_commands_are_rejected,
    ),
    (
        "failed_start_reports_the_cause",
        supervisor::invalid_arguments_are_rejected,
    ),
    (
        "user_data_directory_is_kept",
        supervisor::custom_data_dir_is_preserved,
    ),
    (
        "killed_supervisor_leaves_nothing_behind",
        supervisor::killed_supervisor_is_cleaned_up,
    ),
    (
        "python_passes_ruff_and_mypy",
        python::package_passes_linters,
    ),
    (
        "app_suite_runner_excuses_only_known_failures",
        python::app_suite_runner_passes_tests,
    ),
    (
        "python_tests_run_with_the_wheel",
        python::wheel_passes_tests,
    ),
    (
        "java_tests_run_with_the_jars",
        java::packaged_jars_pass_tests,
    ),
    ("java_passes_checkstyle", fixtures::sources_pass_checkstyle),
    (
        "java_fixtures_work_with_3_6_and_3_10",
        fixtures::oldest_and_newest_jars_work,
    ),
    (
        "java_adapters_never_start_apache_silently",
        fixtures::apache_never_starts_silently,
    ),
    ("go_tests_run_with_the_archive", go::go_package_passes_tests),
];

/// Tests that run only with `OX_TEST_SERVERS=full`.
const LONG_TESTS: &[(&str, TestFn)] = &[
    (
        "pip_installs_a_checkout",
        python::checkout_install_passes_tests,
    ),
    (
        "maven_resolves_the_artifacts",
        java::maven_project_passes_tests,
    ),
    (
        "java_fixtures_work_with_3_7_to_3_9",
        fixtures::other_jars_work,
    ),
    (
        "repeated_starts_all_serve",
        supervisor::measure_startup_time,
    ),
    (
        "curator_tests_pass_on_both_servers",
        curator::recipes_pass_on_both_servers,
    ),
];

pub(crate) fn tests() -> Vec<TestCase> {
    let is_full = std::env::var("OX_TEST_SERVERS").is_ok_and(|form| form == "full");
    suite::test_cases(&[TESTS, if is_full { LONG_TESTS } else { &[] }].concat())
}
