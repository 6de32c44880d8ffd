//! Describes a request that exceeds the packet limit, from the bytes that have arrived.

use ox_jute::{Decoder, FrameError, Jute as _};
use ox_proto::{MultiHeader, OpCode, RequestHeader, Xid};

use super::ProtocolError;
use crate::protocol::failure::RequestFailure;

/// Returns the error for the request whose length prefix is at the start of `bytes`.
pub(super) fn request_length_error(bytes: &[u8], error: FrameError) -> ProtocolError {
    let FrameError::Length { length, .. } = error;
    let Ok(length) = u32::try_from(length) else {
        return ProtocolError::Length(error);
    };
    let mut input = Decoder::new(bytes.get(size_of::<i32>()..).unwrap_or_default());
    let header = RequestHeader::decode(&mut input).ok();
    let xid = header.as_ref().map_or(Xid(0), |header| header.xid);
    let op = header.and_then(|header| OpCode::from_code(header.r#type));
    let path = op.and_then(|op| read_first_path(op, &mut input));
    let op = op.unwrap_or(OpCode::Error);
    let failure = RequestFailure::of_oversized(xid, op, &path.unwrap_or_default(), length);
    ProtocolError::RequestLength(error, Box::new(failure))
}

/// Reads nothing of other operations, whose first field may hold credentials.
fn read_first_path(op: OpCode, body: &mut Decoder<'_>) -> Option<String> {
    match op {
        OpCode::Multi | OpCode::MultiRead => _ = MultiHeader::decode(body).ok()?,
        OpCode::Create
        | OpCode::Create2
        | OpCode::CreateContainer
        | OpCode::CreateTtl
        | OpCode::SetData
        | OpCode::SetAcl => {}
        _ => return None,
    }
    String::decode(body).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn describe(op: OpCode, body: &[u8], arrived: usize) -> String {
        let (length, limit) = (5000_i32, 100);
        let header = [length, 7, op.code()].map(i32::to_be_bytes).concat();
        let bytes = [&header, body].concat();
        let bytes = &bytes[..arrived.min(bytes.len())];
        match request_length_error(bytes, FrameError::Length { length, limit }) {
            ProtocolError::RequestLength(_, failure) => {
                format!("{:?} {}", failure.op, failure.path)
            }
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn path_is_named_once_it_has_arrived() {
        let path = b"\0\0\0\x02/a";
        assert_eq!(describe(OpCode::SetData, path, 18), "SetData /a");
        assert_eq!(describe(OpCode::SetData, path, 17), "SetData ");
        assert_eq!(describe(OpCode::SetData, path, 4), "Error ");
        assert_eq!(describe(OpCode::Sasl, path, 18), "Sasl ");
        let multi = [&b"\0\0\0\x05\0\xff\xff\xff\xff"[..], path].concat();
        assert_eq!(describe(OpCode::Multi, &multi, 99), "Multi /a");
    }
}
