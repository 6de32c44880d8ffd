//! Captured traffic and malformed input.

pub(crate) mod bad_input;
pub(crate) mod exchanges;
pub(crate) mod records;
