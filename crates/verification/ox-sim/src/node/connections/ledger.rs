//! The simulator's own record of what a connection holds and waits for. The checks compare it with the
//! server's accounts and evictions.

use ox_replica::{AccountKind, ClientRequest, ConnectionAction, ConnectionState};

#[derive(Default)]
pub(super) struct Ledger {
    /// The size of the input that has been received, but not decoded.
    pub(super) deferred_bytes: usize,
    /// The most that the requests have taken since their charge was last brought up to date.
    peak_request_bytes: usize,
    /// Whether the connection is in a long wait, so that its charges are up to date.
    is_settled: bool,
    /// Whether the core has had requests since the connection last slept without any.
    pub(super) may_have_window: bool,
    /// The account in whose queue the connection waited when it last chose an action.
    pub(super) awaited_memory: Option<AccountKind>,
    /// Whether the connection has received since its input was last held.
    pub(super) has_received: bool,
    send_queue_bytes: usize,
    /// Whether the client has read something since the last activity check.
    has_read: bool,
    /// When the client last read something, or had nothing to read.
    read_at: i64,
    /// Like `read_at`, as far as the server can know from its writes and its activity checks.
    pub(super) progressed_at: i64,
}

impl Ledger {
    fn request_bytes(&self, protocol: &ConnectionState) -> usize {
        let queued = protocol
            .newest_requests(0)
            .map(|request| request.size + size_of::<ClientRequest>());
        self.deferred_bytes + protocol.partial_packet().len() + queued.sum::<usize>()
    }

    /// Returns the least and the most that may be charged for the requests.
    pub(super) fn request_charge(&self) -> (usize, usize) {
        let most = self.peak_request_bytes;
        (if self.is_settled { most } else { 0 }, most)
    }

    pub(super) fn on_decoded(&mut self, protocol: &ConnectionState) {
        self.peak_request_bytes = self.peak_request_bytes.max(self.request_bytes(protocol));
    }

    pub(super) fn on_action(
        &mut self,
        protocol: &ConnectionState,
        in_core: usize,
        action: &ConnectionAction,
    ) {
        self.on_decoded(protocol);
        self.is_settled = false;
        match *action {
            ConnectionAction::Receive(_) => self.has_received = true,
            ConnectionAction::HoldInput => self.has_received = false,
            _ => {}
        }
        match *action {
            ConnectionAction::AwaitActivity { .. } | ConnectionAction::HoldInput => {
                self.on_wait(protocol, 0);
                self.may_have_window = in_core > 0;
            }
            ConnectionAction::AwaitConfirmation | ConnectionAction::AwaitRateLimit => {
                self.on_wait(protocol, 0)
            }
            ConnectionAction::Submit(_) | ConnectionAction::EstimateAndSubmit => {
                self.may_have_window = true;
            }
            _ => {}
        }
    }

    /// Records a wait for which the charge must be exact, with `submitted_bytes` outside the queue.
    pub(super) fn on_wait(&mut self, protocol: &ConnectionState, submitted_bytes: usize) {
        self.is_settled = true;
        self.peak_request_bytes = self.request_bytes(protocol) + submitted_bytes;
    }

    /// Records that the connection has given up its flow, and with it most of its charges.
    pub(super) fn on_closing(&mut self) {
        self.is_settled = false;
        self.may_have_window = false;
        self.awaited_memory = None;
    }

    pub(super) fn observe_send_queue(&mut self, now: i64, bytes: usize) {
        let has_shrunk = bytes < std::mem::replace(&mut self.send_queue_bytes, bytes);
        self.has_read |= has_shrunk;
        if bytes == 0 || has_shrunk {
            self.read_at = now;
        }
    }

    /// Records an activity check, and returns whether the client has read since the previous one.
    pub(super) fn on_check(&mut self) -> bool {
        self.progressed_at = self.progressed_at.max(self.read_at);
        std::mem::take(&mut self.has_read)
    }

    /// Records that the socket has accepted `count` bytes.
    pub(super) fn on_write(&mut self, now: i64, count: usize, send_queue: usize) {
        if count > 0 {
            self.progressed_at = now;
        }
        self.send_queue_bytes = send_queue;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shrinking_send_queue_is_progress_from_the_next_check_on() {
        let mut ledger = Ledger::default();
        ledger.observe_send_queue(10, 500);
        ledger.observe_send_queue(20, 400);
        assert_eq!(ledger.progressed_at, 0);
        assert!(ledger.on_check());
        assert_eq!(ledger.progressed_at, 20);
    }
}
