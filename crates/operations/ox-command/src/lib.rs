//! What the commands of the `oxkeeper` binary share: targets, connections, the survey of the members,
//! the tree walker and output. Not part of the stable API.
//!
//! Invariant: this crate depends on no tool, and not on the server.

pub mod access;
pub mod chroot;
pub mod duration;
pub mod file_type;
pub mod files;
pub mod four_letter_word;
pub mod init_supervisor;
pub mod layout;
pub mod log_content;
pub mod membership;
pub mod memory_budget;
pub mod output;
pub mod progress;
pub mod sequence_counter;
pub mod server_config;
pub mod server_log;
pub mod session;
pub mod srvr;
pub mod target;
#[cfg(test)]
mod testing;
pub mod text;
pub mod walk;
