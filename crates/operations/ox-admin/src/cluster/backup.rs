//! Sends the tree of a standalone server whose files are lost or damaged.
//!
//! Invariant: the image is consistent, because there may be no log to replay onto it. It is serialized
//! under one lock if the memory allows that, and otherwise in batches between which it must not change.

use std::sync::Arc;

use ox_server::service::ServerContext;
use ox_tree::image::SnapshotTreeWriter;
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;

use super::ClusterService;

/// The first byte of a frame that holds a part of the image. No JSON text starts with it.
pub(super) const IMAGE_FRAME: u8 = 0;

/// The size limit of a batch, which also limits how long the database is locked.
const MAX_BATCH_BYTES: u64 = 256 << 20;

/// A batch takes at most this fraction of the available memory.
const MEMORY_DIVISOR: u64 = 4;

/// The state that a tree image holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImageState {
    pub zxid: i64,
    /// The tree's digest, unless digests are disabled.
    pub digest: Option<i64>,
    generation: u64,
}

impl ClusterService {
    pub(super) async fn send_tree(
        &self,
        output: &mpsc::Sender<Vec<u8>>,
    ) -> Result<ImageState, String> {
        if self.own_id().is_some() {
            return Err("only a standalone server sends its tree".to_owned());
        }
        let _only_batch = self.backup_lock.lock().await;
        let (context, output) = (Arc::clone(&self.context), output.clone());
        let sent = spawn_blocking(move || {
            let available = ox_platform::current()
                .available_memory()
                .unwrap_or(u64::MAX);
            let batch_bytes = MAX_BATCH_BYTES.min(available / MEMORY_DIVISOR);
            send_image(&context, batch_bytes, &output)
        });
        sent.await.map_err(|error| error.to_string())?
    }
}

fn send_image(
    context: &ServerContext,
    batch_bytes: u64,
    output: &mpsc::Sender<Vec<u8>>,
) -> Result<ImageState, String> {
    let mut started = None;
    loop {
        let database = context.storage.database.read();
        let tree = &database.tree;
        let state = ImageState {
            zxid: tree.last_zxid().0,
            digest: context.config.tree.digest.then(|| tree.digest()),
            generation: database.generation,
        };
        let mut frame = vec![IMAGE_FRAME];
        let (writer, first_state) = started.get_or_insert_with(|| {
            let sessions = database.sessions.iter().map(|(&id, &ms)| (id, ms));
            (SnapshotTreeWriter::begin(tree, sessions, &mut frame), state)
        });
        if state != *first_state {
            return Err(
                "the tree has changed, and it is too large to be copied at once; stop the \
                        clients, wait until their sessions have expired, and try again"
                    .to_owned(),
            );
        }
        let mut batch = Vec::new();
        let mut bytes = 0;
        let is_complete = loop {
            let has_more = writer.write_chunk(tree, usize::MAX, &mut frame);
            bytes += frame.len() as u64;
            batch.push(std::mem::replace(&mut frame, vec![IMAGE_FRAME]));
            if !has_more || bytes >= batch_bytes {
                break !has_more;
            }
        };
        drop(database);
        let sent = batch
            .into_iter()
            .try_for_each(|frame| output.blocking_send(frame));
        sent.map_err(|_| "the connection was closed")?;
        if is_complete {
            return Ok(state);
        }
    }
}
