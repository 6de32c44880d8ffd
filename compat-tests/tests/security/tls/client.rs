//! Tests TLS clients that the server must accept.

use std::net::TcpStream;
use std::process::Stdio;
use std::time::Duration;

use compat_tests::ensemble::wait_for;
use compat_tests::jvm;
use compat_tests::output::Capture as _;
use compat_tests::pki::{
    self, CertificateAuthority, CertificateStrength, CertificateValidity, StoreFormat,
};
use compat_tests::programs;
use compat_tests::server::{Server, ServerKind};
use compat_tests::suite::{SkipReason, print_line};

use rustix::process::Signal;

use super::tls_server::{
    FORMATTED_SUBJECT, SharedFixtures, TlsServer, has_response, send_srvr_over_tls, setup_with_key,
    setup_with_secure_port, shared_fixtures, start,
};

/// The maximum time that a client program may run.
const WAIT_TIMEOUT: Duration = Duration::from_secs(60);

/// Runs the Java client with the key store and trust store of the given CA. Returns whether it
/// succeeded, and its output.
#[track_caller]
pub(crate) fn run_java(
    classes: &str,
    address: &str,
    authority: &CertificateAuthority,
    store_format: StoreFormat,
    extra_args: &[&str],
) -> (bool, String) {
    let class_path = format!("-cp\n{classes}");
    let mut command = programs::command_with_timeout(WAIT_TIMEOUT, "java");
    command.args(["-Xmx256m", "-Dcompat.log=ERROR"]);
    command.args(jvm::startup_options(classes));
    // Every connection attempt must reach the server, which listens on IPv4 only.
    command.arg("-Djava.net.preferIPv4Stack=true");
    command.arg(format!(
        "-Dlogback.configurationFile={}",
        programs::driver_source_path("java/logback.xml").display()
    ));
    command.arg("-Dzookeeper.client.secure=true");
    command.arg("-Dzookeeper.clientCnxnSocket=org.apache.zookeeper.ClientCnxnSocketNetty");
    for (key, value) in authority.config_entries("zookeeper.ssl", "client", store_format) {
        command.arg(format!("-D{key}={value}"));
    }
    command
        .args(extra_args)
        .args(class_path.split('\n'))
        .args(["Tls", address]);
    let output = command.stdin(Stdio::null()).capture();
    (output.status.success(), output.text())
}

#[track_caller]
fn assert_java_client_output(server: &Server, result: (bool, String), expected_lines: &[&str]) {
    let (is_ok, printed) = result;
    assert!(is_ok, "{printed}\nserver:\n{}", server.read_log());
    for line in expected_lines {
        assert!(
            printed.lines().any(|found| found == *line),
            "no {line:?} in:\n{printed}"
        );
    }
}

pub(crate) fn java_with_every_store_format() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let SharedFixtures { authority, .. } = shared_fixtures()?;
    let classes = shared_fixtures()?.class_path()?;
    for form in StoreFormat::ALL {
        let secured = start(setup_with_secure_port(
            &home.path().join(form.file_extension()),
            authority,
            form,
        ))?;
        for version in ["TLSv1.2", "TLSv1.3"] {
            // The client connects by name, and Java's verification of host names is on.
            let address = format!("localhost:{}", secured.port);
            let version = format!("-Dzookeeper.ssl.protocol={version}");
            let result = run_java(classes, &address, authority, form, &[&version]);
            let ids = [
                format!("id x509 {FORMATTED_SUBJECT}"),
                format!("acl x509 {FORMATTED_SUBJECT}"),
            ];
            assert_java_client_output(&secured.server, result, &[&ids[0], &ids[1], "done"]);
            print_line(format!(
                "   {}, {form:?} on both sides, {version}: passed",
                programs::java_client_name()
            ));
        }
        secured.server.terminate();
    }
    Ok(())
}

pub(crate) fn java_with_default_openssl_certificates() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let classes = shared_fixtures()?.class_path()?;
    let authority = pki::create_openssl_authority(&home.path().join("authority"))?;
    let secured = start(setup_with_secure_port(
        &home.path().join("server"),
        &authority,
        StoreFormat::Pem,
    ))?;
    let address = format!("localhost:{}", secured.port);
    // These certificates name no host, so they cannot be verified.
    let unchecked = ["-Dzookeeper.ssl.hostnameVerification=false"];
    let result = run_java(classes, &address, &authority, StoreFormat::Pem, &unchecked);
    assert_java_client_output(&secured.server, result, &["id x509 CN=client", "done"]);
    print_line(format!(
        "   {}, certificates of version 1 from OpenSSL: passed",
        programs::java_client_name()
    ));
    Ok(())
}

/// Weak combinations of key size and signature algorithm that Java still accepts.
const WEAK_CERTIFICATE_PARAMETERS: [CertificateStrength; 3] = [
    CertificateStrength {
        bits: "1024",
        signature: "SHA256withECDSA",
    },
    CertificateStrength {
        bits: "1536",
        signature: "SHA1withECDSA",
    },
    CertificateStrength {
        bits: "2048",
        signature: "SHA1withECDSA",
    },
];

