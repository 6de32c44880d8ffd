//! Encodes `ox-check` requests in the wire protocol, and decodes their responses.

use std::sync::Arc;

use bytes::Bytes;
use ox_check::{
    AclEntry, ChildDetails, CreateMode, ExtendedWrite, Request, RequestOutcome, Response, Stat,
};
use ox_jute::{DecodeError, Decoder, Jute, end_frame, start_frame};
use ox_proto::{Acl, MultiHeader, OpCode, RawAcl, RequestHeader, Xid, clickhouse};

/// Encodes a request frame.
pub(super) fn encode(xid: i32, request: &Request) -> Vec<u8> {
    let mut out = Vec::new();
    let start = start_frame(&mut out);
    let (xid, r#type) = (Xid(xid), opcode_for(request));
    RequestHeader { xid, r#type }.encode(&mut out);
    encode_body(request, &mut out);
    end_frame(&mut out, start);
    out
}

fn opcode_for(request: &Request) -> i32 {
    match request {
        Request::Create { .. } => OpCode::Create2.code(),
        Request::Delete { .. } => OpCode::Delete.code(),
        Request::SetData { .. } => OpCode::SetData.code(),
        Request::SetAcl { .. } => OpCode::SetAcl.code(),
        Request::Check { .. } => OpCode::Check.code(),
        // A multi without a body cannot be decoded.
        Request::Multi(_) | Request::OtherWrite => OpCode::Multi.code(),
        Request::MultiRead(_) => OpCode::MultiRead.code(),
        Request::GetData { .. } => OpCode::GetData.code(),
        Request::Exists { .. } => OpCode::Exists.code(),
        Request::GetChildren { .. } => OpCode::GetChildren2.code(),
        Request::GetAcl { .. } => OpCode::GetAcl.code(),
        Request::Sync { .. } => OpCode::Sync.code(),
        Request::AddWatch { .. } => OpCode::AddWatch.code(),
        Request::SetWatches(_) => OpCode::SetWatches2.code(),
        Request::Ping => OpCode::Ping.code(),
        Request::CloseSession => OpCode::CloseSession.code(),
        Request::Extended { write, .. } => match write {
            ExtendedWrite::CheckNotExists { .. } => clickhouse::CHECK_NOT_EXISTS,
            ExtendedWrite::CreateIfNotExists { .. } => clickhouse::CREATE_IF_NOT_EXISTS,
            ExtendedWrite::RemoveRecursive { .. } => clickhouse::REMOVE_RECURSIVE,
            ExtendedWrite::CheckStat { .. } => clickhouse::CHECK_STAT,
            ExtendedWrite::TryRemove { .. } => clickhouse::TRY_REMOVE,
        },
        Request::FilteredList { stats, data, .. } => {
            if *stats || *data {
                clickhouse::LIST_WITH_STATS_AND_DATA
            } else {
                clickhouse::FILTERED_LIST
            }
        }
        Request::ListRecursive { .. } => clickhouse::LIST_RECURSIVE,
        _ => panic!("no simulated client sends {request:?}"),
    }
}

fn encode_body(request: &Request, out: &mut Vec<u8>) {
    if let Some(path) = request.path() {
        path.to_string().encode(out);
    }
    match request {
        Request::Create {
            data, acl, mode, ..
        } => encode_create(data.as_deref(), acl, *mode, out),
        Request::Delete { version, .. } | Request::Check { version, .. } => version.encode(out),
        Request::SetData { data, version, .. } => {
            data.as_deref().map(Bytes::copy_from_slice).encode(out);
            version.encode(out);
        }
        Request::SetAcl { acl, version, .. } => {
            encode_acl(acl, out);
            version.encode(out);
        }
        Request::Multi(parts) | Request::MultiRead(parts) => {
            for part in parts {
                let (r#type, done, err) = (opcode_for(part), false, -1);
                MultiHeader { r#type, done, err }.encode(out);
                encode_body(part, out);
            }
            MultiHeader::TERMINATOR.encode(out);
        }
        Request::GetData { watch, .. }
        | Request::Exists { watch, .. }
        | Request::GetChildren { watch, .. } => watch.encode(out),
        Request::AddWatch { recursive, .. } => i32::from(*recursive).encode(out),
        Request::SetWatches(it) => {
            it.relative_zxid.encode(out);
            for paths in [
                &it.data,
                &it.exist,
                &it.child,
                &it.persistent,
                &it.recursive,
            ] {
                Vec::from_iter(paths.iter().map(ToString::to_string)).encode(out);
            }
        }
        Request::Extended { write, .. } => encode_extended_write(write, out),
        Request::FilteredList {
            watch,
            ephemeral,
            stats,
            data,
            ..
        } => {
            watch.encode(out);
            out.push(ephemeral.map_or(0, |is_ephemeral| 1 + u8::from(is_ephemeral)));
            if *stats || *data {
                out.extend([*stats, *data].map(u8::from));
            }
        }
        Request::ListRecursive { limit, .. } => encode_limit(*limit, out),
        _ => {}
    }
}

fn encode_extended_write(write: &ExtendedWrite, out: &mut Vec<u8>) {
    match write {
        ExtendedWrite::CheckNotExists { version } | ExtendedWrite::TryRemove { version } => {
            version.encode(out);
        }
        ExtendedWrite::CreateIfNotExists { data, acl, mode } => {
            encode_create(data.as_deref(), acl, *mode, out);
        }
        ExtendedWrite::RemoveRecursive { limit } => encode_limit(*limit, out),
        ExtendedWrite::CheckStat { version, stat } => {
            version.encode(out);
            for long in [stat.czxid, stat.mzxid, stat.ctime, stat.mtime] {
                long.encode(out);
            }
            for int in [stat.version, stat.cversion, stat.aversion] {
                int.encode(out);
            }
            stat.ephemeral_owner.encode(out);
            stat.data_length.encode(out);
            stat.num_children.encode(out);
            stat.pzxid.encode(out);
        }
    }
}

fn encode_create(data: Option<&[u8]>, acl: &[AclEntry], mode: CreateMode, out: &mut Vec<u8>) {
    data.map(Bytes::copy_from_slice).encode(out);
    encode_acl(acl, out);
    let is_ephemeral = matches!(
        mode,
        CreateMode::Ephemeral | CreateMode::EphemeralSequential
    );
    (i32::from(is_ephemeral) + 2 * i32::from(mode.is_sequential())).encode(out);
}

fn encode_acl(acl: &[AclEntry], out: &mut Vec<u8>) {
    let raw = acl.iter().map(|entry| RawAcl {
        perms: entry.perms,
        scheme: Some(entry.scheme.to_string()),
        id: Some(entry.id.to_string()),
    });
    Vec::from_iter(raw).encode(out);
}

fn encode_limit(limit: usize, out: &mut Vec<u8>) {
    i32::try_from(limit).unwrap_or(i32::MAX).encode(out);
}

/// Converts an ACL to its `ox-check` equivalent.
pub(crate) fn to_acl_entries(list: &[Acl]) -> Arc<[AclEntry]> {
    let entry = |acl: &Acl| AclEntry::new(acl.perms, &acl.id.scheme, &acl.id.id);
    list.iter().map(entry).collect()
}

fn decode_stat(input: &mut Decoder<'_>) -> Result<Stat, DecodeError> {
    let stat = ox_proto::Stat::decode(input)?;
    Ok(Stat {
        czxid: stat.czxid,
        mzxid: stat.mzxid,
        ctime: stat.ctime,
        mtime: stat.mtime,
        version: stat.version,
        cversion: stat.cversion,
        aversion: stat.aversion,
        ephemeral_owner: stat.ephemeral_owner,
        data_length: stat.data_length,
        num_children: stat.num_children,
        pzxid: stat.pzxid,
    })
}

fn decode_names(input: &mut Decoder<'_>) -> Result<Vec<Arc<str>>, DecodeError> {
    let names: Vec<String> = Jute::decode(input)?;
    Ok(names.into_iter().map(Arc::from).collect())
}

/// Decodes the body of a successful response.
pub(super) fn decode_response(
    request: &Request,
    input: &mut Decoder<'_>,
) -> Result<Response, DecodeError> {
    Ok(match request {
        Request::Create { .. } => {
            Response::Created(String::decode(input)?.into(), decode_stat(input)?)
        }
        Request::Extended {
            write: ExtendedWrite::CreateIfNotExists { .. },
            ..
        } => Response::Path(String::decode(input)?.into()),
        Request::SetData { .. } | Request::SetAcl { .. } | Request::Exists { .. } => {
            Response::Stat(decode_stat(input)?)
        }
        Request::GetData { .. } => {
            Response::Data(input.read_slice()?.map(Arc::from), decode_stat(input)?)
        }
        Request::GetChildren { .. } => {
            Response::Children(decode_names(input)?, Some(decode_stat(input)?))
        }
        Request::GetAcl { .. } => {
            Response::Acl(to_acl_entries(&Vec::decode(input)?), decode_stat(input)?)
        }
        Request::ListRecursive { .. } => Response::Paths(decode_names(input)?),
        Request::FilteredList { stats, data, .. } => {
            let (names, stat) = (decode_names(input)?, decode_stat(input)?);
            let mut details = ChildDetails::default();
            if *stats || *data {
                for _ in 0..input.read_int()? {
                    details.stats.push(decode_stat(input)?);
                }
                for _ in 0..input.read_int()? {
                    details.data.push(input.read_slice()?.map(Arc::from));
                }
            }
            Response::List(names, stat, Box::new(details))
        }
        Request::Multi(_) | Request::MultiRead(_) => Response::Multi(decode_multi(request, input)?),
        _ => Response::Done,
    })
}

/// Decodes the results of a multi or a multiRead. A failed multi has an error for every operation.
fn decode_multi(
    request: &Request,
    input: &mut Decoder<'_>,
) -> Result<Vec<RequestOutcome>, DecodeError> {
    let mut outcomes = Vec::new();
    loop {
        let header = MultiHeader::decode(input)?;
        if header.done {
            return Ok(outcomes);
        }
        let part = request.parts().get(outcomes.len());
        outcomes.push(match (OpCode::from_code(header.r#type), part) {
            // In ClickHouse's multiRead, an error has no body.
            _ if !request.is_write() && header.err != 0 => RequestOutcome::Error(header.err),
            (Some(OpCode::Error), _) => RequestOutcome::Error(input.read_int()?),
            (_, Some(part)) => RequestOutcome::Ok(decode_response(part, input)?),
            (_, None) => return Err(DecodeError::Value(header.r#type)),
        });
    }
}
