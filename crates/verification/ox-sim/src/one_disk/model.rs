//! The reference model: the expected history, and the states that result from applying it to an
//! empty tree.
//!
//! The model applies records one by one, with no snapshots and no disk. Recovery from disk must
//! produce the same state.

use std::collections::BTreeMap;

use bytes::Bytes;
use ox_proto::{
    Acl, CloseSessionTxn, CreateSessionTxn, CreateTxn, DeleteTxn, ErrorTxn, Id, MultiTxn,
    SessionId, SetAclTxn, SetDataTxn, Txn, TxnHeader, TxnRecord, Zxid,
};
use ox_replica::{Database, DatabaseState, DigestLog};
use ox_tree::{DataTree, TreeOptions};

use crate::random::SeededRng;

/// The options used for every tree in the single-disk simulation.
pub(super) const TREE_OPTIONS: TreeOptions = TreeOptions {
    extended_types: false,
    emulate_353_ttl: false,
    digest: true,
};

/// A transaction log record, in both decoded and encoded form.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct LogEntry {
    pub(super) record: TxnRecord,
    pub(super) payload: Vec<u8>,
}

impl LogEntry {
    pub(super) fn zxid(&self) -> Zxid {
        self.record.header.zxid
    }
}

/// The expected transaction history.
#[derive(Clone, Debug, Default)]
pub(super) struct ExpectedHistory {
    pub(super) entries: Vec<LogEntry>,
}

pub(super) fn empty_database(seed: u64) -> Database {
    let state = DatabaseState {
        tree: DataTree::new(seed, TREE_OPTIONS),
        sessions: BTreeMap::new(),
        digests: DigestLog::default(),
    };
    Database::new(state, seed)
}

/// Applies a committed record as a server would.
pub(super) fn apply_record(database: &mut Database, record: &TxnRecord) {
    database
        .tree
        .apply_txn(&record.header, &record.txn, &mut |_| {});
    let session = record.header.client_id;
    match &record.txn {
        Txn::CreateSession(txn) => {
            database.sessions.insert(session, txn.timeout_ms);
        }
        Txn::CloseSession(_) => {
            database.sessions.remove(&session);
        }
        _ => {}
    }
}

impl ExpectedHistory {
    /// Returns the last zxid among the first `count` records.
    pub(super) fn last_zxid_at(&self, count: usize) -> Zxid {
        let last = count.checked_sub(1).map(|last| self.entries[last].zxid());
        last.unwrap_or(Zxid::ZERO)
    }

    /// Returns the number of records up to and including the zxid `last_zxid`, or `None` if there is no
    /// such record.
    pub(super) fn record_count_up_to(&self, last_zxid: Zxid) -> Option<usize> {
        (0..=self.entries.len()).find(|count| self.last_zxid_at(*count) == last_zxid)
    }

    /// Builds the database that results from applying the first `count` records.
    pub(super) fn database_at(&self, count: usize) -> Database {
        let mut database = empty_database(1);
        for entry in &self.entries[..count] {
            apply_record(&mut database, &entry.record);
        }
        database
    }

    /// Appends a random record in the given epoch. `latest_state` is the database with all records applied.
    pub(super) fn append_random_record(
        &mut self,
        random: &mut SeededRng,
        epoch: u32,
        latest_state: &mut Database,
    ) {
        let last = self.last_zxid_at(self.entries.len());
        let zxid = if last.epoch() == epoch {
            Zxid(last.0 + 1)
        } else {
            Zxid::new(epoch, 1)
        };
        let session = SessionId(random.next_in_range(1, 3));
        let txn = generate_txn(random, session, latest_state);
        let header = TxnHeader {
            client_id: session,
            cxid: i32::try_from(self.entries.len()).unwrap_or(i32::MAX),
            zxid,
            time: random.next_in_range(1, 1 << 30),
            op: txn.opcode(),
        };
        let record = TxnRecord {
            header,
            txn,
            digest: None,
        };
        let mut payload = Vec::new();
        record.encode(&mut payload);
        apply_record(latest_state, &record);
        self.entries.push(LogEntry { record, payload });
    }
}

