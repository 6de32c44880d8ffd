//! Estimates the memory that a learner needs for the records of a DIFF.
//!
//! A learner applies nothing before NEWLEADER, so it holds the whole DIFF, both encoded and decoded.

use ox_proto::{Acl, Txn, TxnRecord};

/// A record's packets and its entries in the learner's queues, with their spare capacity.
const BYTES_PER_RECORD: usize = 768;

/// A payload is in the receive buffer, and in the queue of the log until it is written.
const PAYLOAD_COPIES: usize = 2;

/// Returns the memory that a learner needs for the record `payload`, or any amount above `limit` if it
/// needs more.
pub(crate) fn learner_bytes(payload: &[u8], limit: usize) -> usize {
    let encoded = BYTES_PER_RECORD + PAYLOAD_COPIES * payload.len();
    if encoded > limit {
        return encoded;
    }
    let record = TxnRecord::decode(payload, payload.len());
    encoded + record.map_or(0, |record| heap_bytes(&record.txn))
}

/// Returns the memory that a decoded transaction owns. Its values share the receive buffer.
fn heap_bytes(txn: &Txn) -> usize {
    let path = txn.path().map_or(0, string_bytes);
    path + match txn {
        Txn::Create(txn) | Txn::Create2(txn) => vec_bytes(&txn.acl, acl_bytes),
        Txn::CreateContainer(txn) => vec_bytes(&txn.acl, acl_bytes),
        Txn::CreateTtl(txn) => vec_bytes(&txn.acl, acl_bytes),
        Txn::SetAcl(txn) => vec_bytes(&txn.acl, acl_bytes),
        Txn::Multi(multi) => vec_bytes(&multi.txns, heap_bytes),
        Txn::CloseSession(txn) => {
            let paths = txn.paths_to_delete.as_ref();
            paths.map_or(0, |paths| vec_bytes(paths, |path| string_bytes(path)))
        }
        Txn::Delete(_)
        | Txn::DeleteContainer(_)
        | Txn::SetData(_)
        | Txn::Reconfig(_)
        | Txn::Check(_)
        | Txn::CreateSession(_)
        | Txn::Error(_) => 0,
    }
}

fn vec_bytes<T>(items: &Vec<T>, item_bytes: impl Fn(&T) -> usize) -> usize {
    let owned: usize = items.iter().map(item_bytes).sum();
    allocation_bytes(items.capacity() * size_of::<T>()) + owned
}

fn acl_bytes(acl: &Acl) -> usize {
    string_bytes(&acl.id.scheme) + string_bytes(&acl.id.id)
}

fn string_bytes(text: &str) -> usize {
    allocation_bytes(text.len())
}

/// Rounds up as the allocator's size classes do at worst.
fn allocation_bytes(size: usize) -> usize {
    (size + size / 4).next_multiple_of(16)
}
