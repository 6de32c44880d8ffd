//! Filters transaction log records.

use std::fmt;
use std::str::FromStr;

use ox_proto::{OpCode, SessionId, Txn, TxnRecord, Zxid};

use crate::operation::{affects_matching_path, flatten_operations, is_within_subtree};

/// Conditions that a record must meet. The default filter matches every record.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TxnFilter {
    /// Matches records that change one of these znodes or a descendant.
    pub paths: Vec<String>,
    /// Matches records of this session.
    pub session: Option<SessionId>,
    /// Matches records that contain one of these operations, including inside a multi.
    pub operations: Vec<OpCode>,
    pub from: Option<Zxid>,
    /// The last zxid to match (inclusive).
    pub to: Option<Zxid>,
    /// The earliest time to match, in milliseconds since the Unix epoch.
    pub since: Option<i64>,
    /// The end of the time range (exclusive).
    pub until: Option<i64>,
}

impl TxnFilter {
    pub fn matches(&self, record: &TxnRecord) -> bool {
        let header = &record.header;
        self.from.is_none_or(|from| from <= header.zxid)
            && self.to.is_none_or(|to| header.zxid <= to)
            && self.since.is_none_or(|since| since <= header.time)
            && self.until.is_none_or(|until| header.time < until)
            && self
                .session
                .is_none_or(|session| session == header.client_id)
            && (self.operations.is_empty() || self.matches_operation(&record.txn))
            && (self.paths.is_empty()
                || affects_matching_path(&record.txn, |path| self.matches_path(path)))
    }

    fn matches_operation(&self, txn: &Txn) -> bool {
        let mut parts = flatten_operations(txn).iter();
        self.operations.contains(&txn.opcode())
            || parts.any(|txn| self.operations.contains(&txn.opcode()))
    }

    fn matches_path(&self, path: &str) -> bool {
        self.paths.iter().any(|top| is_within_subtree(path, top))
    }
}

/// Parses a zxid in decimal, or in hexadecimal with a `0x` prefix.
pub fn parse_zxid(text: &str) -> Result<Zxid, String> {
    parse_decimal_or_hex(text)
        .map(Zxid)
        .ok_or_else(|| "expected a zxid such as 0x200000011".to_owned())
}

fn parse_decimal_or_hex(text: &str) -> Option<i64> {
    match text.strip_prefix("0x") {
        Some(digits) => u64::from_str_radix(digits, 16).ok().map(u64::cast_signed),
        None => text.parse().ok(),
    }
}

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

#[cfg(test)]
mod tests {
    use ox_proto::{DeleteTxn, MultiTxn, TxnHeader};

    use super::*;

    fn sample_multi_record() -> TxnRecord {
        let delete = Txn::Delete(DeleteTxn {
            path: "/a/b".into(),
        });
        let txn = Txn::Multi(MultiTxn { txns: vec![delete] });
        TxnRecord {
            header: TxnHeader {
                client_id: SessionId(7),
                cxid: 1,
                zxid: Zxid(5),
                time: 1000,
                op: txn.opcode(),
            },
            txn,
            digest: None,
        }
    }

    #[test]
    fn all_conditions_must_match() {
        let matches = |change: fn(&mut TxnFilter)| {
            let mut filter = TxnFilter::default();
            change(&mut filter);
            filter.matches(&sample_multi_record())
        };
        assert!(matches(|_| {}));
        assert!(matches(
            |filter| filter.paths = vec!["/x".into(), "/a".into()]
        ));
        assert!(!matches(|filter| filter.paths = vec!["/a/b/c".into()]));
        assert!(matches(|filter| filter.operations = vec![OpCode::Delete]));
        assert!(matches(|filter| filter.operations = vec![OpCode::Multi]));
        assert!(!matches(|filter| filter.operations = vec![OpCode::Create]));
        assert!(!matches(|filter| filter.session = Some(SessionId(8))));
        assert!(matches(
            |filter| (filter.from, filter.to) = (Some(Zxid(5)), Some(Zxid(5)))
        ));
        assert!(!matches(|filter| filter.from = Some(Zxid(6))));
        assert!(!matches(|filter| filter.to = Some(Zxid(4))));
        assert!(matches(|filter| filter.since = Some(1000)));
        assert!(!matches(|filter| filter.until = Some(1000)));
    }

    #[test]
    fn ids_parse_in_their_printed_form() {
        assert_eq!(parse_zxid("0x200000011"), Ok(Zxid(0x2_0000_0011)));
        assert_eq!(parse_zxid("17"), Ok(Zxid(17)));
        assert!(parse_zxid("1f").is_err() && parse_zxid("0x").is_err());
    }
}
