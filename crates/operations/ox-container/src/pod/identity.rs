//! Tells other pods which release a standalone server belongs to.
//!
//! A standalone server has no configuration that names its host. The init process therefore sends
//! the host name to whoever connects to the unused quorum port, which needs no credentials and is
//! open between the pods. It reads nothing.

use std::future::poll_fn;
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::{Arc, Weak};
use std::task::Poll;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;

/// Precedes the host name, which ends with a newline.
const PREFIX: &str = "oxkeeper standalone ";

const MAX_RESPONSE_BYTES: u64 = 512;

const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

/// Answers on the quorum port. Dropping it frees the port at once, for an ensemble member.
pub(super) struct IdentityListener {
    _listener: Arc<TcpListener>,
    task: JoinHandle<()>,
}

impl IdentityListener {
    pub(super) fn bind(port: u16, host: &str) -> io::Result<Self> {
        let addresses: [SocketAddr; 2] = [
            (Ipv6Addr::UNSPECIFIED, port).into(),
            (Ipv4Addr::UNSPECIFIED, port).into(),
        ];
        Self::serve(std::net::TcpListener::bind(&addresses[..])?, host)
    }

    fn serve(listener: std::net::TcpListener, host: &str) -> io::Result<Self> {
        listener.set_nonblocking(true)?;
        let listener = Arc::new(TcpListener::from_std(listener)?);
        let line = format!("{PREFIX}{host}\n");
        Ok(Self {
            task: tokio::spawn(answer(Arc::downgrade(&listener), line)),
            _listener: listener,
        })
    }
}

impl Drop for IdentityListener {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn answer(listener: Weak<TcpListener>, line: String) {
    loop {
        let accepted = poll_fn(|context| match listener.upgrade() {
            Some(listener) => listener.poll_accept(context),
            None => Poll::Pending,
        });
        match accepted.await {
            // The line fits into the socket buffer, so a peer cannot delay this.
            Ok((mut stream, _)) => drop(stream.write_all(line.as_bytes()).await),
            Err(_) => tokio::time::sleep(ACCEPT_RETRY_DELAY).await,
        }
    }
}

/// Returns the host name of the standalone pod with this quorum address, if it sends one.
pub(super) async fn query(address: SocketAddr) -> Option<String> {
    let stream = TcpStream::connect(address).await.ok()?;
    let (mut stream, mut response) = (stream.take(MAX_RESPONSE_BYTES), String::new());
    stream.read_to_string(&mut response).await.ok()?;
    let host = response.strip_prefix(PREFIX)?.strip_suffix('\n')?;
    let is_printable = host.bytes().all(|byte| byte.is_ascii_graphic());
    is_printable.then(|| host.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn listen(host: &str) -> (IdentityListener, SocketAddr) {
        let socket = std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let address = socket.local_addr().unwrap();
        (IdentityListener::serve(socket, host).unwrap(), address)
    }

    #[tokio::test]
    async fn host_name_is_sent_until_the_listener_is_dropped() {
        let (listener, address) = listen("zk-0.test");
        let _idle = TcpStream::connect(address).await.unwrap();
        assert_eq!(query(address).await.as_deref(), Some("zk-0.test"));
        let socket = Arc::downgrade(&listener._listener);
        drop(listener);
        assert_eq!(socket.strong_count(), 0);
    }

    #[tokio::test]
    async fn malformed_response_is_no_identity() {
        for host in ["zk\x1b[2J", &"a".repeat(600)] {
            let (_listener, address) = listen(host);
            assert_eq!(query(address).await, None);
        }
    }
}
