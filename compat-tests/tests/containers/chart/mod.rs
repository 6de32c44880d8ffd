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
use compat_tests::test_cases;

pub(crate) fn tests() -> Vec<TestCase> {
    compat_tests::containers::in_namespaces(test_cases![
        rendered_manifests::lint_passes_and_objects_are_consistent,
        rendered_manifests::defaults_are_a_copy_of_the_values,
        rendered_manifests::values_are_rendered_verbatim,
        rendered_manifests::invalid_values_are_reported_by_name,
        rendered_manifests::an_upgrade_keeps_secrets_and_the_majority,
        rendered_manifests::migration_keeps_the_replica_count,
        rendered_manifests::a_scale_up_assigns_tokens_to_the_added_pods,
        rendered_manifests::volumes_in_use_are_trusted_only_after_a_lookup,
        rendered_manifests::cert_manager_resources_are_stable_and_linked,
        rendered_manifests::quorum_tls_requires_certificates_by_default,
        rendered_manifests::security_context_adapts_to_openshift,
        rendered_manifests::disruption_budget_keeps_the_quorum,
        alert_rules::alert_rules_fire_on_missing_pods,
        alert_rules::alert_rules_fire_on_stopped_backups,
        backup_job::backup_job_is_optional_and_restricted,
        backup_job::backup_job_reaches_the_leader_with_tls_and_sasl,
        backup_job::backup_job_reads_the_volumes_of_a_single_replica,
        pods::pods_find_each_other_at_new_addresses,
        pods::scaling_from_1_to_3_to_5_and_back_loses_nothing,
        pods::too_few_pods_and_an_old_volume_lose_nothing,
        pods::leftover_claims_are_not_served_while_pod_0_is_replaced,
        pods::cold_start_waits_until_pod_0_answers_or_a_claim_is_trusted,
        pods::pods_without_persistence_keep_the_data_while_one_remains,
        pods::tls_and_sasl_come_from_secrets,
        pods::apache_pods_are_replaced_one_by_one,
        pods::different_volume_layout_is_reported_and_configurable,
    ])
}
