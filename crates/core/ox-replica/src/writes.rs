//! Turns writes into transactions, and checks the transactions that commit.
//!
//! `prep` validates a write against the view in `pending`. The roles propose and apply the result.

pub(crate) mod audit;
pub(crate) mod digest_check;
pub(crate) mod pending;
pub(crate) mod prep;
mod quota;
pub(crate) mod reaper;
pub(crate) mod reconfig;
pub(crate) mod sequence_warning;
pub(crate) mod txn_match;
