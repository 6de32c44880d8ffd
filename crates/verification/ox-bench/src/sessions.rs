//! Workloads on sessions and watches: churn, handshakes, fan-out and the reconnect storm.

use std::time::{Duration, Instant};

use ox_jute::Jute as _;
use ox_proto::{AddWatchRequest, OpCode, SetWatches};

use crate::Error;
use crate::connection::{Message, Session, write_request};
use crate::load::LoadResult;
use crate::pool::ConnectionPool;
use crate::template::set_data_request;
use crate::workload::{GET_CHILDREN_WORKLOAD_ZNODES, SMALL_ZNODES};

/// The znode that all sessions watch.
const WATCHED_PATH: &str = GET_CHILDREN_WORKLOAD_ZNODES.path;
/// The number of watches that each session restores in the reconnect storm.
const WATCHES_PER_SESSION: usize = 10;
/// The number of unfinished reconnects in the storm. It stays below the listen backlog, so that the
/// result does not depend on SYN retransmission.
const CONCURRENT_RECONNECTS: usize = 1000;

/// Repeatedly closes each connection's session and opens a new one, which counts as one operation.
pub(crate) fn run_session_churn(
    pool: &mut ConnectionPool,
    duration: Duration,
) -> Result<LoadResult, Error> {
    reconnect_repeatedly(pool, duration, |pool, index| {
        pool.send(index, |connection| connection.close_session())
    })
}

/// Repeatedly resumes each session on a new connection. Nothing is written to the log, so the
/// handshake is most of the cost.
pub(crate) fn run_handshakes(
    pool: &mut ConnectionPool,
    duration: Duration,
) -> Result<LoadResult, Error> {
    reconnect_repeatedly(pool, duration, |pool, index| {
        let session = pool.disconnect(index);
        pool.connect(index, session)
    })
}

/// Calls `begin` for each connection whenever it is connected, and measures the time until it is
/// connected again. A closed session is replaced by a new one.
fn reconnect_repeatedly(
    pool: &mut ConnectionPool,
    duration: Duration,
    begin: impl Fn(&mut ConnectionPool, usize) -> Result<(), Error>,
) -> Result<LoadResult, Error> {
    let mut result = LoadResult::start();
    let mut begun = vec![result.started; pool.len()];
    let (mut connected, mut closed): (Vec<_>, _) = ((0..pool.len()).collect(), Vec::new());
    loop {
        if result.started.elapsed() < duration {
            for index in connected.drain(..) {
                begun[index] = Instant::now();
                begin(pool, index)?;
            }
        } else if connected.len() == pool.len() {
            return Ok(result.finish());
        }
        pool.receive(|index, _, message, now| match message {
            Message::Connected => {
                result.record(now - begun[index]);
                connected.push(index);
            }
            Message::Closed => closed.push(index),
            _ => {}
        })?;
        for index in closed.drain(..) {
            pool.connect(index, Session::NEW)?;
        }
    }
}

/// Sets the persistent watch that [`run_fan_out`] triggers, on every session.
pub(crate) fn add_fan_out_watches(pool: &mut ConnectionPool) -> Result<(), Error> {
    let request = AddWatchRequest {
        path: Some(WATCHED_PATH.into()),
        mode: 0,
    };
    pool.call_on_all(OpCode::AddWatch, &request)
}

/// Updates the watched znode each time all sessions have been notified of the previous change, at
/// least once. Each event counts as one operation, with latency measured from the setData request.
pub(crate) fn run_fan_out(
    pool: &mut ConnectionPool,
    duration: Duration,
) -> Result<LoadResult, Error> {
    let request = set_data_request(WATCHED_PATH.into(), 0);
    let mut result = LoadResult::start();
    loop {
        let requested = Instant::now();
        pool.send(0, |connection| {
            connection.queue(requested, |out| {
                write_request(OpCode::SetData, out, |out| request.encode(out));
            })
        })?;
        // Wait for the events and the response.
        pool.wait_for(pool.len() + 1, |message| {
            if message == Message::WatchEvent {
                result.record(requested.elapsed());
            }
            true
        })?;
        if duration <= result.started.elapsed() {
            return Ok(result.finish());
        }
    }
}

/// Resets all connections, then resumes their sessions and restores their watches, one of which
/// [`run_fan_out`] triggers. Each session counts as one operation, with latency measured from the
/// reset.
pub(crate) fn run_reconnect_storm(pool: &mut ConnectionPool) -> Result<LoadResult, Error> {
    let count = pool.len();
    let requests: Vec<_> = (0..count).map(set_watches_request).collect();
    let mut result = LoadResult::start();
    let sessions: Vec<_> = (0..count).map(|index| pool.disconnect(index)).collect();
    let (mut started, mut restored) = (0, 0);
    while restored < count {
        while started < count.min(restored + CONCURRENT_RECONNECTS) {
            pool.connect(started, sessions[started])?;
            started += 1;
        }
        pool.receive(|index, connection, message, _| match message {
            Message::Connected => {
                connection.queue(result.started, |out| out.extend(&requests[index]));
            }
            Message::Response(latency) => {
                result.record(latency);
                restored += 1;
            }
            _ => {}
        })?;
    }
    Ok(result.finish())
}

fn set_watches_request(session_index: usize) -> Vec<u8> {
    let own = (1..WATCHES_PER_SESSION).map(|watch| {
        let number = (session_index * WATCHES_PER_SESSION + watch) as u64;
        SMALL_ZNODES.child_path(number % SMALL_ZNODES.znodes)
    });
    let request = SetWatches {
        // No znode has changed since this zxid, so no watch fires immediately.
        relative_zxid: i64::MAX,
        data_watches: own.chain([WATCHED_PATH.into()]).collect(),
        exist_watches: Vec::new(),
        child_watches: Vec::new(),
    };
    let mut frame = Vec::new();
    write_request(OpCode::SetWatches, &mut frame, |out| request.encode(out));
    frame
}
