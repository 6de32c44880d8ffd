//! Certificate policy validation: a CA may require one policy to apply along the entire path.
//!
//! The server accepts any policy, so only the deepest level of the policy tree is kept, as a set.
//! Its size is linear in the size of the certificates. Source: RFC 5280 6.1.3 to 6.1.5;
//! `PolicyChecker.java`.

use std::collections::BTreeSet;

use rustls::Error;
use x509_parser::extensions::ParsedExtension;

use super::parsed_certificate::ParsedCertificate;

/// The encoded OID of `anyPolicy`.
const ANY_POLICY_OID: &[u8] = &[0x55, 0x1d, 0x20, 0];

struct PolicyState<'p> {
    /// The policy OIDs that are still valid for the next certificate in the path.
    expected: BTreeSet<&'p [u8]>,
    /// The number of certificates remaining until an explicit policy is required.
    explicit: u32,
    /// The number of certificates remaining until policy mapping is inhibited.
    mapping: u32,
    /// The number of certificates remaining until `anyPolicy` is inhibited.
    any: u32,
}

/// Checks the certificate policies of a path. `intermediates` starts with the leaf's issuer.
pub(super) fn check_policies(
    leaf: &ParsedCertificate<'_>,
    intermediates: &[&ParsedCertificate<'_>],
) -> Result<(), Error> {
    let mut state = PolicyState {
        expected: BTreeSet::from([ANY_POLICY_OID]),
        explicit: u32::MAX,
        mapping: u32::MAX,
        any: u32::MAX,
    };
    for intermediate in intermediates.iter().rev() {
        state.intersect_policies(intermediate, intermediate.is_self_issued())?;
        state.apply_policy_mappings(intermediate)?;
        state.update_policy_constraint_counters(intermediate);
    }
    state.intersect_policies(leaf, false)?;
    state.update_policy_constraint_counters(leaf);
    if state.explicit == 0 && state.expected.is_empty() {
        Err(leaf.rejection_error("lacks a certificate policy that its CA requires"))
    } else {
        Ok(())
    }
}

impl<'p> PolicyState<'p> {
    fn intersect_policies(
        &mut self,
        certificate: &'p ParsedCertificate<'_>,
        is_rollover: bool,
    ) -> Result<(), Error> {
        let expected = std::mem::take(&mut self.expected);
        let mut keeps_all = false;
        for extension in certificate.x509.extensions() {
            let ParsedExtension::CertificatePolicies(policies) = extension.parsed_extension()
            else {
                continue;
            };
            for policy in policies {
                let id = policy.policy_id.as_bytes();
                let is_qualified = policy.policy_qualifiers.is_some();
                if id == ANY_POLICY_OID {
                    keeps_all = 0 < self.any || is_rollover;
                } else if extension.critical && is_qualified && !expected.is_empty() {
                    return Err(certificate.rejection_error("has qualifiers in a critical policy"));
                } else if expected.contains(id) || expected.contains(ANY_POLICY_OID) {
                    self.expected.insert(id);
                }
            }
        }
        if keeps_all {
            self.expected.extend(expected);
        }
        Ok(())
    }

    fn apply_policy_mappings(
        &mut self,
        certificate: &'p ParsedCertificate<'_>,
    ) -> Result<(), Error> {
        let Ok(Some(extension)) = certificate.x509.policy_mappings() else {
            return Ok(());
        };
        let valid = self.expected.clone();
        let mut mapped = Vec::new();
        for mapping in &extension.value.mappings {
            let from = mapping.issuer_domain_policy.as_bytes();
            let to = mapping.subject_domain_policy.as_bytes();
            if (from == ANY_POLICY_OID || to == ANY_POLICY_OID) && !valid.is_empty() {
                return Err(certificate.rejection_error("maps a policy to or from anyPolicy"));
            }
            self.expected.remove(from);
            if 0 < self.mapping && (valid.contains(from) || valid.contains(ANY_POLICY_OID)) {
                mapped.push(to);
            }
        }
        self.expected.extend(mapped);
        Ok(())
    }

    fn update_policy_constraint_counters(&mut self, certificate: &ParsedCertificate<'_>) {
        if !certificate.is_self_issued() {
            for counter in [&mut self.explicit, &mut self.mapping, &mut self.any] {
                *counter = counter.saturating_sub(1);
            }
        }
        let limit = |counter: &mut u32, most: Option<u32>| {
            *counter = most.unwrap_or(u32::MAX).min(*counter);
        };
        for extension in certificate.parsed_extensions() {
            match extension {
                ParsedExtension::PolicyConstraints(found) => {
                    limit(&mut self.explicit, found.require_explicit_policy);
                    limit(&mut self.mapping, found.inhibit_policy_mapping);
                }
                ParsedExtension::InhibitAnyPolicy(found) => {
                    limit(&mut self.any, Some(found.skip_certs));
                }
                _ => {}
            }
        }
    }
}
