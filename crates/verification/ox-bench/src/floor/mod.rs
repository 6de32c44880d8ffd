//! The floor server: a lower bound on cost that does only the I/O that any server must do.
//!
//! A single thread reads requests and sends canned replies of the right length. It has no tree and
//! no sessions. Writes, including those that open and close a session, are appended verbatim to
//! Oxkeeper's transaction log, and their replies wait for the sync. In an ensemble, three such
//! processes [replicate](replica) the writes.

mod epoll;
mod link;
mod member;
mod replica;
#[cfg(test)]
mod tests;
mod uring;

use std::io;
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::sync::Arc;

use ox_jute::{FrameSplitter, Jute as _, decode, end_frame, start_frame};
use ox_proto::{
    ConnectRequest, ConnectResponse, OpCode, ReplyHeader, RequestHeader, SessionId, Zxid,
};
use ox_txnlog::{DataDirs, LogConfig, TxnLog};
use rustls::ServerConfig;

use self::replica::{LEADER_ID, Replica};
use crate::tls::{self, TlsCodec};
use crate::workload::{GET_CHILDREN_WORKLOAD_ZNODES, LARGE_ZNODES, OPS_PER_MULTI, SMALL_ZNODES};

/// The size of a socket read, in bytes.
const READ_SIZE: usize = 64 << 10;
/// The first byte that a TLS client sends.
const TLS_HANDSHAKE_RECORD: u8 = 22;

/// The state that all connections share.
struct Floor<Log = TxnLog> {
    log: Log,
    tls: Option<Arc<ServerConfig>>,
    /// The mode that `srvr` reports.
    mode: &'static str,
}

/// The destination of the clients' writes.
trait WriteSink {
    fn submit(&mut self, request: &[u8]) -> io::Result<()>;

    /// Returns the number of writes submitted so far.
    fn write_count(&self) -> i64;
}

impl WriteSink for TxnLog {
    fn submit(&mut self, request: &[u8]) -> io::Result<()> {
        let zxid = Zxid(self.write_count() + 1);
        self.append_record(zxid, request).map_err(io::Error::other)
    }

    fn write_count(&self) -> i64 {
        self.last_zxid().unwrap_or_default().0
    }
}

/// The kernel I/O interface used by the baseline server. That server performs only I/O and provides
/// a reference for the benchmark results.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum IoBackend {
    Epoll,
    IoUring,
}

impl IoBackend {
    /// Checks that the interface is available. Containers often block io_uring.
    pub(crate) fn check_available(self) -> io::Result<()> {
        match self {
            Self::Epoll => Ok(()),
            Self::IoUring => uring::create_ring().map(drop),
        }
    }
}

/// Runs the baseline server on the client port given in a generated zoo.cfg, until the process is
/// killed.
pub(crate) fn run_server(backend: IoBackend, config: &Path) -> io::Result<()> {
    let config = std::fs::read_to_string(config)?;
    let value = |key: &str| {
        let value = config.lines().find_map(|line| line.strip_prefix(key));
        value.ok_or_else(|| io::Error::other(format!("missing {key} in the configuration")))
    };
    let data = Path::new(value("dataDir=")?);
    let dirs = DataDirs::open(data, data, true).map_err(io::Error::other)?;
    let log = TxnLog::create(&dirs, LogConfig::default());
    let listener = TcpListener::bind(format!("127.0.0.1:{}", value("clientPort=")?))?;
    let leader = value(&format!("server.{LEADER_ID}=")).unwrap_or_default();
    if let Some((leader, _election_port)) = leader.rsplit_once(':') {
        let id = std::fs::read_to_string(data.join("myid"))?.trim().parse();
        let replica = Replica::new(id.map_err(io::Error::other)?, log);
        let peers = member::connect(&replica, leader)?;
        return member::run_event_loop(&listener, replica, peers);
    }
    let key_store = value("ssl.keyStore.location=").ok().map(Path::new);
    let floor = Floor {
        log,
        tls: key_store.map(tls::load_server_config).transpose()?,
        mode: "standalone",
    };
    serve(backend, &listener, floor)
}

fn prepare_listener(listener: &TcpListener) -> io::Result<()> {
    rustix::net::listen(listener, 4096)?;
    listener.set_nonblocking(true)?;
    // Accepted sockets inherit this option.
    Ok(rustix::net::sockopt::set_tcp_nodelay(listener, true)?)
}

fn serve(backend: IoBackend, listener: &TcpListener, floor: Floor) -> io::Result<()> {
    prepare_listener(listener)?;
    match backend {
        IoBackend::Epoll => epoll::run_event_loop(listener, floor),
        IoBackend::IoUring => uring::run_event_loop(listener, floor),
    }
}

