//! Serves reads from the committed tree, and adds and removes watches.
//!
//! Invariant: a read and the watch that it sets are atomic, because the caller has exclusive access
//! to the database. Source: `FinalRequestProcessor.java`, `DataTree.java`; client-protocol.md 4.5,
//! 5.2, 7.3 and 7.6.

use std::sync::Arc;

use ox_jute::Jute;
use ox_proto::{
    Acl, AddWatchMode, ErrorCode, ErrorResponse, EventType, Id, PathRequest, ReadOperation,
    ReadRequest, Request, SetWatches2, WatchChange, WatcherType, WatchesRequest, Xid, Zxid,
};
use ox_session::{ClientId, WatchKind};
use ox_state::{Database, NamespaceTraffic};
use ox_tree::NodeRef;

use crate::auth::AuthSettings;
use crate::auth::acl::AclPermissionCache;
use crate::limits::try_add_watch;
use crate::protocol::reply;
use crate::protocol::request::{ClientRequest, RequestPayload};
use crate::reads::context::{ReadContext, StepBudget};
use crate::reads::encoding::{write_buffer, write_children};
use crate::reads::multi_read::MultiReadCursor;
use crate::reads::sharing::Sharing;

/// The result of a read request, together with the watch to register for it.
struct ReadResult {
    error: ErrorCode,
    watch: Option<WatchKind>,
}

impl ReadResult {
    fn without_watch(error: ErrorCode) -> Self {
        Self { error, watch: None }
    }
}

impl ReadContext<'_> {
    /// Appends the response to a request that neither writes nor [changes
    /// watches](RequestPayload::changes_watches).
    pub fn write_response(self, database: &Database, request: &ClientRequest, out: &mut Vec<u8>) {
        self.write_response_with(database, request, None, out);
    }

    /// Appends the response to any request other than a write, and updates its watches.
    pub fn respond_and_watch(
        self,
        database: &mut Database,
        request: &ClientRequest,
        out: &mut Vec<u8>,
    ) {
        self.respond_and_watch_with(database, request, None, out);
    }

    /// Like [`Self::write_response`], but leaves large values and child lists to `sharing`.
    pub(crate) fn write_response_with(
        self,
        database: &Database,
        request: &ClientRequest,
        sharing: Option<&mut Sharing>,
        out: &mut Vec<u8>,
    ) {
        debug_assert!(
            !request.work.changes_watches(),
            "{} needs exclusive access to the database",
            request.op.name()
        );
        let zxid = database.tree.last_zxid();
        let xid = request.xid;
        match &request.work {
            RequestPayload::Refused(refusal) => {
                let zxid = refusal.zxid.map_or(zxid, Zxid);
                reply::write_empty_response(out, xid, zxid, refusal.error);
            }
            RequestPayload::Request(Request::Read(ReadOperation::Ping)) => {
                reply::write_empty_response(out, Xid::PING, zxid, ErrorCode::Ok);
            }
            RequestPayload::Request(Request::Read(read)) => {
                reply::write_response_frame(out, xid, zxid, |out| {
                    execute_read(database, self, &request.ids, read, sharing, out).error
                })
            }
            RequestPayload::ClickHouseRead(read) => {
                reply::write_response_frame(out, xid, zxid, |out| {
                    read.execute(&database.tree, self, &request.ids, out).0
                })
            }
            RequestPayload::Request(Request::Sync(sync)) => {
                reply::write_response_frame(out, xid, zxid, |out| {
                    sync.path.encode(out);
                    ErrorCode::Ok
                })
            }
            RequestPayload::Request(Request::Write(_) | Request::Watch(_))
            | RequestPayload::Undecodable(_) => {
                debug_assert!(false, "{} is not a read", request.op.name());
                reply::write_empty_response(out, xid, zxid, ErrorCode::Unimplemented);
            }
        }
    }

    /// Like [`Self::respond_and_watch`], but leaves large values and child lists to `sharing`.
    pub(crate) fn respond_and_watch_with(
        self,
        database: &mut Database,
        request: &ClientRequest,
        sharing: Option<&mut Sharing>,
        out: &mut Vec<u8>,
    ) {
        let zxid = database.tree.last_zxid();
        let xid = request.xid;
        match &request.work {
            RequestPayload::Request(Request::Watch(change)) => {
                change_watches(database, self, request, change, out);
            }
            RequestPayload::Request(Request::Read(read))
                if let Some(path) = read.watched_path() =>
            {
                let start = out.len();
                reply::write_response_frame(out, xid, zxid, |out| {
                    let (body, owner) = (out.len(), (self.client, self.session));
                    let answer = execute_read(database, self, &request.ids, read, sharing, out);
                    if let Some(kind) = answer.watch
                        && out.len() - start <= self.max_response_size
                        && let Err(error) = try_add_watch(database, owner, path, kind)
                    {
                        out.truncate(body);
                        return error;
                    }
                    answer.error
                });
            }
            RequestPayload::ClickHouseRead(read) => {
                let start = out.len();
                reply::write_response_frame(out, xid, zxid, |out| {
                    let body = out.len();
                    let (error, mut cursor) = read.execute(&database.tree, self, &request.ids, out);
                    if out.len() - start <= self.max_response_size
                        && let Some(Err(error)) = read.add_watches(
                            database,
                            self,
                            &mut cursor,
                            &mut StepBudget::unlimited(),
                        )
                    {
                        out.truncate(body);
                        return error;
                    }
                    error
                });
            }
            RequestPayload::Request(_)
            | RequestPayload::Undecodable(_)
            | RequestPayload::Refused(_) => {
                self.write_response_with(database, request, sharing, out);
            }
        }
    }
}

