//! Tests for request decoding and dispatch on one connection.

use std::collections::BTreeMap;

use ox_jute::{Jute, end_frame, start_frame};
use ox_proto::{AuthPacket, OpCode, ReadRequest, RequestHeader, SessionId, SyncRequest, Xid};
use ox_replica::{
    AuthDecision, AuthRequest, AuthSettings, ClientRequest, ConnectionState, Database,
    DatabaseAccess, DatabaseState, DigestLog, MAX_CONNECT_REQUEST_BYTES, PacketLimits,
    ProtocolError, ReadContext, ReadStopReason,
};
use ox_session::ClientId;
use ox_tree::DataTree;
use proptest::prelude::*;

use crate::server::TREE_OPTIONS;

const TEST_PACKET_LIMITS: PacketLimits = PacketLimits {
    packet: 1 << 20,
    record: 1 << 20,
};

fn new_connection() -> ConnectionState {
    ConnectionState::new(TEST_PACKET_LIMITS, false, [].into())
}

fn encode_packet(xid: i32, op: OpCode, body: &impl Jute) -> Vec<u8> {
    let mut out = Vec::new();
    let start = start_frame(&mut out);
    let header = RequestHeader {
        xid: Xid(xid),
        r#type: op.code(),
    };
    header.encode(&mut out);
    body.encode(&mut out);
    end_frame(&mut out, start);
    out
}

fn root_path() -> String {
    "/".to_owned()
}

/// Encodes one request for each letter, with xids starting at 1: `r` is a single-znode read, `b` is
/// a listing, and `s` is a sync.
fn encode_packets(request_kinds: &str) -> Vec<u8> {
    let request = |(xid, letter)| match letter {
        'r' => {
            let (path, watch) = (root_path(), false);
            encode_packet(xid, OpCode::Exists, &ReadRequest { path, watch })
        }
        'b' => {
            let (path, watch) = (root_path(), false);
            encode_packet(xid, OpCode::GetChildren, &ReadRequest { path, watch })
        }
        _ => encode_packet(
            xid,
            OpCode::Sync,
            &SyncRequest {
                path: Some(root_path()),
            },
        ),
    };
    (1..).zip(request_kinds.chars()).flat_map(request).collect()
}

/// Feeds bytes to the connection. Auth packets without a scheme have no effect; all other
/// authentication requests are rejected.
fn feed_bytes(connection: &mut ConnectionState, bytes: &[u8]) -> Result<u64, ProtocolError> {
    let identify = &mut |_, credentials, _: &_| match credentials {
        AuthRequest::Auth(AuthPacket { scheme: None, .. }) => Ok(AuthDecision::Unchanged),
        _ => Ok(AuthDecision::Refused),
    };
    let received =
        connection.decode_received_bytes(bytes, 0, &AuthSettings::default(), identify)?;
    Ok(received.packets)
}

/// Serves the available reads and returns their xids.
fn serve_reads(
    connection: &mut ConnectionState,
    outstanding_requests: usize,
    max_response_bytes: usize,
) -> (Vec<i32>, Option<ReadStopReason>) {
    let state = DatabaseState {
        tree: DataTree::new(1, TREE_OPTIONS),
        sessions: BTreeMap::new(),
        digests: DigestLog::default(),
    };
    let database = Database::new(state, 1);
    let auth = AuthSettings::default();
    let reader = ReadContext {
        client: ClientId(3),
        session: SessionId(1),
        auth: &auth,
        max_response_size: max_response_bytes,
    };
    let mut answered = Vec::new();
    let pause = connection
        .next_read_batch(outstanding_requests)
        .map(|reads| {
            let mut out = Vec::new();
            connection.serve_reads(
                reads,
                DatabaseAccess::Shared(&database),
                reader,
                (&mut out, &mut Vec::new()),
                &mut |request, _, _| {
                    answered.push(request.xid.0);
                    true
                },
            )
        });
    (answered, pause)
}

