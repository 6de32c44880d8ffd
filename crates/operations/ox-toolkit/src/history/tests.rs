use std::fs;

use ox_proto::{
    CloseSessionTxn, CreateContainerTxn, CreateTtlTxn, DeleteTxn, ErrorTxn, MultiTxn, SetAclTxn,
};
use ox_txnlog::DataDirs;

use super::*;
use crate::records::testing::{
    encode_log_file, make_create_txn, make_delete_record, make_record, make_set_data_txn,
};
use crate::state::RebuiltState;
use crate::testing::write_snapshot;

/// Returns the printed history without timestamps, and whether it is complete.
fn read_history_lines(
    dir: &std::path::Path,
    path: &str,
    is_recursive: bool,
) -> (Vec<String>, bool) {
    let directory = DataDirListing::open(dir, None).unwrap();
    let scope = HistoryScope {
        path: path.to_owned(),
        is_recursive,
    };
    let mut out = Vec::new();
    let addresses = SessionAddresses::default();
    let mut printer = HistoryPrinter {
        out: &mut out,
        json: false,
        addresses: &addresses,
        since: None,
        operations: &[],
        events: 0,
        unattributed: 0,
        is_complete: true,
    };
    read_znode_history(&directory, &scope, &mut printer).unwrap();
    let is_complete = printer.is_complete;
    let text = String::from_utf8(out).unwrap();
    let short = |line: &str| {
        let mut parts = line.split("  ");
        if line.starts_with('#') {
            line.to_owned()
        } else {
            format!(
                "{} {}",
                parts.next().unwrap(),
                parts.skip(2).collect::<Vec<_>>().join(" ")
            )
        }
    };
    (text.lines().map(short).collect(), is_complete)
}

fn make_ephemeral_create_txn(path: &str) -> Txn {
    match make_create_txn(path, "e") {
        Txn::Create(txn) => Txn::Create(ox_proto::CreateTxn {
            ephemeral: true,
            ..txn
        }),
        other => other,
    }
}

#[test]
fn each_change_includes_the_previous_value() {
    let root = tempfile::tempdir().unwrap();
    let acl = SetAclTxn {
        path: "/a".into(),
        acl: vec![Acl::world(Acl::READ)],
        version: 1,
    };
    let failed = MultiTxn {
        txns: vec![
            make_set_data_txn("/a", "never", 9),
            Txn::Error(ErrorTxn { err: -101 }),
        ],
    };
    let multi = MultiTxn {
        txns: vec![
            make_set_data_txn("/a", "3", 2),
            make_set_data_txn("/a", "4", 3),
            make_create_txn("/a/b", "b"),
        ],
    };
    let close = CloseSessionTxn {
        paths_to_delete: None,
    };
    let records = [
        make_record(1, make_create_txn("/a", "1")),
        make_record(2, make_set_data_txn("/a", "2", 1)),
        make_record(3, Txn::SetAcl(acl)),
        make_record(4, Txn::Multi(failed)),
        make_record(5, Txn::Multi(multi)),
        make_record(6, make_ephemeral_create_txn("/a/e")),
        make_record(7, make_create_txn("/ab", "other")),
        make_record(8, Txn::CloseSession(close)),
        make_delete_record(9, "/a/b"),
        make_delete_record(10, "/a"),
    ];
    fs::write(root.path().join("log.1"), encode_log_file(&records)).unwrap();
    let (top, is_complete) = read_history_lines(root.path(), "/a", false);
    assert_eq!(
        top,
        [
            "0x1 /a created \"1\", version 0",
            "0x2 /a set to \"2\", version 1; previously \"1\", version 0",
            "0x3 /a ACL set to world:anyone:r; previously world:anyone:cdrwa",
            "0x5 /a set to \"3\", version 2; previously \"2\", version 1",
            "0x5 /a set to \"4\", version 3; previously \"3\", version 2",
            "0xa /a deleted; previously \"4\", version 3, ACL world:anyone:r",
        ]
    );
    assert!(is_complete);
    let (all, _) = read_history_lines(root.path(), "/a", true);
    let below: Vec<_> = all.iter().filter(|line| line.contains("/a/")).collect();
    assert_eq!(
        below,
        [
            "0x5 /a/b created \"b\", version 0",
            "0x6 /a/e created \"e\", version 0, ephemeral",
            "0x8 /a/e deleted on session close; previously \"e\", version 0",
            "0x9 /a/b deleted; previously \"b\", version 0",
        ]
    );
}

#[test]
fn initial_state_comes_from_the_snapshot() {
    let root = tempfile::tempdir().unwrap();
    let (old, new) = (root.path().join("old"), root.path().join("new"));
    fs::create_dir(&old).unwrap();
    let records = [
        make_record(1, make_create_txn("/a", "1")),
        make_record(2, make_create_txn("/b", "b")),
        make_record(3, make_set_data_txn("/a", "2", 1)),
        make_record(4, make_set_data_txn("/b", "c", 1)),
        make_record(5, make_set_data_txn("/a", "3", 2)),
    ];
    fs::write(old.join("log.1"), encode_log_file(&records)).unwrap();
    let source = DataDirListing::open(&old, None).unwrap();
    let past = RebuiltState::load(&source, Zxid(4)).unwrap();
    write_snapshot(&DataDirs::open(&new, &new, true).unwrap(), &past.tree);
    // The logs start before the snapshot, which already has the later value of /b.
    fs::write(new.join("version-2/log.4"), encode_log_file(&records[3..])).unwrap();
    let (a, _) = read_history_lines(&new, "/a", false);
    assert!(
        a[0].starts_with("# before the logs: /a was created by 0x1 at 1970"),
        "{a:?}"
    );
    assert_eq!(
        a[1..],
        ["0x5 /a set to \"3\", version 2; previously \"2\", version 1"]
    );
    let (b, _) = read_history_lines(&new, "/b", false);
    assert_eq!(b, ["0x4 /b set to \"c\", version 1; previously unknown"]);
}

