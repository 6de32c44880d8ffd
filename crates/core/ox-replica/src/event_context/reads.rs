//! Serves the requests that create no transaction, in the order of their session's writes.
//!
//! Invariant: a read is answered in full at its place in that order, or its connection is closed and
//! gets no later response. Source: `CommitProcessor.java`; client-protocol.md 3.4.

use ox_proto::{ErrorCode, ReadOperation, Request, SessionId};
use ox_session::ClientId;

use crate::event_context::EventContext;
use crate::output::events::{CoreEvent, DetachReason};
use crate::protocol::failure::RequestFailure;
use crate::protocol::request::{ClientRequest, RequestPayload};
use crate::reads::context::ReadContext;
use crate::reads::encoding::RESPONSE_OVERHEAD_BYTES;
use crate::reads::sharing::Sharing;

/// The number of response bytes that cost about as much time as one znode change.
const BYTES_PER_WORK_UNIT: usize = 256;

impl EventContext<'_> {
    /// Serves a request that creates no transaction, once the client's earlier writes have
    /// completed.
    pub(crate) fn respond_in_order(
        &mut self,
        client: ClientId,
        session: SessionId,
        request: ClientRequest,
    ) {
        let queue = &mut self.clients.get(client).queue;
        if queue.is_empty() {
            self.serve_request(client, session, &request);
        } else {
            queue.push_read(request);
        }
    }

    /// Serves the client's queued reads, stopping at its next pending write.
    pub(crate) fn serve_queued_reads(&mut self, client: ClientId) {
        let mut state = self.clients.get(client);
        while let Some(request) = state.queue.pop_read() {
            if let Some(session) = state.active_session() {
                self.serve_request(client, session, &request);
                state = self.clients.get(client);
            }
        }
        if state.active_session().is_none() {
            self.release_client_if_closed_and_idle(client);
        }
    }

    pub(crate) fn serve_request(
        &mut self,
        client: ClientId,
        session: SessionId,
        request: &ClientRequest,
    ) {
        let reader = ReadContext {
            client,
            session,
            auth: &self.settings.auth,
            max_response_size: usize::MAX,
        };
        let database = &mut *self.database;
        let mut error = None;
        let write = |out: &mut Vec<u8>, sharing: Option<&mut Sharing>| {
            let start = out.len();
            reader.respond_and_watch_with(database, request, sharing, out);
            error = RequestFailure::find_error(request.op, &out[start..]);
        };
        let response = self.effects.build_read_response(write);
        let new_bytes = response.new_bytes();
        self.workload.read_units += 1 + new_bytes / BYTES_PER_WORK_UNIT;
        if !self.has_room_for_response(client, request, new_bytes) {
            self.effects.discard_read_response(response);
            self.effects.report(CoreEvent::ResponseTooLarge {
                client,
                bytes: new_bytes,
            });
            return self.close_connection(client);
        }
        if let Some(traffic) = &mut self.database.traffic {
            request.record_traffic(self.effects.frame_of(&response), traffic);
        }
        self.effects
            .push_read_response(client, request.response_info(), response);
        if let Some(error) = error {
            self.report_failed_read(client, request, error);
        }
        if let Some(rejection) = request.work.closing_rejection() {
            self.detach_connection(client, DetachReason::Rejected(rejection));
        }
    }

    /// Returns false if the room for output is used up, and this client's responses have since grown
    /// too far beyond their estimates.
    fn has_room_for_response(
        &mut self,
        client: ClientId,
        request: &ClientRequest,
        new_bytes: usize,
    ) -> bool {
        let room = &mut self.effects.room;
        let growth = &mut self.clients.get(client).growth_without_room;
        if new_bytes <= room.bytes {
            *growth = 0;
        } else {
            let expected =
                (request.expected_bytes as usize).max(RESPONSE_OVERHEAD_BYTES + request.size);
            *growth += new_bytes.saturating_sub(expected);
        }
        let has_room = *growth <= room.tolerated_growth;
        if has_room {
            room.bytes = room.bytes.saturating_sub(new_bytes);
        }
        has_room
    }

    #[cold]
    fn report_failed_read(&mut self, client: ClientId, request: &ClientRequest, error: ErrorCode) {
        let tree = Some(&self.database.tree);
        let failure = Box::new(RequestFailure::of_request(request, error, tree));
        self.effects
            .report(CoreEvent::RequestFailed(client, failure));
        if error == ErrorCode::BadArguments
            && let RequestPayload::Request(Request::Read(ReadOperation::MultiRead(ops))) =
                &request.work
        {
            let ops = ops.len();
            self.effects
                .report(CoreEvent::MultiReadRejected { client, ops });
        }
    }
}
