//! Accepts client connections.
//!
//! A port is bound on every address of its host, because Java clients try IPv4 and others may try
//! IPv6 first. Source: `NIOServerCnxnFactory.java`; operations.md 8.1.

use std::net::SocketAddr;
use std::sync::Arc;

use ox_config::{Config, ListenConfig};
use ox_net::{ConnectionKind, DescriptorGuard, LogRateLimiter};
use ox_proto::ClientAddress;
use socket2::SockRef;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tracing::Level;

use super::shutdown::ShutdownGuard;
use super::socket::enable_reset_on_close;
use crate::address::canonical_address;
use crate::clients::message::CoreMessage;
use crate::clients::ports::ClientPortKind;
use crate::clients::table::RejectReason;
use crate::context::ServerContext;
use crate::events::RefusalReason;
use crate::listen::{ACCEPT_RETRY_DELAY, accept_from_any, bind_listeners};

/// Accepts connections until cancelled. If a reconfiguration changes the port's address, the
/// listener is rebound and existing connections stay open. If a reconfiguration removes the port,
/// its connections are closed.
pub(crate) async fn run_accept_loop(
    mut listeners: Vec<TcpListener>,
    port: ClientPortKind,
    context: Arc<ServerContext>,
    core_tx: mpsc::Sender<CoreMessage>,
    connections: TaskTracker,
    shutdown_token: CancellationToken,
) {
    let mut address = match port {
        ClientPortKind::Plain => context.clients.addresses.plain.subscribe(),
        ClientPortKind::Secure => context.clients.addresses.secure.subscribe(),
    };
    let (refusals, failures) = (
        DescriptorGuard::new(ConnectionKind::Client),
        LogRateLimiter::default(),
    );
    // Stops this port's connections when the loop ends.
    let shutdown = ShutdownGuard::default();
    loop {
        let accepted = tokio::select! {
            () = shutdown_token.cancelled() => return,
            accepted = accept_from_any(&listeners) => accepted,
            Ok(()) = address.changed() => {
                let target = address.borrow_and_update().clone();
                listeners = match target {
                    None => {
                        drop(listeners);
                        close_connections(port, &context);
                        Vec::new()
                    }
                    Some(_) if port == ClientPortKind::Secure && context.security.client_tls.is_none() => {
                        tracing::error!("cannot open the secure client port: the server was started without \
                         client TLS");
                        listeners
                    }
                    Some(target) => rebind_listeners(&target, listeners, &context.config).await,
                };
                context.clients.addresses.set_bound_addresses(port, &listeners);
                continue;
            }
        };
        match accepted {
            Ok((stream, peer)) if refusals.should_refuse(&stream) => {
                let message = "refusing connection: out of file descriptors";
                context.events.emit_refusal(
                    Level::INFO,
                    canonical_address(peer),
                    RefusalReason::DescriptorLimit,
                    message,
                );
                context.metrics.connection_rejected.add(1);
                enable_reset_on_close(&stream);
            }
            Ok((stream, peer)) => {
                let peer = canonical_address(peer);
                admit_connection(
                    stream,
                    port,
                    peer,
                    &context,
                    &core_tx,
                    &connections,
                    &shutdown,
                );
            }
            Err(error) => {
                if let Some(times) = failures.record_event() {
                    tracing::warn!(%error, times, "Error accepting new connection");
                }
                tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
            }
        }
    }
}

/// Closes the connections on a client port that a reconfiguration has removed. The clients can
/// resume their sessions on another server.
fn close_connections(port: ClientPortKind, context: &ServerContext) {
    let key = match port {
        ClientPortKind::Plain => "clientPort",
        ClientPortKind::Secure => "secureClientPort",
    };
    tracing::info!("closed the {key} listener after a reconfiguration");
    let clients = context.clients.table.open_connections();
    for client in clients.iter().filter(|client| client.port == port) {
        client.close_with_message("closing connection: a reconfiguration has removed its port");
        client.wake_task();
    }
}

/// Rebinds the port. As in Apache ZooKeeper, no new connections are accepted if binding fails.
async fn rebind_listeners(
    target: &ClientAddress,
    listeners: Vec<TcpListener>,
    config: &Config,
) -> Vec<TcpListener> {
    let (host, port) = (target.host.as_str(), target.port);
    let addresses = match ox_net::resolve_host(host, port, config.families).await {
        Ok(addresses) => addresses,
        Err(error) => {
            tracing::error!(%error, "cannot move the client port to {host}:{port}");
            return listeners;
        }
    };
    let is_there = |listener: &TcpListener| {
        let bound = listener.local_addr();
        bound.is_ok_and(|bound| addresses.contains(&bound))
    };
    if !listeners.is_empty() && listeners.iter().all(is_there) {
        return listeners;
    }
    // The old and the new address may conflict.
    drop(listeners);
    let listen = ListenConfig {
        address: Some(host.to_owned()),
        port,
        backlog: config.client.as_ref().and_then(|listen| listen.backlog),
    };
    match bind_listeners(&listen, config.families).await {
        Ok(listeners) => {
            tracing::info!("binding to port {host}:{port}");
            listeners
        }
        Err(error) => {
            tracing::error!(%error, "cannot move the client port to {host}:{port}");
            Vec::new()
        }
    }
}

fn admit_connection(
    stream: TcpStream,
    port: ClientPortKind,
    peer: SocketAddr,
    context: &Arc<ServerContext>,
    core_tx: &mpsc::Sender<CoreMessage>,
    connections: &TaskTracker,
    shutdown: &ShutdownGuard,
) {
    let client = match context.clients.table.admit_connection(port, peer) {
        Ok(client) => client,
        Err(rejected) => {
            context.metrics.connection_rejected.add(1);
            reject_connection(&stream, peer, rejected, context);
            return;
        }
    };
    if context.config.limits.tcp_keep_alive {
        // If the peer has already disconnected, the connection task detects it.
        let _ = SockRef::from(&stream).set_keepalive(true);
    }
    connections.spawn(super::run_client_connection(
        stream,
        client,
        Arc::clone(context),
        core_tx.clone(),
        shutdown.signal(),
    ));
}

fn reject_connection(
    stream: &TcpStream,
    peer: SocketAddr,
    reason: RejectReason,
    context: &ServerContext,
) {
    let limits = &context.current_config().limits;
    let (level, reason, message) = match reason {
        RejectReason::PerAddress(_) => (
            Level::WARN,
            RefusalReason::HostConnectionLimit,
            format!(
                "Error accepting new connection: Too many connections from /{} - max is {}",
                peer.ip(),
                limits.max_client_connections,
            ),
        ),
        RejectReason::Total(open) => (
            Level::ERROR,
            RefusalReason::ConnectionLimit,
            format!(
                "Too many connections {open} - max is {}",
                limits.max_connections
            ),
        ),
    };
    context.events.emit_refusal(level, peer, reason, message);
    enable_reset_on_close(stream);
}
