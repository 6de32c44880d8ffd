//! Closes a test server's connection at the request that its request filter has chosen.
//!
//! Invariant: however the client pipelines its requests, it receives the responses to all earlier
//! ones, and no later one is applied.

use ox_proto::{MultiOp, ReadOperation, Request, SessionId, WriteOperation};
use ox_replica::{ClientRequest, ConnectionDriver as _, RequestPayload};

use super::ClientConnection;
use crate::clients::request_filter::ConnectionLoss;

pub(super) struct PendingLoss {
    loss: ConnectionLoss,
    /// The chosen request, until all earlier responses have been sent.
    held: Option<ClientRequest>,
}

impl ClientConnection {
    /// Lets a test server select a new session, before any of its requests is filtered.
    pub(super) fn report_if_new_session(&self, requested: SessionId) {
        if let Some(listener) = self.context.clients.new_session_listener.get()
            && requested == SessionId::NONE
            && let Some(session) = self.client.session_id()
        {
            listener(session);
        }
    }

    /// Removes the chosen request and all later ones from the queue.
    #[cold]
    pub(super) fn filter_requests(&mut self, already_checked: usize) {
        if self.pending_loss.is_some() {
            self.protocol.truncate_requests(already_checked);
            return;
        }
        let filter = self.context.clients.request_filter.get();
        let (Some(filter), Some(session)) = (filter, self.client.session_id()) else {
            return;
        };
        let chosen = (already_checked..)
            .zip(self.protocol.queued_requests_after(already_checked))
            .find_map(|(index, request)| {
                Some((index, filter(session, request.op, &paths(&request.work))?))
            });
        if let Some((index, loss)) = chosen {
            let held = self.protocol.truncate_requests(index);
            self.pending_loss = Some(Box::new(PendingLoss { loss, held }));
        }
    }

    /// Once the connection is idle, queues the chosen request or begins to close. Returns whether it
    /// did either.
    #[cold]
    pub(super) fn advance_loss(&mut self) -> bool {
        // The core queues a response before it stops counting the request.
        let is_idle = !self.protocol.has_queued_requests()
            && self.requests_in_flight() == 0
            && self.client.queued_bytes() == 0
            && !self.is_writing();
        let Some(mut pending) = self.pending_loss.take_if(|_| is_idle) else {
            return false;
        };
        if pending.loss.applies_request
            && let Some(request) = pending.held.take()
        {
            self.protocol.push_request(request);
            self.pending_loss = Some(pending);
        } else {
            // No watch event may follow those that were discarded.
            self.client.discard_output();
            (pending.loss.on_loss)();
        }
        true
    }

    /// Returns whether the chosen request is running, so that nothing may be sent.
    #[inline]
    pub(super) fn loses_output(&self) -> bool {
        (self.pending_loss.as_ref()).is_some_and(|pending| pending.held.is_none())
    }
}

fn paths(payload: &RequestPayload) -> Vec<&str> {
    match payload {
        RequestPayload::Request(
            Request::Write(WriteOperation::Multi(ops))
            | Request::Read(ReadOperation::MultiRead(ops)),
        ) => ops.iter().map(MultiOp::path).collect(),
        _ => payload.path().into_iter().collect(),
    }
}