pub(crate) fn java_with_weak_certificates() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let classes = shared_fixtures()?.class_path()?;
    let authority = CertificateAuthority::new(&home.path().join("authority"))?;
    for strength in WEAK_CERTIFICATE_PARAMETERS {
        authority.issue_weak("server", "CN=Server", strength);
        authority.issue_weak("client", "CN=Client", strength);
        let secured = start(setup_with_secure_port(
            &home.path().join("server"),
            &authority,
            StoreFormat::Jks,
        ))?;
        let address = format!("localhost:{}", secured.port);
        for version in ["TLSv1.2", "TLSv1.3"] {
            let version = format!("-Dzookeeper.ssl.protocol={version}");
            let result = run_java(classes, &address, &authority, StoreFormat::Jks, &[&version]);
            assert_java_client_output(&secured.server, result, &["id x509 CN=Client", "done"]);
        }
        if ServerKind::under_test() == ServerKind::Oxkeeper {
            let log = secured.server.wait_for_log("accepted a weak certificate");
            let reported = |start: &str, subject: &str| {
                let is_it = |line: &&str| line.contains(start) && line.contains(subject);
                log.lines().filter(is_it).count()
            };
            let accepted = "accepted a weak certificate";
            assert_eq!(reported(accepted, "CN=Client (serial"), 1, "{log}");
            assert_eq!(
                reported("this server's certificate is weak", "CN=Server"),
                1,
                "{log}"
            );
        }
        secured.server.terminate();
        print_line(format!(
            "   {}, {strength:?}: passed",
            programs::java_client_name()
        ));
    }
    Ok(())
}

pub(crate) fn kazoo_with_and_without_a_certificate() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let SharedFixtures { authority, .. } = shared_fixtures()?;
    let trust = authority.store_path("trust", StoreFormat::Pem);
    let own = authority.store_path("client", StoreFormat::Pem);
    for (mode, certificates) in [
        ("need", &[true][..]),
        ("want", &[true, false]),
        ("none", &[true, false]),
    ] {
        let (setup, claim) =
            setup_with_secure_port(&home.path().join(mode), authority, StoreFormat::Pkcs12);
        let secured = start((setup.with_config("ssl.clientAuth", mode), claim))?;
        for &with_certificate in certificates {
            let mut command = programs::kazoo_command(WAIT_TIMEOUT, "tls.py")?;
            command
                .arg(format!("localhost:{}", secured.port))
                .arg(&trust)
                .arg("15");
            if with_certificate {
                command.arg(&own);
            }
            let output = command.stdin(Stdio::null()).capture();
            assert!(
                output.status.success(),
                "clientAuth={mode}: {}\nserver:\n{}",
                output.stderr,
                secured.server.read_log()
            );
            let with = if with_certificate { "with" } else { "without" };
            print_line(format!(
                "   kazoo, clientAuth={mode}, {with} a certificate: passed"
            ));
        }
    }
    Ok(())
}

pub(crate) fn one_port_accepts_clients_with_and_without_tls() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let SharedFixtures { authority, .. } = shared_fixtures()?;
    let classes = shared_fixtures()?.class_path()?;
    let x509 = "org.apache.zookeeper.server.auth.X509AuthenticationProvider";
    let setup = setup_with_key(&home.path().join("server"), authority, StoreFormat::Jks)
        .with_config("client.portUnification", "true")
        .with_config("authProvider.x509", x509);
    let server = setup.start()?;
    let plain = server.address();
    let address = format!("localhost:{}", plain.port());
    let result = run_java(classes, &address, authority, StoreFormat::Jks, &[]);
    assert_java_client_output(&server, result, &["done"]);
    let mut client = compat_tests::wire::Client::connect(plain);
    client.create("/plain", b"", 0);
    client.close();
    print_line(format!(
        "   {} with TLS, and one without, on clientPort: passed",
        programs::java_client_name()
    ));
    Ok(())
}

/// `clientTcpKeepAlive` enables TCP keepalive, with and without TLS.
pub(crate) fn both_ports_enable_tcp_keepalive() -> Result<(), SkipReason> {
    let SharedFixtures { authority, .. } = shared_fixtures()?;
    let home = tempfile::tempdir().expect("create a temporary directory");
    let (setup, claim) = setup_with_secure_port(home.path(), authority, StoreFormat::Pem);
    let setup = setup.with_kind(ServerKind::Oxkeeper);
    let plain = setup.start()?;
    let mut client = compat_tests::wire::Client::connect(plain.address());
    let own = client.connection().stream().local_addr();
    let own = own.expect("an address").port();
    assert!(
        !has_keepalive_timer(plain.address().port(), own),
        "by default"
    );
    client.close();
    plain.terminate();
    let secured = start((setup.with_config("clientTcpKeepAlive", "true"), claim))?;
    for port in [secured.server.address().port(), secured.port] {
        let client = TcpStream::connect(("127.0.0.1", port)).expect("connect to the server");
        let own = client.local_addr().expect("get the local address").port();
        wait_for(&format!("keepalive on port {port}"), || {
            has_keepalive_timer(port, own).then_some(())
        });
    }
    Ok(())
}

