//! Tests AdminServer HTTPS on Oxkeeper and Apache ZooKeeper with the same settings.

use std::path::Path;

use compat_tests::cache::require_command;
use compat_tests::ensemble::wait_for;
use compat_tests::pki::{CertificateAuthority, CertificateValidity, StoreFormat};
use compat_tests::ports::ReservedPort;
use compat_tests::server::{Server, ServerKind, ServerSetup};
use compat_tests::suite::SkipReason;
use compat_tests::wire::Client;

use compat_tests::http::{loopback_address, run_curl, send};

const STORE_FORMAT: StoreFormat = StoreFormat::Pkcs12;

fn create_test_authority(work_dir: &Path) -> Result<CertificateAuthority, SkipReason> {
    require_command("curl")?;
    let authority = CertificateAuthority::new(&work_dir.join("authority"))?;
    authority.issue("server", "CN=Server", CertificateValidity::Now);
    authority.issue("client", "CN=Client", CertificateValidity::Now);
    Ok(authority)
}

fn start(
    kind: ServerKind,
    work_dir: &Path,
    authority: &CertificateAuthority,
    config_entries: &[(&str, &str)],
) -> Result<(Server, ReservedPort), SkipReason> {
    let port = ReservedPort::reserve();
    let mut setup = ServerSetup::new(kind, work_dir)
        .with_config("admin.enableServer", "true")
        .with_config("admin.snapshot.enabled", "true")
        .with_config("admin.serverPort", &port.number().to_string());
    for (key, value) in authority.config_entries("ssl.quorum", "server", STORE_FORMAT) {
        setup = setup.with_config(&key, &value);
    }
    for (key, value) in config_entries {
        setup = setup.with_config(key, value);
    }
    let server = setup.start()?;
    wait_for("the AdminServer", || {
        std::net::TcpStream::connect(loopback_address(port.number())).ok()
    });
    Ok((server, port))
}

/// Checks that Oxkeeper and Apache ZooKeeper respond identically to HTTPS requests on the ports
/// that both of them serve.
pub(crate) fn https_and_port_unification_match_apache() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let authority = create_test_authority(home.path())?;
    let path = |name| {
        authority
            .store_path(name, StoreFormat::Pem)
            .display()
            .to_string()
    };
    let (trust, client) = (path("trust"), path("client"));
    for kind in [ServerKind::Oxkeeper, ServerKind::reference()] {
        let home = |name: &str| home.path().join(format!("{kind}-{name}"));
        let unified = [("admin.portUnification", "true")];
        let (_server, port) = start(kind, &home("unified"), &authority, &unified)?;
        let https = format!("https://localhost:{}/commands/ruok", port.number());
        let secure = run_curl(&["--cacert", &trust, &https]).expect("receive an HTTP response");
        assert_eq!(secure.status, 200);
        let header = "strict-transport-security: max-age=86400; includesubdomains";
        assert!(secure.head.contains(header), "{kind}: {}", secure.head);
        let plain = send(port.number(), "GET", "/commands/ruok");
        assert_eq!(plain.status, 200);

        let x509 = "org.apache.zookeeper.server.auth.X509AuthenticationProvider";
        let mut lines = vec![
            ("admin.forceHttps", "true"),
            ("admin.needClientAuth", "true"),
            ("admin.rateLimiterIntervalInMS", "0"),
            ("authProvider.1", x509),
        ];
        // Apache's X.509 provider needs its own stores.
        let of_provider = authority.config_entries("ssl", "server", STORE_FORMAT);
        let of_provider = of_provider.iter().map(|(key, value)| (&**key, &**value));
        lines.extend(of_provider);
        let (server, port) = start(kind, &home("forced"), &authority, &lines)?;
        let at = |command| format!("https://localhost:{}/commands/{command}", port.number());
        let ruok = at("ruok");
        assert!(
            run_curl(&["--cacert", &trust, &ruok]).is_none(),
            "{kind}: no certificate"
        );
        let known = ["--cacert", &trust, "--cert", &client];
        let query = |more: &[&str]| {
            let arguments = [&known[..], more].concat();
            run_curl(&arguments).expect("receive an HTTP response")
        };
        assert_eq!(query(&[&ruok]).status, 200);

        // The certificate is an identity, too.
        let mut owner = Client::connect(server.address());
        owner.set_acl("/", &[(31, "x509", "CN=Client")]);
        let snapshot = at("snapshot?streaming=false");
        let x509 = "Authorization: x509";
        assert_eq!(query(&["--header", x509, &snapshot]).status, 200, "{kind}");
        let digest = "Authorization: digest ann:secret";
        assert_eq!(
            query(&["--header", digest, &snapshot]).status,
            403,
            "{kind}"
        );
        if kind == ServerKind::Oxkeeper {
            let plain = send(port.number(), "GET", "/commands/ruok");
            assert_eq!(
                (plain.status, &*plain.body),
                (400, "This port speaks only HTTPS.\n")
            );
        }
    }
    Ok(())
}

