//! The same scenario against the KDCs of MIT, Heimdal and Samba AD, each found only through DNS.

use std::fs;
use std::net::TcpStream;
use std::process::Command;

use compat_tests::ensemble::wait_for;
use compat_tests::kerberos::kdc::{BOB_PRINCIPAL, HOME_REALM, Kdc, SERVICE_PRINCIPAL};
use compat_tests::kerberos::login::{
    self, SystemProperties, WAIT_TIMEOUT, keytab_login, ticket_cache_login,
};
use compat_tests::programs::{ClientProgram, assert_succeeds, command_with_timeout};
use compat_tests::server::ServerKind;
use compat_tests::shells::assert_cli_output_matches_apache;
use compat_tests::suite::{SkipReason, print_line};

use super::keys::{EXPECTED_IDENTITY, assert_login_rejected};
use super::namespace_setup::run_isolated;
use super::quorum::{
    QUORUM_SASL_KEYS, create_znode_via_member, ensemble_builder_with_host_names, write_configs,
};
use super::{assert_contains, implementations_to_test, is_full_run, name_server};

/// An alias of [`SERVICE_PRINCIPAL`] that has the same Kerberos keys but is not listed in the
/// server's keytab.
const SERVICE_ALIAS: &str = "zookeeper/balancer.home.test";

/// A service principal whose keys differ from those of the server's principal.
const OTHER_SERVICE: &str = "zookeeper/other.home.test";

/// The address of `kdc.home.test`.
const KDC_HOST: &str = "127.0.0.88";

const TEST_PASSWORD: &str = "Only-for-tests-1";

pub(crate) fn mit_kdc_found_through_dns() -> Result<(), SkipReason> {
    run_isolated(None, || {
        let mut kdc = Kdc::start()?;
        kdc.add_principal(&format!("{OTHER_SERVICE}@{HOME_REALM}"));
        // With this salt, the same password gives both principals the same key.
        for (verb, principal) in [("cpw", SERVICE_PRINCIPAL), ("addprinc", SERVICE_ALIAS)] {
            kdc.run_kadmin(
                HOME_REALM,
                &[
                    verb,
                    "-pw",
                    TEST_PASSWORD,
                    "-e",
                    "aes256-cts:onlyrealm",
                    principal,
                ],
            );
        }
        kdc.run_kadmin(
            HOME_REALM,
            &[
                "ktadd",
                "-norandkey",
                "-k",
                &kdc.keytab_path(SERVICE_PRINCIPAL),
                SERVICE_PRINCIPAL,
            ],
        );
        // Java selects a key by its version, and the old version of the service is that of the
        // alias.
        kdc.run_kadmin(
            HOME_REALM,
            &[
                "ktremove",
                "-k",
                &kdc.keytab_path(SERVICE_PRINCIPAL),
                SERVICE_PRINCIPAL,
                "old",
            ],
        );
        let address = kdc.address();
        let (_, port) = address.split_once(':').expect("an address");
        name_server::start(port.parse().expect("parse the value"));
        kdc.uses_dns = true;
        run_common_kdc_checks("MIT", &kdc, &kdc.create_ticket_cache(BOB_PRINCIPAL))
    })
}

