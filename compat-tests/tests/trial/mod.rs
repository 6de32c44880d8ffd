//! Tests the shared command-line syntax, and the commands for evaluating Oxkeeper.

mod check;
mod command_line;
mod compare;
mod differing_trees;
mod old_leaders;
mod old_versions;
mod replay;
mod run;
mod shadow;

use std::path::Path;
use std::process::Command;

use compat_tests::apache::ApacheVersion::{V3_4_14, V3_5_10, V3_6_4, V3_7_2};
use compat_tests::faults::require_root_and_commands;
use compat_tests::output::{Capture as _, CommandOutput};
use compat_tests::server::{ServerKind, ServerSetup, oxkeeper_binary};
use compat_tests::suite::{self, SkipReason, TestCase};
use compat_tests::test_cases;

pub(crate) fn tests() -> Vec<TestCase> {
    let mut tests = test_cases![
        command_line::zoo_cfg_and_the_default_target_serve_every_command,
        command_line::tls_options_serve_every_command,
        command_line::shell_refuses_ambiguous_deletions,
        command_line::history_prints_the_command_that_undoes_deleteall,
        compare::compare_aligns_files_and_reports_missing_data,
        compare::compare_reads_separate_servers_as_a_client,
        compare::altered_member_is_found,
        check::check_uses_the_running_jvm_and_changes_nothing,
        check::check_reports_planted_blockers,
        check::check_accepts_ordinary_configurations,
        replay::replay_reproduces_the_tree_on_both_servers,
        replay::replay_keeps_the_original_pace_and_restrictions,
        replay::replay_refuses_an_empty_server_with_history,
        replay::replay_stops_at_the_initial_end_of_the_log,
        compare::compare_is_inconclusive_without_logs,
        check::check_blocks_an_edited_configuration,
        old_versions::old_directories_migrate_and_roll_back,
        shadow::shadow_follows_apache_with_tls_sasl_and_reconfiguration,
        shadow::shadow_failures_do_not_disturb_the_ensemble,
        shadow::shadow_never_counts_towards_a_quorum,
        shadow::shadow_reports_a_digest_mismatch,
        shadow::shadow_rejects_bad_targets,
        shadow::shadow_suspends_verification_after_a_known_digest_bug,
        shadow::shadow_frozen_during_a_snapshot_transfer_is_killed,
        shadow::root_shadow_exits_on_a_full_disk,
        compare::root_commands_stop_at_half_of_the_available_memory,
        compare::stale_logs_are_neither_equal_nor_backed_up,
        check::check_uses_the_running_jvm_for_a_script_that_needs_a_shell,
        replay::old_servers_with_data_are_refused_by_replay,
        "old_3.4_leader_is_not_disturbed_by_newer_requests" => {
            old_leaders::newer_requests_affect_only_their_sender(V3_4_14)
        },
        "old_3.5_leader_is_not_disturbed_by_newer_requests" => {
            old_leaders::newer_requests_affect_only_their_sender(V3_5_10)
        },
        "old_3.6_leader_is_not_disturbed_by_newer_requests" => {
            old_leaders::newer_requests_affect_only_their_sender(V3_6_4)
        },
        "old_3.7_leader_is_not_disturbed_by_newer_requests" => {
            old_leaders::newer_requests_affect_only_their_sender(V3_7_2)
        },
        differing_trees::differing_trees_yield_to_the_majority,
        differing_trees::differing_trees_without_a_majority_elect_after_init_limit,
        differing_trees::differing_trees_are_reported_and_migrated_member_by_member,
        differing_trees::differing_trees_are_migrated_all_at_once,
        differing_trees::differing_trees_are_not_reported_for_a_busy_ensemble,
    ];
    let from_3_4 = test_cases![
        old_versions::member_without_snapshot_names_the_remedy,
        old_versions::reads_newer_transactions_after_a_restore,
        old_versions::snapshot_gains_the_config_znode,
        shadow::is_shadowed_without_digests,
        old_versions::logs_from_a_later_epoch_name_the_remedy,
        old_versions::ensemble_rolls_back_after_a_create2
    ];
    tests.extend(suite::with_prefix("old_3.4_", from_3_4));
    tests.extend(run::tests());
    tests.extend(replay::completeness::tests());
    tests.extend(shadow::leader_cost::tests());
    tests
}

/// Returns an `oxkeeper` command that runs in `dir`. The arguments are separated by spaces.
fn command(dir: &Path, arguments: &str) -> Command {
    let mut command = Command::new(oxkeeper_binary());
    command.current_dir(dir).args(arguments.split(' '));
    command
}

/// Like [`command`], but in a mount namespace of its own, in which `mount` has run with
/// `mount_arguments`.
fn command_with_mount(
    dir: &Path,
    mount_arguments: &str,
    arguments: &str,
) -> Result<Command, SkipReason> {
    require_root_and_commands(&["unshare", "mount"])?;
    let script = format!("mount {mount_arguments} && exec \"$@\"");
    let wrapper = || {
        let mut command = Command::new("unshare");
        command.current_dir(dir).args([
            "--mount",
            "--propagation",
            "private",
            "sh",
            "-c",
            &script,
            "sh",
        ]);
        command
    };
    if !wrapper().arg("true").status().is_ok_and(|it| it.success()) {
        return Err(SkipReason(format!("cannot run mount {mount_arguments}")));
    }
    let mut command = wrapper();
    command.arg(oxkeeper_binary()).args(arguments.split(' '));
    Ok(command)
}

fn run(dir: &Path, arguments: &str) -> CommandOutput {
    command(dir, arguments).capture()
}

fn temporary_dir() -> tempfile::TempDir {
    tempfile::tempdir().expect("create a temporary directory")
}

fn write_file(path: impl AsRef<Path>, text: &str) {
    std::fs::write(path, text).expect("write the file");
}

/// Configures a standalone server with a separate `dataLogDir`.
fn setup(kind: ServerKind, home: &Path) -> ServerSetup {
    ServerSetup::new(kind, home).with_config("dataLogDir", &home.join("logs").display().to_string())
}
