//! Tests for CRLs and for separate stores on incoming and outgoing connections.

use rcgen::{
    CertificateRevocationListParams, CrlDistributionPoint, CrlIssuingDistributionPoint, CrlScope,
    KeyIdMethod, RevokedCertParams,
};

use super::*;

const ONE_DAY: Duration = Duration::from_secs(86_400);

/// Returns a PEM-encoded CRL that revokes the certificate with serial number 7.
pub(super) fn issue_crl(
    issuer_ca: &TestCa,
    modify: impl FnOnce(&mut CertificateRevocationListParams),
) -> String {
    let now = SystemTime::now();
    let mut params = CertificateRevocationListParams {
        this_update: (now - 2 * ONE_DAY).into(),
        next_update: (now + ONE_DAY).into(),
        crl_number: 1.into(),
        issuing_distribution_point: None,
        revoked_certs: vec![RevokedCertParams {
            serial_number: 7.into(),
            revocation_time: (now - ONE_DAY).into(),
            reason_code: None,
            invalidity_date: None,
        }],
        key_identifier_method: KeyIdMethod::Sha256,
    };
    modify(&mut params);
    params.signed_by(&issuer_ca.issuer).unwrap().pem().unwrap()
}

#[tokio::test]
async fn certificate_requires_current_crl_that_does_not_revoke_it() {
    let named = |params: &mut CertificateParams| {
        params.distinguished_name.push(DnType::CommonName, "ca");
    };
    let (authority, impostor) = (TestCa::with_params(named), TestCa::with_params(named));
    let peer = |serial: u64| {
        let key = authority.issue_certificate(&format!("{serial}.pem"), |params| {
            params.serial_number = Some(serial.into());
            let uris = vec!["http://ca.invalid/a".to_owned()];
            params.crl_distribution_points = vec![CrlDistributionPoint { uris }];
        });
        new_quorum_tls(authority.settings_with_key(key), &["localhost"])
    };
    let (revoked, good) = (peer(7), peer(8));
    let current = issue_crl(&authority, |_| {});
    let expired = issue_crl(&authority, |params| {
        params.next_update = (SystemTime::now() - ONE_DAY).into();
    });
    let scoped = |point: &str, scope| {
        issue_crl(&authority, |params| {
            let uris = vec![format!("http://ca.invalid/{point}")];
            params.issuing_distribution_point = Some(CrlIssuingDistributionPoint {
                distribution_point: CrlDistributionPoint { uris },
                scope: Some(scope),
            });
        })
    };
    let missing = Some("no CRL signed by CN=ca");
    for (lists, peer, refusal) in [
        (current.clone(), &good, None),
        (
            current.clone(),
            &revoked,
            Some("(serial number 7) is revoked"),
        ),
        (expired.clone(), &good, Some("expired or not yet valid CRL")),
        (expired + &current, &good, None),
        (issue_crl(&impostor, |_| {}), &good, missing),
        (scoped("a", CrlScope::UserCertsOnly), &good, None),
        (scoped("b", CrlScope::UserCertsOnly), &good, missing),
        (scoped("a", CrlScope::CaCertsOnly), &good, missing),
    ] {
        let path = authority.path("crls.pem");
        fs::write(&path, lists).unwrap();
        let settings = TlsContextSettings {
            crls: Some(path),
            ..good.context.settings().clone()
        };
        let checking = new_quorum_tls(settings, &["localhost"]);
        for result in [
            run_handshake(peer, &["localhost"], &checking).await.1,
            run_handshake(&checking, &["localhost"], peer).await.0,
        ] {
            match refusal {
                Some(refusal) => assert_fails_with(result, refusal),
                None => drop(result.unwrap()),
            }
        }
    }
}

#[test]
fn delta_crl_is_rejected_even_if_its_indicator_is_not_critical() {
    let text = issue_crl(&TestCa::new(), |_| {});
    let mut der = x509_parser::pem::parse_x509_pem(text.as_bytes())
        .unwrap()
        .1
        .contents;
    // Turns the extension cRLNumber into deltaCRLIndicator, which has the same syntax.
    let number = der.windows(5).position(|id| id == [6, 3, 0x55, 0x1d, 20]);
    der[number.unwrap() + 4] = 27;
    let error = CrlSet::parse(vec![der]).unwrap_err().to_string();
    assert!(
        error.contains("unsupported extension: 2.5.29.27"),
        "{error}"
    );
}

#[tokio::test]
async fn inbound_and_outbound_connections_use_separate_stores() {
    let (servers, clients) = (TestCa::new(), TestCa::new());
    let shared = servers.settings_with_key(servers.issue_certificate("server.pem", |_| {}));
    let separate = TlsContextSettings {
        client_key_store: Some(pem_store_file(
            clients.issue_certificate("client.pem", |_| {}),
        )),
        server_trust_store: Some(pem_store_file(clients.path("trust.pem"))),
        ..shared.clone()
    };
    let separate = new_quorum_tls(separate, &["localhost"]);
    let (dialed, accepted) = run_handshake(&separate, &["localhost"], &separate).await;
    dialed.unwrap();
    accepted.unwrap();
    let shared = new_quorum_tls(shared, &["localhost"]);
    let (_, accepted) = run_handshake(&shared, &["localhost"], &separate).await;
    assert_fails_with(accepted, "UnknownIssuer");
    clients.issue_certificate("client.pem", |_| {});
    assert!(
        StoreReloader::for_quorum(Arc::new(separate))
            .reload(false)
            .unwrap()
    );
}
