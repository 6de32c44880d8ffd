//! Binds a port on every address of a host.
//!
//! Source: `Leader.createServerSocket`, `QuorumCnxManager.Listener`, `NIOServerCnxnFactory`.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};

use socket2::{Domain, Protocol, Socket, Type};
use tokio::net::TcpListener;

/// Binds a listener to each local address in `addresses`. The wildcard address `::` also accepts
/// IPv4 connections. The first local address must not be in use, because Java servers and clients
/// connect only to that one. Later addresses are skipped if they are in use.
///
/// # Errors
/// Returns an error that includes the address if the first local address cannot be bound, or if no
/// address can be bound.
pub fn bind_listeners(addresses: &[SocketAddr], backlog: i32) -> io::Result<Vec<TcpListener>> {
    let mut listeners: Vec<TcpListener> = Vec::new();
    let mut failure = None;
    for &(mut address) in addresses {
        if address.port() == 0
            && let Some(first) = listeners.first()
        {
            address.set_port(first.local_addr()?.port());
        }
        let error = match bind_listener(address, backlog) {
            Ok(listener) => {
                listeners.push(listener);
                continue;
            }
            Err(error) if error.kind() == io::ErrorKind::AddrNotAvailable => {
                let text = format!("{address} is not an address of this host: {error}");
                io::Error::new(error.kind(), text)
            }
            Err(error) => io::Error::new(error.kind(), format!("{address}: {error}")),
        };
        match (error.kind(), listeners.is_empty()) {
            // Host names often resolve to addresses that are not configured, such as ::1.
            (io::ErrorKind::AddrNotAvailable | io::ErrorKind::Unsupported, _) => {
                tracing::debug!(%error, "skipping a non-local address");
            }
            (_, true) => return Err(error),
            (_, false) => {
                tracing::warn!(%error, "cannot listen on one of the addresses that the host name resolves to")
            }
        }
        failure.get_or_insert(error);
    }
    match (listeners.is_empty(), failure) {
        (false, _) => Ok(listeners),
        (true, Some(error)) => Err(error),
        (true, None) => Err(io::Error::new(
            io::ErrorKind::NotFound,
            "no address to listen on",
        )),
    }
}

fn bind_listener(address: SocketAddr, backlog: i32) -> io::Result<TcpListener> {
    let is_wildcard = address.ip().is_unspecified();
    let domain = Domain::for_address(address);
    let socket = match Socket::new(domain, Type::STREAM, Some(Protocol::TCP)) {
        Err(error) if error.raw_os_error() == Some(libc::EAFNOSUPPORT) => {
            // Fall back to IPv4 on systems without IPv6.
            if is_wildcard && address.is_ipv6() {
                return bind_listener((Ipv4Addr::UNSPECIFIED, address.port()).into(), backlog);
            }
            return Err(io::Error::new(io::ErrorKind::Unsupported, error));
        }
        other => other?,
    };
    if address.is_ipv6() {
        // IPv4 and IPv6 addresses have separate sockets; `::` serves both.
        socket.set_only_v6(!is_wildcard)?;
    }
    socket.set_reuse_address(true)?;
    // Accepted connections inherit this, which saves each a system call.
    socket.set_tcp_nodelay(true)?;
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    socket.listen(backlog)?;
    TcpListener::from_std(socket.into())
}

#[cfg(test)]
mod tests {
    use std::net::Ipv6Addr;

    use tokio::net::TcpStream;

    use super::*;

    const IPV4_LOOPBACK: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::LOCALHOST), 0);
    const IPV6_LOOPBACK: SocketAddr = SocketAddr::new(std::net::IpAddr::V6(Ipv6Addr::LOCALHOST), 0);
    /// An address that is never local, because it is reserved for documentation.
    const NON_LOCAL_ADDRESS: SocketAddr =
        SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1)), 0);

    #[tokio::test]
    async fn listens_on_both_address_families() {
        let listeners =
            bind_listeners(&[IPV4_LOOPBACK, NON_LOCAL_ADDRESS, IPV6_LOOPBACK], 1).unwrap();
        let port = listeners[0].local_addr().unwrap().port();
        for (listener, mut address) in listeners.iter().zip([IPV4_LOOPBACK, IPV6_LOOPBACK]) {
            address.set_port(port);
            assert_eq!(listener.local_addr().unwrap(), address);
            TcpStream::connect(address).await.unwrap();
        }
        assert_eq!(listeners.len(), 2);
    }

    #[tokio::test]
    async fn wildcard_listener_accepts_ipv4_and_ipv6() {
        let any = (Ipv6Addr::UNSPECIFIED, 0).into();
        let listeners = bind_listeners(&[any], 1).unwrap();
        let port = listeners[0].local_addr().unwrap().port();
        for mut address in [IPV4_LOOPBACK, IPV6_LOOPBACK] {
            address.set_port(port);
            TcpStream::connect(address).await.unwrap();
        }
    }

    #[tokio::test]
    async fn accepted_connections_send_without_delay() {
        let listeners = bind_listeners(&[IPV4_LOOPBACK], 1).unwrap();
        let address = listeners[0].local_addr().unwrap();
        let client = TcpStream::connect(address).await.unwrap();
        let (accepted, _) = listeners[0].accept().await.unwrap();
        assert!(!client.nodelay().unwrap());
        assert!(accepted.nodelay().unwrap());
    }

    #[tokio::test]
    async fn only_first_address_must_be_free() {
        let taken = bind_listeners(&[IPV4_LOOPBACK], 1).unwrap();
        let taken = taken[0].local_addr().unwrap();
        let there = SocketAddr::new(IPV6_LOOPBACK.ip(), taken.port());
        let error = bind_listeners(&[taken, there], 1).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::AddrInUse);
        assert!(error.to_string().starts_with(&taken.to_string()), "{error}");
        assert_eq!(bind_listeners(&[there, taken], 1).unwrap().len(), 1);
        let error = bind_listeners(&[NON_LOCAL_ADDRESS], 1).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::AddrNotAvailable);
    }
}
