use std::io;
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose,
};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use super::*;
use crate::{
    ClientAuth, HandshakeError, HostVerificationRules, MaybeTlsStream, MemberHostNames, QuorumTls,
    Secret, StoreFile, StoreKind, StorePassword, StoreReloader, TlsVersion,
};

mod key_choice;
mod renewal;
mod revocation;
mod weak;

/// A test CA and a directory for the certificate files that it issues.
struct TestCa {
    dir: tempfile::TempDir,
    issuer: Issuer<'static, KeyPair>,
}

impl TestCa {
    fn new() -> Self {
        Self::with_params(|_| {})
    }

    /// Creates a CA, applying `modify` to its certificate parameters before signing.
    fn with_params(modify: impl FnOnce(&mut CertificateParams)) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let key = KeyPair::generate().unwrap();
        let mut params = CertificateParams::new(vec!["localhost".to_owned()]).unwrap();
        params
            .distinguished_name
            .push(DnType::CommonName, dir.path().display().to_string());
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        modify(&mut params);
        let certificate = params.self_signed(&key).unwrap();
        fs::write(dir.path().join("trust.pem"), certificate.pem()).unwrap();
        let directly_trusted = key.serialize_pem() + &certificate.pem();
        fs::write(dir.path().join("itself.pem"), directly_trusted).unwrap();
        let issuer = Issuer::new(params, key);
        Self { dir, issuer }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Issues a certificate and writes it to a PEM file with its key.
    fn issue_certificate(
        &self,
        file: &str,
        modify: impl FnOnce(&mut CertificateParams),
    ) -> PathBuf {
        let mut params = CertificateParams::new(vec!["localhost".to_owned()]).unwrap();
        params
            .distinguished_name
            .push(DnType::CommonName, "a server");
        modify(&mut params);
        let key = KeyPair::generate().unwrap();
        let certificate = params.signed_by(&key, &self.issuer).unwrap();
        let path = self.path(file);
        fs::write(&path, key.serialize_pem() + &certificate.pem()).unwrap();
        path
    }

    fn settings_with_key(&self, key: PathBuf) -> TlsContextSettings {
        TlsContextSettings {
            key_store: pem_store_file(key),
            trust_store: Some(pem_store_file(self.path("trust.pem"))),
            client_key_store: None,
            server_trust_store: None,
            crls: None,
            host_rules: HostVerificationRules::ZooKeeper,
            protocols: vec![TlsVersion::Tls12, TlsVersion::Tls13],
            suites: Vec::new(),
            client_auth: ClientAuth::Need,
            check_server_host: true,
            check_client_host: true,
            refuse_weak: false,
            reload: true,
        }
    }
}

fn pem_store_file(path: PathBuf) -> StoreFile {
    StoreFile {
        path,
        kind: StoreKind::Pem,
        password: StorePassword::Text(Secret::default()),
    }
}

fn new_quorum_tls(settings: TlsContextSettings, hosts: &[&str]) -> QuorumTls {
    QuorumTls {
        context: Arc::new(TlsContext::load(settings).unwrap()),
        connects_with_tls: true,
        accepts_plaintext: false,
        detection: Duration::from_secs(5),
        accepts_joiners: false,
        checks_source: false,
        hosts: MemberHostNames::new(hosts.iter().map(|&host| host.to_owned())),
        own_hosts: MemberHostNames::new(["localhost".to_owned()]),
    }
}

