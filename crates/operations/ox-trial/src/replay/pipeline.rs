//! Keeps several requests in flight on one connection, and measures their latency.
//!
//! Invariant: requests reach the server in the order of the log.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::pin::Pin;
use std::task::Poll;

use ox_client::Client;
use ox_txnlog::CallerError;
use tokio::task::unconstrained;
use tokio::time::{Instant, sleep_until};

use super::report::Report;
use super::requests::{MAX_IN_FLIGHT, Outcome, Request};

type Response<'a> = Pin<Box<dyn Future<Output = Outcome> + 'a>>;

pub(super) struct Pipeline<'a> {
    client: &'a Client,
    in_flight: VecDeque<(Instant, Response<'a>)>,
}

impl<'a> Pipeline<'a> {
    pub(super) fn new(client: &'a Client) -> Self {
        Self {
            client,
            in_flight: VecDeque::new(),
        }
    }

    /// Receives responses until there is room for a request, and until `due`.
    pub(super) async fn wait_for_turn(
        &mut self,
        due: Option<Instant>,
        report: &mut Report,
    ) -> Result<(), CallerError> {
        let mut timer = std::pin::pin!(async {
            if let Some(due) = due.filter(|due| Instant::now() < *due) {
                sleep_until(due).await;
            }
        });
        loop {
            let has_room = self.in_flight.len() < MAX_IN_FLIGHT;
            let waiting_since = Instant::now();
            tokio::select! {
                biased;
                received = self.receive(report), if !self.in_flight.is_empty() => received?,
                () = &mut timer, if has_room => return Ok(()),
            }
            if !has_room {
                report.blocked += waiting_since.elapsed();
            }
        }
    }

    pub(super) async fn send(
        &mut self,
        request: Request,
        report: &mut Report,
    ) -> Result<(), CallerError> {
        let (client, sent) = (self.client, Instant::now());
        let mut response: Response<'a> = Box::pin(async move { request.send(client).await });
        // The first poll queues the request, unless the task's budget is exhausted.
        match unconstrained(poll_fn(|cx| Poll::Ready(response.as_mut().poll(cx)))).await {
            Poll::Ready(outcome) => report.record_response(sent.elapsed(), outcome?),
            Poll::Pending => self.in_flight.push_back((sent, response)),
        }
        Ok(())
    }

    pub(super) async fn drain(&mut self, report: &mut Report) -> Result<(), CallerError> {
        let waiting_since = Instant::now();
        while !self.in_flight.is_empty() {
            self.receive(report).await?;
        }
        report.blocked += waiting_since.elapsed();
        Ok(())
    }

    /// Receives the oldest response. This is cancel safe.
    async fn receive(&mut self, report: &mut Report) -> Result<(), CallerError> {
        if let Some((sent, response)) = self.in_flight.front_mut() {
            let failure = response.await?;
            report.record_response(sent.elapsed(), failure);
            self.in_flight.pop_front();
        }
        Ok(())
    }
}
