//! Tests TLS clients that the server must reject, and the reasons that it logs.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::time::{Duration, Instant};

use compat_tests::ensemble::wait_for;
use compat_tests::pki::{CertificateAuthority, STORE_PASSWORD, StoreFormat};
use compat_tests::server::{ServerKind, ServerSetup};
use compat_tests::suite::{SkipReason, print_line};

use super::tls_server::{
    SharedFixtures, TlsServer, has_response, send_srvr_over_tls, setup_with_secure_port,
    shared_fixtures, start,
};

/// The timeout for a handshake.
const HANDSHAKE_TIMEOUT_MS: u64 = 2000;

struct TlsServerFixture {
    authority: &'static CertificateAuthority,
    untrusted: &'static CertificateAuthority,
    secured: TlsServer,
    _home: tempfile::TempDir,
}

impl TlsServerFixture {
    fn new() -> Result<Self, SkipReason> {
        let home = tempfile::tempdir().expect("create a temporary directory");
        let SharedFixtures {
            authority,
            untrusted,
            ..
        } = shared_fixtures()?;
        let (setup, claim) =
            setup_with_secure_port(&home.path().join("server"), authority, StoreFormat::Pkcs12);
        let deadline = HANDSHAKE_TIMEOUT_MS.to_string();
        let setup = setup.with_property("zookeeper.nio.sessionlessCnxnTimeout", &deadline);
        let secured = start((setup, claim))?;
        Ok(Self {
            authority,
            untrusted,
            secured,
            _home: home,
        })
    }

    /// Returns whether the server responds to a client that presents the key and certificate from
    /// the file `client_pem`.
    fn is_served(&self, client_pem: &Path, options: &[&str]) -> bool {
        let client_pem = client_pem.display().to_string();
        let options = [&["-cert", &client_pem, "-key", &client_pem], options].concat();
        let trust = self.authority.store_path("trust", StoreFormat::Pem);
        has_response(&send_srvr_over_tls(
            &self.secured.address(),
            &trust,
            &options,
        ))
    }

    /// Checks that a valid client is still served.
    #[track_caller]
    fn assert_still_serving(&self) {
        assert!(self.is_served(&self.authority.store_path("client", StoreFormat::Pem), &[]));
        let words = self.secured.server.four_letter_word("ruok");
        assert_eq!(words.expect("receive a response"), "imok");
    }

    /// Waits until `reason` appears in the server log after byte offset `log_offset`.
    #[track_caller]
    fn wait_for_logged_rejection(&self, description: &str, log_offset: usize, reason: &str) {
        if ServerKind::under_test() != ServerKind::Oxkeeper {
            return;
        }
        wait_for(&format!("the reason {reason:?} for {description}"), || {
            let log = self.secured.server.read_log();
            let lines = log[log_offset..].lines();
            lines
                .filter(|line| line.contains("Unsuccessful handshake"))
                .any(|line| line.contains(reason))
                .then_some(())
        });
    }
}

