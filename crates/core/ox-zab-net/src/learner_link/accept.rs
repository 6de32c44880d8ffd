//! Accepts learners on the quorum and observer master ports, and performs their handshake.
//!
//! Source: `Leader.LearnerCnxAcceptor`, `LearnerHandler.run`, `ObserverMaster.start`; quorum.md
//! 6.1, 6.3 and 12.2.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use ox_net::AddressFamilies;
use ox_proto::{Endpoint, PacketType, QuorumPacket};
use ox_tls::MaybeTlsStream;
use tokio::io::AsyncReadExt;
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::event::{LearnerPortKind, LinkEvent};
use super::inbound::InboundDecoder;
use super::link::{QuorumLink, SharedLinkState};
use super::run::{self, SharedTransportState};
use crate::handshakes::accept_connections;
use crate::socket::BoundPort;
use crate::{quorum_auth, socket, tls};

/// The maximum size of a learner's first packet, which normally has 20 bytes of data.
const MAX_FIRST_PACKET_BYTES: usize = 256;

/// The maximum number of learner connections, which is far above the size of any real ensemble.
const MAX_LINKS: usize = 1024;

/// A quorum port that is bound but does not accept connections yet. Learners that connect early
/// wait in the listen backlog.
pub struct LearnerListener {
    pub(super) opened: BoundPort,
    addresses: Vec<SocketAddr>,
}

impl LearnerListener {
    /// Binds the port on each endpoint in `listen_endpoints`; the address `::` also covers IPv4. An endpoint
    /// that cannot be bound is retried later if its host name does not resolve or if another
    /// endpoint was bound.
    ///
    /// # Errors
    /// Returns an error after `attempts` failed attempts, made one second apart. If `attempts` is
    /// 0, binding is retried forever.
    pub async fn bind(
        listen_endpoints: &[Endpoint],
        families: AddressFamilies,
        attempts: u32,
    ) -> io::Result<Self> {
        let opened = socket::open(listen_endpoints, families, attempts).await?;
        let addresses = opened.listeners.iter().map(TcpListener::local_addr);
        Ok(Self {
            addresses: addresses.collect::<io::Result<_>>()?,
            opened,
        })
    }

    /// Returns the bound addresses.
    pub fn local_addresses(&self) -> &[SocketAddr] {
        &self.addresses
    }
}

/// A learner that has completed its handshake.
struct AcceptedConnection {
    stream: MaybeTlsStream,
    from: SocketAddr,
    /// The bytes read from the learner so far, starting with its first packet.
    read: Vec<u8>,
}

/// Spawns tasks that accept learners on the bound listeners and retry binding the remaining
/// endpoints. Retries are needed because another server on the same host may be holding the
/// observer master port.
pub(super) fn spawn_listeners<E>(
    mesh: &Arc<SharedTransportState<E>>,
    bound_port: BoundPort,
    port: LearnerPortKind,
    shutdown_token: &CancellationToken,
) where
    E: From<LinkEvent> + Send + 'static,
{
    for listener in bound_port.listeners {
        let serving = run_accept_loop(Arc::clone(mesh), listener, port, shutdown_token.clone());
        mesh.tasks.spawn(serving);
    }
    let kind = match port {
        LearnerPortKind::Quorum => "learner",
        LearnerPortKind::ObserverMaster => "observer",
    };
    for endpoint in bound_port.missing {
        let (mesh, shutdown_token) = (Arc::clone(mesh), shutdown_token.clone());
        mesh.tasks.clone().spawn(async move {
            let families = mesh.settings.families;
            let listeners = tokio::select! {
                () = shutdown_token.cancelled() => return,
                listeners = socket::bind_with_retries(&endpoint, families, kind) => listeners,
            };
            for listener in listeners {
                let serving =
                    run_accept_loop(Arc::clone(&mesh), listener, port, shutdown_token.clone());
                mesh.tasks.spawn(serving);
            }
        });
    }
}

