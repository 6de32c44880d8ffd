//! Connect strings, transports and the session handshake.
//!
//! Source: client-protocol.md 2; `org.apache.zookeeper.client.ConnectStringParser`.

use std::convert::Infallible;
use std::fmt;
use std::io;
use std::pin::Pin;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use ox_jute::{FrameSplitter, Jute, end_frame, start_frame};
use ox_proto::{ConnectRequest, ConnectResponse, SessionId, Zxid, path};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::Error;

/// A parsed connect string: `host:port,host:port/chroot`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Servers {
    /// The server addresses, each as `host:port`.
    pub hosts: Vec<String>,
    /// The prefix applied to every path, or an empty string if there is no chroot.
    pub chroot: String,
}

impl Servers {
    /// Prepends the chroot to `path`.
    pub(crate) fn prepend_chroot(&self, path: &str) -> String {
        match (self.chroot.as_str(), path) {
            ("", _) => path.to_owned(),
            (chroot, path::ROOT_PATH) => chroot.to_owned(),
            (chroot, _) => format!("{chroot}{path}"),
        }
    }

    /// Strips the chroot from `path`. Paths outside the chroot are returned unchanged.
    pub(crate) fn strip_chroot(&self, path: String) -> String {
        match path.strip_prefix(&self.chroot) {
            Some("") if !self.chroot.is_empty() => path::ROOT_PATH.to_owned(),
            Some(rest) if rest.starts_with('/') => rest.to_owned(),
            Some(_) | None => path,
        }
    }
}

/// Returns the host part of `host:port`, without the brackets of an IPv6 address.
#[cfg(any(feature = "tls", feature = "sasl"))]
pub(crate) fn host_name(address: &str) -> &str {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    host.trim_matches(['[', ']'])
}

impl FromStr for Servers {
    type Err = Infallible;

    /// Parses a connect string. Invalid hosts are only detected when connecting.
    fn from_str(text: &str) -> Result<Self, Infallible> {
        let (hosts, chroot) = match text.find('/') {
            Some(start) => text.split_at(start),
            None => (text, ""),
        };
        Ok(Self {
            hosts: hosts.split(',').map(append_default_port).collect(),
            chroot: chroot.trim_end_matches('/').to_owned(),
        })
    }
}

/// Appends the default port if `host` has none. IPv6 addresses must be in brackets.
fn append_default_port(host: &str) -> String {
    let host = host.trim();
    match host.rsplit_once(':') {
        Some((_, port)) if !port.is_empty() && !port.ends_with(']') => host.to_owned(),
        _ => format!("{}:2181", host.trim_end_matches(':')),
    }
}

/// Parameters of the session handshake.
#[derive(Clone, Debug)]
pub struct ConnectOptions {
    /// The requested session timeout. The server may negotiate a different value.
    pub timeout: Duration,
    /// Whether to accept a connection to a read-only server.
    pub read_only: bool,
    /// The session to resume, or `None` to create a new one.
    pub session: Option<Session>,
}

impl Default for ConnectOptions {
    fn default() -> Self {
        Self {
            timeout: Duration::from_secs(30),
            read_only: false,
            session: None,
        }
    }
}

/// The details of an established session, as needed to resume it.
///
/// See [`ManagedSession`](crate::ManagedSession) for a session that resumes automatically.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Session {
    /// The session ID assigned by the server.
    pub id: SessionId,
    /// The password required to resume the session.
    pub password: [u8; 16],
    /// The negotiated session timeout.
    pub timeout: Duration,
    /// Whether the server is in read-only mode.
    pub read_only: bool,
    /// The last zxid seen in a response.
    pub last_zxid: Zxid,
}

/// A bidirectional byte stream.
pub trait Transport: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Transport for T {}

/// The future returned by [`Connector::connect`].
pub type Connecting<'a, T = Box<dyn Transport>> =
    Pin<Box<dyn Future<Output = io::Result<T>> + Send + 'a>>;

