//! Control connections: short exchanges between Oxkeeper members on the election port.
//!
//! After TLS, the dialer sends [`MAGIC`] and the acceptor echoes it. SASL follows, then one
//! [`Header`], then frames. Invariants: a control connection passes the same TLS and SASL checks as
//! an election connection, and never replaces one. Lengths are checked before allocating. Source:
//! decision 0029.

use std::io::{self, Cursor};

use ox_proto::ServerId;
use ox_tls::MaybeTlsStream;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::SharedElectionState;
use crate::{quorum_auth, socket, tls};

/// The first bytes of a control connection. As a 64-bit integer they are negative, so Apache
/// ZooKeeper rejects them as an unknown protocol version instead of taking them for a server ID.
pub(super) const MAGIC: [u8; 8] = *b"\xffOXCTRL1";

/// The maximum length of a header's argument and of the reason for a refusal.
pub(super) const MAX_TEXT_BYTES: usize = 1024;

/// The maximum length of a request on the member channel.
pub(super) const MAX_REQUEST_BYTES: usize = 64 << 10;

const DATA_FRAME: u8 = 0;
const REFUSAL_FRAME: u8 = 1;

/// The reason why a [`MemberChannel::call`](crate::MemberChannel::call) failed. The request may
/// still have been handled.
#[derive(Debug, thiserror::Error)]
pub enum MemberCallError {
    /// This server is standalone, starting or stopping.
    #[error("this server is not running as a member of an ensemble")]
    NotRunning,
    /// The target is in neither the active nor the proposed configuration.
    #[error("not a member of the ensemble")]
    NotAMember,
    /// The target runs another implementation, or closed the connection as one would.
    #[error("does not support requests from other members (Apache ZooKeeper)")]
    Unsupported,
    /// Connecting, authenticating or transferring data failed.
    #[error("connection to the election port failed: {0}")]
    Unreachable(#[from] io::Error),
    /// The target refused the call for the given reason.
    #[error("refused the request: {0}")]
    Refused(String),
    /// The target failed to connect to this member's election port, as it would at an election.
    #[error("refused the request: {0}")]
    NoConnectionBack(String),
    /// The request exceeds
    /// [`MemberChannel::MAX_REQUEST_BYTES`](crate::MemberChannel::MAX_REQUEST_BYTES).
    #[error("the request exceeds {MAX_REQUEST_BYTES} bytes")]
    RequestTooLarge,
    /// No response arrived in time.
    #[error("the request timed out")]
    TimedOut,
}

/// The purpose of a control connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Operation {
    /// Announces that the dialer has a request for the acceptor. The argument is a nonce.
    Announce = 1,
    /// Fetches the request that was announced with the nonce in the argument.
    Fetch = 2,
    /// Asks whether the acceptor is the expected member. The argument lists members' host names.
    Identify = 3,
    /// Asks at which IP address the member with the ID in the argument was last seen.
    Locate = 4,
}

impl Operation {
    fn from_code(code: u8) -> Option<Self> {
        let all = [Self::Announce, Self::Fetch, Self::Identify, Self::Locate];
        all.into_iter().find(|&operation| operation as u8 == code)
    }
}

/// The first message on a control connection.
#[derive(Debug)]
pub(super) struct Header {
    pub(super) operation: Operation,
    /// The ID that the dialer claims. It is not verified.
    pub(super) from: ServerId,
    pub(super) to: ServerId,
    pub(super) argument: Vec<u8>,
}

impl Header {
    pub(super) async fn write(&self, stream: &mut (impl AsyncWrite + Unpin)) -> io::Result<()> {
        let (from, to) = (self.from.0.to_be_bytes(), self.to.0.to_be_bytes());
        let prefix = [&[self.operation as u8][..], &from, &to].concat();
        write_prefixed(stream, &prefix, &self.argument).await
    }

