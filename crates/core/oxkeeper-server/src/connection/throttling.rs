//! Applies the configured throttles to connect requests and to requests for the core.
//!
//! Invariant: a client's requests stay in order; if one is dropped, the connection is closed.
//! Source: `RequestThrottler.java`, `ZooKeeperServer.processConnectRequest`; operations.md 8.2 to
//! 8.4.

use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use ox_config::RequestThrottleSettings;
use ox_proto::{ConnectRequest, ErrorCode, OpCode, SessionId};
use ox_replica::{
    ClientRequest, ConnectionFlow, LargeRequestReservation, RequestPayload, RequestRejection,
    Submission,
};
use ox_session::LocalSessions;
use tokio::sync::mpsc::error::TrySendError;
use tokio::time::{sleep, timeout};

use super::{ClientConnection, CloseReason, server_is_stopping};
use crate::clients::message::CoreMessage;
use crate::clock::ms_from_micros;
use crate::context::ServerContext;
use crate::throttle::connections::SessionRequest;
use crate::throttle::requests::RequestThrottle;
use crate::throttle::wait_for_part;

impl ClientConnection {
    /// Checks a connect request against the connection throttle.
    pub(super) fn acquire_connection_tokens(
        &self,
        request: &ConnectRequest,
    ) -> Result<(), CloseReason> {
        let metrics = &self.context.metrics;
        let Some(throttle) = &*self.context.throttles.connections.read() else {
            metrics.connection_token_deficit.record(0);
            return Ok(());
        };
        let ensemble = self.context.config.ensemble.as_ref();
        let local_sessions = ensemble.map(|own| own.settings.local_sessions);
        let wish = match (request.session_id, local_sessions) {
            (SessionId::NONE, None | Some(LocalSessions::Off)) => SessionRequest::GlobalSession,
            (SessionId::NONE, Some(_)) => SessionRequest::LocalSession,
            _ => SessionRequest::Renewal,
        };
        let now = self.context.clock.now().monotonic_ms;
        let Some(missing) = throttle.try_admit(wish, now.0, rand::random()) else {
            metrics.connection_rejected.add(1);
            return Err(CloseReason::Client(
                "Client hits connection limiting threshold".into(),
            ));
        };
        let missing = u64::try_from(missing).unwrap_or(0);
        metrics.connection_token_deficit.record(missing);
        Ok(())
    }

    /// Applies the rate rules to newly received requests, skipping the first `already_checked`
    /// requests. A request is rejected if the required delay would make its client time out.
    #[inline(never)]
    pub(super) fn apply_rate_limits(&mut self, already_checked: usize) {
        let rules = &self.context.throttles.rules;
        let longest = i64::from(self.client.timeout_ms()) * 1000 / 3;
        let now = self.context.clock.elapsed_micros();
        let (mut due, mut is_restoring) = (self.due, false);
        for request in self.protocol.queued_requests_after(already_checked) {
            is_restoring |= restores_client_state(request.op);
            if !may_be_throttled(request) {
                continue;
            }
            let mut operations = Vec::new();
            let work = &request.work;
            work.for_each_operation(|operation| operations.push(operation));
            match rules.try_admit(&request.ids, &operations, now, longest) {
                Some(wait) => due = due.max(now + wait),
                None => {
                    request.work = throttled_error_payload();
                    self.context.metrics.throttled_ops.add(1);
                }
            }
        }
        // A wait holds all queued requests. These have been charged, so later ones wait instead.
        if !is_restoring {
            self.due = due;
        }
    }

    /// Waits until the delay imposed by the rate limits has elapsed.
    pub(super) async fn wait_for_rate_limit(
        &mut self,
        flow: &mut ConnectionFlow,
    ) -> io::Result<()> {
        self.context.metrics.request_throttle_wait_count.add(1);
        let left = u64::try_from(self.due - self.context.clock.elapsed_micros()).unwrap_or(0);
        self.wait_while_sending(flow, sleep(Duration::from_micros(left)))
            .await
    }

    /// Submits requests to the core, splitting them into groups so that the limit on
    /// outstanding requests is not exceeded.
    pub(super) async fn submit_requests(
        &mut self,
        flow: &mut ConnectionFlow,
        context: &ServerContext,
        mut requests: Vec<ClientRequest>,
    ) -> Result<(), CloseReason> {
        while !requests.is_empty() {
            let mut later = Vec::new();
            if let Some(throttle) = &context.throttles.requests {
                let places =
                    Box::pin(self.wait_for_throttle_slots(flow, throttle, &requests)).await?;
                later = requests.split_off(places);
                let waited = context.clock.elapsed_micros() - requests[0].received;
                let waits = &context.metrics.request_throttle_queue_time_ms;
                waits.record_fractional_ms(waited.unsigned_abs(), places as u64);
                self.reject_expired_requests(&throttle.settings, &mut requests);
            }
            self.client.on_requests_submitted(requests.len());
            let large = self.reserve_large_requests(&requests)?;
            let intake = &context.throttles.intake;
            let mut submission = Submission::new(requests, large, intake);
            while !submission.is_complete() {
                let admitted = if let Some(admitted) = submission.try_admit_all(intake) {
                    admitted
                } else {
                    flow.on_intake_wait(self, &submission);
                    let part = wait_for_part(&mut submission, intake);
                    Box::pin(self.wait_while_sending(flow, part)).await?
                };
                let last = admitted.requests.last();
                self.has_requested_close |=
                    last.is_some_and(|last| last.op == OpCode::CloseSession);
                let client = self.client.id;
                self.send_to_core(flow, CoreMessage::Requests { client, admitted })
                    .await?;
            }
            requests = later;
            if !requests.is_empty() && !self.client.withholds_output(context.clock) {
                // Send the responses that the core has queued meanwhile.
                let count = self.send()?;
                flow.on_sent(self, count);
            }
        }
        Ok(())
    }

