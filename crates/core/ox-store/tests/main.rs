//! The integration tests, in one executable.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

mod recovery;
mod replacement;
mod search;
mod starting;
mod support;
mod unwritable_configs;
