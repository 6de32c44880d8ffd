//! The channel on which the supervisor sends requests to a server process.
//!
//! Invariant: it is an unnamed socket pair that the server inherits as its standard input, so no
//! client can reach it, and the server's authentication and TLS settings do not affect it. Each
//! request and each response is one line.

use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixStream as StdUnixStream;

use ox_proto::{ServerId, SessionId};
use serde_json::Value;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::net::UnixStream;

#[derive(Clone, Copy)]
pub(super) enum MemberRequest {
    /// Closes a session. Returns the zxid at which it is closed, or null if it does not exist.
    CloseSession(SessionId),
    Disconnect(SessionId),
    DisconnectAll,
    IsConnected(SessionId),
    HasSession(SessionId),
    /// Returns the IDs of the global sessions, and of the local ones on this server.
    ListSessions,
    /// Returns the paths of a session's ephemerals, as text for a report.
    ListEphemerals(SessionId),
    HasApplied(i64),
    IsLeader,
    /// Returns whether the server is a leader with which this learner is synchronized.
    HasLearner(ServerId),
}

pub(super) type MemberResponse = Result<Value, String>;

impl MemberRequest {
    fn encode(self) -> String {
        let (name, number) = match self {
            Self::CloseSession(session) => ("close-session", session.0),
            Self::Disconnect(session) => ("disconnect", session.0),
            Self::DisconnectAll => ("disconnect-all", 0),
            Self::IsConnected(session) => ("is-connected", session.0),
            Self::HasSession(session) => ("has-session", session.0),
            Self::ListSessions => ("list-sessions", 0),
            Self::ListEphemerals(session) => ("list-ephemerals", session.0),
            Self::HasApplied(zxid) => ("has-applied", zxid),
            Self::IsLeader => ("is-leader", 0),
            Self::HasLearner(learner) => ("has-learner", learner.0),
        };
        format!("{name} {number}")
    }

    fn decode(line: &str) -> Option<Self> {
        let (name, number) = line.split_once(' ')?;
        let number = number.parse().ok()?;
        Some(match name {
            "close-session" => Self::CloseSession(SessionId(number)),
            "disconnect" => Self::Disconnect(SessionId(number)),
            "disconnect-all" => Self::DisconnectAll,
            "is-connected" => Self::IsConnected(SessionId(number)),
            "has-session" => Self::HasSession(SessionId(number)),
            "list-sessions" => Self::ListSessions,
            "list-ephemerals" => Self::ListEphemerals(SessionId(number)),
            "has-applied" => Self::HasApplied(number),
            "is-leader" => Self::IsLeader,
            "has-learner" => Self::HasLearner(ServerId(number)),
            _ => return None,
        })
    }
}

pub(super) struct Channel {
    lines: Lines<BufReader<UnixStream>>,
    /// The number of responses that are due, including those of requests that have timed out.
    unanswered: usize,
}

impl Channel {
    /// Returns the supervisor's end, and the standard input for the server.
    pub(super) fn pair() -> io::Result<(Self, OwnedFd)> {
        let (supervisor, server) = StdUnixStream::pair()?;
        Ok((Self::new(supervisor)?, server.into()))
    }

    pub(super) fn from_stdin() -> io::Result<Self> {
        Self::new(io::stdin().as_fd().try_clone_to_owned()?.into())
    }

    fn new(stream: StdUnixStream) -> io::Result<Self> {
        stream.set_nonblocking(true)?;
        Ok(Self {
            lines: BufReader::new(UnixStream::from_std(stream)?).lines(),
            unanswered: 0,
        })
    }

    pub(super) async fn call(&mut self, request: MemberRequest) -> io::Result<Value> {
        self.write_line(request.encode()).await?;
        self.unanswered += 1;
        let mut line = String::new();
        while 0 < self.unanswered {
            line = self.read_line().await?;
            self.unanswered -= 1;
        }
        serde_json::from_str::<MemberResponse>(&line)?.map_err(io::Error::other)
    }

    pub(super) async fn next_request(&mut self) -> io::Result<MemberRequest> {
        let line = self.read_line().await?;
        MemberRequest::decode(&line)
            .ok_or_else(|| io::Error::other(format!("unknown request {line:?}")))
    }

    pub(super) async fn respond(&mut self, response: MemberResponse) -> io::Result<()> {
        self.write_line(serde_json::to_string(&response)?).await
    }

    async fn read_line(&mut self) -> io::Result<String> {
        let line = self.lines.next_line().await?;
        line.ok_or_else(|| io::Error::other("the process has exited"))
    }

    async fn write_line(&mut self, mut line: String) -> io::Result<()> {
        line.push('\n');
        self.lines.get_mut().write_all(line.as_bytes()).await
    }
}
