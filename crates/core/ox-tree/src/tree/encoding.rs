//! Encodes a znode in the format of a snapshot image.

use ox_jute::Jute;

use super::DataTree;
use crate::acl_table::OPEN_ACL_NUMBER;
use crate::slab::ROOT_ID;

/// The ID that represents the open ACL in a snapshot. This ACL is not stored in the snapshot's ACL
/// table.
pub(crate) const SERIALIZED_OPEN_ACL_ID: i64 = -1;

pub(crate) fn write_node(tree: &DataTree, id: u32, out: &mut Vec<u8>) {
    let node = &tree.nodes[id];
    if id == ROOT_ID {
        encode_bytes(&[], out);
    } else {
        let (parent, name) = (tree.parent_path(id), node.blob.name());
        encode_count(parent.len() + 1 + name.len(), out);
        out.extend_from_slice(parent.as_bytes());
        out.push(b'/');
        out.extend_from_slice(name);
    }
    match node.blob.data() {
        Some(data) => encode_bytes(data, out),
        None => (-1_i32).encode(out),
    }
    match node.acl.acl_number() {
        OPEN_ACL_NUMBER => SERIALIZED_OPEN_ACL_ID.encode(out),
        number => i64::from(number).encode(out),
    }
    tree.stat_persisted(id).encode(out);
}

fn encode_bytes(bytes: &[u8], out: &mut Vec<u8>) {
    encode_count(bytes.len(), out);
    out.extend_from_slice(bytes);
}

pub(crate) fn encode_count(count: usize, out: &mut Vec<u8>) {
    i32::try_from(count).expect("fits a jute int").encode(out);
}