/// Accepts all waiting connections.
fn accept_pending(listener: &TcpListener) -> io::Result<Vec<TcpStream>> {
    let is_pending = |accepted: &io::Result<_>| !matches!(accepted, Err(error) if error.kind() == io::ErrorKind::WouldBlock);
    listener.incoming().take_while(is_pending).collect()
}

/// The state of a connection.
#[derive(Default)]
struct ConnectionState {
    input: Vec<u8>,
    output: Vec<u8>,
    tls: Option<TlsCodec>,
    has_session: bool,
    /// Whether to close the connection once its output is sent.
    is_closing: bool,
}

impl ConnectionState {
    /// Parses received bytes and queues a reply to each complete request. Returns `true` if the
    /// replies must not be sent until the log is synced. With TLS, the output must be empty.
    fn on_receive(
        &mut self,
        received: &[u8],
        floor: &mut Floor<impl WriteSink>,
    ) -> io::Result<bool> {
        if !self.has_session && received == b"srvr" {
            self.output
                .extend(format!("Mode: {}\n", floor.mode).bytes());
            self.is_closing = true;
            return Ok(false);
        }
        if let (Some(config), None, false) = (&floor.tls, &self.tls, self.has_session)
            && received.first() == Some(&TLS_HANDSHAKE_RECORD)
        {
            self.tls = Some(TlsCodec::server(config)?);
        }
        match &mut self.tls {
            Some(tls) => tls.decrypt(received, &mut self.input)?,
            None => self.input.extend_from_slice(received),
        }
        let (mut frames, out) = (FrameSplitter::new(&self.input, READ_SIZE), &mut self.output);
        let (before, log) = (floor.log.write_count(), &mut floor.log);
        while let Some(frame) = frames.next_frame().map_err(io::Error::other)? {
            let start = start_frame(out);
            if std::mem::replace(&mut self.has_session, true) {
                self.is_closing = write_reply(frame, log, out)? == Some(OpCode::CloseSession)
            } else {
                write_connect_response(frame, log, out)?
            }
            end_frame(out, start);
        }
        self.input
            .drain(..self.input.len() - frames.remaining().len());
        if let Some(tls) = &mut self.tls {
            tls.encrypt(out)?;
        }
        Ok(log.write_count() != before)
    }
}

fn write_connect_response(
    frame: &[u8],
    log: &mut impl WriteSink,
    out: &mut Vec<u8>,
) -> io::Result<()> {
    let request: ConnectRequest = decode(frame).map_err(io::Error::other)?;
    if request.session_id == SessionId::NONE {
        log.submit(frame)?;
    }
    ConnectResponse {
        timeout_ms: 30_000,
        session_id: SessionId(1),
        ..ConnectResponse::session_rejected(Some(false))
    }
    .encode(out);
    Ok(())
}

/// Writes a reply header, padded with zeros to the size of a real response. Returns the request's
/// operation.
fn write_reply(
    request: &[u8],
    log: &mut impl WriteSink,
    out: &mut Vec<u8>,
) -> io::Result<Option<OpCode>> {
    const STAT_LEN: usize = 68;
    const CHILD_NAME_LEN: usize = 4 + 8;
    const PATH_LEN: usize = 4 + 20;
    const MULTI_HEADER_LEN: usize = 9;
    let header: RequestHeader = decode(request).map_err(io::Error::other)?;
    let path = request.get(12..).unwrap_or_default();
    let op = OpCode::from_code(header.r#type);
    let (length, is_write) = match op {
        Some(OpCode::GetData) if path.starts_with(LARGE_ZNODES.path.as_bytes()) => {
            (4 + LARGE_ZNODES.length + STAT_LEN, false)
        }
        Some(OpCode::GetData) => (4 + SMALL_ZNODES.length + STAT_LEN, false),
        Some(OpCode::GetChildren) => (
            4 + CHILD_NAME_LEN * usize::try_from(GET_CHILDREN_WORKLOAD_ZNODES.znodes).unwrap_or(0),
            false,
        ),
        Some(OpCode::SetData) => (STAT_LEN, true),
        Some(OpCode::Create) => (PATH_LEN, true),
        Some(OpCode::Create2) => (PATH_LEN + STAT_LEN, true),
        Some(OpCode::Delete | OpCode::CloseSession) => (0, true),
        Some(OpCode::SetWatches) => (0, false),
        Some(OpCode::Multi) => (
            OPS_PER_MULTI * (MULTI_HEADER_LEN + STAT_LEN) + MULTI_HEADER_LEN,
            true,
        ),
        _ => (STAT_LEN, false),
    };
    let zxid = Zxid(log.write_count() + 1);
    if is_write {
        log.submit(request)?;
    }
    ReplyHeader {
        xid: header.xid,
        zxid,
        err: 0,
    }
    .encode(out);
    out.resize(out.len() + length, 0);
    Ok(op)
}
