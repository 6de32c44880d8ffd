//! Finds the members of an ensemble and their client ports, and parses what they report.

mod addresses;
mod config_znode;
mod from_server;

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use ox_net::AddressFamilies;
use ox_proto::{Endpoint, Zxid};

use crate::four_letter_word::{connect, with_time_limit};
use crate::session::block_on;

pub use addresses::{client_address, describe_missing_client_ports, locate_members};
pub use from_server::{
    conf_value, fetch_own_config, membership_in_conf, parse_membership, read_membership,
};

/// Opens a TCP connection without sending any data.
pub fn probe_port(port: &Endpoint, time_limit: Duration) -> io::Result<()> {
    block_on(with_time_limit(time_limit, connect(&port.host, port.port)))?.map(drop)
}

/// Returns the IPv4 and IPv6 addresses of a host.
pub fn resolve_host(host: &str, time_limit: Duration) -> io::Result<Vec<IpAddr>> {
    let resolved = ox_net::resolve_host(host, 0, AddressFamilies::Both);
    let found = block_on(with_time_limit(time_limit, resolved))??;
    Ok(Vec::from_iter(found.iter().map(SocketAddr::ip)))
}

/// Parses the response to `hash`. A server without digests reports none, or zeros.
pub fn parse_digests(response: &str) -> BTreeMap<Zxid, i64> {
    let parse = |line: &str| {
        let (zxid, digest) = line.split_once(": ")?;
        let digest = digest.trim().parse().ok().filter(|&digest| digest != 0)?;
        Some((Zxid(i64::from_str_radix(zxid, 16).ok()?), digest))
    };
    response.lines().filter_map(parse).collect()
}
