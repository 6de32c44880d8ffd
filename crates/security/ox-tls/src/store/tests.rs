use super::*;

fn golden_file_path(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("tests/golden")
        .join(name)
}

fn new_store_file(path: PathBuf, password: &str) -> StoreFile {
    let kind = match path.extension().and_then(|extension| extension.to_str()) {
        Some("pem") => StoreKind::Pem,
        _ => StoreKind::Binary,
    };
    let password = StorePassword::Text(Secret::new(password));
    StoreFile {
        path,
        kind,
        password,
    }
}

/// Returns the subject of the first certificate.
fn first_certificate_subject(certificates: &[CertificateDer<'_>]) -> String {
    crate::certificate_subject(&certificates[0]).unwrap()
}

#[test]
fn keys_load_from_every_store_format() {
    for (name, owner) in [
        ("key.jks", "CN=zk1,O=Oxkeeper"),
        ("key.p12", "CN=zk1,O=Oxkeeper"),
        ("legacy.p12", "CN=legacy"),
        ("openssl.p12", "CN=ossl"),
        ("p521.p12", "CN=p521"),
        ("plain.pem", "CN=ossl"),
        ("sec1.pem", "CN=ossl"),
        ("sealed.pem", "CN=ossl"),
        ("sealed-old.pem", "CN=ossl"),
    ] {
        let entry = new_store_file(golden_file_path(name), "changeit").load_keys();
        let entry = entry.unwrap_or_else(|error| panic!("{error}")).remove(0);
        assert_eq!(first_certificate_subject(&entry.chain), owner, "{name}");
        let key = rustls::crypto::aws_lc_rs::sign::any_supported_type(&entry.key);
        let key = rustls::sign::CertifiedKey::new(entry.chain, key.unwrap());
        key.keys_match()
            .unwrap_or_else(|error| panic!("{name}: {error}"));
    }
}

#[test]
fn trusted_certificates_load_from_trust_stores_and_key_stores() {
    for (name, owner) in [
        ("trust.jks", "CN=zk1,O=Oxkeeper"),
        ("trust.p12", "CN=zk1,O=Oxkeeper"),
        ("openssl-trust.p12", "CN=ossl"),
        ("plain.pem", "CN=ossl"),
        ("key.jks", "CN=zk1,O=Oxkeeper"),
        ("key.p12", "CN=zk1,O=Oxkeeper"),
    ] {
        let trusted =
            new_store_file(golden_file_path(name), "changeit").load_trusted_certificates();
        let trusted = trusted.unwrap_or_else(|error| panic!("{error}"));
        assert_eq!(
            (trusted.len(), first_certificate_subject(&trusted).as_str()),
            (1, owner),
            "{name}"
        );
    }
}

#[track_caller]
fn assert_error_reason<T>(result: Result<T, StoreError>, expected: &str) {
    let Err(error) = result else {
        panic!("expected an error");
    };
    let text = error.to_string();
    assert!(text.contains(expected), "{text}");
    assert!(!text.contains("canary"), "{text}");
}

#[test]
fn wrong_password_is_reported() {
    for name in [
        "key.jks",
        "key.p12",
        "legacy.p12",
        "openssl.p12",
        "sealed.pem",
        "sealed-old.pem",
    ] {
        for password in ["canary", ""] {
            let reason = "password was incorrect";
            assert_error_reason(
                new_store_file(golden_file_path(name), password).load_keys(),
                reason,
            );
        }
    }
}

#[test]
fn wrong_format_is_identified() {
    let dir = tempfile::tempdir().unwrap();
    let check = |name: &str, bytes: &[u8], kind: StoreKind, expected: &str| {
        let path = dir.path().join(name);
        std::fs::write(&path, bytes).unwrap();
        let store = StoreFile {
            kind,
            ..new_store_file(path, "changeit")
        };
        assert_error_reason(store.load_keys(), expected);
    };
    let pem = std::fs::read(golden_file_path("plain.pem")).unwrap();
    let jks = std::fs::read(golden_file_path("key.jks")).unwrap();
    let p12 = std::fs::read(golden_file_path("key.p12")).unwrap();
    check(
        "pem.jks",
        &pem,
        StoreKind::Binary,
        "the file is in PEM format",
    );
    check("jks.pem", &jks, StoreKind::Pem, "binary");
    check("empty.p12", b"", StoreKind::Binary, "the file is empty");
    check("garbage.p12", b"garbage", StoreKind::Binary, "0x67");
    check("empty.pem", b"", StoreKind::Pem, "contains no private key");
    check(
        "jceks",
        &[0xce; 40],
        StoreKind::Binary,
        "keytool -importkeystore",
    );
    let trust = std::fs::read(golden_file_path("trust.jks")).unwrap();
    check(
        "trust.jks",
        &trust,
        StoreKind::Binary,
        "contains no private key",
    );
    let missing = new_store_file(dir.path().join("missing.p12"), "").load_keys();
    assert_error_reason(missing, "cannot be read: No such file");
    for (complete, kind) in [
        (jks, StoreKind::Binary),
        (p12, StoreKind::Binary),
        (pem, StoreKind::Pem),
    ] {
        // A PEM file is still valid without its last line, so stop short of it.
        for length in (0..complete.len() - 30).step_by(7) {
            let path = dir.path().join("cut");
            std::fs::write(&path, &complete[..length]).unwrap();
            let store = StoreFile {
                kind,
                ..new_store_file(path, "changeit")
            };
            assert!(store.load_keys().is_err(), "{length} of {}", complete.len());
        }
    }
}

#[test]
fn password_file_may_end_with_one_newline() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("password");
    for (text, is_valid) in [
        ("changeit", true),
        ("changeit\n", true),
        ("changeit\r\n", true),
        ("changeit\n\n", false),
        (" changeit", false),
    ] {
        std::fs::write(&path, text).unwrap();
        let store = StoreFile {
            password: StorePassword::File(path.clone()),
            ..new_store_file(golden_file_path("key.p12"), "")
        };
        assert_eq!(store.load_keys().is_ok(), is_valid, "{text:?}");
        assert_eq!(store.file_paths().count(), 2);
    }
    std::fs::remove_file(&path).unwrap();
    let store = StoreFile {
        password: StorePassword::File(path),
        ..new_store_file(golden_file_path("key.p12"), "")
    };
    assert_error_reason(store.load_keys(), "password: cannot be read");
}

