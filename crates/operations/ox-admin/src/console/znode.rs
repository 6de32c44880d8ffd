//! The data, stat, ACL and watchers of one znode.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use ox_proto::{
    Acl, GetAclResponse, GetDataResponse, PathRequest, ReadOperation, ReadRequest, Stat,
    WatcherType,
};
use ox_server::service::ServerContext;
use ox_session::{ClientId, WatchManager};
use ox_tree::{OwnerKind, owner_kind};
use serde::Serialize;

use super::acl::{AclJson, name_identities};
use super::api::{ApiError, are_writes_enabled};
use crate::caller::Caller;
use crate::cluster::watches::watch_kinds;

/// The maximum number of watchers listed. Any others are only counted.
const MAX_WATCHERS: usize = 100;

#[derive(Serialize)]
pub(super) struct ZnodeDetails {
    path: String,
    /// The znode's data, Base64-encoded.
    data: Option<String>,
    stat: StatJson,
    /// The znode's ACL, or `None` if the caller may not read it.
    acl: Option<Vec<AclJson>>,
    kind: &'static str,
    /// The session that owns an ephemeral znode.
    owner: Option<String>,
    ttl_ms: Option<i64>,
    /// The number of watchers, or `None` if the caller may not see sessions.
    watches: Option<usize>,
    /// The first watches that cover the znode, including recursive ones on its ancestors.
    watch_details: Vec<WatchJson>,
    /// The member whose clients the watches belong to.
    member: Option<i64>,
    /// Whether this znode's ACL proves the caller's password.
    password_verified: bool,
    may_change: bool,
    /// Whether the caller has the admin permission, and so sees the ACL with its hashes.
    may_administer: bool,
    /// The identities that a private child would be restricted to.
    identities: Vec<String>,
    /// The last transaction on any znode. While it stays the same, the children have not changed.
    last_zxid: String,
}

#[derive(Serialize)]
struct WatchJson {
    session: String,
    path: String,
    kinds: Vec<String>,
}

/// A znode's stat. Zxids are strings because JavaScript numbers cannot represent all 64-bit
/// integers.
#[derive(Serialize)]
pub(super) struct StatJson {
    czxid: String,
    mzxid: String,
    pzxid: String,
    ctime: i64,
    mtime: i64,
    version: i32,
    cversion: i32,
    aversion: i32,
    length: i32,
    children: i32,
}

impl From<&Stat> for StatJson {
    fn from(stat: &Stat) -> Self {
        let zxid = |zxid: i64| format!("{zxid:#x}");
        Self {
            czxid: zxid(stat.czxid),
            mzxid: zxid(stat.mzxid),
            pzxid: zxid(stat.pzxid),
            ctime: stat.ctime,
            mtime: stat.mtime,
            version: stat.version,
            cversion: stat.cversion,
            aversion: stat.aversion,
            length: stat.data_length,
            children: stat.num_children,
        }
    }
}

pub(super) fn get_znode_details(
    context: &ServerContext,
    caller: &Caller,
    path: &str,
) -> Result<ZnodeDetails, ApiError> {
    let is_privileged = caller.is_privileged(context);
    let database = context.storage.database.read();
    let request = ReadRequest {
        path: path.to_owned(),
        watch: false,
    };
    let read = caller.execute_read(context, &database, ReadOperation::GetData(request));
    let GetDataResponse { data, stat } = read.map_err(|error| ApiError::from_code(error, path))?;
    let request = PathRequest {
        path: path.to_owned(),
    };
    let acl = caller.execute_read(context, &database, ReadOperation::GetAcl(request));
    let acl = acl
        .ok()
        .map(|response: GetAclResponse| response.acl.into_iter().map(AclJson::from).collect());
    let owner = database
        .tree
        .get_node(path)
        .map_or(OwnerKind::Persistent, |node| {
            owner_kind(
                node.stat_persisted().ephemeral_owner,
                &database.tree.options(),
            )
        });
    let (kind, owner, ttl_ms) = match owner {
        OwnerKind::Persistent => ("persistent", None, None),
        OwnerKind::Ephemeral(session) => ("ephemeral", Some(session.to_string()), None),
        OwnerKind::Container => ("container", None, None),
        OwnerKind::Ttl(ttl) => ("with a time to live", None, Some(ttl)),
    };
    let watches = is_privileged.then(|| database.watches.clients_watching(path).count());
    let password_verified = (database.tree.get_node(path))
        .is_some_and(|node| caller.is_password_verified_by(context, node.acl()));
    let auth = &context.security.auth;
    let node = database.tree.get_node(path);
    let may_administer =
        node.is_some_and(|node| auth.has_permission(node.acl(), Acl::ADMIN, caller.ids()));
    let covering = is_privileged.then(|| covering_watches(&database.watches, path));
    let last_zxid = database.tree.last_zxid();
    drop(database);
    let covering = covering.unwrap_or_default();
    let clients = if covering.is_empty() {
        Vec::new()
    } else {
        context.clients.table.open_connections()
    };
    let watch_details = covering.into_iter().filter_map(|(id, path, kinds)| {
        let session = clients
            .iter()
            .find(|client| client.id == id)?
            .session_id()?;
        Some(WatchJson {
            session: session.to_string(),
            path: path.to_owned(),
            kinds,
        })
    });
    Ok(ZnodeDetails {
        path: path.to_owned(),
        data: data.map(|data| BASE64_STANDARD.encode(data)),
        stat: (&stat).into(),
        acl,
        kind,
        owner,
        ttl_ms,
        watches,
        watch_details: watch_details.collect(),
        member: context
            .config
            .ensemble
            .as_ref()
            .map(|ensemble| ensemble.id.0),
        password_verified,
        may_change: are_writes_enabled(context),
        may_administer,
        identities: name_identities(caller),
        last_zxid: last_zxid.to_string(),
    })
}

/// Returns the client, the watched path and the kinds of the first watches that cover `path`.
fn covering_watches<'a>(
    watches: &WatchManager,
    path: &'a str,
) -> Vec<(ClientId, &'a str, Vec<String>)> {
    let parent = |path: &&'a str| (path.len() > 1).then(|| ox_proto::path::parent_path(path));
    let all = std::iter::successors(Some(path), parent).flat_map(|watched| {
        watches
            .clients_watching(watched)
            .map(move |client| (client, watched))
    });
    all.filter(|&(client, watched)| {
        watched == path || watches.contains(client, watched, WatcherType::PersistentRecursive)
    })
    .take(MAX_WATCHERS)
    .map(|(client, watched)| (client, watched, watch_kinds(watches, client, watched)))
    .collect()
}
