//! Formats addresses as Java does, because they are stored in ACLs.
//!
//! Source: `InetAddress.getHostAddress`; client-protocol.md 9.1.

use std::net::{IpAddr, SocketAddr};

/// Converts an IPv4-mapped address from a dual-stack socket to IPv4.
pub fn canonical_address(address: SocketAddr) -> SocketAddr {
    SocketAddr::new(address.ip().to_canonical(), address.port())
}

/// Formats an IP address as Java does: IPv4 in dotted decimal, and IPv6 as eight uncompressed
/// groups without leading zeros.
pub fn java_host_address(address: IpAddr) -> String {
    match address {
        IpAddr::V4(address) => address.to_string(),
        IpAddr::V6(address) => {
            let groups = address.segments().map(|group| format!("{group:x}"));
            groups.join(":")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn assert_formatted_address(address: &str, expected: &str) {
        let address = SocketAddr::new(address.parse().unwrap(), 1);
        assert_eq!(java_host_address(canonical_address(address).ip()), expected);
    }

    #[test]
    fn addresses_use_java_format() {
        assert_formatted_address("127.0.0.1", "127.0.0.1");
        assert_formatted_address("::ffff:10.0.0.7", "10.0.0.7");
        assert_formatted_address("::1", "0:0:0:0:0:0:0:1");
        assert_formatted_address("fe80::a0b:1", "fe80:0:0:0:0:0:a0b:1");
    }
}
