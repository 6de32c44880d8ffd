//! Binds a port on every address of its host, and accepts connections on any of them.

use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::task::{Context, Poll};
use std::time::Duration;

use ox_config::ListenConfig;
use ox_net::AddressFamilies;
use tokio::net::{TcpListener, TcpStream};

/// The default listen backlog. The kernel caps it at its own limit.
const DEFAULT_BACKLOG: i32 = 4096;

/// The wildcard address.
const WILDCARD_ADDRESS: &str = "::";

/// The delay after an accept fails for lack of resources, such as file descriptors.
pub const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(50);

const LOOKUP_RETRY_DELAY: Duration = Duration::from_secs(1);

/// Binds a listener on every address that the configured host resolves to.
pub async fn bind_listeners(
    listen: &ListenConfig,
    families: AddressFamilies,
) -> io::Result<Vec<TcpListener>> {
    let host = listen.address.as_deref().unwrap_or(WILDCARD_ADDRESS);
    let addresses = ox_net::resolve_host(host, listen.port, families).await?;
    let backlog = listen
        .backlog
        .and_then(|backlog| i32::try_from(backlog).ok());
    ox_net::bind_listeners(&addresses, backlog.unwrap_or(DEFAULT_BACKLOG))
}

/// Like [`bind_listeners`], but waits while no name server answers.
pub async fn bind_after_dns_outage(
    listen: &ListenConfig,
    families: AddressFamilies,
) -> io::Result<Vec<TcpListener>> {
    let mut is_logged = false;
    loop {
        match bind_listeners(listen, families).await {
            Err(error) if ox_net::is_dns_outage(&error) => {
                if !std::mem::replace(&mut is_logged, true) {
                    let port = listen.port;
                    tracing::warn!(
                        "cannot listen on port {port} yet, retrying every second: {error}"
                    );
                }
                tokio::time::sleep(LOOKUP_RETRY_DELAY).await;
            }
            outcome => return outcome,
        }
    }
}

/// Accepts the next connection on any listener. Never completes if there are no listeners.
pub async fn accept_from_any(listeners: &[TcpListener]) -> io::Result<(TcpStream, SocketAddr)> {
    let any = |context: &mut Context<'_>| {
        let accepted = listeners.iter().map(|it| it.poll_accept(context));
        let mut ready = accepted.filter(Poll::is_ready);
        ready.next().unwrap_or(Poll::Pending)
    };
    poll_fn(any).await
}
