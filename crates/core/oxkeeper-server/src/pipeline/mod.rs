//! The write path: the task that owns the core, and the delivery and measurement of
//! its responses.

pub(crate) mod core_task;
pub(crate) mod delivery;
pub(crate) mod latency;
mod reporter;
pub(crate) mod response_counter;
pub(crate) mod transfer;
