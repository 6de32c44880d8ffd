//! Resolves a configured host: a name or an IP address, optionally with brackets and an IPv6 zone.
//!
//! Source: `InetAddress.getAllByName`. Apache ZooKeeper binds and connects only to the first
//! address, preferring IPv4. Here a name resolves to all of its addresses, IPv4 first.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, SocketAddrV6, ToSocketAddrs};

use tokio::net::TcpStream;

/// The IP address families to use.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum AddressFamilies {
    /// IPv4 and IPv6.
    #[default]
    Both,
    /// IPv4 only, as with `-Djava.net.preferIPv4Stack=true`.
    Ipv4,
}

impl AddressFamilies {
    /// Returns the wildcard address.
    fn wildcard_address(self) -> IpAddr {
        match self {
            Self::Both => Ipv6Addr::UNSPECIFIED.into(),
            Self::Ipv4 => Ipv4Addr::UNSPECIFIED.into(),
        }
    }
}

/// Returns all distinct addresses of `host`, or only the wildcard address if `host` is a wildcard.
/// May block on DNS.
///
/// # Errors
/// Returns [`io::ErrorKind::NotFound`] if the host does not currently resolve.
pub fn resolve_host_blocking(
    host: &str,
    port: u16,
    families: AddressFamilies,
) -> io::Result<Vec<SocketAddr>> {
    let bare = strip_brackets(host);
    let unknown = |why: String| io::Error::new(io::ErrorKind::NotFound, format!("{bare}: {why}"));
    let found = match bare.split_once('%') {
        Some((address, zone)) if address.contains(':') => {
            let address = address
                .parse()
                .map_err(|_| unknown("invalid IPv6 address".into()))?;
            let scope =
                zone_to_scope_id(zone).map_err(|error| unknown(format!("{zone}: {error}")))?;
            vec![SocketAddrV6::new(address, port, 0, scope).into()]
        }
        _ => {
            let found = (bare, port).to_socket_addrs();
            let found = found.map_err(|error| unknown(error.to_string()))?;
            found.collect()
        }
    };
    let mut addresses: Vec<SocketAddr> = Vec::new();
    for mut address in found {
        let ip = address.ip().to_canonical();
        if ip.is_unspecified() {
            return Ok(vec![(families.wildcard_address(), port).into()]);
        }
        if ip.is_ipv4() {
            address = (ip, port).into();
        }
        if !addresses.contains(&address) && (ip.is_ipv4() || families == AddressFamilies::Both) {
            addresses.push(address);
        }
    }
    addresses.sort_by_key(SocketAddr::is_ipv6);
    if addresses.is_empty() {
        Err(unknown("no IPv4 address".to_owned()))
    } else {
        Ok(addresses)
    }
}

/// Returns whether a lookup has failed because no name server answered (`EAI_AGAIN`), as opposed to
/// an unknown name.
pub fn is_dns_outage(error: &io::Error) -> bool {
    // The standard library keeps only the text. These are those of glibc, macOS and musl.
    let text = error.to_string();
    text.ends_with("Temporary failure in name resolution") || text.ends_with("Try again")
}

/// Resolves a host name like [`resolve_host_blocking`], but without blocking the async runtime.
///
/// # Errors
/// Returns the same errors as [`resolve_host_blocking`].
pub async fn resolve_host(
    host: &str,
    port: u16,
    families: AddressFamilies,
) -> io::Result<Vec<SocketAddr>> {
    if strip_brackets(host).parse::<IpAddr>().is_ok() {
        return resolve_host_blocking(host, port, families);
    }
    let host = host.to_owned();
    let found =
        tokio::task::spawn_blocking(move || resolve_host_blocking(&host, port, families)).await;
    found.map_err(io::Error::other)?
}

