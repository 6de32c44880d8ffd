//! Performs the actions of a [`ConnectionFlow`] on a socket.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::Waker;

use ox_proto::time::MonotonicMs;
use ox_replica::{
    ConnectionAction, ConnectionDriver, ConnectionFlow, ConnectionState, EstimateSource, Eviction,
    Outbox, PauseReason, SessionLease,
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
        let (mut flow, mut turn) = (
            ConnectionFlow::new(self, Arc::clone(&context.clients.memory)),
            None,
        );
        loop {
            match flow.poll_action(self) {
                ConnectionAction::Receive(limit) => {
                    let count = self.read_available(limit)?;
                    let has_buffered_input = self.socket.has_more_input();
                    flow.on_received(self, count, has_buffered_input);
                }
                ConnectionAction::ReceiveDeferred(limit) => {
                    self.defer_available(&mut flow, limit)?
                }
                ConnectionAction::Decode(bytes) => self.decode_input(&bytes)?,
                ConnectionAction::ServeReads { batch, size_limit } => {
                    let reason = self.execute_reads(&flow, &context, session, batch, size_limit);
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
                    drop(turn.take());
                    for request in &requests {
                        self.sampler
                            .sample_request(request, &context.metrics.hot_paths);
                    }
                    self.submit_requests(&mut flow, &context, requests).await?;
                }
                ConnectionAction::Send => {
                    let count = self.send()?;
                    flow.on_sent(self, count);
                    drop(turn.take());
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
                    let wait = context.clients.transfer_turns.wait_for_turn();
                    turn = Some(Box::pin(self.wait_with_checks(&mut flow, wait)).await);
                }
                ConnectionAction::AwaitConfirmation => {
                    drop(turn.take());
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
                    Box::pin(self.wait_for_rate_limit(&mut flow)).await?;
                }
                ConnectionAction::HoldInput => {
                    drop(turn.take());
                    Box::pin(self.hold_input(&mut flow)).await?;
                }
                ConnectionAction::AwaitActivity { for_input } => {
                    drop(turn.take());
                    if self.pending_loss.is_some() && self.advance_loss() {
                        continue;
                    }
                    client.set_read_paused(!for_input);
                    if poll_fn(|cx| self.poll_activity(cx, &mut flow, for_input)).await? {
                        flow.on_readable();
                    }
                }
                ConnectionAction::Close => return Ok(()),
            }
        }
    }
}

impl ConnectionDriver for ClientConnection {
    fn protocol(&mut self) -> &mut ConnectionState {
        &mut self.protocol
    }

    #[inline]
    fn with_outbox<T>(&mut self, f: impl FnOnce(&mut Outbox) -> T) -> T {
        self.client.with_outbox(f)
    }

    fn waker(&self) -> Waker {
        self.client.task_waker()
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

    fn max_buffered_bytes(&self) -> usize {
        self.socket.max_buffered_bytes()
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

    fn unacknowledged_bytes(&self) -> Option<usize> {
        self.socket.unacknowledged_bytes()
    }

    fn is_writing(&self) -> bool {
        self.has_unsent_output || self.socket.has_unsent_data()
    }

    fn encoded_block_bytes(&self) -> Option<usize> {
        self.socket.large_block_bytes()
    }

    fn evict(&mut self, eviction: Eviction) {
        self.client.evict(eviction);
    }

    fn renew_session(&mut self) {
        self.context.touch_session(&self.client);
    }

    fn begin_closing(&mut self) {
        // The cause was set when the rejection was recorded.
        self.client.close();
    }

    fn disconnect_silent_client(&mut self) {
        self.client.set_close_cause(CloseCause::Silent);
        self.client.mark_aborted();
        self.client.close();
    }
}
