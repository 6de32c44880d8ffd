//! Finds the members of an ensemble.

pub mod config_znode;
pub mod membership;
