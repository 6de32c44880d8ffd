//! Tests the Helm chart: its rendered manifests, and its pods run as containers.

mod alert_rules;
mod api_server;
mod backup_job;
mod helm;
mod pods;
mod rendered_manifests;
mod stateful_set;
mod writers;

use compat_tests::suite::TestCase;

pub(crate) fn tests() -> Vec<TestCase> {
    compat_tests::containers::test_cases(&[
        (
            "lint_passes_and_objects_are_consistent",
            rendered_manifests::check_rendered_objects,
        ),
        (
            "defaults_are_a_copy_of_the_values",
            rendered_manifests::defaults_match_values,
        ),
        (
            "values_are_rendered_verbatim",
            rendered_manifests::check_value_overrides,
        ),
        (
            "invalid_values_are_reported_by_name",
            rendered_manifests::invalid_values_are_rejected,
        ),
        (
            "an_upgrade_keeps_secrets_and_the_majority",
            rendered_manifests::check_upgrade_validation,
        ),
        (
            "migration_keeps_the_replica_count",
            rendered_manifests::check_migration_validation,
        ),
        (
            "a_scale_up_assigns_tokens_to_the_added_pods",
            rendered_manifests::check_scale_up_tokens,
        ),
        (
            "cert_manager_resources_are_stable_and_linked",
            rendered_manifests::check_cert_manager_resources,
        ),
        (
            "default_secrets_checksum_is_unchanged",
            rendered_manifests::check_secrets_checksum,
        ),
        (
            "security_context_adapts_to_openshift",
            rendered_manifests::check_openshift_modes,
        ),
        (
            "disruption_budget_keeps_the_quorum",
            rendered_manifests::check_disruption_budget,
        ),
        (
            "alert_rules_fire_on_missing_pods",
            alert_rules::rules_fire_on_missing_pods,
        ),
        (
            "backup_job_is_optional_and_restricted",
            backup_job::check_rendered_job,
        ),
        (
            "backup_job_reaches_the_leader_with_tls_and_sasl",
            backup_job::job_backs_up_ensemble,
        ),
        (
            "backup_job_reads_the_volumes_of_a_single_replica",
            backup_job::job_backs_up_standalone_server,
        ),
        (
            "pods_find_each_other_at_new_addresses",
            pods::pods_rejoin_with_new_addresses,
        ),
        (
            "scaling_from_1_to_3_to_5_and_back_loses_nothing",
            pods::scaling_up_and_down_loses_no_writes,
        ),
        (
            "too_few_pods_and_an_old_volume_lose_nothing",
            pods::operator_errors_lose_no_writes,
        ),
        (
            "tls_and_sasl_come_from_secrets",
            pods::tls_and_sasl_are_configured_from_secrets,
        ),
        (
            "apache_pods_are_replaced_one_by_one",
            pods::check_migration_from_apache,
        ),
        (
            "different_volume_layout_is_reported_and_configurable",
            pods::mismatched_volume_layout_is_rejected,
        ),
    ])
}
