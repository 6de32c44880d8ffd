//! The floor: a server that does only what no server can leave out.
//!
//! One thread reads what has arrived and sends canned replies of the right length. It has no tree and
//! no sessions. Writes go to the product's log as they came, and their replies wait for its sync.

mod epoll;
mod uring;

use std::io;
use std::net::TcpListener;
use std::path::Path;

use ox_jute::{Frames, Jute as _, decode, end_frame, start_frame};
use ox_proto::{ConnectResponse, OpCode, ReplyHeader, RequestHeader, SessionId, Zxid};
use ox_txnlog::{DataDirs, Log, LogConfig};

use crate::workload::{LARGE, LISTED, PARTS, SMALL};

/// How much is read from a socket at once.
const READ: usize = 64 << 10;

/// How the floor waits for its sockets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Calls {
    Epoll,
    IoUring,
}

impl Calls {
    /// Containers often forbid io_uring.
    pub(crate) fn check(self) -> io::Result<()> {
        match self {
            Self::Epoll => Ok(()),
            Self::IoUring => uring::ring().map(drop),
        }
    }
}

/// Serves on the port of a zoo.cfg that the benchmark has written, until the process is ended.
pub(crate) fn serve(calls: Calls, config: &Path) -> io::Result<()> {
    let config = std::fs::read_to_string(config)?;
    let value = |key| {
        let value = config.lines().find_map(|line| line.strip_prefix(key));
        value.ok_or_else(|| io::Error::other(format!("no {key}")))
    };
    let data = Path::new(value("dataDir=")?);
    let dirs = DataDirs::open(data, data, true).map_err(io::Error::other)?;
    let log = Log::create(&dirs, LogConfig::default());
    let listener = TcpListener::bind(format!("127.0.0.1:{}", value("clientPort=")?))?;
    // Accepted sockets inherit it.
    rustix::net::sockopt::set_tcp_nodelay(&listener, true)?;
    match calls {
        Calls::Epoll => epoll::serve(&listener, log),
        Calls::IoUring => uring::serve(&listener, log),
    }
}

/// What is known of a connection.
#[derive(Default)]
struct Canned {
    input: Vec<u8>,
    output: Vec<u8>,
    has_session: bool,
    /// The connection ends when its output has left.
    is_over: bool,
}

impl Canned {
    /// Answers what has arrived. True if the answers must wait for a sync of the log.
    fn receive(&mut self, arrived: &[u8], log: &mut Log) -> io::Result<bool> {
        if !self.has_session && arrived == b"srvr" {
            self.output.extend_from_slice(b"Mode: floor\n");
            self.is_over = true;
            return Ok(false);
        }
        self.input.extend_from_slice(arrived);
        let (mut frames, out) = (Frames::new(&self.input, READ), &mut self.output);
        let before = log.last();
        while let Some(frame) = frames.next_frame().map_err(io::Error::other)? {
            let start = start_frame(out);
            match std::mem::replace(&mut self.has_session, true) {
                true => reply(frame, log, out)?,
                false => ConnectResponse {
                    timeout_ms: 30_000,
                    session_id: SessionId(1),
                    ..ConnectResponse::refused(Some(false))
                }
                .encode(out),
            }
            end_frame(out, start);
        }
        self.input.drain(..self.input.len() - frames.rest().len());
        Ok(log.last() != before)
    }
}

/// A header, and as many zeros as a real server sends bytes.
fn reply(request: &[u8], log: &mut Log, out: &mut Vec<u8>) -> io::Result<()> {
    const STAT: usize = 68;
    const NAME: usize = 4 + 8;
    const PATH: usize = 4 + 20;
    const PART: usize = 9;
    let header: RequestHeader = decode(request).map_err(io::Error::other)?;
    let path = request.get(12..).unwrap_or_default();
    let (length, is_write) = match OpCode::from_code(header.r#type) {
        Some(OpCode::GetData) if path.starts_with(LARGE.path.as_bytes()) => {
            (4 + LARGE.length + STAT, false)
        }
        Some(OpCode::GetData) => (4 + SMALL.length + STAT, false),
        Some(OpCode::GetChildren) => (
            4 + NAME * usize::try_from(LISTED.znodes).unwrap_or(0),
            false,
        ),
        Some(OpCode::SetData) => (STAT, true),
        Some(OpCode::Create) => (PATH, true),
        Some(OpCode::Create2) => (PATH + STAT, true),
        Some(OpCode::Delete) => (0, true),
        Some(OpCode::Multi) => (PARTS * (PART + STAT) + PART, true),
        _ => (STAT, false),
    };
    let zxid = Zxid(log.last().unwrap_or_default().0 + 1);
    if is_write {
        log.append(zxid, request).map_err(io::Error::other)?;
    }
    ReplyHeader {
        xid: header.xid,
        zxid,
        err: 0,
    }
    .encode(out);
    out.resize(out.len() + length, 0);
    Ok(())
}
