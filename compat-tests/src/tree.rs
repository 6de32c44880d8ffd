//! Reads a whole tree over the wire, and compares trees.

use std::collections::BTreeMap;
use std::fmt;

use crate::wire::{Client, JuteReader, Stat, op, path_body, read_body};

/// The client-visible state of a znode.
#[derive(Clone, PartialEq, Eq)]
pub struct ZnodeState {
    /// The data; null and empty are distinct.
    pub data: Option<Vec<u8>>,
    /// The stat as sent on the wire.
    pub stat: Stat,
    /// The ACL entries, as (perms, scheme, id) tuples.
    pub acl: Vec<(i32, String, String)>,
}

impl fmt::Debug for ZnodeState {
    /// Formats the data as text, which is what most tests write.
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let data = self
            .data
            .as_ref()
            .map(|data| data.escape_ascii().to_string());
        formatter
            .debug_struct("Node")
            .field("data", &data)
            .field("stat", &self.stat)
            .field("acl", &self.acl)
            .finish()
    }
}

/// Returns all znodes by path; the server must let this client read everything (skipACL).
#[track_caller]
pub fn read(client: &mut Client) -> BTreeMap<String, ZnodeState> {
    let mut nodes = BTreeMap::new();
    let mut paths = vec!["/".to_owned()];
    while !paths.is_empty() {
        // Pipeline the reads, because round trips would dominate the run time.
        let batch = paths.split_off(paths.len().saturating_sub(ZNODES_PER_BATCH));
        for path in &batch {
            client.send(op::GET_DATA, &read_body(path, false));
            client.send(op::GET_ACL, &path_body(path));
            client.send(op::GET_CHILDREN, &read_body(path, false));
        }
        for path in batch {
            let mut body = || {
                let reply = client
                    .receive_reply()
                    .unwrap_or_else(|error| panic!("{path}: {error}"));
                assert_eq!(reply.error, 0, "{path}");
                reply.body
            };
            let body_of_data = body();
            let mut record = JuteReader(&body_of_data);
            let (data, stat) = (record.read_buffer().map(<[u8]>::to_vec), record.read_stat());
            let acl = JuteReader(&body()).read_acl();
            let prefix = if path == "/" { "" } else { path.as_str() };
            paths.extend(
                JuteReader(&body())
                    .read_strings()
                    .iter()
                    .map(|name| format!("{prefix}/{name}")),
            );
            nodes.insert(path, ZnodeState { data, stat, acl });
        }
    }
    nodes
}

/// The number of znodes read per batch.
const ZNODES_PER_BATCH: usize = 50;

/// Asserts that two trees are equal. The panic message lists each path that differs and how it
/// differs.
#[track_caller]
pub fn assert_trees_equal(
    description: &str,
    actual: &BTreeMap<String, ZnodeState>,
    expected: &BTreeMap<String, ZnodeState>,
) {
    let mut differences = Vec::new();
    for (path, node) in expected {
        match actual.get(path) {
            None => differences.push(format!("{path}: missing")),
            Some(other) if other != node => {
                differences.push(format!(
                    "{path}:\n   found    {other:?}\n   expected {node:?}"
                ));
            }
            Some(_) => {}
        }
    }
    for path in actual.keys().filter(|path| !expected.contains_key(*path)) {
        differences.push(format!("{path}: unexpected znode"));
    }
    assert!(
        differences.is_empty(),
        "{description}: {} of {} nodes differ:\n{}",
        differences.len(),
        expected.len(),
        differences[..differences.len().min(20)].join("\n")
    );
}
