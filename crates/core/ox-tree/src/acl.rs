//! ACL permission checks, and the masking applied by getACL.
//!
//! Source: `PrepRequestProcessor.checkACL`, `IPAuthenticationProvider`; client-protocol.md 9.1, 9.4
//! and 9.5. The permission bits are the constants of [`Acl`], such as [`Acl::READ`].

use std::net::{Ipv4Addr, Ipv6Addr};

use ox_proto::{Acl, Id};

/// The prefix of an `x509` identity that is a certificate's URI. No subject begins with it, because
/// the type of an attribute has no colon.
pub const URI_ID_PREFIX: &str = "URI:";

/// Returns whether `id` identifies a certificate by its URI.
pub fn is_uri_id(id: &Id) -> bool {
    id.scheme == "x509" && id.id.starts_with(URI_ID_PREFIX)
}

/// Returns whether `id` is the identity that all certificates with an empty subject share.
pub fn is_empty_subject_id(id: &Id) -> bool {
    id.scheme == "x509" && id.id.is_empty()
}

/// Returns whether `acl` grants `ids` any permission in `perm_mask`. An empty ACL grants
/// everything, as does an identity with the `super` scheme.
pub fn grants_permission(acl: &[Acl], perm_mask: i32, ids: &[Id]) -> bool {
    acl.is_empty()
        || acl
            .iter()
            .any(|entry| entry.perms & perm_mask != 0 && matches_any_identity(&entry.id, ids))
        || is_superuser(ids)
}

/// Returns whether a client with these identities bypasses all ACLs.
#[inline]
pub fn is_superuser(ids: &[Id]) -> bool {
    ids.iter().any(|id| id.scheme == "super")
}

/// Returns whether `acl` is exactly the open ACL (`world:anyone:cdrwa`).
#[inline]
pub fn is_open_acl(acl: &[Acl]) -> bool {
    matches!(acl, [Acl { perms: Acl::ALL, id }] if id.scheme == "world" && id.id == "anyone")
}

fn matches_any_identity(acl_id: &Id, ids: &[Id]) -> bool {
    (acl_id.scheme == "world" && acl_id.id == "anyone")
        || ids
            .iter()
            .any(|id| id.scheme == acl_id.scheme && matches_identity(acl_id, &id.id))
}

fn matches_identity(acl_id: &Id, id: &str) -> bool {
    match acl_id.scheme.as_str() {
        "ip" => matches_address(&acl_id.id, id),
        "sasl" => id == acl_id.id || id == "super",
        _ => id == acl_id.id,
    }
}

/// Returns whether `id` is valid for the `ip` scheme: an address with an optional prefix length.
pub fn is_ip_id(id: &str) -> bool {
    IpNetwork::parse(id).is_some()
}

/// Returns whether `address` is in the range of an ID of the `ip` scheme.
pub fn matches_address(acl_ip_id: &str, address: &str) -> bool {
    match (IpNetwork::parse(acl_ip_id), IpAddressBits::parse(address)) {
        (Some(network), Some(address)) => network.contains(address),
        _ => false,
    }
}

/// An IP address as an integer.
#[derive(Clone, Copy, PartialEq)]
enum IpAddressBits {
    V4(u32),
    V6(u128),
}

impl IpAddressBits {
    fn parse(text: &str) -> Option<Self> {
        if !text.contains(':') {
            return parse_v4(text).map(|address| Self::V4(address.to_bits()));
        }
        // Dotted notation within an IPv6 address is not accepted.
        let address: Ipv6Addr = (!text.contains('.')).then(|| text.parse().ok())??;
        Some(Self::V6(address.to_bits()))
    }

    fn len(self) -> u32 {
        match self {
            Self::V4(_) => u32::BITS,
            Self::V6(_) => u128::BITS,
        }
    }

    /// Returns the address with all but its first `len` bits cleared.
    fn mask_to_prefix(self, len: u32) -> Self {
        match self {
            Self::V4(bits) => Self::V4(bits & u32::MAX.checked_shl(32 - len).unwrap_or(0)),
            Self::V6(bits) => Self::V6(bits & u128::MAX.checked_shl(128 - len).unwrap_or(0)),
        }
    }
}

/// Parses four decimal octets. Like Apache ZooKeeper, it accepts leading zeros and a plus sign.
fn parse_v4(text: &str) -> Option<Ipv4Addr> {
    let mut octets = [0; 4];
    let mut parts = text.split('.');
    for octet in &mut octets {
        *octet = parts.next()?.parse().ok()?;
    }
    parts.next().is_none().then(|| octets.into())
}

struct IpNetwork {
    address: IpAddressBits,
    prefix_len: u32,
}

impl IpNetwork {
    fn parse(text: &str) -> Option<Self> {
        let (address, prefix_len) = match text.split_once('/') {
            Some((address, len)) => (IpAddressBits::parse(address)?, len.parse().ok()?),
            None => {
                let address = IpAddressBits::parse(text)?;
                (address, address.len())
            }
        };
        (prefix_len <= address.len()).then_some(Self {
            address,
            prefix_len,
        })
    }

    /// Returns whether the address is in this network. IPv4 and IPv6 addresses never match each
    /// other.
    fn contains(&self, address: IpAddressBits) -> bool {
        address.len() == self.address.len()
            && address.mask_to_prefix(self.prefix_len)
                == self.address.mask_to_prefix(self.prefix_len)
    }
}

/// Returns the ACL as shown to a client without the ADMIN permission: digest IDs are reduced to the
/// user name.
pub fn mask_digest_ids(acl: &[Acl]) -> Vec<Acl> {
    let mut acl = acl.to_vec();
    for entry in acl.iter_mut().filter(|entry| entry.id.scheme == "digest") {
        if let Some(end) = entry.id.id.find(':') {
            entry.id.id.replace_range(end.., ":x");
        }
    }
    acl
}