pub(crate) fn heimdal_kdc_found_through_dns() -> Result<(), SkipReason> {
    run_isolated(Some("heimdal"), || {
        let mut kdc = Kdc::new_unstarted()?;
        kdc.uses_dns = true;
        let [database, log, cache] =
            ["database", "log", "tickets"].map(|name| kdc.unique_path(name));
        let conf = kdc.write_krb5_conf(
            HOME_REALM,
            &format!(
                "[kdc]\ndatabase = {{\ndbname = {database}\nmkey_file = {database}.key\n\
                 log_file = {database}.log\n}}\n[logging]\ndefault = FILE:{log}\nkdc = FILE:{log}"
            ),
        );
        let tool = |program: &str| {
            let mut command = command_with_timeout(5 * WAIT_TIMEOUT, program);
            command.env("KRB5_CONFIG", &conf);
            command
        };
        let admin = |args: &str| {
            assert_succeeds(
                tool("kadmin.heimdal")
                    .args(["-l", "-c", &conf])
                    .args(args.split(' ')),
            );
        };
        admin(&format!(
            "init --realm-max-ticket-life=1d --realm-max-renewable-life=1d {HOME_REALM}"
        ));
        for principal in [SERVICE_PRINCIPAL, BOB_PRINCIPAL, OTHER_SERVICE] {
            admin(&format!("add --use-defaults --random-key {principal}"));
            admin(&format!(
                "ext_keytab -k {} {principal}",
                kdc.keytab_path(principal)
            ));
        }
        admin(&format!(
            "modify --alias={SERVICE_ALIAS}@{HOME_REALM} {SERVICE_PRINCIPAL}"
        ));
        let mut server = tool("/usr/lib/heimdal-servers/kdc");
        let _kdc = spawn_and_wait_for_ports(
            server.args([
                "-c",
                &conf,
                "--ports=88",
                &format!("--addresses={KDC_HOST}"),
            ]),
            &[88],
        );
        name_server::start(88);
        assert_succeeds(tool("kinit.heimdal").args([
            "-t",
            &kdc.keytab_path(BOB_PRINCIPAL),
            "-c",
            &cache,
            BOB_PRINCIPAL,
        ]));
        run_common_kdc_checks("Heimdal", &kdc, &cache)
    })
}

/// Runs the Kerberos checks against a Samba Active Directory domain, which serves its own DNS SRV
/// records.
pub(crate) fn samba_ad_found_through_dns() -> Result<(), SkipReason> {
    run_isolated(Some("samba"), || {
        let mut kdc = Kdc::new_unstarted()?;
        kdc.uses_dns = true;
        let domain = SambaDomain::provision(&kdc);
        for (account, names) in [
            ("bob", &[][..]),
            ("zk", &[SERVICE_PRINCIPAL, SERVICE_ALIAS]),
            ("other", &[OTHER_SERVICE]),
        ] {
            domain.run_samba_tool(&["user", "add", account, TEST_PASSWORD]);
            for name in names {
                let name = name.trim_end_matches("@HOME.TEST");
                domain.run_samba_tool(&["spn", "add", name, account]);
            }
            domain.set_account_attribute(account, "msDS-SupportedEncryptionTypes", Some("24"));
        }
        // Members log in under the name of the service.
        domain.set_account_attribute("zk", "userPrincipalName", Some(SERVICE_PRINCIPAL));
        for principal in [SERVICE_PRINCIPAL, BOB_PRINCIPAL] {
            domain.run_samba_tool(&[
                "domain",
                "exportkeytab",
                &kdc.keytab_path(principal),
                "--principal",
                principal,
            ]);
        }
        let mut server = command_with_timeout(5 * WAIT_TIMEOUT, "/usr/sbin/samba");
        let _kdc = spawn_and_wait_for_ports(
            server.args(["-i", "-M", "single", "-s", &domain.config_path()]),
            &[53, 88],
        );
        run_common_kdc_checks("Samba AD", &kdc, &kdc.create_ticket_cache(BOB_PRINCIPAL))?;

        // Without the attribute, tickets are encrypted with RC4 although the account has AES keys.
        domain.set_account_attribute("zk", "msDS-SupportedEncryptionTypes", None);
        let server = login::server_setup(&kdc, ServerKind::Oxkeeper).start()?;
        let bob = SystemProperties::for_client(&kdc, &keytab_login(&kdc, BOB_PRINCIPAL));
        assert_login_rejected(&bob, &server, "set msDS-SupportedEncryptionTypes");
        Ok(())
    })
}

