//! The io_uring floor server: one system call for the reads and writes of all connections.
//!
//! Invariant: a connection has at most one operation in flight, and is neither modified nor dropped
//! until it completes.

#![expect(unsafe_code, reason = "io_uring borrows buffers across calls")]

use std::io;
use std::net::{TcpListener, TcpStream};
use std::os::fd::AsRawFd as _;

use io_uring::{IoUring, opcode, squeue::Entry, types::Fd};
use rustix::event::PollFlags;
use slab::Slab;

use super::{ConnectionState, Floor, READ_SIZE, accept_pending};

const LISTENER_TOKEN: u64 = u64::MAX;
const SUBMISSION_ENTRIES: u16 = 1024;
/// The initial size of a connection's read buffer, which grows when a read fills it.
const INITIAL_READ_SIZE: usize = 512;

struct Connection {
    stream: TcpStream,
    state: ConnectionState,
    buffer: Vec<u8>,
}

impl Connection {
    /// Returns the next io_uring operation for this connection: a send if there is pending output,
    /// and otherwise a receive.
    fn next_operation(&mut self) -> Entry {
        let socket = Fd(self.stream.as_raw_fd());
        let length = |bytes: &[u8]| u32::try_from(bytes.len()).unwrap_or(u32::MAX);
        match &self.state.output[..] {
            [] => {
                let room = length(&self.buffer);
                opcode::Recv::new(socket, self.buffer.as_mut_ptr(), room).build()
            }
            output => opcode::Send::new(socket, output.as_ptr(), length(output)).build(),
        }
    }
}

pub(super) fn create_ring() -> io::Result<IoUring> {
    IoUring::builder()
        .setup_single_issuer()
        .setup_defer_taskrun()
        .setup_cqsize(16_384)
        .build(SUBMISSION_ENTRIES.into())
}

pub(super) fn run_event_loop(listener: &TcpListener, mut floor: Floor) -> io::Result<()> {
    // Leaked because the kernel may still be using their buffers after an error.
    let connections = Box::leak(Box::new(Slab::<Connection>::new()));
    let mut ring = create_ring()?;
    let listen = opcode::PollAdd::new(Fd(listener.as_raw_fd()), PollFlags::IN.bits().into());
    let listen = listen.build().user_data(LISTENER_TOKEN);
    let mut next = vec![listen.clone()];
    loop {
        for entries in next.chunks(SUBMISSION_ENTRIES.into()) {
            while !ring.submission().is_empty() {
                ring.submit()?;
            }
            // SAFETY: the entries point to heap buffers, which the module invariant keeps valid and
            // unmodified.
            unsafe { ring.submission().push_multiple(entries) }.map_err(io::Error::other)?;
        }
        next.clear();
        ring.submit_and_wait(1)?;
        let mut has_writes = false;
        for completed in ring.completion() {
            if completed.user_data() == LISTENER_TOKEN {
                next.push(listen.clone());
                for stream in accept_pending(listener)? {
                    let key = connections.insert(Connection {
                        stream,
                        state: ConnectionState::default(),
                        buffer: vec![0; INITIAL_READ_SIZE],
                    });
                    next.push(connections[key].next_operation().user_data(key as u64));
                }
            } else {
                let key = usize::try_from(completed.user_data()).map_err(io::Error::other)?;
                let Connection { state, buffer, .. } = &mut connections[key];
                let count = usize::try_from(completed.result()).unwrap_or(0);
                if state.output.is_empty() {
                    has_writes |= state.on_receive(&buffer[..count], &mut floor)?;
                } else {
                    drop(state.output.drain(..count));
                }
                if count == buffer.len() {
                    buffer.resize(READ_SIZE, 0);
                }
                if count == 0 || state.is_closing && state.output.is_empty() {
                    connections.remove(key);
                    continue;
                }
                next.push(connections[key].next_operation().user_data(key as u64));
            }
        }
        if has_writes {
            floor.log.sync().map_err(io::Error::other)?;
        }
    }
}
