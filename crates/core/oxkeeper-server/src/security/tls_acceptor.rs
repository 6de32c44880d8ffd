//! The client TLS context and the limits on concurrent handshakes.
//!
//! Invariant: handshakes leave one CPU for established sessions. Otherwise thousands of handshakes,
//! each taking milliseconds, could run between a ping and its response.

use std::num::NonZero;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread::available_parallelism;

use ox_config::ClientTls;
use ox_net::LogRateLimiter;
use ox_tls::{LoadError, TlsContext};
use tokio::sync::Semaphore;

/// The shared state for accepting TLS clients.
pub struct TlsAcceptor {
    pub context: Arc<TlsContext>,
    pub(crate) settings: ClientTls,
    handshakes: AtomicUsize,
    /// Rate-limits log messages about clients that disconnect during the handshake.
    pub(crate) disconnect_log: LogRateLimiter,
    /// Permits for CPU-bound handshake work. A permit must not be held while waiting for the
    /// client.
    pub(crate) cpu_permits: Semaphore,
}

impl TlsAcceptor {
    pub(crate) fn new(settings: ClientTls) -> Result<Self, LoadError> {
        let processors = available_parallelism().map_or(1, NonZero::get);
        Ok(Self {
            context: Arc::new(TlsContext::load(settings.settings.clone())?),
            settings,
            handshakes: AtomicUsize::new(0),
            disconnect_log: LogRateLimiter::default(),
            cpu_permits: Semaphore::new(processors.saturating_sub(1).max(1)),
        })
    }

    pub(crate) fn handshakes_in_progress(&self) -> usize {
        self.handshakes.load(Ordering::Relaxed)
    }

    /// Registers a new TLS handshake and returns its guard, or `None` if the limit on concurrent
    /// handshakes has been reached.
    pub(crate) fn begin_handshake(&self) -> Option<HandshakeGuard<'_>> {
        let before = self.handshakes.fetch_add(1, Ordering::Relaxed);
        let handshake = HandshakeGuard(self);
        let is_one_too_many = self
            .settings
            .handshakes
            .is_some_and(|limit| limit <= before);
        (!is_one_too_many).then_some(handshake)
    }
}

/// A guard that counts against the limit on concurrent TLS handshakes until it is dropped.
pub(crate) struct HandshakeGuard<'a>(&'a TlsAcceptor);

impl Drop for HandshakeGuard<'_> {
    fn drop(&mut self) {
        self.0.handshakes.fetch_sub(1, Ordering::Relaxed);
    }
}
