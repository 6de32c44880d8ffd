//! Serves the extended lists, ClickHouse's form of multiRead, and the virtual znodes of `/keeper`.
//!
//! Invariants: a request reveals only what ordinary reads would reveal to the same client; its work
//! and its response are bounded; a request that fails as a whole sets no watch.

use std::collections::VecDeque;

use ox_jute::Jute as _;
use ox_mutant::{Mutant, is_enabled};
use ox_proto::clickhouse::{ExtendedRead, ListDetails, ListFilter, ReadOp, RecursiveRequest};
use ox_proto::{Acl, ErrorCode, Id, MultiHeader, Stat, WatcherType, path};
use ox_session::WatchKind;
use ox_state::Database;
use ox_tree::{DataTree, NodeRef};

use super::{
    ClickHouseExtensions, KEEPER_PATH, MAX_FRAME_BODY_BYTES, MAX_READ_KEY, client_address,
    has_keeper_znode, is_descendant,
};
use crate::acl::AclPermissionCache;
use crate::auth::AuthSettings;
use crate::limits::try_add_watch;
use crate::read::{ReadContext, write_buffer, write_children, write_length};

/// The number of children that one request may examine in addition to every znode of the tree. Only
/// a request that lists the same znodes repeatedly can exceed it.
const MAX_REEXAMINED_CHILDREN: usize = 500_000;

/// The newest version that ClickHouse releases without feature flags know: filtered lists and multiRead.
const API_VERSION: &str = "2";

/// A read that uses the extensions.
#[derive(Clone, Debug)]
pub struct ClickHouseRead {
    request: ExtendedRead,
    extensions: ClickHouseExtensions,
}

/// A watch that a successful request sets.
pub(crate) type PendingWatch<'a> = (&'a str, WatchKind);

impl ClickHouseRead {
    pub(crate) fn new(request: ExtendedRead, extensions: ClickHouseExtensions) -> Self {
        Self {
            request,
            extensions,
        }
    }

    pub(crate) fn path(&self) -> Option<&str> {
        self.request.path()
    }

    pub(crate) fn sets_watches(&self) -> bool {
        self.request.ops().iter().any(ReadOp::sets_watch)
    }

    /// Appends the response body, and returns the error code with the watches to set.
    ///
    /// A response that exceeds [`ReadContext::max_response_size`] is left incomplete, because the
    /// caller discards it and waits for memory.
    pub(crate) fn execute(
        &self,
        tree: &DataTree,
        context: ReadContext<'_>,
        ids: &[Id],
        out: &mut Vec<u8>,
    ) -> (ErrorCode, Vec<PendingWatch<'_>>) {
        let start = out.len();
        let limit = self.extensions.0.max_response_size;
        let mut reader = Reader {
            tree,
            extensions: &self.extensions,
            auth: context.auth,
            ids,
            acl_cache: AclPermissionCache::default(),
            examined: 0,
            max_end: start + limit.min(context.max_response_size),
        };
        let mut watches = Vec::new();
        let is_multi = matches!(self.request, ExtendedRead::Multi(_));
        for op in self.request.ops() {
            let header = |err| MultiHeader {
                r#type: op.result_code(),
                done: false,
                err,
            };
            let op_start = out.len();
            if is_multi {
                header(0).encode(out);
            }
            let result = (reader.check_limits(out)).and_then(|()| reader.execute(op, out));
            // A final list of names may exceed the limit, because getChildren has none.
            let result = match MAX_FRAME_BODY_BYTES < out.len() - start {
                true => Err(Failure::TooLarge),
                false => result,
            };
            let error = match result {
                Ok(()) => ErrorCode::Ok,
                Err(Failure::Code(error)) => error,
                Err(Failure::TooLarge) if context.max_response_size < limit => {
                    return (ErrorCode::Ok, Vec::new());
                }
                Err(failure @ (Failure::TooLarge | Failure::TooRepetitive)) => {
                    log_refusal(&failure, &self.extensions, ids);
                    out.truncate(start);
                    return (ErrorCode::BadArguments, Vec::new());
                }
            };
            watches.extend(watch_for(op, error).map(|kind| (op.path(), kind)));
            if error != ErrorCode::Ok {
                out.truncate(op_start);
                if !is_multi {
                    return (error, watches);
                }
                header(error.code()).encode(out);
            }
        }
        if is_multi {
            MultiHeader::TERMINATOR.encode(out);
        }
        (ErrorCode::Ok, watches)
    }
}

fn log_refusal(failure: &Failure, extensions: &ClickHouseExtensions, ids: &[Id]) {
    let (client, limit) = (client_address(ids), extensions.0.max_response_size);
    match failure {
        Failure::TooLarge if let Some(refused) = extensions.record_refusal("response") => {
            tracing::warn!(
                client,
                limit,
                refused,
                "refusing a ClickHouse read: the response is too large. Raise {MAX_READ_KEY} on every \
             member"
            )
        }
        Failure::TooRepetitive if let Some(refused) = extensions.record_refusal("repetition") => {
            tracing::warn!(
                client,
                refused,
                "refusing a ClickHouse read: it lists the same znodes too many times"
            )
        }
        _ => {}
    }
}

