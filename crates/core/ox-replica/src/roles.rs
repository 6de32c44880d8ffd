//! What the core does with an event as leader, as learner, in read-only mode or without a leader.
//!
//! `server_role` dispatches each event, and moves the server between the roles.

mod commit;
pub(crate) mod hold;
pub(crate) mod leaderless;
mod leading;
mod learning;
mod local_requests;
mod old_leader;
mod read_only;
pub(crate) mod server_role;
mod session_setup;
mod snapshot_restore;