/// Opens custom transports, such as TLS, proxied or in-memory streams.
pub trait Connector<T = Box<dyn Transport>>: fmt::Debug + Send + Sync {
    /// Connects to `host`, an entry of [`Servers::hosts`]. The attempt is cancelled after the
    /// session timeout divided by the number of hosts.
    fn connect<'a>(&'a self, host: &'a str) -> Connecting<'a, T>;
}

/// The plain TCP connector.
#[derive(Debug)]
pub(crate) struct TcpConnector;

impl Connector<TcpStream> for TcpConnector {
    fn connect<'a>(&'a self, host: &'a str) -> Connecting<'a, TcpStream> {
        Box::pin(async move {
            let stream = ox_net::connect(host).await?;
            stream.set_nodelay(true)?;
            Ok(stream)
        })
    }
}

/// Adapts [`TcpConnector`] to the boxed transport that custom connectors return.
#[derive(Debug)]
pub(crate) struct BoxedTcpConnector;

impl Connector for BoxedTcpConnector {
    fn connect<'a>(&'a self, host: &'a str) -> Connecting<'a> {
        Box::pin(async move {
            let stream: Box<dyn Transport> = Box::new(TcpConnector.connect(host).await?);
            Ok(stream)
        })
    }
}

/// Tries each host in order until one accepts the session or reports that it has expired. Returns
/// that host, the stream, the session and any bytes read past the handshake.
pub(crate) async fn connect<T: Transport>(
    servers: &Servers,
    options: &ConnectOptions,
    connector: &dyn Connector<T>,
) -> Result<(Arc<str>, (T, Session, BytesMut)), Error> {
    let hosts = u32::try_from(servers.hosts.len().max(1)).unwrap_or(u32::MAX);
    let attempt_timeout = options.timeout / hosts;
    let mut error = Error::Connect(io::ErrorKind::InvalidInput.into());
    for host in &servers.hosts {
        let attempt = async {
            let stream = connector.connect(host).await.map_err(Error::Connect)?;
            perform_handshake(stream, options).await
        };
        match timeout(attempt_timeout, attempt).await {
            Ok(Err(Error::Connect(cause))) => error = Error::Connect(cause),
            Ok(outcome) => return Ok((host.as_str().into(), outcome?)),
            Err(_) => error = Error::Connect(io::ErrorKind::TimedOut.into()),
        }
        tracing::debug!(host, %error, "failed to connect to server");
    }
    Err(error)
}

async fn perform_handshake<T: Transport>(
    mut stream: T,
    options: &ConnectOptions,
) -> Result<(T, Session, BytesMut), Error> {
    let mut request = Vec::new();
    let start = start_frame(&mut request);
    connect_request(options).encode(&mut request);
    end_frame(&mut request, start);
    stream.write_all(&request).await.map_err(Error::Connect)?;
    stream.flush().await.map_err(Error::Connect)?;

    let mut input = BytesMut::new();
    let response = loop {
        if stream.read_buf(&mut input).await.map_err(Error::Connect)? == 0 {
            return Err(Error::Connect(io::ErrorKind::UnexpectedEof.into()));
        }
        if let Some(response) = decode_connect_response(&mut input)? {
            break response;
        }
    };
    match u64::try_from(response.timeout_ms) {
        Ok(granted) if granted > 0 => {
            let session = Session {
                id: response.session_id,
                password: response.password,
                timeout: Duration::from_millis(granted),
                read_only: response.read_only.unwrap_or(false),
                last_zxid: last_zxid(options),
            };
            Ok((stream, session, input))
        }
        _ => Err(Error::SessionExpired),
    }
}

fn connect_request(options: &ConnectOptions) -> ConnectRequest {
    let session = options.session.as_ref();
    ConnectRequest {
        protocol_version: 0,
        last_zxid_seen: last_zxid(options),
        timeout_ms: i32::try_from(options.timeout.as_millis()).unwrap_or(i32::MAX),
        session_id: session.map_or(SessionId::NONE, |session| session.id),
        password: Some(Bytes::copy_from_slice(
            &session.map_or([0; 16], |session| session.password),
        )),
        read_only: Some(options.read_only),
    }
}

