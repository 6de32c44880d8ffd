use std::ops::Range;

use ox_proto::{CloseSessionTxn, CreateTxn, DeleteTxn, ErrorTxn, MultiTxn};

use super::*;
use crate::records::testing::{encode_log_file, make_create_txn, make_record, make_set_data_txn};

/// Parses `-PATH` as a deletion, `+PATH` as a creation, `*PATH` as an ephemeral creation and `=PATH`
/// as an overwrite.
fn parse_operation(word: &str) -> Txn {
    match word.split_at(1) {
        ("-", path) => Txn::Delete(DeleteTxn { path: path.into() }),
        ("+", path) => make_create_txn(path, ""),
        ("=", path) => make_set_data_txn(path, "", 1),
        ("*", path) => Txn::Create(CreateTxn {
            path: path.into(),
            data: None,
            acl: Vec::new(),
            ephemeral: true,
            parent_cversion: -1,
        }),
        _ if word == "NotEmpty" => Txn::Error(ErrorTxn { err: -111 }),
        _ if word == "close" => Txn::CloseSession(CloseSessionTxn {
            paths_to_delete: None,
        }),
        _ => panic!("unknown operation {word}"),
    }
}

/// Describes the last deletion of `path` in a log of sessions, times in seconds and transactions.
fn find(log: &[(i64, i64, &str)], path: &str) -> String {
    let found = find_without(log, path, 0..0);
    format!(
        "{} {} by {:?}: {} deleted, {} written, {} omitted",
        found.subtree,
        found.range,
        Vec::from_iter(found.sessions.iter().map(|session| session.0)),
        found.counts.znodes,
        found.counts.writes,
        found.counts.omitted
    )
}

/// Returns that deletion from files that lack the records with the indexes `missing`.
fn find_without(log: &[(i64, i64, &str)], path: &str, missing: Range<usize>) -> SubtreeDeletion {
    let mut records = Vec::new();
    let mut deleted_by = None;
    for (zxid, &(session, seconds, text)) in (1..).zip(log) {
        let mut txns: Vec<_> = text.split(' ').map(parse_operation).collect();
        let txn = if txns.len() == 1 {
            txns.remove(0)
        } else {
            Txn::Multi(MultiTxn { txns })
        };
        let mut record = make_record(zxid, txn);
        record.header.client_id = SessionId(session);
        record.header.time = seconds * 1000;
        records.push(record);
        if text.split(' ').any(|word| word == format!("-{path}")) {
            deleted_by = Some((Zxid(zxid), SessionId(session)));
        }
    }
    let dir = tempfile::tempdir().unwrap();
    for part in [&records[..missing.start], &records[missing.end..]] {
        if let Some(first) = part.first() {
            let name = format!("log.{:x}", first.header.zxid.0);
            std::fs::write(dir.path().join(name), encode_log_file(part)).unwrap();
        }
    }
    let directory = DataDirListing::open(dir.path(), None).unwrap();
    let found = find_enclosing_deletion(&directory, path, deleted_by.unwrap(), None);
    found.unwrap().unwrap()
}

#[test]
fn deletion_shortly_after_missing_records_may_be_incomplete() {
    let log = [
        (2, 0, "=/status"),
        (2, 0, "=/status"),
        (2, 0, "=/status"),
        (1, 100, "-/app/a"),
        (1, 100, "-/app/b"),
        (1, 100, "-/app"),
    ];
    for (missing, expected) in [
        (0..0, false),
        (0..2, false),
        (1..2, false),
        (0..4, true),
        (1..4, true),
    ] {
        let counts = find_without(&log, "/app", missing.clone()).counts;
        assert_eq!(counts.may_be_incomplete, expected, "{missing:?}");
    }
}

#[test]
fn changes_outside_the_subtree_do_not_split_a_deletion() {
    let log = [
        (1, 0, "-/app/earlier"),
        (1, 100, "-/app/a/1"),
        (1, 100, "=/status"),
        (1, 100, "-/app/a"),
        (2, 100, "-/app/consumed"),
        (1, 100, "-/other"),
        (1, 100, "*/app/lock"),
        (1, 100, "=/app/lock"),
        (1, 100, "-/app/lock"),
        (1, 101, "-/app"),
        (2, 102, "+/app"),
    ];
    for path in ["/app", "/app/a", "/app/a/1"] {
        let expected = "/app 0x2..0xa by [1]: 3 deleted, 0 written, 2 omitted";
        assert_eq!(find(&log, path), expected);
    }
    let expected = "/app/earlier 0x1..0x1 by [1]: 1 deleted, 0 written, 0 omitted";
    assert_eq!(find(&log, "/app/earlier"), expected);
    assert!(find(&log, "/app/consumed").starts_with("/app/consumed 0x5..0x5"));
}

#[test]
fn deletion_starts_after_the_sessions_last_write_to_the_subtree() {
    let log = [
        (1, 0, "-/app/job"),
        (1, 0, "=/app/offset"),
        (1, 0, "-/app/replicas +/app/dropped"),
        (1, 0, "-/app/offset -/app/dropped -/app"),
    ];
    let expected = "/app 0x3..0x4 by [1]: 4 deleted, 1 written, 1 omitted";
    assert_eq!(find(&log, "/app"), expected);
}

#[test]
fn successive_sessions_form_one_deletion() {
    let log = [
        (9, 0, "-/app/earlier"),
        (9, 0, "close"),
        (1, 10, "-/app/a"),
        (1, 10, "close"),
        (8, 10, "-/app/consumed"),
        (2, 11, "-/app/b"),
        (2, 11, "close"),
        (3, 12, "-/app"),
    ];
    let expected = "/app 0x3..0x8 by [1, 2, 3]: 3 deleted, 0 written, 2 omitted";
    assert_eq!(find(&log, "/app/a"), expected);
}

#[test]
fn failed_attempts_are_included_for_an_hour() {
    let retry = |seconds, between| {
        let log = [
            (1, 0, "-/app/a"),
            (1, 0, "-/app/b"),
            (1, 0, "NotEmpty"),
            between,
            (2, seconds, "-/app"),
        ];
        find(&log, "/app")
    };
    let both = "/app 0x1..0x5 by [1, 2]: 3 deleted, 0 written, 0 omitted";
    let last = "/app 0x5..0x5 by [2]: 1 deleted, 0 written, 2 omitted";
    assert_eq!(retry(300, (3, 0, "+/app/c")), both);
    assert_eq!(retry(4000, (3, 0, "+/app/c")), last);
    assert_eq!(retry(300, (1, 0, "+/app/c")), last);
    assert_eq!(retry(300, (2, 0, "+/app/c")), last);
}

#[test]
fn ordinary_and_completed_deletions_are_not_attempts() {
    let log = [
        (4, 0, "-/app/old -/app"),
        (1, 0, "-/app/lock/1"),
        (1, 0, "NotEmpty"),
        (2, 0, "-/app/a/1"),
        (2, 0, "-/app/a"),
        (2, 0, "NotEmpty"),
        (2, 0, "-/app/b/1"),
        (3, 9, "-/app"),
    ];
    let expected = "/app 0x8..0x8 by [3]: 1 deleted, 0 written, 6 omitted";
    assert_eq!(find(&log, "/app"), expected);
}
