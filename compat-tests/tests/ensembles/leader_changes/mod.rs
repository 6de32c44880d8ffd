//! Tests what clients observe when the leader changes, is cut off, or has a hung disk.
//!
//! Source: `docs/internals/leader-changes.md`.

mod clickhouse;
mod cluster;
mod hung_disk;
mod kept_connections;
mod latency;
mod logging;
mod mixed;
mod partitions;
pub(crate) mod relay;
mod session;
mod session_lifetimes;
mod slow_uplink;
mod writer;

use compat_tests::server::ServerKind;
use compat_tests::suite::{self, SkipReason, TestCase};
use compat_tests::test_cases;

fn scenarios() -> Vec<TestCase> {
    test_cases![
        mixed::mixed_ensemble_with_apache,
        logging::transfer_is_not_logged_as_a_lost_connection,
        partitions::sync_on_deposed_leader_returns_no_stale_data,
        kept_connections::pings_renew_session_under_next_leader,
        partitions::partitioned_member_disconnects_before_expiry,
        partitions::partitioned_member_stops_responding_before_it_disconnects,
        session_lifetimes::pings_count_behind_events_and_a_silent_watcher_stays_connected,
        session_lifetimes::silent_session_expires_on_a_flapping_follower,
        session_lifetimes::moving_session_gets_only_pings_answered_while_a_disk_hangs,
        partitions::unreachable_leader_is_passed_over,
        kept_connections::watches_credentials_and_ephemerals_survive_kill,
        kept_connections::pipelined_writes_complete_once_across_kill,
        kept_connections::pipelined_writes_complete_once_across_sigterm,
        kept_connections::stopping_member_answers_requests_in_flight,
        kept_connections::connections_close_if_keeping_is_disabled,
        latency::election_resets_the_latency_but_no_counter,
        slow_uplink::forwarded_writes_do_not_disconnect_a_follower,
        hung_disk::hung_leader_disk_delays_only_snapshots,
        hung_disk::hung_follower_disk_delays_only_snapshots,
        clickhouse::clickhouse_operations_leave_a_directory_that_apache_opens,
        clickhouse::clickhouse_writes_complete_once_across_kill,
        "clickhouse_writes_fail_under_apache_leader" => {
            clickhouse::leader_without_extensions(ServerKind::reference())
        },
        "clickhouse_writes_fail_under_leader_with_key_off" => {
            clickhouse::leader_without_extensions(ServerKind::Oxkeeper)
        },
    ]
}

pub(crate) fn tests() -> Vec<TestCase> {
    let require_oxkeeper = || match ServerKind::under_test() {
        ServerKind::Oxkeeper => Ok(()),
        ServerKind::Apache(_) => Err(SkipReason("Apache ZooKeeper lacks this feature".into())),
    };
    suite::with_setup(require_oxkeeper, scenarios())
}
