//! An alias of the `oxkeeper-server` package.

pub use server::*;
