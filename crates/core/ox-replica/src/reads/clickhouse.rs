//! Serves the extended lists, ClickHouse's form of multiRead, and the virtual znodes of `/keeper`.
//!
//! Invariants: a request reveals only what ordinary reads would reveal to the same client; its work
//! and its response are bounded; a request that fails as a whole sets no watch; the tree does not
//! change between the steps of a request.

use std::collections::VecDeque;

use ox_jute::Jute as _;
use ox_proto::clickhouse::{ExtendedRead, ListDetails, ListFilter, ReadOp, RecursiveRequest};
use ox_proto::{Acl, ErrorCode, Id, MultiHeader, Stat, WatcherType, path};
use ox_session::WatchKind;
use ox_state::Database;
use ox_tree::{DataTree, NodeRef};

use crate::auth::AuthSettings;
use crate::auth::acl::AclPermissionCache;
use crate::limits::try_add_watch;
use crate::protocol::clickhouse::{
    ClickHouseExtensions, ClickHouseRead, KEEPER_PATH, MAX_READ_KEY, client_address,
    has_keeper_znode, is_descendant,
};
use crate::protocol::reply::MAX_FRAME_BODY_BYTES;
use crate::reads::context::{ReadContext, StepBudget};
use crate::reads::encoding::{resume_children, write_buffer, write_length, write_text};

/// The number of children that one request may examine in addition to every znode of the tree. Only
/// a request that lists the same znodes repeatedly can exceed it.
const MAX_REEXAMINED_CHILDREN: usize = 500_000;

/// The newest version that ClickHouse releases without feature flags know: filtered lists and multiRead.
const API_VERSION: &str = "2";

/// The progress of a [`ClickHouseRead`].
#[derive(Debug, Default)]
pub(crate) struct ReadCursor {
    /// The offset of the response body in the output.
    start: usize,
    op: usize,
    /// The offset of the operation's result, once it has begun.
    op_start: Option<usize>,
    list: ListCursor,
    examined: usize,
    acl_cache: AclPermissionCache,
    /// The watches to set, each with the index of its operation.
    watches: VecDeque<(usize, WatchKind)>,
    /// The watches that this request has added so far.
    added: Vec<(usize, WatcherType)>,
}

/// The progress of one list operation.
#[derive(Debug, Default)]
struct ListCursor {
    vector: ListVector,
    /// The offset of the vector's length, once it has begun.
    count_at: Option<usize>,
    count: u32,
    position: Option<usize>,
    /// The znodes whose children a recursive list has yet to finish.
    parents: VecDeque<String>,
}

/// The vectors of a list's response, in order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum ListVector {
    #[default]
    Names,
    Stats,
    Data,
}

impl ReadCursor {
    /// Begins a response body at the end of `out`.
    pub(crate) fn new(out: &[u8]) -> Self {
        Self {
            start: out.len(),
            ..Self::default()
        }
    }

    pub(crate) fn has_watches(&self) -> bool {
        !self.watches.is_empty()
    }
}

impl ListCursor {
    /// Returns the offset of the vector's length, for which it leaves room at first.
    fn begin_vector(&mut self, out: &mut Vec<u8>) -> usize {
        *self.count_at.get_or_insert_with(|| {
            write_length(0, out);
            out.len() - 4
        })
    }

