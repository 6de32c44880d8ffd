//! Clients that read a znode again after every watch event, and the sessions that change it.

use std::thread;
use std::time::{Duration, Instant};

use ox_proto::{CreateMode, CreateRequest, OpCode, Zxid};

use super::Target;
use crate::Error;
use crate::connection::{Connection, Message, Session};
use crate::load::{self, LoadResult};
use crate::pool::{ConnectionPool, Endpoints};
use crate::template::{RequestTemplate, create_request, set_data_request};
use crate::workload::PATH_DIGITS;

/// The time between the restarts of two providers.
const RESTART_INTERVAL: Duration = Duration::from_millis(10);

/// Runs `change` on another thread, and ends when every client has read the state at the zxid that
/// it returns. The clients must already watch `target`.
pub(super) fn follow(
    clients: &mut ConnectionPool,
    target: Target,
    change: impl FnOnce() -> Result<Zxid, Error> + Send,
) -> Result<LoadResult, Error> {
    const POLL_INTERVAL: Duration = Duration::from_millis(5);
    let read = target.read_request(true);
    let mut result = LoadResult::start();
    let mut on_message = |_, client: &mut Connection, message, now| match message {
        Message::WatchEvent => {
            client.queue(now, |out| read.write(|| 0, out));
        }
        Message::Response(latency) => result.record(latency),
        _ => {}
    };
    let zxid = thread::scope(|scope| {
        let changing = scope.spawn(change);
        while !changing.is_finished() {
            clients.receive_within(POLL_INTERVAL, &mut on_message)?;
        }
        changing.join().expect("the change does not panic")
    })?;
    for index in 0..clients.len() {
        while clients.is_connected(index) && clients.connection(index).last_zxid < zxid {
            clients.receive(&mut on_message)?;
        }
    }
    Ok(result.finish())
}

/// The sessions that change what the clients watch.
pub(super) struct Providers(ConnectionPool);

impl Providers {
    pub(super) fn open(endpoints: &Endpoints, count: usize) -> Result<Self, Error> {
        ConnectionPool::open(endpoints, count).map(Self)
    }

    /// Opens `count` sessions, each with an ephemeral znode under [`Target::PROVIDERS`].
    pub(super) fn register(endpoints: &Endpoints, count: usize) -> Result<Self, Error> {
        let mut pool = ConnectionPool::open(endpoints, count)?;
        let create = registration();
        load::run_closed_loop(&mut pool, 1, Duration::ZERO, |index, out| {
            create.write(|| index as u64, out);
        })?;
        Ok(Self(pool))
    }

    /// Sets the value of `target`, or adds a child to it. Returns the zxid of the change.
    pub(super) fn change(&mut self, target: Target) -> Result<Zxid, Error> {
        if let Target::Value { bytes } = target {
            let request = set_data_request(target.path(), bytes);
            self.0.call(OpCode::SetData, &request)?;
        } else {
            let request = CreateRequest {
                flags: CreateMode::EphemeralSequential.flags(),
                ..create_request(target.child_path_prefix(), 0)
            };
            self.0.call(OpCode::Create, &request)?;
        }
        Ok(self.0.connection(0).last_zxid)
    }

    /// Makes each provider close its session, open a new one and register again, on a fixed
    /// schedule. Returns the zxid of the last registration.
    pub(super) fn restart_all(&mut self) -> Result<Zxid, Error> {
        let pool = &mut self.0;
        let create = registration();
        let mut due = Instant::now();
        let mut stopped = 0;
        let mut closed = Vec::new();
        let mut registrations = Vec::new();
        while registrations.len() < pool.len() {
            let on_message = |index, provider: &mut Connection, message, now| match message {
                Message::Closed => closed.push(index),
                Message::Connected => {
                    provider.queue(now, |out| create.write(|| index as u64, out));
                }
                Message::Response(_) => registrations.push(provider.last_zxid),
                _ => {}
            };
            let wait = due.saturating_duration_since(Instant::now());
            if stopped == pool.len() {
                pool.receive(on_message)?;
            } else if wait.is_zero() {
                pool.send(stopped, Connection::close_session)?;
                stopped += 1;
                due += RESTART_INTERVAL;
            } else {
                pool.receive_within(wait, on_message)?;
            }
            for index in closed.drain(..) {
                pool.connect(index, Session::NEW)?;
            }
        }
        Ok(registrations.into_iter().fold(Zxid::ZERO, Zxid::max))
    }

    pub(super) fn close(self) -> Result<(), Error> {
        self.0.close()
    }
}

fn registration() -> RequestTemplate {
    RequestTemplate::create_ephemeral(&Target::PROVIDERS.child_path_prefix(), PATH_DIGITS)
}
