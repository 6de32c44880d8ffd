//! Checks that a connection's wait for the intake depends on the number of connections, and not on the depth
//! of their pipelines (C11).
//!
//! The wait is measured in the bytes that others are admitted meanwhile, so the check holds under every fault.

use std::collections::BTreeMap;

use ox_replica::{AdmissionLimits, ClientRequest};
use ox_session::ClientId;

pub(super) struct TurnCheck {
    limits: AdmissionLimits,
    waits: BTreeMap<ClientId, Wait>,
}

struct Wait {
    /// Small submissions may pass a large one.
    is_large: bool,
    /// The connections that may be ahead.
    connections: usize,
    passed_bytes: usize,
    largest_request: usize,
}

impl TurnCheck {
    pub(super) fn new(limits: AdmissionLimits) -> Self {
        Self {
            limits,
            waits: BTreeMap::new(),
        }
    }

    /// Records that a submission of `bytes` waits, on a server with so many `connections`.
    pub(super) fn on_wait(&mut self, client: ClientId, bytes: usize, connections: usize) {
        self.waits.entry(client).or_insert(Wait {
            is_large: bytes > self.limits.small_submission_bytes,
            connections,
            passed_bytes: 0,
            largest_request: 0,
        });
    }

    pub(super) fn end_wait(&mut self, client: ClientId) {
        self.waits.remove(&client);
    }

    /// Records that `part` of a submission of `bytes` is admitted. Describes a wait that is now too long.
    pub(super) fn on_admitted(&mut self, bytes: usize, part: &[ClientRequest]) -> Option<String> {
        let is_large = bytes > self.limits.small_submission_bytes;
        let passed = self.waits.iter_mut();
        for (client, wait) in passed.filter(|(_, wait)| is_large || !wait.is_large) {
            for request in part {
                wait.passed_bytes += request.size;
                wait.largest_request = wait.largest_request.max(request.size);
            }
            // The shares grow as the queue shortens, so their sum is logarithmic. None is below one request.
            let intakes = 3 + wait.connections.ilog2() as usize;
            let bound =
                intakes * self.limits.intake_bytes + wait.connections * wait.largest_request;
            if wait.passed_bytes > bound {
                return Some(format!(
                    "C11: connection {} has waited for {} bytes of others, above {bound}, after those",
                    client.0, wait.passed_bytes
                ));
            }
        }
        None
    }
}
