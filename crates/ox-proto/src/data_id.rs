//! Which ensemble's data a server holds.
//!
//! ZooKeeper has nothing like it: any server with a known id and a later epoch is believed. An
//! ensemble of Oxkeeper servers draws a number for its data once, and the number stays with the
//! data. Servers send it to each other after their votes, where Java's servers no longer read.

use std::fmt::{Display, Formatter, Result as FmtResult};

use ox_jute::Decoder;

use crate::Zxid;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct DataId {
    /// Drawn once for each ensemble; 0 for data that has no name yet.
    pub ensemble: u64,
    /// 0, except on servers whose tree came to differ from their leader's. Equal trees have equal
    /// branches.
    pub branch: u64,
}

impl DataId {
    pub const UNNAMED: Self = Self {
        ensemble: 0,
        branch: 0,
    };

    /// Whether the ensemble has a name.
    pub fn is_named(self) -> bool {
        self.ensemble != 0
    }

    /// Whether both have a name, and belong to different ensembles.
    pub fn is_foreign_to(self, other: Self) -> bool {
        self.is_named() && other.is_named() && self.ensemble != other.ensemble
    }
}

/// What a server reports about the data it holds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct HeldData {
    pub id: DataId,
    /// The last transaction that its tree has applied.
    pub last: Zxid,
    /// The digest of its tree after that transaction; 0 if it is not known.
    pub digest: i64,
}

impl HeldData {
    /// The length on the wire, in bytes.
    pub(crate) const LENGTH: usize = 36;

    /// The first bytes on the wire.
    const MARK: [u8; 4] = *b"OXid";

    /// Whether both servers report the same last transaction, but different trees.
    pub fn differs_from(&self, other: &Self) -> bool {
        let are_known = self.digest != 0 && other.digest != 0;
        are_known && self.last == other.last && self.digest != other.digest
    }

    /// Reads what follows a notification; `None` if that is something else.
    pub(crate) fn read(bytes: &[u8]) -> Option<Self> {
        let mut input = Decoder::new(bytes.strip_prefix(&Self::MARK)?);
        Some(Self {
            id: DataId {
                ensemble: input.long().ok()?.cast_unsigned(),
                branch: input.long().ok()?.cast_unsigned(),
            },
            last: Zxid(input.long().ok()?),
            digest: input.long().ok()?,
        })
    }

    pub(crate) fn write(self, out: &mut Vec<u8>) {
        out.extend_from_slice(&Self::MARK);
        out.extend_from_slice(&self.id.ensemble.to_be_bytes());
        out.extend_from_slice(&self.id.branch.to_be_bytes());
        out.extend_from_slice(&self.last.0.to_be_bytes());
        out.extend_from_slice(&self.digest.to_be_bytes());
    }
}

impl Display for DataId {
    fn fmt(&self, f: &mut Formatter<'_>) -> FmtResult {
        match self.ensemble {
            0 => f.write_str("unnamed")?,
            ensemble => write!(f, "{ensemble:016x}")?,
        }
        match self.branch {
            0 => Ok(()),
            branch => write!(f, "-{branch:016x}"),
        }
    }
}
