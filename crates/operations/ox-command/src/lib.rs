//! The targets, sessions and output that the commands of the `oxkeeper` binary share. Not part of
//! the stable API.

pub mod chroot;
pub mod config_znode;
pub mod data_files;
pub mod duration;
pub mod faults;
pub mod four_letter_word;
pub mod init_supervisor;
pub mod membership;
pub mod memory_budget;
pub mod output;
pub mod progress;
pub mod server_config;
pub mod session;