/// Checks that the TLS handshake uses `ssl.quorum.trustStore`, and that X.509 authentication also
/// requires `ssl.trustStore`.
pub(crate) fn x509_identity_needs_the_client_trust_store() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let authority = create_test_authority(home.path())?;
    let other = CertificateAuthority::new(&home.path().join("other"))?;
    let pem = |of: &CertificateAuthority, name| {
        of.store_path(name, StoreFormat::Pem).display().to_string()
    };
    let (trust, client) = (pem(&authority, "trust"), pem(&authority, "client"));
    let untrusting = pem(&other, "trust");
    let provider = "org.apache.zookeeper.server.auth.X509AuthenticationProvider";
    for (name, store, status) in [
        ("same", &*trust, 200),
        ("other", &untrusting, 401),
        ("none", "", 401),
    ] {
        let lines = [
            ("admin.forceHttps", "true"),
            ("admin.needClientAuth", "true"),
            ("authProvider.1", provider),
            ("ssl.trustStore.location", store),
        ];
        let directory = home.path().join(format!("server-{name}"));
        let (_server, port) = start(ServerKind::Oxkeeper, &directory, &authority, &lines)?;
        let url = format!(
            "https://localhost:{}/commands/snapshot?streaming=false",
            port.number()
        );
        let header = "Authorization: x509";
        let response = run_curl(&[
            "--cacert", &trust, "--cert", &client, "--header", header, &url,
        ]);
        assert_eq!(response.expect("a response").status, status, "{name}");
    }
    Ok(())
}

pub(crate) fn certificates_are_renewed() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let authority = create_test_authority(home.path())?;
    let forced = [("admin.forceHttps", "true")];
    let (server, port) = start(
        ServerKind::Oxkeeper,
        &home.path().join("server"),
        &authority,
        &forced,
    )?;
    let trust = authority
        .store_path("trust", StoreFormat::Pem)
        .display()
        .to_string();
    let url = format!("https://localhost:{}/commands/ruok", port.number());
    let shown = || {
        let reported = ["--cacert", &trust, "--write-out", "%{certs}", &url];
        run_curl(&reported).expect("receive an HTTP response").body
    };
    assert!(
        shown().contains("CN = Server") || shown().contains("CN=Server"),
        "{}",
        shown()
    );
    authority.issue("renewed", "CN=Renewed", CertificateValidity::Now);
    let (new, old) = (
        authority.store_path("renewed", STORE_FORMAT),
        authority.store_path("server", STORE_FORMAT),
    );
    std::fs::rename(new, old).expect("rename the file");
    wait_for("the new certificate", || {
        shown().contains("Renewed").then_some(())
    });
    let printed = "reloaded the TLS keys and certificates for operators";
    server.wait_for_log(printed);
    Ok(())
}
