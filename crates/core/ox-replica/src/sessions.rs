//! The core's record of its connections, their sessions, their leases and their requests in flight.

pub(crate) mod client_queue;
pub(crate) mod clients;
pub(crate) mod lease;
pub(crate) mod local;
