//! Kerberos principal names: `name[/instance]@REALM`.
//!
//! Invariant: distinct principals have distinct string forms, each a single line of bounded length.
//! Source: RFC 4120 6.2, RFC 1964 2.1.1.

use std::fmt;

use crate::Error;
use crate::messages::{KerberosString, PrincipalName};

/// The maximum length of a name, in bytes.
const MAX_NAME_LEN: usize = 1024;

/// The name of the ticket-granting service.
const TGS_NAME: &str = "krbtgt";

const NT_PRINCIPAL: i32 = 1;
const NT_SRV_INST: i32 = 2;

#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Principal {
    /// The name components. Never empty.
    parts: Vec<String>,
    realm: String,
}

impl Principal {
    /// Parses a principal name, using `default_realm` if it has no realm.
    ///
    /// # Errors
    /// Fails if a component is empty or no realm is available.
    pub fn parse(text: &str, default_realm: Option<&str>) -> Result<Self, Error> {
        let invalid = |reason: &str| Error::malformed("principal", format!("{text:?} {reason}"));
        let (name, realm) = text
            .split_once('@')
            .or_else(|| Some((text, default_realm?)))
            .ok_or_else(|| invalid("has no realm, and krb5.conf has no default_realm"))?;
        let principal = Self::from_bytes(name.split('/').map(str::as_bytes), realm.as_bytes())?;
        if principal.has_supported_format() {
            Ok(principal)
        } else {
            Err(invalid("is not of the form name[/host][@REALM]"))
        }
    }

    pub(crate) fn from_bytes<'a>(
        parts: impl IntoIterator<Item = &'a [u8]>,
        realm: &[u8],
    ) -> Result<Self, Error> {
        let invalid = |reason| Error::malformed("principal", reason);
        let mut length = 0;
        let mut text = |bytes: &[u8]| {
            length += bytes.len() + 1;
            match str::from_utf8(bytes) {
                _ if MAX_NAME_LEN < length => Err(invalid("name is too long")),
                Ok(text) if !text.contains(char::is_control) => Ok(text.to_owned()),
                _ => Err(invalid("name is not printable UTF-8")),
            }
        };
        let realm = text(realm)?;
        let parts: Vec<_> = parts.into_iter().map(text).collect::<Result<_, _>>()?;
        if parts.is_empty() {
            Err(invalid("name is empty"))
        } else {
            Ok(Self { parts, realm })
        }
    }

    pub(crate) fn from_wire_name_and_realm(
        name: &PrincipalName,
        realm: &KerberosString,
    ) -> Result<Self, Error> {
        Self::from_bytes(name.name_string.iter().map(|part| &part.0[..]), &realm.0)
    }

    pub(crate) fn to_wire_name_and_realm(&self) -> (PrincipalName, KerberosString) {
        let name = PrincipalName {
            name_type: self.tgs_realm().map_or(NT_PRINCIPAL, |_| NT_SRV_INST),
            name_string: self
                .parts
                .iter()
                .cloned()
                .map(KerberosString::new)
                .collect(),
        };
        (name, KerberosString::new(self.realm()))
    }

    /// Returns the ticket-granting service principal `krbtgt/<realm>@<issuer>`.
    pub(crate) fn ticket_granting_service(realm: &str, issuer: &str) -> Self {
        Self {
            parts: vec![TGS_NAME.to_owned(), realm.to_owned()],
            realm: issuer.to_owned(),
        }
    }

    /// Returns the target realm if this is a ticket-granting service.
    pub(crate) fn tgs_realm(&self) -> Option<&str> {
        self.host().filter(|_| self.name() == TGS_NAME)
    }

    /// Returns whether this is the anonymous principal (RFC 8062).
    pub(crate) fn is_anonymous(&self) -> bool {
        self.parts == ["WELLKNOWN", "ANONYMOUS"]
    }

    /// Returns the first component of the principal name: the user or service name.
    pub fn name(&self) -> &str {
        &self.parts[0]
    }

    /// Returns the host component of a `name/host` principal, or `None` if the principal does not
    /// have exactly two components.
    pub fn host(&self) -> Option<&str> {
        match &self.parts[..] {
            [_, host] => Some(host),
            _ => None,
        }
    }

    pub fn realm(&self) -> &str {
        &self.realm
    }

    /// Returns whether the name has the form `name[/host]@REALM` and needs no escaping. ZooKeeper
    /// supports no other form.
    pub fn has_supported_format(&self) -> bool {
        let is_plain = |part: &String| !part.is_empty() && !part.contains(['/', '@', '\\']);
        self.parts.len() <= 2 && self.parts.iter().all(is_plain) && is_plain(&self.realm)
    }

    /// Compares two principals case-insensitively, as the JDK does. Case is ignored because Active
    /// Directory returns a service name as it was spelled in the request.
    pub(crate) fn eq_ignore_case(&self, other: &Self) -> bool {
        let same = |(one, other): (&String, &String)| one.eq_ignore_ascii_case(other);
        self.parts.len() == other.parts.len()
            && self.parts.iter().zip(&other.parts).all(same)
            && same((&self.realm, &other.realm))
    }
}

impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let escaped = |part: &String| {
            part.replace('\\', r"\\")
                .replace('/', r"\/")
                .replace('@', r"\@")
        };
        let parts: Vec<_> = self.parts.iter().map(escaped).collect();
        write!(f, "{}@{}", parts.join("/"), escaped(&self.realm))
    }
}
