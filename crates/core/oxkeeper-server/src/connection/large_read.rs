//! Serves a large multiRead, getEphemerals or extended list in steps, between which other tasks run.
//!
//! Invariant: the core handles no input from the first step to the last, so the read is atomic, and
//! its response follows the events of earlier transactions and precedes those of later ones.

use std::sync::Arc;
use std::time::{Duration, Instant};

use ox_proto::{OpCode, ReadOperation, Request};
use ox_replica::{
    ClientRequest, ConnectionFlow, Database, DatabaseAccess, LargeRead, LargeReadProgress,
    MultiReadLimits, ReadContext, RequestPayload,
};
use parking_lot::{RwLock, RwLockReadGuard, RwLockWriteGuard};
use tokio::runtime::{Handle, RuntimeFlavor};

use super::listing::SLICE_DURATION;
use super::reads::ReadRecorder;
use super::{ClientConnection, CloseReason};

/// The size above which decoding or freeing a multiRead takes more than about a millisecond.
const LARGE_REQUEST_BYTES: usize = 256 << 10;

/// The size up to which a multiRead is answered while larger responses have filled their account. It
/// is then counted like any other response.
const MAX_UNRESERVED_MULTI_READ_BYTES: usize = 2 << 20;

/// Returns whether `new_bytes` more bytes complete a large multiRead that begins with `partial`.
#[inline]
pub(super) fn completes_large_request(partial: &[u8], new_bytes: usize) -> bool {
    let Some(&[a, b, c, d, _, _, _, _, ref code @ ..]) = partial.first_chunk::<12>() else {
        return false;
    };
    let length = usize::try_from(i32::from_be_bytes([a, b, c, d])).unwrap_or(0);
    *code == OpCode::MultiRead.code().to_be_bytes()
        && LARGE_REQUEST_BYTES < length
        && 4 + length <= partial.len() + new_bytes
}

/// Runs `work`, which takes milliseconds, after handing this thread's other tasks to another thread.
#[cold]
pub(super) fn run_blocking<T>(work: impl FnOnce() -> T) -> T {
    match Handle::current().runtime_flavor() {
        RuntimeFlavor::MultiThread => tokio::task::block_in_place(work),
        _ => work(),
    }
}

impl ClientConnection {
    /// Builds the response to the large read at which [`Self::execute_reads`] has stopped, and queues
    /// it. The read stays queued if it must wait for memory or for a leader.
    pub(super) async fn serve_large_read(
        &mut self,
        flow: &mut ConnectionFlow,
    ) -> Result<(), CloseReason> {
        let context = Arc::clone(&self.context);
        let gate = context.clients.read_gate.enter_to_read();
        let gate = self.wait_with_checks(flow, gate).await;
        // A closing connection gets no more events, so it must not see the changes that they report.
        if self.client.is_closing() {
            return Ok(());
        }
        // Other responses may have used up the memory meanwhile.
        let (Some(session), true) = (
            self.client.session_id(),
            context.clients.memory.is_below_ceiling(),
        ) else {
            return Ok(());
        };
        let mut out = Vec::new();
        let Some(request) = self.protocol.next_request() else {
            return Ok(());
        };
        let (mut reservation, mut max_response_size) = (None, usize::MAX);
        match (&request.work, &context.clickhouse) {
            (RequestPayload::ClickHouseRead(_), Some(extensions)) => {
                reservation = flow.reserve_large_response(extensions.max_response_size());
                if reservation.is_none() {
                    max_response_size = self.protocol.max_unreserved_response();
                }
            }
            (RequestPayload::Request(Request::Read(ReadOperation::MultiRead(_))), _) => {
                let limit = context.storage.database.read().limits.multi_read.max_bytes;
                let limit = limit.unwrap_or(MultiReadLimits::DEFAULT_BYTES);
                reservation = flow.reserve_large_response(limit.min(i32::MAX as usize));
                if reservation.is_none() {
                    max_response_size = MAX_UNRESERVED_MULTI_READ_BYTES;
                }
            }
            _ => {}
        }
        let reader = ReadContext {
            client: self.client.id,
            session,
            auth: &context.security.auth,
            max_response_size,
        };
        let database = &context.storage.database;
        let Some(mut read) = LargeRead::begin(&database.read(), reader, request, &mut out) else {
            return Ok(());
        };
        let mut duration = SLICE_DURATION;
        loop {
            match run_slice(&mut read, reader, request, database, duration, &mut out) {
                LargeReadProgress::More => {}
                LargeReadProgress::Complete => break,
                LargeReadProgress::TooLong => {
                    flow.on_large_reads_exhausted(self);
                    return Ok(());
                }
                LargeReadProgress::Changed => {
                    return Err(CloseReason::Client("the tree changed during a read".into()));
                }
            }
            let paused = Instant::now();
            tokio::task::yield_now().await;
            // Writes and peers wait meanwhile, so a busy server must not stretch the read indefinitely.
            duration = SLICE_DURATION.max(paused.elapsed() / 2);
        }
        context.touch_session(&self.client);
        self.client.with_activity(|activity| {
            let mut recorder = ReadRecorder::new(&context, &self.client, &mut self.sampler);
            recorder.record(request, &out, None, activity);
            recorder.finish(activity);
        });
        self.client.with_open_outbox(|outbox, _| {
            outbox.push_buffer(&context.clients.memory, out, Vec::new(), reservation);
        });
        drop((gate, read));
        if let Some(request) = self.protocol.pop_request()
            && LARGE_REQUEST_BYTES < request.size
        {
            run_blocking(|| drop(request));
        }
        Ok(())
    }
}

/// Performs steps for about `duration`, under one acquisition of the database lock.
fn run_slice(
    read: &mut LargeRead,
    reader: ReadContext<'_>,
    request: &ClientRequest,
    database: &RwLock<Database>,
    duration: Duration,
    out: &mut Vec<u8>,
) -> LargeReadProgress {
    let mut progress = LargeReadProgress::More;
    if read.needs_exclusive_access() {
        let (mut database, started) = (database.write(), Instant::now());
        while progress == LargeReadProgress::More && started.elapsed() < duration {
            progress = read.step(
                DatabaseAccess::Exclusive(&mut database),
                reader,
                request,
                out,
            );
        }
        RwLockWriteGuard::unlock_fair(database);
    } else {
        let (database, started) = (database.read(), Instant::now());
        while progress == LargeReadProgress::More
            && !read.needs_exclusive_access()
            && started.elapsed() < duration
        {
            progress = read.step(DatabaseAccess::Shared(&database), reader, request, out);
        }
        RwLockReadGuard::unlock_fair(database);
    }
    progress
}