/// Opens one connection and returns the TLS handshake results of both the client and the server.
async fn run_handshake(
    dialer: &QuorumTls,
    hosts: &[&str],
    acceptor: &QuorumTls,
) -> (
    Result<MaybeTlsStream, HandshakeError>,
    Result<MaybeTlsStream, HandshakeError>,
) {
    let listener = TcpListener::bind(("127.0.0.1", 0)).await.unwrap();
    let address = listener.local_addr().unwrap();
    let hosts: Vec<_> = hosts.iter().map(|&host| host.to_owned()).collect();
    let dial = async {
        let mut stream = dialer
            .connect(TcpStream::connect(address).await.unwrap(), &hosts)
            .await?;
        // With TLS 1.3, the client only learns from the first read whether its certificate was
        // accepted.
        let mut response = [0; 4];
        stream
            .write_all(b"ping")
            .await
            .map_err(HandshakeError::from_io)?;
        stream.flush().await.map_err(HandshakeError::from_io)?;
        stream
            .read_exact(&mut response)
            .await
            .map_err(HandshakeError::from_io)?;
        Ok(stream)
    };
    let accept = async {
        let (stream, _) = listener.accept().await.unwrap();
        let mut stream = acceptor.accept(stream).await?;
        let mut request = [0; 4];
        stream
            .read_exact(&mut request)
            .await
            .map_err(HandshakeError::from_io)?;
        stream
            .write_all(&request)
            .await
            .map_err(HandshakeError::from_io)?;
        stream.flush().await.map_err(HandshakeError::from_io)?;
        Ok(stream)
    };
    tokio::join!(dial, accept)
}

#[track_caller]
fn assert_fails_with(result: Result<MaybeTlsStream, HandshakeError>, expected: &str) {
    let text = result.expect_err("the handshake should fail").to_string();
    assert!(text.contains(expected), "{text}");
}

#[tokio::test]
async fn peers_with_same_ca_connect_with_either_tls_version() {
    let authority = TestCa::new();
    let settings = authority.settings_with_key(authority.issue_certificate("own.pem", |_| {}));
    let acceptor = new_quorum_tls(settings.clone(), &["localhost"]);
    for protocol in [TlsVersion::Tls12, TlsVersion::Tls13] {
        let protocols = vec![protocol];
        let dialer = new_quorum_tls(
            TlsContextSettings {
                protocols,
                ..settings.clone()
            },
            &[],
        );
        let (dialed, accepted) = run_handshake(&dialer, &["localhost"], &acceptor).await;
        assert!(matches!(dialed.unwrap(), MaybeTlsStream::Tls(_)));
        assert!(matches!(accepted.unwrap(), MaybeTlsStream::Tls(_)));
    }
}

#[tokio::test]
async fn handshake_fails_without_common_tls_version() {
    let authority = TestCa::new();
    let settings = authority.settings_with_key(authority.issue_certificate("own.pem", |_| {}));
    let only = |protocol| {
        let protocols = vec![protocol];
        new_quorum_tls(
            TlsContextSettings {
                protocols,
                ..settings.clone()
            },
            &["localhost"],
        )
    };
    let (old, new) = (only(TlsVersion::Tls12), only(TlsVersion::Tls13));
    let (dialed, accepted) = run_handshake(&old, &["localhost"], &new).await;
    assert_fails_with(dialed, "alert");
    assert_fails_with(accepted, "no TLS version or cipher suite");
}

#[tokio::test]
async fn certificate_from_other_ca_is_rejected_on_both_sides() {
    let (authority, other) = (TestCa::new(), TestCa::new());
    let own = new_quorum_tls(
        authority.settings_with_key(authority.issue_certificate("own.pem", |_| {})),
        &["localhost"],
    );
    let foreign = other.settings_with_key(other.issue_certificate("own.pem", |_| {}));
    let trusting = TlsContextSettings {
        trust_store: Some(pem_store_file(authority.path("trust.pem"))),
        ..foreign.clone()
    };
    let (dialed, accepted) = run_handshake(
        &new_quorum_tls(trusting, &["localhost"]),
        &["localhost"],
        &own,
    )
    .await;
    assert_fails_with(accepted, "UnknownIssuer");
    assert_fails_with(dialed, "alert");
    let (dialed, accepted) = run_handshake(
        &own,
        &["localhost"],
        &new_quorum_tls(foreign, &["localhost"]),
    )
    .await;
    assert_fails_with(dialed, "UnknownIssuer");
    assert_fails_with(accepted, "does not trust our certificate");
}

