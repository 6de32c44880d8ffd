//! A set of server IDs with a fixed size.

use std::ops::{BitAnd, BitOr};

use crate::ServerId;

/// A set of servers, identified by the lowest byte of their IDs.
///
/// Session IDs contain only that byte too, so it must differ between the members of an ensemble.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct ServerSet(pub(crate) [u8; Self::ENCODED_LEN]);

impl ServerSet {
    pub(crate) const ENCODED_LEN: usize = 32;

    pub fn is_empty(self) -> bool {
        self == Self::default()
    }

    pub fn contains(self, server: ServerId) -> bool {
        let (index, mask) = position_of(server);
        self.0[index] & mask != 0
    }

    /// Returns the lowest byte of each ID, in ascending order.
    pub fn low_bytes(self) -> impl Iterator<Item = u8> {
        (0..=u8::MAX).filter(move |&byte| self.contains(ServerId(byte.into())))
    }
}

fn position_of(server: ServerId) -> (usize, u8) {
    let [lowest, ..] = server.0.to_le_bytes();
    (usize::from(lowest / 8), 1 << (lowest % 8))
}

impl FromIterator<ServerId> for ServerSet {
    fn from_iter<I: IntoIterator<Item = ServerId>>(servers: I) -> Self {
        let mut set = Self::default();
        for (index, mask) in servers.into_iter().map(position_of) {
            set.0[index] |= mask;
        }
        set
    }
}

impl BitOr for ServerSet {
    type Output = Self;

    fn bitor(self, other: Self) -> Self {
        Self(std::array::from_fn(|index| self.0[index] | other.0[index]))
    }
}

impl BitAnd for ServerSet {
    type Output = Self;

    fn bitand(self, other: Self) -> Self {
        Self(std::array::from_fn(|index| self.0[index] & other.0[index]))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn servers_are_identified_by_their_lowest_byte() {
        let set = ServerSet::from_iter([0, 9, 255, 1001].map(ServerId));
        assert_eq!(Vec::from_iter(set.low_bytes()), [0, 9, 233, 255]);
        assert!(set.contains(ServerId(1001)) && !set.contains(ServerId(1002)));
    }
}
