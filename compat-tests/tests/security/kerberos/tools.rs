//! Tests Kerberos authentication in Oxkeeper's shell and tools.

use std::io::Write;
use std::net::TcpListener;

use compat_tests::kerberos::kdc::{BOB_PRINCIPAL, HOME_REALM, Kdc};
use compat_tests::kerberos::login::{
    self, KRB5_CONF_PROPERTY, KRB5_LOGIN_MODULE, SystemProperties, keytab_login, ticket_cache_login,
};
use compat_tests::ports::ReservedPort;
use compat_tests::server::ServerKind;
use compat_tests::shells::{assert_cli_output_matches_apache, result_lines};
use compat_tests::suite::SkipReason;

use super::{assert_contains, implementations_to_test};

pub(crate) fn shell_matches_zkcli() -> Result<(), SkipReason> {
    let kdc = Kdc::start()?;
    let home = tempfile::tempdir().expect("create a temporary directory");
    for kind in implementations_to_test() {
        let server = login::server_setup(&kdc, kind).start()?;
        let args = ["-server", &server.connect_string(), "whoami"];
        for (modules, is_known) in [
            (keytab_login(&kdc, BOB_PRINCIPAL), true),
            (
                ticket_cache_login(&kdc.create_ticket_cache(BOB_PRINCIPAL)),
                true,
            ),
            (ticket_cache_login(&kdc.unique_path("none")), false),
        ] {
            let printed = assert_cli_output_matches_apache(
                home.path(),
                &SystemProperties::for_client(&kdc, &modules).0,
                &args,
            )?;
            assert_eq!(
                result_lines(&printed).contains(&format!("sasl: {BOB_PRINCIPAL}")),
                is_known,
                "{printed:?}"
            );
            assert_eq!(printed.code(), Some(0), "{printed:?}");
        }
    }
    Ok(())
}

pub(crate) fn tools_explain_login_failures() -> Result<(), SkipReason> {
    let kdc = Kdc::start()?;
    let server = login::server_setup(&kdc, ServerKind::under_test()).start()?;
    let address = server.connect_string();
    let (keytab, cache) = (
        keytab_login(&kdc, BOB_PRINCIPAL),
        ticket_cache_login(&kdc.create_ticket_cache(BOB_PRINCIPAL)),
    );
    let client = |modules: &str| SystemProperties::for_client(&kdc, modules);
    let export = |flags: SystemProperties| flags.run(&["export", &address, "/own"]);
    client(&cache).run(&[
        "shell",
        "-server",
        &address,
        "create",
        "/own",
        "private",
        "auth::cdrwa",
    ]);
    let (expired, _) = kdc.create_expired_cache(BOB_PRINCIPAL);
    let both = format!("useTicketCache=true ticketCache=\"{expired}\"");
    for modules in [
        &keytab,
        &cache,
        &keytab.replace("useTicketCache=false", &both),
    ] {
        assert_contains(&export(client(modules)), "private");
    }
    let fails = |flags: SystemProperties, reason: &str| {
        let printed = export(flags);
        assert_contains(&printed, reason);
        assert!(
            !printed.ends_with("status: 0") && !printed.contains("private"),
            "{printed}"
        );
    };
    let with = |name, value| client(&cache).with_property(name, value);
    fails(with("zookeeper.sasl.client", "false"), "denied by an ACL");
    fails(client(&ticket_cache_login(&expired)), "Ticket expired (32)");
    fails(
        client(&ticket_cache_login(&kdc.unique_path("none"))),
        "ticket cache does not exist; run kinit",
    );
    fails(
        client(&ticket_cache_login(&kdc.keytab_path(BOB_PRINCIPAL))),
        "malformed ticket cache",
    );
    fails(
        client(&ticket_cache_login("KEYRING:persistent:0")),
        "only the FILE type is supported",
    );
    fails(
        client(&cache.replace(';', " principal=ann;")),
        "not to ann@HOME.TEST",
    );
    fails(
        with("zookeeper.server.principal", "zk/other"),
        "Server not found in Kerberos database (7)",
    );
    fails(
        with("zookeeper.sasl.client.canonicalize.hostname", "false"),
        "zookeeper/127.0.0.1@HOME.TEST from the KDC: \"LOOKING_UP_SERVER\"",
    );
    // Java ignores the realm.
    let wrong_realm = with("zookeeper.server.realm", "NOWHERE");
    assert_contains(&export(wrong_realm.clone()), "private");
    fails(
        wrong_realm.with_property("zookeeper.sasl.client.username", "other"),
        "no ticket for krbtgt/NOWHERE@HOME.TEST",
    );
    fails(
        client(&cache).with_property(
            KRB5_CONF_PROPERTY,
            &kdc.write("krb5.conf", "[libdefaults]\ndns_lookup_kdc = false"),
        ),
        "no kdc line for it in [realms], and dns_lookup_kdc is false",
    );
    kdc.generate_key(BOB_PRINCIPAL, "aes256-cts");
    fails(
        client(&keytab),
        "Pre-authentication information was invalid (24)",
    );
    kdc.run_kadmin(HOME_REALM, &["delprinc", BOB_PRINCIPAL]);
    fails(client(&keytab), "Client not found in Kerberos database (6)");
    Ok(())
}

