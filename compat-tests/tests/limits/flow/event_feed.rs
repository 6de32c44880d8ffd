//! Produces megabytes of watch events, and checks that a watcher receives them without a gap.

use std::net::SocketAddr;

use compat_tests::lab::LONG_SESSION_MS;
use compat_tests::wire::{
    Client, EVENT_XID, JuteReader, PERSISTENT, ReceiveResult, Request, WAIT_TIMEOUT,
    add_watch_body, op, request,
};

use super::fixture::{call, connect};

const ROOT: &str = "/feed";
const NAME_BYTES: usize = 5000;

/// The events of one batch, which take a megabyte.
const BATCH_EVENTS: usize = 200;

/// Changes the same znodes in each batch.
pub(super) struct EventFeed {
    address: SocketAddr,
    writer: Client,
    paths: Vec<String>,
    batch: Request,
    /// The zxid of each published batch.
    zxids: Vec<i64>,
}

/// A client with a recursive watch on the feed.
pub(super) struct Watcher {
    pub(super) client: Client,
    received: usize,
}

impl EventFeed {
    pub(super) fn create(address: SocketAddr) -> Self {
        let mut writer = connect(address, LONG_SESSION_MS);
        writer.create(ROOT, b"", PERSISTENT);
        let paths = Vec::from_iter((0..BATCH_EVENTS).map(|n| format!("{ROOT}/{n:0NAME_BYTES$}")));
        let creates = paths.iter().map(|path| request::create(path, PERSISTENT));
        call(&mut writer, &request::multi(creates));
        Self {
            address,
            writer,
            batch: request::multi(paths.iter().map(|path| request::set_data(path, b""))),
            paths,
            zxids: Vec::new(),
        }
    }

    /// Adds a watcher of the batches that are published from now on.
    pub(super) fn watch(&self) -> Watcher {
        let mut client = connect(self.address, LONG_SESSION_MS);
        call(&mut client, &add_watch(ROOT, WatchMode::Recursive));
        let received = self.zxids.len() * BATCH_EVENTS;
        Watcher { client, received }
    }

    #[track_caller]
    pub(super) fn publish(&mut self, batches: usize) {
        for _ in 0..batches {
            self.zxids.push(call(&mut self.writer, &self.batch).zxid);
        }
    }

    /// Receives the remaining published events, which must be in order.
    #[track_caller]
    pub(super) fn catch_up(&self, watcher: &mut Watcher) {
        while watcher.received < self.zxids.len() * BATCH_EVENTS {
            let frame = watcher.receive_frame().expect("receive an event");
            self.check_next(watcher, &frame);
        }
    }

    /// Asserts that `frame` is the event after those that the watcher has received.
    #[track_caller]
    pub(super) fn check_next(&self, watcher: &mut Watcher, frame: &[u8]) {
        let index = watcher.received;
        let mut event = JuteReader(frame);
        let header = (event.read_int(), event.read_long());
        assert_eq!(header, (EVENT_XID, self.zxids[index / BATCH_EVENTS]));
        let (_error, _kind, _state) = (event.read_int(), event.read_int(), event.read_int());
        let path = self.paths[index % BATCH_EVENTS].as_bytes();
        assert!(
            event.read_buffer() == Some(path),
            "event {index} is missing"
        );
        watcher.received += 1;
    }
}

impl Watcher {
    /// Returns the next frame, or `None` if the server has closed the connection.
    #[track_caller]
    pub(super) fn receive_frame(&mut self) -> Option<Vec<u8>> {
        match self.client.connection().receive_frame(WAIT_TIMEOUT) {
            ReceiveResult::Frame(frame) => Some(frame),
            ReceiveResult::Closed => None,
            ReceiveResult::Timeout => panic!("no event within {WAIT_TIMEOUT:?}"),
        }
    }
}

#[derive(Clone, Copy)]
pub(super) enum WatchMode {
    Persistent = 0,
    Recursive = 1,
}

/// Returns an addWatch request.
pub(super) fn add_watch(path: &str, mode: WatchMode) -> Request {
    (op::ADD_WATCH, add_watch_body(path, mode as i32))
}
