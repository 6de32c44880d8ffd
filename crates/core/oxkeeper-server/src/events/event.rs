//! The events, as they are logged, recorded and sent to other members.

use std::borrow::Cow;
use std::fmt::Write as _;
use std::net::SocketAddr;

use ox_proto::SessionId;
use serde::{Deserialize, Serialize};
use tracing::Level;

use crate::clock::wall_ms;

/// Something that happened on one server. It holds no passwords, digests or znode data.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Event {
    /// The position in this server's record.
    #[serde(skip)]
    pub(super) sequence: u64,
    /// The Unix time in milliseconds.
    pub time_ms: i64,
    #[serde(flatten)]
    pub kind: EventKind,
    pub message: Cow<'static, str>,
    #[serde(with = "hexadecimal")]
    pub session: Option<SessionId>,
    pub client: Option<SocketAddr>,
    pub users: Box<[String]>,
}

/// The type of an event, and its values.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "kebab-case")]
pub enum EventKind {
    ServerStarted,
    /// A shutdown that no error has caused.
    ServerStopped,
    /// An error is stopping the server.
    ServerFailed,
    /// The member has entered or left a data state that needs attention.
    DataState,
    /// This server has left the leader of `epoch`, which may be itself.
    ElectionStarted {
        epoch: u32,
        leader: i64,
        trigger: Trigger,
    },
    Serving {
        epoch: u32,
        leader: Option<i64>,
    },
    /// The election connection to another member has closed.
    PeerLost {
        peer: i64,
    },
    /// A pause has just ended.
    Paused {
        duration_ms: i64,
    },
    /// The leader or an observer master has lost a synchronized member.
    LearnerLost {
        peer: i64,
    },
    /// A follower of this leader keeps acknowledging late.
    FollowerLag {
        peer: i64,
    },
    FollowerLagEnded {
        peer: i64,
    },
    SlowSync,
    SlowDisk,
    SlowDiskEnded,
    SlowWrites,
    SlowWritesEnded,
    Alarm,
    Synchronization {
        peer: i64,
    },
    Reconfiguration,
    SessionStarted {
        timeout_ms: i32,
        requested_timeout_ms: i32,
    },
    SessionResumed {
        timeout_ms: i32,
        requested_timeout_ms: i32,
    },
    Disconnected(Disconnection),
    /// A host's lost connections, as summarized by a query. The session and client are the latest.
    RepeatedLosses {
        count: u64,
    },
    /// The reaction to the close of a silent connection.
    CloseObserved {
        reaction: Reaction,
    },
    /// The event has a client only on the member that received the request.
    SessionClosed,
    SessionKilled,
    SessionExpired {
        timeout_ms: Option<i32>,
    },
    Refused {
        reason: Option<RefusalReason>,
    },
    /// An event of a later release.
    #[serde(other)]
    Unknown,
}

/// What a member observed when it left its role.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Trigger {
    Handover,
    /// This leader has handed over because it is shutting down.
    Shutdown,
    /// This leader has handed over to a member with `leader.preferred=true`.
    PreferredLeader,
    LeaderDisconnected,
    /// The same, for a leader that would have announced a clean shutdown.
    LeaderAborted,
    LeaderTimedOut,
    /// `leader.failureTimeoutMs` has elapsed.
    LeaderUnresponsive,
    QuorumLost,
    Paused,
    SlowDisk,
    Reconfiguration,
    #[serde(other)]
    Other,
}

/// The end of a connection whose client had not closed its session.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Disconnection {
    pub reason: DisconnectReason,
    pub timeout_ms: i32,
    /// The time since the last request or ping.
    pub idle_ms: i64,
    /// The time since the connection was opened.
    pub age_ms: i64,
    /// What the server refused, if that is why it dropped the connection.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub refusal: Option<RefusalReason>,
}

/// Why the server refused a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RefusalReason {
    SessionExpired,
    WrongPassword,
    NoLeader,
    ReadOnly,
    /// `leaderServes` is `no`.
    NotServing,
    /// The client has seen a later zxid than this server.
    ClientAhead,
    /// `maxClientCnxns` is reached.
    HostConnectionLimit,
    /// `maxCnxns` is reached.
    ConnectionLimit,
    DescriptorLimit,
    HandshakeLimit,
    TlsHandshake,
    /// The client violated the protocol or a limit, or timed out.
    Violation,
    WrongCredentials,
    /// The client has used none of the required authentication schemes.
    Unauthenticated,
    /// A four-letter word is not in the whitelist.
    NotWhitelisted,
    /// A reason of a later release.
    #[serde(other)]
    Other,
}

/// Why a connection ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum DisconnectReason {
    /// The client, or a proxy or firewall, closed or reset it.
    Lost,
    /// The same, while its responses were waiting for a quorum.
    LostWithoutQuorum,
    /// TCP timed out, or found no route.
    Unreachable,
    Expired,
    Silent,
    Moved,
    /// This member lost its leader or quorum, or is stopping.
    MemberUnavailable,
    /// The server closed it for the reason in the message.
    #[serde(other)]
    Dropped,
}

