//! A connection's share of the [budget for large reads](crate::clients::large_reads).

use std::sync::{Arc, Weak};

use ox_replica::Splice;

use super::ClientConnection;
use crate::clients::large_reads::{Purpose, Reservation};

#[derive(Default)]
pub(super) struct LargeReadShare {
    /// The reservation for a multiRead above `jute.maxbuffer`, until it has been served.
    request: Option<Reservation>,
    /// The reservation for the newest large response, which the outbox owns.
    response: Weak<Reservation>,
}

impl LargeReadShare {
    pub(super) fn bytes(&self) -> usize {
        let response = self.response.upgrade();
        self.request.as_ref().map_or(0, Reservation::bytes) + response.map_or(0, |it| it.bytes())
    }
}

impl ClientConnection {
    /// Reserves memory for the partly received multiRead and its compressed blocks, or returns false.
    #[cold]
    pub(super) fn reserve_large_request(&mut self) -> bool {
        let bytes = self.protocol.large_read_bytes();
        let request = &mut self.large_reads.request;
        // The reservation for the previous request does not admit a larger one.
        request.take_if(|held| held.bytes() < bytes);
        if request.is_none() {
            let budget = &self.context.clients.large_reads;
            *request = budget.try_reserve(bytes, Purpose::Request);
        }
        request.is_some()
    }

    #[inline]
    pub(super) fn release_served_request(&mut self) {
        let protocol = &self.protocol;
        self.large_reads
            .request
            .take_if(|_| !protocol.has_queued_requests() && protocol.large_read_bytes() == 0);
    }

    /// Queues a response that was built in a buffer of its own. A large one keeps its `reservation`.
    pub(super) fn queue_built_response(
        &mut self,
        mut response: Vec<u8>,
        splices: Vec<Splice>,
        reservation: Option<Reservation>,
    ) {
        let memory = &self.context.clients.memory;
        response.shrink_to_fit();
        self.client.with_open_outbox(|outbox, _| match reservation {
            Some(reservation) if response.len() > super::READ_BUFFER_SIZE => {
                let reservation = reservation.fit_to(&response);
                self.large_reads.response = Arc::downgrade(&reservation);
                outbox.push_uncharged(memory, reservation.attach(response), splices);
            }
            _ => outbox.push_buffer(memory, response, splices),
        });
    }

    /// Waits until the budget may have room for the queued read, or else for the one that is arriving.
    pub(super) fn wait_for_large_read_room(&self) -> impl Future<Output = ()> + use<> {
        let purpose = if self.protocol.has_queued_requests() {
            Purpose::Response
        } else {
            Purpose::Request
        };
        let budget = Arc::clone(&self.context.clients.large_reads);
        async move { budget.wait_for_room(purpose).await }
    }
}
