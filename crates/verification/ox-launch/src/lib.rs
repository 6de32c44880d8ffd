//! Starts, observes and stops the processes of tests and benchmarks.
//!
//! It depends on no crate under test. Only the functions that read `/proc` need Linux.

mod callgrind;
pub mod ports;
mod process;
mod server;
mod wait;

pub use callgrind::CALLGRIND;
pub use process::{Process, memory_status_bytes, print_log_tail};
pub use server::{Server, StartupFailure, parse_mode, parse_zxid, send_four_letter_word};
pub use wait::{POLL_INTERVAL, WAIT_TIMEOUT, wait_for};
