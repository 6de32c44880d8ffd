//! Recognizes ClickHouse's connect requests.
//!
//! Versions above 10 insert flag bytes after the protocol version without counting them in the
//! frame length. Apache ZooKeeper ignores the version, so a request with the standard layout is
//! treated as standard whatever its version, except for version 10.

const VERSION_COMPRESSION: i32 = 10;
const VERSION_XID_64: i32 = 11;
const VERSION_TRACING: i32 = 12;

/// The frame lengths that ClickHouse sends, without and with the `readOnly` flag.
const FRAME_LENGTHS: [u8; 2] = [44, 45];

/// The offsets in a standard connect request, including its length prefix.
const VERSION_OFFSET: usize = 4;
const FLAGS_OFFSET: usize = 8;
const PASSWORD_LENGTH_OFFSET: usize = 28;

const PASSWORD_LENGTH: i32 = 16;

/// The stream encoding that a client has requested.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Encoding {
    /// ClickHouse's `use_compression`.
    pub compression: bool,
    /// ClickHouse's `use_xid_64`.
    pub xid_64: bool,
}

impl Encoding {
    /// Returns the protocol version that the connect response must carry.
    pub(crate) fn version(self) -> i32 {
        if self.xid_64 {
            VERSION_XID_64
        } else {
            VERSION_COMPRESSION
        }
    }
}

/// The reason why a handshake is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    #[error(
        "the client is ClickHouse with use_xid_64 enabled; set clickhouse.extensions=true on this \
         server, or disable use_xid_64 in ClickHouse"
    )]
    ExtensionsDisabled,
    #[error(
        "the client is ClickHouse with pass_opentelemetry_tracing_context enabled, which is not \
         supported; disable that setting in ClickHouse"
    )]
    Tracing,
    #[error(
        "unsupported handshake version {0}; if the client is ClickHouse, disable the protocol \
         settings in its <zookeeper> section other than use_compression and use_xid_64"
    )]
    UnknownVersion(i32),
}

/// The kind of a connect request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Handshake {
    /// More bytes are needed.
    Incomplete,
    /// The request is not one of ClickHouse's extended handshakes.
    Standard,
    /// The connection needs a [`Codec`](crate::Codec).
    Extended {
        encoding: Encoding,
        /// The received bytes after the length prefix, converted to the standard layout.
        request: Vec<u8>,
        /// The number of received bytes that the request occupies.
        consumed: usize,
    },
    Refused(Refusal),
}

impl Handshake {
    /// Classifies the first bytes of a connection. `extensions` is `clickhouse.extensions`. Without
    /// it, a request for compression alone counts as standard, and ClickHouse reconnects without
    /// compression.
    pub fn detect(received: &[u8], extensions: bool) -> Self {
        let length = match received {
            [0, 0, 0, length, ..] if FRAME_LENGTHS.contains(length) => usize::from(*length),
            [_, _, _, _, ..] => return Self::Standard,
            _ => return Self::Incomplete,
        };
        let Some(frame) = received.get(..VERSION_OFFSET + length) else {
            return Self::Incomplete;
        };
        let int_at = |at: usize| i32::from_be_bytes([0, 1, 2, 3].map(|index| frame[at + index]));
        let has_flags = int_at(PASSWORD_LENGTH_OFFSET) != PASSWORD_LENGTH;
        let (compression, xid_64) = match (int_at(VERSION_OFFSET), has_flags) {
            (VERSION_COMPRESSION, false) if extensions => (true, false),
            (VERSION_XID_64, true) if extensions => (frame[FLAGS_OFFSET] != 0, true),
            (VERSION_XID_64, true) => return Self::Refused(Refusal::ExtensionsDisabled),
            (VERSION_TRACING, true) => return Self::Refused(Refusal::Tracing),
            (version, true) if version > VERSION_TRACING => {
                return Self::Refused(Refusal::UnknownVersion(version));
            }
            _ => return Self::Standard,
        };
        let flag_bytes = usize::from(xid_64);
        let consumed = frame.len() + flag_bytes;
        match received.get(FLAGS_OFFSET + flag_bytes..consumed) {
            None => Self::Incomplete,
            Some(fields) => Self::Extended {
                encoding: Encoding {
                    compression,
                    xid_64,
                },
                request: [&frame[VERSION_OFFSET..FLAGS_OFFSET], fields].concat(),
                consumed,
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn connect_request(version: i32, flags: &[u8]) -> Vec<u8> {
        let parts: [&[u8]; 9] = [
            &45_i32.to_be_bytes(),
            &version.to_be_bytes(),
            flags,
            &7_i64.to_be_bytes(),
            &30_000_i32.to_be_bytes(),
            &[0; 8],
            &16_i32.to_be_bytes(),
            &[0; 16],
            &[1],
        ];
        parts.concat()
    }

    #[test]
    fn extended_handshakes_are_converted_to_the_standard_layout() {
        for (version, flags, compression, xid_64) in [
            (10, &[][..], true, false),
            (11, &[0], false, true),
            (11, &[1], true, true),
        ] {
            let bytes = connect_request(version, flags);
            for end in 0..bytes.len() {
                assert_eq!(
                    Handshake::detect(&bytes[..end], true),
                    Handshake::Incomplete
                );
            }
            let expected = Handshake::Extended {
                encoding: Encoding {
                    compression,
                    xid_64,
                },
                request: connect_request(version, &[])[4..].to_vec(),
                consumed: bytes.len(),
            };
            assert_eq!(Handshake::detect(&bytes, true), expected);
        }
    }

    #[test]
    fn standard_layout_is_accepted_with_any_version() {
        for version in [0, 1, 11, 12, 77, -1] {
            let found = Handshake::detect(&connect_request(version, &[]), true);
            assert_eq!(found, Handshake::Standard, "version {version}");
        }
        let compressed = connect_request(10, &[]);
        assert_eq!(Handshake::detect(&compressed, false), Handshake::Standard);
        assert_eq!(Handshake::detect(&[0, 0, 0, 29], true), Handshake::Standard);
    }

    #[test]
    fn unsupported_handshakes_are_refused() {
        for (version, flags, extensions, refusal) in [
            (11, &[0][..], false, Refusal::ExtensionsDisabled),
            (12, &[1, 1], false, Refusal::Tracing),
            (12, &[0, 0], true, Refusal::Tracing),
            (13, &[0, 1, 0], true, Refusal::UnknownVersion(13)),
        ] {
            let found = Handshake::detect(&connect_request(version, flags), extensions);
            assert_eq!(found, Handshake::Refused(refusal));
        }
    }
}
