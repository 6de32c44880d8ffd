//! Divides a connection's requests into the parts for which the intake has room.
//!
//! Invariant: the parts keep the order of the requests, and each waits behind the other connections.

use std::collections::VecDeque;
use std::sync::Arc;
use std::task::Waker;

use super::intake::{Demand, Intake, IntakePermit, Place};
use super::permit::{LargeRequestReservation, RequestPermit};
use crate::protocol::request::ClientRequest;

/// The requests that a connection has yet to pass to the core.
#[derive(Debug)]
pub struct Submission {
    requests: VecDeque<ClientRequest>,
    /// The room that they need in the intake.
    bytes: usize,
    /// The last part takes this along.
    large: LargeRequestReservation,
    place: Option<Place>,
}

/// Requests that may queue for the core. The core's driver gives the permit to
/// [`WriteAdmission::on_requests`](crate::WriteAdmission::on_requests).
#[derive(Debug)]
pub struct AdmittedRequests {
    /// The requests, in order.
    pub requests: Vec<ClientRequest>,
    /// Their room.
    pub permit: RequestPermit,
}

impl Submission {
    /// Begins to submit `requests`, which hold the reservation `large`.
    #[inline]
    pub fn new(
        requests: Vec<ClientRequest>,
        large: LargeRequestReservation,
        intake: &Intake,
    ) -> Self {
        let sizes = requests.iter().map(|request| request.size);
        Self {
            bytes: sizes.map(|size| intake.limits.room_for_request(size)).sum(),
            requests: requests.into(),
            large,
            place: None,
        }
    }

    /// Returns whether all requests have been admitted.
    #[inline]
    pub fn is_complete(&self) -> bool {
        self.requests.is_empty()
    }

    /// Returns the room that the remaining requests need in the intake.
    pub fn intake_bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the memory that the remaining requests take.
    pub fn memory_bytes(&self) -> usize {
        let packets: usize = self.requests.iter().map(|request| request.size).sum();
        packets + self.requests.len() * size_of::<ClientRequest>()
    }

    /// Admits all remaining requests, unless that takes a wait.
    #[inline]
    pub fn try_admit_all(&mut self, intake: &Arc<Intake>) -> Option<AdmittedRequests> {
        if self.place.is_some() {
            return None;
        }
        let permit = intake.try_take(self.bytes)?;
        self.bytes = 0;
        Some(self.remove(self.requests.len(), permit))
    }

    /// Admits the next part, or else queues for it. `waker` must be the same in each call.
    ///
    /// # Panics
    /// Panics if the submission is complete.
    pub fn poll_part(&mut self, intake: &Arc<Intake>, waker: &Waker) -> Option<AdmittedRequests> {
        let first = self.requests.front().expect("a request remains");
        let demand = Demand {
            first_bytes: intake.limits.room_for_request(first.size),
            total_bytes: self.bytes,
        };
        let place = self.place.get_or_insert_with(|| intake.join(demand, waker));
        let mut count = 0;
        let permit = place.take_share(|share| {
            let mut bytes = 0;
            while let Some(next) = self.requests.get(count)
                && let room = intake.limits.room_for_request(next.size)
                && bytes + room <= share
            {
                bytes += room;
                count += 1;
            }
            self.bytes -= bytes;
            bytes
        })?;
        self.place = None;
        Some(self.remove(count, permit))
    }

    #[inline]
    fn remove(&mut self, count: usize, permit: IntakePermit) -> AdmittedRequests {
        if count < self.requests.len() {
            let requests = self.requests.drain(..count).collect();
            if self.requests.capacity() > 2 * self.requests.len() {
                // The accounts count only the length.
                self.requests.shrink_to_fit();
            }
            let permit = RequestPermit::new(permit, LargeRequestReservation::default());
            return AdmittedRequests { requests, permit };
        }
        AdmittedRequests {
            requests: std::mem::take(&mut self.requests).into(),
            permit: RequestPermit::new(permit, std::mem::take(&mut self.large)),
        }
    }
}
