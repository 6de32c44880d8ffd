//! Admission control for sessions and requests.

pub(crate) mod connections;
pub(crate) mod rates;
pub(crate) mod requests;

use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;

use ox_config::ThrottleSettings;
use ox_replica::{AdmissionLimits, AdmittedRequests, Intake, LargeRequestLimiter, Submission};
use parking_lot::RwLock;

use connections::ConnectionThrottle;
use rates::RateRules;
use requests::RequestThrottle;

/// All throttles of a server. The optional ones are `None` unless they are configured.
pub(crate) struct ServerThrottles {
    pub(crate) intake: Arc<Intake>,
    pub(crate) connections: RwLock<Option<ConnectionThrottle>>,
    pub(crate) requests: Option<RequestThrottle>,
    pub(crate) large_requests: Option<Arc<LargeRequestLimiter>>,
    pub(crate) rules: RateRules,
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
            rules: RateRules::new(&settings.rates),
        }
    }

    /// Replaces the connection throttle and the rate limits if their settings have changed.
    pub(crate) fn reload(&self, old: &ThrottleSettings, new: &ThrottleSettings) {
        if old.connections != new.connections {
            let settings = new.connections.clone();
            *self.connections.write() = settings.map(|it| ConnectionThrottle::new(it, 0));
        }
        self.rules.set_configured(&new.rates);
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
