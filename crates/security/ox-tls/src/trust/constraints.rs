//! Name constraints: the names for which a CA may issue certificates.
//!
//! Unlike the JDK, this also applies the constraints of a trust anchor, and those on wildcard
//! names. Source: RFC 5280 4.2.1.10; `NameConstraintsExtension.java`.

use std::mem::discriminant;
use std::net::IpAddr;

use rustls::Error;
use x509_parser::asn1_rs::{Any, Class, FromDer, Tag};
use x509_parser::extensions::GeneralName;
use x509_parser::oid_registry::OID_X509_EXT_NAME_CONSTRAINTS;

use super::parsed_certificate::ParsedCertificate;
use crate::host;
use crate::name::{self, CanonicalName};

/// The maximum number of name comparisons when checking one certificate against one CA's name
/// constraints.
const MAX_NAME_COMPARISONS: usize = 100_000;

/// The DER encoding of a name constraint's `minimum` field with its default value of 0. Constraints
/// with any other `minimum`, or with a `maximum`, are rejected.
const DEFAULT_SUBTREE_MINIMUM_DER: &[u8] = &[0x80, 1, 0];

#[derive(Default)]
struct NameConstraints<'a> {
    permitted: Vec<GeneralName<'a>>,
    excluded: Vec<GeneralName<'a>>,
}

/// Checks the name constraints of a certificate path, ordered from the leaf to the trust anchor.
pub(super) fn check_name_constraints(path: &[&ParsedCertificate<'_>]) -> Result<(), Error> {
    for (position, authority) in path.iter().enumerate().skip(1) {
        let mut extensions = authority.x509.extensions().iter();
        let Some(extension) = extensions.find(|one| one.oid == OID_X509_EXT_NAME_CONSTRAINTS)
        else {
            continue;
        };
        let constraints = NameConstraints::parse(extension.value).ok_or_else(|| {
            authority.rejection_error("has malformed or unsupported name constraints")
        })?;
        let is_anchor = position + 1 == path.len();
        for (position, certificate) in path[..position].iter().enumerate() {
            let is_exempt = position != 0 && certificate.is_self_issued();
            if !is_exempt && !constraints.permits_certificate(certificate, !is_anchor) {
                return Err(certificate.rejection_error(format_args!(
                    "has a name outside the name constraints of {}",
                    name::to_printable_string(authority.x509.subject())
                )));
            }
        }
    }
    Ok(())
}

impl<'a> NameConstraints<'a> {
    /// Parses the name constraints extension from DER. x509-parser is not used because it silently
    /// skips a subtree list that it cannot parse.
    fn parse(der: &'a [u8]) -> Option<Self> {
        let mut constraints = Self::default();
        let mut lists = Any::from_der(der).ok()?.1.data;
        while !lists.is_empty() {
            let (rest, list) = Any::from_der(lists).ok()?;
            lists = rest;
            let names = match (list.class(), list.tag()) {
                (Class::ContextSpecific, Tag(0)) => &mut constraints.permitted,
                (Class::ContextSpecific, Tag(1)) => &mut constraints.excluded,
                _ => return None,
            };
            let mut subtrees = list.data;
            while !subtrees.is_empty() {
                let (rest, subtree) = Any::from_der(subtrees).ok()?;
                subtrees = rest;
                match GeneralName::from_der(subtree.data).ok()? {
                    (_, GeneralName::Invalid(..)) => return None,
                    ([] | DEFAULT_SUBTREE_MINIMUM_DER, base) => names.push(base),
                    _ => return None,
                }
            }
        }
        Some(constraints)
    }

    /// Returns whether all names in the certificate satisfy the constraints. If `use_subject_as_san` is set, a
    /// host name or email address in the subject is treated as a subject alternative name (SAN),
    /// unless the certificate has a SAN of that type.
    fn permits_certificate(
        &self,
        certificate: &ParsedCertificate<'_>,
        use_subject_as_san: bool,
    ) -> bool {
        let subject = certificate.x509.subject();
        let common = name::common_name(subject).unwrap_or_default();
        let address = match common.parse() {
            Ok(IpAddr::V4(address)) => Some(address.octets().to_vec()),
            Ok(IpAddr::V6(address)) => Some(address.octets().to_vec()),
            Err(_) => None,
        };
        let alternative = certificate.alternative_names();
        let mut names = alternative.unwrap_or_default().to_vec();
        if use_subject_as_san && alternative.is_none() {
            let emails = subject.iter_email().filter_map(|email| email.as_str().ok());
            names.extend(emails.map(GeneralName::RFC822Name));
        }
        let host = match &address {
            Some(address) => Some(GeneralName::IPAddress(address)),
            None => is_host_name(&common).then_some(GeneralName::DNSName(&common)),
        };
        if let Some(host) = host
            && use_subject_as_san
            && !names.iter().any(|name| is_same_kind(name, &host))
        {
            names.push(host);
        }
        if !certificate.subject.is_empty() {
            names.push(GeneralName::DirectoryName(subject.clone()));
        }
        let comparisons = names.len() * (self.permitted.len() + self.excluded.len());
        comparisons <= MAX_NAME_COMPARISONS && names.iter().all(|name| self.permits_name(name))
    }

    /// Returns whether `name` satisfies the constraints. A name that cannot be compared with a
    /// constraint of its type violates that constraint.
    fn permits_name(&self, name: &GeneralName<'_>) -> bool {
        let applies = |base: &&GeneralName<'_>| is_same_kind(name, base);
        let is_excluded = |base: &GeneralName<'_>| match (name, base) {
            (GeneralName::DNSName(name), GeneralName::DNSName(base))
                if host::matches_host_name(name, base) =>
            {
                true
            }
            _ => is_within_subtree(name, base) != Some(false),
        };
        let mut permitted = self.permitted.iter().filter(applies).peekable();
        !matches!(name, GeneralName::Invalid(..))
            && !self.excluded.iter().filter(applies).any(is_excluded)
            && (permitted.peek().is_none()
                || permitted.any(|base| is_within_subtree(name, base) == Some(true)))
    }
}