pub(crate) fn rejected_clients_are_logged_with_the_reason() -> Result<(), SkipReason> {
    let fixture = TlsServerFixture::new()?;
    let client = fixture.authority.store_path("client", StoreFormat::Pem);
    fixture.assert_still_serving();
    let old = ["-tls1_1", "-cipher", "DEFAULT@SECLEVEL=0"];
    let weak = ["-tls1_2", "-cipher", "AES128-SHA"];
    for (what, own, options, reason) in [
        (
            "a certificate from an unknown authority",
            fixture.untrusted.store_path("client", StoreFormat::Pem),
            &[][..],
            "UnknownIssuer",
        ),
        (
            "an expired certificate",
            fixture.authority.store_path("expired", StoreFormat::Pem),
            &[],
            "certificate expired",
        ),
        (
            "a certificate for server authentication only",
            fixture.authority.store_path("serving", StoreFormat::Pem),
            &[],
            "extended key usage",
        ),
        (
            "TLS 1.1",
            client.clone(),
            &old,
            "no TLS version or cipher suite",
        ),
        (
            "a weak cipher suite",
            client.clone(),
            &weak,
            "no TLS version or cipher suite",
        ),
    ] {
        let before = fixture.secured.server.read_log().len();
        assert!(!fixture.is_served(&own, options), "{what}");
        fixture.wait_for_logged_rejection(what, before, reason);
        print_line(format!("   refused: {what}: {reason}"));
    }
    let before = fixture.secured.server.read_log().len();
    let trust = fixture.authority.store_path("trust", StoreFormat::Pem);
    assert!(!has_response(&send_srvr_over_tls(
        &fixture.secured.address(),
        &trust,
        &[]
    )));
    fixture.wait_for_logged_rejection(
        "no certificate",
        before,
        "did not present the required client certificate",
    );
    print_line("   refused: no certificate");
    for (what, bytes) in [
        ("a client without TLS", &b"srvr"[..]),
        ("an HTTP request", b"GET / HTTP/1.1\r\nHost: x\r\n\r\n"),
        ("zeros", &[0; 4096]),
        ("an impossible record", &[0x16, 3, 1, 0xff, 0xff, 1, 2, 3]),
    ] {
        let before = fixture.secured.server.read_log().len();
        let mut stream =
            TcpStream::connect(fixture.secured.address()).expect("connect to the server");
        // The server may close the connection before everything is sent.
        let _ = stream.write_all(bytes);
        let mut response = Vec::new();
        let _ = stream.set_read_timeout(Some(Duration::from_secs(20)));
        let _ = stream.read_to_end(&mut response);
        assert!(response.len() < 16, "{what}: {response:?}");
        fixture.wait_for_logged_rejection(what, before, "");
        print_line(format!("   refused: {what}"));
    }
    fixture.assert_still_serving();
    // The log explains a TLS client on the port without TLS.
    let plain = fixture.secured.server.address().to_string();
    assert!(!has_response(&send_srvr_over_tls(&plain, &trust, &[])));
    if ServerKind::under_test() == ServerKind::Oxkeeper {
        fixture.secured.server.wait_for_log("TLS ClientHello");
    }
    Ok(())
}

pub(crate) fn stalled_handshakes_time_out() -> Result<(), SkipReason> {
    let fixture = TlsServerFixture::new()?;
    let started = Instant::now();
    let hello = [0x16, 3, 1, 0, 200, 1, 0, 0, 196, 3, 3];
    let streams: Vec<_> = (0..200)
        .map(|index| {
            let mut stream =
                TcpStream::connect(fixture.secured.address()).expect("connect to the server");
            // Some clients send nothing, the others a part of a handshake.
            let _ = stream.write_all(&hello[..index % hello.len()]);
            stream
        })
        .collect();
    fixture.assert_still_serving();
    compat_tests::suite::check_latency("a handshake", started.elapsed(), Duration::from_secs(10));
    for mut stream in streams {
        let _ = stream.set_read_timeout(Some(Duration::from_secs(20)));
        let mut rest = Vec::new();
        // The server must close or reset the connection.
        if let Err(error) = stream.read_to_end(&mut rest) {
            assert_ne!(
                error.kind(),
                std::io::ErrorKind::WouldBlock,
                "the connection is still open"
            );
        }
    }
    let took = started.elapsed();
    print_line(format!(
        "   200 incomplete handshakes: all closed after {:.1} s",
        took.as_secs_f64()
    ));
    fixture.assert_still_serving();
    Ok(())
}