#[tokio::test]
async fn expired_or_wrong_usage_certificates_are_rejected() {
    let authority = TestCa::new();
    let own = new_quorum_tls(
        authority.settings_with_key(authority.issue_certificate("own.pem", |_| {})),
        &["localhost"],
    );
    let yesterday = SystemTime::now() - Duration::from_secs(86_400);
    let expired =
        authority.issue_certificate("expired.pem", |params| params.not_after = yesterday.into());
    let expired = new_quorum_tls(authority.settings_with_key(expired), &["localhost"]);
    assert_fails_with(
        run_handshake(&expired, &["localhost"], &own).await.1,
        "certificate expired",
    );
    assert_fails_with(
        run_handshake(&own, &["localhost"], &expired).await.0,
        "certificate expired",
    );
    let serving = authority.issue_certificate("serving.pem", |params| {
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    });
    let serving = new_quorum_tls(authority.settings_with_key(serving), &["localhost"]);
    assert_fails_with(
        run_handshake(&serving, &["localhost"], &own).await.1,
        "does not allow extended key usage",
    );
    run_handshake(&own, &["localhost"], &serving)
        .await
        .0
        .unwrap();
}

#[tokio::test]
async fn certificate_must_match_an_ensemble_host() {
    let authority = TestCa::new();
    let settings = authority.settings_with_key(authority.issue_certificate("own.pem", |_| {}));
    let own = new_quorum_tls(settings.clone(), &["localhost"]);
    let (dialed, _) = run_handshake(&own, &["zk1"], &own).await;
    assert_fails_with(dialed, "CN=a server does not match zk1");
    let elsewhere = new_quorum_tls(settings.clone(), &["zk1", "zk2"]);
    let (_, accepted) = run_handshake(&own, &["localhost"], &elsewhere).await;
    assert_fails_with(accepted, "does not match zk1, zk2");
    // The certificate is accepted when host name verification is off.
    let unchecked = TlsContextSettings {
        check_server_host: false,
        check_client_host: false,
        ..settings
    };
    let unchecked = new_quorum_tls(unchecked, &[]);
    run_handshake(&unchecked, &["zk1"], &unchecked)
        .await
        .0
        .unwrap();
}

#[tokio::test]
async fn ip_certificate_matches_host_resolving_to_that_ip() {
    let authority = TestCa::new();
    let by_address = authority.issue_certificate("address.pem", |params| {
        let address = std::net::IpAddr::from([127, 0, 0, 1]);
        params.subject_alt_names = vec![rcgen::SanType::IpAddress(address)];
    });
    let settings = authority.settings_with_key(by_address);
    let own = new_quorum_tls(settings.clone(), &["localhost"]);
    let (dialed, accepted) = run_handshake(&own, &["localhost"], &own).await;
    dialed.unwrap();
    accepted.unwrap();
    let mut elsewhere = new_quorum_tls(settings, &["192.0.2.1"]);
    assert_fails_with(
        run_handshake(&own, &["localhost"], &elsewhere).await.1,
        "does not match 192.0.2.1",
    );
    elsewhere.accepts_joiners = true;
    run_handshake(&own, &["localhost"], &elsewhere)
        .await
        .1
        .unwrap();
    let unmatched = authority.settings_with_key(authority.issue_certificate("unnamed.pem", |_| {}));
    let (_, accepted) =
        run_handshake(&new_quorum_tls(unmatched, &[]), &["localhost"], &elsewhere).await;
    assert_fails_with(accepted, "does not match 192.0.2.1");
}

