//! Binds listeners, and connects to servers that have several addresses.
//!
//! Invariant: names are resolved on every attempt. A server that has moved is therefore found, and
//! a server whose own name resolves late starts listening when it does.

use std::io;
use std::os::fd::AsFd;
use std::time::Duration;

use ox_net::{AddressFamilies, LogRateLimiter};
use ox_proto::Endpoint;
use socket2::SockRef;
use tokio::net::{TcpListener, TcpStream};
use tokio::time::sleep;

use crate::last_resolved;
use crate::staggered::{MAX_ADDRESSES, connect_first_available};

/// The listen backlog size, which the kernel may cap. Learner connections wait in the backlog until
/// the leader is ready.
const LISTEN_BACKLOG: i32 = 1024;

/// The delay between bind attempts.
const BIND_RETRY_DELAY: Duration = Duration::from_secs(1);

/// The `TCP_USER_TIMEOUT` of election connections, which is long enough for five transmission
/// attempts. Without this timeout, a network failure takes about 15 minutes to detect.
const TCP_USER_TIMEOUT: Duration = Duration::from_secs(3);

/// The special value of the bind attempt limit that means unlimited retries.
const RETRY_FOREVER: u32 = 0;

/// The result of binding a port at startup.
#[derive(Default)]
pub(crate) struct BoundPort {
    pub(crate) listeners: Vec<TcpListener>,
    /// The endpoints that could not be bound yet.
    pub(crate) missing: Vec<Endpoint>,
}

impl BoundPort {
    /// Creates a `BoundPort` in which none of `endpoints` is bound yet.
    pub(crate) fn unbound(endpoints: Vec<Endpoint>) -> Self {
        let listeners = Vec::new();
        Self {
            listeners,
            missing: endpoints,
        }
    }
}

/// Binds the endpoints that are currently available. Succeeds if at least one is bound, or if the
/// only failures are host names that do not resolve yet.
///
/// # Errors
/// Returns an error that names the failing endpoint if binding has failed `attempts` times. The
/// attempts are made one second apart.
pub(crate) async fn open(
    endpoints: &[Endpoint],
    families: AddressFamilies,
    attempts: u32,
) -> io::Result<BoundPort> {
    let mut attempt = 1;
    loop {
        let mut opened = BoundPort::default();
        let mut failure = None;
        for endpoint in endpoints {
            match bind_endpoint(endpoint, families).await {
                Ok(listeners) => opened.listeners.extend(listeners),
                Err(error) => {
                    if error.kind() != io::ErrorKind::NotFound {
                        failure.get_or_insert(error);
                    }
                    opened.missing.push(endpoint.clone());
                }
            }
        }
        match failure {
            Some(error) if opened.listeners.is_empty() && attempts != RETRY_FOREVER => {
                if attempts <= attempt {
                    return Err(error);
                }
                tracing::warn!(attempt, %error, "cannot bind; retrying in one second");
                sleep(BIND_RETRY_DELAY).await;
                attempt += 1;
            }
            Some(_) | None => return Ok(opened),
        }
    }
}

/// Retries binding an endpoint until its name resolves and its port is free. `kind` names the
/// kind of connection in log messages.
pub(crate) async fn bind_with_retries(
    endpoint: &Endpoint,
    families: AddressFamilies,
    kind: &str,
) -> Vec<TcpListener> {
    let failures = LogRateLimiter::default();
    loop {
        match bind_endpoint(endpoint, families).await {
            Ok(listeners) => {
                tracing::info!("listening for {kind} connections on {endpoint}");
                return listeners;
            }
            Err(error) => {
                if failures.record_event().is_some() {
                    tracing::warn!(
                        "cannot accept {kind} connections yet; retrying every second: {error}"
                    );
                }
            }
        }
        sleep(BIND_RETRY_DELAY).await;
    }
}

/// Listens on every address of an endpoint.
async fn bind_endpoint(
    endpoint: &Endpoint,
    families: AddressFamilies,
) -> io::Result<Vec<TcpListener>> {
    // A follower binds the observer master port again for every leader, also during a DNS outage.
    let lookup = ox_net::resolve_host(&endpoint.host, endpoint.port, families);
    let listeners = match last_resolved::or_known_addresses(endpoint, lookup).await {
        Ok(addresses) => ox_net::bind_listeners(&addresses, LISTEN_BACKLOG),
        Err(error) => Err(error),
    };
    listeners.map_err(|error| {
        let mut text = format!("cannot listen on {endpoint}: {error}");
        if error.kind() == io::ErrorKind::AddrNotAvailable {
            text += "; correct the address or myid, or if it is a NAT or service address, \
                     set quorumListenOnAllIPs=true";
        }
        io::Error::new(error.kind(), text)
    })
}

/// Connects to the first of `endpoints` that accepts the connection.
///
/// # Errors
/// Returns the last error if none does.
pub(crate) async fn connect_any(endpoints: &[Endpoint]) -> io::Result<TcpStream> {
    let endpoints = endpoints.iter().take(MAX_ADDRESSES).cloned();
    connect_first_available(endpoints.map(connect)).await
}

/// Connects to the first address of `endpoint` that accepts the connection.
///
/// # Errors
/// Returns the resolution error, or the last connection error.
pub(crate) async fn connect(endpoint: Endpoint) -> io::Result<TcpStream> {
    let Endpoint { host, port } = endpoint.clone();
    let lookup = async move { ox_net::resolve_host(&host, port, AddressFamilies::Both).await };
    last_resolved::connect(&endpoint, lookup).await
}

/// Makes the connection fail if sent data is not acknowledged in time.
pub(crate) fn set_user_timeout(stream: &TcpStream) {
    // Best effort: without the option, failures only take longer to detect.
    let _ = ox_platform::current().set_tcp_user_timeout(stream.as_fd(), TCP_USER_TIMEOUT);
}

/// Returns whether `error` indicates an unreachable network or host.
pub(crate) fn is_unreachable_error(error: &io::Error) -> bool {
    use io::ErrorKind::{HostUnreachable, NetworkDown, NetworkUnreachable, TimedOut};
    [TimedOut, HostUnreachable, NetworkDown, NetworkUnreachable].contains(&error.kind())
}

/// Sets the socket options for connections between servers. Errors are ignored, because a dead
/// connection fails on the next read.
pub(crate) fn set_socket_options(stream: &TcpStream, keep_alive: bool) {
    let _ = stream.set_nodelay(true);
    if keep_alive {
        let _ = SockRef::from(stream).set_keepalive(true);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn open_tolerates_unbound_and_unresolved_endpoints() {
        let here = Endpoint::new("127.0.0.1", 0);
        let nameless = Endpoint::new("fe80::1%nowhere", 1);
        let elsewhere = Endpoint::new("192.0.2.1", 1);
        let endpoints = [elsewhere.clone(), nameless.clone(), here];
        let opened = open(&endpoints, AddressFamilies::Both, 1).await.unwrap();
        assert_eq!(opened.listeners.len(), 1);
        assert_eq!(opened.missing, [elsewhere.clone(), nameless.clone()]);
        let opened = open(&[nameless], AddressFamilies::Both, 1).await.unwrap();
        assert!(opened.listeners.is_empty());
        let failed = open(&[elsewhere], AddressFamilies::Both, 1).await;
        assert_eq!(
            failed.err().unwrap().kind(),
            io::ErrorKind::AddrNotAvailable
        );
    }
}
