//! Tells whether a running ensemble can have the history that the logs show.
//!
//! A stat records when its znode was created, and when its children last changed. If that was within
//! the logs' zxids, a server with the same history agrees with them, whatever has happened since.

use ox_proto::path::{ROOT_PATH, ZOOKEEPER_PATH, join_child, parent_path};
use ox_proto::{Stat, StatPersisted, Zxid};
use ox_tree::DataTree;

/// The maximum number of the root's children that are compared.
const MAX_TOP_LEVEL_ZNODES: usize = 8;

/// A path whose live stat is compared with the logs.
#[derive(Clone, Debug)]
pub(crate) struct Landmark {
    pub path: String,
    logged: Option<StatPersisted>,
    log_end: Zxid,
}

impl Landmark {
    /// Returns the landmarks for `subtree`, its ancestors and some top-level znodes.
    pub(super) fn list(tree: &DataTree, subtree: &str) -> Vec<Self> {
        let chain = std::iter::successors(Some(subtree), |path| {
            (*path != ROOT_PATH).then(|| parent_path(path))
        });
        let mut paths: Vec<String> = chain.map(str::to_owned).collect();
        if let Some(root) = tree.get_node(ROOT_PATH) {
            let top = root.child_names().map(|name| join_child(ROOT_PATH, name));
            let top = top.filter(|path| path != ZOOKEEPER_PATH);
            paths.extend(top.take(MAX_TOP_LEVEL_ZNODES));
        }
        let read = |path: String| Self {
            logged: tree.get_node(&path).map(|node| node.stat_persisted()),
            log_end: tree.last_zxid(),
            path,
        };
        paths.into_iter().map(read).collect()
    }

    /// Returns whether the logs rule out that the znode has this stat now.
    pub(crate) fn is_contradicted_by(&self, live: &Stat) -> bool {
        let is_logged = |zxid| Zxid(zxid) <= self.log_end;
        is_logged(live.czxid)
            && self.logged.as_ref().is_none_or(|logged| {
                (logged.czxid, logged.ctime) != (live.czxid, live.ctime)
                    || (is_logged(live.pzxid) && logged.pzxid != live.pzxid)
            })
    }
}
