//! Serves a getChildren with many children in steps, between which other tasks run.
//!
//! Invariant: the response follows the output that was queued before the read began, and precedes
//! all later output. The connection reserves that place under the database lock, and sends nothing
//! until the response is complete. If it never is, the later output is discarded.

use std::sync::Arc;
use std::time::{Duration, Instant};

use ox_replica::{AccountKind, Charge, ListingProgress, ListingResponse, Outbox, ReadContext};
use parking_lot::RwLockReadGuard;

use super::reads::ReadRecorder;
use super::{ClientConnection, CloseReason};
use crate::clients::client::ClientHandle;

/// How long a large read runs before it releases the database lock and its thread.
pub(super) const SLICE_DURATION: Duration = Duration::from_millis(1);

/// Discards the output behind a listing that is cancelled. That output can contain an event for the
/// listing's own watch, which the client registers only when it receives the response.
struct DiscardOnCancel<'a>(&'a ClientHandle);

impl Drop for DiscardOnCancel<'_> {
    fn drop(&mut self) {
        self.0.close();
        self.0.with_outbox(Outbox::discard_from_gap);
    }
}

impl ClientConnection {
    /// Builds the response to the large listing at which [`Self::execute_reads`] has stopped, and
    /// queues it.
    pub(super) async fn serve_large_listing(&mut self) -> Result<(), CloseReason> {
        let context = Arc::clone(&self.context);
        let mut out = Vec::new();
        let Some(mut listing) = self.begin_listing(&mut out) else {
            return Ok(());
        };
        let memory = &context.clients.memory;
        let bytes = out.capacity() + listing.allocated_bytes();
        let _charge = Charge::new(memory, AccountKind::Output, bytes);
        let on_cancel = DiscardOnCancel(&self.client);
        loop {
            let paused = Instant::now();
            tokio::task::yield_now().await;
            // A busy server must not stretch the listing until its client times out.
            let duration = SLICE_DURATION.max(paused.elapsed() / 2);
            context.touch_session(&self.client);
            let (database, started) = (context.storage.database.read(), Instant::now());
            let mut progress = ListingProgress::More;
            while progress == ListingProgress::More && started.elapsed() < duration {
                progress = listing.step(&database, &mut out);
            }
            RwLockReadGuard::unlock_fair(database);
            match progress {
                ListingProgress::More => {}
                ListingProgress::Complete => break,
                ListingProgress::Replaced => {
                    return Err(CloseReason::Client("the database was replaced".into()));
                }
            }
        }
        std::mem::forget(on_cancel);
        self.client.with_activity(|activity| {
            let mut recorder = ReadRecorder::new(&context, &self.client, &mut self.sampler);
            recorder.record(
                &listing.request,
                &out[listing.frame_start..],
                None,
                activity,
            );
            recorder.finish(activity);
        });
        let splices = listing.splice.into_iter().collect();
        self.client
            .with_outbox(|outbox| outbox.fill_gap(memory, out, splices));
        Ok(())
    }

    /// Writes the response without its names to `out`, and reserves its place in the outbox.
    fn begin_listing(&mut self, out: &mut Vec<u8>) -> Option<ListingResponse> {
        let context = Arc::clone(&self.context);
        let reader = ReadContext {
            client: self.client.id,
            session: self.client.session_id()?,
            auth: &context.security.auth,
            max_response_size: usize::MAX,
        };
        let mut database = context.storage.database.write();
        if self.client.is_closing() {
            return None;
        }
        let listing = self.protocol.begin_listing(&mut database, reader, out)?;
        let memory = &context.clients.memory;
        self.client
            .with_open_outbox(|outbox, _| outbox.begin_gap(memory));
        Some(listing)
    }
}
