//! Fuzzes the election port's stream: an initial message followed by framed votes.
//!
//! The first byte determines how the stream is split into reads.

use ox_jute::FrameSplitter;
use ox_proto::{EnsembleConfig, InitialMessage, InitialMessageParseResult, Notification};

use super::split_mode_byte;
use crate::harness::FuzzTarget;

pub(super) const FUZZ_TARGET: FuzzTarget = FuzzTarget {
    name: "election",
    run,
    memory: (64 << 10, 64),
    max_len: 8192,
    dictionary: &[
        b"\xff\xff\xff\xff\xff\xff\0\0",
        b"\xff\xff\xff\xff\xff\xff\0\x01",
        b"127.0.0.1:3888|[::1]:3888",
        b"server.1=127.0.0.1:2888:3888:participant;0.0.0.0:2181\n",
        b"group.1=1:2\nweight.1=1\n",
        b"version=100000000",
    ],
    short_run_inputs: 6000,
};

/// Apache ZooKeeper's size limit for a vote, in bytes.
const MAX_VOTE_LEN: usize = 512 << 10;

fn run(bytes: &[u8]) {
    let (cut, stream) = split_mode_byte(bytes);
    let Some(rest) = parse_initial_message(stream, usize::from(cut % 32)) else {
        return;
    };
    let mut frames = FrameSplitter::new(rest, MAX_VOTE_LEN);
    while let Ok(Some(frame)) = frames.next_frame() {
        let Some(vote) = Notification::parse(frame) else {
            continue;
        };
        let again = Notification::parse(&vote.to_bytes());
        assert_eq!(again.as_ref(), Some(&vote));
        let _ = ox_zab::RelayMessage::parse(frame);
        // The configuration text follows the fixed-size fields.
        let text = String::from_utf8_lossy(frame.get(44..).unwrap_or_default());
        let _ = EnsembleConfig::parse(&text);
    }
}

/// Parses the initial message of an election connection, supplying only as many bytes as the parser
/// requests. The parser must never read past the end of the message, because votes follow it in the
/// stream.
fn parse_initial_message(stream: &[u8], initial_len: usize) -> Option<&[u8]> {
    let mut have = initial_len.min(stream.len());
    let mut requested = None;
    loop {
        match InitialMessage::parse(&stream[..have]) {
            Err(_) => return None,
            Ok(InitialMessageParseResult::Complete(message)) => {
                if let Some(max_len) = requested {
                    assert!(
                        have <= max_len,
                        "the parser requested more bytes than it needs"
                    );
                }
                check_round_trip(&message);
                return Some(&stream[have..]);
            }
            Ok(InitialMessageParseResult::Incomplete(more)) => {
                assert!(0 < more && have + more <= InitialMessage::MAX_LENGTH);
                have += more;
                requested = Some(have);
                if stream.len() < have {
                    return None;
                }
            }
        }
    }
}

/// Checks that the message round-trips.
fn check_round_trip(message: &InitialMessage) {
    if message.addresses.is_empty() {
        return;
    }
    let bytes = message.to_bytes(true);
    // A re-encoded address may exceed the parser's size limit.
    if bytes.len() <= InitialMessage::MAX_LENGTH {
        let again = InitialMessage::parse(&bytes);
        assert_eq!(
            again,
            Ok(InitialMessageParseResult::Complete(message.clone()))
        );
    }
}
