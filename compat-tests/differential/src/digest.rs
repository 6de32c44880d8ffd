//! Computes a tree digest from client-visible state: the sum of the CRC-32 of each znode's path,
//! data and stat. Shares no code with the server.
//!
//! A stat does not identify containers and TTL nodes, so the type is taken from the create request.
//!
//! Source: storage.md 9; Apache ZooKeeper's DigestCalculator.

use std::collections::BTreeMap;

use compat_tests::wire::{JuteReader, Stat, op};

use crate::reader::{DecodedValue, FrameKind, decode_frame};
use crate::script::{FieldValue, RequestField, ScriptRequest};
use crate::script_runner::Transcript;
use crate::target::{RawZnode, STAT_BYTES};

/// The `ephemeralOwner` value that marks a container znode
/// (EphemeralType.CONTAINER_EPHEMERAL_OWNER).
const CONTAINER_OWNER: i64 = i64::MIN;
/// The high bits of the `ephemeralOwner` value of a TTL node. The low 40 bits hold the TTL
/// (EphemeralType.TTL).
const TTL_OWNER_PREFIX: i64 = -1 << 56;

/// Computes the tree digest of `nodes`. Returns `None` if the type of a znode (persistent,
/// container or TTL) cannot be determined.
pub fn tree_digest(nodes: &BTreeMap<Vec<u8>, RawZnode>, transcript: &Transcript) -> Option<i64> {
    nodes.iter().try_fold(0_i64, |sum, (path, node)| {
        Some(sum.wrapping_add(node_digest(path, node, transcript)?))
    })
}

fn node_digest(path: &[u8], node: &RawZnode, transcript: &Transcript) -> Option<i64> {
    if path.starts_with(b"/zookeeper/") {
        return Some(0);
    }
    let (data, stat) = node
        .data
        .split_at_checked(node.data.len().checked_sub(STAT_BYTES)?)?;
    let stat = JuteReader(stat).read_stat();
    let hidden = stat.ephemeral_owner == 0 && stat.czxid != 0;
    let owner = if hidden {
        stored_ephemeral_owner(path, &stat, transcript)?
    } else {
        stat.ephemeral_owner
    };
    // The client-visible cversion counts both child creations and child deletions.
    let cversion = stat.cversion.wrapping_add(stat.num_children) / 2;
    let mut crc = crc32fast::Hasher::new();
    crc.update(if path == b"/" { b"" } else { path });
    crc.update(data.get(4..).unwrap_or_default());
    for long in [stat.czxid, stat.mzxid, stat.pzxid, stat.ctime, stat.mtime] {
        crc.update(&long.to_be_bytes());
    }
    for int in [stat.version, cversion, stat.aversion] {
        crc.update(&int.to_be_bytes());
    }
    crc.update(&owner.to_be_bytes());
    Some(i64::from(crc.finalize()))
}

/// Returns the `ephemeralOwner` value that the server stores for a non-ephemeral znode, derived
/// from the request that created it.
fn stored_ephemeral_owner(path: &[u8], stat: &Stat, transcript: &Transcript) -> Option<i64> {
    let (ScriptRequest::Op { opcode, body, .. }, response) = transcript.creates.get(&stat.czxid)?
    else {
        return None;
    };
    if *opcode != op::MULTI {
        return match *opcode {
            op::CREATE_CONTAINER => Some(CONTAINER_OWNER),
            op::CREATE_TTL => ttl_ephemeral_owner(body),
            _ => Some(0),
        };
    }
    let Some(FieldValue::Sequence(records)) = body.first().map(|field| &field.part) else {
        return None;
    };
    let creates = find_create(records, response, path)?;
    match (
        find_int_field(creates, "flags")?,
        find_int_field(creates, "type")?,
    ) {
        (4, _) | (_, op::CREATE_CONTAINER) => Some(CONTAINER_OWNER),
        (5 | 6, op::CREATE_TTL) => ttl_ephemeral_owner(creates),
        _ => Some(0),
    }
}