#[cfg(test)]
mod tests {
    use super::*;

    fn build_acl_entry(perms: i32, scheme: &str, id: &str) -> Acl {
        Acl {
            perms,
            id: Id::new(scheme, id),
        }
    }

    #[track_caller]
    fn assert_permission(
        acl: &[(i32, &str, &str)],
        mask: i32,
        ids: &[(&str, &str)],
        expected: bool,
    ) {
        let acl: Vec<Acl> = acl
            .iter()
            .map(|(p, scheme, id)| build_acl_entry(*p, scheme, id))
            .collect();
        let ids: Vec<Id> = ids
            .iter()
            .map(|(scheme, id)| Id::new(*scheme, *id))
            .collect();
        assert_eq!(
            grants_permission(&acl, mask, &ids),
            expected,
            "{acl:?} {mask} {ids:?}"
        );
    }

    #[track_caller]
    fn assert_ip_match(acl_ip_id: &str, address: &str, expected: bool) {
        assert_permission(
            &[(31, "ip", acl_ip_id)],
            Acl::READ,
            &[("ip", address)],
            expected,
        );
    }

    #[test]
    fn world_matches_without_an_identity() {
        assert_permission(&[(1, "world", "anyone")], Acl::READ, &[], true);
        assert_permission(
            &[(1, "world", "anyone")],
            Acl::WRITE,
            &[("ip", "127.0.0.1")],
            false,
        );
        assert_permission(
            &[(1, "world", "someone")],
            Acl::READ,
            &[("ip", "127.0.0.1")],
            false,
        );
    }

    #[test]
    fn empty_acl_and_super_allow_everything() {
        assert_permission(&[], Acl::ADMIN, &[], true);
        assert_permission(&[(0, "digest", "u:h")], Acl::ADMIN, &[("super", "")], true);
        assert_permission(
            &[(31, "super", "")],
            Acl::ADMIN,
            &[("digest", "super")],
            false,
        );
    }

    #[test]
    fn any_bit_of_the_mask_is_enough() {
        let acl = &[(16, "digest", "u:h"), (1, "world", "anyone")];
        assert_permission(acl, Acl::READ | Acl::ADMIN, &[], true);
        assert_permission(acl, Acl::ADMIN, &[], false);
        assert_permission(acl, Acl::ADMIN, &[("digest", "u:h")], true);
        assert_permission(acl, Acl::WRITE, &[("digest", "u:h")], false);
    }

    #[test]
    fn scheme_and_id_must_be_equal() {
        assert_permission(
            &[(31, "digest", "u:h")],
            Acl::READ,
            &[("digest", "u:g")],
            false,
        );
        assert_permission(
            &[(31, "digest", "u:h")],
            Acl::READ,
            &[("x509", "u:h")],
            false,
        );
        assert_permission(
            &[(31, "x509", "CN=a")],
            Acl::READ,
            &[("ip", "1.2.3.4"), ("x509", "CN=a")],
            true,
        );
        assert_permission(
            &[(31, "sasl", "kim")],
            Acl::READ,
            &[("sasl", "super")],
            true,
        );
    }

    #[test]
    fn addresses_match_after_masking_within_their_family() {
        assert_ip_match("127.0.0.1", "127.0.0.1", true);
        assert_ip_match("127.0.0.1", "127.0.0.2", false);
        assert_ip_match("10.1.0.0/16", "10.1.255.3", true);
        assert_ip_match("10.1.0.0/16", "10.2.255.3", false);
        assert_ip_match("10.1.2.255/25", "10.1.2.129", true);
        assert_ip_match("10.1.2.255/25", "10.1.2.127", false);
        assert_ip_match("0.0.0.0/0", "8.8.8.8", true);
        assert_ip_match("0.0.0.0/0", "0:0:0:0:0:0:0:1", false);
        assert_ip_match("::/0", "0:0:0:0:0:0:0:1", true);
        assert_ip_match("::/0", "127.0.0.1", false);
        assert_ip_match("2001:db8::/33", "2001:db8:0:0:0:0:0:1", true);
        assert_ip_match("2001:db8::/33", "2001:db8:8000:0:0:0:0:1", false);
        assert_ip_match("fe80::1", "fe80:0:0:0:0:0:0:1%eth0", false);
        assert_ip_match("nonsense", "nonsense", false);
    }

    #[test]
    fn ip_id_is_an_address_with_an_optional_prefix_length() {
        for id in [
            "1.2.3.4",
            "+1.002.3.4",
            "1.2.3.4/32",
            "1.2.3.4/0",
            "::1",
            "2001:db8::/128",
        ] {
            assert!(is_ip_id(id), "{id}");
        }
        for id in [
            "127.1",
            "1.2.3.4.5",
            "1.2.3.256",
            "1.2.3.4/",
            "1.2.3.4/33",
            "1.2.3.4/-1",
            "host",
            "",
            "::1/129",
            "::ffff:1.2.3.4",
            "1.2.3.-4",
        ] {
            assert!(!is_ip_id(id), "{id}");
        }
    }

    #[test]
    fn masking_hides_the_digest_hash() {
        let acl = [
            build_acl_entry(31, "digest", "u:h:h"),
            build_acl_entry(1, "ip", "::1"),
            build_acl_entry(1, "digest", "odd"),
        ];
        let expected = [
            build_acl_entry(31, "digest", "u:x"),
            acl[1].clone(),
            acl[2].clone(),
        ];
        assert_eq!(mask_digest_ids(&acl), expected);
    }
}