impl ClientRequest {
    /// Adds this request to `traffic` if it has read a znode. `frame` is its encoded response.
    #[inline]
    pub fn record_traffic(&self, frame: &[u8], traffic: &mut NamespaceTraffic) {
        if let RequestPayload::Request(Request::Read(read)) = &self.work
            && let Some(([.., 0, 0, 0, 0], _)) = frame.split_first_chunk::<20>()
        {
            let path = match read {
                ReadOperation::Exists(read)
                | ReadOperation::GetData(read)
                | ReadOperation::GetChildren(read)
                | ReadOperation::GetChildren2(read) => &read.path,
                ReadOperation::GetAcl(read) => &read.path,
                _ => return,
            };
            traffic.record_read(path, reply::frame_body_len(frame) - reply::HEADER_LENGTH);
        } else if let RequestPayload::ClickHouseRead(read) = &self.work
            && let Some(([.., 0, 0, 0, 0], body)) = frame.split_first_chunk::<20>()
            && let Some(path) = read.path()
        {
            traffic.record_read(path, body.len());
        }
    }
}

fn change_watches(
    database: &mut Database,
    read_context: ReadContext<'_>,
    request: &ClientRequest,
    change: &WatchChange,
    out: &mut Vec<u8>,
) {
    let (client, xid) = (read_context.client, request.xid);
    let zxid = database.tree.last_zxid();
    match change {
        WatchChange::Set(sets) => {
            let start = out.len();
            let watches = write_missed_events(database, read_context, &request.ids, sets, out);
            reply::write_empty_response(out, xid, zxid, ErrorCode::Ok);
            if out.len() - start <= read_context.max_response_size {
                // The limit on watches does not apply, because a client would not notice a lost watch.
                for (path, kind) in watches {
                    database.watches.add_watch(client, path, kind);
                }
            }
        }
        WatchChange::Remove(removal) => {
            let removed = WatcherType::from_code(removal.r#type).map(|which| {
                let path = removal.path.as_deref();
                path.is_some_and(|path| database.watches.remove(client, path, which))
            });
            reply::write_empty_response(out, xid, zxid, watch_lookup_error_code(removed));
        }
        WatchChange::Add(addition) => reply::write_response_frame(out, xid, zxid, |out| {
            let kind = match AddWatchMode::from_code(addition.mode) {
                Some(AddWatchMode::Persistent) => WatchKind::Persistent,
                Some(AddWatchMode::PersistentRecursive) => WatchKind::PersistentRecursive,
                None => return ErrorCode::MarshallingError,
            };
            // Apache ZooKeeper registers a watch on a null path, which never fires.
            let owner = (client, read_context.session);
            if let Some(path) = &addition.path
                && let Err(error) = try_add_watch(database, owner, path, kind)
            {
                return error;
            }
            ErrorResponse { err: 0 }.encode(out);
            ErrorCode::Ok
        }),
    }
}

