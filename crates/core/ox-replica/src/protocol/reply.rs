//! Encodes responses and watch events as frames.

use ox_jute::{Jute, end_frame, start_frame};
use ox_proto::{
    ErrorCode, ErrorResponse, EventType, KeeperState, MultiHeader, OpCode, ReplyHeader, Stat, Txn,
    WatcherEvent, Xid, Zxid,
};
use ox_tree::TxnOutcome;

pub(crate) const HEADER_LENGTH: usize = 16;

/// The maximum size of a response. It leaves room for the headers within a frame's signed length.
pub(crate) const MAX_FRAME_BODY_BYTES: usize = 0x7fff_ff00;

/// Appends a response to `out`. The `body` callback writes the bytes after the header and returns
/// the error code. Those bytes are kept even if the code is an error.
pub(crate) fn write_response_frame(
    out: &mut Vec<u8>,
    xid: Xid,
    zxid: Zxid,
    body: impl FnOnce(&mut Vec<u8>) -> ErrorCode,
) {
    let start = start_frame(out);
    ReplyHeader { xid, zxid, err: 0 }.encode(out);
    let error = body(out);
    if error != ErrorCode::Ok {
        let header = start + 4..start + 4 + HEADER_LENGTH;
        out[header.end - 4..header.end].copy_from_slice(&error.code().to_be_bytes());
    }
    end_frame(out, start);
}

/// Returns the size of a read's output without its first length prefix. That prefix includes a
/// [`Splice`](crate::Splice), but covers only the first event before the response to a setWatches.
#[inline]
pub fn frame_body_len(frame: &[u8]) -> usize {
    (frame.split_first_chunk()).map_or(0, |(&length, rest)| {
        rest.len().max(u32::from_be_bytes(length) as usize)
    })
}

/// Appends a response without a body.
pub(crate) fn write_empty_response(out: &mut Vec<u8>, xid: Xid, zxid: Zxid, error: ErrorCode) {
    let start = start_frame(out);
    ReplyHeader {
        xid,
        zxid,
        err: error.code(),
    }
    .encode(out);
    end_frame(out, start);
}

/// Appends a watch event to `out`. `zxid` identifies the triggering transaction, or is -1 for an
/// event that the client missed while disconnected.
pub(crate) fn write_watch_event(out: &mut Vec<u8>, zxid: Zxid, event: EventType, path: &str) {
    let start = start_frame(out);
    ReplyHeader {
        xid: Xid::NOTIFICATION,
        zxid,
        err: 0,
    }
    .encode(out);
    WatcherEvent {
        r#type: event.code(),
        state: KeeperState::SyncConnected.code(),
        path: path.to_owned(),
    }
    .encode(out);
    end_frame(out, start);
}

/// Appends the response to a write, given its transaction and outcome.
pub(crate) fn write_txn_response(
    out: &mut Vec<u8>,
    xid: Xid,
    zxid: Zxid,
    txn: &Txn,
    outcome: &TxnOutcome,
) {
    match txn {
        // A failed multi reports its error only in the body.
        Txn::Multi(multi) => write_success_frame(out, xid, zxid, |out| {
            write_multi(out, &multi.txns, &outcome.subs);
        }),
        _ if outcome.error != ErrorCode::Ok => write_empty_response(out, xid, zxid, outcome.error),
        _ => write_success_frame(out, xid, zxid, |out| write_body(out, txn, outcome)),
    }
}

/// Appends the response to a create2 that has created `path`.
pub(crate) fn write_create2_response(
    out: &mut Vec<u8>,
    xid: Xid,
    zxid: Zxid,
    path: &String,
    outcome: &TxnOutcome,
) {
    write_success_frame(out, xid, zxid, |out| write_created(out, path, outcome));
}

fn write_success_frame(out: &mut Vec<u8>, xid: Xid, zxid: Zxid, body: impl FnOnce(&mut Vec<u8>)) {
    let start = start_frame(out);
    ReplyHeader { xid, zxid, err: 0 }.encode(out);
    body(out);
    end_frame(out, start);
}

/// Writes the response body for one operation, which may be part of a multi.
fn write_body(out: &mut Vec<u8>, txn: &Txn, outcome: &TxnOutcome) {
    match txn {
        Txn::Create(txn) => txn.path.encode(out),
        Txn::Create2(txn) => write_created(out, &txn.path, outcome),
        Txn::CreateContainer(txn) => write_created(out, &txn.path, outcome),
        Txn::CreateTtl(txn) => write_created(out, &txn.path, outcome),
        Txn::SetData(_) | Txn::SetAcl(_) => expect_stat(outcome).encode(out),
        Txn::Reconfig(txn) => {
            txn.data.encode(out);
            expect_stat(outcome).encode(out);
        }
        Txn::Delete(_)
        | Txn::DeleteContainer(_)
        | Txn::Check(_)
        | Txn::Multi(_)
        | Txn::CreateSession(_)
        | Txn::CloseSession(_)
        | Txn::Error(_) => {}
    }
}

fn write_created(out: &mut Vec<u8>, path: &String, outcome: &TxnOutcome) {
    path.encode(out);
    expect_stat(outcome).encode(out);
}

fn expect_stat(outcome: &TxnOutcome) -> &Stat {
    outcome
        .stat
        .as_ref()
        .expect("a successful znode change has a stat")
}

fn write_multi(out: &mut Vec<u8>, txns: &[Txn], outcomes: &[TxnOutcome]) {
    let failed = txns.iter().any(|txn| matches!(txn, Txn::Error(_)));
    for (txn, outcome) in txns.iter().zip(outcomes) {
        if failed || outcome.error != ErrorCode::Ok {
            write_multi_error(out, outcome.error);
            continue;
        }
        write_multi_result(out, txn, outcome);
    }
    MultiHeader::TERMINATOR.encode(out);
}

/// Appends the result of a successful operation in a multi.
#[inline]
pub(crate) fn write_multi_result(out: &mut Vec<u8>, txn: &Txn, outcome: &TxnOutcome) {
    let result = match txn.opcode() {
        OpCode::CreateContainer | OpCode::CreateTtl => OpCode::Create2,
        op => op,
    };
    MultiHeader {
        r#type: result.code(),
        done: false,
        err: 0,
    }
    .encode(out);
    write_body(out, txn, outcome);
}

/// Appends the result of a failed or skipped operation in a multi.
pub(crate) fn write_multi_error(out: &mut Vec<u8>, error: ErrorCode) {
    let err = error.code();
    MultiHeader {
        r#type: OpCode::Error.code(),
        done: false,
        err,
    }
    .encode(out);
    ErrorResponse { err }.encode(out);
}
