//! The initial message on an election connection, which carries the sender's server ID and election
//! addresses.
//!
//! Invariant: no byte after the message is consumed, because votes follow it immediately. Source:
//! `QuorumCnxManager.InitialMessage`; quorum.md 2.2.

use std::fmt;
use std::net::IpAddr;

use ox_jute::{DecodeError, Decoder, Jute};

use crate::ServerId;

/// A host and port to connect to or listen on.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Endpoint {
    /// A host name or IP address. IPv6 addresses have no brackets.
    pub host: String,
    pub port: u16,
}

impl Endpoint {
    pub fn new(host: impl Into<String>, port: u16) -> Self {
        Self {
            host: host.into(),
            port,
        }
    }

    /// Parses `host:port`, or `[address]:port` for IPv6. Returns `None` for any other form.
    pub fn parse(text: &str) -> Option<Self> {
        let (host, port) = match text.strip_prefix('[') {
            Some(bracketed) => bracketed.split_once("]:")?,
            None => text.split_once(':')?,
        };
        Some(Self::new(host, port.parse().ok()?))
    }

    /// Returns whether the host is a wildcard address, which other machines cannot connect to.
    pub fn is_wildcard(&self) -> bool {
        let address = self.host.parse();
        address.is_ok_and(|address: IpAddr| address.is_unspecified())
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { host, port } = self;
        if host.contains(':') {
            write!(f, "[{host}]:{port}")
        } else {
            write!(f, "{host}:{port}")
        }
    }
}

/// An error that occurred while parsing the initial message of an election connection.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InitialMessageError {
    /// The protocol version is unknown.
    #[error("Got unrecognized protocol version {0}")]
    Version(i64),
    /// The address list is empty or too long.
    #[error("Unreasonable buffer length: {0}")]
    Length(i32),
    /// An address is not `host:port`, or its port is not valid.
    #[error("Badly formed address: {0}")]
    Address(String),
}

/// The result of parsing a possibly incomplete initial message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum InitialMessageParseResult {
    /// The message is incomplete, and at least this many more bytes are needed.
    Incomplete(usize),
    Complete(InitialMessage),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InitialMessage {
    /// The sender's server ID.
    pub server: ServerId,
    /// The sender's election addresses. If the list is empty, the addresses from the ensemble
    /// configuration are used.
    pub addresses: Vec<Endpoint>,
}

impl InitialMessage {
    /// The protocol version of an initial message with a single address.
    const SINGLE_ADDRESS_VERSION: i64 = -65536;
    /// The protocol version for `multiAddress.enabled`. Both versions are parsed the same way.
    const MULTI_ADDRESS_VERSION: i64 = -65535;
    /// The size of the header: protocol version, server ID and length of the address list.
    const HEADER_LEN: usize = 20;
    const MAX_ADDRESS_LIST_LEN: usize = 2048;
    /// The maximum size of an initial message, in bytes.
    pub const MAX_LENGTH: usize = Self::HEADER_LEN + Self::MAX_ADDRESS_LIST_LEN;