    fn end_vector(&mut self, count_at: usize, out: &mut [u8]) {
        out[count_at..count_at + 4].copy_from_slice(&self.count.to_be_bytes());
        (self.count_at, self.count, self.position) = (None, 0, None);
    }
}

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

    pub(crate) fn ops(&self) -> &[ReadOp] {
        self.request.ops()
    }

    pub(crate) fn max_response_size(&self) -> usize {
        self.extensions.max_response_size()
    }

    /// Appends the whole response body, and returns the error code with the cursor for
    /// [`Self::add_watches`].
    pub(crate) fn execute(
        &self,
        tree: &DataTree,
        context: ReadContext<'_>,
        ids: &[Id],
        out: &mut Vec<u8>,
    ) -> (ErrorCode, ReadCursor) {
        let (mut cursor, budget) = (ReadCursor::new(out), &mut StepBudget::unlimited());
        let result = self.resume(tree, (context, ids), &mut cursor, budget, out);
        (result.expect("the budget is unlimited"), cursor)
    }

    /// Appends the next part of the body. Returns the error code, or `None` if `budget` has run out.
    ///
    /// A response that exceeds [`ReadContext::max_response_size`] is left incomplete, because the
    /// caller discards it and waits for memory.
    pub(crate) fn resume(
        &self,
        tree: &DataTree,
        (context, ids): (ReadContext<'_>, &[Id]),
        cursor: &mut ReadCursor,
        budget: &mut StepBudget,
        out: &mut Vec<u8>,
    ) -> Option<ErrorCode> {
        let (start, limit) = (cursor.start, self.max_response_size());
        let mut reader = Reader {
            tree,
            extensions: &self.extensions,
            auth: context.auth,
            ids,
            cursor,
            budget,
            max_end: start + limit.min(context.max_response_size),
        };
        let is_multi = matches!(self.request, ExtendedRead::Multi(_));
        for op in &self.ops()[reader.cursor.op..] {
            if !reader.budget.take(out.len()) {
                return None;
            }
            let header = |err| MultiHeader {
                r#type: op.result_code(),
                done: false,
                err,
            };
            let (op_start, mut result) = (reader.cursor.op_start.unwrap_or(out.len()), Ok(()));
            if reader.cursor.op_start.replace(op_start).is_none() {
                if is_multi {
                    header(0).encode(out);
                }
                result = reader.check_limits(out);
            }
            let result = result.and_then(|()| reader.execute(op, out));
            // A final list of names may exceed the limit, because getChildren has none.
            let result = if MAX_FRAME_BODY_BYTES < out.len() - start {
                Err(Failure::TooLarge)
            } else {
                result
            };
            let cursor = &mut *reader.cursor;
            let error = match result {
                Ok(()) => ErrorCode::Ok,
                Err(Failure::Suspended) => return None,
                Err(Failure::Code(error)) => error,
                Err(Failure::TooLarge) if context.max_response_size < limit => {
                    cursor.watches.clear();
                    return Some(ErrorCode::Ok);
                }
                Err(failure @ (Failure::TooLarge | Failure::TooRepetitive)) => {
                    log_refusal(&failure, &self.extensions, ids);
                    cursor.watches.clear();
                    out.truncate(start);
                    return Some(ErrorCode::BadArguments);
                }
            };
            if let Some(kind) = watch_for(op, error) {
                cursor.watches.push_back((cursor.op, kind));
            }
            (cursor.op, cursor.op_start, cursor.list) =
                (cursor.op + 1, None, ListCursor::default());
            if error != ErrorCode::Ok {
                out.truncate(op_start);
                if !is_multi {
                    return Some(error);
                }
                header(error.code()).encode(out);
            }
        }
        if is_multi {
            MultiHeader::TERMINATOR.encode(out);
        }
        Some(ErrorCode::Ok)
    }

    /// Adds all watches of a completed read or, if they exceed the session's limit, none. Returns
    /// `None` if `budget` has run out.
    pub(crate) fn add_watches(
        &self,
        database: &mut Database,
        context: ReadContext<'_>,
        cursor: &mut ReadCursor,
        budget: &mut StepBudget,
    ) -> Option<Result<(), ErrorCode>> {
        let (client, ops) = (context.client, self.ops());
        while budget.take(0) {
            let Some((op, kind)) = cursor.watches.pop_front() else {
                return Some(Ok(()));
            };
            let path = ops[op].path();
            let which = match kind {
                WatchKind::Child => WatcherType::Children,
                _ => WatcherType::Data,
            };
            if database.watches.contains(client, path, which) {
                continue;
            }
            if let Err(error) = try_add_watch(database, (client, context.session), path, kind) {
                for (op, which) in cursor.added.drain(..) {
                    database.watches.remove(client, ops[op].path(), which);
                }
                return Some(Err(error));
            }
            cursor.added.push((op, which));
        }
        None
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
        (_, ErrorCode::Ok) => Some(WatchKind::Child),
        _ => None,
    }
}

enum Failure {
    /// The step is over, and the operation continues in the next one.
    Suspended,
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
    cursor: &'a mut ReadCursor,
    budget: &'a mut StepBudget,
    /// The length of the output at which the response is too large.
    max_end: usize,
}

impl<'a> Reader<'a> {
    fn check_limits(&self, out: &[u8]) -> Result<(), Failure> {
        if self.max_end < out.len() {
            Err(Failure::TooLarge)
        } else if self.tree.node_count() + MAX_REEXAMINED_CHILDREN < self.cursor.examined {
            Err(Failure::TooRepetitive)
        } else {
            Ok(())
        }
    }

