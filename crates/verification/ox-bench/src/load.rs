//! Generates request load on a connection pool, as a closed loop or at a fixed rate.

use std::time::{Duration, Instant};

use hdrhistogram::Histogram;
use ox_proto::{OpCode, SyncRequest};

use crate::Error;
use crate::connection::Message;
use crate::pool::{ConnectionPool, Endpoints};
use crate::template::{RequestTemplate, create_request};

/// The number of connections, and the number of outstanding requests per connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Concurrency {
    pub(crate) connections: usize,
    pub(crate) outstanding: usize,
}

impl Concurrency {
    pub(crate) const PIPELINED: Self = Self {
        connections: 16,
        outstanding: 16,
    };

    /// Returns one connection with `outstanding` requests in flight.
    pub(crate) const fn one_session(outstanding: usize) -> Self {
        Self {
            connections: 1,
            outstanding,
        }
    }

    /// Returns `connections` connections with one request in flight on each.
    pub(crate) const fn unpipelined(connections: usize) -> Self {
        Self {
            connections,
            outstanding: 1,
        }
    }
}

/// The operation latencies of one load test, and its duration.
#[derive(Debug)]
pub(crate) struct LoadResult {
    pub(crate) started: Instant,
    pub(crate) elapsed: Duration,
    /// The latencies in microseconds.
    latencies: Histogram<u64>,
}

impl LoadResult {
    pub(crate) fn start() -> Self {
        const TEN_MINUTES_US: u64 = 600_000_000;
        Self {
            latencies: Histogram::new_with_bounds(1, TEN_MINUTES_US, 3)
                .expect("the bounds are valid"),
            started: Instant::now(),
            elapsed: Duration::ZERO,
        }
    }

    pub(crate) fn record(&mut self, latency: Duration) {
        let micros = u64::try_from(latency.as_micros()).unwrap_or(u64::MAX);
        self.latencies.saturating_record(micros);
    }

    pub(crate) fn finish(mut self) -> Self {
        self.elapsed = self.started.elapsed();
        self
    }

    pub(crate) fn operations(&self) -> u64 {
        self.latencies.len()
    }

    /// Returns a latency quantile in microseconds.
    pub(crate) fn quantile(&self, quantile: f64) -> f64 {
        self.latencies.value_at_quantile(quantile) as f64
    }
}

/// Keeps `outstanding` requests in flight on every connection for `duration`. `write_request`
/// receives the connection's index, and ends that connection's load by appending nothing.
pub(crate) fn run_closed_loop(
    pool: &mut ConnectionPool,
    outstanding: usize,
    duration: Duration,
    mut write_request: impl FnMut(usize, &mut Vec<u8>),
) -> Result<LoadResult, Error> {
    let (mut result, mut in_flight) = (LoadResult::start(), 0);
    for index in 0..pool.len() {
        if !pool.is_connected(index) {
            continue;
        }
        pool.send(index, |connection| {
            let now = Instant::now();
            for _ in 0..outstanding {
                in_flight += usize::from(connection.queue(now, |out| write_request(index, out)));
            }
        })?;
    }
    while in_flight > 0 {
        pool.receive(|index, connection, message, now| match message {
            Message::Response(latency) => {
                result.record(latency);
                let has_time = now - result.started < duration;
                if !(has_time && connection.queue(now, |out| write_request(index, out))) {
                    in_flight -= 1;
                }
            }
            Message::Disconnected { unanswered } => in_flight -= unanswered,
            _ => {}
        })?;
    }
    Ok(result.finish())
}

/// Sends `per_second` requests per second over all connections, whether or not earlier ones have
/// completed, until `is_done` accepts the time at which the next one is due. Latency is measured
/// from that time, so a stall counts against every request that it delays.
pub(crate) fn run_fixed_rate(
    pool: &mut ConnectionPool,
    per_second: u32,
    mut is_done: impl FnMut(Duration) -> bool,
    mut write_request: impl FnMut(usize, &mut Vec<u8>),
) -> Result<LoadResult, Error> {
    let interval = Duration::from_secs(1) / per_second;
    let mut result = LoadResult::start();
    let (mut due, mut sent, mut received) = (result.started, 0, 0);
    while !is_done(due - result.started) {
        let index = sent % pool.len();
        let wait = due.saturating_duration_since(Instant::now());
        if wait.is_zero() {
            pool.send(index, |connection| {
                connection.queue(due, |out| write_request(index, out))
            })?;
            (due, sent) = (due + interval, sent + 1);
        } else {
            pool.receive_within(wait, |_, _, message, _| {
                received += usize::from(record_response(&mut result, message));
            })?;
        }
    }
    pool.wait_for(sent - received, |message| {
        record_response(&mut result, message)
    })?;
    Ok(result.finish())
}