pub(crate) fn unreadable_stores_are_reported_at_startup() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let SharedFixtures { authority, .. } = shared_fixtures()?;
    let broken = home.path().join("broken.p12");
    let complete =
        std::fs::read(authority.store_path("server", StoreFormat::Pkcs12)).expect("read the file");
    std::fs::write(&broken, &complete[..complete.len() / 2]).expect("write the file");
    let broken = broken.display().to_string();
    let pem = authority
        .store_path("server", StoreFormat::Pem)
        .display()
        .to_string();
    let missing = home.path().join("missing.pem").display().to_string();
    for (form, key, value, reason) in [
        (
            StoreFormat::Jks,
            "ssl.keyStore.password",
            "w.r.o.n.g",
            "keystore password was incorrect",
        ),
        (
            StoreFormat::Pkcs12,
            "ssl.keyStore.password",
            "w.r.o.n.g",
            "keystore password was incorrect",
        ),
        (
            StoreFormat::Pkcs12,
            "ssl.trustStore.password",
            "w.r.o.n.g",
            "keystore password was incorrect",
        ),
        (
            StoreFormat::Jks,
            "ssl.keyStore.type",
            "PEM",
            "not a valid PEM file",
        ),
        (
            StoreFormat::Pkcs12,
            "ssl.keyStore.location",
            &pem,
            "contains no",
        ),
        (
            StoreFormat::Pkcs12,
            "ssl.keyStore.location",
            &broken,
            "not a valid PKCS12 file",
        ),
        (
            StoreFormat::Pem,
            "ssl.keyStore.location",
            &missing,
            "cannot be read",
        ),
        (StoreFormat::Pem, "ssl.crl", "true", "would weaken security"),
    ] {
        let (setup, _claim) = setup_with_secure_port(&home.path().join("server"), authority, form);
        let mut setup = setup.with_config(key, value);
        if value == pem {
            setup = setup.with_config("ssl.keyStore.type", "JKS");
        }
        let Err(refused) = setup.try_start()? else {
            panic!("{key}={value}: the server started");
        };
        assert_eq!(refused.code, Some(2), "{}", refused.log);
        let expected = if value == pem {
            "the file is in PEM format"
        } else {
            reason
        };
        assert!(
            refused.log.contains(expected),
            "{key}={value}:\n{}",
            refused.log
        );
        assert!(!refused.log.contains("w.r.o.n.g"), "{}", refused.log);
        print_line(format!(
            "   refused with {key} of a {form:?} store: {expected}"
        ));
    }
    Ok(())
}

/// Sets every configuration key that holds a secret, and checks that no secret appears in a log
/// line or a response.
pub(crate) fn cve_2026_24308_passwords_are_not_disclosed() -> Result<(), SkipReason> {
    const SUPERUSER_DIGEST: &str = "super:c4n4ryOfTheSuperDigest=";
    let home = tempfile::tempdir().expect("create a temporary directory");
    let SharedFixtures { authority, .. } = shared_fixtures()?;
    let (setup, claim) =
        setup_with_secure_port(&home.path().join("server"), authority, StoreFormat::Pkcs12);
    let mut setup: ServerSetup = setup
        .with_property(
            "zookeeper.DigestAuthenticationProvider.superDigest",
            SUPERUSER_DIGEST,
        )
        .with_env_var("RUST_LOG", "trace");
    for (key, value) in authority.config_entries("ssl.quorum", "server", StoreFormat::Jks) {
        setup = setup.with_config(&key, &value);
    }
    let secured = start((setup, claim))?;
    let own = authority
        .store_path("client", StoreFormat::Pem)
        .display()
        .to_string();
    let trust = authority.store_path("trust", StoreFormat::Pem);
    for address in [secured.address(), secured.server.connect_string()] {
        send_srvr_over_tls(&address, &trust, &["-cert", &own, "-key", &own]);
        send_srvr_over_tls(&address, &trust, &[]);
    }
    secured.server.send_signal(rustix::process::Signal::HUP);
    let mut printed = String::new();
    for word in [
        "conf", "envi", "cons", "stat", "srvr", "mntr", "dump", "wchs", "dirs", "hash",
    ] {
        printed += &secured
            .server
            .four_letter_word(word)
            .expect("send the four-letter word");
    }
    secured.server.wait_for_log("the TLS keys and certificates");
    printed += &secured.server.read_log();
    for secret in [STORE_PASSWORD, "c4n4ry"] {
        assert!(!printed.contains(secret), "{secret} is in:\n{printed}");
    }
    Ok(())
}
