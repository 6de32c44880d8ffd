//! Tests what clients observe when the leader changes, is cut off, or has a hung disk.
//!
//! Source: `docs/internals/leader-changes.md`.

mod clickhouse;
mod cluster;
mod hung_disk;
mod kept_connections;
mod logging;
mod mixed;
mod partitions;
mod relay;
mod session;
mod session_lifetimes;
mod writer;

use compat_tests::server::ServerKind;
use compat_tests::suite::{self, SkipReason, TestCase, TestFn};

const TESTS: &[(&str, TestFn)] = &[
    ("mixed_ensemble_with_apache", mixed::run),
    (
        "transfer_is_not_logged_as_a_lost_connection",
        logging::only_a_failure_warns,
    ),
    (
        "sync_on_deposed_leader_returns_no_stale_data",
        partitions::sync_on_deposed_leader,
    ),
    (
        "pings_renew_session_under_next_leader",
        kept_connections::pings_renew_session,
    ),
    (
        "partitioned_member_disconnects_before_expiry",
        partitions::disconnect_precedes_expiry,
    ),
    (
        "partitioned_member_stops_responding_before_it_disconnects",
        partitions::responses_stop_before_the_close,
    ),
    (
        "pings_count_behind_events_and_a_silent_watcher_is_warned",
        session_lifetimes::watchers,
    ),
    (
        "silent_session_expires_on_a_flapping_follower",
        session_lifetimes::flapping_follower,
    ),
    (
        "moving_session_gets_only_pings_answered_while_a_disk_hangs",
        session_lifetimes::move_with_hung_disk,
    ),
    (
        "unreachable_leader_is_passed_over",
        partitions::unreachable_leader,
    ),
    (
        "watches_credentials_and_ephemerals_survive_kill",
        kept_connections::connection_state_survives_kill,
    ),
    (
        "pipelined_writes_complete_once_across_kill",
        kept_connections::writes_across_kill,
    ),
    (
        "pipelined_writes_complete_once_across_sigterm",
        kept_connections::writes_across_sigterm,
    ),
    (
        "stopping_member_answers_requests_in_flight",
        kept_connections::shutdown_answers_requests,
    ),
    (
        "connections_close_if_keeping_is_disabled",
        kept_connections::disabled_by_configuration,
    ),
    ("hung_leader_disk_delays_only_snapshots", hung_disk::leader),
    (
        "hung_follower_disk_delays_only_snapshots",
        hung_disk::follower,
    ),
    (
        "clickhouse_operations_leave_a_directory_that_apache_opens",
        clickhouse::operations_and_apache_replay,
    ),
    (
        "clickhouse_writes_complete_once_across_kill",
        clickhouse::writes_across_kill,
    ),
    ("clickhouse_writes_fail_under_apache_leader", || {
        clickhouse::leader_without_extensions(ServerKind::reference())
    }),
    ("clickhouse_writes_fail_under_leader_with_key_off", || {
        clickhouse::leader_without_extensions(ServerKind::Oxkeeper)
    }),
];

pub(crate) fn tests() -> Vec<TestCase> {
    let require_oxkeeper = || match ServerKind::under_test() {
        ServerKind::Oxkeeper => Ok(()),
        ServerKind::Apache(_) => Err(SkipReason("Apache ZooKeeper lacks this feature".into())),
    };
    suite::with_setup(require_oxkeeper, suite::test_cases(TESTS))
}
