//! Finds the hard quotas of a server, and those that any client can change.

use ox_proto::{Acl, path};
use ox_server::service::ServerContext;
use ox_tree::QuotaNode;
use serde::{Deserialize, Serialize};

/// The number of paths that a [`PathSample`] lists.
const MAX_LISTED_PATHS: usize = 5;

/// What decides whether a server's hard quotas limit anything.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct QuotaAudit {
    /// The value of `enforceQuota`.
    pub is_enforced: bool,
    /// The subtrees with a hard limit.
    pub hard: PathSample,
    /// The subtrees with a hard limit that a client without credentials can raise, remove or evade.
    pub unprotected: PathSample,
}

/// The number of some paths, and the first few of them.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct PathSample {
    pub count: usize,
    pub paths: Vec<String>,
}

impl PathSample {
    fn add(&mut self, path: &str) {
        self.count += 1;
        if self.paths.len() < MAX_LISTED_PATHS {
            self.paths.push(path.to_owned());
        }
    }
}

impl QuotaAudit {
    pub(super) fn collect(context: &ServerContext) -> Self {
        let mut audit = Self {
            is_enforced: context.current_config().quotas.enforce,
            ..Self::default()
        };
        let database = context.storage.database.read();
        let is_open = |path: &str| {
            let node = database.tree.get_node(path);
            let auth = &context.security.auth;
            node.is_some_and(|node| auth.has_permission(node.acl(), Acl::ALL & !Acl::READ, &[]))
        };
        for quota in database.tree.quotas().filter(|quota| quota.is_hard()) {
            audit.hard.add(quota.path);
            // A parent's ACL decides who can delete a quota, or add one that takes precedence.
            let limits = QuotaNode::Limits.path(quota.path);
            let mut znodes = std::iter::successors(Some(limits.as_str()), |znode| {
                (*znode != path::QUOTA_PATH).then(|| path::parent_path(znode))
            });
            if znodes.any(is_open) || is_open(&QuotaNode::Stats.path(quota.path)) {
                audit.unprotected.add(quota.path);
            }
        }
        audit
    }
}
