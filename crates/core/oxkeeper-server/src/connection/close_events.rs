//! Reports why a connection ends. Four-letter words and port probes cause no event.

use std::borrow::Cow;
use std::io::{self, ErrorKind};
use std::time::Duration;

use ox_replica::{ClientMemory, CloseReason as AbortReason, ClosingRejection, DetachReason};
use tracing::Level;

use super::{ClientConnection, CloseReason};
use crate::clients::client::CloseCause;
use crate::events::{DisconnectReason, Disconnection, EventKind, Reaction, RefusalReason};

/// The time within which a reachable host acknowledges a segment, including a delayed ACK.
const MAX_ACK_DELAY: Duration = Duration::from_millis(500);

impl ClientConnection {
    /// Reports the end of the connection. Returns whether it is closed because its client is silent.
    pub(super) fn report_close(&self, error: Option<&CloseReason>) -> bool {
        let (client, context) = (&self.client, &self.context);
        let has_session = client.session_id().is_some();
        if matches!(error, Some(CloseReason::Io(_))) && has_session && !client.is_closing() {
            context.metrics.connection_drop_count.add(1);
        }
        let described = match (client.close_cause(), error) {
            (None, Some(CloseReason::Client(text))) => Some((
                DisconnectReason::Dropped,
                format!("closing connection: {text}").into(),
            )),
            _ if !has_session => None,
            (Some(cause), _) => describe_cause(cause, &context.clients.memory),
            // Some clients do not wait for the response. The session's close has its own event.
            (None, Some(CloseReason::Io(_))) if self.has_requested_close => None,
            (None, Some(CloseReason::Io(error))) => Some(self.describe_loss(error)),
            (None, Some(CloseReason::Stop)) => Some((
                DisconnectReason::MemberUnavailable,
                "closing connection: the server is stopping".into(),
            )),
            (None, None) => Some((
                DisconnectReason::Dropped,
                "closing connection: the client must reconnect".into(),
            )),
        };
        let Some((reason, message)) = described else {
            tracing::debug!(client = %client.address, "connection closed");
            return false;
        };
        let now = context.clock.monotonic_ms();
        let refusal = match (client.close_cause(), error) {
            (None, Some(CloseReason::Client(_))) => Some(RefusalReason::Violation),
            (Some(CloseCause::AuthFailed), _) => Some(RefusalReason::WrongCredentials),
            (Some(CloseCause::Detached(DetachReason::Rejected(rejection))), _) => match rejection {
                ClosingRejection::Unsupported(_) => Some(RefusalReason::Violation),
                ClosingRejection::Unauthenticated => Some(RefusalReason::Unauthenticated),
                ClosingRejection::SessionClosed => None,
            },
            _ => None,
        };
        let kind = if has_session {
            EventKind::Disconnected(Disconnection {
                reason,
                timeout_ms: client.timeout_ms(),
                idle_ms: now - client.last_activity(),
                age_ms: now.0 - client.connect_time() / 1000,
                refusal,
            })
        } else {
            EventKind::Refused { reason: refusal }
        };
        let level = if self.is_evicted() {
            Level::WARN
        } else {
            Level::INFO
        };
        context.events.emit(level, client.new_event(kind, message));
        matches!(reason, DisconnectReason::Expired | DisconnectReason::Silent)
    }

    pub(super) fn is_evicted(&self) -> bool {
        matches!(self.client.close_cause(), Some(CloseCause::Evicted(_)))
    }

    fn describe_loss(&self, error: &io::Error) -> (DisconnectReason, Cow<'static, str>) {
        let now = self.context.clock.monotonic_ms();
        let is_unconfirmed = self.client.lease().is_some_and(|lease| {
            i64::from(lease.timeout_ms) / 2 <= now - lease.confirmed_ms
                && lease.confirmed_ms + i64::from(lease.timeout_ms) / 6
                    < self.client.last_activity()
        });
        let message = || format!("connection lost: {error}").into();
        match error.kind() {
            ErrorKind::TimedOut | ErrorKind::HostUnreachable | ErrorKind::NetworkUnreachable => {
                (DisconnectReason::Unreachable, message())
            }
            _ if is_unconfirmed => (
                DisconnectReason::LostWithoutQuorum,
                "connection lost while waiting for a quorum to confirm the session".into(),
            ),
            ErrorKind::UnexpectedEof => (
                DisconnectReason::Lost,
                "connection lost: closed by the client or a proxy".into(),
            ),
            _ => (DisconnectReason::Lost, message()),
        }
    }

