//! Limits the log lines that clients can cause. Expiries and ensemble events are never limited.
//!
//! Invariants: every suppressed line is counted in a summary; memory does not grow with the number
//! of hosts; one host cannot use up the lines of the others.

use std::collections::HashMap;
use std::net::IpAddr;
use std::time::{Duration, Instant};

use super::event::{Event, EventKind};
use super::rings::Category;

/// The time from the first suppressed line to the summary.
const SUMMARY_DELAY: Duration = Duration::from_secs(60);

/// The number of events in one window up to which a host is quiet.
const QUIET_EVENTS: u64 = 10;

/// The size of each table of hosts. Other hosts count as quiet.
const MAX_HOSTS: usize = 1024;

/// The number of lines of one kind that are logged in a window.
struct Limits {
    window: Duration,
    per_host: u64,
    /// Replaces `per_host` for a host that was not quiet in the previous window.
    per_busy_host: u64,
    /// The total above which only quiet hosts are logged.
    shared: u64,
    total: u64,
}

/// For sessions that start, and that their clients close. This allows about 25 MB per day.
const CLEAN: Limits = Limits {
    window: Duration::from_secs(600),
    per_host: 60,
    per_busy_host: 1,
    shared: 250,
    total: 500,
};

/// For the first change to a znode by a session whose start was suppressed. A few hosts can use about
/// 13 MB per day, and many quiet ones 50 MB.
const WRITERS: Limits = Limits {
    window: Duration::from_secs(600),
    per_host: 100,
    per_busy_host: 100,
    shared: 500,
    total: 2000,
};

/// For moves, disconnections and refusals, which are needed to explain an incident.
const ABNORMAL: Limits = Limits {
    window: Duration::from_secs(10),
    per_host: 500,
    per_busy_host: 500,
    shared: 500,
    total: 600,
};

#[derive(Clone, Copy, Default)]
struct Host {
    events: u64,
    was_busy: bool,
}

/// The lines of one kind in the current window.
#[derive(Default)]
struct Window {
    start: Option<Instant>,
    lines: u64,
    hosts: HashMap<Option<IpAddr>, Host>,
}

impl Window {
    fn admit(&mut self, limits: &Limits, address: Option<IpAddr>, now: Instant) -> bool {
        let age = now.saturating_duration_since(*self.start.get_or_insert(now));
        if limits.window <= age {
            let is_adjacent = age < limits.window * 2;
            self.hosts.retain(|_, host| {
                host.was_busy = is_adjacent && QUIET_EVENTS < std::mem::take(&mut host.events);
                host.was_busy
            });
            self.start = Some(now);
            self.lines = 0;
        }
        let mut untracked = Host::default();
        let host = if self.hosts.len() < MAX_HOSTS {
            self.hosts.entry(address).or_default()
        } else {
            self.hosts.get_mut(&address).unwrap_or(&mut untracked)
        };
        host.events += 1;
        let own_limit = if host.was_busy {
            limits.per_busy_host
        } else {
            limits.per_host
        };
        let is_quiet = !host.was_busy && host.events <= QUIET_EVENTS;
        let global_limit = if is_quiet {
            limits.total
        } else {
            limits.shared
        };
        let is_admitted = host.events <= own_limit && self.lines < global_limit;
        self.lines += u64::from(is_admitted);
        is_admitted
    }
}

/// The lines that were suppressed since the last summary.
#[derive(Default)]
struct Suppressed {
    since: Option<Instant>,
    starts: u64,
    closes: u64,
    refusals: u64,
    last_host: Option<IpAddr>,
}

#[derive(Default)]
pub(super) struct FloodLimiter {
    starts: Window,
    closes: Window,
    resumptions: Window,
    disconnections: Window,
    refusals: Window,
    writers: Window,
    suppressed: Suppressed,
}

impl FloodLimiter {
    /// Counts an event, and returns whether it gets its own line.
    pub(super) fn admit(&mut self, event: &Event, now: Instant) -> bool {
        let suppressed = &mut self.suppressed;
        let (window, limits, count) = match event.kind {
            _ if Category::of(event) != Category::Session => return true,
            EventKind::SessionStarted { .. } => (&mut self.starts, &CLEAN, &mut suppressed.starts),
            EventKind::SessionClosed => (&mut self.closes, &CLEAN, &mut suppressed.closes),
            EventKind::SessionResumed { .. } => {
                (&mut self.resumptions, &ABNORMAL, &mut suppressed.starts)
            }
            EventKind::Refused { .. } => (&mut self.refusals, &ABNORMAL, &mut suppressed.refusals),
            _ => (&mut self.disconnections, &ABNORMAL, &mut suppressed.closes),
        };
        let host = host_of(event);
        if window.admit(limits, host, now) {
            return true;
        }
        *count += 1;
        suppressed.since.get_or_insert(now);
        suppressed.last_host = host;
        false
    }

    /// Returns whether a session's suppressed start gets a line now that the session writes.
    pub(super) fn admit_writer(&mut self, event: &Event, now: Instant) -> bool {
        self.writers.admit(&WRITERS, host_of(event), now)
    }

