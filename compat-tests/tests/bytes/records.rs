//! Round-trips bytes written by Apache ZooKeeper through the codec.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::fs;
use std::path::{Path, PathBuf};

use compat_tests::fixtures;
use compat_tests::suite::{SkipReason, TestCase};
use compat_tests::test_cases;
use compat_tests::txnlog::adler32;
use ox_jute::{Decoder, FrameSplitter, Jute};
use ox_proto::{
    ConnectRequest, ConnectResponse, Create2Response, CreateResponse, ErrorResponse, FileHeader,
    GetAclResponse, GetAllChildrenNumberResponse, GetChildren2Response, GetChildrenResponse,
    GetDataResponse, GetEphemeralsResponse, OpCode, ReplyHeader, Request, RequestHeader,
    SaslResponse, StatResponse, SyncResponse, TxnRecord, WatcherEvent, WhoAmIResponse, Xid,
};
use serde_json::Value;

pub(crate) fn tests() -> Vec<TestCase> {
    test_cases![
        captured_transactions_round_trip,
        captured_packets_round_trip
    ]
}

/// The maximum length of a string or buffer in the fixtures, in bytes.
const MAX_FIELD_BYTES: usize = 8 << 20;

fn captured_transactions_round_trip() -> Result<(), SkipReason> {
    let mut records = 0;
    for name in archive_names(&fixtures::path("datadirs")) {
        let home = tempfile::tempdir().unwrap();
        for log in find_txn_logs(&fixtures::unpack_data_dir(&name, home.path())) {
            let bytes = fs::read(&log).unwrap();
            for payload in record_payloads(&bytes) {
                let record = TxnRecord::decode(payload, MAX_FIELD_BYTES)
                    .unwrap_or_else(|error| panic!("{name}: {error}: {}", hex::encode(payload)));
                let mut written = Vec::new();
                record.encode(&mut written);
                assert_eq!(
                    hex::encode(&written),
                    hex::encode(payload),
                    "{name}: {record:?}"
                );
                records += 1;
            }
        }
    }
    assert!(records > 5_000, "only {records} records");
    Ok(())
}

/// Returns the names of the archived data directory fixtures, as paths relative to `datadirs`.
fn archive_names(root: &Path) -> Vec<String> {
    let mut found = Vec::new();
    let mut dirs = vec![root.to_path_buf()];
    while let Some(dir) = dirs.pop() {
        for entry in fs::read_dir(&dir).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                dirs.push(path);
            } else if path.ends_with("datadir.tar.gz") {
                let name = dir.strip_prefix(root).unwrap();
                found.push(name.to_str().unwrap().to_owned());
            }
        }
    }
    found.sort();
    found
}

fn find_txn_logs(dir: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_name().unwrap().to_str().unwrap();
        if path.is_dir() {
            found.extend(find_txn_logs(&path));
        } else if name.starts_with("log.") {
            found.push(path);
        }
    }
    found
}

/// Returns the payloads of the complete records at the start of a log. In a deliberately corrupted
/// file, stops at the first framing or checksum error.
fn record_payloads(log: &[u8]) -> Vec<&[u8]> {
    let mut input = Decoder::new(log).with_limit(MAX_FIELD_BYTES);
    let mut found = Vec::new();
    if FileHeader::decode(&mut input).is_err() {
        return found;
    }
    while let (Ok(checksum), Ok(Some(payload)), Ok(0x42)) =
        (input.read_long(), input.read_slice(), input.read_byte())
    {
        if payload.is_empty() || checksum != i64::from(adler32(payload)) {
            break;
        }
        found.push(payload);
    }
    found
}

/// The names of the captured request-response pairs that have a deliberately malformed request or a
/// nonstandard response.
const NONSTANDARD_EXCHANGES: &[&str] = &[
    "connect_truncated",
    "connect_zero_length_frame",
    "connect_negative_length",
    "connect_length_over_max",
    "err_exists_truncated_body",
    "err_frame_without_opcode",
    "err_frame_too_long",
    "err_auth_truncated",
    "create_session_client",
    // Individually encoded surrogates, which are decoded as invalid UTF-8.
    "sync_supplementary_char",
    "err_ro_connect_no_local_sessions",
];

