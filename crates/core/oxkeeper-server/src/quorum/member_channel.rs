//! Requests and responses between the members of an ensemble, outside the Zab protocol.

pub use ox_zab_net::{MemberCallError, MemberChannel};
