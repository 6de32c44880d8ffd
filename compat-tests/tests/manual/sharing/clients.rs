//! The applications on a shared ensemble: well-behaved ones, and one that floods it.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::sync::mpsc::{Receiver, channel};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use compat_tests::programs::{ClientProgram, java_driver};
use compat_tests::suite::SkipReason;
use compat_tests::wire::{
    Client, NO_NODE, QUOTA_EXCEEDED, Request, SEQUENTIAL, THROTTLED, op, request,
};

/// The pause between the requests of a well-behaved client.
const PAUSE: Duration = Duration::from_millis(5);

const REPORT_TIMEOUT: Duration = Duration::from_secs(60);

/// A client that reports each round as a duration in microseconds, or as an error.
pub(super) struct Application {
    pub(super) reports: Receiver<String>,
    _program: Option<ClientProgram>,
}

impl Application {
    /// Starts `LockUser.java`, and waits until it holds its lock.
    pub(super) fn with_curator_lock(connect_string: &str) -> Result<Self, SkipReason> {
        let mut command = java_driver(
            Duration::from_mins(30),
            "curator-5.9.0",
            "sharing",
            "LockUser",
        )?;
        let (program, reports) = ClientProgram::start(command.arg(connect_string));
        let application = Self {
            reports,
            _program: Some(program),
        };
        application.measure(1);
        Ok(application)
    }

    /// Keeps creating, reading and deleting a znode below `parent` that only its user can access.
    pub(super) fn with_digest_acls(address: SocketAddr, parent: &str) -> Self {
        let mut client = Client::connect(address);
        client.authenticate("vault:secret");
        let path = format!("{parent}/secret");
        let (sender, reports) = channel();
        thread::spawn(move || {
            loop {
                let started = Instant::now();
                client.create_with_acl(&path, b"value", &[(31, "auth", "")]);
                assert!(client.get(&path).is_some());
                client.delete(&path);
                if sender
                    .send(started.elapsed().as_micros().to_string())
                    .is_err()
                {
                    return;
                }
                thread::sleep(PAUSE);
            }
        });
        Self {
            reports,
            _program: None,
        }
    }

    /// Asserts that no round has failed so far, and discards the durations.
    #[track_caller]
    pub(super) fn expect_no_failure(&self) {
        for report in self.reports.try_iter() {
            assert!(report.parse::<u64>().is_ok(), "{report}");
        }
    }

    /// Returns the 99th percentile of the next `rounds` reports, which must not be errors.
    #[track_caller]
    pub(super) fn measure(&self, rounds: usize) -> Duration {
        let mut durations = Vec::new();
        for _ in 0..rounds {
            let report = self.reports.recv_timeout(REPORT_TIMEOUT);
            let report = report.expect("the client keeps working");
            durations.push(report.parse().expect(&report));
        }
        durations.sort_unstable();
        Duration::from_micros(durations[(rounds - 1) * 99 / 100])
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Abuse {
    Reads,
    Multis,
    Leak,
    LargeOverwrites,
}

impl Abuse {
    pub(super) const ALL: [Self; 4] =
        [Self::Reads, Self::Multis, Self::Leak, Self::LargeOverwrites];

    /// Returns a request, and the number of its operations.
    fn request(self) -> (Request, usize) {
        let write = |size| request::set_data("/search/value", &vec![b'x'; size]);
        match self {
            Self::Reads => (request::read(op::GET_DATA, "/search/value", false), 1),
            Self::Multis => (request::multi((0..10).map(|_| write(10))), 10),
            Self::Leak => (request::create("/search/leak/n", SEQUENTIAL), 1),
            Self::LargeOverwrites => (write(900_000), 1),
        }
    }

    fn pipeline_depth(self) -> usize {
        if self == Self::LargeOverwrites { 2 } else { 50 }
    }
}

/// An anonymous application with one busy connection to each member.
pub(super) struct Flood {
    state: Arc<FloodState>,
    threads: Vec<JoinHandle<()>>,
}

#[derive(Default)]
struct FloodState {
    is_stopped: AtomicBool,
    operations: AtomicUsize,
    rejections: AtomicUsize,
}

impl Flood {
    pub(super) fn start(abuse: Abuse, members: &[SocketAddr]) -> Self {
        let state = Arc::<FloodState>::default();
        let threads = members.iter().map(|address| {
            let client = Client::open_session(*address, 6000).expect("open a session");
            let state = Arc::clone(&state);
            thread::spawn(move || flood(client, abuse, &state))
        });
        Self {
            threads: threads.collect(),
            state,
        }
    }

    /// Returns the number of operations that have succeeded.
    pub(super) fn operations(&self) -> usize {
        self.state.operations.load(Relaxed)
    }

    /// Returns the number of requests that a rule or a quota has rejected.
    pub(super) fn rejections(&self) -> usize {
        self.state.rejections.load(Relaxed)
    }

    /// Stops the application, and asserts that it has kept its connections.
    pub(super) fn stop(self) {
        self.state.is_stopped.store(true, Relaxed);
        for thread in self.threads {
            thread.join().expect("the application keeps its session");
        }
    }
}

fn flood(mut client: Client, abuse: Abuse, state: &FloodState) {
    let ((opcode, body), operations) = abuse.request();
    while !state.is_stopped.load(Relaxed) {
        for _ in 0..abuse.pipeline_depth() {
            client.send(opcode, &body);
        }
        while client.in_flight() > 0 {
            match client.receive_reply().expect("a response").error {
                0 => state.operations.fetch_add(operations, Relaxed),
                // The cleanup deletes the parent of the leak.
                THROTTLED | QUOTA_EXCEEDED | NO_NODE => state.rejections.fetch_add(1, Relaxed),
                error => panic!("unexpected error {error}"),
            };
        }
    }
    client.close();
}
