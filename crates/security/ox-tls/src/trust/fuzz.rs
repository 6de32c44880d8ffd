//! The entry point for ox-fuzz.

use std::time::Duration;

use rustls::pki_types::{CertificateDer, UnixTime};
use x509_parser::asn1_rs::{Any, FromDer};

use super::crl::CrlSet;
use super::parsed_certificate::ParsedCertificate;
use super::{path, signature};
use crate::host::{self, HostVerificationRules};
use crate::key_set::Role;
use crate::store;

/// The fixed time at which certificates are validated (2030-01-01), as a duration since the Unix
/// epoch.
const VALIDATION_TIME: Duration = Duration::from_secs(1_893_456_000);

/// Fuzzes the certificate and CRL parsers. The input is a concatenation of DER values: a
/// certificate path from the leaf to the trust anchor, and CRLs. Validation rules are applied even
/// if signatures are invalid, because a fuzzer cannot forge signatures.
pub fn fuzz_certificates(bytes: &[u8]) {
    drop(store::split_crls(bytes).and_then(CrlSet::parse));
    let (mut certificates, mut lists) = (Vec::new(), Vec::new());
    let mut rest = bytes;
    while let Ok((after, _)) = Any::from_der(rest)
        && certificates.len() < path::MAX_CHAIN_LEN
    {
        let der = &rest[..rest.len() - after.len()];
        rest = after;
        match ParsedCertificate::new(der) {
            Ok(certificate) => certificates.push(certificate),
            Err(_) => lists.push(der.to_vec()),
        }
    }
    let crls = CrlSet::parse(lists).ok();
    let now = UnixTime::since_unix_epoch(VALIDATION_TIME);
    let path: Vec<_> = certificates.iter().collect();
    for usage in [Role::Client, Role::Server] {
        drop(path::validate_path(&path, crls.as_ref(), now, usage));
    }
    if let [leaf, issuer, ..] = &certificates[..] {
        drop(signature::verify_certificate_signature(leaf, issuer));
        let leaf = CertificateDer::from(leaf.x509.as_raw());
        for rules in [HostVerificationRules::Jdk, HostVerificationRules::ZooKeeper] {
            host::matches_certificate(&leaf, "zk1.example.com", rules);
        }
    }
}
