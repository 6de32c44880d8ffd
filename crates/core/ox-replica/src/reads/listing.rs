//! Builds the response to a large getChildren in steps, so that the database lock is held briefly.
//!
//! Invariant: the read takes effect when it begins. Its ACL check, zxid, stat, watch and child names
//! all refer to that moment, so the driver must send the response before any output that is queued
//! for the client later.

use ox_jute::{Jute as _, end_frame, start_frame};
use ox_proto::{Acl, OpCode, ReadOperation, ReadRequest, ReplyHeader, Request, Stat};
use ox_session::WatchKind;
use ox_state::Database;
use ox_tree::{ChildListing, NodeRef};

use crate::limits::try_add_watch;
use crate::protocol::reply;
use crate::protocol::request::{ClientRequest, RequestPayload};
use crate::reads::context::ReadContext;
use crate::reads::encoding::write_length;

/// The most bytes per child that are allocated in advance.
const MAX_RESERVED_BYTES_PER_CHILD: usize = 128;

/// The response to a getChildren or getChildren2 while it is being built.
#[derive(Debug)]
pub struct ListingResponse {
    /// The request that is being answered.
    pub request: ClientRequest,
    /// The offset of the response in the output buffer.
    pub frame_start: usize,
    generation: u64,
    /// The names that remain to be written, or `None` if the response is complete.
    names: Option<ChildListing>,
    /// The stat that follows the names, for getChildren2.
    stat: Option<Stat>,
}

/// The result of [`ListingResponse::step`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ListingProgress {
    /// More steps are needed.
    More,
    /// The response is complete.
    Complete,
    /// The database has been replaced, and the connection must be closed.
    Replaced,
}

/// Returns the request's arguments and its znode, if it is a permitted listing of many children.
pub(crate) fn find_large_listing<'a, 'r>(
    database: &'a Database,
    reader: ReadContext<'_>,
    request: &'r ClientRequest,
) -> Option<(&'r ReadRequest, NodeRef<'a>)> {
    let RequestPayload::Request(Request::Read(
        ReadOperation::GetChildren(read) | ReadOperation::GetChildren2(read),
    )) = &request.work
    else {
        return None;
    };
    let node = database.tree.get_node(&read.path)?;
    let is_large = database.steps.listing_children < node.child_count();
    (is_large && (reader.auth).has_permission(node.acl(), Acl::READ, &request.ids))
        .then_some((read, node))
}

impl ListingResponse {
    /// Sets the request's watch and appends the start of its response to `out`. Returns `None` unless
    /// the request is a large listing.
    pub(crate) fn begin(
        database: &mut Database,
        reader: ReadContext<'_>,
        request: &ClientRequest,
        out: &mut Vec<u8>,
    ) -> Option<Self> {
        let (read, node) = find_large_listing(database, reader, request)?;
        let (count, stat) = (node.child_count(), node.stat());
        let (xid, zxid) = (request.xid, database.tree.last_zxid());
        let has_stat = request.op == OpCode::GetChildren2;
        let mut response = Self {
            request: request.clone(),
            frame_start: out.len(),
            generation: database.generation,
            names: None,
            stat: has_stat.then_some(stat),
        };
        let owner = (reader.client, reader.session);
        if read.watch
            && let Err(error) = try_add_watch(database, owner, &read.path, WatchKind::Child)
        {
            reply::write_empty_response(out, xid, zxid, error);
            return Some(response);
        }
        // Growing the buffer later would copy megabytes under the database lock.
        let data_bytes =
            usize::try_from(database.tree.compute_subtree_usage(&read.path).bytes).unwrap_or(0);
        let name_bytes = database.tree.subtree_size_at(&read.path)?.bytes - data_bytes;
        out.reserve(
            (4 * count + name_bytes).min(MAX_RESERVED_BYTES_PER_CHILD * count)
                + database.steps.read_bytes,
        );
        start_frame(out);
        ReplyHeader { xid, zxid, err: 0 }.encode(out);
        write_length(count, out);
        response.names = database.tree.begin_listing(&read.path);
        Some(response)
    }

    /// Appends the next part of the response to the buffer in which it began.
    pub fn step(&mut self, database: &Database, out: &mut Vec<u8>) -> ListingProgress {
        if database.generation != self.generation {
            return ListingProgress::Replaced;
        }
        let Some(names) = &mut self.names else {
            return ListingProgress::Complete;
        };
        let step_end = out.len() + database.steps.read_bytes;
        let has_more = database.tree.read_listing(names, |name| {
            write_length(name.len(), out);
            out.extend_from_slice(name);
            out.len() < step_end
        });
        if has_more {
            return ListingProgress::More;
        }
        if let Some(stat) = &self.stat {
            stat.encode(out);
        }
        end_frame(out, self.frame_start);
        self.names = None;
        ListingProgress::Complete
    }
}
