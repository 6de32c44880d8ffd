//! Runs the activity checks of a [`ConnectionFlow`] while its connection waits, and keeps its output
//! moving.

use std::future::poll_fn;
use std::io;
use std::pin::{Pin, pin};
use std::task::{Context, Poll};
use std::time::Duration;

use ox_proto::time::MonotonicMs;
use ox_replica::{ConnectionDriver as _, ConnectionFlow};
use tokio::time::{Sleep, sleep, sleep_until};

use super::ClientConnection;

/// The timer of a hold. Tokio rounds a deadline up to its next millisecond, and sleeps for whole milliseconds,
/// so this lasts about 1 ms, and a timer of 1 ms would last two.
const HOLD_TIMER: Duration = Duration::from_micros(1);

/// The timer for the next check. It outlives a wait, so that a busy connection rarely sets it.
pub(super) type CheckTimer = Option<(MonotonicMs, Pin<Box<Sleep>>)>;

impl ClientConnection {
    /// Polls for input if `is_reading`, for room in the socket, and for output from the core. Returns
    /// whether the socket is readable.
    #[inline]
    pub(super) fn poll_activity(
        &mut self,
        cx: &mut Context<'_>,
        flow: &mut ConnectionFlow,
        is_reading: bool,
    ) -> Poll<io::Result<bool>> {
        if is_reading && let Poll::Ready(ready) = self.socket.poll_readable(cx) {
            return Poll::Ready(ready.map(|()| true));
        }
        self.poll_checks(cx, flow, is_reading);
        if self.is_writing()
            && let Poll::Ready(ready) = self.socket.poll_writable(cx)
        {
            return Poll::Ready(ready.map(|()| false));
        }
        self.client.poll_wake(cx).map(|()| Ok(false))
    }

    /// Runs `wait`, during which the socket is neither read nor written.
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

    /// Runs `wait`, during which the socket is written, but not read.
    pub(super) async fn wait_while_sending<T>(
        &mut self,
        flow: &mut ConnectionFlow,
        wait: impl Future<Output = T>,
    ) -> io::Result<T> {
        let mut wait = pin!(wait);
        self.client.wake_on_confirmation(true);
        let result = poll_fn(|cx| {
            if let Poll::Ready(value) = wait.as_mut().poll(cx) {
                return Poll::Ready(Ok(value));
            }
            while self.client.poll_wake(cx).is_ready() {}
            flow.on_busy_wake_up();
            if flow.may_send(self) {
                let count = self.send()?;
                flow.on_sent(self, count);
                if self.is_writing() && self.socket.poll_writable(cx)?.is_ready() {
                    cx.waker().wake_by_ref();
                }
            }
            self.poll_checks(cx, flow, false);
            Poll::Pending
        })
        .await;
        self.client.wake_on_confirmation(false);
        result
    }

    /// Lets requests gather in the socket, and sends the responses to earlier ones meanwhile.
    pub(super) async fn hold_input(&mut self, flow: &mut ConnectionFlow) -> io::Result<()> {
        self.context.metrics.input_holds.add(1);
        self.socket.mute_input()?;
        self.wait_while_sending(flow, sleep(HOLD_TIMER)).await?;
        self.socket.unmute_input()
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
