//! Serves the reads at the front of a connection's queue from the local database.

use ox_proto::{ReadOperation, Request};
use ox_state::Database;
use ox_tree::DataTree;

use super::ConnectionState;
use crate::protocol::request::{ClientRequest, RequestPayload};
use crate::reads::context::{DatabaseAccess, ReadContext};
use crate::reads::large_read::is_large_read;
use crate::reads::listing::ListingResponse;
use crate::reads::serve::closes_connection;
use crate::reads::sharing::{Sharing, SharingOutcome, Splice};

/// The number of reads whose znodes are prefetched together. A batch may be interrupted many times,
/// so prefetching all of it would take quadratic time.
const PREFETCHED_READS: usize = 64;

/// A batch of consecutive requests from one client that can be served directly from the local
/// database.
#[derive(Clone, Copy, Debug)]
pub struct ReadBatch {
    pub(super) count: usize,
    /// Whether any request in the batch adds or removes watches, which requires exclusive database
    /// access.
    pub change_watches: bool,
    /// Whether a large response must wait for [`ReadStopReason::NeedsTurn`] to be handled.
    pub(super) needs_turn: bool,
    /// The size of the responses after which the batch ends.
    pub max_bytes: usize,
}

/// The reason why [`ConnectionState::serve_reads`] stopped serving reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadStopReason {
    /// All reads were served, or the limit for one call was reached.
    Done,
    /// The next response would exceed [`ReadContext::max_response_size`].
    TooLong,
    /// The next response is large. Repeat the read in a turn for a large transfer.
    NeedsTurn,
    /// The connection must close after the last response.
    Close,
    /// The member is between two leaders or is restoring a snapshot. Try again after the next
    /// [`CoreOutput::Mode`](crate::CoreOutput::Mode).
    Blocked,
    /// The next read lists many children. Serve it with [`ConnectionState::begin_listing`].
    LargeListing,
    /// The next read is any other large one. Serve it with a [`LargeRead`](crate::LargeRead), and then
    /// call [`ConnectionState::pop_request`].
    LargeRead,
}

impl ConnectionState {
    /// Returns the batch of reads that can be served now. Returns `None` if this client still has
    /// requests in flight in the core.
    pub fn next_read_batch(&mut self, requests_in_flight: usize) -> Option<ReadBatch> {
        if 0 < requests_in_flight {
            return None;
        }
        let reads = || {
            let requests = self.waiting.iter();
            requests.take_while(|request| !request.work.needs_leader())
        };
        let count = reads().count();
        (0 < count).then(|| ReadBatch {
            count,
            change_watches: reads().any(|request| request.work.changes_watches()),
            needs_turn: false,
            max_bytes: self.flow_limits.output_bytes,
        })
    }

    /// Serves `reads` and appends the responses to `out`. Stops early when they
    /// reach [`ReadBatch::max_bytes`], or when the `should_continue` callback returns false. The
    /// callback receives each request, its response and the tree. Because the caller holds the database lock,
    /// a later response never reflects an older state than an earlier one.
    ///
    /// Large values and child lists are appended to `splices` instead of `out`, and the callback does not
    /// see them.
    pub fn serve_reads(
        &mut self,
        reads: ReadBatch,
        mut database: DatabaseAccess<'_>,
        reader: ReadContext<'_>,
        (out, splices): (&mut Vec<u8>, &mut Vec<Splice>),
        should_continue: &mut dyn FnMut(&ClientRequest, &[u8], &DataTree) -> bool,
    ) -> ReadStopReason {
        if database.as_shared().blocks_reads() {
            return ReadStopReason::Blocked;
        }
        if let Some(decoder) = &mut self.clickhouse {
            decoder.on_serving_reads(&database.as_shared().tree);
        }
        let enough = reads.max_bytes.min(reader.max_response_size);
        let earlier_bytes = out.len();
        let mut sharing = self.sharing(reads, database.as_shared(), reader.max_response_size);
        let mut shared_bytes = 0;
        for served in 0..reads.count {
            if out.len() - earlier_bytes + shared_bytes >= enough {
                break;
            }
            let left = reads.count - served;
            if 1 < left && served.is_multiple_of(PREFETCHED_READS) {
                database.prefetch_znodes(self.waiting.range(..left.min(PREFETCHED_READS)));
            }
            let Some(request) = self.waiting.front() else {
                break;
            };
            if is_large_read(database.as_shared(), reader.session, request) {
                return ReadStopReason::LargeRead;
            }
            let start = out.len();
            database.write_response(reader, request, &mut sharing, out);
            if reader.max_response_size < out.len() - start {
                out.truncate(start);
                out.shrink_to_fit();
                return ReadStopReason::TooLong;
            }
            if sharing.outcome.is_some()
                && let Some(outcome) = sharing.outcome.take()
            {
                match complete_large_response(outcome, start, out, splices) {
                    Ok(bytes) => shared_bytes += bytes,
                    Err(reason) => return reason,
                }
            }
            let should_continue =
                should_continue(request, &out[start..], &database.as_shared().tree);
            if served == 0 && 1 < left {
                // The other responses are probably similar. Growing the buffer for them would copy it.
                out.reserve(enough.min(left.saturating_mul(out.len() - start)));
            }
            let is_last = closes_connection(request);
            self.waiting.pop_front();
            if is_last {
                return ReadStopReason::Close;
            }
            if !should_continue {
                break;
            }
        }
        self.free_empty_queue();
        ReadStopReason::Done
    }