    pub(super) fn on_tick(&mut self, now: Instant) {
        if self
            .suppressed
            .since
            .is_some_and(|since| since + SUMMARY_DELAY <= now)
        {
            self.log_summary();
        }
    }

    pub(super) fn log_summary(&mut self) {
        let suppressed = std::mem::take(&mut self.suppressed);
        if suppressed.since.is_some() {
            tracing::info!(
                starts = suppressed.starts,
                closes = suppressed.closes,
                refusals = suppressed.refusals,
                last_host = suppressed.last_host.map(display),
                "suppressed messages about clients; see 'oxkeeper cluster events --client'"
            );
        }
    }
}

fn host_of(event: &Event) -> Option<IpAddr> {
    event.client.map(|client| client.ip().to_canonical())
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use ox_proto::SessionId;

    use super::*;

    const STARTED: EventKind = EventKind::SessionStarted {
        timeout_ms: 4000,
        requested_timeout_ms: 4000,
    };
    const REFUSED: EventKind = EventKind::Refused { reason: None };
    const RESUMED: EventKind = EventKind::SessionResumed {
        timeout_ms: 4000,
        requested_timeout_ms: 4000,
    };

    /// Returns the number of lines for `count` events of one host.
    fn send(
        limiter: &mut FloodLimiter,
        kind: EventKind,
        host: u32,
        count: usize,
        now: Instant,
    ) -> usize {
        let event = Event::new(kind, "")
            .with_session(SessionId(1))
            .with_client((Ipv4Addr::from(host), 1).into());
        (0..count).filter(|_| limiter.admit(&event, now)).count()
    }

    #[test]
    fn each_class_is_limited_per_window_but_expiries_are_not() {
        let mut limiter = FloodLimiter::default();
        let start = Instant::now();
        for (kind, now, lines) in [
            (REFUSED, start, 500),
            (STARTED, start, 60),
            (EventKind::SessionClosed, start, 60),
            (RESUMED, start, 500),
            (EventKind::SessionExpired { timeout_ms: None }, start, 600),
            (REFUSED, start + ABNORMAL.window / 2, 0),
            (REFUSED, start + ABNORMAL.window, 500),
            (STARTED, start + ABNORMAL.window, 0),
        ] {
            assert_eq!(send(&mut limiter, kind, 1, 600, now), lines, "{kind:?}");
        }
    }

    #[test]
    fn sustained_churn_is_summarized_until_the_host_calms_down() {
        let mut limiter = FloodLimiter::default();
        let start = Instant::now();
        for (window, sessions, lines) in [
            (0, 12_000, 60),
            (1, 12_000, 1),
            (2, 10, 1),
            (3, 10, 10),
            (4, 60, 60),
            // An idle window also ends the churn.
            (6, 60, 60),
        ] {
            let now = start + CLEAN.window * window;
            assert_eq!(
                send(&mut limiter, STARTED, 1, sessions, now),
                lines,
                "window {window}"
            );
        }
    }

    #[test]
    fn busy_hosts_do_not_hide_a_quiet_host() {
        for kind in [STARTED, EventKind::SessionClosed, RESUMED, REFUSED] {
            let mut limiter = FloodLimiter::default();
            let start = Instant::now();
            for now in [start, start + CLEAN.window] {
                for host in 1..=8 {
                    send(&mut limiter, kind, host, 1000, now);
                }
                assert_eq!(send(&mut limiter, kind, 99, 10, now), 10, "{kind:?}");
            }
        }
    }

    #[test]
    fn many_hosts_are_bounded_in_lines_and_memory() {
        let mut limiter = FloodLimiter::default();
        let start = Instant::now();
        for now in [start, start + CLEAN.window] {
            let lines = (0..10_000).map(|host| send(&mut limiter, STARTED, host, 1, now));
            assert_eq!(lines.sum::<usize>(), 500);
            assert_eq!(limiter.starts.hosts.len(), MAX_HOSTS);
        }
    }

    #[test]
    fn writers_have_their_own_bounded_limit() {
        let mut limiter = FloodLimiter::default();
        let now = Instant::now();
        send(&mut limiter, STARTED, 1, 1000, now);
        let mut write = |host: u32| {
            let event = Event::new(STARTED, "").with_client((Ipv4Addr::from(host), 1).into());
            limiter.admit_writer(&event, now)
        };
        assert_eq!((0..1000).filter(|_| write(1)).count(), 100);
        assert_eq!((2..10_000).filter(|host| write(*host)).count(), 1900);
    }

    #[test]
    fn summary_follows_the_first_suppressed_line() {
        let mut limiter = FloodLimiter::default();
        let start = Instant::now();
        send(&mut limiter, STARTED, 1, 70, start);
        send(&mut limiter, STARTED, 1, 5, start + SUMMARY_DELAY / 2);
        limiter.on_tick(start + SUMMARY_DELAY / 2);
        assert_eq!(limiter.suppressed.starts, 15);
        limiter.on_tick(start + SUMMARY_DELAY);
        assert_eq!(limiter.suppressed.starts, 0);
    }
}