    async fn read(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<Self> {
        let code = stream.read_u8().await?;
        let unknown = || invalid_data(format!("unknown control operation {code}"));
        Ok(Self {
            operation: Operation::from_code(code).ok_or_else(unknown)?,
            from: ServerId(stream.read_i64().await?),
            to: ServerId(stream.read_i64().await?),
            argument: read_bytes(stream, MAX_TEXT_BYTES).await?,
        })
    }
}

/// Opens a control connection to a member at its configured election address.
pub(super) async fn open_configured(
    mesh: &SharedElectionState,
    to: ServerId,
    operation: Operation,
    argument: &[u8],
) -> Result<MaybeTlsStream, MemberCallError> {
    let addresses = mesh.peers.lock().configured_addresses(to);
    if addresses.is_empty() {
        return Err(MemberCallError::NotAMember);
    }
    if !mesh.support.may_attempt(to) {
        return Err(MemberCallError::Unsupported);
    }
    let stream = timeout(
        mesh.settings.connect_timeout,
        socket::connect_any(&addresses),
    )
    .await;
    let stream = stream.map_err(io::Error::from)??;
    let opened = open(mesh, stream, to, operation, argument).await;
    if let Err(MemberCallError::Unsupported) = opened {
        mesh.support.on_rejected(to);
    }
    opened
}

/// Performs the dialer's handshake. The peer is authenticated against the configured host names of
/// member `to`, whichever address `stream` is connected to.
pub(super) async fn open(
    mesh: &SharedElectionState,
    stream: TcpStream,
    to: ServerId,
    operation: Operation,
    argument: &[u8],
) -> Result<MaybeTlsStream, MemberCallError> {
    let settings = &mesh.settings;
    socket::set_socket_options(&stream, false);
    let hosts = mesh.peers.lock().hosts_for_authentication(to, &[]);
    let header = Header {
        operation,
        from: settings.server,
        to,
        argument: argument.to_vec(),
    };
    let handshake = async {
        let mut stream = tls::connect_tls(settings.tls.as_deref(), stream, &hosts).await?;
        exchange_magic(&mut stream).await?;
        quorum_auth::run_client_exchange(settings.sasl.as_deref(), &mut stream, &hosts).await?;
        header.write(&mut stream).await?;
        Ok(stream)
    };
    let opened = timeout(settings.handshake_timeout, handshake).await;
    opened.map_err(io::Error::from)?
}

async fn exchange_magic(stream: &mut MaybeTlsStream) -> Result<(), MemberCallError> {
    use io::ErrorKind::{ConnectionReset, UnexpectedEof};
    stream.write_all(&MAGIC).await?;
    stream.flush().await?;
    let mut echo = [0; MAGIC.len()];
    match stream.read_exact(&mut echo).await {
        Ok(_) if echo == MAGIC => Ok(()),
        Err(error) if ![UnexpectedEof, ConnectionReset].contains(&error.kind()) => {
            Err(error.into())
        }
        Ok(_) | Err(_) => Err(MemberCallError::Unsupported),
    }
}

/// Performs the acceptor's handshake after [`MAGIC`] has been read. The caller enforces the timeout.
pub(super) async fn accept(
    mesh: &SharedElectionState,
    stream: &mut MaybeTlsStream,
) -> io::Result<Header> {
    stream.write_all(&MAGIC).await?;
    stream.flush().await?;
    let (sasl, time_limit) = (
        mesh.settings.sasl.as_deref(),
        mesh.settings.handshake_timeout,
    );
    let (early, _) = quorum_auth::identify_incoming(sasl, stream, time_limit).await?;
    Header::read(&mut Cursor::new(early).chain(stream)).await
}

/// Sends a short, final frame. A failure is ignored, because the dialer has then given up.
pub(super) async fn send_reply(
    mesh: &SharedElectionState,
    stream: &mut MaybeTlsStream,
    reply: Result<Vec<u8>, String>,
) {
    let _ = timeout(mesh.settings.handshake_timeout, write_frame(stream, &reply)).await;
}

/// Writes data, or the reason for a refusal.
pub(super) async fn write_frame(
    stream: &mut (impl AsyncWrite + Unpin),
    frame: &Result<Vec<u8>, String>,
) -> io::Result<()> {
    match frame {
        Ok(data) => write_prefixed(stream, &[DATA_FRAME], data).await,
        Err(reason) => {
            let reason = &reason.as_bytes()[..reason.len().min(MAX_TEXT_BYTES)];
            write_prefixed(stream, &[REFUSAL_FRAME], reason).await
        }
    }
}

/// Reads a frame with at most `limit` bytes of data. A refusal is returned as an error.
pub(super) async fn read_frame(
    stream: &mut (impl AsyncRead + Unpin),
    limit: usize,
) -> Result<Vec<u8>, MemberCallError> {
    match stream.read_u8().await? {
        DATA_FRAME => Ok(read_bytes(stream, limit).await?),
        REFUSAL_FRAME => {
            let reason = read_bytes(stream, MAX_TEXT_BYTES).await?;
            let reason = String::from_utf8_lossy(&reason).replace(char::is_control, " ");
            Err(MemberCallError::Refused(reason))
        }
        other => Err(invalid_data(format!("unknown control frame type {other}")).into()),
    }
}

async fn write_prefixed(
    stream: &mut (impl AsyncWrite + Unpin),
    prefix: &[u8],
    bytes: &[u8],
) -> io::Result<()> {
    let length = u32::try_from(bytes.len()).map_err(io::Error::other)?;
    let prefix = [prefix, &length.to_be_bytes()].concat();
    stream.write_all(&prefix).await?;
    stream.write_all(bytes).await?;
    stream.flush().await
}

async fn read_bytes(stream: &mut (impl AsyncRead + Unpin), limit: usize) -> io::Result<Vec<u8>> {
    let length = u64::from(stream.read_u32().await?);
    if length > limit as u64 {
        let reason = format!("a control message of {length} bytes exceeds the limit of {limit}");
        return Err(invalid_data(reason));
    }
    let mut bytes = Vec::new();
    if stream.take(length).read_to_end(&mut bytes).await? as u64 == length {
        Ok(bytes)
    } else {
        Err(io::ErrorKind::UnexpectedEof.into())
    }
}

fn invalid_data(reason: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, reason)
}
