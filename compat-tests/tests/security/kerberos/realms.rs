//! A client whose realm is trusted only through a third one.

use compat_tests::kerberos::kdc::{HOME_REALM, Kdc, TRUSTED_REALM, UNKNOWN_REALM};
use compat_tests::kerberos::login::{self, KRB5_CONF_PROPERTY, SystemProperties, keytab_login};
use compat_tests::server::ServerKind;
use compat_tests::suite::SkipReason;

use super::assert_contains;
use super::keys::assert_login_rejected;

/// Checks that the server itself validates the transited realms of a Kerberos ticket when the KDC
/// does not know the trust path.
pub(crate) fn capaths_apply_to_clients_and_servers() -> Result<(), SkipReason> {
    let kdc = Kdc::start()?;
    let dave = "dave@STRANGE.TEST";
    kdc.add_principal(dave);
    kdc.add_cross_realm_trust(TRUSTED_REALM, UNKNOWN_REALM);
    kdc.add_cross_realm_trust(HOME_REALM, TRUSTED_REALM);
    let with_path = kdc.write_krb5_conf(
        HOME_REALM,
        &format!("[capaths]\n{UNKNOWN_REALM} = {{\n{HOME_REALM} = {TRUSTED_REALM}\n}}"),
    );
    let without_path = SystemProperties::for_client(&kdc, &keytab_login(&kdc, dave));
    let client = without_path
        .clone()
        .with_property(KRB5_CONF_PROPERTY, &with_path);

    let setup = || login::server_setup(&kdc, ServerKind::Oxkeeper);
    let server = setup()
        .with_property(KRB5_CONF_PROPERTY, &with_path)
        .start()?;
    assert_contains(&client.run_whoami(&server), &format!("sasl: {dave}"));
    assert_contains(
        &without_path.run_whoami(&server),
        "no ticket for krbtgt/HOME.TEST@STRANGE.TEST",
    );

    let reason = format!("(28): the ticket of {dave} passed through the realm \"{TRUSTED_REALM}\"");
    assert_login_rejected(&client, &setup().start()?, &reason);
    Ok(())
}
