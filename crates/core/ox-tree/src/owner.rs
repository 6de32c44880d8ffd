//! Interprets `ephemeralOwner` values.
//!
//! Source: `org.apache.zookeeper.server.EphemeralType`; storage.md 10.2.

use ox_proto::SessionId;

/// Options that affect how transactions and snapshots are interpreted. They must be the same on all
/// servers of an ensemble.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TreeOptions {
    /// Enables TTL nodes (`zookeeper.extendedTypesEnabled`).
    pub extended_types: bool,
    /// Enables the TTL encoding of ZooKeeper 3.5.3 (`zookeeper.emulate353TTLNodes`). In this
    /// encoding, every negative `ephemeralOwner` value except the container marker denotes a TTL
    /// node. Requires `extended_types`.
    pub emulate_353_ttl: bool,
    /// Maintains the tree digest (`zookeeper.digest.enabled`).
    pub digest: bool,
}

/// The maximum TTL in milliseconds.
pub const MAX_TTL_MS: i64 = (1 << 40) - 1;

pub const CONTAINER_OWNER: i64 = i64::MIN;

/// The high byte of an `ephemeralOwner` value that marks an extended type. The next two bytes
/// identify the type, and are 0 for TTL nodes.
const EXTENDED_TYPE_MASK: i64 = 0xff << 56;

/// The mask that extracts the TTL from an `ephemeralOwner` value written by ZooKeeper 3.5.3.
const ZK_3_5_3_TTL_MASK: i64 = i64::MAX >> 3;

/// The znode type that an `ephemeralOwner` value encodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OwnerKind {
    /// Exists until it is deleted.
    Persistent,
    /// Deleted when its session closes.
    Ephemeral(SessionId),
    /// Eligible for deletion once its last child is deleted.
    Container,
    /// Eligible for deletion if it has no children and is unchanged for this many milliseconds.
    Ttl(i64),
}

/// Decodes a stored `ephemeralOwner` value. An unknown extended type is decoded as a session ID,
/// because the sessions of server 255 have the same high byte.
pub fn owner_kind(ephemeral_owner: i64, options: &TreeOptions) -> OwnerKind {
    if ephemeral_owner == 0 {
        OwnerKind::Persistent
    } else if ephemeral_owner == CONTAINER_OWNER {
        OwnerKind::Container
    } else if options.extended_types && is_ttl_owner(ephemeral_owner) {
        OwnerKind::Ttl(ephemeral_owner & MAX_TTL_MS)
    } else if options.extended_types && options.emulate_353_ttl && ephemeral_owner < 0 {
        OwnerKind::Ttl(ephemeral_owner & ZK_3_5_3_TTL_MASK)
    } else {
        OwnerKind::Ephemeral(SessionId(ephemeral_owner))
    }
}

/// Encodes a TTL as an `ephemeralOwner` value. Returns `None` if the TTL is out of range.
pub fn ephemeral_owner_for_ttl(ttl: i64) -> Option<i64> {
    (1..=MAX_TTL_MS)
        .contains(&ttl)
        .then_some(EXTENDED_TYPE_MASK | ttl)
}

/// Returns whether the `ephemeralOwner` value is read as a TTL when extended types are enabled, but
/// as a session ID when they are disabled.
pub(crate) fn is_ttl_owner(ephemeral_owner: i64) -> bool {
    ephemeral_owner & !MAX_TTL_MS == EXTENDED_TYPE_MASK
}

#[cfg(test)]
mod tests {
    use super::*;

    const PLAIN_OPTIONS: TreeOptions = TreeOptions {
        extended_types: false,
        emulate_353_ttl: false,
        digest: false,
    };
    const EXTENDED_OPTIONS: TreeOptions = TreeOptions {
        extended_types: true,
        ..PLAIN_OPTIONS
    };
    const EMULATED_353_OPTIONS: TreeOptions = TreeOptions {
        emulate_353_ttl: true,
        ..EXTENDED_OPTIONS
    };

    #[track_caller]
    fn assert_owner_kinds(owner: u64, plain: OwnerKind, extended: OwnerKind, emulated: OwnerKind) {
        let owner = owner.cast_signed();
        assert_eq!(owner_kind(owner, &PLAIN_OPTIONS), plain);
        assert_eq!(owner_kind(owner, &EXTENDED_OPTIONS), extended);
        assert_eq!(owner_kind(owner, &EMULATED_353_OPTIONS), emulated);
    }

    #[test]
    fn owner_determines_the_kind() {
        use OwnerKind::{Container, Ephemeral, Persistent, Ttl};
        let session = |id: u64| Ephemeral(SessionId(id.cast_signed()));
        assert_owner_kinds(0, Persistent, Persistent, Persistent);
        assert_owner_kinds(1 << 63, Container, Container, Container);
        assert_owner_kinds(
            0x0100_0000,
            session(0x0100_0000),
            session(0x0100_0000),
            session(0x0100_0000),
        );
        let ttl = 0xff00_0000_0000_2710;
        assert_owner_kinds(ttl, session(ttl), Ttl(10_000), Ttl(10_000));
        let old = 0x8000_0000_0000_2710;
        assert_owner_kinds(old, session(old), session(old), Ttl(10_000));
        let feature = 0xff00_0100_0000_2710;
        assert_owner_kinds(
            feature,
            session(feature),
            session(feature),
            Ttl(0x0f00_0100_0000_2710),
        );
    }

    #[test]
    fn ttl_must_be_positive_and_fit_in_40_bits() {
        assert_eq!(ephemeral_owner_for_ttl(0), None);
        assert_eq!(ephemeral_owner_for_ttl(1 << 40), None);
        assert_eq!(ephemeral_owner_for_ttl(-1), None);
        let longest = ephemeral_owner_for_ttl(MAX_TTL_MS).unwrap();
        assert_eq!(
            owner_kind(longest, &EXTENDED_OPTIONS),
            OwnerKind::Ttl(1_099_511_627_775)
        );
    }
}
