//! TLS with real clients and stores of every format, clients that must be refused, and an ensemble
//! with Apache ZooKeeper that changes to TLS while it runs. Prints a table of all combinations.

mod certificate_acceptance;
mod certificate_kinds;
mod client;
mod links;
mod matrix;
mod openssl;
mod rejected_clients;
mod renewal;
mod shell;
mod tls_server;
mod verification;

use compat_tests::suite::{TestCase, with_prefix};
use compat_tests::test_cases;

use verification::Preparation;

pub(crate) fn tests() -> Vec<TestCase> {
    let mut tests = test_cases![
        client::java_with_every_store_format,
        client::java_with_default_openssl_certificates,
        client::kazoo_with_and_without_a_certificate,
        matrix::java_with_credentials_of_all_kinds,
        matrix::kazoo_with_credentials_of_all_kinds,
        matrix::c_with_credentials_of_all_kinds,
        client::java_with_weak_certificates,
        shell::shell_matches_zkcli,
        client::one_port_accepts_clients_with_and_without_tls,
        client::both_ports_enable_tcp_keepalive,
        client::certificate_can_identify_the_superuser,
        rejected_clients::rejected_clients_are_logged_with_the_reason,
        rejected_clients::stalled_handshakes_time_out,
        rejected_clients::unreadable_stores_are_reported_at_startup,
        rejected_clients::cve_2026_24308_passwords_are_not_disclosed,
        client::certificates_are_renewed_without_a_restart,
        links::an_ensemble_with_apache_changes_to_tls_while_it_runs,
        links::an_ensemble_with_apache_verifies_hosts,
        links::an_ensemble_with_apache_and_weak_certificates,
        links::cve_2026_24281_reverse_dns_is_not_trusted,
        links::untrusted_member_is_rejected,
        certificate_acceptance::certificate_verdicts,
        certificate_acceptance::certificate_verdicts_of_apache,
        certificate_acceptance::system_cas_do_not_authenticate_clients,
        certificate_acceptance::client_address_in_the_common_name,
        verification::member_with_a_wrong_certificate_verifies_and_warns,
        verification::rejected_member_is_degraded_whichever_member_is_asked,
        verification::member_with_a_wrong_certificate_is_rejected_until_it_is_reissued,
        "apache_with_a_shared_certificate_is_replaced_without_verification" => {
            verification::upgrade_with_a_shared_certificate(Preparation::TurnOff)
        },
        "apache_with_a_shared_certificate_is_replaced_after_reissuing" => {
            verification::upgrade_with_a_shared_certificate(Preparation::Reissue)
        },
        verification::separate_client_and_server_stores_with_apache,
        verification::revoked_certificates_are_refused_after_a_reload,
        verification::sighup_does_not_stop_a_server_without_tls,
    ];
    tests.extend(with_prefix("renewal_", renewal::tests()));
    tests
}