#[test]
fn previous_value_is_unknown_after_a_gap() {
    let root = tempfile::tempdir().unwrap();
    let write = |name: &str, records: &[TxnRecord]| {
        fs::write(root.path().join(name), encode_log_file(records)).unwrap();
    };
    write("log.1", &[make_record(1, make_create_txn("/a", "1"))]);
    write("log.3", &[make_record(3, make_set_data_txn("/a", "3", 2))]);
    let (lines, is_complete) = read_history_lines(root.path(), "/a", false);
    assert_eq!(
        lines[1..],
        [
            "# the records between 0x1 and 0x3 are missing",
            "0x3 /a set to \"3\", version 2; previously unknown",
        ]
    );
    assert!(!is_complete);
}

/// A test sink that records which ACL was in effect at each data write.
#[derive(Default)]
struct AclRecordingSink(Vec<Option<Vec<Acl>>>);

impl HistorySink for AclRecordingSink {
    fn on_initial_state(
        &mut self,
        _: &str,
        _: &StatPersisted,
        _: &KnownState,
    ) -> Result<(), CallerError> {
        Ok(())
    }

    fn on_change(&mut self, event: &ZnodeChangeEvent<'_>) -> Result<(), CallerError> {
        if event.kind == ChangeKind::DataSet {
            self.0.push(event.after.acl.clone());
        }
        Ok(())
    }

    fn on_gap_warning(&mut self, _: &str) -> Result<(), CallerError> {
        Ok(())
    }
}

#[test]
fn acl_from_a_later_snapshot_is_not_applied_to_earlier_values() {
    let root = tempfile::tempdir().unwrap();
    let (old, new) = (root.path().join("old"), root.path().join("new"));
    fs::create_dir(&old).unwrap();
    let set_acl = |perms, version| {
        Txn::SetAcl(SetAclTxn {
            path: "/a".into(),
            acl: vec![Acl::world(perms)],
            version,
        })
    };
    let records = [
        make_record(1, make_create_txn("/a", "")),
        make_record(2, set_acl(Acl::WRITE, 1)),
        make_record(3, make_set_data_txn("/a", "secret", 1)),
        make_record(4, set_acl(Acl::ALL, 2)),
        make_record(5, make_set_data_txn("/a", "public", 2)),
    ];
    fs::write(old.join("log.1"), encode_log_file(&records)).unwrap();
    let source = DataDirListing::open(&old, None).unwrap();
    let past = RebuiltState::load(&source, Zxid(5)).unwrap();
    write_snapshot(&DataDirs::open(&new, &new, true).unwrap(), &past.tree);
    let scope = HistoryScope {
        path: "/a".to_owned(),
        is_recursive: false,
    };
    let open = Some(vec![Acl::world(Acl::ALL)]);
    for (name, kept, expected) in [
        ("log.3", &records[2..], vec![None, open.clone()]),
        // The logs end before the setACL that the snapshot contains.
        ("log.3", &records[2..3], vec![None]),
        ("log.5", &records[4..], vec![open]),
    ] {
        let file = new.join("version-2").join(name);
        fs::write(&file, encode_log_file(kept)).unwrap();
        let mut acls = AclRecordingSink::default();
        read_znode_history(
            &DataDirListing::open(&new, None).unwrap(),
            &scope,
            &mut acls,
        )
        .unwrap();
        assert_eq!(acls.0, expected);
        fs::remove_file(file).unwrap();
    }
}

#[test]
fn type_and_reason_for_a_cleanup_are_appended() {
    let root = tempfile::tempdir().unwrap();
    let cleanup = |zxid, path: &str| {
        let mut record = make_record(zxid, Txn::DeleteContainer(DeleteTxn { path: path.into() }));
        record.header.client_id = SessionId::NONE;
        record
    };
    let (data, acl) = (Some(Bytes::from("x")), vec![Acl::world(Acl::ALL)]);
    let container = CreateContainerTxn {
        path: "/c".into(),
        data: data.clone(),
        acl: acl.clone(),
        parent_cversion: 1,
    };
    let ttl = CreateTtlTxn {
        path: "/t".into(),
        data,
        acl,
        parent_cversion: 2,
        ttl: 5000,
    };
    let records = [
        make_record(1, Txn::CreateContainer(container.clone())),
        make_record(2, Txn::CreateTtl(ttl)),
        cleanup(3, "/c"),
        cleanup(4, "/t"),
        cleanup(5, "/older"),
        make_record(6, Txn::CreateContainer(container)),
        make_delete_record(7, "/c"),
    ];
    fs::write(root.path().join("log.1"), encode_log_file(&records)).unwrap();
    assert_eq!(
        read_history_lines(root.path(), "/", true).0,
        [
            "0x1 /c created \"x\", version 0, container",
            "0x2 /t created \"x\", version 0, TTL 5000 ms",
            "0x3 /c deleted; previously \"x\", version 0, removed as an empty container",
            "0x4 /t deleted; previously \"x\", version 0, removed because its TTL of 5000 ms had expired",
            "0x5 /older deleted; previously unknown, removed as an empty container or an expired TTL znode",
            "0x6 /c created \"x\", version 0, container",
            "0x7 /c deleted; previously \"x\", version 0, container",
        ]
    );
}
