//! Runs workloads on servers that another program has started.
//!
//! For each input line, a driver runs for that many milliseconds, and prints `RESULT`, the requests
//! per second and the median latency in milliseconds.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use crate::clickhouse::{self, Replica};
use crate::pool::{ConnectionPool, Endpoints};
use crate::report::print_line;
use crate::template::RequestTemplate;
use crate::{Error, load};

const VALUE_BYTES: usize = 100;
const PATH_DIGITS: usize = 6;

/// Runs the ClickHouse mix on one session, with `outstanding` requests in flight.
pub(crate) fn run_clickhouse(address: SocketAddr, outstanding: usize) -> Result<(), Error> {
    let mut pool = open(vec![address], 1)?;
    clickhouse::create_table(&mut pool)?;
    pool.connection(0).allows_missing_znodes = true;
    let mut replica = Replica::new(1);
    serve(pool, outstanding, |_, out| replica.write_request(out))
}

/// Lets each of `clients` connections set its own znode, one request at a time.
pub(crate) fn run_writers(addresses: Vec<SocketAddr>, clients: usize) -> Result<(), Error> {
    let mut pool = open(addresses, clients)?;
    let prefix = format!("/writer-{}-", std::process::id());
    let create = RequestTemplate::create_znode(&prefix, PATH_DIGITS, VALUE_BYTES);
    load::send_numbered_requests(&mut pool, &create, clients as u64)?;
    let set = RequestTemplate::set_data(&prefix, PATH_DIGITS, VALUE_BYTES);
    serve(pool, 1, |client, out| set.write(|| client as u64, out))
}

fn open(addresses: Vec<SocketAddr>, connections: usize) -> Result<ConnectionPool, Error> {
    let endpoints = Endpoints {
        addresses,
        tls: None,
    };
    ConnectionPool::open(&endpoints, connections)
}

fn serve(
    mut pool: ConnectionPool,
    outstanding: usize,
    mut write_request: impl FnMut(usize, &mut Vec<u8>),
) -> Result<(), Error> {
    for line in io::stdin().lines() {
        let line = line.map_err(Error::io("reading the input"))?;
        let millis = line
            .parse()
            .map_err(|_| Error::Other(format!("expected milliseconds, got {line}")))?;
        let duration = Duration::from_millis(millis);
        let result = load::run_closed_loop(&mut pool, outstanding, duration, &mut write_request)?;
        let rate = result.operations() as f64 / result.elapsed.as_secs_f64();
        print_line(format!("RESULT {rate} {}", result.quantile(0.5) / 1e3));
    }
    pool.close()
}
