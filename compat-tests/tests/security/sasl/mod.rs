//! Tests SASL DIGEST-MD5 for clients and between quorum peers.
//!
//! Every case runs against the server under test and Apache ZooKeeper. The results must match, and
//! are printed as a table.

mod clients;
mod quorum;
mod secrets;
mod shell;
mod tampered_responses;
mod tokens;

use std::fs;
use std::path::{Path, PathBuf};

use compat_tests::server::{ServerKind, ServerSetup};
use compat_tests::suite::TestCase;
use compat_tests::test_cases;

pub(crate) fn tests() -> Vec<TestCase> {
    test_cases![
        clients::java_client,
        clients::kazoo,
        clients::c_client,
        shell::shell_matches_zkcli,
        tokens::token_handling_matches_apache,
        tokens::mutated_responses_match_apache,
        tokens::a_server_may_require_sasl,
        tokens::a_client_that_fails_may_stay_connected,
        tokens::any_sasl_user_can_be_granted_read_access,
        secrets::cve_2026_24308_passwords_are_not_disclosed,
        quorum::enabled_one_server_at_a_time_in_a_mixed_ensemble,
        quorum::member_with_wrong_password_is_rejected,
        quorum::cve_2018_8012_unauthenticated_peers_get_no_data,
    ]
}

const DIGEST_LOGIN_MODULE: &str = "org.apache.zookeeper.server.auth.DigestLoginModule";

/// The setting that enables the ACL scheme `sasl`.
const SASL_PROVIDER_SETTING: (&str, &str) = (
    "authProvider.sasl",
    "org.apache.zookeeper.server.auth.SASLAuthenticationProvider",
);

/// The JAAS options that define the test users. One password contains every character that needs
/// quoting.
const JAAS_USERS: &str = "user_super=\"adminsecret\" user_bob=\"bobsecret\" user_ann=\"p\\\"\\\\ =,\" \
                     \"user_jörg\"=\"pässwörd\"";

/// Writes a JAAS file with these sections, each with one login module and its options.
fn write_jaas_file(dir: &Path, sections: &[(&str, &str)]) -> PathBuf {
    fs::create_dir_all(dir).expect("create the directory");
    let path = dir.join("jaas.conf");
    let sections = sections.iter().map(|(name, options)| {
        format!("{name} {{\n  {DIGEST_LOGIN_MODULE} required\n  {options};\n}};\n")
    });
    fs::write(&path, sections.collect::<String>()).expect("write the file");
    path
}

/// Returns a server setup with the users in [`JAAS_USERS`]. FIPS mode is turned off because it
/// excludes DIGEST-MD5, although Apache ZooKeeper does not apply that restriction to client
/// connections.
fn sasl_server_setup(kind: ServerKind, work_dir: &Path) -> ServerSetup {
    let file = write_jaas_file(work_dir, &[("Server", JAAS_USERS)]);
    ServerSetup::new(kind, work_dir)
        .with_property(
            "java.security.auth.login.config",
            &file.display().to_string(),
        )
        .with_property("zookeeper.fips-mode", "false")
        .with_config(SASL_PROVIDER_SETTING.0, SASL_PROVIDER_SETTING.1)
        .with_config("superUser", "super")
}

/// Returns the server implementation under test and the reference implementation.
fn both_implementations() -> [ServerKind; 2] {
    [ServerKind::under_test(), ServerKind::reference()]
}
