//! Tests `oxkeeper test-server` and its client libraries as packaged for users, including the
//! examples in `docs/getting-started/testing.md`.

use compat_tests::suite::TestCase;
use compat_tests::test_cases;

mod agent;
mod curator;
mod fault_points;
mod fixtures;
mod go;
mod java;
mod project;
mod python;
mod supervisor;

fn short_tests() -> Vec<TestCase> {
    test_cases![
        supervisor::restart_keeps_port_and_data,
        supervisor::every_server_can_be_partitioned,
        supervisor::no_vote_crosses_a_partition,
        supervisor::two_of_five_can_be_partitioned,
        supervisor::invalid_command_gets_one_error,
        supervisor::failed_start_reports_the_cause,
        supervisor::user_data_directory_is_kept,
        supervisor::killed_supervisor_leaves_nothing_behind,
        python::python_passes_ruff_and_mypy,
        python::app_suite_runner_excuses_only_known_failures,
        python::python_tests_run_with_the_wheel,
        java::java_tests_run_with_the_jars,
        fixtures::java_passes_checkstyle,
        fixtures::java_fixtures_work_with_3_6_and_3_10,
        fixtures::java_adapters_never_start_apache_silently,
        agent::java_agent_is_self_contained,
        agent::java_agent_reports_failed_starts,
        go::go_tests_run_with_the_archive,
        fault_points::python_example_fails_as_documented_until_fixed,
        fault_points::python_helper_finds_kazoos_deadlock,
        fault_points::python_helper_finds_bugs_at_idle_points,
        fault_points::go_helper_finds_the_lock_deadlock,
        fault_points::java_helper_finds_curators_double_increment,
    ]
}

/// Tests that run only with `OX_TEST_SERVERS=full`.
fn long_tests() -> Vec<TestCase> {
    test_cases![
        python::pip_installs_a_checkout,
        agent::maven_runs_the_guide_commands,
        java::maven_resolves_the_artifacts,
        fixtures::java_fixtures_work_with_3_7_to_3_9,
        supervisor::repeated_starts_all_serve,
        curator::curator_tests_pass_on_both_servers,
    ]
}

pub(crate) fn tests() -> Vec<TestCase> {
    let is_full = std::env::var("OX_TEST_SERVERS").is_ok_and(|form| form == "full");
    let mut tests = short_tests();
    if is_full {
        tests.extend(long_tests());
    }
    tests
}