/// Returns whether the server-side socket of a connection has an active TCP keepalive timer.
fn has_keepalive_timer(server_port: u16, client_port: u16) -> bool {
    let table = std::fs::read_to_string("/proc/net/tcp").expect("read the file");
    let (server_port, client_port) = (format!(":{server_port:04X}"), format!(":{client_port:04X}"));
    // The columns are number, local address, remote address, state, queues, and the kind of the
    // active timer with its time; 02 is keepalive.
    table.lines().any(|line| {
        let columns: Vec<&str> = line.split_whitespace().collect();
        matches!(columns[..], [_, local, remote, _, _, timer, ..]
            if local.ends_with(&server_port) && remote.ends_with(&client_port) && timer.starts_with("02:"))
    })
}

pub(crate) fn certificate_can_identify_the_superuser() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let SharedFixtures { authority, .. } = shared_fixtures()?;
    let classes = shared_fixtures()?.class_path()?;
    let (setup, claim) =
        setup_with_secure_port(&home.path().join("server"), authority, StoreFormat::Pkcs12);
    let key = "zookeeper.X509AuthenticationProvider.superUser";
    let secured = start((setup.with_property(key, FORMATTED_SUBJECT), claim))?;
    let address = format!("localhost:{}", secured.port);
    let result = run_java(classes, &address, authority, StoreFormat::Pkcs12, &[]);
    assert_java_client_output(
        &secured.server,
        result,
        &["id super ", &format!("id x509 {FORMATTED_SUBJECT}"), "done"],
    );
    Ok(())
}

/// Returns the subject of the certificate that the server presents.
fn fetch_server_certificate_subject(
    tls_server: &TlsServer,
    authority: &CertificateAuthority,
) -> String {
    let own = authority
        .store_path("client", StoreFormat::Pem)
        .display()
        .to_string();
    let trust = authority.store_path("trust", StoreFormat::Pem);
    let output = send_srvr_over_tls(
        &tls_server.address(),
        &trust,
        &["-cert", &own, "-key", &own],
    );
    assert!(has_response(&output), "{output:?}");
    let printed = output.stderr;
    // The line has the form `depth=0 CN = Server`.
    let line = printed.lines().find(|line| line.starts_with("depth=0 "));
    line.unwrap_or_default().to_owned()
}

pub(crate) fn certificates_are_renewed_without_a_restart() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let authority = CertificateAuthority::new(&home.path().join("authority"))?;
    authority.issue("server", "CN=Server", CertificateValidity::Now);
    authority.issue("client", "CN=Client", CertificateValidity::Now);
    authority.issue("renewed", "CN=Renewed", CertificateValidity::Now);
    let (setup, claim) =
        setup_with_secure_port(&home.path().join("server"), &authority, StoreFormat::Pkcs12);
    // Apache reloads certificates only with this setting; Oxkeeper does so by default.
    let secured = start((setup.with_config("client.certReload", "true"), claim))?;
    assert!(fetch_server_certificate_subject(&secured, &authority).ends_with("Server"));
    // An open session continues.
    let mut open = compat_tests::wire::Client::connect(secured.server.address());
    // keytool writes a store in several steps, so it writes to another file that is then renamed.
    // Otherwise the server could read an incomplete store.
    let store = authority.store_path("server", StoreFormat::Pkcs12);
    std::fs::rename(authority.store_path("renewed", StoreFormat::Pkcs12), &store)
        .expect("rename the file");
    wait_for("the new certificate", || {
        fetch_server_certificate_subject(&secured, &authority)
            .ends_with("Renewed")
            .then_some(())
    });
    // If the new store cannot be opened, the server keeps the old one.
    let good = std::fs::read(&store).expect("read the file");
    std::fs::write(&store, &good[..good.len() / 2]).expect("write the file");
    if ServerKind::under_test() == ServerKind::Oxkeeper {
        secured.server.wait_for_log("cannot reload the TLS keys");
        assert!(fetch_server_certificate_subject(&secured, &authority).ends_with("Renewed"));
        std::fs::write(&store, &good).expect("write the file");
        let before = reload_count(&secured);
        secured.server.send_signal(Signal::HUP);
        wait_for("the reload after SIGHUP", || {
            (before < reload_count(&secured)).then_some(())
        });
    }
    assert!(fetch_server_certificate_subject(&secured, &authority).ends_with("Renewed"));
    open.create("/still-there", b"", 0);
    Ok(())
}

fn reload_count(tls_server: &TlsServer) -> usize {
    let log = tls_server.server.read_log();
    log.matches("reloaded the TLS keys").count()
}
