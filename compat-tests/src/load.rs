//! Pipelined writers that run until the server dies or they are stopped, and the check of what must survive.
//!
//! Each writer sends a fixed sequence of writes under its own parent znode, over one connection.
//! Writes are applied in order, so after a crash the subtree must match a prefix of the sequence
//! that includes all acknowledged writes and no unsent ones. This detects lost and reordered
//! writes, and partial multis.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread::{self, JoinHandle};

use crate::wire::{
    Client, JuteReader, JuteWriter, create_request_body, op, read_body, request, set_data_body,
    version_body,
};

/// The number of requests that a writer keeps in flight.
const MAX_REQUESTS_IN_FLIGHT: usize = 32;

/// A set of client threads that generate write load.
pub struct WriteLoad {
    writers: Vec<JoinHandle<WriterProgress>>,
    shared: Arc<SharedLoadState>,
}

#[derive(Default)]
struct SharedLoadState {
    acknowledged: AtomicUsize,
    stop: AtomicBool,
}

/// The progress of one writer thread: how many of its requests were sent and acknowledged before it
/// lost its connection.
#[derive(Clone, Debug)]
pub struct WriterProgress {
    subtree: String,
    /// Whether the creation of the parent and counter znodes was acknowledged. If not, the writer
    /// sent no further requests.
    prepared: bool,
    acknowledged: usize,
    sent: usize,
    /// The highest zxid seen in any reply.
    pub zxid: i64,
}

/// The contents of a writer's subtree.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct SubtreeContents {
    names: BTreeSet<String>,
    /// The data and the version of the znode `counter`.
    counter: (Vec<u8>, i32),
}

impl WriteLoad {
    /// Starts writers, each with a new top-level znode. `run_id` makes the names unique.
    #[track_caller]
    pub fn start(address: SocketAddr, run_id: usize, writers: usize) -> Self {
        Self::start_with_max_in_flight(address, run_id, writers, MAX_REQUESTS_IN_FLIGHT)
    }

    /// Starts the writer threads like `start`, with the given number of requests in flight per
    /// writer.
    #[track_caller]
    pub fn start_with_max_in_flight(
        address: SocketAddr,
        run_id: usize,
        writers: usize,
        window: usize,
    ) -> Self {
        let begin = |subtree| {
            let written = WriterProgress::new(subtree);
            let started = Self::connect_writer(address, written);
            started.unwrap_or_else(|written| panic!("failed to create {}", written.subtree))
        };
        let started = (0..writers).map(|writer| begin(format!("/load-{run_id}-{writer}")));
        Self::run_writes(started.map(Ok).collect(), window)
    }

    /// Starts the writer threads like `start`, but tolerates the server exiting at any time.
    pub fn start_best_effort(address: SocketAddr, run_id: usize, writers: usize) -> Self {
        let subtree = |writer| format!("/load-{run_id}-{writer}");
        let begin = |writer| Self::connect_writer(address, WriterProgress::new(subtree(writer)));
        Self::run_writes((0..writers).map(begin).collect(), MAX_REQUESTS_IN_FLIGHT)
    }

    /// Connects a writer and creates its parent znode. If the connection fails, returns the
    /// writer's progress as the error.
    fn connect_writer(
        address: SocketAddr,
        mut progress: WriterProgress,
    ) -> Result<(Client, WriterProgress), WriterProgress> {
        let Ok(mut client) = Client::open_session(address, 30_000) else {
            return Err(progress);
        };
        progress.prepared = progress.create_base_znodes(&mut client).is_ok();
        if progress.prepared {
            Ok((client, progress))
        } else {
            Err(progress)
        }
    }

    fn run_writes(
        connected_writers: Vec<Result<(Client, WriterProgress), WriterProgress>>,
        window: usize,
    ) -> Self {
        let shared = Arc::<SharedLoadState>::default();
        let spawn = |connected_writers| {
            let shared = Arc::clone(&shared);
            thread::spawn(move || match connected_writers {
                Ok((mut client, written)) => {
                    let mut written: WriterProgress = written;
                    written.write(&mut client, window, usize::MAX, &shared);
                    written
                }
                Err(written) => written,
            })
        };
        Self {
            writers: connected_writers.into_iter().map(spawn).collect(),
            shared,
        }
    }

    /// Returns the number of writes acknowledged so far.
    pub fn acknowledged_count(&self) -> usize {
        self.shared.acknowledged.load(Ordering::Relaxed)
    }

    /// Stops the writers that are still connected, and returns the progress of all.
    pub fn stop_writers(self) -> Vec<WriterProgress> {
        self.shared.stop.store(true, Ordering::Relaxed);
        self.join_writers()
    }

    /// Waits until every writer has lost its connection, and returns their progress. The caller
    /// must kill the server first.
    pub fn join_writers(self) -> Vec<WriterProgress> {
        self.writers
            .into_iter()
            .map(|writer| writer.join().expect("the thread does not panic"))
            .collect()
    }
}