#[tokio::test]
async fn member_certificate_must_match_source_address() {
    let authority = TestCa::new();
    let settings = authority.settings_with_key(authority.issue_certificate("own.pem", |_| {}));
    let mut acceptor = new_quorum_tls(settings, &["localhost", "192.0.2.1"]);
    // The peer connects from 127.0.0.1.
    for (names, matches_source) in [
        (&["localhost"][..], true),
        (&["192.0.2.1", "127.0.0.1"], true),
        (&["192.0.2.1"], false),
    ] {
        let key = authority.issue_certificate("peer.pem", |params| {
            let names: Vec<_> = names.iter().map(|&name| name.to_owned()).collect();
            params.subject_alt_names = CertificateParams::new(names).unwrap().subject_alt_names;
        });
        let peer = new_quorum_tls(authority.settings_with_key(key), &[]);
        acceptor.checks_source = false;
        run_handshake(&peer, &["localhost"], &acceptor)
            .await
            .1
            .unwrap();
        acceptor.checks_source = true;
        let (_, accepted) = run_handshake(&peer, &["localhost"], &acceptor).await;
        if matches_source {
            drop(accepted.unwrap())
        } else {
            assert_fails_with(accepted, "does not match its source address 127.0.0.1")
        }
    }
}

#[test]
fn host_error_has_no_control_characters() {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, "a\nb");
    let own = params.self_signed(&KeyPair::generate().unwrap()).unwrap();
    let error = crate::verify_peer_address(
        own.der(),
        ([127, 0, 0, 1], 0).into(),
        HostVerificationRules::Jdk,
    );
    assert!(error.unwrap_err().to_string().contains("CN=a\u{fffd}b"));
}

#[tokio::test]
async fn oversized_names_are_neither_formatted_nor_logged() {
    let authority = TestCa::new();
    let own = authority.settings_with_key(authority.issue_certificate("own.pem", |_| {}));
    let own = new_quorum_tls(own, &["localhost"]);
    let long_type = authority.issue_certificate("type.pem", |params| {
        let oid = DnType::CustomDnType(vec![1; 5000]);
        params.distinguished_name.push(oid, "a");
    });
    let peer = new_quorum_tls(authority.settings_with_key(long_type), &[]);
    assert_fails_with(
        run_handshake(&peer, &["localhost"], &own).await.1,
        "object identifier",
    );
    let long_value = authority.issue_certificate("value.pem", |params| {
        params
            .distinguished_name
            .push(DnType::CommonName, "a".repeat(20_000));
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    });
    let peer = new_quorum_tls(authority.settings_with_key(long_value), &[]);
    let error = run_handshake(&peer, &["localhost"], &own)
        .await
        .1
        .unwrap_err()
        .to_string();
    assert!(
        error.contains("aaa... does not allow") && error.len() < 1000,
        "{error}"
    );
}

#[tokio::test]
async fn missing_client_certificate_is_accepted_unless_required() {
    let authority = TestCa::new();
    let settings = authority.settings_with_key(authority.issue_certificate("own.pem", |_| {}));
    for (client_auth, gets_in) in [
        (ClientAuth::None, true),
        (ClientAuth::Want, true),
        (ClientAuth::Need, false),
    ] {
        let acceptor = new_quorum_tls(
            TlsContextSettings {
                client_auth,
                ..settings.clone()
            },
            &["localhost"],
        );
        let mut anonymous = new_quorum_tls(settings.clone(), &["localhost"]);
        let mut config = (*anonymous.context.client_config()).clone();
        config.client_auth_cert_resolver = Arc::new(NoCertificate);
        let context = TlsContext::load(settings.clone()).unwrap();
        Arc::get_mut(&mut context.configs.lock()).unwrap().client = Arc::new(config);
        anonymous.context = Arc::new(context);
        let (_, accepted) = run_handshake(&anonymous, &["localhost"], &acceptor).await;
        if gets_in {
            drop(accepted.unwrap())
        } else {
            assert_fails_with(accepted, "required client certificate")
        }
    }
}

#[derive(Debug)]
struct NoCertificate;