fn watch_for(op: &ReadOp, error: ErrorCode) -> Option<WatchKind> {
    match (op, error) {
        _ if !op.sets_watch() => None,
        (ReadOp::Exists(_), ErrorCode::Ok | ErrorCode::NoNode)
        | (ReadOp::GetData(_), ErrorCode::Ok) => Some(WatchKind::Data),
        (ReadOp::ListWithDetails(..), _) if is_enabled(Mutant::K09) => None,
        (_, ErrorCode::Ok) => Some(WatchKind::Child),
        _ => None,
    }
}

/// Adds all of the watches or, if they exceed the session's limit, none.
pub(crate) fn add_watches(
    database: &mut Database,
    context: ReadContext<'_>,
    watches: &[PendingWatch<'_>],
) -> Result<(), ErrorCode> {
    let (client, mut added) = (context.client, Vec::new());
    for &(path, kind) in watches {
        let which = match kind {
            WatchKind::Child => WatcherType::Children,
            _ => WatcherType::Data,
        };
        if database.watches.contains(client, path, which) {
            continue;
        }
        if let Err(error) = try_add_watch(database, (client, context.session), path, kind) {
            for (path, which) in added {
                database.watches.remove(client, path, which);
            }
            return Err(error);
        }
        added.push((path, which));
    }
    Ok(())
}

enum Failure {
    /// The operation fails, and the others in a multiRead continue.
    Code(ErrorCode),
    /// The response exceeds its limit, and the request fails as a whole.
    TooLarge,
    /// The request examines too many children, and fails as a whole.
    TooRepetitive,
}

impl From<ErrorCode> for Failure {
    fn from(error: ErrorCode) -> Self {
        Self::Code(error)
    }
}

struct Reader<'a> {
    tree: &'a DataTree,
    extensions: &'a ClickHouseExtensions,
    auth: &'a AuthSettings,
    ids: &'a [Id],
    acl_cache: AclPermissionCache,
    examined: usize,
    /// The length of the output at which the response is too large.
    max_end: usize,
}

impl<'a> Reader<'a> {
    fn check_limits(&self, out: &[u8]) -> Result<(), Failure> {
        if self.max_end < out.len() {
            Err(Failure::TooLarge)
        } else if self.tree.node_count() + MAX_REEXAMINED_CHILDREN < self.examined {
            Err(Failure::TooRepetitive)
        } else {
            Ok(())
        }
    }

    fn may_read(&mut self, node: &NodeRef<'_>) -> bool {
        (self.acl_cache).has_permission(self.auth, node.acl(), Acl::READ, self.ids)
    }

    fn execute(&mut self, op: &ReadOp, out: &mut Vec<u8>) -> Result<(), Failure> {
        let path = op.path();
        if matches!(op, ReadOp::Exists(_)) && path.contains('\0') {
            return Err(ErrorCode::BadArguments.into());
        }
        let Some(node) = self.tree.get_node(path) else {
            return Ok(self.read_virtual_znode(op, out)?);
        };
        if !self.may_read(&node) {
            return Err(ErrorCode::NoAuth.into());
        }
        match op {
            ReadOp::Exists(_) => node.stat().encode(out),
            ReadOp::GetData(_) => {
                write_buffer(node.data(), out);
                node.stat().encode(out);
            }
            ReadOp::GetChildren(_) => self.list_names(&node, out),
            ReadOp::GetChildren2(_) => self.list(&node, ListFilter::All, None, out)?,
            ReadOp::FilteredList(_, filter) => self.list(&node, *filter, None, out)?,
            ReadOp::ListWithDetails(_, filter, details) => {
                self.list(&node, *filter, Some(*details), out)?;
            }
            ReadOp::ListRecursive(request) => self.list_recursively(node, request, out)?,
        }
        Ok(())
    }

    fn list_names(&mut self, node: &NodeRef<'_>, out: &mut Vec<u8>) {
        self.examined += node.child_count();
        write_children(node, out);
    }

    fn list(
        &mut self,
        node: &NodeRef<'a>,
        filter: ListFilter,
        details: Option<ListDetails>,
        out: &mut Vec<u8>,
    ) -> Result<(), Failure> {
        let mut children = Vec::new();
        if filter == ListFilter::All && details.unwrap_or_default() == ListDetails::default() {
            self.list_names(node, out);
        } else {
            self.examined += node.child_count();
            self.check_limits(out)?;
            for (name, child) in node.children_in_range(0..node.child_count()) {
                // Even whether a child is ephemeral is part of its stat.
                if !self.may_read(&child) && !is_enabled(Mutant::K08) {
                    return Err(ErrorCode::NoAuth.into());
                }
                let is_ephemeral = || child.stat().ephemeral_owner != 0;
                if filter == ListFilter::All || is_ephemeral() == (filter == ListFilter::Ephemeral)
                {
                    children.push((name, child));
                }
            }
            self.write_vector(&children, out, |(name, _), out| write_text(name, out))?;
        }
        node.stat().encode(out);
        if let Some(ListDetails { stats, data }) = details {
            let children_if = |is_wanted| if is_wanted { &children[..] } else { &[] };
            self.write_vector(children_if(stats), out, |(_, child), out| {
                child.stat().encode(out);
            })?;
            self.write_vector(children_if(data), out, |(_, child), out| {
                write_buffer(child.data(), out);
            })?;
        }
        Ok(())
    }

