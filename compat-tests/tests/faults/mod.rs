//! Injects process and kernel faults repeatedly under a recorded workload. No acknowledged write
//! may be lost, and every restart must succeed.
//!
//! The default round counts are low; `make faults` raises them. Tests that need root or a missing
//! tool are reported as skipped.

mod broken_disk;
mod calibration;
mod calls;
mod flood;
mod full_disk;
mod leases;
mod load;
mod partitions;
mod power;
mod reconnections;
mod signals;
mod slow;

use compat_tests::faults::namespaces;
use compat_tests::suite;
use compat_tests::suite::TestCase;

use load::Load;

pub(crate) fn tests() -> Vec<TestCase> {
    let tests = suite::test_cases(&[
        ("random_member_kills", || {
            signals::kill_random_members(Load::Light)
        }),
        ("members_paused_beyond_session_timeout", || {
            signals::pause_random_members(Load::Light)
        }),
        ("full_disk_standalone", full_disk::fill_standalone_disk),
        ("full_disk_ensemble", full_disk::fill_member_disk),
        (
            "write_back_errors",
            broken_disk::writeback_errors_lose_no_acknowledged_writes,
        ),
        (
            "sessions_outlast_slow_syncs",
            slow::sessions_survive_slow_syncs,
        ),
        (
            "writes_do_not_wait_for_the_term",
            slow::writes_do_not_wait_for_the_term,
        ),
        ("slow_disk_ensemble", || {
            slow::slow_down_member_disk(Load::Light)
        }),
        ("clock_jumps", slow::ensemble_tolerates_clock_jumps),
        ("network_partitions", || {
            partitions::run_partition_scenarios(Load::Light)
        }),
        ("saturated_member_kills", || {
            signals::kill_random_members(Load::Saturating)
        }),
        ("saturated_member_pauses", || {
            signals::pause_random_members(Load::Saturating)
        }),
        ("saturated_slow_disks", || {
            slow::slow_down_member_disk(Load::Saturating)
        }),
        ("saturated_partitions", || {
            partitions::run_partition_scenarios(Load::Saturating)
        }),
        (
            "leases_with_full_queues",
            leases::saturated_member_disconnects_clients,
        ),
        (
            "leases_with_a_paused_leader",
            leases::followers_serve_while_the_leader_is_paused,
        ),
        (
            "leases_during_a_restore",
            leases::restoring_leader_disconnects_clients,
        ),
        ("session_order_standalone", reconnections::standalone),
        ("session_order_local_session", reconnections::local_session),
        (
            "session_is_resumed_at_the_outstanding_limit",
            reconnections::at_the_outstanding_limit,
        ),
        ("session_order_apache_leader", reconnections::apache_leader),
        (
            "every_syscall_fails_once",
            calls::fail_syscalls_from_startup,
        ),
        (
            "every_snapshot_syscall_fails_once",
            calls::fail_syscalls_in_snapshot_thread,
        ),
        (
            "every_member_syscall_fails_once",
            calls::fail_syscalls_in_member,
        ),
        (
            "disk_model_rejects_invalid_states",
            calibration::model_rejects_lost_synced_data,
        ),
        (
            "simulated_power_loss_matches_the_model",
            calibration::simulated_disk_matches_model,
        ),
        (
            "ext4_power_loss_matches_the_model",
            calibration::ext4_matches_model,
        ),
        (
            "power_loss_standalone",
            power::standalone_survives_power_failure,
        ),
        (
            "power_loss_without_fsync_loses_data",
            power::data_loss_without_syncs_is_detected,
        ),
        (
            "power_loss_ensemble",
            power::ensemble_survives_power_failure,
        ),
    ]);
    suite::with_setup(namespaces::reexec_in_namespaces, tests)
}
