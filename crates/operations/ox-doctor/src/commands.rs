//! The arguments and the output of the commands that diagnose and repair a server.

pub mod doctor;
pub mod recover;
pub mod repair_from_peers;
pub mod rollback_check;
pub mod status;