/// Records the latency of `message` and returns `true` if it is a response.
fn record_response(result: &mut LoadResult, message: Message) -> bool {
    let Message::Response(latency) = message else {
        return false;
    };
    result.record(latency);
    true
}

/// Sends `count` requests built from `template`, with paths numbered from 0 to `count - 1`.
pub(crate) fn send_numbered_requests(
    pool: &mut ConnectionPool,
    template: &RequestTemplate,
    count: u64,
) -> Result<(), Error> {
    const IN_FLIGHT: usize = 512;
    let (outstanding, mut numbers) = (IN_FLIGHT.div_ceil(pool.len()), 0..count);
    run_closed_loop(pool, outstanding, Duration::MAX, |_, out| {
        if let Some(number) = numbers.next() {
            template.write(|| number, out);
        }
    })
    .map(drop)
}

/// Creates an empty persistent znode.
pub(crate) fn create_parent(pool: &mut ConnectionPool, path: &str) -> Result<(), Error> {
    pool.call(OpCode::Create, &create_request(path.into(), 0))
}

/// Waits until every server has applied all committed transactions.
pub(crate) fn wait_for_catch_up(endpoints: &Endpoints) -> Result<(), Error> {
    let mut pool = ConnectionPool::open(endpoints, endpoints.addresses.len())?;
    let path = Some("/".into());
    pool.call_on_all(OpCode::Sync, &SyncRequest { path })?;
    pool.close()
}

#[cfg(test)]
mod mock_server_tests;

#[cfg(test)]
mod tests {
    use std::io::{Read as _, Write as _};
    use std::net::{TcpListener, TcpStream};
    use std::thread;

    use super::*;

    /// Accepts a session, and answers its first request with a large frame, or with half of it.
    fn serve(mut stream: TcpStream, is_complete: bool) {
        let mut exchange = |length: u32, first_fields: [i32; 2], sent: usize| {
            let mut prefix = [0; 4];
            stream.read_exact(&mut prefix)?;
            stream.read_exact(&mut vec![0; u32::from_be_bytes(prefix) as usize])?;
            let mut frame = length.to_be_bytes().to_vec();
            frame.extend(first_fields.map(i32::to_be_bytes).concat());
            frame.resize(4 + sent, 0);
            // In a connect response, this is the length of the password.
            frame[23] = 16;
            stream.write_all(&frame)
        };
        exchange(37, [0, 1000], 37).unwrap();
        exchange(600_000, [1, 0], if is_complete { 600_000 } else { 300_000 }).unwrap();
        if is_complete {
            // Stays connected until the client resets the connection.
            stream.read_exact(&mut [0]).unwrap_err();
        }
    }

    /// Returns the responses and the disconnects of two clients, of which one is disconnected.
    fn read_with_one_disconnect(allows_disconnects: bool) -> Result<(u64, usize), Error> {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let endpoints = Endpoints {
            addresses: vec![listener.local_addr().unwrap()],
            tls: None,
        };
        thread::spawn(move || {
            for is_complete in [true, false] {
                let (stream, _) = listener.accept().unwrap();
                thread::spawn(move || serve(stream, is_complete));
            }
        });
        let mut pool = ConnectionPool::open(&endpoints, 2).unwrap();
        pool.allows_disconnects = allows_disconnects;
        let get = RequestTemplate::read(OpCode::GetData, "/", 0);
        let result = run_closed_loop(&mut pool, 1, Duration::ZERO, |_, out| get.write(|| 0, out))?;
        Ok((result.operations(), pool.disconnects()))
    }

    #[test]
    fn truncated_response_counts_as_a_disconnect_only_if_allowed() {
        assert_eq!(read_with_one_disconnect(true).unwrap(), (1, 1));
        assert!(read_with_one_disconnect(false).is_err());
    }

    #[test]
    fn histogram_resolves_millisecond_latencies() {
        let mut result = LoadResult::start();
        for ms in [1, 8, 8, 8, 50] {
            result.record(Duration::from_millis(ms));
        }
        assert_eq!((result.quantile(0.5) / 10.0).floor(), 800.0);
        assert_eq!((result.quantile(1.0) / 100.0).floor(), 500.0);
    }
}
