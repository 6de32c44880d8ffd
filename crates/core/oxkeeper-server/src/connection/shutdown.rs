//! The signal that stops the connections of a listener.
//!
//! A connection task polls the signal whenever it runs. Polling a [`CancellationToken`] takes two
//! locks, so the task reads a flag instead, and uses the token only to be woken.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;

use tokio_util::sync::CancellationToken;

/// Raises its signal when it is dropped.
#[derive(Default)]
pub(super) struct ShutdownGuard(Arc<ShutdownSignal>);

#[derive(Default)]
pub(super) struct ShutdownSignal {
    is_raised: AtomicBool,
    token: CancellationToken,
}

impl ShutdownGuard {
    pub(super) fn signal(&self) -> Arc<ShutdownSignal> {
        Arc::clone(&self.0)
    }
}

impl Drop for ShutdownGuard {
    fn drop(&mut self) {
        self.0.is_raised.store(true, Ordering::Release);
        self.0.token.cancel();
    }
}

impl ShutdownSignal {
    /// Runs `future` until it completes or the signal is raised. The waker is registered once, so
    /// the returned future must stay in one task.
    pub(super) async fn run_until_raised<T>(
        &self,
        future: impl Future<Output = T> + Unpin,
    ) -> Option<T> {
        let (mut future, mut cancelled) = (pin!(future), pin!(self.token.cancelled()));
        let mut is_registered = false;
        poll_fn(|cx| {
            let is_first_poll = !std::mem::replace(&mut is_registered, true);
            if is_first_poll && cancelled.as_mut().poll(cx).is_ready()
                || self.is_raised.load(Ordering::Acquire)
            {
                return Poll::Ready(None);
            }
            future.as_mut().poll(cx).map(Some)
        })
        .await
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use super::*;

    #[tokio::test]
    async fn dropping_the_guard_interrupts_current_and_later_futures() {
        let guard = ShutdownGuard::default();
        let (signal, in_task) = (guard.signal(), guard.signal());
        assert_eq!(signal.run_until_raised(ready(1)).await, Some(1));
        let task = tokio::spawn(async move { in_task.run_until_raised(pending::<()>()).await });
        tokio::task::yield_now().await;
        drop(guard);
        assert_eq!(task.await.unwrap(), None);
        assert_eq!(signal.run_until_raised(ready(1)).await, None);
    }
}
