//! Closes a connection: sends its last output, releases its resources and closes the socket.
//!
//! Invariant: the socket closes within a time limit, whatever the client and the core
//! do. Leases depend on this.

use std::io::{self, ErrorKind};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use ox_replica::{ConnectionDriver as _, FlowLimits};
use ox_session::ClientId;
use parking_lot::RwLockWriteGuard;
use tokio::time::timeout;

use super::shutdown::ShutdownSignal;
use super::{ClientConnection, CloseReason, with_read_buffer};
use crate::clients::message::CoreMessage;
use crate::context::ServerContext;
use crate::requests::Ending;

/// How long a shutdown waits for the responses to a connection's requests in flight.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(1);

/// How long a silent client's host has to acknowledge the close. A later acknowledgement may only show
/// that an outage has ended.
const OBSERVATION_TIME: Duration = Duration::from_secs(1);

/// The number of a closed connection's watches that are removed under one database lock.
const WATCHES_PER_STEP: usize = 4096;

/// Removes most watches of a closed connection, because the core would remove them all at once.
async fn remove_watches_in_steps(context: &ServerContext, client: ClientId) {
    let database = &context.storage.database;
    while WATCHES_PER_STEP < database.read().watches.client_watch_count(client) {
        // Many connections may close at once.
        let _turn = context.clients.removal_turns.wait_for_turn().await;
        let mut database = database.write();
        database.watches.remove_some(client, WATCHES_PER_STEP);
        RwLockWriteGuard::unlock_fair(database);
    }
}

impl ClientConnection {
    /// Closes the connection. Its queued output is sent first, unless `outcome` is an error or the
    /// lease has run out.
    pub(super) async fn close(
        mut self,
        mut outcome: Result<(), CloseReason>,
        shutdown: &ShutdownSignal,
    ) {
        // A hold may have been cancelled. A socket that fails here fails in the next steps too.
        let _ = self.socket.unmute_input();
        let is_silent = self.report_close(outcome.as_ref().err());
        let (context, core) = (Arc::clone(&self.context), self.core.clone());
        let leased_linger = (outcome.as_ref().ok()).and_then(|()| self.leased_linger_timeout());
        let linger = leased_linger.unwrap_or(FlowLimits::DEFAULT.linger());
        let mut is_late = false;
        if self.is_evicted() {
            // A slow client must learn at once that it has to resume its session.
            self.socket.enable_reset_on_close();
            outcome = Err(CloseReason::Io(ErrorKind::ConnectionAborted.into()));
        } else if self.client.drops_final_output(context.clock) {
            self.client.discard_output();
        } else if outcome.is_ok() {
            let flushed = shutdown
                .run_until_raised(pin!(self.flush_within(linger)))
                .await;
            is_late = matches!(flushed, Some(Err(_)));
            outcome = flushed.unwrap_or(Err(CloseReason::Stop));
        }
        if matches!(outcome, Err(CloseReason::Stop)) {
            tokio::select! {
                _ = timeout(DRAIN_TIMEOUT, self.finish_requests()) => {}
                () = core.closed() => {}
            }
        }
        if let Err(CloseReason::Client(reason)) = &outcome
            && is_late
        {
            tracing::info!(client = %self.client.address, "closing connection: {reason}");
        }
        self.client.discard_output();
        let closed = &context.clients.closed;
        if self.has_requested_close {
            closed.keep(&self.client, Ending::SessionClosed, 0);
        } else if self.client.session_id().is_some() {
            let database = &context.storage.database;
            let watch_count = database.read().watches.client_watch_count(self.client.id);
            closed.keep(&self.client, Ending::Disconnected, watch_count);
        }
        // Clean up before closing the socket, as Apache ZooKeeper does. A client that sees the close
        // and then queries or reconnects must not find the old connection.
        context.clients.table.mark_closed(&self.client);
        let was_taken = |ticket| !context.clients.resumes.withdraw(ticket);
        let is_resumed = self.resume_ticket.is_some_and(was_taken);
        let (client, has_used_main_queue) = (self.client.id, self.has_used_main_queue);
        let has_session = self.client.session_id().is_some();
        let release_id = async {
            if has_session {
                remove_watches_in_steps(&context, client).await;
            }
            let message = CoreMessage::Disconnected { client };
            match (has_used_main_queue, is_resumed) {
                // The core outlives all connections.
                (true, _) => _ = core.send(message).await,
                // Closed connections would otherwise accumulate while the main queue is stopped.
                (false, true) => _ = context.clients.resumes.push(message),
                (false, false) => context.clients.table.release_id(client),
            }
        };
        let close_socket = async {
            if outcome.is_ok() {
                is_late = true;
                if let Ok(_place) = context.clients.lingering.try_acquire() {
                    let observation = is_silent.then(|| OBSERVATION_TIME.min(linger * 3 / 4));
                    let closed = pin!(timeout(linger, self.shut_down(observation)));
                    is_late = matches!(shutdown.run_until_raised(closed).await, Some(Err(_)));
                }
            }
            if is_late && leased_linger.is_some() {
                // A FIN would wait in the kernel behind the unread output.
                self.socket.enable_reset_on_close();
            }
            drop(self);
        };
        // The socket must not wait for room in the core's channel.
        tokio::join!(biased; release_id, close_socket);
    }

    pub(super) async fn flush_within(&mut self, limit: Duration) -> Result<(), CloseReason> {
        let late = |_| CloseReason::Client("timed out sending the final responses".into());
        timeout(limit, self.flush()).await.map_err(late)?
    }

    /// Returns the linger timeout if the session is open and another member could expire it.
    fn leased_linger_timeout(&self) -> Option<Duration> {
        let ensemble = self.context.config.ensemble.as_ref();
        ensemble.filter(|it| it.settings.session_leases)?;
        let session = self.client.session_id()?;
        let database = self.context.storage.database.read();
        FlowLimits::DEFAULT.leased_linger(&database, session, self.client.timeout_ms())
    }

    /// Sends the responses to the requests in flight, and accepts no new ones.
    async fn finish_requests(&mut self) -> Result<(), CloseReason> {
        let client = Arc::clone(&self.client);
        if client.outstanding_requests() + client.queued_bytes() == 0 && !self.is_writing() {
            return Ok(());
        }
        while 0 < client.outstanding_requests() && !client.is_closing() {
            self.flush().await?;
            client.wait_for_wake().await;
        }
        self.flush().await?;
        Ok(self.shut_down(None).await?)
    }

    /// Shuts down the write side and discards input until the client closes the connection, because
    /// closing with unread input would cause a TCP reset. Reports how the client's side reacts within
    /// `observation`.
    async fn shut_down(&mut self, observation: Option<Duration>) -> io::Result<()> {
        self.socket.shut_down().await?;
        if let Some(duration) = observation {
            let input = timeout(duration, self.discard_input()).await;
            self.report_reaction(input.is_ok(), duration);
            if let Ok(count) = input
                && count? == 0
            {
                return Ok(());
            }
        }
        while self.discard_input().await? > 0 {}
        Ok(())
    }

    /// Waits for input, and returns its length, which is 0 at the end of the stream.
    async fn discard_input(&mut self) -> io::Result<usize> {
        loop {
            self.socket.readable().await?;
            match with_read_buffer(|scratch| self.socket.read_available(scratch)) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                result => return result,
            }
        }
    }
}