fn collect_xids(requests: Vec<ClientRequest>) -> Vec<i32> {
    requests.iter().map(|request| request.xid.0).collect()
}

#[test]
fn reads_after_a_write_go_to_the_core_or_stay_queued() {
    let mut connection = new_connection();
    feed_bytes(&mut connection, &encode_packets("rrsrbr")).unwrap();
    assert_eq!(
        serve_reads(&mut connection, 0, usize::MAX),
        (vec![1, 2], Some(ReadStopReason::Done))
    );
    assert_eq!(
        collect_xids(connection.take_requests_for_core(0, usize::MAX, None)),
        [3, 4]
    );
    assert!(connection.has_queued_requests());
    // The core holds both requests, then one, then none.
    for in_core in [2, 1] {
        assert_eq!(
            serve_reads(&mut connection, in_core, usize::MAX),
            (vec![], None)
        );
        assert!(
            connection
                .take_requests_for_core(in_core, usize::MAX, None)
                .is_empty()
        );
    }
    assert_eq!(
        serve_reads(&mut connection, 0, usize::MAX),
        (vec![5, 6], Some(ReadStopReason::Done))
    );
    assert!(!connection.has_queued_requests());
}

#[test]
fn oversized_response_is_deferred() {
    let mut connection = new_connection();
    feed_bytes(&mut connection, &encode_packets("rr")).unwrap();
    assert_eq!(
        serve_reads(&mut connection, 0, 10),
        (vec![], Some(ReadStopReason::TooLong))
    );
    assert_eq!(serve_reads(&mut connection, 0, 1000).0, [1, 2]);
}

#[test]
fn requests_after_rejected_credentials_are_discarded() {
    let auth = |scheme: Option<&str>| {
        let scheme = scheme.map(str::to_owned);
        encode_packet(
            -4,
            OpCode::Auth,
            &AuthPacket {
                scheme,
                ..AuthPacket::default()
            },
        )
    };
    let mut connection = new_connection();
    let bytes = [
        auth(None),
        encode_packets("r"),
        auth(Some("none")),
        encode_packets("rr"),
    ]
    .concat();
    assert_eq!(feed_bytes(&mut connection, &bytes).unwrap(), 3);
    assert_eq!(
        feed_bytes(&mut connection, &encode_packets("r")).unwrap(),
        0
    );
    assert_eq!(serve_reads(&mut connection, 0, usize::MAX).0, [1]);
}

#[test]
fn oversized_connect_request_is_rejected() {
    let mut connection = new_connection();
    connection.buffer_bytes_before_session(&1_000_000_i32.to_be_bytes());
    connection.buffer_bytes_before_session(&vec![0; MAX_CONNECT_REQUEST_BYTES - 4]);
    assert!(connection.connect_request().unwrap().is_none());
    connection.buffer_bytes_before_session(&[0]);
    assert!(matches!(
        connection.connect_request(),
        Err(ProtocolError::ConnectTooLarge)
    ));
}

proptest! {
    /// Checks that the decoded requests are the same regardless of how the byte stream is
    /// fragmented.
    #[test]
    fn decoding_does_not_depend_on_fragmentation(letters in "[rbs]{0,30}", pieces in prop::collection::vec(1..60_usize, 1..20)) {
        let bytes = encode_packets(&letters);
        let mut connection = new_connection();
        let (mut rest, mut packets) = (&bytes[..], 0);
        for piece in pieces.into_iter().cycle() {
            let (next, after) = rest.split_at(piece.min(rest.len()));
            packets += feed_bytes(&mut connection, next).unwrap();
            rest = after;
            if rest.is_empty() {
                break;
            }
        }
        prop_assert_eq!(packets, letters.len() as u64);
        let mut done = Vec::new();
        while connection.has_queued_requests() {
            done.extend(serve_reads(&mut connection, 0, usize::MAX).0);
            done.extend(collect_xids(connection.take_requests_for_core(0, usize::MAX, None)));
        }
        prop_assert_eq!(done, (1..).take(letters.len()).collect::<Vec<i32>>());
    }
}