    /// Parses an initial message from the bytes received so far. Servers older than 3.5 send only
    /// their server ID.
    ///
    /// # Errors
    /// Fails if the message is malformed. The protocol has no error reply, so the caller closes the
    /// connection.
    pub fn parse(bytes: &[u8]) -> Result<InitialMessageParseResult, InitialMessageError> {
        let needs = |length: usize| Ok(InitialMessageParseResult::Incomplete(length - bytes.len()));
        let mut input = Decoder::new(bytes);
        let Ok(version) = input.read_long() else {
            return needs(8);
        };
        if version >= 0 {
            return Ok(InitialMessageParseResult::Complete(Self {
                server: ServerId(version),
                addresses: Vec::new(),
            }));
        }
        if version != Self::SINGLE_ADDRESS_VERSION && version != Self::MULTI_ADDRESS_VERSION {
            return Err(InitialMessageError::Version(version));
        }
        let header = |input: &mut Decoder<'_>| -> Result<_, DecodeError> {
            Ok((ServerId(input.read_long()?), input.read_int()?))
        };
        let Ok((server, length)) = header(&mut input) else {
            return needs(Self::HEADER_LEN);
        };
        let text = match usize::try_from(length) {
            Ok(length @ 1..=Self::MAX_ADDRESS_LIST_LEN) => match input.read_raw_bytes(length) {
                Ok(text) => String::from_utf8_lossy(text),
                Err(_) => return needs(Self::HEADER_LEN + length),
            },
            Ok(_) | Err(_) => return Err(InitialMessageError::Length(length)),
        };
        let mut addresses = Vec::new();
        for text in text.split('|') {
            let address = Endpoint::parse(text)
                .ok_or_else(|| InitialMessageError::Address(text.to_owned()))?;
            if !address.is_wildcard() {
                addresses.push(address);
            }
        }
        Ok(InitialMessageParseResult::Complete(Self {
            server,
            addresses,
        }))
    }

    /// Encodes the message with all addresses if `multi_address` is set, and otherwise with only
    /// the first.
    pub fn to_bytes(&self, multi_address: bool) -> Vec<u8> {
        let (version, addresses) = if multi_address {
            (Self::MULTI_ADDRESS_VERSION, &self.addresses[..])
        } else {
            (
                Self::SINGLE_ADDRESS_VERSION,
                self.addresses.get(..1).unwrap_or_default(),
            )
        };
        let addresses: Vec<_> = addresses.iter().map(Endpoint::to_string).collect();
        let mut out = Vec::new();
        version.encode(&mut out);
        self.server.0.encode(&mut out);
        addresses.join("|").encode(&mut out);
        out
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn parse_complete(bytes: &[u8]) -> InitialMessage {
        match InitialMessage::parse(bytes).unwrap() {
            InitialMessageParseResult::Complete(message) => message,
            InitialMessageParseResult::Incomplete(bytes) => panic!("{bytes} bytes are missing"),
        }
    }

    #[track_caller]
    fn assert_matches_capture(hex: &str, multi_address: bool, server: i64, addresses: &[&str]) {
        let bytes = hex::decode(hex.replace(' ', "")).unwrap();
        let addresses = addresses.iter().map(|text| Endpoint::parse(text).unwrap());
        let message = InitialMessage {
            server: ServerId(server),
            addresses: addresses.collect(),
        };
        assert_eq!(parse_complete(&bytes), message);
        assert_eq!(message.to_bytes(multi_address), bytes);
        for prefix_len in 0..bytes.len() {
            match InitialMessage::parse(&bytes[..prefix_len]).unwrap() {
                InitialMessageParseResult::Incomplete(more) => {
                    assert!(0 < more && more <= bytes.len() - prefix_len)
                }
                InitialMessageParseResult::Complete(_) => {
                    panic!("complete after {prefix_len} bytes")
                }
            }
        }
    }

    /// Checks that initial messages match the bytes captured from Apache ZooKeeper in the fixtures
    /// basic/026 (single address) and auth-misc/023 (multiple addresses).
    #[test]
    fn initial_messages_match_apache_captures() {
        assert_matches_capture(
            "ffffffffffff0000 0000000000000002 0000000f 3132372e302e302e313a3231323232",
            false,
            2,
            &["127.0.0.1:21222"],
        );
        assert_matches_capture(
            "ffffffffffff0001 0000000000000001 0000001f \
             3132372e302e302e313a32313232317c3132372e302e302e323a3231323231",
            true,
            1,
            &["127.0.0.1:21221", "127.0.0.2:21221"],
        );
    }

    fn encode_initial_message(version: i64, length: i32, addresses: &str) -> Vec<u8> {
        let mut out = Vec::new();
        version.encode(&mut out);
        9_i64.encode(&mut out);
        length.encode(&mut out);
        out.extend_from_slice(addresses.as_bytes());
        out
    }

    #[track_caller]
    fn assert_rejected(bytes: &[u8], expected: &str) {
        let error = InitialMessage::parse(bytes).unwrap_err();
        assert_eq!(error.to_string(), expected);
    }

    #[test]
    fn invalid_message_is_rejected_without_waiting_for_more_bytes() {
        assert_rejected(
            &(-65537_i64).to_be_bytes(),
            "Got unrecognized protocol version -65537",
        );
        for length in [0, -1, 2049, i32::MIN, i32::MAX] {
            assert_rejected(
                &encode_initial_message(InitialMessage::SINGLE_ADDRESS_VERSION, length, ""),
                &format!("Unreasonable buffer length: {length}"),
            );
        }
        for address in ["host", "host:x", "host:70000", "a:1|", "[::1]", "a:1:2"] {
            let length = i32::try_from(address.len()).unwrap();
            let error = InitialMessage::parse(&encode_initial_message(
                InitialMessage::MULTI_ADDRESS_VERSION,
                length,
                address,
            ));
            assert!(
                matches!(error, Err(InitialMessageError::Address(_))),
                "{address}"
            );
        }
    }

    #[test]
    fn bare_server_id_is_a_complete_message() {
        let message = parse_complete(&7_i64.to_be_bytes());
        assert_eq!((message.server, message.addresses), (ServerId(7), vec![]));
    }

    #[test]
    fn wildcard_addresses_are_detected() {
        let text = "0.0.0.0:1|[::]:2|[::1]:3|name:4";
        let length = i32::try_from(text.len()).unwrap();
        let addresses = parse_complete(&encode_initial_message(
            InitialMessage::MULTI_ADDRESS_VERSION,
            length,
            text,
        ))
        .addresses;
        assert_eq!(
            addresses,
            [Endpoint::new("::1", 3), Endpoint::new("name", 4)]
        );
    }

    proptest! {
        #[test]
        fn random_bytes_never_panic(
            known in any::<bool>(),
            bytes in prop::collection::vec(any::<u8>(), 0..80),
        ) {
            let version: &[u8] = if known { &[255, 255, 255, 255, 255, 255, 0, 0] } else { &[] };
            let _ = InitialMessage::parse(&[version, &bytes].concat());
        }
    }
}
