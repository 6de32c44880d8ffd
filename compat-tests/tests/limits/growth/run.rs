//! One run of a scenario at one size, and the steps that scenarios share.

use std::io;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use compat_tests::mntr::parse_mntr;
use compat_tests::wire::{Client, PERSISTENT, Request, request};

use super::callgrind::ProfiledServer;

pub(super) const TICK: Duration = Duration::from_millis(500);
/// A session timeout that outlasts any test.
pub(super) const LONG_TIMEOUT: Duration = Duration::from_secs(3600);
/// The time allowed for resuming one session. If that takes longer, sessions expire in several
/// groups, which can only hide a quadratic cost.
const TIME_TO_RESUME: Duration = Duration::from_millis(6);

/// The number of reads that a client has in flight. The server splits a longer batch by elapsed
/// time, which would make its cost depend on the load of the machine.
pub(super) const READS_IN_FLIGHT: usize = 16;

/// The cost of one operation at one size.
pub(super) struct Cost {
    pub(super) operation: String,
    pub(super) instructions: u64,
    pub(super) profile: PathBuf,
}

pub(super) struct Run<'a> {
    server: &'a ProfiledServer,
    scenario: &'a str,
    /// The number of clients, znodes or operations, depending on the scenario.
    pub(super) size: usize,
    /// A session that prepares znodes and triggers watches.
    pub(super) client: Client,
    pub(super) costs: Vec<Cost>,
}

impl<'a> Run<'a> {
    pub(super) fn new(
        server: &'a ProfiledServer,
        scenario: &'a str,
        size: usize,
    ) -> io::Result<Self> {
        let mut run = Self {
            server,
            scenario,
            size,
            client: Client::try_connect(server.server.address(), LONG_TIMEOUT)?,
            costs: Vec::new(),
        };
        run.client
            .try_call(request::create(&run.root(), PERSISTENT))?;
        Ok(run)
    }

    /// Returns the parent of this run's znodes. Its length is the same at every size.
    pub(super) fn root(&self) -> String {
        format!("/{:06}", self.size)
    }

    /// Returns `count` paths below the root, whose names start with `prefix`.
    pub(super) fn paths(&self, prefix: &str, count: usize) -> Vec<String> {
        let root = self.root();
        Vec::from_iter((0..count).map(|number| format!("{root}/{prefix}{number:06}")))
    }

    /// Creates persistent znodes.
    pub(super) fn create_all(&mut self, paths: &[String]) -> io::Result<()> {
        let create = |path: &String| request::create(path, PERSISTENT);
        let multi = |paths: &[String]| request::multi(paths.iter().map(create));
        self.client.pipeline(paths.chunks(500).map(multi))
    }

    /// Records the number of instructions that the server executes for `action`.
    pub(super) fn measure<T>(
        &mut self,
        operation: &str,
        action: impl FnOnce(&mut Self) -> io::Result<T>,
    ) -> io::Result<T> {
        self.server.start_counting();
        let result = action(self);
        let result = result.map_err(|error| io::Error::other(format!("{operation}: {error}")))?;
        let name = format!("callgrind.{}.{operation}.{}", self.scenario, self.size);
        let profile = Path::new(env!("CARGO_TARGET_TMPDIR")).join(name.replace(' ', "_"));
        self.costs.push(Cost {
            operation: operation.to_owned(),
            instructions: self.server.finish_counting(&profile),
            profile,
        });
        Ok(result)
    }

    /// Measures requests that one client sends without waiting for the replies.
    pub(super) fn measure_requests(
        &mut self,
        operation: &str,
        requests: impl IntoIterator<Item = Request>,
    ) -> io::Result<()> {
        self.measure(operation, |run| run.client.pipeline(requests))
    }

    /// Speeds up a long preparation, until the next measurement.
    pub(super) fn suspend_profiling(&self) {
        self.server.suspend_profiling();
    }

    /// Opens `count` sessions at once.
    pub(super) fn connect(&self, count: usize) -> io::Result<Vec<Client>> {
        let address = self.server.server.address();
        let clients = (0..count).map(|_| Client::open(address));
        let mut clients = clients.collect::<io::Result<Vec<_>>>()?;
        self.shake_hands(&mut clients, LONG_TIMEOUT)?;
        Ok(clients)
    }