/// Returns the last operation of a multi that created `path`. Only the response has the names of
/// sequential znodes.
fn find_create<'a>(
    records: &'a [Vec<RequestField>],
    response: &[u8],
    path: &[u8],
) -> Option<&'a [RequestField]> {
    let opcodes = [
        op::CREATE,
        op::CREATE2,
        op::CREATE_CONTAINER,
        op::CREATE_TTL,
    ];
    let creates = records.iter().filter(|record| {
        find_int_field(record, "type").is_some_and(|opcode| opcodes.contains(&opcode))
    });
    let results = decode_frame(FrameKind::Reply(op::MULTI), response);
    let names = results.iter().filter(|field| field.name == "path");
    let wanted = DecodedValue::Text(Some(path.to_vec()));
    let (record, _) = creates
        .zip(names)
        .filter(|(_, name)| name.value == wanted)
        .last()?;
    Some(record)
}

fn find_int_field(fields: &[RequestField], name: &str) -> Option<i32> {
    let field = fields.iter().find(|field| field.name == name)?;
    match field.part {
        FieldValue::Int(value) => Some(value),
        _ => None,
    }
}

fn ttl_ephemeral_owner(fields: &[RequestField]) -> Option<i64> {
    let field = fields.iter().find(|field| field.name == "ttl")?;
    match field.part {
        FieldValue::Long(ttl) => Some(TTL_OWNER_PREFIX | ttl),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use compat_tests::wire::JuteWriter;

    use super::*;

    fn make_node(data: &[u8], zxid: i64, time: i64, cversion: i32) -> RawZnode {
        let data = JuteWriter::new().write_buffer(Some(data));
        let data = data
            .write_long(zxid)
            .write_long(zxid)
            .write_long(time)
            .write_long(time);
        let data = data
            .write_int(0)
            .write_int(cversion)
            .write_int(0)
            .write_long(0)
            .write_int(0)
            .write_int(0);
        RawZnode {
            data: data.write_long(zxid).0,
            acl: Vec::new(),
        }
    }

    #[test]
    fn digests_match_the_worked_example() {
        let mut transcript = Transcript::default();
        let of = |path: &[u8], node: &RawZnode, transcript: &Transcript| {
            node_digest(path, node, transcript)
        };
        let zero = make_node(b"", 0, 0, 0);
        assert_eq!(of(b"/", &zero, &transcript), Some(68_323_592));
        assert_eq!(of(b"/zookeeper", &zero, &transcript), Some(1_303_661_912));
        assert_eq!(of(b"/zookeeper/quota", &zero, &transcript), Some(0));
        let creates = make_node(b"root of torn", 2, 1_795_341_857_838, 0);
        assert_eq!(of(b"/t", &creates, &transcript), None);
        let request = ScriptRequest::from_opcode_and_body(1, op::CREATE, Vec::new());
        transcript.creates.insert(2, (request, Vec::new()));
        assert_eq!(of(b"/t", &creates, &transcript), Some(1_646_243_157));
    }

    #[test]
    fn sequential_znodes_with_one_prefix_keep_their_own_types() {
        let field = |name, part| RequestField { name, part };
        let create = |opcode, flags| {
            vec![
                field("type", FieldValue::Int(opcode)),
                field("path", FieldValue::Text(Some(b"/s".to_vec()))),
                field("flags", FieldValue::Int(flags)),
                field("ttl", FieldValue::Long(7)),
            ]
        };
        let check = vec![field("type", FieldValue::Int(op::CHECK))];
        let records = vec![check, create(op::CREATE_TTL, 6), create(op::CREATE, 2)];
        let body = vec![field("ops", FieldValue::Sequence(records))];
        let request = ScriptRequest::from_opcode_and_body(1, op::MULTI, body);
        let paths = ["/s0000000000", "/s0000000001"];
        let stat = [0; STAT_BYTES];
        let response = JuteWriter::new()
            .write_raw(&[0; 16])
            .write_multi_header(op::CHECK)
            .write_multi_header(op::CREATE2)
            .write_string(paths[0])
            .write_raw(&stat)
            .write_multi_header(op::CREATE)
            .write_string(paths[1])
            .write_multi_end();
        let mut transcript = Transcript::default();
        let stat = JuteReader(&stat).read_stat();
        transcript.creates.insert(stat.czxid, (request, response.0));
        assert_eq!(
            paths.map(|path| stored_ephemeral_owner(path.as_bytes(), &stat, &transcript)),
            [Some(TTL_OWNER_PREFIX | 7), Some(0)]
        );
    }
}