/// Generates a random transaction that is valid for this tree.
fn generate_txn(random: &mut SeededRng, session: SessionId, latest_state: &Database) -> Txn {
    if !latest_state.sessions.contains_key(&session) {
        return Txn::CreateSession(CreateSessionTxn { timeout_ms: 4000 });
    }
    let one = |random: &mut SeededRng| generate_change(random, session, &latest_state.tree);
    let part = |random: &mut SeededRng| match one(random) {
        // A multi cannot contain setACL.
        Txn::SetAcl(txn) => Txn::SetData(SetDataTxn {
            version: 1000 + txn.version,
            path: txn.path,
            data: None,
        }),
        other => other,
    };
    match random.next_below(20) {
        0 => {
            // Older servers write this record without the list of ephemeral znodes, which is not
            // enough to complete a fuzzy snapshot.
            Txn::CloseSession(CloseSessionTxn {
                paths_to_delete: Some(latest_state.tree.ephemeral_paths(session).collect()),
            })
        }
        1 => Txn::Error(ErrorTxn { err: -101 }),
        2 => Txn::Multi(MultiTxn {
            txns: vec![part(random), Txn::Error(ErrorTxn { err: -110 })],
        }),
        3 => Txn::Multi(MultiTxn {
            txns: vec![part(random)],
        }),
        _ => one(random),
    }
}

fn generate_change(random: &mut SeededRng, session: SessionId, tree: &DataTree) -> Txn {
    let directory = format!("/d{}", random.next_below(3));
    let path = if random.chance_percent(60) {
        format!("{directory}/n{}", random.next_below(8))
    } else {
        directory
    };
    let parent = ox_proto::path::parent_path(&path);
    let Some(parent) = tree.get_node(parent) else {
        return generate_create(random, session, tree, parent.to_owned());
    };
    let Some(node) = tree.get_node(&path) else {
        return generate_create(random, session, tree, path);
    };
    let owned = parent.stat().ephemeral_owner;
    assert_eq!(owned, 0, "ephemerals have no children");
    let stat = node.stat();
    match random.next_below(4) {
        0 if stat.num_children == 0 => Txn::Delete(DeleteTxn { path }),
        1 => Txn::SetAcl(SetAclTxn {
            path,
            acl: generate_acl(random),
            version: stat.aversion + 1,
        }),
        _ => Txn::SetData(SetDataTxn {
            path,
            data: generate_data(random),
            version: stat.version + 1,
        }),
    }
}

fn generate_create(
    random: &mut SeededRng,
    session: SessionId,
    tree: &DataTree,
    path: String,
) -> Txn {
    let _ = session;
    let parent = tree.get_node(ox_proto::path::parent_path(&path));
    let stored = parent.map_or(0, |parent| parent.stat_persisted().cversion);
    let is_leaf = path.contains("/n");
    let create = CreateTxn {
        ephemeral: is_leaf && random.chance_percent(30),
        data: generate_data(random),
        acl: generate_acl(random),
        path,
        parent_cversion: stored + 1,
    };
    if random.chance_percent(50) {
        Txn::Create(create)
    } else {
        Txn::Create2(create)
    }
}

fn generate_data(random: &mut SeededRng) -> Option<Bytes> {
    let length = *random.choose(&[0, 1, 20, 300, 700]);
    let byte = random.next().to_le_bytes()[0];
    random.chance_percent(90).then(|| vec![byte; length].into())
}

fn generate_acl(random: &mut SeededRng) -> Vec<Acl> {
    let own = Acl {
        perms: Acl::READ,
        id: Id::new("digest", format!("u{}:h", random.next_below(3))),
    };
    if random.chance_percent(70) {
        vec![Acl::world(Acl::ALL)]
    } else {
        vec![own]
    }
}

/// Compares two databases. Returns a description of the first difference as an error.
pub(super) fn compare_databases(actual: &Database, expected: &Database) -> Result<(), String> {
    let differs = |what: &str, actual: &dyn std::fmt::Debug, expected: &dyn std::fmt::Debug| {
        Err(format!("{what} {actual:?}, expected {expected:?}"))
    };
    if actual.sessions != expected.sessions {
        return differs("sessions", &actual.sessions, &expected.sessions);
    }
    let mut paths = vec![String::new()];
    while let Some(path) = paths.pop() {
        let (Some(one), Some(other)) = (actual.tree.get_node(&path), expected.tree.get_node(&path))
        else {
            return Err(format!("{path} exists in only one of the trees"));
        };
        let mut names: Vec<_> = one.child_names().map(str::to_owned).collect();
        let mut others: Vec<_> = other.child_names().map(str::to_owned).collect();
        names.sort_unstable();
        others.sort_unstable();
        if names != others {
            return differs(&format!("children of {path:?}"), &names, &others);
        }
        if (one.data(), one.stat()) != (other.data(), other.stat()) {
            let what = format!("{path:?} with data {} and", one.data() == other.data());
            return differs(&what, &one.stat(), &other.stat());
        }
        if one.acl() != other.acl() {
            return differs(&format!("ACL of {path:?}"), &one.acl(), &other.acl());
        }
        paths.extend(names.iter().map(|name| format!("{path}/{name}")));
    }
    if actual.tree.digest() == expected.tree.digest() {
        Ok(())
    } else {
        differs("digest", &actual.tree.digest(), &expected.tree.digest())
    }
}
