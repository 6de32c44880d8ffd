//! Decides how much memory clients may hold, who waits for it, and who is disconnected. The server and
//! the simulator perform the same decisions.
//!
//! [`memory::ClientMemory`] has two accounts, in actual bytes. *Output* holds unsent responses and watch
//! events, and the requests that wait behind them. *Input* holds all other received requests.
//! Invariants:
//!
//! - Below the ceiling, no client waits for another's output, and none is disconnected for it.
//! - Receiving a request never waits for another client's output.
//! - Every charge belongs to one buffer or connection, and is released when that is dropped.

mod account;
pub(crate) mod connection_memory;
pub(crate) mod eviction;
pub(crate) mod limits;
pub(crate) mod memory;
pub(crate) mod outbox;
pub(crate) mod output_buffers;
pub(crate) mod stalls;
