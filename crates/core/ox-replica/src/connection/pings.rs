//! Lets pings overtake the requests of a moving session. Clients recognize their responses by the xid.

use ox_proto::{ErrorCode, OpCode, Xid};

use super::ConnectionState;
use super::serving::ReadBatch;
use crate::protocol::request::{ClientRequest, RequestPayload, RequestRejection};
use crate::reads::serve::closes_connection;

/// The response reports no zxid. A client that recorded one before its setWatches has run would miss
/// events after another reconnection.
const EARLY_RESPONSE: RequestRejection = RequestRejection {
    error: ErrorCode::Ok,
    zxid: Some(0),
    close: None,
};

fn is_ping(request: &ClientRequest) -> bool {
    request.op == OpCode::Ping && !closes_connection(request)
}

impl ConnectionState {
    pub(super) fn has_queued_pings(&self) -> bool {
        self.waiting.iter().any(is_ping)
    }

    /// Moves the pings to the front of the queue, and returns them as a batch.
    #[cold]
    pub(super) fn next_ping_batch(&mut self) -> Option<ReadBatch> {
        let requests = self.waiting.make_contiguous();
        requests.sort_by_key(|request| !is_ping(request));
        let count = requests.partition_point(is_ping);
        for ping in &mut requests[..count] {
            (ping.xid, ping.work) = (Xid::PING, RequestPayload::Refused(EARLY_RESPONSE));
        }
        (0 < count).then_some(ReadBatch {
            count,
            change_watches: false,
            needs_turn: false,
            max_bytes: self.flow_limits.output_bytes,
        })
    }
}
