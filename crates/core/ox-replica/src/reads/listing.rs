//! Builds the response to a large getChildren in steps, so that the database lock is held briefly.
//!
//! Invariant: the read takes effect when it begins. Its ACL check, zxid, stat, watch and child names
//! all refer to that moment, so the driver must send the response before any output that is queued
//! for the client later. The names are shared as the version of that moment, so a later request gets
//! them only if they are still current.

use std::sync::Arc;

use ox_jute::{Jute as _, start_frame};
use ox_proto::{Acl, OpCode, ReadOperation, ReadRequest, ReplyHeader, Request};
use ox_session::WatchKind;
use ox_state::{Database, SharedCopy};
use ox_tree::{ChildListing, ContentVersion, NodeRef};

use crate::limits::try_add_watch;
use crate::protocol::reply;
use crate::protocol::request::{ClientRequest, RequestPayload};
use crate::reads::context::ReadContext;
use crate::reads::encoding::{expected_name_bytes, write_length};
use crate::reads::sharing::{Splice, is_shareable};

/// The response to a getChildren or getChildren2 while it is being built.
#[derive(Debug)]
pub struct ListingResponse {
    /// The request that is being answered.
    pub request: ClientRequest,
    /// The offset of the response in the output buffer.
    pub frame_start: usize,
    /// The names, once they are complete. A response with an error has none.
    pub splice: Option<Splice>,
    generation: u64,
    names: Option<PartialNames>,
}

#[derive(Debug)]
struct PartialNames {
    encoded: Vec<u8>,
    remaining: ChildListing,
    /// The position of the names in the output buffer.
    offset: usize,
    /// The version of the names, if they may be shared.
    version: Option<ContentVersion>,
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
fn find_large_listing<'a, 'r>(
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
    /// Sets the request's watch and appends its response to `out`, without the names. Returns `None`
    /// unless the request is a large listing.
    pub(crate) fn begin(
        database: &mut Database,
        reader: ReadContext<'_>,
        request: &ClientRequest,
        out: &mut Vec<u8>,
    ) -> Option<Self> {
        let (read, node) = find_large_listing(database, reader, request)?;
        let (count, stat) = (node.child_count(), node.stat());
        let (xid, zxid) = (request.xid, database.tree.last_zxid());
        let version = is_shareable(&read.path).then(|| node.children_version());
        // Growing the buffer later would copy megabytes under the database lock.
        let capacity = expected_name_bytes(&node);
        let mut response = Self {
            request: request.clone(),
            frame_start: out.len(),
            generation: database.generation,
            names: None,
            splice: None,
        };
        let owner = (reader.client, reader.session);
        if read.watch
            && let Err(error) = try_add_watch(database, owner, &read.path, WatchKind::Child)
        {
            reply::write_empty_response(out, xid, zxid, error);
            return Some(response);
        }
        start_frame(out);
        ReplyHeader { xid, zxid, err: 0 }.encode(out);
        write_length(count, out);
        let offset = out.len();
        if request.op == OpCode::GetChildren2 {
            stat.encode(out);
        }
        response.names = Some(PartialNames {
            encoded: Vec::with_capacity(capacity),
            remaining: database.tree.begin_listing(&read.path)?,
            offset,
            version,
        });
        Some(response)
    }

    /// Returns the memory that is allocated for the incomplete names.
    pub fn allocated_bytes(&self) -> usize {
        (self.names.as_ref()).map_or(0, |names| names.encoded.capacity())
    }

    /// Collects the next names. The last step completes the frame, which must still end `out`.
    pub fn step(&mut self, database: &Database, out: &mut [u8]) -> ListingProgress {
        if database.generation != self.generation {
            return ListingProgress::Replaced;
        }
        let Some(names) = &mut self.names else {
            return ListingProgress::Complete;
        };
        let Some(copy) = names.step(database) else {
            return ListingProgress::More;
        };
        let offset = names.offset;
        let splice = self.splice.insert(Splice { offset, copy });
        splice.extend_frame(out, self.frame_start);
        self.names = None;
        ListingProgress::Complete
    }
}

impl PartialNames {
    /// Returns the names once this reader, or another that began at the same version, has them all.
    fn step(&mut self, database: &Database) -> Option<Arc<SharedCopy>> {
        if let Some(copy) = (self.version).and_then(|version| database.copies.find(version)) {
            return Some(copy);
        }
        let encoded = &mut self.encoded;
        let step_end = encoded.len() + database.steps.read_bytes;
        let has_more = database.tree.read_listing(&mut self.remaining, |name| {
            write_length(name.len(), encoded);
            encoded.extend_from_slice(name);
            encoded.len() < step_end
        });
        if has_more {
            return None;
        }
        let encoded = std::mem::take(encoded);
        Some(match self.version {
            Some(version) => database.copies.insert(version, encoded),
            None => SharedCopy::new(encoded),
        })
    }
}