/// Connects to the first address of `host:port` that accepts the connection.
///
/// # Errors
/// Returns an error if `address` is malformed or does not resolve, or the last connection error.
pub async fn connect(address: &str) -> io::Result<TcpStream> {
    let parts = address.rsplit_once(':');
    let parts = parts.and_then(|(host, port)| Some((host, port.parse().ok()?)));
    let malformed = || io::Error::new(io::ErrorKind::InvalidInput, "expected host:port");
    let (host, port) = parts.ok_or_else(malformed)?;
    let addresses = resolve_host(host, port, AddressFamilies::Both).await?;
    TcpStream::connect(&addresses[..]).await
}

fn strip_brackets(host: &str) -> &str {
    let inside = host.strip_prefix('[').and_then(|it| it.strip_suffix(']'));
    inside.unwrap_or(host)
}

/// Converts an IPv6 zone, given as an interface index or name, to a scope ID. The conversion is
/// done here because the system resolver accepts interface names only for link-local addresses,
/// whereas Java accepts them for all addresses.
fn zone_to_scope_id(zone: &str) -> io::Result<u32> {
    if let Ok(number) = zone.parse() {
        return Ok(number);
    }
    ox_platform::current().interface_index(zone)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The name of the loopback interface.
    const LO: &str = if cfg!(target_os = "linux") {
        "lo"
    } else {
        "lo0"
    };

    #[track_caller]
    fn assert_resolves_to(host: &str, families: AddressFamilies, expected: &[&str]) {
        let found = resolve_host_blocking(host, 7, families).unwrap_or_default();
        let found: Vec<_> = found.iter().map(ToString::to_string).collect();
        assert_eq!(found, expected, "{host}");
    }

    #[test]
    fn addresses_are_parsed_like_java() {
        assert_resolves_to("127.0.0.1", AddressFamilies::Both, &["127.0.0.1:7"]);
        assert_resolves_to("[::1]", AddressFamilies::Both, &["[::1]:7"]);
        assert_resolves_to("::ffff:10.0.0.7", AddressFamilies::Both, &["10.0.0.7:7"]);
        assert_resolves_to("fe80::1%3", AddressFamilies::Both, &["[fe80::1%3]:7"]);
        assert_resolves_to(&format!("::1%{LO}"), AddressFamilies::Both, &["[::1%1]:7"]);
        assert_resolves_to(
            &format!("[fe80::1%{LO}]"),
            AddressFamilies::Both,
            &["[fe80::1%1]:7"],
        );
    }

    #[test]
    fn wildcard_is_dual_stack_unless_ipv4_only() {
        for host in ["0.0.0.0", "::", "[::]", "0"] {
            assert_resolves_to(host, AddressFamilies::Both, &["[::]:7"]);
            assert_resolves_to(host, AddressFamilies::Ipv4, &["0.0.0.0:7"]);
        }
        assert_resolves_to("::1", AddressFamilies::Ipv4, &[]);
    }

    #[test]
    fn resolved_addresses_are_unique_and_list_ipv4_first() {
        let found = resolve_host_blocking("localhost", 7, AddressFamilies::Both).unwrap();
        assert_eq!(found[0].to_string(), "127.0.0.1:7");
        let again = found.iter().skip(1).filter(|it| **it == found[0]);
        assert_eq!(again.count(), 0, "{found:?}");
        assert_resolves_to("localhost", AddressFamilies::Ipv4, &["127.0.0.1:7"]);
    }

    #[tokio::test]
    async fn connect_accepts_ipv6_zone() {
        let listener = tokio::net::TcpListener::bind("[::1]:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        connect(&format!("[::1%{LO}]:{port}")).await.unwrap();
        let error = connect("localhost").await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::InvalidInput);
    }

    #[test]
    fn resolution_error_includes_host_name() {
        for host in ["fe80::1%nowhere", "1::2::3%lo", "a b"] {
            let error = resolve_host_blocking(host, 7, AddressFamilies::Both).unwrap_err();
            assert_eq!(error.kind(), io::ErrorKind::NotFound, "{host}");
            assert!(
                error.to_string().starts_with(&format!("{host}: ")),
                "{error}"
            );
        }
    }
}