fn read_encrypted_key(scheme: &str) -> String {
    std::fs::read_to_string(golden_file_path(&format!("encrypted/{scheme}.pem"))).unwrap()
}

#[test]
fn keys_decrypt_with_every_scheme_that_java_supports() {
    let plain = new_store_file(golden_file_path("plain.pem"), "").load_keys();
    let expected = plain.unwrap().remove(0).key;
    let parse =
        |text: &str, password| pem::parse_private_key(text.as_bytes(), &Secret::new(password));
    for scheme in [
        "PBE-MD5-DES",
        "PBE-SHA1-3DES",
        "PBE-SHA1-RC2-40",
        "PBE-SHA1-RC2-128",
        "PBE-SHA1-RC4-40",
        "PBE-SHA1-RC4-128",
        "hmacWithSHA512-224",
        "hmacWithSHA512-256",
    ] {
        let text = read_encrypted_key(scheme);
        for text in [&text, &text.replace("ENCRYPTED ", "")] {
            assert_eq!(parse(text, "changeit").unwrap(), expected, "{scheme}");
        }
        for password in ["canary", ""] {
            let error = parse(&text, password).unwrap_err();
            assert!(
                matches!(error, StoreErrorKind::Password),
                "{scheme}: {error}"
            );
        }
    }
    let error = parse(&read_encrypted_key("PBE-SHA1-2DES"), "changeit").unwrap_err();
    let reason = "unsupported algorithm 1.2.840.113549.1.12.1.4; convert it";
    assert!(error.to_string().contains(reason), "{error}");
}

#[test]
fn excessive_iteration_count_is_rejected() {
    // PBE-SHA1-3DES with a salt of one byte, 2^31 - 1 iterations and no data.
    let der = b"\x30\x1b\x30\x17\x06\x0a\x2a\x86\x48\x86\xf7\x0d\x01\x0c\x01\x03\
                \x30\x09\x04\x01\x00\x02\x04\x7f\xff\xff\xff\x04\x00";
    let error = encrypted_key::decrypt(der, &Secret::default()).unwrap_err();
    assert!(error.to_string().contains("count is 2147483647"), "{error}");
}

#[test]
fn jks_key_with_another_password_is_skipped() {
    let store = new_store_file(golden_file_path("two-passwords.jks"), "changeit");
    let keys = store.load_keys().unwrap();
    let subjects = keys.iter().map(|key| first_certificate_subject(&key.chain));
    assert_eq!(subjects.collect::<Vec<_>>(), ["CN=open"]);
    assert_eq!(store.load_trusted_certificates().unwrap().len(), 2);
}