    /// Resumes all sessions at once on new connections, before the previous ones are closed.
    pub(super) fn reconnect(&self, clients: &mut [Client]) -> io::Result<()> {
        self.resume(clients, LONG_TIMEOUT)
    }

    /// Ends all connections at once, oldest first, and leaves the sessions open.
    pub(super) fn disconnect(&self, clients: &mut [Client]) -> io::Result<()> {
        let disconnect = || clients.iter_mut().try_for_each(Client::disconnect);
        self.server.while_paused(disconnect)?;
        clients.iter_mut().try_for_each(Client::wait_for_close)
    }

    /// Sends each client's requests at once, and receives the replies. `requests` gets the index of
    /// a client.
    pub(super) fn call_all(
        &self,
        clients: &mut [Client],
        requests: impl Fn(usize) -> Vec<Request>,
    ) -> io::Result<()> {
        self.send_all(clients, requests)?;
        let mut replies = clients.iter_mut().map(Client::receive_replies);
        replies.try_for_each(|reply| reply.map(drop))
    }

    /// Sends each client's requests at once.
    pub(super) fn send_all(
        &self,
        clients: &mut [Client],
        requests: impl Fn(usize) -> Vec<Request>,
    ) -> io::Result<()> {
        self.server.while_paused(|| {
            let mut clients = clients.iter_mut().enumerate();
            clients.try_for_each(|(index, client)| client.send_all(&requests(index)))
        })
    }

    /// Measures the closing of all sessions at once.
    pub(super) fn measure_close(&mut self, mut clients: Vec<Client>) -> io::Result<()> {
        let sessions = self.metric("zk_global_sessions")?;
        self.measure("closing", |run| {
            run.call_all(&mut clients, |_| vec![request::close_session()])
        })?;
        self.assert_metric("zk_global_sessions", sessions - clients.len())
    }

    /// Measures the expiry of all sessions at once. The count includes the reconnection that
    /// shortens their timeout, because a session may expire at any time after it.
    pub(super) fn measure_expiry(&mut self, mut clients: Vec<Client>) -> io::Result<()> {
        let sessions = self.metric("zk_global_sessions")?;
        self.disconnect(&mut clients)?;
        let count = u32::try_from(clients.len()).expect("the value is in range");
        let timeout = 4 * TICK + count * TIME_TO_RESUME;
        self.measure("expiring", |run| {
            run.resume(&mut clients, timeout)?;
            // All deadlines pass during the pause, so the sessions expire in the same tick.
            (run.server).while_paused(|| thread::sleep(timeout + TICK));
            (clients.iter_mut()).try_for_each(Client::wait_for_close)?;
            run.client.try_call(request::set_data(&run.root(), b""))
        })?;
        self.assert_metric("zk_global_sessions", sessions - clients.len())
    }

    /// Asserts that an operation has had its effect.
    #[track_caller]
    pub(super) fn assert_metric(&self, name: &str, expected: usize) -> io::Result<()> {
        assert_eq!(self.metric(name)?, expected, "{name}");
        Ok(())
    }

    pub(super) fn metric(&self, name: &str) -> io::Result<usize> {
        let address = self.server.server.address();
        let text = ox_launch::send_four_letter_word(address, "mntr", ox_launch::WAIT_TIMEOUT)?;
        Ok(parse_mntr(&text)[name])
    }

    fn resume(&self, clients: &mut [Client], timeout: Duration) -> io::Result<()> {
        let address = self.server.server.address();
        let previous = clients.iter_mut().map(|client| client.reopen(address));
        let _previous = previous.collect::<io::Result<Vec<_>>>()?;
        self.shake_hands(clients, timeout)
    }

    fn shake_hands(&self, clients: &mut [Client], timeout: Duration) -> io::Result<()> {
        let send = |client: &mut Client| client.send_handshake(timeout);
        (self.server).while_paused(|| clients.iter_mut().try_for_each(send))?;
        (clients.iter_mut()).try_for_each(Client::receive_handshake)
    }
}
