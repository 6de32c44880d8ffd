//! Runs the activity checks of a [`ConnectionFlow`] while its connection waits.

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::task::{Context, Poll};

use ox_proto::time::MonotonicMs;
use ox_replica::ConnectionFlow;
use tokio::time::{Sleep, sleep_until};

use super::ClientConnection;

/// The timer for the next check. It outlives a wait, so that a busy connection rarely sets it.
pub(super) type CheckTimer = Option<(MonotonicMs, Pin<Box<Sleep>>)>;

impl ClientConnection {
    /// Runs `wait`, during which the socket is not read.
    pub(super) async fn wait_with_checks<T>(
        &mut self,
        flow: &mut ConnectionFlow,
        wait: impl Future<Output = T>,
    ) -> T {
        let mut wait = pin!(wait);
        poll_fn(|cx| {
            let result = wait.as_mut().poll(cx);
            if result.is_pending() {
                self.poll_checks(cx, flow, false);
            }
            result
        })
        .await
    }

    /// Runs the checks that are due, and arranges a wake-up for the next.
    #[inline]
    pub(super) fn poll_checks(
        &mut self,
        cx: &mut Context<'_>,
        flow: &mut ConnectionFlow,
        for_input: bool,
    ) {
        while let Some(due) = flow.schedule_check(self, for_input)
            && self.poll_check_timer(cx, due).is_ready()
        {
            self.check_timer = None;
            flow.on_check_due(self);
        }
    }

    #[inline(never)]
    fn poll_check_timer(&mut self, cx: &mut Context<'_>, due: MonotonicMs) -> Poll<()> {
        self.check_timer.take_if(|timer| timer.0 != due);
        let (_, sleep) = self.check_timer.get_or_insert_with(|| {
            let deadline = self.context.clock.to_instant(Some(due));
            (due, Box::pin(sleep_until(deadline.into())))
        });
        sleep.as_mut().poll(cx)
    }
}
