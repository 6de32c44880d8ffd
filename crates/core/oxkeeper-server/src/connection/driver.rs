//! Performs the actions of a [`ConnectionFlow`] on a socket.

use std::future::poll_fn;
use std::io;
use std::sync::Arc;
use std::task::{Context, Poll};

use ox_proto::time::MonotonicMs;
use ox_replica::{
    ConnectionAction, ConnectionDriver, ConnectionFlow, ConnectionState, DetachReason,
    EstimateSource, PauseReason, SessionLease,
};

use super::{ClientConnection, CloseReason};
use crate::clients::client::CloseCause;

impl ClientConnection {
    /// Processes requests until either side closes the connection.
    ///
    /// The futures of rare actions are boxed, which keeps an idle connection's task small.
    pub(super) async fn process_requests(&mut self) -> Result<(), CloseReason> {
        let (client, context) = (Arc::clone(&self.client), Arc::clone(&self.context));
        let session = client.session_id().expect("the session is established");
        let (mut flow, mut turn) = (ConnectionFlow::new(self), None);
        loop {
            match flow.poll_action(self) {
                ConnectionAction::Receive(limit) => {
                    let count = self.read_available(limit)?;
                    let has_buffered_input = self.socket.has_buffered_requests();
                    flow.on_received(self, count, has_buffered_input);
                }
                ConnectionAction::ServeReads { batch, size_limit } => {
                    let reason = self.execute_reads(&context, session, batch, size_limit);
                    flow.on_reads_served(self, reason);
                }
                ConnectionAction::ServeListing => {
                    drop(turn.take());
                    Box::pin(self.serve_large_listing()).await?;
                }
                ConnectionAction::ServeLargeRead => {
                    drop(turn.take());
                    Box::pin(self.serve_large_read(&mut flow)).await?;
                }
                action @ (ConnectionAction::Submit(_) | ConnectionAction::EstimateAndSubmit) => {
                    let requests = if let ConnectionAction::Submit(requests) = action {
                        requests
                    } else {
                        let database = &context.storage.database.read();
                        flow.take_requests(self, Some(EstimateSource { database, session }))
                    };
                    for request in &requests {
                        self.sampler
                            .sample_request(request, &context.metrics.hot_paths);
                    }
                    self.submit_requests(&mut flow, &context, requests).await?;
                }
                ConnectionAction::Send => {
                    let (count, has_more) = self.send()?;
                    flow.on_sent(self, count, has_more);
                    drop(turn.take());
                    self.update_memory_usage();
                }
                ConnectionAction::AwaitTurn => {
                    turn = Some(
                        Box::pin(
                            self.wait_with_checks(&mut flow, context.clients.turns.wait_for_turn()),
                        )
                        .await,
                    );
                }
                ConnectionAction::AwaitTransferTurn => {
                    drop(turn.take());
                    self.update_memory_usage();
                    let wait = context.clients.transfer_turns.wait_for_turn();
                    turn = Some(Box::pin(self.wait_with_checks(&mut flow, wait)).await);
                }
                ConnectionAction::AwaitConfirmation => {
                    drop(turn.take());
                    self.update_memory_usage();
                    Box::pin(
                        self.wait_with_checks(
                            &mut flow,
                            client.wait_for_confirmation(context.clock),
                        ),
                    )
                    .await;
                }
                ConnectionAction::AwaitRateLimit => {
                    drop(turn.take());
                    self.update_memory_usage();
                    Box::pin(self.wait_for_rate_limit(&mut flow)).await;
                }
                ConnectionAction::AwaitActivity {
                    for_input,
                    for_memory,
                } => {
                    if self.pending_loss.is_some() && self.advance_loss() {
                        continue;
                    }
                    client.set_read_paused(!for_input);
                    let is_writing = self.is_writing();
                    let is_readable =
                        if is_writing || for_memory || self.memory.needs_periodic_checks() {
                            Box::pin(self.wait_and_check_memory(&mut flow, for_input, for_memory))
                                .await?
                        } else {
                            poll_fn(|cx| self.poll_activity(cx, &mut flow, for_input)).await?
                        };
                    if is_readable {
                        flow.on_readable();
                    }
                }
                ConnectionAction::Close => return Ok(()),
            }
        }
    }

    /// Polls for input if `is_reading`, and for output from the core. Returns whether
    /// the socket is readable.
    fn poll_activity(
        &mut self,
        cx: &mut Context<'_>,
        flow: &mut ConnectionFlow,
        is_reading: bool,
    ) -> Poll<io::Result<bool>> {
        if is_reading && let Poll::Ready(ready) = self.socket.poll_readable(cx) {
            return Poll::Ready(ready.map(|()| true));
        }
        self.poll_checks(cx, flow, is_reading);
        self.client.poll_wake(cx).map(|()| Ok(false))
    }
}

impl ConnectionDriver for ClientConnection {
    fn protocol(&mut self) -> &mut ConnectionState {
        &mut self.protocol
    }

    fn is_closing(&self) -> bool {
        self.client.is_closing()
    }

    fn pause_reason(&self) -> Option<PauseReason> {
        self.client.pause_reason()
    }

    fn now(&self) -> MonotonicMs {
        self.context.clock.monotonic_ms()
    }

    fn session_timeout_ms(&self) -> i32 {
        self.client.timeout_ms()
    }

    fn lease(&self) -> Option<SessionLease> {
        self.client.lease()
    }

    fn unread_bytes(&self) -> usize {
        self.socket.unread_bytes()
    }

    fn is_rate_limited(&self) -> bool {
        self.due > 0 && self.context.clock.elapsed_micros() < self.due
    }

    fn withholds_output(&self) -> bool {
        self.client.withholds_output(self.context.clock)
    }

    fn requests_in_flight(&self) -> usize {
        self.client.outstanding_requests()
    }

    fn queued_bytes(&self) -> usize {
        self.client.queued_bytes()
    }

    fn buffered_bytes(&self) -> usize {
        self.outgoing.unsent_bytes()
    }

    fn is_writing(&self) -> bool {
        0 < self.outgoing.unsent_bytes() || self.socket.has_unsent_data()
    }

    fn has_large_block(&self) -> bool {
        self.socket.large_block_bytes() > 0
    }

    fn transforms_output(&self) -> bool {
        0 < self.socket.max_buffered_output()
    }

    fn has_response_memory(&self) -> bool {
        self.context
            .clients
            .backlog
            .has_room(self.memory.may_be_stalled)
    }

    fn free_window_bytes(&self) -> usize {
        self.context.clients.backlog.free_window_bytes()
    }

    fn reserve_request_memory(&mut self) -> bool {
        self.reserve_for_request()
    }

    fn renew_session(&mut self) {
        self.context.touch_session(&self.client);
    }

    fn begin_closing(&mut self) {
        self.client
            .set_close_cause(CloseCause::Detached(DetachReason::Unauthenticated));
        self.client.close();
    }

    fn disconnect_silent_client(&mut self) {
        self.client.set_close_cause(CloseCause::Silent);
        self.client.mark_aborted();
        self.client.close();
    }
}
