//! The floor by epoll: one read and one write for each batch of requests.

use std::io::{self, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};

use ox_txnlog::Log;
use rustix::buffer::spare_capacity;
use rustix::event::epoll::{self, CreateFlags, EventData, EventFlags};
use rustix::io::retry_on_intr;
use slab::Slab;

use super::{Canned, READ};

const LISTENER: u64 = u64::MAX;

pub(super) fn serve(listener: &TcpListener, mut log: Log) -> io::Result<()> {
    let poll = epoll::create(CreateFlags::CLOEXEC)?;
    epoll::add(
        &poll,
        listener,
        EventData::new_u64(LISTENER),
        EventFlags::IN,
    )?;
    let mut connections = Slab::<(TcpStream, Canned)>::new();
    let (mut events, mut waiting) = (Vec::with_capacity(64), Vec::new());
    let mut buffer = vec![0; READ];
    loop {
        retry_on_intr(|| epoll::wait(&poll, spare_capacity(&mut events), None))?;
        for key in events.drain(..).map(|event| { event.data }.u64()) {
            if key == LISTENER {
                let (stream, _) = listener.accept()?;
                let key = EventData::new_u64(connections.vacant_key() as u64);
                epoll::add(&poll, &stream, key, EventFlags::IN)?;
                connections.insert((stream, Canned::default()));
                continue;
            }
            let key = usize::try_from(key).map_err(io::Error::other)?;
            let (stream, canned) = &mut connections[key];
            match stream.read(&mut buffer) {
                Ok(0) | Err(_) => drop(connections.remove(key)),
                Ok(count) if canned.receive(&buffer[..count], &mut log)? => waiting.push(key),
                Ok(_) => send(&mut connections, key),
            }
        }
        if !waiting.is_empty() {
            log.sync().map_err(io::Error::other)?;
        }
        for key in waiting.drain(..) {
            send(&mut connections, key);
        }
    }
}

/// The socket may block, since the benchmark's clients always read.
fn send(connections: &mut Slab<(TcpStream, Canned)>, key: usize) {
    let (stream, canned) = &mut connections[key];
    let sent = stream.write_all(&canned.output);
    canned.output.clear();
    if sent.is_err() || canned.is_over {
        connections.remove(key);
    }
}
