//! Snapshot transfer (SNAP) from a leader to a learner.
//!
//! Source: `LearnerHandler`, `ZKDatabase.serializeSnapshot`; quorum.md 4.3.

use std::any::Any;
use std::convert::Infallible;
use std::io;
use std::sync::{Arc, mpsc};

use ox_proto::Zxid;
use ox_replica::{DatabaseState, SyncSnapshotEncoder};
use ox_store::{ReceivedSnapshotLoader, StoreSettings};
use ox_tree::image::SnapshotDecodeError;
use ox_zab_net::{BoxError, SnapshotSink, Source};

use crate::storage::ServerStorage;

/// The number of znodes that are serialized each time the database read lock is acquired while
/// sending a snapshot. Snapshot files are written with the same chunk size.
const ZNODES_PER_CHUNK: usize = 200;

/// Serializes the remaining chunks of a snapshot, after the first chunk, and streams them to a
/// learner.
pub(super) struct SnapshotSender {
    storage: Arc<ServerStorage>,
    image: SyncSnapshotEncoder,
}

impl SnapshotSender {
    pub(super) fn new(storage: Arc<ServerStorage>, image: SyncSnapshotEncoder) -> Self {
        Self { storage, image }
    }
}

impl Source for SnapshotSender {
    fn read_next_chunk(&mut self, out: &mut Vec<u8>) -> io::Result<bool> {
        let database = self.storage.database.read();
        if self.image.append_chunk(&database, ZNODES_PER_CHUNK, out) {
            Ok(self.image.has_more_chunks())
        } else {
            Err(io::Error::other(
                "the database was replaced during the snapshot transfer",
            ))
        }
    }
}

/// Blocks a [`SnapshotReceiver`] until it is dropped, which gives the core time to free the old tree.
pub(super) struct SnapshotGate {
    _closed: mpsc::Sender<Infallible>,
}

/// Receives a snapshot from the leader.
pub(super) struct SnapshotReceiver {
    loader: ReceivedSnapshotLoader,
    gate: Option<mpsc::Receiver<Infallible>>,
}

impl SnapshotReceiver {
    pub(super) fn new(settings: &StoreSettings) -> (Self, SnapshotGate) {
        let (closed, gate) = mpsc::channel();
        let receiver = Self {
            loader: ReceivedSnapshotLoader::new(settings),
            gate: Some(gate),
        };
        (receiver, SnapshotGate { _closed: closed })
    }

    /// Finishes receiving the snapshot and returns the decoded state. `zxid` is the zxid from the
    /// SNAP packet.
    pub(super) fn finish_snapshot(
        sink: Box<dyn SnapshotSink>,
        zxid: Zxid,
    ) -> Result<Box<DatabaseState>, SnapshotDecodeError> {
        let sink: Box<dyn Any> = sink;
        let sink = sink
            .downcast::<Self>()
            .expect("links only use sinks of this type");
        sink.loader.into_state(zxid)
    }
}

impl SnapshotSink for SnapshotReceiver {
    fn feed(&mut self, window: &[u8]) -> Result<(usize, bool), BoxError> {
        if let Some(gate) = self.gate.take() {
            let Err(mpsc::RecvError) = gate.recv();
            ox_platform::release_free_memory();
        }
        Ok(self.loader.feed(window)?)
    }
}
