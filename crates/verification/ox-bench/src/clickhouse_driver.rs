//! Runs the ClickHouse mix on one session of a server that another program has started.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use crate::clickhouse::{self, Replica};
use crate::pool::{ConnectionPool, Endpoints};
use crate::report::print_line;
use crate::{Error, load};

/// For each input line, keeps `outstanding` requests in flight for that many milliseconds, and
/// prints `RESULT` and the requests per second.
pub(crate) fn run(address: SocketAddr, outstanding: usize) -> Result<(), Error> {
    let endpoints = Endpoints {
        addresses: vec![address],
        tls: None,
    };
    let mut pool = ConnectionPool::open(&endpoints, 1)?;
    clickhouse::create_table(&mut pool)?;
    pool.connection(0).allows_missing_znodes = true;
    let mut replica = Replica::new(1);
    for line in io::stdin().lines() {
        let line = line.map_err(Error::io("reading the input"))?;
        let millis = line
            .parse()
            .map_err(|_| Error::Other(format!("expected milliseconds, got {line}")))?;
        let duration = Duration::from_millis(millis);
        let result = load::run_closed_loop(&mut pool, outstanding, duration, |_, out| {
            replica.write_request(out);
        })?;
        let rate = result.operations() as f64 / result.elapsed.as_secs_f64();
        print_line(format!("RESULT {rate}"));
    }
    pool.close()
}
