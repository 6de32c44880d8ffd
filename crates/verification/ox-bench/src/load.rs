//! The load: connections that are kept full of requests, from one thread.

use std::cell::{Cell, RefCell};
use std::pin::pin;
use std::rc::Rc;
use std::time::{Duration, Instant};

use hdrhistogram::Histogram;
use ox_client::{Client, ConnectOptions, Creation, Pipeline, Servers};
use tokio::task::LocalSet;

use crate::Error;
use crate::template::Template;

/// How many connections there are, and how many requests are in progress on each.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Shape {
    pub(crate) connections: usize,
    pub(crate) outstanding: usize,
}

impl Shape {
    pub(crate) const BUSY: Self = Self {
        connections: 16,
        outstanding: 16,
    };
    pub(crate) const LONE: Self = Self {
        connections: 1,
        outstanding: 1,
    };
}

/// The results of a run.
#[derive(Debug)]
pub(crate) struct Outcome {
    pub(crate) elapsed: Duration,
    /// The latencies of all operations in microseconds.
    pub(crate) latencies: Histogram<u64>,
}

impl Outcome {
    pub(crate) fn new(begun: Instant, latencies: Histogram<u64>) -> Self {
        Self {
            elapsed: begun.elapsed(),
            latencies,
        }
    }
}

/// A quantile in microseconds.
pub(crate) fn quantile(latencies: &Histogram<u64>, quantile: f64) -> f64 {
    rate(latencies.value_at_quantile(quantile), 1.0)
}

/// `count` per `seconds`.
#[expect(clippy::cast_precision_loss, reason = "counts of minutes fit a double")]
pub(crate) fn rate(count: u64, seconds: f64) -> f64 {
    count as f64 / seconds
}

/// An empty histogram of microseconds, up to a minute.
pub(crate) fn histogram() -> Histogram<u64> {
    const MINUTE: u64 = 60_000_000;
    Histogram::new_with_bounds(1, MINUTE, 3).expect("the bounds are in order")
}

pub(crate) fn record(latencies: &mut Histogram<u64>, took: Duration) {
    latencies.saturating_record(u64::try_from(took.as_micros()).unwrap_or(u64::MAX));
}

/// Waits until every server has all that is committed.
pub(crate) async fn catch_up(servers: &Servers) -> Result<(), Error> {
    for place in 0..servers.hosts.len() {
        let (client, _events) =
            Client::connect(&nth(servers, place), &ConnectOptions::default()).await?;
        client.sync("/").await?;
        client.close().await?;
    }
    Ok(())
}

/// The server for connection `number`, which is chosen in turn.
fn nth(servers: &Servers, number: usize) -> Servers {
    let hosts = &servers.hosts;
    Servers {
        hosts: vec![hosts[number % hosts.len()].clone()],
        chroot: servers.chroot.clone(),
    }
}

/// Creates a znode that will have children.
pub(crate) async fn folder(servers: &Servers, path: &str) -> Result<(), Error> {
    let (client, _events) = Client::connect(servers, &ConnectOptions::default()).await?;
    client.create(Creation::new(path, "")).await?;
    Ok(client.close().await?)
}

/// Sends a request for each number below `count`.
pub(crate) async fn fill(servers: &Servers, template: Template, count: u64) -> Result<(), Error> {
    let numbers = Rc::new(RefCell::new(0..count));
    together(Shape::BUSY.connections, |connection| {
        let (numbers, mut template) = (Rc::clone(&numbers), template.clone());
        let servers = nth(servers, connection);
        let next = move |xid, out: &mut _| {
            let number = numbers.borrow_mut().next();
            number
                .map(|number| template.write(xid, || number, out))
                .is_some()
        };
        async move { one(&servers, Shape::BUSY.outstanding, next, |_| {}).await }
    })
    .await
}

/// Sends requests for a while, or until there are no more. `requests` makes those of a connection
/// from a seed.
pub(crate) async fn drive<Next>(
    servers: &Servers,
    shape: Shape,
    duration: Duration,
    requests: impl Fn(u64) -> Next,
) -> Result<Outcome, Error>
where
    Next: FnMut(ox_proto::Xid, &mut bytes::BytesMut) -> bool + 'static,
{
    let begun = Instant::now();
    let stop = Rc::new(Cell::new(false));
    let latencies = Rc::new(RefCell::new(histogram()));
    let mut load = pin!(together(shape.connections, |connection| {
        let (stop, latencies) = (Rc::clone(&stop), Rc::clone(&latencies));
        let (servers, mut next) = (nth(servers, connection), requests(connection as u64 + 1));
        let next = move |xid, out: &mut _| !stop.get() && next(xid, out);
        let done = move |took| record(&mut latencies.borrow_mut(), took);
        async move { one(&servers, shape.outstanding, next, done).await }
    }));
    match tokio::time::timeout(duration, &mut load).await {
        Ok(ended) => ended?,
        Err(_) => {
            stop.set(true);
            load.await?;
        }
    }
    Ok(Outcome::new(begun, latencies.replace(histogram())))
}

/// Runs so many clients at once.
pub(crate) async fn together<Client>(
    count: usize,
    client: impl Fn(usize) -> Client,
) -> Result<(), Error>
where
    Client: Future<Output = Result<(), Error>> + 'static,
{
    let local = LocalSet::new();
    let tasks: Vec<_> = (0..count)
        .map(|number| local.spawn_local(client(number)))
        .collect();
    local
        .run_until(async {
            for task in tasks {
                task.await
                    .map_err(|error| Error::Other(error.to_string()))??;
            }
            Ok(())
        })
        .await
}

/// Runs one connection. A refused request fails the run, because none should be refused here.
pub(crate) async fn one(
    servers: &Servers,
    outstanding: usize,
    next: impl FnMut(ox_proto::Xid, &mut bytes::BytesMut) -> bool,
    mut done: impl FnMut(Duration),
) -> Result<(), Error> {
    let mut pipeline = Pipeline::connect(servers, &ConnectOptions::default()).await?;
    let mut refused = None;
    pipeline
        .run(outstanding, next, |error, took| {
            if error != 0 {
                refused.get_or_insert(error);
            }
            done(took);
        })
        .await?;
    match refused {
        None => Ok(()),
        Some(error) => Err(Error::Other(format!(
            "a request was answered error {error}"
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connections_go_to_the_servers_in_turn() {
        let Ok(servers) = "a:1,b:2,c:3".parse();
        let hosts: Vec<_> = (0..4).map(|number| nth(&servers, number).hosts).collect();
        assert_eq!(hosts, [["a:1"], ["b:2"], ["c:3"], ["a:1"]]);
    }

    #[test]
    fn latencies_of_milliseconds_are_kept_apart() {
        let mut latencies = histogram();
        for ms in [1, 8, 8, 8, 50] {
            record(&mut latencies, Duration::from_millis(ms));
        }
        assert_eq!(latencies.value_at_quantile(0.5) / 10, 800);
        assert_eq!(latencies.max() / 100, 500);
    }
}
