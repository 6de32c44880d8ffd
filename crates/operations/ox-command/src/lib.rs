//! The targets, sessions and output that the commands of the `oxkeeper` binary share. Not part of
//! the stable API.

pub mod access;
pub mod chroot;
pub mod duration;
pub mod file_type;
pub mod files;
pub mod four_letter_word;
pub mod init_supervisor;
pub mod layout;
pub mod log_content;
pub mod memory_budget;
pub mod output;
pub mod progress;
pub mod server_config;
pub mod server_log;
pub mod session;
pub mod srvr;
pub mod survey;
pub mod target;
#[cfg(test)]
mod testing;
pub mod text;
pub mod walk;