/// Returns the opcode and body of the request at `index` in a writer's deterministic request
/// sequence: a create, a setData, a delete or a multi.
fn build_request(subtree: &str, index: usize) -> (i32, JuteWriter) {
    match index % 8 {
        5 => {
            let data = index.to_string();
            let path = format!("{subtree}/counter");
            (op::SET_DATA, set_data_body(&path, data.as_bytes(), -1))
        }
        6 => {
            let path = format!("{subtree}/n{}", index - 3);
            (op::DELETE, version_body(&path, 0))
        }
        7 => request::multi(["a", "b"].map(|name| {
            request::create_with_data(&format!("{subtree}/m{index}{name}"), b"multi", 0)
        })),
        _ => (
            op::CREATE,
            create_request_body(&format!("{subtree}/n{index}"), &[b'x'; 100], 0),
        ),
    }
}

impl SubtreeContents {
    fn apply_next_write(&mut self, index: usize) {
        match index % 8 {
            5 => self.counter = (index.to_string().into_bytes(), self.counter.1 + 1),
            6 => {
                self.names.remove(&format!("n{}", index - 3));
            }
            7 => {
                self.names.insert(format!("m{index}a"));
                self.names.insert(format!("m{index}b"));
            }
            _ => {
                self.names.insert(format!("n{index}"));
            }
        }
    }
}

/// Returns the number of acknowledged writes of all writers.
pub fn count_acknowledged(written: &[WriterProgress]) -> usize {
    written.iter().map(WriterProgress::acknowledged_count).sum()
}

/// Asserts that a server has the acknowledged writes of all writers.
#[track_caller]
pub fn assert_all_writes_present(client: &mut Client, written: &[WriterProgress]) {
    for writer in written {
        writer.assert_writes_present(client);
    }
}

impl WriterProgress {
    fn new(subtree: String) -> Self {
        Self {
            subtree,
            prepared: false,
            acknowledged: 0,
            sent: 0,
            zxid: 0,
        }
    }

    /// Sends writes one at a time, until `writes` of them are acknowledged or the connection fails.
    pub fn write_sequentially(address: SocketAddr, run_id: usize, writes: usize) -> Self {
        match WriteLoad::connect_writer(address, Self::new(format!("/load-{run_id}"))) {
            Ok((mut client, mut written)) => {
                written.write(&mut client, 1, writes, &SharedLoadState::default());
                written
            }
            Err(written) => written,
        }
    }

    fn create_base_znodes(&self, client: &mut Client) -> std::io::Result<()> {
        for path in [self.subtree.clone(), format!("{}/counter", self.subtree)] {
            client.send(op::CREATE, &create_request_body(&path, b"", 0));
            let reply = client.receive_reply()?;
            assert_eq!(reply.error, 0, "create {path}");
        }
        Ok(())
    }

    /// Sends writes until the connection breaks, the load is stopped, or `max_writes` writes are
    /// acknowledged.
    fn write(
        &mut self,
        client: &mut Client,
        window: usize,
        max_writes: usize,
        shared: &SharedLoadState,
    ) {
        while self.acknowledged < max_writes && !shared.stop.load(Ordering::Relaxed) {
            while self.sent < max_writes.min(self.acknowledged + window) {
                let (opcode, body) = build_request(&self.subtree, self.sent);
                client.send(opcode, &body);
                self.sent += 1;
            }
            let Ok(reply) = client.receive_reply() else {
                return;
            };
            assert_eq!(
                reply.error, 0,
                "write {} of {}",
                self.acknowledged, self.subtree
            );
            self.acknowledged += 1;
            shared.acknowledged.fetch_add(1, Ordering::Relaxed);
            self.zxid = reply.zxid;
        }
    }

    /// Returns how many writes were acknowledged.
    pub fn acknowledged_count(&self) -> usize {
        self.acknowledged
    }

    /// Asserts that the writer's subtree is the result of a prefix of its write sequence. The
    /// prefix must include every acknowledged write, and no write that was never sent.
    #[track_caller]
    pub fn assert_writes_present(&self, client: &mut Client) {
        if let Some(wrong) = self.find_violation(client) {
            panic!("{wrong}");
        }
    }

    /// Describes how the writer's subtree is inconsistent with its sent and acknowledged writes, or
    /// returns `None` if it is consistent.
    #[track_caller]
    pub fn find_violation(&self, client: &mut Client) -> Option<String> {
        if !self.prepared {
            return None;
        }
        let reply = client.call(op::GET_CHILDREN, &read_body(&self.subtree, false));
        if reply.error != 0 {
            return Some(format!("{}: {}", self.subtree, reply.error));
        }
        let mut names: BTreeSet<String> =
            JuteReader(&reply.body).read_strings().into_iter().collect();
        if !names.remove("counter") {
            return Some(format!("{}: no counter", self.subtree));
        }
        let (data, stat) = client
            .get(&format!("{}/counter", self.subtree))
            .expect("the znode exists");
        let found = SubtreeContents {
            names,
            counter: (data.unwrap_or_default(), stat.version),
        };

        let mut expected = SubtreeContents::default();
        (0..self.acknowledged).for_each(|index| expected.apply_next_write(index));
        let mut candidates = vec![expected.clone()];
        for index in self.acknowledged..self.sent {
            expected.apply_next_write(index);
            candidates.push(expected.clone());
        }
        if candidates.contains(&found) {
            return None;
        }
        let least = &candidates[0];
        Some(format!(
            "{}: {} acknowledged, {} sent; lost {:?}, counter {:?}, at least {:?} expected",
            self.subtree,
            self.acknowledged,
            self.sent,
            least
                .names
                .difference(&found.names)
                .take(10)
                .collect::<Vec<_>>(),
            found.counter,
            least.counter,
        ))
    }
}