/// What followed the FIN on a silent connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Reaction {
    Acknowledged,
    Unacknowledged,
    /// The peer sent data, a FIN or a reset.
    Responded,
}

impl EventKind {
    pub const fn refused(reason: RefusalReason) -> Self {
        Self::Refused {
            reason: Some(reason),
        }
    }
}

impl Event {
    /// Creates an event that happens now.
    pub fn new(kind: EventKind, message: impl Into<Cow<'static, str>>) -> Self {
        Self {
            sequence: 0,
            time_ms: wall_ms(),
            kind,
            message: message.into(),
            session: None,
            client: None,
            users: Box::default(),
        }
    }

    pub fn with_session(mut self, session: SessionId) -> Self {
        self.session = (session != SessionId::NONE).then_some(session);
        self
    }

    pub fn with_client(mut self, client: SocketAddr) -> Self {
        self.client = Some(client);
        self
    }

    /// Returns the message, followed by its values. The requested timeout is shown only if it differs.
    pub fn describe(&self) -> String {
        let mut text = self.message.to_string();
        let mut values = self.values();
        if values.requested_timeout_ms == values.timeout_ms {
            values.requested_timeout_ms = None;
        }
        for (name, value) in Values::NAMES.into_iter().zip(values.into_array()) {
            if let Some(value) = value {
                let _ = write!(text, " {name}={value}");
            }
        }
        if !self.users.is_empty() {
            let _ = write!(text, " user={}", self.users.join(" "));
        }
        text
    }

    pub(super) fn log(&self, level: Level) {
        let Values {
            timeout_ms,
            requested_timeout_ms,
            idle_ms,
            leader,
            sid,
        } = self.values();
        macro_rules! log {
            ($level:expr) => {
                // The user is last, because a client chooses it and `history` parses these lines.
                tracing::event!(
                    target: "ox_server::events",
                    $level,
                    client = self.client.map(display),
                    session = self.session.map(display),
                    timeout_ms,
                    requested_timeout_ms,
                    idle_ms,
                    leader,
                    sid,
                    user = (!self.users.is_empty()).then(|| self.users.join(" ")),
                    "{}",
                    self.message
                )
            };
        }
        match level {
            Level::ERROR => log!(Level::ERROR),
            Level::WARN => log!(Level::WARN),
            Level::INFO => log!(Level::INFO),
            _ => log!(Level::DEBUG),
        }
    }

    fn values(&self) -> Values {
        let mut values = Values::default();
        match self.kind {
            EventKind::SessionStarted {
                timeout_ms,
                requested_timeout_ms,
            }
            | EventKind::SessionResumed {
                timeout_ms,
                requested_timeout_ms,
            } => {
                values.timeout_ms = Some(timeout_ms.into());
                values.requested_timeout_ms = Some(requested_timeout_ms.into());
            }
            EventKind::SessionExpired { timeout_ms } => {
                values.timeout_ms = timeout_ms.map(i64::from)
            }
            EventKind::Disconnected(end) => values.idle_ms = Some(end.idle_ms),
            EventKind::ElectionStarted { leader, .. } => values.leader = Some(leader),
            EventKind::Serving { leader, .. } => values.leader = leader,
            EventKind::Synchronization { peer } | EventKind::PeerLost { peer } => {
                values.sid = Some(peer)
            }
            _ => {}
        }
        values
    }
}

/// The numeric fields of a log line.
#[derive(Default)]
struct Values {
    timeout_ms: Option<i64>,
    requested_timeout_ms: Option<i64>,
    idle_ms: Option<i64>,
    leader: Option<i64>,
    sid: Option<i64>,
}

impl Values {
    const NAMES: [&str; 5] = [
        "timeout_ms",
        "requested_timeout_ms",
        "idle_ms",
        "leader",
        "sid",
    ];

    fn into_array(self) -> [Option<i64>; 5] {
        [
            self.timeout_ms,
            self.requested_timeout_ms,
            self.idle_ms,
            self.leader,
            self.sid,
        ]
    }
}

/// Encodes a session ID as text, because JavaScript cannot represent all 64-bit integers.
mod hexadecimal {
    use ox_proto::SessionId;
    use serde::{Deserialize as _, Deserializer, Serialize as _, Serializer, de};

    pub(super) fn serialize<S: Serializer>(
        id: &Option<SessionId>,
        out: S,
    ) -> Result<S::Ok, S::Error> {
        id.map(|id| id.to_string()).serialize(out)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(
        input: D,
    ) -> Result<Option<SessionId>, D::Error> {
        let parse = |text: String| u64::from_str_radix(text.trim_start_matches("0x"), 16);
        let id = Option::<String>::deserialize(input)?.map(parse).transpose();
        Ok(id
            .map_err(de::Error::custom)?
            .map(|id| SessionId(id.cast_signed())))
    }
}
