//! Encodes the response to an extended write from its transaction.

use ox_jute::Jute as _;
use ox_proto::clickhouse::{ExtendedWrite, WriteOp};
use ox_proto::{ErrorCode, MultiHeader, Txn, Xid, Zxid};
use ox_tree::TxnOutcome;

use crate::protocol::clickhouse::forward::UNSUPPORTED;
use crate::protocol::reply;
use crate::writes::txn_match::match_parts;

/// Returns whether `txn`, the outcome of an extended write, shows that the leader lacks the
/// extensions. The connection must then close, because ClickHouse reads the feature flags only when
/// it connects.
pub(crate) fn is_unsupported(txn: &Txn) -> bool {
    matches!(txn, Txn::Error(txn) if txn.err == UNSUPPORTED.code())
}

/// Appends the response to `write`.
pub(crate) fn write_response(
    out: &mut Vec<u8>,
    (xid, zxid): (Xid, Zxid),
    write: &ExtendedWrite,
    txn: &Txn,
    outcome: &TxnOutcome,
) {
    let txns = match txn {
        Txn::Multi(multi) => &multi.txns,
        _ if is_unsupported(txn) => {
            return reply::write_empty_response(out, xid, zxid, ErrorCode::Unimplemented);
        }
        _ => return reply::write_empty_response(out, xid, zxid, outcome.error),
    };
    let Some(indexes) = match_parts(txns, write) else {
        debug_assert!(false, "{txn:?} is not the outcome of {write:?}");
        return reply::write_empty_response(out, xid, zxid, ErrorCode::MarshallingError);
    };
    let parts = write.ops().iter().zip(indexes);
    let is_multi = matches!(write, ExtendedWrite::Multi(_));
    reply::write_response_frame(out, xid, zxid, |out| {
        for (op, index) in parts {
            let (txn, result) = (&txns[index], &outcome.subs[index]);
            match (op, outcome.error, is_multi) {
                (WriteOp::Standard(_), ErrorCode::Ok, true) => {
                    reply::write_multi_result(out, txn, result);
                }
                (_, ErrorCode::Ok, _) => write_result(out, op, is_multi),
                (_, _, true) => reply::write_multi_error(out, result.error),
                (_, error, false) => return error,
            }
        }
        if is_multi {
            MultiHeader::TERMINATOR.encode(out);
        }
        ErrorCode::Ok
    });
}

fn write_result(out: &mut Vec<u8>, op: &WriteOp, is_in_multi: bool) {
    if is_in_multi {
        MultiHeader {
            r#type: op.code(),
            done: false,
            err: 0,
        }
        .encode(out);
    }
    if let WriteOp::CreateIfNotExists(create) = op {
        create.path.encode(out);
    }
}
