//! A port on loopback that stays a server's own while the server is down.
//!
//! Invariant: the system gives it to nobody else, neither for a listener nor for a connection. On Linux
//! a socket that is bound with `SO_REUSEADDR` and never listens does that, and lets the server bind.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};

use tokio::net::TcpSocket;

use super::fail;

pub(super) struct Port {
    pub(super) address: SocketAddr,
    _held: TcpSocket,
}

impl Port {
    /// With 0, the system chooses. A port where somebody listens is refused.
    pub(super) fn reserve(number: u16) -> io::Result<Self> {
        let socket = TcpSocket::new_v4()?;
        socket.set_reuseaddr(true)?;
        if let Err(error) = socket.bind((Ipv4Addr::LOCALHOST, number).into()) {
            return fail(format!("cannot have port {number} of 127.0.0.1: {error}"));
        }
        Ok(Self {
            address: socket.local_addr()?,
            _held: socket,
        })
    }
}
