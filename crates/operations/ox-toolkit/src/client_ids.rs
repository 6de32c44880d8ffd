//! Parses session IDs and client addresses in the forms in which clients and servers print them.

use std::net::{IpAddr, SocketAddr};

use ox_proto::SessionId;

/// Parses a session ID in decimal, or in hexadecimal with a `0x` prefix. Libraries print an ID whose
/// highest bit is set as either negative or unsigned.
///
/// # Errors
/// Returns a message that names the expected forms.
pub fn parse_session_id(text: &str) -> Result<SessionId, &'static str> {
    let text = text.trim();
    let magnitude = text.strip_prefix('-').unwrap_or(text);
    let digits = magnitude
        .strip_prefix("0x")
        .or(magnitude.strip_prefix("0X"));
    let value = match digits {
        Some(digits) => u64::from_str_radix(digits, 16),
        None => magnitude.parse(),
    };
    let id = match value {
        Ok(value) if text.starts_with('-') => 0_i64.checked_sub_unsigned(value),
        Ok(value) => Some(value.cast_signed()),
        Err(_) => None,
    };
    id.map(SessionId)
        .ok_or("expected a session ID such as 0x100001064ac0000, or the same in decimal")
}

/// Parses an IP address with an optional port, which is 0 if it is absent. This includes Java's
/// `name/10.0.0.7:51234`, and IPv6 addresses with a zone or without brackets.
///
/// # Errors
/// Returns a message that names the expected forms.
pub fn parse_client_address(text: &str) -> Result<SocketAddr, &'static str> {
    let text = text.trim();
    let text = text.rsplit_once('/').map_or(text, |(_, address)| address);
    let with_port = || {
        let (host, port) = text.rsplit_once(':')?;
        Some(SocketAddr::new(parse_host(host)?, port.parse().ok()?))
    };
    let without_port = parse_host(text).map(|ip| SocketAddr::new(ip, 0));
    without_port
        .or_else(with_port)
        .ok_or("expected an IP address, optionally with a port, such as 10.0.0.7:51234")
}

/// Returns whether `address` is the one that [`parse_client_address`] has returned as `wanted`.
pub fn matches_client_address(wanted: SocketAddr, address: SocketAddr) -> bool {
    address.ip().to_canonical() == wanted.ip().to_canonical()
        && [0, address.port()].contains(&wanted.port())
}

fn parse_host(text: &str) -> Option<IpAddr> {
    let bracketed = text
        .strip_prefix('[')
        .and_then(|rest| rest.strip_suffix(']'));
    let text = bracketed.unwrap_or(text);
    match text.split_once('%') {
        Some((_, zone)) if zone.contains(':') => None,
        Some((address, _)) => address.parse().ok(),
        None => text.parse().ok(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn session_ids_parse_as_libraries_print_them() {
        for text in ["0x1f", "0X1F", "31", " 0x000000000000001f\n"] {
            assert_eq!(parse_session_id(text), Ok(SessionId(31)), "{text}");
        }
        for text in ["0xffffffffffffffff", "-1", "-0x1", "18446744073709551615"] {
            assert_eq!(parse_session_id(text), Ok(SessionId(-1)), "{text}");
        }
        for text in [
            "",
            "0x",
            "1f",
            "--1",
            "-18446744073709551615",
            "0x10000000000000000",
        ] {
            assert!(parse_session_id(text).is_err(), "{text}");
        }
    }

    #[test]
    fn addresses_parse_as_libraries_print_them() {
        for (text, expected) in [
            ("10.0.0.7", "10.0.0.7:0"),
            ("/10.0.0.7:51234", "10.0.0.7:51234"),
            ("app1.example.org/10.0.0.7:51234", "10.0.0.7:51234"),
            ("[::1]", "[::1]:0"),
            ("::1:51234", "[::1]:51234"),
            ("/0:0:0:0:0:0:0:1:2181", "[::1]:2181"),
            ("/[fe80:0:0:0:0:0:0:1%eth0]:2181", "[fe80::1]:2181"),
            ("/fe80:0:0:0:0:0:0:1%2:2181", "[fe80::1]:2181"),
            ("fe80::1%eth0", "[fe80::1]:0"),
        ] {
            assert_eq!(parse_client_address(text).unwrap().to_string(), expected);
        }
        for text in [
            "app1",
            "app1:2181",
            "10.0.0.0/8",
            "10.0.0.7:70000",
            "10.0.0",
        ] {
            assert!(parse_client_address(text).is_err(), "{text}");
        }
    }
}
