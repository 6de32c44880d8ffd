//! The event loop of one member of the replicated floor. It has no elections or heartbeats.
//!
//! Invariant: a reply is sent only when its connection's writes up to that request have committed.

use std::collections::VecDeque;
use std::io::{self, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::os::fd::{AsFd, OwnedFd};

use rustix::buffer::spare_capacity;
use rustix::event::Timespec;
use rustix::event::epoll::{self, CreateFlags, EventData, EventFlags};
use rustix::io::retry_on_intr;
use slab::Slab;

use super::link::{Link, drain_packets};
use super::replica::Replica;
use super::{ConnectionState, Floor, READ_SIZE, WriteSink as _, accept_pending, prepare_listener};
use crate::interrupt;

const FOLLOWERS: usize = 2;
/// The tokens below this one are the indices of the links.
const LISTENER_TOKEN: usize = FOLLOWERS;
const FIRST_CLIENT_TOKEN: usize = LISTENER_TOKEN + 1;
/// How soon a send to a full socket is repeated.
const BACKLOG_TIMEOUT: Timespec = Timespec {
    tv_sec: 0,
    tv_nsec: 1_000_000,
};

struct Client {
    stream: TcpStream,
    state: ConnectionState,
    /// For each batch of replies in the output, the number of commits that it needs, and its length.
    held: VecDeque<(i64, usize)>,
}

struct Member {
    floor: Floor<Replica>,
    links: Vec<Link>,
    clients: Slab<Client>,
    /// The number of commits that a client waits for, and its key, in ascending order.
    waiting: VecDeque<(i64, usize)>,
}

/// Returns the connections to the followers, or the one to the leader.
pub(super) fn connect(replica: &Replica, leader: &str) -> io::Result<Vec<TcpStream>> {
    if replica.is_leader() {
        return TcpListener::bind(leader)?
            .incoming()
            .take(FOLLOWERS)
            .collect();
    }
    let mut streams = Vec::new();
    let connected = interrupt::wait_until("the leader", || {
        streams.extend(TcpStream::connect(leader));
        Ok(!streams.is_empty())
    });
    connected.map(|()| streams).map_err(io::Error::other)
}

pub(super) fn run_event_loop(
    listener: &TcpListener,
    replica: Replica,
    peers: Vec<TcpStream>,
) -> io::Result<()> {
    let mode = if replica.is_leader() {
        "leader"
    } else {
        "follower"
    };
    let mut member = Member {
        floor: Floor {
            log: replica,
            tls: None,
            mode,
        },
        links: peers.into_iter().map(Link::new).collect::<Result<_, _>>()?,
        clients: Slab::new(),
        waiting: VecDeque::new(),
    };
    let poll = epoll::create(CreateFlags::CLOEXEC)?;
    prepare_listener(listener)?;
    register(&poll, listener, LISTENER_TOKEN)?;
    for (token, link) in member.links.iter().enumerate() {
        register(&poll, &link.stream, token)?;
    }
    let (mut events, mut buffer) = (Vec::with_capacity(1024), vec![0; READ_SIZE]);
    loop {
        let timeout = member
            .links
            .iter()
            .any(Link::has_backlog)
            .then_some(&BACKLOG_TIMEOUT);
        retry_on_intr(|| epoll::wait(&poll, spare_capacity(&mut events), timeout))?;
        for event in events.drain(..) {
            match usize::try_from({ event.data }.u64()).map_err(io::Error::other)? {
                index @ ..LISTENER_TOKEN => {
                    let link = &mut member.links[index];
                    link.receive(&mut buffer)?;
                    drain_packets(&mut link.input, |packet| member.floor.log.on_packet(packet))?;
                }
                LISTENER_TOKEN => member.accept(listener, &poll)?,
                token => member.on_readable(token - FIRST_CLIENT_TOKEN, &mut buffer)?,
            }
        }
        // Proposals are sent first, so that the members sync concurrently.
        member.send_packets()?;
        let committed = member.floor.log.committed;
        while let Some((_, key)) = member
            .waiting
            .pop_front_if(|(needed, _)| *needed <= committed)
        {
            member.send_replies(key);
        }
        member.floor.log.sync()?;
        member.send_packets()?;
    }
}

fn register(poll: &OwnedFd, socket: impl AsFd, token: usize) -> io::Result<()> {
    let token = EventData::new_u64(token as u64);
    Ok(epoll::add(poll, socket, token, EventFlags::IN)?)
}

impl Member {
    fn accept(&mut self, listener: &TcpListener, poll: &OwnedFd) -> io::Result<()> {
        for stream in accept_pending(listener)? {
            register(
                poll,
                &stream,
                FIRST_CLIENT_TOKEN + self.clients.vacant_key(),
            )?;
            self.clients.insert(Client {
                stream,
                state: ConnectionState::default(),
                held: VecDeque::new(),
            });
        }
        Ok(())
    }

    fn on_readable(&mut self, key: usize, buffer: &mut [u8]) -> io::Result<()> {
        let Client {
            stream,
            state,
            held,
        } = &mut self.clients[key];
        let Ok(count @ 1..) = stream.read(buffer) else {
            self.clients.remove(key);
            return Ok(());
        };
        let (before, mut needed) = (state.output.len(), 0);
        if state.on_receive(&buffer[..count], &mut self.floor)? {
            needed = self.floor.log.write_count();
            self.waiting.push_back((needed, key));
        }
        held.push_back((needed, state.output.len() - before));
        self.send_replies(key);
        Ok(())
    }

    /// Sends the replies that no longer wait for a commit, if the client is still connected.
    fn send_replies(&mut self, key: usize) {
        let Some(Client {
            stream,
            state,
            held,
        }) = self.clients.get_mut(key)
        else {
            return;
        };
        let (committed, mut ready) = (self.floor.log.committed, 0);
        while let Some((_, length)) = held.pop_front_if(|(needed, _)| *needed <= committed) {
            ready += length;
        }
        let sent = stream.write_all(state.output.drain(..ready).as_slice());
        if sent.is_err() || state.is_closing && held.is_empty() {
            self.clients.remove(key);
        }
    }

    fn send_packets(&mut self) -> io::Result<()> {
        let packets = self.floor.log.outbox.drain(..);
        self.links
            .iter_mut()
            .try_for_each(|link| link.send(packets.as_slice()))
    }
}