fn execute_read(
    database: &Database,
    read_context: ReadContext<'_>,
    ids: &[Id],
    request: &ReadOperation,
    sharing: Option<&mut Sharing>,
    out: &mut Vec<u8>,
) -> ReadResult {
    let permitted = |acl: &Arc<[Acl]>| read_context.auth.has_permission(acl, Acl::READ, ids);
    match request {
        ReadOperation::Exists(read) => execute_exists(database, read_context.auth, ids, read, out),
        ReadOperation::GetData(read) => {
            with_readable_node(database, permitted, &read.path, |node| {
                let is_served = write_data(database, (&read.path, node), sharing, out);
                node.stat().encode(out);
                is_served.then_some(WatchKind::Data)
            })
        }
        ReadOperation::GetChildren(read) => {
            with_readable_node(database, permitted, &read.path, |node| {
                write_names(database, (&read.path, node), sharing, out).then_some(WatchKind::Child)
            })
        }
        ReadOperation::GetChildren2(read) => {
            with_readable_node(database, permitted, &read.path, |node| {
                let is_served = write_names(database, (&read.path, node), sharing, out);
                node.stat().encode(out);
                is_served.then_some(WatchKind::Child)
            })
        }
        ReadOperation::GetAllChildrenNumber(read) => {
            with_readable_node(database, permitted, &read.path, |_| {
                let number = database
                    .tree
                    .descendant_count(&read.path)
                    .unwrap_or_default();
                number.encode(out);
                None
            })
        }
        ReadOperation::GetAcl(read) => {
            ReadResult::without_watch(execute_get_acl(database, read_context.auth, ids, read, out))
        }
        ReadOperation::GetEphemerals(list) => {
            let prefix = list.prefix_path.as_deref().unwrap_or_default();
            let all = matches_all_paths(prefix);
            let paths = database.tree.ephemeral_paths(read_context.session);
            let paths: Vec<_> = paths
                .filter(|path| all || path.starts_with(prefix))
                .collect();
            paths.encode(out);
            ReadResult::without_watch(ErrorCode::Ok)
        }
        ReadOperation::CheckWatches(check) => {
            ReadResult::without_watch(check_watches(database, read_context.client, check))
        }
        ReadOperation::MultiRead(ops) => {
            let (mut cursor, budget) = (MultiReadCursor::new(out), &mut StepBudget::unlimited());
            let result = cursor.resume(database, (read_context.auth, ids), ops, budget, out);
            ReadResult::without_watch(result.expect("the budget is unlimited"))
        }
        ReadOperation::WhoAmI => {
            let infos: Vec<_> = ids.iter().map(AuthSettings::client_info).collect();
            infos.encode(out);
            ReadResult::without_watch(ErrorCode::Ok)
        }
        ReadOperation::Ping => ReadResult::without_watch(ErrorCode::Ok),
    }
}

/// Executes an `exists` request. Unlike other reads, it can set a watch on a znode that does not
/// exist.
fn execute_exists(
    database: &Database,
    auth: &AuthSettings,
    ids: &[Id],
    read: &ReadRequest,
    out: &mut Vec<u8>,
) -> ReadResult {
    if read.path.contains('\0') {
        return ReadResult::without_watch(ErrorCode::BadArguments);
    }
    let Some(node) = database.tree.get_node(&read.path) else {
        return ReadResult {
            error: ErrorCode::NoNode,
            watch: Some(WatchKind::Data),
        };
    };
    if let Some(acl) = node.restricted_acl()
        && !auth.has_permission(acl, Acl::READ, ids)
    {
        return ReadResult::without_watch(ErrorCode::NoAuth);
    }
    node.stat().encode(out);
    ReadResult {
        error: ErrorCode::Ok,
        watch: Some(WatchKind::Data),
    }
}