    fn may_read(&mut self, node: &NodeRef<'_>) -> bool {
        (self.cursor.acl_cache).has_permission(self.auth, node.acl(), Acl::READ, self.ids)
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
            ReadOp::GetChildren(_) => self.list_names(&node, out)?,
            ReadOp::GetChildren2(_) => self.list(&node, ListFilter::All, None, out)?,
            ReadOp::FilteredList(_, filter) => self.list(&node, *filter, None, out)?,
            ReadOp::ListWithDetails(_, filter, details) => {
                self.list(&node, *filter, Some(*details), out)?;
            }
            ReadOp::ListRecursive(request) => self.list_recursively(node, request, out)?,
        }
        Ok(())
    }

    fn list_names(&mut self, node: &NodeRef<'_>, out: &mut Vec<u8>) -> Result<(), Failure> {
        if !resume_children(node, &mut self.cursor.list.position, self.budget, out) {
            return Err(Failure::Suspended);
        }
        self.cursor.examined += node.child_count();
        Ok(())
    }

    fn list(
        &mut self,
        node: &NodeRef<'a>,
        filter: ListFilter,
        details: Option<ListDetails>,
        out: &mut Vec<u8>,
    ) -> Result<(), Failure> {
        if self.cursor.list.vector == ListVector::Names {
            if filter == ListFilter::All && details.unwrap_or_default() == ListDetails::default() {
                self.list_names(node, out)?;
            } else {
                self.write_vector(node, filter, out)?;
            }
            node.stat().encode(out);
            self.cursor.list.vector = ListVector::Stats;
        }
        let Some(ListDetails { stats, data }) = details else {
            return Ok(());
        };
        if self.cursor.list.vector == ListVector::Stats {
            if stats {
                self.write_vector(node, filter, out)?
            } else {
                write_length(0, out)
            }
            self.cursor.list.vector = ListVector::Data;
        }
        if data {
            self.write_vector(node, filter, out)?
        } else {
            write_length(0, out)
        }
        Ok(())
    }

    /// Continues the current vector of a list, which has an entry for each child that matches.
    fn write_vector(
        &mut self,
        node: &NodeRef<'a>,
        filter: ListFilter,
        out: &mut Vec<u8>,
    ) -> Result<(), Failure> {
        let list = &mut self.cursor.list;
        let (vector, count_at) = (list.vector, list.begin_vector(out));
        let positions = list.position.unwrap_or(0)..node.child_count();
        for (position, (name, child)) in positions.clone().zip(node.children_in_range(positions)) {
            self.take_child(position, out)?;
            if vector == ListVector::Names {
                self.cursor.examined += 1;
                // Even whether a child is ephemeral is part of its stat.
                if !self.may_read(&child) {
                    return Err(ErrorCode::NoAuth.into());
                }
            }
            let is_ephemeral = || child.stat().ephemeral_owner != 0;
            if filter == ListFilter::All || is_ephemeral() == (filter == ListFilter::Ephemeral) {
                match vector {
                    ListVector::Names => write_text(name, out),
                    ListVector::Stats => child.stat().encode(out),
                    ListVector::Data => write_buffer(child.data(), out),
                }
                self.cursor.list.count += 1;
            }
            self.check_limits(out)?;
        }
        self.cursor.list.end_vector(count_at, out);
        Ok(())
    }

    /// Accounts for the child at `position`, or suspends the list there.
    #[inline]
    fn take_child(&mut self, position: usize, out: &[u8]) -> Result<(), Failure> {
        if self.budget.take(out.len()) {
            return Ok(());
        }
        self.cursor.list.position = Some(position);
        Err(Failure::Suspended)
    }

    /// Lists the readable descendants breadth-first, up to the client's limit.
    fn list_recursively(
        &mut self,
        root: NodeRef<'a>,
        request: &RecursiveRequest,
        out: &mut Vec<u8>,
    ) -> Result<(), Failure> {
        let list = &mut self.cursor.list;
        if list.count_at.is_none() {
            list.parents.push_back(root.path());
        }
        let count_at = list.begin_vector(out);
        'walk: while let Some(parent_path) = self.cursor.list.parents.pop_front() {
            let parent = self.tree.get_node(&parent_path);
            let parent = parent.expect("the tree has not changed");
            let prefix = parent_path.strip_suffix('/').unwrap_or(&parent_path);
            let positions = self.cursor.list.position.take().unwrap_or(0)..parent.child_count();
            let children = parent.children_in_range(positions.clone());
            for (position, (name, child)) in positions.zip(children) {
                if self.cursor.list.count == request.limit.cast_unsigned() {
                    break 'walk;
                }
                if let Err(suspended) = self.take_child(position, out) {
                    self.cursor.list.parents.push_front(parent_path);
                    return Err(suspended);
                }
                self.cursor.examined += 1;
                self.check_limits(out)?;
                if self.may_read(&child) {
                    write_length(prefix.len() + 1 + name.len(), out);
                    for part in [prefix, "/", name] {
                        out.extend_from_slice(part.as_bytes());
                    }
                    self.cursor.list.count += 1;
                    if child.child_count() > 0 {
                        self.cursor.list.parents.push_back(child.path());
                    }
                }
            }
        }
        self.cursor.list.end_vector(count_at, out);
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