    async fn send_to_core(
        &mut self,
        flow: &mut ConnectionFlow,
        message: CoreMessage,
    ) -> Result<(), CloseReason> {
        self.has_used_main_queue = true;
        let message = match self.core.try_send(message) {
            Err(TrySendError::Full(message)) => message,
            result => return result.map_err(server_is_stopping),
        };
        let core = self.core.clone();
        let sent = Box::pin(self.wait_while_sending(flow, core.send(message))).await?;
        sent.map_err(server_is_stopping)
    }

    /// Waits until the request throttle admits the first request. Returns how many requests may be
    /// submitted.
    async fn wait_for_throttle_slots(
        &mut self,
        flow: &mut ConnectionFlow,
        throttle: &RequestThrottle,
        requests: &[ClientRequest],
    ) -> Result<usize, CloseReason> {
        let context = Arc::clone(&self.context);
        let metrics = &context.metrics;
        let settings = &throttle.settings;
        let mut slot = pin!(throttle.acquire_slot());
        // The first attempt does not wait.
        let mut time_limit = Duration::ZERO;
        loop {
            let is_stale = self.are_requests_stale(settings, requests).await;
            if is_stale && settings.drop_stale {
                let dropped = u64::try_from(requests.len()).unwrap_or(0);
                metrics.stale_requests_dropped.add(dropped);
                return Err(CloseReason::Client("dropping stale requests".into()));
            }
            if let Ok(slot) = self
                .wait_while_sending(flow, timeout(time_limit, slot.as_mut()))
                .await?
            {
                if is_stale {
                    metrics.stale_requests.add(1);
                }
                return Ok(throttle.take_slots(slot, requests.len() - 1));
            }
            metrics.request_throttle_wait_count.add(1);
            time_limit = settings.stall_time;
        }
    }

    /// Returns whether the client has stopped waiting for the oldest request.
    async fn are_requests_stale(
        &self,
        settings: &RequestThrottleSettings,
        requests: &[ClientRequest],
    ) -> bool {
        let oldest = requests.first().map_or(0, |request| request.received);
        let age = ms_from_micros(self.context.clock.elapsed_micros() - oldest);
        let timeout = u64::try_from(self.client.timeout_ms()).unwrap_or(0);
        settings.is_stale_after_timeout && age > timeout
            || settings.is_stale_without_connection
                && (self.client.is_closing() || self.socket.has_hung_up().await)
    }

    /// Rejects the requests that have waited too long for the request throttle, preserving the
    /// response order.
    fn reject_expired_requests(
        &self,
        settings: &RequestThrottleSettings,
        requests: &mut [ClientRequest],
    ) {
        let Some(longest) = settings.max_wait else {
            return;
        };
        let now = self.context.clock.elapsed_micros();
        let longest = i64::try_from(longest.as_micros()).unwrap_or(i64::MAX);
        for request in requests {
            if may_be_throttled(request) && now - request.received > longest {
                request.work = throttled_error_payload();
                self.context.metrics.throttled_ops.add(1);
            }
        }
    }

    /// Applies `largeRequestMaxBytes`.
    fn reserve_large_requests(
        &self,
        requests: &[ClientRequest],
    ) -> Result<LargeRequestReservation, CloseReason> {
        let Some(limiter) = &self.context.throttles.large_requests else {
            return Ok(LargeRequestReservation::default());
        };
        let lengths = requests.iter().map(|request| request.size);
        limiter.try_reserve(lengths).ok_or_else(|| {
            self.context.metrics.large_requests_rejected.add(1);
            CloseReason::Client(
                "Rejecting large request: largeRequestMaxBytes would be exceeded".into(),
            )
        })
    }
}

/// Returns whether a client sends `op` to restore its identities or watches after a reconnection.
/// Clients do not repeat such a request if it fails.
fn restores_client_state(op: OpCode) -> bool {
    matches!(
        op,
        OpCode::SetWatches | OpCode::SetWatches2 | OpCode::Auth | OpCode::Sasl
    )
}

fn may_be_throttled(request: &ClientRequest) -> bool {
    let is_answered = matches!(request.work, RequestPayload::Refused(_));
    let is_for_session = matches!(request.op, OpCode::Ping | OpCode::CloseSession);
    !is_answered && !is_for_session && !restores_client_state(request.op)
}

fn throttled_error_payload() -> RequestPayload {
    RequestPayload::Refused(RequestRejection {
        error: ErrorCode::ThrottledOp,
        zxid: None,
        close: None,
    })
}
