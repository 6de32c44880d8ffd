//! Reserves a loopback port for a server, even while the server is down.

use std::io;
use std::net::Ipv4Addr;

use ox_platform::PortReservation;

use crate::error::fail_with_message;

/// Reserves a port, or any free port if `number` is 0. Fails if the port already has a listener.
pub(super) fn reserve_port(number: u16) -> io::Result<PortReservation> {
    let reserved = ox_platform::current().reserve_port((Ipv4Addr::LOCALHOST, number).into());
    reserved.or_else(|error| {
        fail_with_message(format!(
            "cannot reserve port {number} on 127.0.0.1: {error}"
        ))
    })
}
