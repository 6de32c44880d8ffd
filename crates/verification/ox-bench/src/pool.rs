//! A set of client connections that one thread drives with epoll.
//!
//! The load generator shares its cores with the server, so a request costs one read and one write,
//! and no allocation.

use std::io;
use std::mem::MaybeUninit;
use std::net::SocketAddr;
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::time::{Duration, Instant};

use ox_jute::Jute;
use ox_proto::OpCode;
use rustix::event::epoll::{self, CreateFlags, EventData, EventFlags};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::retry_on_intr;
use rustls::ClientConfig;

use crate::connection::{
    Connection, Message, RESPONSE_TIMEOUT, ReadBuffers, Session, write_request,
};
use crate::{Error, interrupt};

/// The number of handshakes in flight while a pool opens.
const CONCURRENT_HANDSHAKES: usize = 64;

/// The servers to connect to. Connections are assigned to them by round robin.
#[derive(Clone, Debug)]
pub(crate) struct Endpoints {
    pub(crate) addresses: Vec<SocketAddr>,
    pub(crate) tls: Option<Arc<ClientConfig>>,
}

/// Numbered connections. Dropping the pool resets them and leaves their sessions open.
pub(crate) struct ConnectionPool {
    endpoints: Endpoints,
    epoll: OwnedFd,
    /// The connections by index. A slot is empty while it is disconnected.
    slots: Vec<Option<Connection>>,
    /// The indices of the readable connections.
    ready: Vec<usize>,
    buffers: ReadBuffers,
    /// Whether a dropped connection results in [`Message::Disconnected`] instead of an error.
    pub(crate) allows_disconnects: bool,
}

impl ConnectionPool {
    /// Opens `count` connections, each with a new session.
    pub(crate) fn open(endpoints: &Endpoints, count: usize) -> Result<Self, Error> {
        let epoll = epoll::create(CreateFlags::CLOEXEC).map_err(io::Error::from);
        let mut pool = Self {
            endpoints: endpoints.clone(),
            epoll: epoll.map_err(Error::io("creating an epoll instance"))?,
            slots: (0..count).map(|_| None).collect(),
            ready: Vec::new(),
            buffers: ReadBuffers::new(),
            allows_disconnects: false,
        };
        let (mut started, mut connected) = (0, 0);
        while connected < count {
            while started < count.min(connected + CONCURRENT_HANDSHAKES) {
                pool.connect(started, Session::NEW)?;
                started += 1;
            }
            pool.receive(|_, _, _, _| connected += 1)?;
        }
        Ok(pool)
    }

    pub(crate) fn len(&self) -> usize {
        self.slots.len()
    }

    pub(crate) fn is_connected(&self, index: usize) -> bool {
        self.slots[index].is_some()
    }

    /// Returns the number of disconnected slots.
    pub(crate) fn disconnects(&self) -> usize {
        self.slots.iter().filter(|slot| slot.is_none()).count()
    }

    /// Returns connection `index`, which must not be disconnected.
    pub(crate) fn connection(&mut self, index: usize) -> &mut Connection {
        self.slots[index].as_mut().expect("the slot is connected")
    }

    /// Starts to connect the empty slot `index`, which results in [`Message::Connected`].
    pub(crate) fn connect(&mut self, index: usize, session: Session) -> Result<(), Error> {
        let Endpoints { addresses, tls } = &self.endpoints;
        let address = addresses[index % addresses.len()];
        let opened = Connection::open(address, tls.as_ref(), session).and_then(|connection| {
            let key = EventData::new_u64(index as u64);
            epoll::add(&self.epoll, &connection.stream, key, EventFlags::IN)?;
            Ok(connection)
        });
        self.slots[index] = Some(opened.map_err(Error::io(format!("connecting to {address}")))?);
        Ok(())
    }

    /// Resets connection `index` and returns its session.
    pub(crate) fn disconnect(&mut self, index: usize) -> Session {
        let session = self.connection(index).session;
        self.slots[index] = None;
        session
    }

    /// Sends the requests that `queue` adds to connection `index`.
    pub(crate) fn send<T>(
        &mut self,
        index: usize,
        queue: impl FnOnce(&mut Connection) -> T,
    ) -> Result<T, Error> {
        let connection = self.connection(index);
        let result = queue(connection);
        connection.flush().map_err(Error::io("sending a request"))?;
        Ok(result)
    }

