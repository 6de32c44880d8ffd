//! Tells the other pods which membership a pod has.
//!
//! A server reports that only while it serves, and only to a client with its credentials. The init
//! process therefore sends one line to whoever connects to the scaling port. It reads nothing.
//!
//! Invariant: the port is open for as long as the pod's server can run.

use std::io::{self, Write};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener};
use std::time::Duration;

use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::timeout;

use super::membership::Membership;

const PREFIX: &str = "oxkeeper pod ";

const MAX_RESPONSE_BYTES: u64 = 512;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Announcement {
    /// Identifies the release, because a cached DNS answer can lead to another one.
    pub(super) host: String,
    pub(super) membership: Membership,
    /// Whether the pod acts on the membership, rather than waiting for a confirmation.
    pub(super) is_trusted: bool,
}

impl Announcement {
    fn encode(&self) -> String {
        let Membership { version, size } = self.membership;
        let state = if self.is_trusted {
            "trusted"
        } else {
            "waiting"
        };
        format!("{PREFIX}{} {state} {size} {version:x}\n", self.host)
    }

    fn decode(line: &str) -> Option<Self> {
        let mut fields = line.strip_prefix(PREFIX)?.strip_suffix('\n')?.split(' ');
        let host = fields.next()?.to_owned();
        let is_trusted = fields.next()? == "trusted";
        let size = fields.next()?.parse().ok()?;
        let version = i64::from_str_radix(fields.next()?, 16).ok()?;
        let is_printable = host.bytes().all(|byte| byte.is_ascii_graphic());
        is_printable.then_some(Self {
            host,
            membership: Membership { version, size },
            is_trusted,
        })
    }
}

/// Sends the latest announcement to each connection to the port, until the process exits.
pub(super) fn listen(port: u16, latest: watch::Receiver<Announcement>) -> io::Result<()> {
    let addresses: [SocketAddr; 2] = [
        (Ipv6Addr::UNSPECIFIED, port).into(),
        (Ipv4Addr::UNSPECIFIED, port).into(),
    ];
    serve(TcpListener::bind(&addresses[..])?, latest)
}

fn serve(listener: TcpListener, latest: watch::Receiver<Announcement>) -> io::Result<()> {
    let answer = move || {
        for stream in listener.incoming() {
            let line = latest.borrow().encode();
            match stream {
                // The line fits into the socket buffer, so a peer cannot delay this.
                Ok(mut stream) => drop(stream.write_all(line.as_bytes())),
                Err(_) => std::thread::sleep(ACCEPT_RETRY_DELAY),
            }
        }
    };
    std::thread::Builder::new().spawn(answer).map(drop)
}

/// Returns the announcement at this address, or `None` if the response is not one.
///
/// # Errors
///
/// Fails if no connection can be established.
pub(super) async fn query(address: SocketAddr) -> io::Result<Option<Announcement>> {
    let stream = timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await??;
    let mut response = String::new();
    let mut stream = stream.take(MAX_RESPONSE_BYTES);
    let read = stream.read_to_string(&mut response).await;
    Ok(read.ok().and_then(|_| Announcement::decode(&response)))
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// Announces the bootstrap membership of three pods on a loopback port.
    pub(in crate::pod) fn announce(host: &str) -> (watch::Sender<Announcement>, SocketAddr) {
        let socket = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let address = socket.local_addr().unwrap();
        let (sender, latest) = watch::channel(Announcement {
            host: host.to_owned(),
            membership: Membership::bootstrap(3),
            is_trusted: false,
        });
        serve(socket, latest).unwrap();
        (sender, address)
    }

    #[tokio::test]
    async fn latest_announcement_is_sent() {
        let (sender, address) = announce("zk-0.test");
        let _idle = TcpStream::connect(address).await.unwrap();
        for is_trusted in [false, true] {
            sender.send_modify(|it| it.is_trusted = is_trusted);
            let expected = sender.borrow().clone();
            assert_eq!(query(address).await.unwrap(), Some(expected));
        }
    }

    #[tokio::test]
    async fn malformed_response_is_no_announcement() {
        for host in ["zk\x1b[2J", "zk 0", &"a".repeat(600)] {
            let (_sender, address) = announce(host);
            assert_eq!(query(address).await.unwrap(), None);
        }
    }
}