/// Runs the checks that apply to every KDC implementation. `cache` is a ticket cache for
/// [`BOB_PRINCIPAL`].
fn run_common_kdc_checks(implementation: &str, kdc: &Kdc, cache: &str) -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let keytab = SystemProperties::for_client(kdc, &keytab_login(kdc, BOB_PRINCIPAL));
    let asking_for = |service| {
        keytab
            .clone()
            .with_property("zookeeper.server.principal", service)
    };
    for kind in implementations_to_test() {
        let server = login::server_setup(kdc, kind).start()?;
        for (what, client) in [
            ("keytab", keytab.clone()),
            (
                "ticket cache",
                SystemProperties::for_client(kdc, &ticket_cache_login(cache)),
            ),
            ("service alias", asking_for(SERVICE_ALIAS)),
        ] {
            assert_contains(&client.run_whoami(&server), EXPECTED_IDENTITY);
            if is_full_run() {
                assert_cli_output_matches_apache(
                    home.path(),
                    &client.0,
                    &["-server", &server.connect_string(), "whoami"],
                )?;
            }
            print_line(format!("   {implementation} | {what} | {kind} | accepted"));
        }
        if kind == ServerKind::Oxkeeper {
            assert_login_rejected(
                &asking_for(OTHER_SERVICE),
                &server,
                "The ticket isn't for us (35)",
            );
        }
    }
    let other = implementations_to_test()
        .last()
        .expect("there is at least one");
    let mut ensemble = write_configs(
        kdc,
        ensemble_builder_with_host_names(&[other, ServerKind::under_test()]),
        &QUORUM_SASL_KEYS,
    );
    ensemble.start_all()?;
    create_znode_via_member(&ensemble, 1);
    print_line(format!(
        "   {implementation} | ensemble with {other} | serves"
    ));
    Ok(())
}

/// Starts a KDC, and waits until it accepts connections on `ports`.
fn spawn_and_wait_for_ports(command: &mut Command, ports: &[u16]) -> impl Sized + use<> {
    let running: (ClientProgram, _) = ClientProgram::start(command);
    for &port in ports {
        wait_for("the KDC", || TcpStream::connect((KDC_HOST, port)).ok());
    }
    running
}

/// A Samba Active Directory domain, identified by the path of its data directory.
struct SambaDomain(String);

impl SambaDomain {
    fn provision(kdc: &Kdc) -> Self {
        let directory = kdc.unique_path("samba");
        fs::create_dir(&directory).expect("create the directory");
        let options = [
            "server services=kdc dns".to_owned(),
            format!("interfaces=127.0.0.1/8 {KDC_HOST}/8"),
            "bind interfaces only=yes".to_owned(),
            // This works on file systems without extended attributes.
            "vfs objects=dfs_samba4 acl_xattr xattr_tdb".to_owned(),
            format!("pid directory={directory}"),
            format!("log file={directory}/log"),
            format!("ncalrpc dir={directory}/rpc"),
        ];
        assert_succeeds(
            command_with_timeout(5 * WAIT_TIMEOUT, "samba-tool")
                .args(["domain", "provision", "-s", &kdc.write("smb.conf", "")])
                .args([
                    "--targetdir",
                    &directory,
                    "--realm",
                    HOME_REALM,
                    "--domain",
                    "HOME",
                ])
                .args([
                    "--host-name",
                    "kdc",
                    "--host-ip",
                    KDC_HOST,
                    "--adminpass",
                    TEST_PASSWORD,
                ])
                .args(options.map(|option| format!("--option={option}"))),
        );
        Self(directory)
    }

    fn config_path(&self) -> String {
        format!("{}/etc/smb.conf", self.0)
    }

    fn run_samba_tool(&self, args: &[&str]) {
        assert_succeeds(
            command_with_timeout(WAIT_TIMEOUT, "samba-tool")
                .args(args)
                .args(["-s", &self.config_path()]),
        );
    }

    /// Replaces or removes an attribute of an account.
    fn set_account_attribute(&self, account: &str, attribute: &str, value: Option<&str>) {
        let value = value.map_or_else(String::new, |value| format!("{attribute}: {value}\n"));
        let change = format!(
            "dn: CN={account},CN=Users,DC=home,DC=test\nchangetype: modify\nreplace: {attribute}\n{value}"
        );
        let [file, database] =
            ["change.ldif", "private/sam.ldb"].map(|name| format!("{}/{name}", self.0));
        fs::write(&file, change).expect("write the file");
        assert_succeeds(command_with_timeout(WAIT_TIMEOUT, "ldbmodify").args([
            "--configfile",
            &self.config_path(),
            "-H",
            &database,
            &file,
        ]));
    }
}