    #[inline]
    fn sharing(&self, reads: ReadBatch, database: &Database, max_response_size: usize) -> Sharing {
        let small_bytes = self.flow_limits.small_message_bytes;
        Sharing {
            max_new_bytes: max_response_size,
            max_bytes_without_turn: if reads.needs_turn {
                small_bytes
            } else {
                usize::MAX
            },
            max_children: database.steps.listing_children,
            ..Sharing::without_waits()
        }
    }

    /// Returns whether the oldest queued request may be answered from a shared copy.
    pub(super) fn has_shareable_read(&self) -> bool {
        use ReadOperation::{GetChildren, GetChildren2, GetData};
        matches!(
            self.waiting.front().map(|request| &request.work),
            Some(RequestPayload::Request(Request::Read(
                GetData(_) | GetChildren(_) | GetChildren2(_)
            )))
        )
    }

    /// Begins the read at which [`Self::serve_reads`] has stopped with
    /// [`ReadStopReason::LargeListing`], and appends its frame to `out`. Returns
    /// `None` if the database has changed so that `serve_reads` must be called again.
    pub fn begin_listing(
        &mut self,
        database: &mut Database,
        reader: ReadContext<'_>,
        out: &mut Vec<u8>,
    ) -> Option<ListingResponse> {
        let request = self.waiting.front()?;
        if database.blocks_reads() {
            return None;
        }
        let response = ListingResponse::begin(database, reader, request, out)?;
        self.pop_request();
        Some(response)
    }
}

/// Completes or discards the frame at `start`. Returns the number of its shared bytes.
#[inline(never)]
fn complete_large_response(
    outcome: SharingOutcome,
    start: usize,
    out: &mut Vec<u8>,
    splices: &mut Vec<Splice>,
) -> Result<usize, ReadStopReason> {
    let reason = match outcome {
        // The watch has been refused, and the response has no body.
        SharingOutcome::Spliced(splice) if out.len() < splice.offset => return Ok(0),
        SharingOutcome::Spliced(splice) => {
            let bytes = splice.copy.bytes().len();
            splice.extend_frame(out, start);
            splices.push(splice);
            return Ok(bytes);
        }
        SharingOutcome::NoRoom => ReadStopReason::TooLong,
        SharingOutcome::NoTurn => ReadStopReason::NeedsTurn,
        SharingOutcome::LargeListing => ReadStopReason::LargeListing,
    };
    out.truncate(start);
    Err(reason)
}

impl DatabaseAccess<'_> {
    fn write_response(
        &mut self,
        reader: ReadContext<'_>,
        request: &ClientRequest,
        sharing: &mut Sharing,
        out: &mut Vec<u8>,
    ) {
        match self {
            Self::Shared(database) => {
                reader.write_response_with(database, request, Some(sharing), out)
            }
            Self::Exclusive(database) => {
                reader.respond_and_watch_with(database, request, Some(sharing), out)
            }
        }
    }

    /// Prefetches into the CPU cache the znodes that the given requests access.
    fn prefetch_znodes<'a>(&self, requests: impl Iterator<Item = &'a ClientRequest>) {
        let paths = requests.filter_map(|request| request.work.path());
        self.as_shared().tree.prefetch_paths(paths);
    }

    fn as_shared(&self) -> &Database {
        match self {
            Self::Shared(database) => database,
            Self::Exclusive(database) => database,
        }
    }
}
