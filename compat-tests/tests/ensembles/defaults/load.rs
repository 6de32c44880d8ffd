//! A tree of a given size, and clients that write to it at a steady rate.

use std::net::SocketAddr;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use compat_tests::failover_client::{CallResult, FailoverClient};
use compat_tests::history::HistoryRecorder;
use compat_tests::wire::{Client, create_request_body, op, set_data_body};

/// The number of writes that a client sends at once, each to its own znode.
const BATCH: u32 = 10;

/// Creates znodes with values of 1 kB.
pub(super) fn fill_tree(member: SocketAddr, megabytes: usize) {
    let mut client = Client::connect(member);
    for first in (0..megabytes * 1000).step_by(200) {
        for index in first..first + 200 {
            client.send(
                op::CREATE,
                &create_request_body(&format!("/n{index}"), &[1; 1000], 0),
            );
        }
        client.expect_replies(200);
    }
    client.close();
}

/// What the clients have experienced.
#[derive(Debug, Default)]
pub(super) struct LoadOutcome {
    pub(super) writes: u64,
    pub(super) disconnects: u64,
    /// The longest time until a batch was acknowledged, including retries.
    pub(super) longest_stall: Duration,
}

/// One client per member. Dropping this stops them.
pub(super) struct SteadyLoad(Vec<(Sender<()>, JoinHandle<LoadOutcome>)>);

impl SteadyLoad {
    /// Starts clients that each send `rate` writes per second, and catch up after a stall.
    pub(super) fn start(members: &[SocketAddr], rate: u32, value_bytes: usize) -> Self {
        let recorder = HistoryRecorder::new(members);
        let start = |index| {
            let client = FailoverClient::open(members, index, 18_000, &recorder);
            let (stop, stopped) = channel();
            (
                stop,
                thread::spawn(move || write_until_stopped(client, rate, value_bytes, &stopped)),
            )
        };
        Self((0..members.len()).map(start).collect())
    }

    pub(super) fn finish(self) -> LoadOutcome {
        let mut total = LoadOutcome::default();
        for (stop, thread) in self.0 {
            drop(stop);
            let outcome = thread.join().expect("the client keeps its session");
            total.writes += outcome.writes;
            total.disconnects += outcome.disconnects;
            total.longest_stall = total.longest_stall.max(outcome.longest_stall);
        }
        total
    }
}

fn write_until_stopped(
    mut client: FailoverClient,
    rate: u32,
    value_bytes: usize,
    stopped: &Receiver<()>,
) -> LoadOutcome {
    let write = |index| {
        (
            op::SET_DATA,
            set_data_body(&format!("/n{index}"), &vec![b'x'; value_bytes], -1),
        )
    };
    let batch: Vec<_> = (0..BATCH).map(write).collect();
    let (mut outcome, mut due) = (LoadOutcome::default(), Instant::now());
    while stopped.recv_timeout(due.saturating_duration_since(Instant::now()))
        == Err(RecvTimeoutError::Timeout)
    {
        let sent_at = Instant::now();
        loop {
            match client.call_pipelined(&batch).pop() {
                Some(CallResult::Reply(reply)) if reply.error == 0 => break,
                Some(CallResult::Unknown(_)) => outcome.disconnects += 1,
                other => panic!("a write failed: {other:?}"),
            }
        }
        outcome.writes += u64::from(BATCH);
        outcome.longest_stall = outcome.longest_stall.max(sent_at.elapsed());
        due += Duration::from_secs(1) * BATCH / rate;
    }
    client.close();
    outcome
}
