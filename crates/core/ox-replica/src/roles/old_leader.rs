//! Adapts a learner's writes to a leader that runs Apache ZooKeeper 3.4.
//!
//! Such a leader disconnects a learner that forwards an opcode from a later release. Releases from
//! 3.5.5 on know every opcode that is forwarded, and reject unsupported flags for the sender only.

use ox_proto::{ErrorCode, MultiOp, OpCode, WriteOperation};

/// Returns the opcode with which to forward a request that the client sent as `op`.
///
/// # Errors
/// Returns the error with which a 3.4 follower responds, if the leader cannot process the request.
pub(crate) fn opcode_for_3_4(op: OpCode, write: &WriteOperation) -> Result<OpCode, ErrorCode> {
    let is_newer = |op: &MultiOp| matches!(op, MultiOp::Create(it) if it.op != OpCode::Create);
    match write {
        // The bodies are the same, and this server adds the stat to the response.
        WriteOperation::Create(create) => match create.op {
            OpCode::Create | OpCode::Create2 => Ok(OpCode::Create),
            _ => Err(ErrorCode::Unimplemented),
        },
        WriteOperation::Reconfig(_) => Err(ErrorCode::Unimplemented),
        WriteOperation::Multi(ops) if ops.iter().any(is_newer) => Err(ErrorCode::MarshallingError),
        WriteOperation::Multi(_)
        | WriteOperation::Delete(_)
        | WriteOperation::SetData(_)
        | WriteOperation::SetAcl(_)
        | WriteOperation::CloseSession
        | WriteOperation::Extended(_) => Ok(op),
    }
}
