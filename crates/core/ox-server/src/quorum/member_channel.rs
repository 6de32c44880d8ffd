//! Requests and responses between the members of an ensemble, outside the Zab protocol.

/// Sends requests to other members and dispatches their requests to a handler.
#[derive(Debug, Default)]
pub struct MemberChannel {}
