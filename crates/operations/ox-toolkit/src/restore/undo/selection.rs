//! The transactions to undo.

use std::fmt;
use std::str::FromStr;

use ox_proto::{SessionId, TxnHeader, Zxid};

use crate::filter::parse_zxid;

/// An inclusive range of zxids, written as `FIRST..LAST`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ZxidRange {
    pub first: Zxid,
    pub last: Zxid,
}

impl ZxidRange {
    pub fn contains(&self, zxid: Zxid) -> bool {
        (self.first..=self.last).contains(&zxid)
    }
}

impl FromStr for ZxidRange {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let parse = |text| parse_zxid(text).ok().filter(|zxid| zxid.0 > 0);
        let ends = text.split_once("..");
        match ends.and_then(|(first, last)| parse(first).zip(parse(last))) {
            Some((first, last)) if first <= last => Ok(Self { first, last }),
            Some((first, last)) => Err(format!("the first zxid, {first}, is after {last}")),
            None => Err("expected two zxids above 0, such as 0x200000011..0x200000018".into()),
        }
    }
}

impl fmt::Display for ZxidRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}..{}", self.first, self.last)
    }
}

/// Selects the changes that some sessions made to a subtree.
#[derive(Clone, Debug)]
pub struct UndoSelection {
    pub ranges: Vec<ZxidRange>,
    /// The sessions whose changes are selected, in ascending order; all clients if it is empty.
    pub sessions: Vec<SessionId>,
    pub subtree: String,
}

impl UndoSelection {
    /// Returns whether the transaction is selected. The server's own deletions never are.
    pub(super) fn contains(&self, header: &TxnHeader) -> bool {
        let session = header.client_id;
        session != SessionId::NONE
            && self.ranges.iter().any(|range| range.contains(header.zxid))
            && (self.sessions.is_empty() || self.sessions.binary_search(&session).is_ok())
    }
}
