//! A minimal client: it sends and reads bytes without any code of the crates under test.
//!
//! Field orders are those of `zookeeper.jute`; integers are big-endian, lengths come first.

mod batch;
mod client;
mod codes;
mod connection;
mod jute;
mod records;
pub mod request;

pub use client::*;
pub use codes::*;
pub use connection::*;
pub use jute::*;
pub use ox_check::Stat;
pub use records::*;

/// An operation code and the body of its request.
pub type Request = (i32, JuteWriter);
