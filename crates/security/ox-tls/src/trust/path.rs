//! Finds a valid certification path from a peer's certificate to a trust anchor.
//!
//! Invariant: the work per peer is bounded, regardless of its input. Source: RFC 5280 6.1;
//! `PKIXValidator.java`, `ConstraintsChecker.java`.

use rustls::pki_types::UnixTime;
use rustls::{CertificateError, Error};

use super::crl::CrlSet;
use super::parsed_certificate::{ParsedCertificate, certificate_error};
use super::{constraints, policy, signature};
use crate::key_set::Role;

/// The maximum number of certificates a peer may send (`jdk.tls.maxCertificateChainLength`).
pub(super) const MAX_CHAIN_LEN: usize = 10;

/// The maximum number of signature verifications while building one peer's certificate path.
const MAX_SIGNATURE_CHECKS: usize = 50;

/// A depth-first search for a valid certificate path. The peer may send its certificates in any
/// order.
pub(super) struct PathSearch<'s, 'a> {
    anchors: &'s [ParsedCertificate<'a>],
    intermediates: &'s [ParsedCertificate<'a>],
    crls: Option<&'s CrlSet>,
    now: UnixTime,
    usage: Role,
    signatures: usize,
    /// The error from the first path that reached a trust anchor but failed validation.
    invalid: Option<Error>,
    /// The error from the first candidate issuer that failed signature verification.
    unsigned: Option<Error>,
}

impl<'s, 'a> PathSearch<'s, 'a> {
    pub(super) fn new(
        anchors: &'s [ParsedCertificate<'a>],
        intermediates: &'s [ParsedCertificate<'a>],
        crls: Option<&'s CrlSet>,
        now: UnixTime,
        usage: Role,
    ) -> Self {
        Self {
            anchors,
            intermediates,
            crls,
            now,
            usage,
            signatures: 0,
            invalid: None,
            unsigned: None,
        }
    }

    /// Searches for a valid certificate path, and returns it ordered from `leaf` to the trust
    /// anchor.
    pub(super) fn run(
        mut self,
        leaf: &'s ParsedCertificate<'a>,
    ) -> Result<Vec<&'s ParsedCertificate<'a>>, Error> {
        let mut path = vec![leaf];
        if self.extend_path(&mut path, leaf)? {
            return Ok(path);
        }
        let error = self.invalid.or(self.unsigned);
        Err(error.unwrap_or_else(|| CertificateError::UnknownIssuer.into()))
    }

    /// Tries to extend `path` with each candidate issuer of its final certificate, `last_certificate`. Returns
    /// `true` if a complete, valid path was found.
    fn extend_path(
        &mut self,
        path: &mut Vec<&'s ParsedCertificate<'a>>,
        last_certificate: &ParsedCertificate<'a>,
    ) -> Result<bool, Error> {
        let anchors = self.anchors.iter().map(|anchor| (anchor, true));
        let intermediates = self.intermediates.iter().map(|one| (one, false));
        for (issuer, is_anchor) in anchors.chain(intermediates) {
            let is_used =
                |used: &&ParsedCertificate<'_>| used.x509.as_raw() == issuer.x509.as_raw();
            if issuer.subject != last_certificate.issuer || path.iter().any(is_used) {
                continue;
            }
            self.signatures += 1;
            if MAX_SIGNATURE_CHECKS < self.signatures {
                let why = format!("no valid path within {MAX_SIGNATURE_CHECKS} signature checks");
                return Err(certificate_error(why));
            }
            if let Err(error) = signature::verify_certificate_signature(last_certificate, issuer) {
                self.unsigned.get_or_insert(error);
                continue;
            }
            path.push(issuer);
            let is_valid = if is_anchor {
                self.is_valid(path)
            } else {
                self.extend_path(path, issuer)?
            };
            if is_valid {
                return Ok(true);
            }
            path.pop();
        }
        Ok(false)
    }

    fn is_valid(&mut self, path: &[&ParsedCertificate<'_>]) -> bool {
        let Err(error) = validate_path(path, self.crls, self.now, self.usage) else {
            return true;
        };
        self.invalid.get_or_insert(error);
        false
    }
}

/// Validates a certificate path, ordered from the leaf to the trust anchor. Certificate signatures
/// are not verified here.
pub(super) fn validate_path(
    path: &[&ParsedCertificate<'_>],
    crls: Option<&CrlSet>,
    now: UnixTime,
    usage: Role,
) -> Result<(), Error> {
    let [leaf, intermediates @ .., _anchor] = path else {
        return Err(CertificateError::UnknownIssuer.into());
    };
    leaf.check_validity(now)?;
    leaf.check_usage(usage)?;
    let mut below = 0;
    for intermediate in intermediates {
        intermediate.check_validity(now)?;
        if let Some(limit) = intermediate.check_ca()?
            && limit < below
        {
            let why = format!(
                "has a path length constraint of {limit}, but the path has {below} CAs below it"
            );
            return Err(intermediate.rejection_error(why));
        }
        below += u32::from(!intermediate.is_self_issued());
    }
    constraints::check_name_constraints(path)?;
    policy::check_policies(leaf, intermediates)?;
    let Some(crls) = crls else {
        return Ok(());
    };
    let mut links = path.iter().zip(&path[1..]);
    links.try_for_each(|(certificate, issuer)| crls.check_revocation(certificate, issuer, now))
}
