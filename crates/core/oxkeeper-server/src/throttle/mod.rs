//! Admission control for sessions and requests.

pub(crate) mod connections;
pub(crate) mod rates;
pub(crate) mod requests;

use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;

use ox_config::ThrottleSettings;
use ox_replica::{AdmissionLimits, AdmittedRequests, Intake, LargeRequestLimiter, Submission};
use parking_lot::{MappedRwLockReadGuard, RwLock, RwLockReadGuard};

use connections::ConnectionThrottle;
use rates::RequestRateLimiters;
use requests::RequestThrottle;

/// All throttles of a server. The optional ones are `None` unless they are configured.
pub(crate) struct ServerThrottles {
    pub(crate) intake: Arc<Intake>,
    pub(crate) connections: RwLock<Option<ConnectionThrottle>>,
    pub(crate) requests: Option<RequestThrottle>,
    pub(crate) large_requests: Option<Arc<LargeRequestLimiter>>,
    rates: RwLock<Option<RequestRateLimiters>>,
    /// Whether there are rate limits. It spares other servers a lock per socket read.
    has_rates: AtomicBool,
}

impl ServerThrottles {
    pub(crate) fn new(settings: ThrottleSettings, admission: AdmissionLimits) -> Self {
        let connections = settings.connections;
        Self {
            intake: Intake::new(admission),
            connections: RwLock::new(connections.map(|it| ConnectionThrottle::new(it, 0))),
            requests: settings.requests.map(RequestThrottle::new),
            large_requests: settings
                .large_requests
                .map(|large| LargeRequestLimiter::new(large.threshold, large.max_bytes)),
            has_rates: AtomicBool::new(!settings.rates.is_empty()),
            rates: RwLock::new(RequestRateLimiters::new(settings.rates)),
        }
    }

    /// Replaces the connection throttle and the rate limits if their settings have changed.
    pub(crate) fn reload(&self, old: &ThrottleSettings, new: &ThrottleSettings) {
        if old.connections != new.connections {
            let settings = new.connections.clone();
            *self.connections.write() = settings.map(|it| ConnectionThrottle::new(it, 0));
        }
        if old.rates != new.rates {
            *self.rates.write() = RequestRateLimiters::new(new.rates.clone());
            self.has_rates
                .store(!new.rates.is_empty(), Ordering::Relaxed);
        }
    }

    /// Returns the rate limits, if there are any.
    #[inline]
    pub(crate) fn rates(&self) -> Option<MappedRwLockReadGuard<'_, RequestRateLimiters>> {
        if !self.has_rates.load(Ordering::Relaxed) {
            return None;
        }
        RwLockReadGuard::try_map(self.rates.read(), Option::as_ref).ok()
    }

    /// Releases the request throttle permits of requests that the core has completed.
    pub(crate) fn release_request_slots(&self, requests: usize) {
        if let Some(throttle) = &self.requests {
            throttle.release_slots(requests);
        }
    }
}

/// Waits until the intake admits the next part of `submission`.
pub(crate) async fn wait_for_part(
    submission: &mut Submission,
    intake: &Arc<Intake>,
) -> AdmittedRequests {
    poll_fn(|cx| {
        submission
            .poll_part(intake, cx.waker())
            .map_or(Poll::Pending, Poll::Ready)
    })
    .await
}