    /// Sends one request on the first connection and waits for the response.
    pub(crate) fn call(&mut self, op: OpCode, record: &impl Jute) -> Result<(), Error> {
        self.call_on_first(1, op, record)
    }

    /// Sends one request on every connection and waits for the responses.
    pub(crate) fn call_on_all(&mut self, op: OpCode, record: &impl Jute) -> Result<(), Error> {
        self.call_on_first(self.len(), op, record)
    }

    fn call_on_first(&mut self, count: usize, op: OpCode, record: &impl Jute) -> Result<(), Error> {
        for index in 0..count {
            self.send(index, |connection| {
                connection.queue(Instant::now(), |out| {
                    write_request(op, out, |out| record.encode(out));
                })
            })?;
        }
        self.wait_for(count, |message| matches!(message, Message::Response(_)))
    }

    /// Closes all sessions.
    pub(crate) fn close(mut self) -> Result<(), Error> {
        for index in 0..self.len() {
            if self.is_connected(index) {
                self.send(index, Connection::close_session)?;
            }
        }
        self.wait_for(self.len() - self.disconnects(), |message| {
            message == Message::Closed
        })
    }

    /// Receives until `count` messages have matched.
    pub(crate) fn wait_for(
        &mut self,
        count: usize,
        mut matches: impl FnMut(Message) -> bool,
    ) -> Result<(), Error> {
        let mut seen = 0;
        while seen < count {
            self.receive(|_, _, message, _| seen += usize::from(matches(message)))?;
        }
        Ok(())
    }

    /// Waits for input, and passes each message to `on_message` with its connection's index and its
    /// arrival time. Requests that `on_message` queues are sent.
    pub(crate) fn receive(
        &mut self,
        on_message: impl FnMut(usize, &mut Connection, Message, Instant),
    ) -> Result<(), Error> {
        if self.receive_within(RESPONSE_TIMEOUT, on_message)? {
            Ok(())
        } else {
            Err(Error::Other(format!(
                "no response within {} s",
                RESPONSE_TIMEOUT.as_secs()
            )))
        }
    }

    /// Like [`Self::receive`], but returns `false` if nothing arrives within `timeout`.
    pub(crate) fn receive_within(
        &mut self,
        timeout: Duration,
        mut on_message: impl FnMut(usize, &mut Connection, Message, Instant),
    ) -> Result<bool, Error> {
        interrupt::check()?;
        self.wait_for_events(timeout)
            .map_err(Error::io("waiting for responses"))?;
        for &index in &self.ready {
            let Some(connection) = &mut self.slots[index] else {
                continue;
            };
            let result = connection.on_readable(&mut self.buffers, |connection, message, now| {
                on_message(index, connection, message, now);
            });
            let is_open = match result {
                Err(error) if self.allows_disconnects && is_disconnect(&error) => {
                    let unanswered = connection.requests_in_flight();
                    let message = Message::Disconnected { unanswered };
                    on_message(index, connection, message, Instant::now());
                    false
                }
                result => result.map_err(Error::io("receiving a response"))?,
            };
            if !is_open {
                self.slots[index] = None;
            }
        }
        Ok(!self.ready.is_empty())
    }

    fn wait_for_events(&mut self, timeout: Duration) -> io::Result<()> {
        self.ready.clear();
        let mut timeout = Timespec::try_from(timeout).map_err(io::Error::other)?;
        // epoll rounds timeouts up to milliseconds, which is too coarse for pacing requests.
        if timeout.tv_sec == 0 {
            let mut ready = [PollFd::new(&self.epoll, PollFlags::IN)];
            if retry_on_intr(|| poll(&mut ready, Some(&timeout)))? == 0 {
                return Ok(());
            }
            timeout.tv_nsec = 0;
        }
        let mut events = [MaybeUninit::uninit(); 256];
        retry_on_intr(|| {
            let (events, _) = epoll::wait(&self.epoll, &mut events, Some(&timeout))?;
            let keys = events.iter().map(|event| { event.data }.u64());
            self.ready.extend(keys.flat_map(usize::try_from));
            Ok(())
        })?;
        Ok(())
    }
}

fn is_disconnect(error: &io::Error) -> bool {
    use io::ErrorKind::{BrokenPipe, ConnectionAborted, ConnectionReset};
    matches!(
        error.kind(),
        BrokenPipe | ConnectionAborted | ConnectionReset
    )
}
