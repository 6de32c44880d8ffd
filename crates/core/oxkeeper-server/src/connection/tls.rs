//! Connection setup: TLS detection, the handshake, and the identities of the client certificate.
//!
//! Invariant: a handshake delays no other client. It runs in the connection task, within the
//! connect request timeout, and subject to the optional limit on concurrent handshakes. The reason
//! for a failure is logged; the client receives only the TLS alert. Source:
//! `NettyServerCnxnFactory.java`; operations.md 7.7.

use std::io;

use ox_proto::Id;
use ox_tls::{HandshakeError, begins_with_tls, verify_peer_address};
use rustls::pki_types::CertificateDer;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tracing::Level;

use crate::clients::client::ClientHandle;
use crate::clients::ports::ClientPortKind;
use crate::connection::socket::{ClientSocket, TlsSocket};
use crate::context::ServerContext;
use crate::events::{EventKind, EventRecord, RefusalReason};
use crate::security::tls_acceptor::TlsAcceptor;

/// An accepted connection.
pub(crate) struct AcceptedConnection {
    pub(crate) socket: ClientSocket,
    /// The identities derived from the client's certificate, or an empty list if it sent none.
    pub(crate) ids: Vec<Id>,
}

/// Accepts a client connection, performing the TLS handshake if required. On failure, logs the
/// reason and returns `None`.
pub(crate) async fn accept_connection(
    tcp: TcpStream,
    client: &ClientHandle,
    context: &ServerContext,
) -> Option<AcceptedConnection> {
    let plain = |tcp| {
        if client.address.ip().is_loopback() {
            context.metrics.non_mtls_local_conn_count.add(1)
        } else {
            context.metrics.non_mtls_remote_conn_count.add(1)
        }
        Some(AcceptedConnection {
            socket: ClientSocket::Plain(tcp),
            ids: Vec::new(),
        })
    };
    let Some(acceptor) = &context.security.client_tls else {
        return plain(tcp);
    };
    if client.port == ClientPortKind::Plain && !acceptor.settings.on_client_port {
        return plain(tcp);
    }
    if client.port == ClientPortKind::Secure
        && acceptor.settings.early_drop
        && !context.status.lock().serves
    {
        tracing::debug!(client = %client.address, "closing a connection before the TLS handshake because the server is not serving \
         clients");
        return None;
    }
    let time_limit = context.config.limits.sessionless_timeout;
    if client.port == ClientPortKind::Plain {
        // Both TLS and plaintext clients send first, so a silent client is disconnected here.
        match timeout(time_limit, begins_with_tls(&tcp, time_limit)).await {
            Ok(Ok(true)) => {}
            Ok(Ok(false)) => return plain(tcp),
            Ok(Err(error)) => {
                tracing::debug!(client = %client.address, %error, "connection lost");
                return None;
            }
            Err(_) => {
                context.metrics.sessionless_connections_expired.add(1);
                return None;
            }
        }
    }
    let Some(_handshake) = acceptor.begin_handshake() else {
        context.metrics.tls_handshake_exceeded.add(1);
        let message = "connection rejected: too many concurrent TLS handshakes";
        context.events.emit_refusal(
            Level::INFO,
            client.address,
            RefusalReason::HandshakeLimit,
            message,
        );
        return None;
    };
    let mut is_health_check = false;
    let handshake = async {
        is_health_check = ox_net::is_tcp_health_check(&tcp).await;
        perform_tls_handshake(tcp, client, context, acceptor).await
    };
    let shaken = timeout(time_limit, handshake).await;
    match shaken.unwrap_or(Err(HandshakeError::TimedOut)) {
        Ok(entry) => Some(entry),
        Err(error) => {
            context.metrics.unsuccessful_handshake.add(1);
            if is_health_check {
                tracing::debug!(client = %client.address, "connection closed before the TLS handshake");
            } else {
                log_failure(&context.events, &error, client, acceptor);
            }
            None
        }
    }
}

/// Logs a TLS handshake failure. Messages about client disconnects are rate-limited, because
/// thousands can occur per second.
fn log_failure(
    events: &EventRecord,
    error: &HandshakeError,
    client: &ClientHandle,
    acceptor: &TlsAcceptor,
) {
    let event = client.new_event(
        EventKind::refused(RefusalReason::TlsHandshake),
        format!("Unsuccessful handshake: {error}"),
    );
    match error {
        HandshakeError::Io(_) | HandshakeError::TimedOut => {
            if let Some(times) = acceptor.disconnect_log.record_event() {
                tracing::warn!(client = %client.address, times, "{}", event.message);
            }
            events.store(event);
        }
        HandshakeError::Tls(_)
        | HandshakeError::Plain
        | HandshakeError::Host { .. }
        | HandshakeError::NoTrustStore => {
            events.emit(Level::WARN, event);
        }
    }
}

async fn perform_tls_handshake(
    tcp: TcpStream,
    client: &ClientHandle,
    context: &ServerContext,
    acceptor: &TlsAcceptor,
) -> Result<AcceptedConnection, HandshakeError> {
    let mut start = [0; 4];
    if let Ok(4) = tcp.peek(&mut start).await
        && let Some(reason) = describe_proxy_header(start)
    {
        return Err(HandshakeError::Io(io::Error::other(reason)));
    }
    let mut socket =
        TlsSocket::new(tcp, acceptor.context.server_config()).map_err(HandshakeError::Tls)?;
    socket
        .perform_handshake(&acceptor.cpu_permits)
        .await
        .map_err(HandshakeError::from_io)?;
    let ids = match socket.peer_certificates().first() {
        None => Vec::new(),
        Some(own) => {
            if context.security.x509_trust.is_none() {
                return Err(HandshakeError::NoTrustStore);
            }
            let settings = acceptor.context.settings();
            if settings.check_client_host {
                verify_peer_address(own, client.address, settings.host_rules)?;
            }
            if let Some(expiry_ms) = ox_tls::certificate_expiry_ms(own) {
                client.certificate_expiry_ms.get_or_init(|| expiry_ms);
            }
            certificate_ids(own, client, context)?
        }
    };
    let socket = ClientSocket::Tls(Box::new(socket));
    Ok(AcceptedConnection { socket, ids })
}

fn certificate_ids(
    client_certificate: &CertificateDer<'_>,
    client: &ClientHandle,
    context: &ServerContext,
) -> Result<Vec<Id>, HandshakeError> {
    let Some(subject) = ox_tls::certificate_subject(client_certificate) else {
        let error = "cannot parse the subject of the client certificate";
        return Err(HandshakeError::Io(io::Error::other(error)));
    };
    let uri = ox_tls::certificate_uri(client_certificate);
    let auth = &context.security.auth;
    let ids = auth.certificate_ids(&subject, uri.as_deref());
    let name = ids.first().map_or(&subject, |id| &id.id);
    tracing::info!(client = %client.address, "Authenticated Id '{name}' for Scheme 'x509'");
    Ok(ids)
}

/// Returns an error message if `start` is the beginning of a PROXY protocol header.
pub(super) fn describe_proxy_header(start: [u8; 4]) -> Option<String> {
    let version = match &start {
        b"PROX" => 1,
        b"\r\n\r\n" => 2,
        _ => return None,
    };
    Some(format!(
        "received a PROXY protocol v{version} header, which is not supported; disable the PROXY \
         protocol for this port on the load balancer"
    ))
}
