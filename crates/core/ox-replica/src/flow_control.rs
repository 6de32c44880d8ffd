//! Decides how much memory clients may hold, who waits for it, and who is disconnected. The server and
//! the simulator perform the same decisions.
//!
//! [`memory::ClientMemory`] has one account for each [`account::AccountKind`], and [`limits`] explains why
//! every healthy client makes progress. Invariant: every charge and every place in a queue belongs to one
//! buffer or connection, and is released when that is dropped.

pub(crate) mod account;
pub(crate) mod connection_memory;
pub(crate) mod eviction;
pub(crate) mod limits;
pub(crate) mod memory;
pub(crate) mod outbox;
pub(crate) mod output_buffers;
pub(crate) mod stalls;