/// Calls `write_body` with the znode if it exists and the client may read it.
fn with_readable_node(
    database: &Database,
    is_permitted: impl FnOnce(&Arc<[Acl]>) -> bool,
    path: &str,
    write_body: impl FnOnce(&NodeRef<'_>) -> Option<WatchKind>,
) -> ReadResult {
    let Some(node) = database.tree.get_node(path) else {
        return ReadResult::without_watch(ErrorCode::NoNode);
    };
    if !node.restricted_acl().is_none_or(is_permitted) {
        return ReadResult::without_watch(ErrorCode::NoAuth);
    }
    ReadResult {
        error: ErrorCode::Ok,
        watch: write_body(&node),
    }
}

fn execute_get_acl(
    database: &Database,
    auth: &AuthSettings,
    ids: &[Id],
    read: &PathRequest,
    out: &mut Vec<u8>,
) -> ErrorCode {
    let Some(node) = database.tree.get_node(&read.path) else {
        return ErrorCode::NoNode;
    };
    if !auth.has_permission(node.acl(), Acl::READ | Acl::ADMIN, ids) {
        return ErrorCode::NoAuth;
    }
    if auth.has_permission(node.acl(), Acl::ADMIN, ids) {
        node.acl().to_vec().encode(out)
    } else {
        ox_tree::acl::mask_digest_ids(node.acl()).encode(out)
    }
    node.stat().encode(out);
    ErrorCode::Ok
}

fn check_watches(database: &Database, client: ClientId, check: &WatchesRequest) -> ErrorCode {
    let path = check.path.as_deref();
    let found = WatcherType::from_code(check.r#type)
        .map(|which| path.is_some_and(|path| database.watches.contains(client, path, which)));
    watch_lookup_error_code(found)
}

/// Appends the events that a reconnecting client's watches have missed, if the ACLs permit it. Returns
/// the watches that have missed none.
fn write_missed_events<'a>(
    database: &Database,
    read_context: ReadContext<'_>,
    ids: &[Id],
    request: &'a SetWatches2,
    out: &mut Vec<u8>,
) -> Vec<(&'a str, WatchKind)> {
    let mut watches = Vec::new();
    let since = request.relative_zxid;
    let mut acl_cache = AclPermissionCache::default();
    let mut may_read = |path: &str| {
        let node = database.tree.get_node(path);
        node.is_none_or(|node| {
            acl_cache.has_permission(read_context.auth, node.acl(), Acl::READ, ids)
        })
    };
    let mut set = |path: &'a str, missed: Option<EventType>, kind| {
        if let Some(event) = missed
            && may_read(path)
        {
            reply::write_watch_event(out, Zxid(-1), event, path);
        }
        if missed.is_none() {
            watches.push((path, kind));
        }
    };
    let stat = |path: &str| {
        database
            .tree
            .get_node(path)
            .map(|node| node.stat_persisted())
    };
    let watched = request.data_watches.iter().chain(&request.child_watches);
    database.tree.prefetch_paths(watched.map(|path| &**path));
    for path in &request.data_watches {
        let missed = match stat(path) {
            None => Some(EventType::NodeDeleted),
            Some(stat) => (stat.mzxid > since).then_some(EventType::NodeDataChanged),
        };
        set(path, missed, WatchKind::Data);
    }
    for path in &request.exist_watches {
        let missed = stat(path).map(|_| EventType::NodeCreated);
        set(path, missed, WatchKind::Data);
    }
    for path in &request.child_watches {
        let missed = match stat(path) {
            None => Some(EventType::NodeDeleted),
            Some(stat) => (stat.pzxid > since).then_some(EventType::NodeChildrenChanged),
        };
        set(path, missed, WatchKind::Child);
    }
    for path in &request.persistent_watches {
        set(path, None, WatchKind::Persistent);
    }
    for path in &request.persistent_recursive_watches {
        set(path, None, WatchKind::PersistentRecursive);
    }
    watches
}

/// Maps the result of a watch lookup to an error code. `None` means an unknown watcher type.
fn watch_lookup_error_code(found: Option<bool>) -> ErrorCode {
    match found {
        Some(true) => ErrorCode::Ok,
        Some(false) => ErrorCode::NoWatcher,
        None => ErrorCode::MarshallingError,
    }
}

/// Writes a znode's data to the response. Returns false if `sharing` defers the read.
#[inline]
fn write_data(
    database: &Database,
    (path, node): (&str, &NodeRef<'_>),
    sharing: Option<&mut Sharing>,
    out: &mut Vec<u8>,
) -> bool {
    let Some(sharing) = sharing else {
        write_buffer(node.data(), out);
        return true;
    };
    sharing.write_data(database, (path, node), out)
}

/// Like [`write_data`], for the names of the children.
#[inline]
fn write_names(
    database: &Database,
    (path, node): (&str, &NodeRef<'_>),
    sharing: Option<&mut Sharing>,
    out: &mut Vec<u8>,
) -> bool {
    let Some(sharing) = sharing else {
        write_children(node, out);
        return true;
    };
    sharing.write_children(database, (path, node), out)
}

/// Returns whether a getEphemerals prefix matches every path. A prefix counts as blank according to
/// Java's `String.trim`, which strips control characters but not non-ASCII spaces.
pub(crate) fn matches_all_paths(prefix: &str) -> bool {
    matches!(prefix.trim_matches(|character| character <= ' '), "" | "/")
}

/// Returns whether the connection must be closed after the response to this request is sent.
pub(crate) fn closes_connection(request: &ClientRequest) -> bool {
    request.work.closing_rejection().is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn path_prefix_trims_control_characters_but_not_unicode_spaces() {
        for prefix in ["", "/", " / ", "\0\0", "\x1f/\t", "  "] {
            assert!(matches_all_paths(prefix), "{prefix:?}");
        }
        for prefix in ["//", "/a", "a", "\u{a0}", "\u{2003}/", "\x7f"] {
            assert!(!matches_all_paths(prefix), "{prefix:?}");
        }
    }
}