    /// Reports what has followed the FIN, at most `waited` after it was sent.
    pub(super) fn report_reaction(&self, has_input: bool, waited: Duration) {
        let (reaction, message) = match self.socket.is_fin_acknowledged() {
            _ if has_input => (
                Reaction::Responded,
                "the peer responded to the close with data, a FIN or a reset",
            ),
            Some(true) => (
                Reaction::Acknowledged,
                "the peer acknowledged the FIN, but kept its socket open",
            ),
            Some(false) if MAX_ACK_DELAY <= waited => (
                Reaction::Unacknowledged,
                "the peer did not acknowledge the FIN",
            ),
            Some(false) | None => return,
        };
        let event = self
            .client
            .new_event(EventKind::CloseObserved { reaction }, message);
        self.context.events.emit(Level::INFO, event);
    }
}

fn describe_cause(
    cause: CloseCause,
    memory: &ClientMemory,
) -> Option<(DisconnectReason, Cow<'static, str>)> {
    use DisconnectReason::{Dropped, Expired, MemberUnavailable, Moved, Silent};
    let (reason, message) = match cause {
        CloseCause::Evicted(eviction) => {
            let (usage, limits) = (memory.usage(), memory.account_limits());
            let message = format!(
                "closing connection: {eviction}. All clients now hold {} of {} bytes of output, and \
                 {} of {} bytes of input. Deferred requests take {} of {} bytes, and large reads {} of {}",
                usage.output,
                limits.output,
                usage.input,
                limits.input,
                usage.deferred,
                limits.deferred,
                usage.large_reads,
                limits.large_reads
            );
            return Some((Dropped, message.into()));
        }
        CloseCause::Reported => return None,
        CloseCause::Silent => (
            Silent,
            "closing connection: no request or ping was confirmed for two thirds of the session \
             timeout",
        ),
        CloseCause::Requested(message) => (Dropped, message),
        CloseCause::AuthFailed => (Dropped, "closing connection: the credentials were rejected"),
        CloseCause::Detached(reason) => match reason {
            DetachReason::Expired => (Expired, "closing connection: session expired"),
            DetachReason::Moved => (
                Moved,
                "closing connection: session moved to a new connection, or was killed",
            ),
            DetachReason::Rejected(ClosingRejection::Unsupported(code)) => {
                let message = format!("closing connection: operation {code} is not supported");
                return Some((Dropped, message.into()));
            }
            DetachReason::Rejected(ClosingRejection::Unauthenticated) => {
                (Dropped, "closing connection: authentication is required")
            }
            DetachReason::Rejected(ClosingRejection::SessionClosed) => return None,
            DetachReason::Aborted(reason) => (MemberUnavailable, describe_abort(reason)),
        },
    };
    Some((reason, message.into()))
}

fn describe_abort(reason: AbortReason) -> &'static str {
    match reason {
        AbortReason::SessionChanged => {
            "closing connection: the session moved or expired during an election"
        }
        AbortReason::NoQuorum => "closing connection: no quorum confirmed the session in time",
        AbortReason::DataReplaced => {
            "closing connection: this server lost its leader, and had to replace or reload its data"
        }
        AbortReason::Reconfiguration => {
            "closing connection: this server lost its leader during the client's reconfig request"
        }
        AbortReason::BufferFull => {
            "closing connection: this server lost its leader, and too much output waited for the next"
        }
        AbortReason::NotServing => {
            "closing connection: this server became the leader, and leaderServes is no"
        }
        AbortReason::Unsupported | AbortReason::Timeout | AbortReason::OtherEpoch => {
            "closing connection: this server lost its leader"
        }
    }
}