impl rustls::client::ResolvesClientCert for NoCertificate {
    fn resolve(&self, _: &[&[u8]], _: &[rustls::SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        None
    }

    fn has_certs(&self) -> bool {
        false
    }
}

#[tokio::test]
async fn plaintext_is_accepted_only_with_port_unification() {
    let authority = TestCa::new();
    let settings = authority.settings_with_key(authority.issue_certificate("own.pem", |_| {}));
    let strict = new_quorum_tls(settings.clone(), &["localhost"]);
    let mut both = new_quorum_tls(settings, &["localhost"]);
    both.accepts_plaintext = true;
    both.connects_with_tls = false;
    let (_, accepted) = run_handshake(&both, &["localhost"], &strict).await;
    assert_fails_with(accepted, "not a TLS record");
    let (dialed, accepted) = run_handshake(&both, &["localhost"], &both).await;
    assert!(matches!(dialed.unwrap(), MaybeTlsStream::Plain(_)));
    assert!(matches!(accepted.unwrap(), MaybeTlsStream::Plain(_)));
    let (_, accepted) = run_handshake(&strict, &["localhost"], &both).await;
    assert!(matches!(accepted.unwrap(), MaybeTlsStream::Tls(_)));
}

#[tokio::test(start_paused = true)]
async fn silent_peer_is_treated_as_plaintext() {
    let authority = TestCa::new();
    let mut both = new_quorum_tls(
        authority.settings_with_key(authority.issue_certificate("own.pem", |_| {})),
        &[],
    );
    both.accepts_plaintext = true;
    let listener = TcpListener::bind(("127.0.0.1", 0)).await.unwrap();
    let _silent = TcpStream::connect(listener.local_addr().unwrap())
        .await
        .unwrap();
    let accepted = both.accept(listener.accept().await.unwrap().0).await;
    assert!(matches!(accepted.unwrap(), MaybeTlsStream::Plain(_)));
}

#[tokio::test]
async fn directly_trusted_certificate_may_be_a_ca() {
    let own = TestCa::new();
    let settings = own.settings_with_key(own.path("itself.pem"));
    let own = new_quorum_tls(settings, &["localhost"]);
    let (dialed, accepted) = run_handshake(&own, &["localhost"], &own).await;
    dialed.unwrap();
    accepted.unwrap();
}

/// Certificates signed by a trusted non-CA certificate are not trusted.
#[tokio::test]
async fn trusted_non_ca_certificate_cannot_issue_certificates() {
    let non_ca: [fn(&mut CertificateParams); 3] = [
        |params| params.is_ca = IsCa::NoCa,
        |params| params.is_ca = IsCa::ExplicitNoCa,
        |params| params.key_usages = vec![KeyUsagePurpose::DigitalSignature],
    ];
    for change in non_ca {
        let pinned = TestCa::with_params(change);
        let directly_trusted = pinned.settings_with_key(pinned.path("itself.pem"));
        let acceptor = new_quorum_tls(directly_trusted.clone(), &["localhost"]);
        let dialer = new_quorum_tls(directly_trusted, &["localhost"]);
        let (dialed, accepted) = run_handshake(&dialer, &["localhost"], &acceptor).await;
        dialed.unwrap();
        accepted.unwrap();
        let issued = pinned.settings_with_key(pinned.issue_certificate("minted.pem", |_| {}));
        let issued = new_quorum_tls(issued, &["localhost"]);
        assert_fails_with(
            run_handshake(&issued, &["localhost"], &acceptor).await.1,
            "UnknownIssuer",
        );
        assert_fails_with(
            run_handshake(&dialer, &["localhost"], &issued).await.0,
            "UnknownIssuer",
        );
    }
}

#[tokio::test]
async fn host_verification_follows_membership_changes() {
    let authority = TestCa::new();
    let settings = authority.settings_with_key(authority.issue_certificate("own.pem", |_| {}));
    let dialer = new_quorum_tls(settings.clone(), &["localhost"]);
    let acceptor = new_quorum_tls(settings, &["elsewhere.invalid"]);
    let (_, accepted) = run_handshake(&dialer, &["localhost"], &acceptor).await;
    assert_fails_with(accepted, "elsewhere.invalid");
    acceptor.hosts.set_hosts(["localhost".to_owned()]);
    run_handshake(&dialer, &["localhost"], &acceptor)
        .await
        .1
        .unwrap();
    acceptor.hosts.set_hosts([]);
    let (_, accepted) = run_handshake(&dialer, &["localhost"], &acceptor).await;
    assert!(matches!(accepted, Err(HandshakeError::Host { .. })));
}

#[tokio::test]
async fn changed_stores_are_reloaded_and_invalid_ones_ignored() {
    let authority = TestCa::new();
    let path = authority.issue_certificate("own.pem", |_| {});
    let dialer = new_quorum_tls(authority.settings_with_key(path.clone()), &["localhost"]);
    let acceptor = new_quorum_tls(authority.settings_with_key(path.clone()), &["localhost"]);
    let mut reloader = StoreReloader::new(Arc::clone(&acceptor.context));
    assert!(!reloader.reload(false).unwrap());
    authority.issue_certificate("own.pem", |params| {
        params.distinguished_name = rcgen::DistinguishedName::new();
        params
            .distinguished_name
            .push(DnType::CommonName, "renewed");
    });
    assert!(reloader.reload(false).unwrap());
    assert!(!reloader.reload(false).unwrap());
    let MaybeTlsStream::Tls(stream) = run_handshake(&dialer, &["localhost"], &acceptor)
        .await
        .0
        .unwrap()
    else {
        panic!("expected a TLS stream");
    };
    let shown = stream.get_ref().1.peer_certificates().unwrap();
    assert_eq!(crate::certificate_subject(&shown[0]).unwrap(), "CN=renewed");

    fs::write(&path, "-----BEGIN").unwrap();
    reloader.reload(false).unwrap_err();
    assert!(
        !reloader.reload(false).unwrap(),
        "the error is reported once"
    );
    run_handshake(&dialer, &["localhost"], &acceptor)
        .await
        .0
        .unwrap();
    reloader.reload(true).unwrap_err();
}

#[test]
fn mismatched_key_and_certificate_are_rejected() {
    let authority = TestCa::new();
    let first = authority.issue_certificate("first.pem", |_| {});
    let second = authority.issue_certificate("second.pem", |_| {});
    let (first, second) = (
        fs::read_to_string(first).unwrap(),
        fs::read_to_string(second).unwrap(),
    );
    let key = first.split("-----BEGIN CERTIFICATE").next().unwrap();
    let certificate = second.split("-----END PRIVATE KEY-----").nth(1).unwrap();
    let mixed = authority.path("mixed.pem");
    fs::write(&mixed, format!("{key}{certificate}")).unwrap();
    let error = TlsContext::load(authority.settings_with_key(mixed))
        .unwrap_err()
        .to_string();
    assert!(error.contains("mixed.pem: unusable private key"), "{error}");
    let suites = vec![TlsCipherSuite::from_name("TLS_AES_128_GCM_SHA256").unwrap()];
    let protocols = vec![TlsVersion::Tls12];
    let own = authority.path("first.pem");
    let settings = TlsContextSettings {
        suites,
        protocols,
        ..authority.settings_with_key(own)
    };
    let error = TlsContext::load(settings).unwrap_err();
    assert!(matches!(error, LoadError::Suites(_)), "{error}");
}

#[tokio::test]
async fn malformed_or_missing_handshake_fails_without_panic() {
    let authority = TestCa::new();
    let own = new_quorum_tls(
        authority.settings_with_key(authority.issue_certificate("own.pem", |_| {})),
        &[],
    );
    for garbage in [
        &b"GET / HTTP/1.0\r\n\r\n"[..],
        &[0x16, 3, 1, 0xff, 0xff],
        &[0; 100],
        b"",
    ] {
        let listener = TcpListener::bind(("127.0.0.1", 0)).await.unwrap();
        let mut foreign = TcpStream::connect(listener.local_addr().unwrap())
            .await
            .unwrap();
        foreign.write_all(garbage).await.unwrap();
        foreign.shutdown().await.unwrap();
        let error = own
            .accept(listener.accept().await.unwrap().0)
            .await
            .unwrap_err();
        match error {
            HandshakeError::Tls(_) => {}
            HandshakeError::Io(error) => assert_eq!(error.kind(), io::ErrorKind::UnexpectedEof),
            other => panic!("{other}"),
        }
    }
}
