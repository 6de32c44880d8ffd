//! Decides when a connection renews its session, and when it warns a silent client.
//!
//! A request counts when it arrives, and again when it runs after a wait. Waiting never counts. While
//! the socket is not being read, the growth of its receive queue reveals the client's pings. Receiving
//! a large response counts too, because some clients do not ping meanwhile. A large send buffer is
//! reported as writable only rarely, so the shrinking of its queue counts as receiving.
//!
//! Invariant: a connection is closed after two thirds of the timeout if its pings cannot arrive, or if it
//! is silent, has a lease and its output is backed up. A client's own timer is no substitute, because
//! kazoo's does not run while it sends. Output alone is no reason, because it makes some clients postpone
//! their ping.

use ox_proto::time::{MonotonicMs, earlier};

use super::driver::ConnectionDriver;
use crate::flow_control::limits::{CHECK_INTERVAL, MAX_SILENCE};
use crate::flow_control::stalls::{MAX_CHECK_INTERVAL_MS, StallTimer};
use crate::sessions::lease::MIN_INTERVAL_MS;

/// Why a session has not been renewed for two thirds of its timeout.
#[derive(Clone, Copy, Debug)]
pub(super) enum Silence {
    /// The receive queue is full, so only a new connection can keep the session.
    Unread,
    /// The client neither sends nor keeps up with its output.
    Backlog,
}

#[derive(Debug, Default)]
pub(super) struct ActivityMonitor {
    /// Whether the session has been renewed since the last wait.
    is_renewed: bool,
    /// The size of the receive queue at the last check, or 0 after a read.
    unread_bytes: usize,
    /// The size of the send queue at the last check.
    unacknowledged_bytes: usize,
    /// Whether the socket has accepted output since the last check.
    has_sent: bool,
    /// Whether the socket is full, and takes the rest of a response only as the client receives.
    is_downloading: bool,
    download_stall: StallTimer,
    /// Since when the receive queue may have been full, without any sign of the client.
    blocked_since: Option<MonotonicMs>,
    next_input_check: Option<MonotonicMs>,
    next_silence_check: Option<MonotonicMs>,
}

impl ActivityMonitor {
    /// Renews the session, because a request has arrived or is running.
    #[inline]
    pub(super) fn on_request(&mut self, driver: &mut impl ConnectionDriver) {
        if !std::mem::replace(&mut self.is_renewed, true) {
            self.blocked_since = None;
            driver.renew_session();
        }
    }

    /// As in Apache ZooKeeper, authentication and partial packets do not count, except those of a
    /// multiRead above the packet limit, and any input behind a queued request.
    #[inline]
    pub(super) fn on_received(&mut self, driver: &mut impl ConnectionDriver) {
        self.unread_bytes = 0;
        let protocol = driver.protocol();
        if protocol.has_queued_requests() || 0 < protocol.large_read_bytes() {
            self.on_request(driver);
        }
    }

    /// Renews the session if the `count` bytes that were sent continue a response.
    #[inline]
    pub(super) fn on_sent(
        &mut self,
        driver: &mut impl ConnectionDriver,
        count: usize,
        has_unsent_response: bool,
    ) {
        let was_downloading = std::mem::replace(&mut self.is_downloading, has_unsent_response);
        if count > 0 {
            self.has_sent = true;
            if was_downloading {
                self.on_request(driver);
            }
        }
    }

    #[inline]
    pub(super) fn on_wait(&mut self) {
        self.is_renewed = false;
    }

    #[inline]
    pub(super) fn schedule_check(
        &mut self,
        driver: &impl ConnectionDriver,
        is_idle: bool,
    ) -> Option<MonotonicMs> {
        if !is_idle && self.next_input_check.is_none() {
            let interval = CHECK_INTERVAL.of_ms(driver.session_timeout_ms());
            self.next_input_check = Some(driver.now() + interval.clamp(1, MAX_CHECK_INTERVAL_MS));
        }
        earlier(self.next_input_check, self.next_silence_check)
    }

    /// Renews the session if the client is active. Returns whether it has stopped reading its output.
    pub(super) fn on_check_due(&mut self, driver: &mut impl ConnectionDriver) -> bool {
        self.is_renewed = false;
        (self.next_input_check, self.next_silence_check) = (None, None);
        let send_queue = driver.unacknowledged_bytes();
        let queued = send_queue.unwrap_or(0);
        let has_shrunk = queued < std::mem::replace(&mut self.unacknowledged_bytes, queued);
        let has_sent = std::mem::take(&mut self.has_sent);
        let has_drained = has_shrunk && driver.is_writing();
        if has_drained && self.is_downloading {
            self.on_request(driver);
        }
        self.check_input(driver, has_sent || has_drained);
        // With an empty send queue, it is the server that holds back the output.
        let is_stalled = driver.is_writing() && !has_sent && !has_shrunk && send_queue != Some(0);
        let stalled_ms = self.download_stall.observe(driver.now(), is_stalled);
        stalled_ms >= driver.protocol().flow_limits.stall_timeout_ms
    }

    fn check_input(&mut self, driver: &mut impl ConnectionDriver, has_sent: bool) {
        let unread = driver.unread_bytes();
        let has_new_input = std::mem::replace(&mut self.unread_bytes, unread) < unread;
        // A client whose requests fill the receive queue cannot ping, but it can read.
        let may_be_blocked = driver.protocol().flow_limits.free_input_bytes <= unread;
        let blocked_since = self.blocked_since.take();
        if has_new_input || may_be_blocked && has_sent && driver.is_writing() {
            driver.renew_session();
        } else if may_be_blocked {
            self.blocked_since = blocked_since.or(Some(driver.now()));
        }
    }

    /// Returns why the connection must be closed now, if it must.
    pub(super) fn check_silence(&mut self, driver: &impl ConnectionDriver) -> Option<Silence> {
        // Only a connection with a lease is reset in time if it has a backlog.
        let has_backlog = driver.is_writing() && driver.lease().is_some();
        let silence = if self.blocked_since.is_some() {
            Silence::Unread
        } else if has_backlog {
            Silence::Backlog
        } else {
            return None;
        };
        let deadline = warning_time(driver, self.silent_since(driver)?);
        if driver.now() < deadline {
            self.next_silence_check = Some(deadline);
            return None;
        }
        Some(silence)
    }

    /// Returns the last known activity of a client that is owed a warning.
    #[inline]
    fn silent_since(&self, driver: &impl ConnectionDriver) -> Option<MonotonicMs> {
        driver
            .lease()
            .map(|lease| lease.confirmed_ms)
            .or(self.blocked_since)
    }
}

/// If the quorum is silent, rather than the client, the core closes the connection first and counts it.
fn warning_time(driver: &impl ConnectionDriver, silent_since: MonotonicMs) -> MonotonicMs {
    silent_since + MAX_SILENCE.of_ms(driver.session_timeout_ms()) + MIN_INTERVAL_MS
}
