//! Tests the answers that `oxkeeper cluster` and the log give after an incident.

mod causes;
mod failures;
mod lag;
mod load_and_locks;
mod record;
mod requests;
mod round;
mod timeline;
mod trouble;

use compat_tests::faults::namespaces;
use compat_tests::suite::{self, TestCase};
use compat_tests::test_cases;

pub(crate) fn tests() -> Vec<TestCase> {
    let mut tests = test_cases![
        record::log_names_clients_but_no_probes_or_secrets,
        record::record_is_filtered_and_ignores_the_log_level,
        record::short_sessions_do_not_evict_an_election,
        record::suppressed_start_is_logged_at_the_first_change,
        record::status_ends_with_the_health,
        record::history_limits_its_wait_for_addresses,
        record::apache_member_is_named_and_undisturbed,
        record::released_member_is_named_and_undisturbed,
        requests::open_session_shows_requests_failures_and_watches,
        requests::failed_multi_is_found_on_a_standalone_server,
        requests::failed_multi_is_found_on_a_follower_of_apache,
        requests::resumed_session_shows_its_previous_connection,
        requests::dropped_record_is_reported,
        failures::no_auth_is_explained_on_a_standalone_server,
        failures::no_auth_is_explained_on_a_follower,
        failures::response_that_a_client_hangs_up_on_has_its_size,
        failures::closing_request_is_a_failure_with_its_reason,
        failures::expiry_after_a_close_by_the_server_does_not_blame_an_exit,
        failures::session_is_found_by_the_forms_that_clients_print,
        timeline::repetitions_are_folded_with_their_count,
        timeline::client_timeline_has_the_pause_and_election_of_its_member,
        timeline::refusals_reach_the_timeline_and_the_doctor,
        timeline::probes_and_own_commands_cause_no_event_or_finding,
        timeline::steps_of_a_normal_restart_are_left_to_json,
        timeline::learner_addresses_are_logged_and_shown,
        timeline::recursive_history_omits_existing_parents,
        timeline::start_says_how_the_previous_run_ended,
        lag::lag_on_a_delayed_link_is_reported,
        lag::lag_on_a_lossy_link_is_reported,
        lag::lag_of_a_distant_follower_is_not_reported,
        trouble::lost_quorum_is_shown_after_all_members_restart,
        trouble::slow_disk_and_slow_writes_are_recorded,
        load_and_locks::top_counts_short_sessions_and_bytes,
        load_and_locks::semaphore_waiter_is_never_shown_as_holder,
    ];
    tests.extend(causes::checker_tests());
    tests.extend(suite::with_setup(
        namespaces::reexec_in_namespaces,
        causes::tests(),
    ));
    tests
}
