//! Formats X.500 distinguished names as the JDK does.
//!
//! The result is used in ACLs, so it must match the JDK's exactly. Source:
//! `X500Principal.getName()`, `sun.security.x509.AVA.toRFC2253String`; operations.md 7.2.

use std::fmt::Write as _;

use rustls::pki_types::CertificateDer;
use x509_parser::asn1_rs::{Any, FromDer, Tag, ToDer};
use x509_parser::prelude::{AttributeTypeAndValue, GeneralName, X509Certificate, X509Name};

/// The maximum length of a distinguished name in log and error messages, in characters. The length
/// is limited because the names come from untrusted peers.
const MAX_DISPLAY_LEN: usize = 500;

/// The attribute OIDs that have a keyword in RFC 2253, each with its keyword.
const ATTRIBUTE_KEYWORDS: &[(&str, &str)] = &[
    ("2.5.4.3", "CN"),
    ("2.5.4.6", "C"),
    ("2.5.4.7", "L"),
    ("2.5.4.8", "ST"),
    ("2.5.4.9", "STREET"),
    ("2.5.4.10", "O"),
    ("2.5.4.11", "OU"),
    ("0.9.2342.19200300.100.1.1", "UID"),
    ("0.9.2342.19200300.100.1.25", "DC"),
];

/// Returns the certificate's subject in RFC 2253 order, such as `CN=zk1,OU=servers,O=example`, or
/// `None` if the certificate cannot be parsed.
pub fn certificate_subject(certificate: &CertificateDer<'_>) -> Option<String> {
    let (_, certificate) = X509Certificate::from_der(certificate).ok()?;
    Some(to_rfc2253(certificate.subject()))
}

/// Returns the first URI among the certificate's subject alternative names, such as a SPIFFE ID.
pub fn certificate_uri(certificate: &CertificateDer<'_>) -> Option<String> {
    let (_, certificate) = X509Certificate::from_der(certificate).ok()?;
    let names = certificate.subject_alternative_name().ok()??.value;
    names.general_names.iter().find_map(|name| match name {
        GeneralName::URI(uri) if !uri.is_empty() => Some((*uri).to_owned()),
        _ => None,
    })
}

/// Returns when the certificate expires, in Unix milliseconds, or `None` if it cannot be parsed.
pub fn certificate_expiry_ms(certificate: &CertificateDer<'_>) -> Option<i64> {
    let (_, certificate) = X509Certificate::from_der(certificate).ok()?;
    Some(certificate.validity().not_after.timestamp() * 1000)
}

/// Returns the certificate's subject in RFC 2253 order, sanitized for use in log and error
/// messages.
pub(crate) fn printable_subject(certificate: &CertificateDer<'_>) -> String {
    let parsed = X509Certificate::from_der(certificate);
    parsed.map_or_else(
        |_| String::new(),
        |(_, parsed)| to_printable_string(parsed.subject()),
    )
}

/// Returns the last common name (CN) attribute of a distinguished name, if it has one.
pub(crate) fn common_name(name: &X509Name<'_>) -> Option<String> {
    let last = name.iter_common_name().last()?;
    let value = last.attr_value();
    if value.tag() == Tag::BmpString {
        let (units, _) = value.data.as_chunks();
        let units: Vec<_> = units.iter().copied().map(u16::from_be_bytes).collect();
        return String::from_utf16(&units).ok();
    }
    is_text(value).then(|| String::from_utf8_lossy(value.data).into_owned())
}

/// A distinguished name in the canonical form that the JDK uses for comparisons. This form ignores
/// case, repeated spaces and the difference between `PrintableString` and `UTF8String`.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct CanonicalName(Vec<Vec<String>>);

impl CanonicalName {
    pub(crate) fn from_x509_name(name: &X509Name<'_>) -> Self {
        let parts = name.iter_rdn().map(|part| {
            let mut values: Vec<_> = part.iter().map(canonicalize_attribute).collect();
            values.sort();
            values
        });
        Self(parts.collect())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn is_within_subtree(&self, base: &Self) -> bool {
        self.0.starts_with(&base.0)
    }
}

fn canonicalize_attribute(attribute: &AttributeTypeAndValue<'_>) -> String {
    let oid = attribute.attr_type().to_id_string();
    let value = attribute.attr_value();
    let is_folded = [Tag::PrintableString, Tag::Utf8String].contains(&value.tag())
        && ATTRIBUTE_KEYWORDS.iter().any(|(known, _)| *known == oid);
    match std::str::from_utf8(value.data) {
        Ok(text) if is_folded => {
            let words: Vec<_> = text.split(' ').filter(|word| !word.is_empty()).collect();
            format!("{oid}={}", words.join(" ").to_lowercase())
        }
        _ => format!("{oid}#{}", encode_der_as_hex(value)),
    }
}

/// Formats a distinguished name like [`to_rfc2253`], but truncates it and replaces control
/// characters, for use in log and error messages.
pub(crate) fn to_printable_string(name: &X509Name<'_>) -> String {
    let mut text = to_rfc2253(name).replace(char::is_control, "\u{fffd}");
    if let Some((end, _)) = text.char_indices().nth(MAX_DISPLAY_LEN) {
        text.replace_range(end.., "...");
    }
    text
}

/// Formats a distinguished name as an RFC 2253 string, such as `CN=zk1,O=example`.
pub(crate) fn to_rfc2253(name: &X509Name<'_>) -> String {
    let parts: Vec<_> = name.iter_rdn().collect();
    let parts = parts.into_iter().rev().map(|part| {
        let values: Vec<_> = part.iter().map(format_attribute).collect();
        values.join("+")
    });
    parts.collect::<Vec<_>>().join(",")
}

fn format_attribute(attribute: &AttributeTypeAndValue<'_>) -> String {
    let oid = attribute.attr_type().to_id_string();
    let value = attribute.attr_value();
    let keyword = ATTRIBUTE_KEYWORDS.iter().find(|(known, _)| *known == oid);
    match keyword {
        Some((_, keyword)) if is_text(value) => {
            format!(
                "{keyword}={}",
                escape_value(&String::from_utf8_lossy(value.data))
            )
        }
        Some((_, keyword)) => format!("{keyword}=#{}", encode_der_as_hex(value)),
        None => format!("{oid}=#{}", encode_der_as_hex(value)),
    }
}

fn is_text(value: &Any<'_>) -> bool {
    [
        Tag::PrintableString,
        Tag::T61String,
        Tag::Ia5String,
        Tag::GeneralString,
        Tag::BmpString,
        Tag::Utf8String,
    ]
    .contains(&value.tag())
}

fn encode_der_as_hex(value: &Any<'_>) -> String {
    let mut out = String::new();
    for byte in value.to_der_vec().unwrap_or_default() {
        let _ = write!(out, "{byte:02x}");
    }
    out
}

fn escape_value(value: &str) -> String {
    let mut out = String::with_capacity(value.len());
    for c in value.chars() {
        match c {
            ',' | '=' | '+' | '<' | '>' | '#' | ';' | '"' | '\\' => out.extend(['\\', c]),
            '\0' => out.push_str("\\00"),
            c => out.push(c),
        }
    }
    let is_blank = |c| c == ' ' || c == '\r';
    let inner = out.trim_start_matches(is_blank);
    let (lead, inner) = (out.len() - inner.len(), inner.trim_end_matches(is_blank));
    let trail = lead + inner.len();
    let blanks = |blanks: &str| blanks.chars().flat_map(|c| ['\\', c]).collect::<String>();
    format!("{}{inner}{}", blanks(&out[..lead]), blanks(&out[trail..]))
}

#[cfg(test)]
mod tests;
