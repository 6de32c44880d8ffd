//! Newtypes for the protocol's identifiers.

use std::fmt;

use ox_jute::{DecodeError, Decoder, Jute};

/// A transaction ID: the epoch in the high 32 bits and a counter in the low 32.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Zxid(pub i64);

impl Zxid {
    /// The zxid that precedes all transactions.
    pub const ZERO: Self = Self(0);

    /// The highest counter value that a zxid may have. The counter `0xffff_ffff` is never proposed
    /// (quorum.md 6.5).
    const MAX_COUNTER: u32 = 0xffff_fffe;

    /// Creates a zxid from an epoch and a counter.
    pub fn new(epoch: u32, counter: u32) -> Self {
        Self((u64::from(epoch) << 32 | u64::from(counter)).cast_signed())
    }

    /// Returns the epoch of the leader that proposed the transaction.
    pub fn epoch(self) -> u32 {
        let [a, b, c, d, ..] = self.0.to_be_bytes();
        u32::from_be_bytes([a, b, c, d])
    }

    /// Returns the counter, which starts at 1 in each epoch.
    pub fn counter(self) -> u32 {
        let [.., a, b, c, d] = self.0.to_be_bytes();
        u32::from_be_bytes([a, b, c, d])
    }

    /// Returns the next zxid in this epoch, or `None` if the counter is exhausted and a new epoch
    /// is needed.
    pub fn next(self) -> Option<Self> {
        (self.counter() < Self::MAX_COUNTER).then(|| Self(self.0 + 1))
    }

    /// Returns the first zxid of the next epoch, or `None` if the epoch would overflow.
    pub fn next_epoch(self) -> Option<Self> {
        self.epoch().checked_add(1).map(|epoch| Self::new(epoch, 1))
    }

    /// Returns whether this zxid may directly follow `earlier` in a log: it has the next counter in
    /// the same epoch, or belongs to a newer epoch.
    pub fn follows(self, earlier: Self) -> bool {
        self.0 == earlier.0.wrapping_add(1) || self.epoch() > earlier.epoch()
    }
}

impl fmt::Display for Zxid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:#x}", self.0)
    }
}

/// A session ID, unique across the ensemble.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SessionId(pub i64);

impl SessionId {
    /// The session ID that stands for no session. It is used by new clients and for
    /// server-generated requests.
    pub const NONE: Self = Self(0);
}

impl fmt::Display for SessionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:#x}", self.0)
    }
}

/// The ID of an ensemble member, from its `myid` file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ServerId(pub i64);

/// A client-assigned request ID. Negative values are reserved for special packets.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Xid(pub i32);

impl Xid {
    /// The xid of a watch notification.
    pub const NOTIFICATION: Self = Self(-1);
    /// The xid of a ping. Ping responses always use this value, regardless of the request's xid.
    pub const PING: Self = Self(-2);
    /// The xid that clients conventionally use for auth packets.
    pub const AUTH: Self = Self(-4);
    /// The xid that clients conventionally use for setWatches requests.
    pub const SET_WATCHES: Self = Self(-8);
}

macro_rules! transparent {
    ($($name:ident($type:ty);)*) => {$(
        impl Jute for $name {
            const NAME: &'static str = <$type as Jute>::NAME;
            const WIDTH: usize = <$type as Jute>::WIDTH;

            #[inline]
            fn store(&self, dest: &mut [u8]) {
                self.0.store(dest);
            }

            #[inline]
            fn encode(&self, out: &mut Vec<u8>) {
                self.0.encode(out);
            }

            #[inline]
            fn decode(input: &mut Decoder<'_>) -> Result<Self, DecodeError> {
                Jute::decode(input).map(Self)
            }
        }
    )*};
}

transparent! {
    Zxid(i64);
    SessionId(i64);
    Xid(i32);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn zxid_splits_into_epoch_and_counter() {
        let zxid = Zxid::new(2, 0x36);
        assert_eq!(
            (zxid.epoch(), zxid.counter(), zxid.to_string()),
            (2, 0x36, "0x200000036".into())
        );
        assert_eq!(zxid.next(), Some(Zxid::new(2, 0x37)));
    }

    #[test]
    fn counter_stops_before_max_and_next_epoch_starts_at_one() {
        let last = Zxid::new(7, 0xffff_fffe);
        assert_eq!(last.next(), None);
        assert_eq!(last.next_epoch(), Some(Zxid::new(8, 1)));
        assert_eq!(Zxid::new(u32::MAX, 5).next_epoch(), None);
    }

    #[test]
    fn follows_accepts_next_counter_or_newer_epoch() {
        assert!(Zxid::new(1, 2).follows(Zxid::new(1, 1)));
        assert!(Zxid::new(2, 9).follows(Zxid::new(1, 1)));
        assert!(!Zxid::new(1, 3).follows(Zxid::new(1, 1)));
        assert!(!Zxid::new(1, 1).follows(Zxid::new(1, 1)));
    }
}
