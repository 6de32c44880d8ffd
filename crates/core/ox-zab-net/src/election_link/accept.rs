//! Accepts election connections and performs their handshake.
//!
//! Source: `QuorumCnxManager.Listener`, `handleConnection`; quorum.md 2.1.

use std::io::{self, Cursor};
use std::net::SocketAddr;
use std::sync::Arc;

use ox_proto::InitialMessage;
use ox_tls::MaybeTlsStream;
use tokio::io::AsyncReadExt;
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::control::{self, Operation};
use super::peers::AcceptDecision;
use super::{SharedElectionState, connection, locator, member_channel};
use crate::handshakes::accept_connections;
use crate::{quorum_auth, socket, tls};

/// An accepted connection that has completed its handshake.
struct AcceptedConnection {
    stream: MaybeTlsStream,
    from: SocketAddr,
    greeting: Greeting,
    /// Bytes that were read past the end of the handshake.
    early: Vec<u8>,
}

/// The first message on an accepted connection, which determines its kind.
enum Greeting {
    Election(InitialMessage),
    Control(control::Header),
}

/// Accepts connections until `shutdown_token` is cancelled.
pub(super) async fn run_accept_loop(
    mesh: Arc<SharedElectionState>,
    listener: TcpListener,
    shutdown_token: CancellationToken,
) {
    let handshake = |stream, from| {
        socket::set_socket_options(&stream, mesh.settings.keep_alive);
        socket::set_user_timeout(&stream);
        accept_handshake(Arc::clone(&mesh), stream, from)
    };
    let register = |incoming| on_accepted(&mesh, incoming);
    let description = "an election connection";
    accept_connections(listener, description, shutdown_token, handshake, register).await;
}

/// Performs the TLS handshake, reads the initial message, and then performs SASL authentication.
/// Each step is subject to the handshake timeout.
async fn accept_handshake(
    mesh: Arc<SharedElectionState>,
    stream: TcpStream,
    from: SocketAddr,
) -> Option<AcceptedConnection> {
    let time_limit = mesh.settings.handshake_timeout;
    let mut is_health_check = false;
    let introduced = async {
        is_health_check = ox_net::is_tcp_health_check(&stream).await;
        let mut stream = tls::accept_tls(mesh.settings.tls.as_deref(), stream).await?;
        let mut first = [0; control::MAGIC.len()];
        // A check of the certificate closes the connection after the TLS handshake.
        let first_byte = stream.read_u8().await;
        is_health_check = first_byte.as_ref().is_err_and(is_closed);
        first[0] = first_byte?;
        stream.read_exact(&mut first[1..]).await?;
        let greeting = if first == control::MAGIC {
            Greeting::Control(control::accept(&mesh, &mut stream).await?)
        } else {
            let mut whole = Cursor::new(first).chain(&mut stream);
            Greeting::Election(connection::read_initial_message(&mut whole).await?)
        };
        Ok::<_, io::Error>((stream, greeting))
    };
    let authenticated = async {
        let (mut stream, greeting) = timeout(time_limit, introduced).await??;
        let early = match greeting {
            // A server that only asked to be dialed back has disconnected by now.
            Greeting::Election(_) => {
                let sasl = mesh.settings.sasl.as_deref();
                quorum_auth::authenticate_incoming(sasl, &mut stream, time_limit).await?
            }
            // SASL precedes the header of a control connection.
            Greeting::Control(_) => Vec::new(),
        };
        Ok::<_, io::Error>(AcceptedConnection {
            stream,
            from,
            greeting,
            early,
        })
    };
    let error = match authenticated.await {
        Ok(incoming) => return Some(incoming),
        Err(error) => error,
    };
    if is_health_check {
        tracing::debug!(%from, "election connection closed before its handshake")
    } else {
        tracing::warn!(%from, %error, "election handshake failed")
    }
    None
}

fn is_closed(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset
    )
}

fn on_accepted(mesh: &Arc<SharedElectionState>, incoming: AcceptedConnection) {
    let AcceptedConnection {
        stream,
        from,
        greeting,
        early,
    } = incoming;
    let message = match greeting {
        Greeting::Election(message) => message,
        Greeting::Control(header) => {
            return mesh.spawn_until_stopped(serve_control(Arc::clone(mesh), stream, header));
        }
    };
    mesh.record_sighting(message.server, from.ip());
    let verdict = mesh.peers.lock().on_accepted(message);
    match verdict {
        AcceptDecision::Keep(server) => {
            let registered = mesh.peers.lock().register_connection(server, false);
            mesh.tasks.spawn(connection::run_election_connection(
                Arc::clone(mesh),
                stream,
                early,
                registered,
            ));
        }
        AcceptDecision::DialBack(server, candidates) => {
            drop(stream);
            mesh.spawn_dial(server, candidates);
        }
        // Apache ZooKeeper leaves such a connection open and never reads it.
        AcceptDecision::Own => tracing::warn!(
            sid = mesh.settings.server.0,
            "received an election connection with this server's own ID: two servers share \
             an ID, or a configured address is wrong",
        ),
        AcceptDecision::TooManyNonMembers(server) => tracing::warn!(
            sid = server.0,
            "closing an election connection: too many connections from non-members",
        ),
    }
}

/// Serves an accepted control connection.
async fn serve_control(
    mesh: Arc<SharedElectionState>,
    mut stream: MaybeTlsStream,
    header: control::Header,
) {
    let (own, from) = (mesh.settings.server, header.from);
    let is_member = mesh.peers.lock().is_member(from);
    mesh.support.on_accepted(from);
    let reply = match header.operation {
        _ if header.to != own => Err(format!("its address belongs to server {}", own.0)),
        _ if !is_member => Err(format!("server {} is not in its configuration", from.0)),
        Operation::Announce => {
            return member_channel::on_announced(&mesh, stream, header).await;
        }
        Operation::Fetch => return mesh.channel.on_fetch(stream, &header),
        Operation::Identify => locator::on_identify(&mesh, &header.argument),
        Operation::Locate => locator::on_locate(&mesh, &header.argument),
    };
    control::send_reply(&mesh, &mut stream, reply).await;
}
