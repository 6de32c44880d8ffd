//! The core's record of its connections, their sessions and their requests in flight.

pub(crate) mod client_queue;
pub(crate) mod clients;
pub(crate) mod local;