/// Accepts learners until `shutdown_token` is cancelled.
pub(super) async fn run_accept_loop<E>(
    mesh: Arc<SharedTransportState<E>>,
    listener: TcpListener,
    port: LearnerPortKind,
    shutdown_token: CancellationToken,
) where
    E: From<LinkEvent> + Send + 'static,
{
    let handshake = |stream, from| {
        socket::set_socket_options(&stream, false);
        accept_handshake(Arc::clone(&mesh), stream, from)
    };
    let register = |incoming| on_accepted(&mesh, incoming, port);
    let description = "a learner connection";
    accept_connections(listener, description, shutdown_token, handshake, register).await;
}

/// Performs the TLS handshake and SASL authentication and reads the first packet, all within the
/// read timeout.
async fn accept_handshake<E>(
    mesh: Arc<SharedTransportState<E>>,
    stream: TcpStream,
    from: SocketAddr,
) -> Option<AcceptedConnection> {
    let mut is_health_check = false;
    let introduced = async {
        is_health_check = ox_net::is_tcp_health_check(&stream).await;
        let mut stream = tls::accept_tls(mesh.settings.tls.as_deref(), stream).await?;
        let sasl = mesh.settings.sasl.as_deref();
        let time_limit = mesh.settings.read_timeout;
        let early = quorum_auth::authenticate_incoming(sasl, &mut stream, time_limit).await?;
        let read = read_first_packet(&mut stream, early).await?;
        Ok::<_, io::Error>(AcceptedConnection { stream, from, read })
    };
    let error = match timeout(mesh.settings.read_timeout, introduced).await {
        Ok(Ok(incoming)) => return Some(incoming),
        Ok(Err(error)) => error,
        Err(late) => late.into(),
    };
    if is_health_check {
        tracing::debug!(%from, "learner connection closed before its handshake")
    } else {
        tracing::warn!(%from, %error, "learner handshake failed")
    }
    None
}

async fn read_first_packet(
    stream: &mut MaybeTlsStream,
    buffered_bytes: Vec<u8>,
) -> io::Result<Vec<u8>> {
    let mut read = buffered_bytes;
    read.reserve(MAX_FIRST_PACKET_BYTES);
    loop {
        let room = MAX_FIRST_PACKET_BYTES - read.len();
        if (&mut *stream).take(room as u64).read_buf(&mut read).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let packet = QuorumPacket::parse(&read, MAX_FIRST_PACKET_BYTES)
            .map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
        match packet.map(|(packet, _)| packet.r#type) {
            Some(PacketType::FollowerInfo | PacketType::ObserverInfo) => return Ok(read),
            None if read.len() < MAX_FIRST_PACKET_BYTES => {}
            _ => {
                let reason = "the first packet is not FOLLOWERINFO or OBSERVERINFO";
                return Err(io::Error::new(io::ErrorKind::InvalidData, reason));
            }
        }
    }
}

fn on_accepted<E>(
    mesh: &Arc<SharedTransportState<E>>,
    incoming: AcceptedConnection,
    port: LearnerPortKind,
) where
    E: From<LinkEvent> + Send + 'static,
{
    let AcceptedConnection { stream, from, read } = incoming;
    if MAX_LINKS <= mesh.tasks.len() {
        tracing::warn!(%from, "closing a learner connection: too many learners");
        return;
    }
    let shared = SharedLinkState::new(mesh.stop.child_token(), &mesh.settings);
    let mesh = Arc::clone(mesh);
    mesh.tasks.clone().spawn(async move {
        let work = async {
            let link = QuorumLink::new(Arc::clone(&shared));
            let accepted = LinkEvent::Accepted { link, from, port };
            run::emit_event(&shared, &mesh.events, accepted).await;
            let inbound = InboundDecoder::from_learner(mesh.settings.max_length, read);
            run::run_quorum_connection(&shared, stream, inbound, &mesh.events).await
        };
        run::run_until_closed(Arc::clone(&shared), &mesh.events, work).await;
    });
}
