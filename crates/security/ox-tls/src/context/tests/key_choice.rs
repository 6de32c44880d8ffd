//! Key stores with several key entries.

use p12_keystore::{Certificate, KeyStore, KeyStoreEntry, PrivateKey, PrivateKeyChain};

use super::*;
use crate::CertificateInfo;
use crate::store::KeyEntry;

/// Issues a certificate with the common name `name`.
fn issue(authority: &TestCa, name: &str, modify: impl FnOnce(&mut CertificateParams)) -> KeyEntry {
    let path = authority.issue_certificate("entry.pem", |params| {
        params.distinguished_name.push(DnType::CommonName, name);
        modify(params);
    });
    load_entry(path)
}

fn load_entry(path: PathBuf) -> KeyEntry {
    pem_store_file(path).load_keys().unwrap().remove(0)
}

fn expire(params: &mut CertificateParams) {
    params.not_after = rcgen::date_time_ymd(2001, 1, 1);
}

/// Writes a PKCS #12 store, and returns settings that use it.
fn write_store(authority: &TestCa, entries: &[&KeyEntry]) -> TlsContextSettings {
    let mut store = KeyStore::new();
    for (index, entry) in entries.iter().enumerate() {
        let alias = index.to_string();
        let key = PrivateKey::from_der(entry.key.secret_der()).unwrap();
        let leaf = Certificate::from_der(&entry.chain[0]).unwrap();
        let chain = PrivateKeyChain::new(alias.as_str(), key, [leaf]);
        store.add_entry(&alias, KeyStoreEntry::PrivateKeyChain(chain));
    }
    let writer = store.writer("").encryption_iterations(1).mac_iterations(1);
    let path = authority.path("store.p12");
    fs::write(&path, writer.write().unwrap()).unwrap();
    let mut settings = authority.settings_with_key(path);
    settings.key_store.kind = StoreKind::Binary;
    settings
}

/// Connects `tls` to itself, and returns the subjects that it presents as server and as client.
async fn presented_subjects(tls: &QuorumTls) -> [String; 2] {
    let (dialed, accepted) = run_handshake(tls, &["localhost"], tls).await;
    [dialed, accepted].map(|stream| {
        let MaybeTlsStream::Tls(stream) = stream.unwrap() else {
            panic!("expected a TLS stream");
        };
        let chain = stream.get_ref().1.peer_certificates().unwrap();
        crate::certificate_subject(&chain[0]).unwrap()
    })
}

/// Checks the choice for both orders of the entries, with both TLS versions.
async fn assert_choice(authority: &TestCa, [a, b]: [&KeyEntry; 2], expected: [&str; 2]) {
    for entries in [[a, b], [b, a]] {
        for protocol in [TlsVersion::Tls12, TlsVersion::Tls13] {
            let mut settings = write_store(authority, &entries);
            settings.protocols = vec![protocol];
            let tls = new_quorum_tls(settings, &["localhost"]);
            assert_eq!(presented_subjects(&tls).await, expected);
        }
    }
}

#[tokio::test]
async fn certificate_that_is_out_of_date_is_not_presented() {
    let authority = TestCa::new();
    let valid = issue(&authority, "valid", |_| {});
    let expired = issue(&authority, "expired", expire);
    let future = issue(&authority, "future", |params| {
        params.not_before = rcgen::date_time_ymd(4000, 1, 1);
    });
    for other in [&expired, &future] {
        assert_choice(&authority, [other, &valid], ["CN=valid"; 2]).await;
    }
}

#[tokio::test]
async fn each_role_uses_the_certificate_with_its_extended_key_usage() {
    let authority = TestCa::new();
    let [server, client] = [
        ("server", ExtendedKeyUsagePurpose::ServerAuth),
        ("client", ExtendedKeyUsagePurpose::ClientAuth),
    ]
    .map(|(name, usage)| issue(&authority, name, |it| it.extended_key_usages = vec![usage]));
    assert_choice(&authority, [&server, &client], ["CN=server", "CN=client"]).await;
}