/// The default keytab, ticket cache and `krb5.conf` are used if none is configured.
pub(crate) fn default_files_come_from_environment_and_krb5_conf() -> Result<(), SkipReason> {
    let kdc = Kdc::start()?;
    let server = login::server_setup(&kdc, ServerKind::under_test()).start()?;
    let args = ["shell", "-server", &server.connect_string(), "whoami"];
    let (cache, keytab) = (
        format!("FILE:{}", kdc.create_ticket_cache(BOB_PRINCIPAL)),
        kdc.keytab_path(BOB_PRINCIPAL),
    );
    let (plain, empty) = (
        kdc.write_krb5_conf(HOME_REALM, ""),
        kdc.write("krb5.conf", ""),
    );
    let naming = kdc.write_krb5_conf(
        HOME_REALM,
        &format!("default_ccache_name = {cache}\ndefault_keytab_name = {keytab}"),
    );
    for options in ["useTicketCache=true", "useKeyTab=true principal=bob"] {
        let mut flags =
            SystemProperties::for_client(&kdc, &format!("{KRB5_LOGIN_MODULE} {options};"));
        flags.0.retain(|(name, _)| name != KRB5_CONF_PROPERTY);
        let with_realm = flags
            .clone()
            .with_property("java.security.krb5.realm", HOME_REALM)
            .with_property("java.security.krb5.kdc", &kdc.address());
        for (flags, conf, cache, keytab) in [
            (&flags, &*plain, &*cache, &*keytab),
            (&flags, &naming, "", ""),
            (&with_realm, &empty, &cache, &keytab),
        ] {
            let variables = [
                ("KRB5_CONFIG", conf),
                ("KRB5CCNAME", cache),
                ("KRB5_KTNAME", keytab),
            ];
            assert_contains(&flags.run_with_env(&variables, &args), "sasl: bob@");
        }
    }
    Ok(())
}

pub(crate) fn kdc_down_unresponsive_or_udp_only() -> Result<(), SkipReason> {
    let mut kdc = Kdc::start()?;
    let server = login::server_setup(&kdc, ServerKind::under_test()).start()?;
    let [silent, no_kdc] =
        [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").expect("bind the socket"));
    let down = ReservedPort::reserve();
    let port =
        |listener: &TcpListener| listener.local_addr().expect("get the local address").port();
    let lines = [down.number(), port(&no_kdc), port(&silent)]
        .map(|port| format!("kdc = 127.0.0.1:{port}\n"));
    let conf = kdc.write_krb5_conf(
        HOME_REALM,
        &format!("[realms]\n{HOME_REALM} = {{\n{}}}", lines.concat()),
    );
    let answering = std::thread::spawn(move || {
        let (mut stream, _) = no_kdc.accept().expect("accept a connection");
        stream
            .write_all(b"HTTP/1.1 400")
            .expect("write to the stream");
        stream
    });
    let bob = SystemProperties::for_client(
        &kdc,
        &ticket_cache_login(&kdc.create_ticket_cache(BOB_PRINCIPAL)),
    );
    assert_contains(
        &bob.clone()
            .with_property(KRB5_CONF_PROPERTY, &conf)
            .run_whoami(&server),
        "sasl: bob@",
    );
    answering.join().expect("the thread does not panic");
    kdc.restart_without_tcp();
    assert_contains(&bob.run_whoami(&server), "sasl: bob@");
    kdc.stop();
    assert_contains(
        &bob.run_whoami(&server),
        "Cannot contact any KDC for realm HOME.TEST",
    );
    Ok(())
}
