//! A connection's record, as it is sent to other members and to operators. Times are in Unix
//! milliseconds.

use std::net::SocketAddr;

use ox_proto::{ErrorCode, OpCode, SessionId};
use ox_replica::{Denial, FailureDetail, RequestFailure, ShortPath};
use serde::{Deserialize, Serialize};

use super::RequestRecord;
use super::record::{FailureEntry, RequestEntry};
use crate::clock::{ServerClock, wall_ms};

/// What a connection has asked and been told.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ConnectionReport {
    pub session: String,
    pub address: SocketAddr,
    pub since_ms: i64,
    /// `None` while the connection is open.
    pub closed_ms: Option<i64>,
    pub timeout_ms: i32,
    pub requested_timeout_ms: i32,
    /// The number of requests received, without pings.
    pub requests: u64,
    pub unanswered: u64,
    pub oldest_unanswered: Option<RecentEntry>,
    /// The output that has not been written to the socket.
    pub unsent_bytes: usize,
    /// Whether the server is not reading the socket.
    pub is_read_paused: bool,
    /// The number of watches that ended with the connection, if that is known and not 0.
    pub watches_at_close: Option<usize>,
    pub latency_mean_ms: u64,
    pub latency_max_ms: u64,
    /// The last requests and watch events, oldest first.
    pub recent: Vec<RecentEntry>,
    /// The last distinct failures, oldest first.
    pub failures: Vec<FailureReport>,
    pub traffic: Option<Traffic>,
    /// The users that the client has authenticated as, each as `scheme:name`.
    pub users: Vec<String>,
    /// Whether the connection has ended with a closeSession.
    pub is_session_closed: bool,
}

/// The totals of a connection. Bytes are counted before compression and encryption.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct Traffic {
    pub received_bytes: u64,
    pub sent_bytes: u64,
    pub watch_events: u64,
}

/// A request or a watch event.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RecentEntry {
    /// When the request arrived, or the event was queued.
    pub time_ms: i64,
    /// The name of the operation, or `notification` for a watch event.
    pub operation: String,
    pub sets_watch: bool,
    pub path: Option<String>,
    /// The name of the result code or of the event's type, or `None` if there is no response yet.
    pub result: Option<String>,
    /// The size of the response, as `jute.maxbuffer` counts it.
    pub response_bytes: Option<u32>,
}

/// The repetitions of one failure. The details are those of the latest.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct FailureReport {
    pub operation: String,
    /// The failed operation of a multi, and its position, counted from 1.
    pub multi_operation: Option<String>,
    pub multi_position: Option<u64>,
    pub path: Option<String>,
    pub error: String,
    pub count: u64,
    pub first_ms: i64,
    pub last_ms: i64,
    pub sent_version: Option<i32>,
    pub znode_version: Option<i32>,
    /// The session whose ephemeral znode was in the way of a create.
    pub owner: Option<String>,
    /// The reason for `NoAuth`.
    pub denial: Option<DenialReason>,
    /// The size of a request that has closed the connection because it exceeds `jute.maxbuffer`.
    pub request_bytes: Option<u32>,
    /// The code of an unsupported operation.
    pub operation_code: Option<i32>,
}

/// Why an ACL has denied a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum DenialReason {
    Unauthenticated,
    OtherPassword,
    NotPermitted,
    /// A reason of a later release.
    #[serde(other)]
    Other,
}

/// The paths whose failures a query asks for.
#[derive(Clone, Copy)]
pub struct PathScope<'a> {
    pub path: &'a str,
    pub includes_descendants: bool,
}

impl PathScope<'_> {
    fn contains(self, failure: &RequestFailure) -> bool {
        if self.includes_descendants {
            failure.is_in_subtree(self.path)
        } else {
            failure.is_on_path(self.path)
        }
    }
}

/// The facts about a connection that are not in its record.
#[derive(Clone, Debug)]
pub(crate) struct ConnectionSummary {
    pub(crate) session: SessionId,
    pub(crate) address: SocketAddr,
    pub(crate) since_ms: i64,
    pub(crate) closed_ms: Option<i64>,
    pub(crate) timeout_ms: i32,
    pub(crate) requested_timeout_ms: i32,
    pub(crate) unsent_bytes: usize,
    pub(crate) is_read_paused: bool,
    pub(crate) watches_at_close: Option<usize>,
    pub(crate) latency_mean_ms: u64,
    pub(crate) latency_max_ms: u64,
    pub(crate) received_bytes: u64,
    pub(crate) sent_bytes: u64,
    pub(crate) users: Vec<String>,
    pub(crate) is_session_closed: bool,
}

/// Converts the times of a record.
#[derive(Clone, Copy)]
pub(crate) struct WallClock {
    startup_ms: i64,
}

impl WallClock {
    pub(crate) fn new(clock: ServerClock) -> Self {
        Self {
            startup_ms: wall_ms() - clock.monotonic_ms().0,
        }
    }

    fn convert(self, micros: i64) -> i64 {
        self.startup_ms + micros / 1000
    }
}