    fn write_vector<T>(
        &self,
        items: &[T],
        out: &mut Vec<u8>,
        write: impl Fn(&T, &mut Vec<u8>),
    ) -> Result<(), Failure> {
        write_length(items.len(), out);
        items.iter().try_for_each(|item| {
            write(item, out);
            self.check_limits(out)
        })
    }

    /// Lists the readable descendants breadth-first, up to the client's limit.
    fn list_recursively(
        &mut self,
        root: NodeRef<'a>,
        request: &RecursiveRequest,
        out: &mut Vec<u8>,
    ) -> Result<(), Failure> {
        let (count_at, mut count) = (out.len(), 0_u32);
        write_length(0, out);
        let mut parents = VecDeque::from([(root.path(), root)]);
        'walk: while let Some((parent_path, parent)) = parents.pop_front() {
            for (name, child) in parent.children_in_range(0..parent.child_count()) {
                if count == request.limit.cast_unsigned() {
                    break 'walk;
                }
                self.examined += 1;
                self.check_limits(out)?;
                if self.may_read(&child) || is_enabled(Mutant::K10) {
                    let path = path::join_child(&parent_path, name);
                    write_text(&path, out);
                    count += 1;
                    if child.child_count() > 0 {
                        parents.push_back((path, child));
                    }
                }
            }
        }
        out[count_at..count_at + 4].copy_from_slice(&count.to_be_bytes());
        Ok(())
    }

    /// Reads `/keeper` or one of its children, all of which are persistent and readable by anyone.
    fn read_virtual_znode(&self, op: &ReadOp, out: &mut Vec<u8>) -> Result<(), ErrorCode> {
        let path = op.path();
        let is_root = path == KEEPER_PATH;
        if !(is_root || is_descendant(path, KEEPER_PATH)) || has_keeper_znode(self.tree) {
            return Err(ErrorCode::NoNode);
        }
        let mut children = self.virtual_znodes();
        let mut data = Vec::new();
        if !is_root {
            let name = &path[KEEPER_PATH.len() + 1..];
            let found = children.drain(..).find(|(other, _)| *other == name);
            data = found.ok_or(ErrorCode::NoNode)?.1;
        }
        let stat = virtual_stat(&data, children.len());
        if let ReadOp::FilteredList(_, ListFilter::Ephemeral)
        | ReadOp::ListWithDetails(_, ListFilter::Ephemeral, _) = op
        {
            children.clear();
        }
        let names = children.iter().map(|(name, _)| (*name).to_owned());
        match op {
            ReadOp::Exists(_) => {}
            ReadOp::GetData(_) => write_buffer(Some(&data), out),
            ReadOp::ListRecursive(request) => {
                let paths = names.map(|name| path::join_child(path, &name));
                (paths.take(request.max_znodes()).collect::<Vec<_>>()).encode(out);
            }
            _ => names.collect::<Vec<_>>().encode(out),
        }
        if !matches!(op, ReadOp::GetChildren(_) | ReadOp::ListRecursive(_)) {
            stat.encode(out);
        }
        if let ReadOp::ListWithDetails(_, _, details) = op {
            let data_if = |is_wanted| children.iter().map(|it| &it.1).filter(move |_| is_wanted);
            let stats = data_if(details.stats).map(|data| virtual_stat(data, 0));
            stats.collect::<Vec<_>>().encode(out);
            write_length(data_if(details.data).count(), out);
            data_if(details.data).for_each(|data| write_buffer(Some(data), out));
        }
        Ok(())
    }

    /// Returns the names and the data of the children of `/keeper`.
    fn virtual_znodes(&self) -> Vec<(&'static str, Vec<u8>)> {
        let settings = &self.extensions.0;
        let flags = self.extensions.offered_features(self.tree).to_bytes();
        let max_request_size = settings.max_request_size.to_string();
        let mut znodes = vec![
            ("api_version", API_VERSION.into()),
            ("feature_flags", flags.into()),
            ("max_request_size", max_request_size.into()),
        ];
        let zone = settings.availability_zone.clone();
        znodes.extend(zone.map(|zone| ("availability_zone", zone.into())));
        znodes
    }
}

fn virtual_stat(data: &[u8], children: usize) -> Stat {
    Stat {
        data_length: i32::try_from(data.len()).unwrap_or(i32::MAX),
        num_children: i32::try_from(children).unwrap_or(i32::MAX),
        ..Stat::default()
    }
}

/// Writes a name or a path, whose UTF-8 form is also its jute encoding.
fn write_text(text: &str, out: &mut Vec<u8>) {
    write_length(text.len(), out);
    out.extend_from_slice(text.as_bytes());
}
