//! Tests the mapping from Kerberos principals to ZooKeeper identities.

use compat_tests::kerberos::kdc::{BOB_PRINCIPAL, CAROL_PRINCIPAL, Kdc, SERVICE_PRINCIPAL};
use compat_tests::kerberos::login::{self, DIGEST_LOGIN_MODULE, SystemProperties, keytab_login};
use compat_tests::server::ServerKind;
use compat_tests::suite::{SkipReason, print_line};

use super::{assert_contains, implementations_to_test};

pub(crate) fn principal_mapping_matches_apache() -> Result<(), SkipReason> {
    const NAME_NODE_PRINCIPAL: &str = "nn/node1@HOME.TEST";
    let kdc = Kdc::start()?;
    kdc.add_principal(NAME_NODE_PRINCIPAL);
    kdc.add_cross_realm_principal();
    let usual =
        "RULE:[2:$1@$0]([nd]n@HOME.TEST)s/.*/hdfs/ RULE:[1:$1@$0](.*@TRUSTED.TEST)s/@.*//DEFAULT";
    let odd = "RULE:[1:$1](bob)s/.*/x/g RULE:[2:$2;$1]s/(.*);(.*)/$2_$11/ RULE:[1:$1@y]";
    for (host, realm, rules, names) in [
        (
            "false",
            "TRUE",
            "DEFAULT",
            [BOB_PRINCIPAL, NAME_NODE_PRINCIPAL, CAROL_PRINCIPAL],
        ),
        (
            "true",
            "false",
            usual,
            [BOB_PRINCIPAL, "hdfs@HOME.TEST", CAROL_PRINCIPAL],
        ),
        (
            "false",
            "true",
            "DEFAULT",
            ["bob", "nn/node1", CAROL_PRINCIPAL],
        ),
        ("true", "true", usual, ["bob", "hdfs", "carol"]),
        ("true", "true", odd, ["xx", "nn_node11", CAROL_PRINCIPAL]),
    ] {
        for kind in implementations_to_test() {
            let server = login::server_setup(&kdc, kind)
                .with_config("kerberos.removeHostFromPrincipal", host)
                .with_config("kerberos.removeRealmFromPrincipal", realm)
                .with_config("security.auth_to_local", rules)
                .with_property("zookeeper.superUser", "hdfs")
                .start()?;
            for (principal, name) in [BOB_PRINCIPAL, NAME_NODE_PRINCIPAL, CAROL_PRINCIPAL]
                .into_iter()
                .zip(names)
            {
                let printed = SystemProperties::for_client(&kdc, &keytab_login(&kdc, principal))
                    .run_whoami(&server);
                assert_contains(&printed, &format!("sasl: {name}\n"));
                assert_eq!(printed.contains("super: "), name == "hdfs", "{printed}");
            }
            print_line(format!("   {kind} | {names:?}"));
        }
    }
    Ok(())
}

pub(crate) fn passwords_and_tickets_on_one_port() -> Result<(), SkipReason> {
    let kdc = Kdc::start()?;
    let ann = SystemProperties::for_client(
        &kdc,
        &format!("{DIGEST_LOGIN_MODULE} username=ann password=secret;"),
    );
    let bob = SystemProperties::for_client(&kdc, &keytab_login(&kdc, BOB_PRINCIPAL));
    let (tickets, passwords) = (
        keytab_login(&kdc, SERVICE_PRINCIPAL),
        format!("{DIGEST_LOGIN_MODULE} user_ann=secret;"),
    );
    for (modules, to_ann, to_bob) in [
        (format!("{tickets}\n{passwords}"), "sasl: ann", "sasl: bob@"),
        (
            tickets.replace(';', " user_ann=secret;"),
            "AuthFailed",
            "sasl: bob@",
        ),
        (passwords, "sasl: ann", "it has no Kerberos"),
    ] {
        let server =
            login::server_setup_with_modules(&kdc, ServerKind::Oxkeeper, &modules).start()?;
        assert_contains(&ann.run_whoami(&server), to_ann);
        assert_contains(&bob.run_whoami(&server), to_bob);
    }
    Ok(())
}
