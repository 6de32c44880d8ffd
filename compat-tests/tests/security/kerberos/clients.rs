//! Tests real clients with valid and invalid tickets. Every ticket reaches the server, which must
//! validate it.

use std::path::Path;
use std::process::Command;

use compat_tests::cache;
use compat_tests::ensemble::wait_for;
use compat_tests::kerberos::kdc::{
    BOB_PRINCIPAL, CAROL_PRINCIPAL, HOME_REALM, Kdc, LENIENT_CLOCK_SKEW, UNKNOWN_REALM,
};
use compat_tests::kerberos::login::{
    self, KRB5_CONF_PROPERTY, SystemProperties, WAIT_TIMEOUT, ticket_cache_login,
};
use compat_tests::output::Capture as _;
use compat_tests::programs::{
    self, SecureCClient, command_with_timeout, compile_java_sources, driver_source_path,
};
use compat_tests::server::ServerKind;
use compat_tests::suite::{SkipReason, print_line};

use super::{assert_contains, implementations_to_test};

#[derive(Clone)]
struct KerberosLoginCase {
    what: &'static str,
    principal: &'static str,
    cache: String,
    conf: String,
    service: &'static str,
    clock: Option<&'static str>,
    /// The rejection reasons expected in Oxkeeper's log and in Apache ZooKeeper's log, or `None` if
    /// the client must be accepted.
    refusal: Option<[&'static str; 2]>,
}

fn build_login_cases(kdc: &Kdc) -> Vec<KerberosLoginCase> {
    let foreign_user = "bob@STRANGE.TEST";
    kdc.add_cross_realm_principal();
    for principal in [
        foreign_user,
        "zookeeper/localhost@STRANGE.TEST",
        "hdfs/localhost@HOME.TEST",
    ] {
        kdc.add_principal(principal);
    }
    let right = KerberosLoginCase {
        what: "right",
        principal: BOB_PRINCIPAL,
        cache: kdc.create_ticket_cache(BOB_PRINCIPAL),
        conf: kdc.write_krb5_conf(HOME_REALM, LENIENT_CLOCK_SKEW),
        service: "zookeeper",
        clock: None,
        refusal: None,
    };
    let not_for_us = Some(["The ticket isn't for us (35)", "Checksum failed"]);
    vec![
        right.clone(),
        KerberosLoginCase {
            what: "expired",
            cache: kdc.create_expired_cache_with_forged_end_time(BOB_PRINCIPAL),
            refusal: Some(["Ticket expired (32)"; 2]),
            ..right.clone()
        },
        KerberosLoginCase {
            what: "foreign realm, trusted",
            principal: CAROL_PRINCIPAL,
            cache: kdc.create_ticket_cache(CAROL_PRINCIPAL),
            ..right.clone()
        },
        KerberosLoginCase {
            what: "foreign realm, unknown",
            principal: foreign_user,
            cache: kdc.create_ticket_cache(foreign_user),
            conf: kdc.write_krb5_conf(UNKNOWN_REALM, LENIENT_CLOCK_SKEW),
            refusal: not_for_us,
            ..right.clone()
        },
        KerberosLoginCase {
            what: "wrong service name",
            service: "hdfs",
            refusal: not_for_us,
            ..right.clone()
        },
        KerberosLoginCase {
            what: "clock 2 minutes ahead",
            clock: Some("+2m"),
            ..right.clone()
        },
        KerberosLoginCase {
            what: "clock 10 minutes ahead",
            clock: Some("+10m"),
            refusal: Some(["Clock skew too great (37)"; 2]),
            ..right
        },
    ]
}

/// Runs all Kerberos login cases with one client library. `build_command` builds the client
/// command, which creates and reads a znode that only its own principal can access. The client
/// prints `rejection_message` if the server rejects it.
fn run_login_cases(
    kdc: &Kdc,
    name: &str,
    rejection_message: &str,
    build_command: impl Fn(&KerberosLoginCase, &str, &str) -> Command,
) -> Result<(), SkipReason> {
    let cases = build_login_cases(kdc);
    for kind in implementations_to_test() {
        let server = login::server_setup(kdc, kind).start()?;
        let address = format!("localhost:{}", server.address().port());
        for (number, case) in cases.iter().enumerate() {
            let mut command = build_command(case, &address, &format!("/{number}"));
            kdc.configure_command(&mut command);
            command
                .env("KRB5_CONFIG", &case.conf)
                .env("KRB5CCNAME", &case.cache);
            if let Some(clock) = case.clock {
                kdc.set_clock(&mut command, clock);
            }
            let before = server.read_log().len();
            let output = command.capture();
            let printed = output.text();
            let reason = case
                .refusal
                .map(|reasons| reasons[usize::from(kind != ServerKind::Oxkeeper)]);
            assert_contains(&printed, reason.map_or("acl: ", |_| rejection_message));
            let has_read = printed.contains("get: data") || printed.contains("get: b'data'");
            assert_eq!(has_read, reason.is_none(), "{}: {printed}", case.what);
            let granted = format!("authorizationID: {}\n", case.principal);
            let line = reason.unwrap_or(&granted);
            wait_for(&format!("{line:?} in the log, after {printed}"), || {
                server.read_log()[before..].contains(line).then_some(())
            });
            let outcome = reason.map_or_else(
                || format!("sasl:{}", case.principal),
                |reason| format!("refused: {reason}"),
            );
            print_line(format!("   {name} | {} | {kind} | {outcome}", case.what));
        }
    }
    Ok(())
}

pub(crate) fn java_client() -> Result<(), SkipReason> {
    let kdc = Kdc::start()?;
    let sources = [driver_source_path("java/src/Sasl.java")];
    let classes = compile_java_sources(
        Path::new(&kdc.unique_path("java")),
        &cache::reference_class_path()?,
        &sources,
    )?;
    run_login_cases(
        &kdc,
        &programs::java_client_name(),
        "AuthFailed]",
        |case, address, path| {
            let flags = SystemProperties::for_client(&kdc, &ticket_cache_login(&case.cache))
                .with_property(KRB5_CONF_PROPERTY, &case.conf)
                .with_property("zookeeper.sasl.client.username", case.service);
            let mut command = programs::java_command(WAIT_TIMEOUT, &classes, "Sasl");
            command.env("JAVA_TOOL_OPTIONS", flags.to_jvm_args().join(" "));
            command.args([address, path, case.principal]);
            command
        },
    )
}

pub(crate) fn kazoo() -> Result<(), SkipReason> {
    // Debian's pykerberos is built for this interpreter; kazoo runs on any.
    const SYSTEM_PYTHON_PATH: &str = "/usr/bin/python3";
    cache::require_command(SYSTEM_PYTHON_PATH)?;
    let kdc = Kdc::start()?;
    let packages = Command::new(cache::python_path()?)
        .args(["-c", "import site; print(site.getsitepackages()[0])"])
        .capture();
    let packages = packages.expect_utf8().stdout;
    let packages = format!(
        "{}:{}",
        packages.trim(),
        kdc.library_path("../python3/dist-packages")
    );
    run_login_cases(
        &kdc,
        "kazoo 2.11.0",
        "start: AuthFailedError",
        |case, address, path| {
            let mut command = command_with_timeout(WAIT_TIMEOUT, SYSTEM_PYTHON_PATH);
            command
                .env("PYTHONPATH", &packages)
                .arg("-B")
                .arg(driver_source_path("python/sasl.py"));
            command.args([address, path, case.principal, case.service]);
            command
        },
    )
}

pub(crate) fn c_client() -> Result<(), SkipReason> {
    let kdc = Kdc::start()?;
    let home = tempfile::tempdir().expect("create a temporary directory");
    let client = SecureCClient::compile(home.path())?;
    run_login_cases(
        &kdc,
        "C client 3.8.0",
        "start: auth failed",
        |case, address, path| {
            let mut command = client.command(WAIT_TIMEOUT);
            command.env("SASL_PATH", kdc.library_path("sasl2"));
            command.args([
                "sasl",
                address,
                "60",
                "GSSAPI",
                case.service,
                "localhost",
                path,
                case.principal,
            ]);
            command
        },
    )
}