fn is_same_kind(left: &GeneralName<'_>, right: &GeneralName<'_>) -> bool {
    match (left, right) {
        (GeneralName::OtherName(left, _), GeneralName::OtherName(right, _)) => left == right,
        _ => discriminant(left) == discriminant(right),
    }
}

/// Returns whether a common name has the form of a host name, possibly with a wildcard.
fn is_host_name(name: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-' || byte == b'*';
    let mut labels = name.trim_end_matches('.').split('.');
    labels
        .all(|label| !label.is_empty() && !label.starts_with('-') && label.bytes().all(is_allowed))
}

/// Returns whether `name` is within the name constraint subtree `base`, or `None` if the two cannot
/// be compared.
fn is_within_subtree(name: &GeneralName<'_>, base: &GeneralName<'_>) -> Option<bool> {
    match (name, base) {
        (GeneralName::DNSName(name), GeneralName::DNSName(base)) => {
            let name = name.trim_end_matches('.');
            Some(
                base.is_empty()
                    || matches_host_constraint(name, base)
                    || matches_host_constraint(name, &format!(".{base}")),
            )
        }
        (GeneralName::RFC822Name(name), GeneralName::RFC822Name(base)) => {
            let (_, host) = name.rsplit_once('@')?;
            Some(name.eq_ignore_ascii_case(base) || matches_host_constraint(host, base))
        }
        (GeneralName::URI(name), GeneralName::URI(base)) => {
            let authority = name.split_once("://")?.1.split(['/', '?', '#']).next()?;
            let host = authority.rsplit('@').next()?.split(':').next()?;
            is_host_name(host).then(|| matches_host_constraint(host, base))
        }
        (GeneralName::IPAddress(address), GeneralName::IPAddress(base)) => {
            let (network, mask) = base.split_at(base.len() / 2);
            let masked = address.iter().zip(mask).map(|(byte, mask)| byte & mask);
            Some(address.len() == mask.len() && masked.eq(network.iter().copied()))
        }
        (GeneralName::DirectoryName(name), GeneralName::DirectoryName(base)) => Some(
            CanonicalName::from_x509_name(name)
                .is_within_subtree(&CanonicalName::from_x509_name(base)),
        ),
        _ => (name == base).then_some(true),
    }
}

/// Returns whether `host` matches the constraint `base`. A constraint with a leading dot matches
/// all subdomains; any other constraint matches exactly one host.
fn matches_host_constraint(host: &str, base: &str) -> bool {
    let (host, base) = (host.as_bytes(), base.as_bytes());
    let start = if base.starts_with(b".") {
        host.len().saturating_sub(base.len())
    } else {
        0
    };
    host[start..].eq_ignore_ascii_case(base)
}
