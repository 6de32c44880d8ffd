//! Runs the clients of a plan against one deployment, each on its own thread, and measures each group.

use std::fmt;
use std::io;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::thread;
use std::time::{Duration, Instant};

use super::client::{Client, Record, Timetable};
use super::deployment::Deployment;
use super::plan::{Group, Watch};
use super::requests::{Requests, Subtree};

/// More would overflow Apache's listen backlog, or time out its TLS handshakes.
const CONCURRENT_HANDSHAKES: usize = 40;
/// The time for all threads to learn the timetable.
const LEAD_TIME: Duration = Duration::from_millis(100);
/// How long responses and events count after the last request.
const DRAIN_TIME: Duration = Duration::from_secs(1);

/// The result of one group in one run.
#[derive(Clone, Debug, Default)]
pub(super) struct Measures {
    pub(super) operations: usize,
    pub(super) p99: Duration,
    /// The time from a watched write's request to its event. A missing event counts until the end.
    pub(super) event_p99: Duration,
    /// The clients that were disconnected or expired.
    pub(super) lost_clients: usize,
    pub(super) first_loss: Option<String>,
}

impl fmt::Display for Measures {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let p99 = self.p99.as_millis();
        write!(formatter, "{} operations, p99 {p99} ms", self.operations)?;
        if !self.event_p99.is_zero() {
            write!(formatter, ", events {} ms", self.event_p99.as_millis())?;
        }
        if let Some(reason) = &self.first_loss {
            write!(formatter, ", {} lost ({reason})", self.lost_clients)?;
        }
        Ok(())
    }
}

/// Connects all clients, calls `before_start`, and lets them issue requests for `duration`.
pub(super) fn run(
    deployment: &Deployment,
    subtree: Subtree<'_>,
    duration: Duration,
    before_start: impl FnOnce(),
) -> Vec<Measures> {
    let groups = &subtree.plan.groups;
    let mut clients = Vec::new();
    for (index, group) in groups.iter().enumerate() {
        clients.extend((0..group.clients).map(|number| (index, number)));
    }
    let encode_burst = |index| Requests::new(subtree, index, 0).encode_burst();
    let bursts = Vec::from_iter((0..groups.len()).map(encode_burst));
    let (records, times) = thread::scope(|scope| {
        let mut starters = Vec::new();
        let mut threads = Vec::new();
        for wave in clients.chunks(CONCURRENT_HANDSHAKES) {
            let (connecting, all_connected) = channel();
            for &(index, number) in wave {
                let (starter, start) = channel();
                starters.push(starter);
                let connecting = connecting.clone();
                let burst = bursts[index].as_slice();
                threads.push(scope.spawn(move || {
                    let requests = Requests::new(subtree, index, number);
                    let offset = start_offset(&groups[index], number);
                    let record =
                        run_client(deployment, requests, burst, offset, connecting, &start);
                    record.unwrap_or_else(|error| Record {
                        loss: Some(format!("before the first request: {error}")),
                        ..Record::default()
                    })
                }));
            }
            drop(connecting);
            all_connected.recv().expect_err("nothing is sent");
        }
        before_start();
        let start = Instant::now() + LEAD_TIME;
        let times = Timetable {
            start,
            stop: start + duration,
            end: start + duration + DRAIN_TIME.min(duration / 2),
        };
        for starter in starters {
            // A client that has failed reports that in its record.
            let _ = starter.send(times);
        }
        let mut records = Vec::from_iter(groups.iter().map(|_| Vec::new()));
        for (&(index, _), thread) in clients.iter().zip(threads) {
            records[index].push(thread.join().expect("no client has panicked"));
        }
        (records, times)
    });
    let measure = |(group, own): (&Group, &Vec<Record>)| {
        let losses = own.iter().filter_map(|record| record.loss.clone());
        let event_delays = match group.watch {
            Some(Watch::Recursive(source)) => event_delays(own, &records[source], times.end),
            _ => Vec::new(),
        };
        let latencies = own.iter().flat_map(|record| &record.latencies);
        Measures {
            operations: own.iter().map(|record| record.completed).sum(),
            p99: p99(latencies.copied().collect()),
            event_p99: p99(event_delays),
            lost_clients: losses.clone().count(),
            first_loss: losses.min(),
        }
    };
    groups.iter().zip(&records).map(measure).collect()
}

fn start_offset(group: &Group, client: usize) -> Duration {
    let mut offset_ms = group.start_ms;
    if !group.simultaneous {
        offset_ms += group.interval_ms * client as u64 / group.clients as u64;
    }
    Duration::from_millis(offset_ms)
}

/// Drops `connecting` as soon as the client is ready or has failed.
fn run_client(
    deployment: &Deployment,
    requests: Requests<'_>,
    burst: &[u8],
    offset: Duration,
    connecting: Sender<()>,
    start: &Receiver<Timetable>,
) -> io::Result<Record> {
    let group = requests.group();
    let destination = requests.plan().destination(group);
    let transport = deployment.connect(group, group.member)?;
    let mut client = Client::connect(transport, requests.clone(), None)?;
    drop(connecting);
    let times = loop {
        match start.recv_timeout(Duration::from_millis(group.session_timeout_ms / 6)) {
            Ok(times) => break times,
            Err(RecvTimeoutError::Timeout) if destination.is_some() => {
                // The member may have crashed already.
                let _ = client.ping();
            }
            Err(RecvTimeoutError::Timeout) => client.ping()?,
            Err(error) => return Err(io::Error::other(error)),
        }
    };
    if let Some(member) = destination {
        let session = client.disconnect();
        // Like the Java client's random delay, the offset spreads the reconnections.
        thread::sleep((times.start + offset).saturating_duration_since(Instant::now()));
        client = Client::connect(deployment.connect(group, member)?, requests, Some(session))?;
    }
    Ok(client.run(times, offset, burst))
}

/// Each write triggers one event, and those of one writer arrive in order.
fn event_delays(watchers: &[Record], writers: &[Record], end: Instant) -> Vec<Duration> {
    let mut delays = Vec::new();
    for watcher in watchers {
        let mut pending = Vec::from_iter(writers.iter().map(|writer| writer.writes.iter()));
        for &(writer, arrived) in &watcher.events {
            // The end of a session deletes its lock without a request.
            delays.extend(pending[writer].next().map(|&issued| arrived - issued));
        }
        delays.extend(pending.into_iter().flatten().map(|&issued| end - issued));
    }
    delays
}

fn p99(mut durations: Vec<Duration>) -> Duration {
    durations.sort_unstable();
    let rank = durations.len() * 99 / 100;
    durations.get(rank).copied().unwrap_or_default()
}
