//! Tests of the connection task on a real server and real sockets.
//!
//! The test polls that one task itself, so it decides what happens between any two of its waits.

mod closing;
mod fixture;
mod handshake;
mod muting;
mod renewal;
mod sharing;