fn last_zxid(options: &ConnectOptions) -> Zxid {
    options
        .session
        .as_ref()
        .map_or(Zxid::ZERO, |session| session.last_zxid)
}

/// Consumes the connect response from `input` if it is complete, leaving any following bytes.
fn decode_connect_response(input: &mut BytesMut) -> Result<Option<ConnectResponse>, Error> {
    /// Upper bound on the size of a connect response.
    const MAX_RESPONSE_SIZE: usize = 1024;
    /// The first bytes of a TLS alert, which a TLS server sends in response to plaintext.
    const TLS_ALERT: &[u8] = &[0x15, 3];
    let is_tls_alert = input.starts_with(TLS_ALERT);
    let mut frames = FrameSplitter::new(input, MAX_RESPONSE_SIZE);
    let invalid_response = |_| {
        let kind = io::ErrorKind::InvalidData;
        Error::Connect(if is_tls_alert {
            io::Error::new(
                kind,
                "the server requires TLS, but the connection is plaintext",
            )
        } else {
            kind.into()
        })
    };
    let Some(frame) = frames.next_frame().map_err(invalid_response)? else {
        return Ok(None);
    };
    let response = ox_jute::decode(frame)?;
    let used = 4 + frame.len();
    input.advance(used);
    Ok(Some(response))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn assert_parses_to(text: &str, hosts: &[&str], chroot: &str) {
        let Ok(servers) = text.parse::<Servers>();
        assert_eq!(servers.hosts, hosts);
        assert_eq!(servers.chroot, chroot);
    }

    #[test]
    fn parses_hosts_and_chroot() {
        assert_parses_to("a:1", &["a:1"], "");
        assert_parses_to("a:1, b", &["a:1", "b:2181"], "");
        assert_parses_to("a:1,b:2/x/y", &["a:1", "b:2"], "/x/y");
        assert_parses_to("a:1/", &["a:1"], "");
        assert_parses_to("[::1]", &["[::1]:2181"], "");
        assert_parses_to("[::1]:5", &["[::1]:5"], "");
    }

    #[test]
    fn chroot_is_stripped_only_from_paths_inside_it() {
        for (chroot, full, relative) in [
            ("", "/a", "/a"),
            ("", "/", "/"),
            ("/x", "/x", "/"),
            ("/x", "/x/a", "/a"),
            ("/x", "/xy", "/xy"),
            ("/x", "/zookeeper/config", "/zookeeper/config"),
        ] {
            let Ok(servers) = format!("a{chroot}").parse::<Servers>();
            assert_eq!(servers.strip_chroot(full.to_owned()), relative);
        }
    }

    #[test]
    fn tls_alert_is_reported_as_tls_mismatch() {
        let mut input = BytesMut::from(&[0x15, 3, 3, 0, 2, 2, 10][..]);
        let Err(Error::Connect(cause)) = decode_connect_response(&mut input) else {
            panic!("expected a connect error");
        };
        assert!(cause.to_string().contains("TLS"), "{cause}");
    }

    #[test]
    fn connect_response_is_consumed_only_when_complete() {
        let mut bytes = Vec::new();
        let start = start_frame(&mut bytes);
        ConnectResponse::session_rejected(Some(false)).encode(&mut bytes);
        end_frame(&mut bytes, start);
        bytes.push(9);
        for end in 0..bytes.len() - 1 {
            let mut input = BytesMut::from(&bytes[..end]);
            assert!(
                matches!(decode_connect_response(&mut input), Ok(None)),
                "{end}"
            );
        }
        let mut input = BytesMut::from(&bytes[..]);
        assert!(matches!(decode_connect_response(&mut input), Ok(Some(_))));
        assert_eq!(&input[..], [9]);
    }
}