fn captured_packets_round_trip() -> Result<(), SkipReason> {
    let exchanges: Value = fixtures::read_json("client-exchanges.json");
    let (mut packets, mut connected) = (0, std::collections::BTreeSet::new());
    for exchange in exchanges.as_array().unwrap() {
        let text = |key: &str| exchange[key].as_str().unwrap();
        for step in exchange["before"].as_array().unwrap() {
            connected.insert((
                text("server_version"),
                text("server"),
                step["conn"].as_str(),
            ));
        }
        let is_first = connected.insert((
            text("server_version"),
            text("server"),
            exchange["conn"].as_str(),
        ));
        let name = text("name")
            .trim_end_matches("_395")
            .trim_end_matches("_380");
        if NONSTANDARD_EXCHANGES.contains(&name) {
            continue;
        }
        let sent = decode_hex_frames(text("sent_hex"));
        let received = decode_hex_frames(text("received_hex"));
        let mut op = None;
        for packet in &sent {
            op = if is_first && op.is_none() {
                assert_round_trips::<ConnectRequest>(name, packet);
                None
            } else {
                check_request(name, packet)
            };
        }
        for packet in &received {
            if is_first && sent.len() == 1 {
                assert_round_trips::<ConnectResponse>(name, packet);
            } else {
                check_reply(name, op, packet);
            }
            packets += 1;
        }
    }
    assert!(packets > 300, "only {packets} packets");
    Ok(())
}

fn decode_hex_frames(text: &str) -> Vec<Vec<u8>> {
    let bytes = hex::decode(text).unwrap();
    let mut frames = FrameSplitter::new(&bytes, MAX_FIELD_BYTES);
    std::iter::from_fn(|| frames.next_frame().unwrap().map(<[u8]>::to_vec)).collect()
}

/// Decodes a request. Returns its opcode if the response format is known.
fn check_request(name: &str, packet: &[u8]) -> Option<OpCode> {
    let mut input = Decoder::new(packet);
    let header = RequestHeader::decode(&mut input).unwrap();
    let op = OpCode::from_code(header.r#type)?;
    // Some exchanges test malformed bodies, as their names indicate.
    if let Some(Err(error)) = Request::decode(op, &mut input) {
        let refused = name.starts_with("err_") || name == "multi_ttl_as_type1";
        assert!(refused, "{name}: {error}");
    }
    Some(op)
}

fn check_reply(name: &str, op: Option<OpCode>, packet: &[u8]) {
    let mut input = Decoder::new(packet);
    let header = ReplyHeader::decode(&mut input).unwrap();
    let body = input.remaining();
    let mut written = Vec::new();
    header.encode(&mut written);
    assert_eq!(written, packet[..packet.len() - body.len()], "{name}");
    if header.xid == Xid::NOTIFICATION {
        return assert_round_trips::<WatcherEvent>(name, body);
    }
    if header.err != 0 || body.is_empty() {
        return;
    }
    match op.unwrap_or_else(|| panic!("{name}: response body without a request")) {
        OpCode::Create => assert_round_trips::<CreateResponse>(name, body),
        OpCode::Create2 | OpCode::CreateContainer | OpCode::CreateTtl => {
            assert_round_trips::<Create2Response>(name, body);
        }
        OpCode::Exists | OpCode::SetData | OpCode::SetAcl => {
            assert_round_trips::<StatResponse>(name, body)
        }
        OpCode::GetData => assert_round_trips::<GetDataResponse>(name, body),
        OpCode::GetAcl => assert_round_trips::<GetAclResponse>(name, body),
        OpCode::GetChildren => assert_round_trips::<GetChildrenResponse>(name, body),
        OpCode::GetChildren2 => assert_round_trips::<GetChildren2Response>(name, body),
        OpCode::GetEphemerals => assert_round_trips::<GetEphemeralsResponse>(name, body),
        OpCode::GetAllChildrenNumber => {
            assert_round_trips::<GetAllChildrenNumberResponse>(name, body)
        }
        OpCode::Sync => assert_round_trips::<SyncResponse>(name, body),
        OpCode::Sasl => assert_round_trips::<SaslResponse>(name, body),
        OpCode::WhoAmI => assert_round_trips::<WhoAmIResponse>(name, body),
        OpCode::AddWatch => assert_round_trips::<ErrorResponse>(name, body),
        // Multi results consist of the records checked above.
        OpCode::Multi | OpCode::MultiRead => {}
        op => panic!("{name}: unexpected response body for {}", op.name()),
    }
}

fn assert_round_trips<T: Jute>(name: &str, bytes: &[u8]) {
    let mut input = Decoder::new(bytes);
    let record = T::decode(&mut input).unwrap_or_else(|error| panic!("{name}: {error}"));
    assert!(
        input.remaining().is_empty(),
        "{name}: bytes after a {}",
        T::NAME
    );
    let mut written = Vec::new();
    record.encode(&mut written);
    assert_eq!(
        hex::encode(written),
        hex::encode(bytes),
        "{name}: {}",
        T::NAME
    );
}
