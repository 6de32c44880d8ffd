//! Tests server keys: encryption types, rotation, and misconfiguration.

use std::fs;

use compat_tests::kerberos::kdc::{BOB_PRINCIPAL, HOME_REALM, Kdc, SERVICE_PRINCIPAL};
use compat_tests::kerberos::login::{self, KRB5_CONF_PROPERTY, SystemProperties, keytab_login};
use compat_tests::server::{Server, ServerKind};
use compat_tests::suite::{SkipReason, print_line};

use super::{assert_contains, implementations_to_test};

pub(crate) const EXPECTED_IDENTITY: &str = "sasl: bob@HOME.TEST";

/// Asserts that the server rejects the client without telling it why, and that the server logs
/// `reason`.
#[track_caller]
pub(crate) fn assert_login_rejected(client: &SystemProperties, server: &Server, reason: &str) {
    assert_contains(&client.run_whoami(server), "the server rejected the ticket");
    server.wait_for_log(reason);
}

pub(crate) fn only_aes_encryption_types_are_supported() -> Result<(), SkipReason> {
    let kdc = Kdc::start()?;
    let bob = SystemProperties::for_client(&kdc, &keytab_login(&kdc, BOB_PRINCIPAL));
    for key in ["aes128-sha1", "aes256-sha1", "aes128-sha2", "aes256-sha2"] {
        for principal in [
            SERVICE_PRINCIPAL,
            BOB_PRINCIPAL,
            "krbtgt/HOME.TEST@HOME.TEST",
        ] {
            kdc.replace_key(principal, key);
            kdc.run_kadmin(HOME_REALM, &["setstr", principal, "session_enctypes", key]);
        }
        for kind in implementations_to_test() {
            assert_contains(
                &bob.run_whoami(&login::server_setup(&kdc, kind).start()?),
                EXPECTED_IDENTITY,
            );
            print_line(format!("   {key} | {kind} | accepted"));
        }
    }
    let setup = login::server_setup(&kdc, ServerKind::Oxkeeper);
    let server = setup.start()?;
    kdc.replace_key(SERVICE_PRINCIPAL, "arcfour-hmac");
    assert_login_rejected(
        &bob,
        &server,
        "No support for encryption type (14): arcfour-hmac",
    );
    server.terminate();
    let refused = setup.try_start()?.expect_err("it has no key for AES");
    assert_contains(&refused.log, "arcfour-hmac");
    Ok(())
}

pub(crate) fn replaced_keytab_is_reloaded() -> Result<(), SkipReason> {
    let kdc = Kdc::start()?;
    let bob = SystemProperties::for_client(&kdc, &keytab_login(&kdc, BOB_PRINCIPAL));
    let server = login::server_setup(&kdc, ServerKind::Oxkeeper).start()?;
    let file = kdc.keytab_path(SERVICE_PRINCIPAL);
    let put = |bytes: &[u8]| fs::write(&file, bytes).expect("write the file");
    let old = fs::read(&file).expect("read the file");
    assert_contains(&bob.run_whoami(&server), EXPECTED_IDENTITY);

    let new = fs::read(kdc.generate_key(SERVICE_PRINCIPAL, "aes256-cts")).expect("read the file");
    assert_login_rejected(
        &bob,
        &server,
        "Specified version of key is not available (44)",
    );
    put(&new);
    assert_contains(&bob.run_whoami(&server), EXPECTED_IDENTITY);

    // Test a partially copied file, and a missing one.
    put(&new[..40]);
    assert_contains(&bob.run_whoami(&server), EXPECTED_IDENTITY);
    fs::remove_file(&file).expect("remove the file");
    assert_contains(&bob.run_whoami(&server), EXPECTED_IDENTITY);

    // A key that is removed from the file is no longer accepted.
    put(&old);
    assert_login_rejected(&bob, &server, "keeping the previous keys");

    // `kadmin` appends keys, and leaves holes where it removes some.
    kdc.run_kadmin(HOME_REALM, &["ktadd", "-k", &file, SERVICE_PRINCIPAL]);
    kdc.run_kadmin(
        HOME_REALM,
        &["ktremove", "-k", &file, SERVICE_PRINCIPAL, "old"],
    );
    assert_contains(&bob.run_whoami(&server), EXPECTED_IDENTITY);
    Ok(())
}

pub(crate) fn misconfiguration_is_reported_at_startup_without_a_kdc() -> Result<(), SkipReason> {
    let mut kdc = Kdc::start()?;
    let (right, keytab) = (
        keytab_login(&kdc, SERVICE_PRINCIPAL),
        kdc.keytab_path(SERVICE_PRINCIPAL),
    );
    let with = |from: &str, to: &str| {
        login::server_setup_with_modules(&kdc, ServerKind::Oxkeeper, &right.replace(from, to))
    };
    let usual = || login::server_setup(&kdc, ServerKind::Oxkeeper);
    let empty = kdc.write("krb5.conf", "");
    for (setup, reason) in [
        (
            with(&keytab, &kdc.unique_path("gone")),
            "gone: No such file",
        ),
        (
            with(&keytab, &kdc.keytab_path(BOB_PRINCIPAL)),
            "the keytab has bob@HOME.TEST",
        ),
        (
            with(&keytab, &kdc.create_ticket_cache(BOB_PRINCIPAL)),
            "tickets: malformed keytab",
        ),
        (with(&keytab, "."), "not a regular file"),
        (with("useKeyTab", "useKeytab"), "did you mean useKeyTab"),
        (
            with(SERVICE_PRINCIPAL, "zookeeper/localhost@OTHER"),
            "no AES key for zookeeper/localhost@OTHER",
        ),
        (
            with(SERVICE_PRINCIPAL, "zookeeper/localhost")
                .with_property(KRB5_CONF_PROPERTY, &empty),
            "has no realm",
        ),
        (
            usual().with_property(KRB5_CONF_PROPERTY, &kdc.unique_path("gone")),
            "gone: No such file",
        ),
        (
            usual()
                .with_property(KRB5_CONF_PROPERTY, &empty)
                .with_config("requireKerberosConfig", "true"),
            "no default_realm",
        ),
        (
            usual().with_property("java.security.krb5.realm", "A"),
            "must be set together",
        ),
        (
            usual().with_config("security.auth_to_local", "RULE:[1:$2]"),
            "between $0 and $1",
        ),
    ] {
        let refused = setup.try_start()?.expect_err(reason);
        assert_contains(&refused.log, reason);
        assert_eq!(refused.code, Some(2), "{reason}");
    }
    let of_any_host = with(SERVICE_PRINCIPAL, "zookeeper/_HOST");
    kdc.stop();
    let server = of_any_host.start()?;
    kdc.restart_without_tcp();
    assert_contains(
        &SystemProperties::for_client(&kdc, &keytab_login(&kdc, BOB_PRINCIPAL)).run_whoami(&server),
        EXPECTED_IDENTITY,
    );
    Ok(())
}