#[tokio::test]
async fn server_matches_the_host_and_client_matches_the_trusted_ca() {
    let (authority, untrusted) = (TestCa::new(), TestCa::new());
    let name_other_host = |params: &mut CertificateParams| {
        params.subject_alt_names = vec![rcgen::SanType::DnsName("zk.test".try_into().unwrap())];
    };
    let good = issue(&authority, "good", |_| {});
    let other_host = issue(&authority, "other host", |params| {
        name_other_host(params);
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    });
    let other_ca = issue(&untrusted, "other CA", name_other_host);
    for other in [&other_host, &other_ca] {
        assert_choice(&authority, [other, &good], ["CN=good"; 2]).await;
    }
}

#[tokio::test]
async fn key_type_follows_the_cipher_suites() {
    let authority = TestCa::new();
    let ecdsa = issue(&authority, "ecdsa", |_| {});
    let key = KeyPair::generate_for(&rcgen::PKCS_RSA_SHA256).unwrap();
    let mut params = CertificateParams::new(vec!["localhost".to_owned()]).unwrap();
    params.distinguished_name.push(DnType::CommonName, "rsa");
    let certificate = params.signed_by(&key, &authority.issuer).unwrap();
    fs::write(
        authority.path("rsa.pem"),
        key.serialize_pem() + &certificate.pem(),
    )
    .unwrap();
    let rsa = load_entry(authority.path("rsa.pem"));
    for (suite, expected) in [("RSA", "CN=rsa"), ("ECDSA", "CN=ecdsa")] {
        let mut settings = write_store(&authority, &[&ecdsa, &rsa]);
        let name = format!("TLS_ECDHE_{suite}_WITH_AES_128_GCM_SHA256");
        settings.protocols = vec![TlsVersion::Tls12];
        settings.suites = vec![TlsCipherSuite::from_name(&name).unwrap()];
        let tls = new_quorum_tls(settings, &["localhost"]);
        assert_eq!(presented_subjects(&tls).await[0], expected);
    }
}

#[tokio::test]
async fn renewed_entry_is_used_and_reported_after_a_reload() {
    let authority = TestCa::new();
    let expired = issue(&authority, "expired", expire);
    let settings = write_store(&authority, &[&expired]);
    let store = settings.key_store.clone();
    let tls = new_quorum_tls(settings, &["localhost"]);
    assert_eq!(tls.context.certificate_weaknesses().len(), 1);

    write_store(
        &authority,
        &[&expired, &issue(&authority, "renewed", |_| {})],
    );
    assert!(
        StoreReloader::new(Arc::clone(&tls.context))
            .reload(false)
            .unwrap()
    );
    assert_eq!(presented_subjects(&tls).await, ["CN=renewed"; 2]);
    assert_eq!(tls.context.certificate_weaknesses(), [""; 0]);
    let reported = CertificateInfo::load_chain(&store).unwrap();
    assert_eq!(reported[0].subject, "CN=renewed");
}

#[tokio::test]
async fn unusable_entry_is_an_error_only_if_there_is_no_other() {
    let authority = TestCa::new();
    let good = issue(&authority, "good", |_| {});
    let mismatched = KeyEntry {
        key: good.key.clone_key(),
        ..issue(&authority, "mismatched", |_| {})
    };
    assert_choice(&authority, [&mismatched, &good], ["CN=good"; 2]).await;

    let expired = issue(&authority, "expired", expire);
    let load = |entries: &[&KeyEntry]| {
        let mut settings = write_store(&authority, entries);
        settings.refuse_weak = true;
        TlsContext::load(settings).map_err(|error| error.to_string())
    };
    load(&[&expired, &good]).unwrap();
    let error = load(&[&expired, &mismatched]).unwrap_err();
    assert!(error.contains("refuseWeakCertificates"), "{error}");
}
