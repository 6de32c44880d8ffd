//! Reads and raises the counter that numbers a znode's sequential children.
//!
//! A client cannot set the counter. It only advances, by one for every child that is created, so it
//! is raised by creating and deleting a placeholder child within one transaction.

use bytes::Bytes;
use ox_proto::{Acl, Create, CreateMode, DeleteRequest, MultiOp, OpCode, Stat, path};

const PLACEHOLDER_CHILD_NAME: &str = "oxkeeper-sequence";

/// Returns the number that the znode's next sequential child gets.
pub fn sequence_counter(stat: &Stat) -> i32 {
    // Clients see twice the stored counter, minus the number of children.
    let doubled = stat.cversion.wrapping_add(stat.num_children);
    (doubled.cast_unsigned() / 2).cast_signed()
}

/// Returns the operations that raise the counter of `parent` by one, and their size in bytes.
pub fn build_counter_step(parent: &str) -> ([MultiOp; 2], usize) {
    let path = path::join_child(parent, PLACEHOLDER_CHILD_NAME);
    let step = [
        MultiOp::Create(Create {
            op: OpCode::Create,
            path: path.clone(),
            data: Some(Bytes::new()),
            acl: Some(vec![Acl::world(Acl::ALL).into()]),
            flags: CreateMode::Persistent.flags(),
            ttl: -1,
        }),
        MultiOp::Delete(DeleteRequest { path, version: -1 }),
    ];
    let mut bytes = Vec::new();
    MultiOp::encode_all(&step, &mut bytes);
    (step, bytes.len())
}

/// Returns the multi requests that raise the counter of `parent` by `steps`, each at most `max_bytes`
/// bytes long.
pub fn build_counter_requests(
    parent: &str,
    steps: usize,
    max_bytes: usize,
) -> impl Iterator<Item = Vec<MultiOp>> + use<> {
    let (step, step_bytes) = build_counter_step(parent);
    let per_transaction = (max_bytes / step_bytes).max(1);
    (0..steps).step_by(per_transaction).map(move |done| {
        let count = per_transaction.min(steps - done);
        step.iter().cycle().take(2 * count).cloned().collect()
    })
}