impl ConnectionReport {
    pub(crate) fn new(
        summary: ConnectionSummary,
        record: &RequestRecord,
        clock: WallClock,
    ) -> Self {
        let requests = record.requests().map(|(request, is_answered)| {
            let entry = RecentEntry::of_request(request, is_answered, clock);
            (request.received, entry)
        });
        let events = record.events().map(|event| {
            let entry = RecentEntry {
                time_ms: clock.convert(event.queued),
                operation: OpCode::Notification.name().to_owned(),
                sets_watch: false,
                path: path_text(&event.path),
                result: event.kind.map(|kind| format!("{kind:?}")),
                response_bytes: None,
            };
            (event.queued, entry)
        });
        // An oversized request is never decoded, so it is only among the failures.
        let oversized = record.failures().iter().filter_map(|entry| {
            let failure = &entry.latest;
            let is_oversized = matches!(failure.detail, Some(FailureDetail::TooLarge(_)));
            let request = is_oversized.then(|| RecentEntry {
                time_ms: clock.convert(entry.last),
                operation: operation_name(failure.op),
                sets_watch: false,
                path: path_text(&failure.path),
                result: Some(result_name(failure.error)),
                response_bytes: None,
            })?;
            Some((entry.last, request))
        });
        let mut recent: Vec<_> = requests.chain(events).chain(oversized).collect();
        recent.sort_by_key(|(micros, _)| *micros);
        let oldest = record.oldest_unanswered();
        let failures = record.failures().iter();
        Self {
            session: summary.session.to_string(),
            address: summary.address,
            since_ms: summary.since_ms,
            closed_ms: summary.closed_ms,
            timeout_ms: summary.timeout_ms,
            requested_timeout_ms: summary.requested_timeout_ms,
            requests: record.request_count(),
            unanswered: record.unanswered_count(),
            oldest_unanswered: oldest.map(|oldest| RecentEntry::of_request(oldest, false, clock)),
            unsent_bytes: summary.unsent_bytes,
            is_read_paused: summary.is_read_paused,
            watches_at_close: summary.watches_at_close,
            latency_mean_ms: summary.latency_mean_ms,
            latency_max_ms: summary.latency_max_ms,
            recent: recent.into_iter().map(|(_, entry)| entry).collect(),
            failures: Vec::from_iter(failures.map(|failure| FailureReport::new(failure, clock))),
            traffic: Some(Traffic {
                received_bytes: summary.received_bytes,
                sent_bytes: summary.sent_bytes,
                watch_events: record.event_count(),
            }),
            users: summary.users,
            is_session_closed: summary.is_session_closed,
        }
    }

    /// Corrects all times for a clock that is `offset_ms` ahead.
    pub fn align_clock(&mut self, offset_ms: i64) {
        let entries = self.recent.iter_mut().chain(&mut self.oldest_unanswered);
        let failures = (self.failures.iter_mut())
            .flat_map(|failure| [&mut failure.first_ms, &mut failure.last_ms]);
        let times = entries.map(|entry| &mut entry.time_ms).chain(failures);
        for time in times.chain([&mut self.since_ms]).chain(&mut self.closed_ms) {
            *time = time.saturating_sub(offset_ms);
        }
    }
}

impl RecentEntry {
    fn of_request(request: &RequestEntry, is_answered: bool, clock: WallClock) -> Self {
        Self {
            time_ms: clock.convert(request.received),
            operation: operation_name(request.op),
            sets_watch: request.sets_watch,
            path: path_text(&request.path),
            result: is_answered.then(|| result_name(request.result)),
            response_bytes: is_answered.then(|| request.response_bytes()),
        }
    }
}

impl FailureReport {
    fn new(entry: &FailureEntry, clock: WallClock) -> Self {
        let failure = &entry.latest;
        let mut report = Self {
            operation: operation_name(failure.op),
            multi_operation: failure.multi_op.map(|(_, op)| operation_name(op)),
            multi_position: failure.multi_op.map(|(index, _)| u64::from(index) + 1),
            path: path_text(&failure.path),
            error: result_name(failure.error),
            count: entry.count,
            first_ms: clock.convert(entry.first),
            last_ms: clock.convert(entry.last),
            sent_version: None,
            znode_version: None,
            owner: None,
            denial: None,
            request_bytes: None,
            operation_code: None,
        };
        match failure.detail {
            Some(FailureDetail::Version { sent, actual }) => {
                report.sent_version = Some(sent);
                report.znode_version = actual;
            }
            Some(FailureDetail::Owner(owner)) => report.owner = Some(owner.to_string()),
            Some(FailureDetail::Denied(denial)) => {
                report.denial = Some(match denial {
                    Denial::Unauthenticated => DenialReason::Unauthenticated,
                    Denial::OtherPassword => DenialReason::OtherPassword,
                    Denial::NotPermitted => DenialReason::NotPermitted,
                });
            }
            Some(FailureDetail::TooLarge(bytes)) => report.request_bytes = Some(bytes),
            Some(FailureDetail::Unsupported(code)) => report.operation_code = Some(code),
            None => {}
        }
        report
    }

    pub(crate) fn find_in<'a>(
        record: &'a RequestRecord,
        clock: WallClock,
        scope: PathScope<'a>,
    ) -> impl Iterator<Item = Self> + 'a {
        let failures = record.failures().iter();
        let found = failures.filter(move |failure| scope.contains(&failure.latest));
        found.map(move |failure| Self::new(failure, clock))
    }
}

fn operation_name(op: OpCode) -> String {
    match op {
        OpCode::Error => "unknown".to_owned(),
        _ => op.name().to_owned(),
    }
}

/// The variants have the names that the client libraries print.
fn result_name(result: ErrorCode) -> String {
    format!("{result:?}")
}

fn path_text(path: &ShortPath) -> Option<String> {
    (!path.is_empty()).then(|| path.to_string())
}
