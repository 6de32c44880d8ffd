//! Tests Kerberos against real KDCs, with real clients, Oxkeeper's tools, mixed ensembles and
//! applications.
//!
//! The full run (`OX_KERBEROS=full`, set by `make compat-kerberos`) also runs the client and
//! principal tests against Apache ZooKeeper, enables Kerberos with a rolling restart, and covers
//! the applications and the Heimdal and Samba KDCs.

mod apps;
mod clients;
mod implementations;
mod keys;
mod name_server;
mod names;
mod namespace_setup;
mod quorum;
mod realms;
mod tools;

use compat_tests::server::ServerKind;
use compat_tests::suite::TestCase;
use compat_tests::test_cases;

fn short_tests() -> Vec<TestCase> {
    test_cases![
        clients::java_client,
        clients::kazoo,
        clients::c_client,
        names::principal_mapping_matches_apache,
        names::passwords_and_tickets_on_one_port,
        keys::only_aes_encryption_types_are_supported,
        keys::replaced_keytab_is_reloaded,
        keys::misconfiguration_is_reported_at_startup_without_a_kdc,
        tools::default_files_come_from_environment_and_krb5_conf,
        tools::tools_explain_login_failures,
        tools::kdc_down_unresponsive_or_udp_only,
        quorum::either_implementation_leads_a_mixed_ensemble,
        quorum::cve_2023_44981_non_member_principal_is_rejected,
        quorum::members_change_from_passwords_to_tickets,
        quorum::members_rotate_keys_while_running,
        quorum::reconfig_authorizes_a_new_host,
        realms::capaths_apply_to_clients_and_servers,
        implementations::mit_kdc_found_through_dns,
    ]
}

fn long_tests() -> Vec<TestCase> {
    test_cases![
        tools::shell_matches_zkcli,
        quorum::rolling_enablement_in_mixed_ensemble_under_load,
        implementations::heimdal_kdc_found_through_dns,
        implementations::samba_ad_found_through_dns,
        apps::hadoop_elector,
        apps::hbase,
    ]
}

pub(crate) fn tests() -> Vec<TestCase> {
    let mut tests = short_tests();
    if is_full_run() {
        tests.extend(long_tests());
    }
    tests
}

fn is_full_run() -> bool {
    std::env::var_os("OX_KERBEROS").is_some_and(|form| form == "full")
}

/// Returns the server implementations to test: the one under test and, in a full test run, the
/// reference implementation.
fn implementations_to_test() -> impl Iterator<Item = ServerKind> {
    [ServerKind::under_test()]
        .into_iter()
        .chain(is_full_run().then(ServerKind::reference))
}

#[track_caller]
fn assert_contains(text: &str, expected: &str) {
    assert!(text.contains(expected), "no {expected:?} in\n{text}");
}
